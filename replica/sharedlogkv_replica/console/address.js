// The fragment of the page's address: `#key=KEY`, `#overview`, and `#token=TOKEN`, which is removed at once.

import { percentDecode, percentEncode } from "./bytes.js";

const splitFragment = () => location.hash.slice(1).split("&");
const findValue = (name) =>
  splitFragment()
    .find((part) => part.startsWith(`${name}=`))
    ?.slice(name.length + 1);

export const linkToKey = (key) => `#key=${percentEncode(key).replaceAll("%2F", "/")}`;

/** Return `{isOverview, key}`. `key` is null if none is selected. */
export function readAddress() {
  return { isOverview: splitFragment().includes("overview"), key: percentDecode(findValue("key") ?? "") || null };
}

/** Remove the token from the address, and return it; null if there is none. */
export function takeToken() {
  const token = findValue("token");
  if (token === undefined) return null;
  const rest = splitFragment()
    .filter((part) => !part.startsWith("token="))
    .join("&");
  history.replaceState(null, "", location.pathname + location.search + (rest && `#${rest}`));
  return percentDecode(token);
}
