// When a change was made, and by whom. The store leaves out what it does not know.

import { formatAge, formatMoment } from "./format.js";
import { useNow } from "./live.js";
import { html } from "./view.js";

/** `time` is in RFC 3339. It appears in local time, with its age. */
export function Moment({ time }) {
  const now = useNow();
  if (!time) return null;
  const date = new Date(time);
  const text = `${formatMoment(date, now)}, ${formatAge(now - date)}`;
  return html`<time datetime=${time} title=${date.toString()}>${text}</time>`;
}

export const Author = ({ user }) => user && html`<span class="author" title=${user}>by <bdi>${user}</bdi></span>`;
