// The value of a key. It follows the store until the user types, and is then a draft that is based on one version.

import { Difference } from "./difference.js";
import { fromField, toField } from "./field.js";
import { useStore } from "./live.js";
import { ValueField } from "./value-field.js";
import { html, useLayoutEffect, useMemo, useRef, useState } from "./view.js";
import { Notice, ProblemNotice } from "./widgets.js";
import { isSameVersion, LeaseChoice, NoConditions, useWrite } from "./writing.js";

/** The unsaved fields (field.js) by key, each with its `base`. A draft survives a visit to another key. */
const drafts = new Map();
addEventListener("beforeunload", (event) => drafts.size > 0 && event.preventDefault());

export const forgetDrafts = () => drafts.clear();

export function Editor({ name, live, mayWrite }) {
  const { caller } = useStore();
  const writing = useWrite(name, live);
  const [, render] = useState();
  const [wantsEscapes, setWantsEscapes] = useState(false);
  const area = useRef();
  const { current } = live.data;
  const draft = drafts.get(name);
  const base = draft ? draft.base : current;
  const original = useMemo(() => toField(base?.value ?? "", wantsEscapes), [base?.value, wantsEscapes]);
  const field = draft ?? { ...original, base };
  const isOutdated = !isSameVersion(base, current);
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
  const save = async (replaced) => {
    if (!maySave) return;
    setDraft(field); // a new key with an empty value has no draft yet
    if (!(await writing.write(fromField(field), replaced))) return;
    const typedMeanwhile = drafts.get(name) !== field && drafts.get(name);
    setDraft(typedMeanwhile && { ...typedMeanwhile, base: live.data.current });
    area.current?.focus();
  };
  const onChange = (changed) => {
    const isUnchanged = !isOutdated && !writing.isBusy && fromField(changed) === (current?.value ?? "");
    setDraft(isUnchanged && changed.text === original.text ? null : { ...changed, base });
  };
  const onEscapes = (isWanted, changed) => {
    setWantsEscapes(isWanted);
    setDraft(draft && { ...changed, base });
  };
  useLayoutEffect(() => {
    const onKeyDown = (event) => {
      const isInField = event.target === area.current;
      if (event.key === "Escape" && isInField) document.getElementById("tree").focus();
      const isSave = event.key?.toLowerCase() === "s" || (event.key === "Enter" && isInField);
      if (!isSave || !(event.ctrlKey || event.metaKey) || event.altKey) return;
      if (document.querySelector("dialog, .keys-page[hidden]")) return;
      event.preventDefault();
      save(base);
    };
    addEventListener("keydown", onKeyDown);
    return () => removeEventListener("keydown", onKeyDown);
  });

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
      <${ValueField}
        ...${{ name, field, original, wantsEscapes, mayWrite, area, onChange, onEscapes }}
        placeholder=${current ? "The value is empty." : mayWrite ? "Type a value to create this key." : ""}
      />
      ${draft && html`<${LeaseChoice} base=${writing.hasLost ? writing.winner : base} writing=${writing} />`}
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
          <button class="primary" title="Ctrl+S" aria-disabled=${!maySave} onClick=${() => save(base)}>
            ${base ? "Save" : "Create"}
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
