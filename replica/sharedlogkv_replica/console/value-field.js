// The text of a value: its field, its formatted view, and the hints about it. editor.js saves it.

import { fromText, toPlainText } from "./bytes.js";
import { CodeField, CodeView } from "./code.js";
import { END_NAMES, fromField, hasOwnEscapes, listEnds, replaceText, toField, toWholeText, withEnd } from "./field.js";
import { describeHidden } from "./hidden.js";
import { detectLanguage, useSyntax } from "./syntax.js";
import { html, useMemo, useRef, useState } from "./view.js";
import { CopyButton } from "./widgets.js";

// A browser takes seconds to fill a text field with more.
const FIELD_CHARACTERS = 1_200_000;
const FIELD_LINES = 15_000;

const isTooLarge = (text) => text.length > FIELD_CHARACTERS || text.split("\n", FIELD_LINES + 1).length > FIELD_LINES;

/**
 * `field` and `original`, the field before all edits, have the form of field.js. `onChange` gets a changed field.
 * `onEscapes` gets the user's choice, and `wantsEscapes` is the latest one.
 */
export function ValueField({ name, field, original, wantsEscapes, mayWrite, placeholder, area, onChange, onEscapes }) {
  const [wantsFormatted, setWantsFormatted] = useState(false);
  const [acceptsDelay, setAcceptsDelay] = useState(false);
  const replacement = useRef(null); // the field that the running input makes, if it replaces the whole text
  // The browser's undo and redo bring back only a text. These are the fields, by text, that another form has replaced.
  const earlier = useRef(new Map()).current;
  const { text, isEscaped } = field;
  // A value stays JSON for the hint when an edit breaks its beginning.
  const language = isEscaped || !text ? null : (detectLanguage(name, text) ?? detectLanguage(name, field.model));
  const syntax = useSyntax(language, text);
  const mayFormat = syntax !== null && !syntax.fault?.isBroken;
  const isFormatted = wantsFormatted && mayFormat;
  const formatted = useMemo(() => isFormatted && syntax.format(syntax.text, FIELD_CHARACTERS), [isFormatted, syntax]);
  const isWithheld = !acceptsDelay && isTooLarge(text);
  const ends = useMemo(() => (isEscaped ? [] : listEnds(field)), [text, field.model, field.end]);
  const isMixed = ends.some((end) => end !== ends[0]);
  const isBinary = useMemo(() => isEscaped && toPlainText(fromField(field)) === null, [text, isEscaped]);

  // Only the events before an input have the text with its own line ends.
  const prepare = (event, inserted, isPaste) => {
    const isWhole = event.target.selectionEnd - event.target.selectionStart === text.length;
    const isLiteral = !isEscaped || (!wantsEscapes && (isPaste || inserted.length > 1) && !hasOwnEscapes(inserted));
    if (isWhole && isLiteral) replacement.current = replaceText(text ? field : original, inserted);
    else if (isEscaped && isPaste) {
      const escaped = isLiteral ? toField(fromText(inserted), true).text : inserted.replace(/(\\x0d)?\r/g, "\\x0d");
      if (escaped === inserted) return;
      event.preventDefault();
      document.execCommand("insertText", false, escaped); // unlike setting the value, it can be undone
    }
  };
  const onPaste = (event) => mayWrite && prepare(event, event.clipboardData.getData("text/plain"), true);
  const onBeforeInput = (event) => {
    if (event.inputType === "insertFromPaste") return;
    replacement.current = null;
    if (/^(insertText|insertFromDrop|delete)/.test(event.inputType)) prepare(event, event.data ?? "", false);
  };
  const onInput = ({ target: { value }, inputType }) => {
    const replaced = replacement.current;
    replacement.current = null;
    setWantsFormatted(false);
    setAcceptsDelay(true);
    const restored = inputType?.startsWith("history") && (value === original.text ? original : earlier.get(value));
    const other = restored || (value.replace(/^\ufeff/, "") === replaced?.text && replaced);
    if (other) earlier.set(text, field);
    onChange(other || { ...field, text: value });
  };
  const goTo = (at) => {
    setWantsFormatted(false);
    requestAnimationFrame(() => {
      area.current?.setSelectionRange(at, at);
      area.current?.focus();
      area.current?.parentNode.querySelector(".faulty")?.scrollIntoView({ block: "nearest" });
    });
  };
  const indent = () => {
    onChange({ ...field, text: formatted + (text.endsWith("\n") ? "\n" : "") });
    goTo(0);
  };

  return html`
    <header>
      <h2><label for="value">Value</label></h2>
      ${
        language &&
        html`
          <div class="switch" role="group" aria-label="View">
            <button aria-pressed=${!isFormatted} onClick=${() => setWantsFormatted(false)}>Text</button>
            <button
              aria-pressed=${isFormatted} aria-disabled=${!mayFormat} onClick=${() => setWantsFormatted(mayFormat)}
            >
              Formatted
            </button>
          </div>
        `
      }
      <label class="choice" title="Show and type any byte as \\xNN, and a backslash as \\\\">
        <input
          type="checkbox" checked=${isEscaped} disabled=${isBinary}
          onChange=${({ target: { checked } }) => onEscapes(checked, toField(fromField(field), checked))}
        />
        Escape bytes
      </label>
      <${CopyButton}
        what=${isEscaped ? "the value with its escapes" : "the value"}
        read=${() => (isEscaped ? text : toWholeText(field))}
      />
    </header>
    ${isFormatted && html`<${CodeView} text=${formatted} language=${language} />`}
    ${!isFormatted && isWithheld && html`<${CodeView} text=${text} language=${language} />`}
    <div hidden=${isFormatted || isWithheld}>
      <${CodeField}
        id="value" area=${area} text=${isWithheld ? "" : text} language=${language} ends=${isMixed ? ends : null}
        faultyLine=${syntax?.fault?.line} readonly=${!mayWrite} placeholder=${placeholder}
        onPaste=${onPaste} onBeforeInput=${onBeforeInput} onInput=${onInput}
      />
    </div>
    <div class="hints">
      ${language && html`<${SyntaxHint} language=${language} syntax=${syntax} text=${text} onGoTo=${goTo} />`}
      ${
        isFormatted &&
        html`<span>This view ${language.keepsAll ? "" : "leaves out comments, and "}does not change the value.</span>`
      }
      ${
        isFormatted &&
        mayWrite &&
        language.keepsAll &&
        syntax.text === text &&
        !isTooLarge(formatted) &&
        formatted !== text.replace(/\n$/, "") &&
        html`<button class="link" onClick=${indent}>Edit in this form</button>`
      }
      ${
        !isFormatted &&
        isWithheld &&
        html`<button class="link" onClick=${() => setAcceptsDelay(true)}>Open all of it, which may be slow</button>`
      }
      ${isBinary && html`<span>This value is not text.</span>`}
      ${isEscaped && html`<span>\\xNN is a byte, and \\\\ is a backslash.</span>`}
      ${!isEscaped && html`<${TextHints} ...${{ field, original, ends, isMixed, mayWrite, onChange }} />`}
    </div>
  `;
}

