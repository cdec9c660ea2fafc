// Keys and values are bytes. The console keeps them as byte strings, in which each character is one byte.
// Such strings compare in the order of the store. They become text only to be shown or edited.

import { HIDDEN } from "./hidden.js";

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

// Runs of ASCII and of well-formed sequences (RFC 3629 section 4), or one other byte. The bound limits the stack.
const SEQUENCE = [
  /[\0-\x7f]|[\xc2-\xdf][\x80-\xbf]/,
  /(?:\xe0[\xa0-\xbf]|[\xe1-\xec\xee\xef][\x80-\xbf]|\xed[\x80-\x9f])[\x80-\xbf]/,
  /(?:\xf0[\x90-\xbf]|[\xf1-\xf3][\x80-\xbf]|\xf4[\x80-\x8f])[\x80-\xbf]{2}/,
];
const TEXT_OR_BYTE = new RegExp(`((?:${SEQUENCE.map((part) => part.source).join("|")}){1,8192})|[^]`, "g");

const BINARY = /[\0-\x08\x0b\x0c\x0e-\x1f\x7f]/;
const ESCAPED_IN_VALUE = new RegExp(String.raw`\\|${HIDDEN}`, "gu");
// A space is seen only between two other characters of a name's part.
const ESCAPED_IN_NAME = new RegExp(String.raw`[\\\t\n]|${HIDDEN}|(?<![^ /]) | (?![^ /])`, "gu");

const hex = (byte) => byte.charCodeAt(0).toString(16).padStart(2, "0");
const ESCAPES = Array.from({ length: 256 }, (_, code) => `\\x${hex(String.fromCharCode(code))}`);
const escapeByte = (byte) => ESCAPES[byte.charCodeAt(0)];
const decode = (bytes) => (/[^\0-\x7f]/.test(bytes) ? decoder.decode(toArray(bytes)) : bytes);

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

/** Return the text that `bytes` encode; null if they are not UTF-8, or have control characters that no text has. */
export function toPlainText(bytes) {
  if (BINARY.test(bytes)) return null;
  try {
    return decode(bytes);
  } catch {
    return null;
  }
}

/** Return text with `\xNN` for each byte that is hidden or not UTF-8, and with `\\` for a backslash. */
export function toEscaped(bytes, { isValue = false } = {}) {
  const escape = (found) => (found === "\\" ? "\\\\" : fromText(found).replace(/[^]/g, escapeByte));
  return bytes.replace(TEXT_OR_BYTE, (byte, text) =>
    text ? decode(text).replace(isValue ? ESCAPED_IN_VALUE : ESCAPED_IN_NAME, escape) : escapeByte(byte),
  );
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
