// Shows how two values differ, line by line, and within a changed line word by word.

import { toEscaped, toPlainText } from "./bytes.js";
import { compare } from "./compare.js";
import { formatCount } from "./format.js";
import { labelHidden, markSpaces } from "./marks.js";
import { html, useMemo } from "./view.js";

const CONTEXT_LINES = 2;
const SHOWN_LINES = 300;
const SHOWN_CHARACTERS = 4000; // of one line
const COMPARED_BYTES = 64 << 10;
const CONTEXT_BYTES = 200; // around the change in a larger value

const SIGNS = { added: "+", removed: "-", same: " " };

/** Return the rows `{kind, parts}` of one line that has replaced another. */
function markWords(before, after) {
  const split = (line) => line.match(/[\p{L}\p{N}_]+|\\x..|[^]/gu) ?? [];
  const runs = compare(split(before), split(after));
  const select = (other) =>
    runs.filter((run) => !run[other]).map((run) => ({ text: run.value.join(""), isMarked: run.added || run.removed }));
  return [
    { kind: "removed", parts: select("added") },
    { kind: "added", parts: select("removed") },
  ];
}

/** Return the lines of two texts. A line keeps its end only where that tells something: the end is then shown. */
function splitLines(texts) {
  const present = texts.filter(Boolean);
  const end = present.some((text) => /(?<!\r)\n/.test(text)) ? "\n" : "\r\n";
  const isFinalUsual = present.every((text) => text.endsWith(end) && text.slice(0, -end.length).includes("\n"));
  return texts.map((text) => {
    const lines = text ? text.split(end) : [];
    if (lines.at(-1) !== "") return lines;
    return isFinalUsual ? lines.slice(0, -1) : [...lines.slice(0, -2), lines.at(-2) + end];
  });
}

function buildRows(before, after, isContent) {
  const plain = [before, after].map((bytes) => toPlainText(bytes ?? ""));
  const texts = plain.includes(null)
    ? [before, after].map((bytes) => toEscaped(bytes ?? "", { isValue: true }))
    : plain;
  const runs = compare(...splitLines(texts));
  const toRows = (kind, lines) => lines.slice(0, SHOWN_LINES + 1).map((text) => ({ kind, parts: [{ text }] }));
  const rows = [];
  for (let at = 0; at < runs.length && rows.length <= SHOWN_LINES; at++) {
    const { value: lines, added, removed } = runs[at];
    const next = runs[at + 1];
    const head = at === 0 ? 0 : CONTEXT_LINES;
    const tail = next ? CONTEXT_LINES : 0;
    if (removed && next?.added && next.value.length === lines.length && lines.length <= SHOWN_LINES) {
      const pairs = lines.map((line, number) => markWords(line, next.value[number]));
      rows.push(...pairs.map((pair) => pair[0]), ...pairs.map((pair) => pair[1]));
      at++;
    } else if (added || removed) {
      rows.push(...toRows(added ? "added" : "removed", lines));
    } else if (isContent || lines.length <= head + tail + 1) {
      rows.push(...toRows("same", lines));
    } else {
      const note = { note: formatCount(lines.length - head - tail, "unchanged line") };
      rows.push(...toRows("same", lines.slice(0, head)), note, ...toRows("same", lines.slice(lines.length - tail)));
    }
  }
  return rows.length > SHOWN_LINES ? [...rows.slice(0, SHOWN_LINES), { note: "Further lines are not shown" }] : rows;
}

/** Like `buildRows`, but of a large value only the part that begins shortly before the first difference. */
function buildBoundedRows(before, after, isContent) {
  const [one, other] = [before ?? "", after ?? ""];
  if (Math.max(one.length, other.length) <= COMPARED_BYTES) return buildRows(before, after, isContent);
  const common = isContent ? 0 : Math.min(one.length, other.length);
  let [head, tail] = [0, 0];
  while (head < common && one[head] === other[head]) head++;
  while (head + tail < common && one.at(-1 - tail) === other.at(-1 - tail)) tail++;
  const start = Math.max(0, head - CONTEXT_BYTES);
  const cut = (bytes) => bytes.slice(start, Math.min(start + COMPARED_BYTES, bytes.length - tail + CONTEXT_BYTES));
  const note = { note: `The value is large. This is a part of it, from byte ${start}.` };
  return [note, ...buildRows(cut(one), cut(other), isContent)];
}

const shorten = (text) =>
  text.length > SHOWN_CHARACTERS
    ? `${text.slice(0, SHOWN_CHARACTERS / 2)} […] ${text.slice(-SHOWN_CHARACTERS / 2)}`
    : text;

function renderPart({ text, isMarked }, at, { length }, isAlone) {
  // A space between two words is seen anyway.
  const edges = { atStart: at === 0 && isAlone, atEnd: at === length - 1 || (isMarked && text.trim() === "") };
  const shown = markSpaces(shorten(text), labelHidden, edges);
  return isMarked ? html`<mark>${shown}</mark>` : shown;
}

/** `before` and `after` are bytes, or null for a missing key. With `isContent`, unchanged lines are shown too. */
export function Difference({ before, after, isContent = false }) {
  return useMemo(() => {
    const isOneLine = [before, after].every((bytes) => !bytes?.slice(0, -1).includes("\n"));
    const isSame = before === after && !isContent;
    const rows = isSame ? [{ note: "The value is the same" }] : buildBoundedRows(before, after, isContent);
    return html`
      <div class="difference">
        ${(rows.length ? rows : [{ note: "The value is empty" }]).map(({ note, kind, parts }) =>
          note
            ? html`<div class="note">${note}</div>`
            : html`
                <div class="line ${kind}">
                  <span class="sign">${SIGNS[kind]}</span>
                  <span>${parts.map((part, at) => renderPart(part, at, parts, isOneLine))}</span>
                </div>
              `,
        )}
      </div>
    `;
  }, [before, after, isContent]);
}
