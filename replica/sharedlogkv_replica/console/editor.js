// The value of a key. It follows the store until the user types, and is then a draft that is based on one version.

import { fromEscaped, fromText, toEscaped, toPlainText } from "./bytes.js";
import { Difference } from "./difference.js";
import { useStore } from "./live.js";
import { html, useLayoutEffect, useMemo, useRef, useState } from "./view.js";
import { Notice, ProblemNotice } from "./widgets.js";
import { isSameVersion, LeaseChoice, NoConditions, useWrite } from "./writing.js";

/** The unsaved `{text, isEscaped, base}` by key. A draft survives a visit to another key. */
const drafts = new Map();
addEventListener("beforeunload", (event) => drafts.size > 0 && event.preventDefault());

export const forgetDrafts = () => drafts.clear();

function toField(bytes, wantsEscapes) {
  const plain = wantsEscapes ? null : toPlainText(bytes);
  return { text: plain ?? toEscaped(bytes, { keepLines: true }), isEscaped: plain === null };
}

const fromField = ({ text, isEscaped }) => (isEscaped ? fromEscaped(text) : fromText(text));

export function Editor({ name, live, mayWrite }) {
  const { caller } = useStore();
  const writing = useWrite(name, live);
  const [, render] = useState();
  const [wantsEscapes, setWantsEscapes] = useState(false);
  const area = useRef();
  const { current } = live.data;
  const stored = useMemo(() => toField(current?.value ?? "", wantsEscapes), [current?.value, wantsEscapes]);
  const draft = drafts.get(name);
  const field = draft ?? { ...stored, base: current };
  const isOutdated = !isSameVersion(field.base, current);
  const maySave = mayWrite && !writing.isBusy && (draft !== undefined || current === null);
  useLayoutEffect(() => {
    if (current === null && !document.activeElement.closest("#tree, .changes")) area.current?.focus();
  }, []);

  const setDraft = (changed) => {
    if (changed) drafts.set(name, changed);
    else drafts.delete(name);
    render({});
  };
  const discard = () => {
    setDraft(null);
    writing.reset();
    area.current.focus();
  };
  const save = async (base) => {
    if (!maySave) return;
    setDraft(field); // a new key with an empty value has no draft yet
    if (!(await writing.write(fromField(field), base))) return;
    const typedMeanwhile = drafts.get(name) !== field && drafts.get(name);
    setDraft(typedMeanwhile && { ...typedMeanwhile, base: live.data.current });
    area.current?.focus();
  };
  const onInput = ({ target: { value: text } }) => {
    const isUnchanged = !isOutdated && text === stored.text && field.isEscaped === stored.isEscaped;
    setDraft(isUnchanged && !writing.isBusy ? null : { ...field, text });
  };
  const onKeyDown = (event) => {
    if (event.key === "Escape") document.getElementById("tree").focus();
    if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey)) return;
    event.preventDefault();
    save(field.base);
  };
  const switchEscapes = ({ target: { checked } }) => {
    setWantsEscapes(checked);
    setDraft(draft && { ...draft, ...toField(fromField(draft), checked) });
  };

  const describe = () => {
    if (caller.writeMode === "ReadOnly") return "This store is read-only.";
    if (!mayWrite) return "Your rules do not allow writing this key.";
    if (writing.hasLost) return "";
    if (draft && isOutdated) return "Someone else has changed this key since you began.";
    if (draft) return "Not saved yet.";
    return current && current.version === writing.savedVersion ? `Saved as version ${current.version}.` : "";
  };
  return html`
    <section class="editor card">
      <header>
        <h2><label for="value">Value</label></h2>
        <label class="choice" title="Show and type any byte as \\xNN, and a backslash as \\\\">
          <input type="checkbox" checked=${field.isEscaped} onChange=${switchEscapes} />Escape bytes as \\xNN
        </label>
      </header>
      <textarea
        id="value" ref=${area} value=${field.text} readonly=${!mayWrite} spellcheck=${false} autocapitalize="off"
        rows=${Math.max(3, field.text.split("\n", 16).length, Math.min(16, Math.ceil(field.text.length / 80)))}
        placeholder=${current ? "The value is empty." : mayWrite ? "Type a value to create this key." : ""}
        onInput=${onInput} onKeyDown=${onKeyDown}
      />
      ${draft && html`<${LeaseChoice} base=${writing.hasLost ? writing.winner : field.base} writing=${writing} />`}
      ${mayWrite && html`<${NoConditions} />`}
      <${ProblemNotice} problem=${writing.problem} />
      ${
        writing.hasLost &&
        html`<${Conflict} winner=${writing.winner} mine=${field} onOverwrite=${save} onDiscard=${discard} />`
      }
      <footer>
        <span class=${draft && isOutdated ? "warning-text" : "muted"} role="status">${describe()}</span>
        ${
          mayWrite &&
          !writing.hasLost &&
          html`
          ${draft && html`<button onClick=${discard}>Discard</button>`}
          <button class="primary" aria-disabled=${!maySave} onClick=${() => save(field.base)}>
            ${field.base ? "Save" : "Create"}
          </button>
        `
        }
      </footer>
    </section>
  `;
}

const Conflict = ({ winner, mine, onOverwrite, onDiscard }) => html`
  <${Notice} kind="warning" title="Not saved: another write came first">
    <p>${winner ? `The key changed to version ${winner.version}` : "The key was deleted"}. Your value would do this:</p>
    <${Difference} before=${winner?.value ?? null} after=${fromField(mine)} />
    ${mine.base?.lease && !winner?.lease && html`<p>The lease is gone, so the key would never expire.</p>`}
    <div class="actions">
      <button onClick=${onDiscard}>Discard mine</button>
      <button class="danger" onClick=${() => onOverwrite(winner)}>
        ${winner ? `Overwrite version ${winner.version}` : "Create it again"}
      </button>
    </div>
  <//>
`;
