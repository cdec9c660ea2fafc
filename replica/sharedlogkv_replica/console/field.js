// A value in a text field, and the way back to its bytes.
//
// A text field turns each line end into a line feed, and hides a byte order mark. So a field is
// `{text, isEscaped, hasBom, model, end}`. A line that the text `model` has too keeps its line end from there, and
// `end` is the line end if `model` has none. An escaped field has all its bytes in `text`.

import { fromEscaped, fromText, toEscaped, toPlainText } from "./bytes.js";
import { compare } from "./compare.js";

const BOM = "\ufeff";
const LINE_END = /\r\n?|\n/g;

export const END_NAMES = { "\n": "LF", "\r\n": "CRLF", "\r": "CR" };

function parseText(whole, end = "\n") {
  const hasBom = whole.startsWith(BOM);
  const model = whole.slice(hasBom ? 1 : 0);
  return {
    text: model.replace(/\r\n?/g, "\n"),
    isEscaped: false,
    hasBom,
    model,
    end: /\r\n?|\n/.exec(model)?.[0] ?? end,
  };
}

/** Return the field for `bytes`. It has escapes if the user wants them, or if the bytes are no text. */
export function toField(bytes, wantsEscapes) {
  const plain = wantsEscapes ? null : toPlainText(bytes);
  return plain === null ? { text: toEscaped(bytes, { isValue: true }), isEscaped: true } : parseText(plain);
}

/** Return the line end of each line but the last. A changed line takes that of the line that it replaces. */
export function listEnds({ text, model, end }) {
  const [lines, modelEnds] = [text.split("\n"), model.match(LINE_END) ?? []];
  if (modelEnds.every((each) => each === end)) return lines.slice(1).fill(end);
  const ends = [];
  let [at, replacedAt] = [0, 0];
  for (const { value, added, removed } of compare(model.split(LINE_END), lines)) {
    for (let count = value.length; count > 0; count--) {
      if (added) ends.push((replacedAt < at ? modelEnds[replacedAt++] : null) ?? ends.at(-1) ?? end);
      else if (removed) at++;
      else {
        ends.push(modelEnds[at] ?? ends.at(-1) ?? end);
        replacedAt = ++at;
      }
    }
  }
  return ends.slice(0, -1);
}

/** Return the text of a field without escapes, as it would be saved. */
export function toWholeText(field) {
  const ends = listEnds(field);
  let at = 0;
  return (field.hasBom ? BOM : "") + field.text.replace(/\n/g, () => ends[at++]);
}

export const fromField = (field) => (field.isEscaped ? fromEscaped(field.text) : fromText(toWholeText(field)));

/** Return the field with `end` as the end of all lines. */
export const withEnd = (field, end) => ({ ...field, model: "", end });

/**
 * Return the field after `inserted` has replaced all of its text. `original` is the field before all edits.
 *
 * A new text keeps its own line ends and byte order mark. But if most lines are the original's, the user has edited the
 * value elsewhere, and the line ends are the clipboard's. Then those of the original stay.
 */
export function replaceText(original, inserted) {
  const field = parseText(inserted, original.end);
  if (original.isEscaped) return field;
  const known = new Set(original.text.split("\n"));
  const lines = field.text.split("\n").filter(Boolean);
  const isEdit = 2 * lines.filter((line) => known.has(line)).length > lines.length;
  return isEdit ? { ...original, text: field.text, hasBom: original.hasBom || field.hasBom } : field;
}

/** Return whether the console could have shown `text` for some bytes. Other text means its backslashes as they are. */
export function hasOwnEscapes(text) {
  const lines = text.replaceAll("\r", "");
  return /(?<!\\)(\\\\)*\\x/.test(lines) && toEscaped(fromEscaped(lines), { isValue: true }) === lines;
}
