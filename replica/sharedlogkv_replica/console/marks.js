// Shows names and text with a mark for each character that can't be seen.

import { fromEscaped, toEscaped, toPlainText } from "./bytes.js";
import { HIDDEN, labelCharacter, nameCharacter } from "./hidden.js";
import { html } from "./view.js";

const MAX_MARKS = 12; // of one name or line, because each is an element

const ESCAPE = /\\\\|\\x[c-d].\\x[89ab].|\\xe.(?:\\x[89ab].){2}|\\xf.(?:\\x[89ab].){3}|\\x../g;
const HIDDEN_OR_TAB = new RegExp(String.raw`\t+|\n|${HIDDEN}`, "gu");

/** Return the parts of `text`, with `mark(found)` for the first matches of `pattern`, and `rest(text)` after them. */
function markMatches(text, pattern, mark, rest = (text) => text) {
  const parts = [];
  let at = 0;
  for (const { 0: found, index } of text.matchAll(pattern)) {
    if (parts.length >= 2 * MAX_MARKS) break;
    parts.push(text.slice(at, index), mark(found));
    at = index + found.length;
  }
  return [...parts, rest(text.slice(at))].filter(Boolean);
}

function nameEscape(escape) {
  const bytes = fromEscaped(escape);
  const character = bytes.length === 1 && bytes < "\x80" ? bytes : toPlainText(bytes);
  return character ? nameCharacter(character) : "byte that is not UTF-8";
}

/** Return the names of the hidden characters in a key, each once. */
export const listHidden = (key) => [
  ...new Set((toEscaped(key).match(ESCAPE) ?? []).filter((found) => found !== "\\\\").map(nameEscape)),
];

/** A key or a part of it. Its hidden characters appear as the escapes that the search and a new key accept. */
export const Name = ({ bytes, search }) =>
  markMatches(toEscaped(bytes), search ? buildSearchPattern(search) : ESCAPE, (found) => {
    if (found[0] !== "\\") return html`<mark>${found}</mark>`;
    return found === "\\\\" ? found : html`<span class="sign-of" title=${nameEscape(found)}>${found}</span>`;
  });

/** Return a pattern for the escapes in a name, and for the bytes that a search has found in it. */
function buildSearchPattern(search) {
  const literal = toEscaped(search, { isValue: true }).replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");
  return new RegExp(`${ESCAPE.source}|${literal}`, "gi");
}

/** Return the parts of a text that is only read. A label replaces each hidden character. */
export const labelHidden = (text) =>
  markMatches(
    text,
    HIDDEN_OR_TAB,
    (found) =>
      found[0] === "\t"
        ? html`<span class="tab">${found}</span>`
        : html`<span class="sign-of" title=${nameCharacter(found)}>${labelCharacter(found)}</span>`,
    (rest) => rest.replace(HIDDEN_OR_TAB, (found) => (found[0] === "\t" ? found : `‹${labelCharacter(found)}›`)),
  );

/** Return the parts of a text that lies under a text field. The marks take no room, so both stay in line. */
export const frameHidden = (text) =>
  markMatches(
    text,
    HIDDEN_OR_TAB,
    (found) => html`<span class=${found[0] === "\t" ? "tab" : "framed"}>${found}</span>`,
  );

/** Return `render(line)`, with dots for the spaces at the chosen edges. */
export function markSpaces(line, render, { atStart, atEnd }) {
  const stop = line.length - /\r?\n?$/.exec(line.slice(-2))[0].length; // before a line end that is shown
  let [start, end] = [0, stop];
  while (atEnd && line[end - 1] === " ") end--;
  while (atStart && start < end && line[start] === " ") start++;
  const dots = (spaces) => spaces && html`<span class="spaces">${spaces}</span>`;
  return [
    dots(line.slice(0, start)),
    render(line.slice(start, end)),
    dots(line.slice(end, stop)),
    render(line.slice(stop)),
  ];
}
