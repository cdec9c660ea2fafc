// Keys and values are bytes. The console keeps them as byte strings, in which each character is one byte.
// Such strings compare in the order of the store. They become text only to be shown or edited.

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

// Well-formed sequences of several bytes (RFC 3629 section 4), or any other byte that is not plain ASCII.
const NOT_ASCII = new RegExp(
  [
    /[\xc2-\xdf][\x80-\xbf]/,
    /(?:\xe0[\xa0-\xbf]|[\xe1-\xec\xee\xef][\x80-\xbf]|\xed[\x80-\x9f])[\x80-\xbf]/,
    /(?:\xf0[\x90-\xbf]|[\xf1-\xf3][\x80-\xbf]|\xf4[\x80-\x8f])[\x80-\xbf]{2}/,
    /[^\x20-\x7e]|\\/,
  ]
    .map((part) => part.source)
    .join("|"),
  "g",
);

// Characters that are invisible, or change the order of others. A text field would also drop a carriage return.
// The joiners are allowed, because emoji and some scripts need them.
const HIDDEN = /(?![\n\t\u200c\u200d])[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/u;

const hex = (byte) => byte.charCodeAt(0).toString(16).padStart(2, "0");
const escapeByte = (byte) => `\\x${hex(byte)}`;

export function toArray(bytes) {
  const array = new Uint8Array(bytes.length);
  for (let at = 0; at < bytes.length; at++) array[at] = bytes.charCodeAt(at);
  return array;
}

/** Return the UTF-8 of `text`. */
export function fromText(text) {
  if (!/[^\x00-\x7f]/.test(text)) return text;
  const array = encoder.encode(text);
  let bytes = "";
  for (let at = 0; at < array.length; at += 8192) bytes += String.fromCharCode(...array.subarray(at, at + 8192));
  return bytes;
}

/** Return the text that shows `bytes` exactly without escapes; null if there is none. */
export function toPlainText(bytes) {
  try {
    const text = decoder.decode(toArray(bytes));
    return HIDDEN.test(text) ? null : text;
  } catch {
    return null;
  }
}

/** Return text with `\xNN` for each byte that is hidden or not UTF-8, and with `\\` for a backslash. */
export function toEscaped(bytes, { keepLines = false } = {}) {
  return bytes.replace(NOT_ASCII, (found) => {
    if (found === "\\") return "\\\\";
    if (keepLines && (found === "\n" || found === "\t")) return found;
    return found.length === 1 ? escapeByte(found) : (toPlainText(found) ?? found.replace(/[^]/g, escapeByte));
  });
}

/** Reverse `toEscaped`. A backslash that begins no escape stands for itself. */
export function fromEscaped(text) {
  return fromText(text).replace(/\\(?:\\|x([0-9a-fA-F]{2}))/g, (_, digits) =>
    digits ? String.fromCharCode(parseInt(digits, 16)) : "\\",
  );
}

/** Return the bytes of the member `name` or `<name>Base64` of a JSON object; undefined if it has neither. */
export function fromMember(object, name) {
  if (name in object) return fromText(object[name]);
  return `${name}Base64` in object ? atob(object[`${name}Base64`]) : undefined;
}

export function percentEncode(bytes) {
  return bytes.replace(/[^A-Za-z0-9._~-]/g, (byte) => `%${hex(byte).toUpperCase()}`);
}

export function percentDecode(text) {
  return fromText(text).replace(/%([0-9a-fA-F]{2})/g, (_, digits) => String.fromCharCode(parseInt(digits, 16)));
}