function SyntaxHint({ language: { name, maxCharacters }, syntax, text, onGoTo }) {
  if (!syntax) return text.length > maxCharacters && html`<span>Too large to check as ${name}</span>`;
  if (!syntax.fault) return html`<span class="syntax valid">Valid ${name}</span>`;
  const { at, line, column, cause, isBroken } = syntax.fault;
  return html`
    <span class="syntax warning-text" role="status">
      ${isBroken ? `Not valid ${name}. ` : `${name}: `}
      <button class="link" onClick=${() => onGoTo(at)}>Line ${line}, column ${column}</button>: ${cause}.
    </span>
  `;
}

/** Names all that the text does not show. Line ends and a byte order mark change only through these controls. */
function TextHints({ field, original, ends, isMixed, mayWrite, onChange }) {
  const hidden = useMemo(() => describeHidden(field.text), [field.text]);
  const end = isMixed ? "" : (ends[0] ?? field.end);
  return html`
    ${hidden.map((sentence) => html`<span class="hidden-text warning-text">${sentence}</span>`)}
    <span class="form">
      ${
        (field.hasBom || original.hasBom) &&
        html`
          <label class="choice">
            <input
              type="checkbox" checked=${field.hasBom} disabled=${!mayWrite}
              onChange=${() => onChange({ ...field, hasBom: !field.hasBom })}
            />
            Byte order mark
          </label>
        `
      }
      ${
        ends.length > 0 &&
        html`
          <label class="choice">
            Line ends
            <select
              id="line-ends" value=${end} disabled=${!mayWrite}
              onChange=${(event) => onChange(withEnd(field, event.target.value))}
            >
              ${isMixed && html`<option value="" disabled>mixed</option>`}
              ${Object.entries(END_NAMES).map(([value, name]) => html`<option value=${value}>${name}</option>`)}
            </select>
          </label>
        `
      }
    </span>
  `;
}
