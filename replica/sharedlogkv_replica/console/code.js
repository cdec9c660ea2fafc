// Text with line numbers, colours and marks. To edit it, a text field with transparent letters lies on top of it.

import { END_NAMES } from "./field.js";
import { formatCount } from "./format.js";
import { frameHidden, labelHidden, markSpaces } from "./marks.js";
import { html, useMemo } from "./view.js";
import { VERBATIM } from "./widgets.js";

// Each line and each colour is an element, so a larger text would slow down the typing.
const MAX_CHARACTERS = 64 << 10;
const MAX_LINES = 2000;
const COLOURED_CHARACTERS = 1000; // of one line

function colour(line, language, markHidden) {
  const parts = [];
  let at = 0;
  for (const { 0: found, index, groups } of language
    ? line.slice(0, COLOURED_CHARACTERS).matchAll(language.tokens)
    : []) {
    const kind = Object.keys(groups).find((name) => groups[name] !== undefined);
    parts.push(markHidden(line.slice(at, index)), html`<span class="token-${kind}">${markHidden(found)}</span>`);
    at = index + found.length;
  }
  return [...parts, markHidden(line.slice(at))];
}

const Line = ({ line, language, markHidden, isAlone, isFaulty, end }) =>
  useMemo(
    () => html`
      <div class=${isFaulty ? "faulty" : undefined} data-end=${end}>
        ${markSpaces(line, (text) => colour(text, language, markHidden), { atStart: isAlone, atEnd: true })}
      </div>
    `,
    [line, language, markHidden, isAlone, isFaulty, end],
  );

/** A text field with the attributes `field`. If its lines have different ends, `ends` has them. */
export function CodeField({ text, language, faultyLine, ends, area, ...field }) {
  const lines = text.length <= MAX_CHARACTERS ? text.split("\n") : null;
  const isLarge = !lines || lines.length > MAX_LINES;
  const renderLine = (line, at) => {
    const shown = { isAlone: lines.length <= 2, isFaulty: at + 1 === faultyLine, end: END_NAMES[ends?.[at]] };
    return html`<${Line} line=${line} language=${language} markHidden=${frameHidden} ...${shown} />`;
  };
  return html`
    <div class="code ${isLarge ? "large" : ""}">
      <div class="layers">
        <div class="lines" aria-hidden="true">${!isLarge && lines.map(renderLine)}</div>
        <textarea ref=${area} value=${text} ...${VERBATIM} ...${field} />
      </div>
    </div>
  `;
}

/** Text that is only read. Of a large text, it shows the beginning. */
export function CodeView({ text, language }) {
  const lines = text.slice(0, MAX_CHARACTERS).split("\n").slice(0, MAX_LINES);
  const isCut = lines.join("\n").length < text.length;
  return html`
    <div class="code formatted" tabindex="0" role="region" aria-label="Value">
      <div class="lines">
        ${lines.map((line) => html`<${Line} line=${line} language=${language} markHidden=${labelHidden} />`)}
      </div>
      ${isCut && html`<p class="hint">This view ends after ${formatCount(lines.length, "line")}.</p>`}
    </div>
  `;
}
