// The page of the keys: search and tree, the selected key, and the latest changes.

import { linkToKey } from "./address.js";
import { fromEscaped, fromText, toEscaped, toPlainText } from "./bytes.js";
import { Changes } from "./changes.js";
import { FolderDeletion } from "./folder-deletion.js";
import { KeyView } from "./key-view.js";
import { useLive, useStore } from "./live.js";
import { listHidden, Name } from "./marks.js";
import { Tree } from "./tree.js";
import { html, useLayoutEffect, useRef, useState } from "./view.js";
import { Dialog, Icon, Notice, VERBATIM } from "./widgets.js";

const TYPING_MS = 150;

export function KeysPage({ selected, isHidden }) {
  const { caller } = useStore();
  const [isNaming, setNaming] = useState(false);
  const [doomed, setDoomed] = useState(null); // the folder whose deletion is asked about
  const mayWrite = caller.write.length > 0 && caller.writeMode !== "ReadOnly";
  const onCreate = mayWrite && (() => setNaming(true));
  return html`
    <div class="keys-page" hidden=${isHidden}>
      <${Browser} selected=${selected} onCreate=${onCreate} onDelete=${mayWrite && setDoomed} />
      <main>
        ${selected === null && html`<${Welcome} onCreate=${onCreate} />`}
        ${selected !== null && html`<${KeyView} key=${selected} name=${selected} />`}
      </main>
      <${Changes} />
      ${isNaming && html`<${NewKeyDialog} near=${selected ?? ""} onClose=${() => setNaming(false)} />`}
      ${doomed && html`<${FolderDeletion} prefix=${doomed} onClose=${() => setDoomed(null)} />`}
    </div>
  `;
}

function Browser({ selected, onCreate, onDelete }) {
  const [text, setText] = useState("");
  const [mode, setMode] = useState("contains");
  const input = useRef();
  const timer = useRef();
  useLayoutEffect(() => {
    const focusSearch = (event) => {
      if (event.key !== "/" || event.target.closest("input, textarea, dialog")) return;
      event.preventDefault();
      input.current.focus();
      input.current.select();
    };
    addEventListener("keydown", focusSearch);
    return () => removeEventListener("keydown", focusSearch);
  }, []);
  const onInput = () => {
    clearTimeout(timer.current);
    timer.current = setTimeout(() => setText(input.current?.value ?? ""), TYPING_MS);
  };
  const onKeyDown = (event) => {
    if (event.key !== "ArrowDown" && event.key !== "Enter") return;
    event.preventDefault();
    setText(input.current.value);
    document.getElementById("tree").focus();
  };
  const search = fromEscaped(text);
  const query = search && mode === "contains" ? { prefix: "", contains: search } : { prefix: search };
  return html`
    <aside class="browser" aria-label="Keys">
      <div class="toolbar">
        <div class="search" role="search">
          <${Icon} name="search" />
          <input
            id="search" ref=${input} type="search" placeholder="Search keys" aria-label="Search keys" maxlength="1000"
            aria-keyshortcuts="/" ...${VERBATIM} onInput=${onInput} onKeyDown=${onKeyDown}
          />
          <select aria-label="Kind of search" onChange=${(event) => setMode(event.target.value)}>
            <option value="contains">contains</option>
            <option value="prefix">prefix</option>
          </select>
        </div>
        ${
          onCreate &&
          html`<button aria-label="New key" title="New key" onClick=${onCreate}><${Icon} name="plus" /></button>`
        }
      </div>
      <${Tree} query=${query} selected=${selected} onDelete=${onDelete} />
    </aside>
  `;
}

function NewKeyDialog({ near, onClose }) {
  const [text, setText] = useState(() => toEscaped(near.slice(0, near.lastIndexOf("/") + 1)));
  const name = fromEscaped(text);
  const hidden = listHidden(name);
  const open = (close) => {
    close();
    location.hash = linkToKey(name);
  };
  // A pasted name is meant as it is, and the field would replace its line breaks.
  const onPaste = (event) => {
    event.preventDefault();
    const pasted = event.clipboardData.getData("text/plain");
    document.execCommand(
      "insertText",
      false,
      pasted.replace(/[\\\r\n]/g, (found) => toEscaped(found)),
    );
  };
  return html`
    <${Dialog}
      title="New key" action=${hidden.length ? "Continue with this name" : "Continue"}
      onSubmit=${open} onClose=${onClose}
    >
      <label for="new-key">Name</label>
      <input
        id="new-key" class="mono" value=${text} required ...${VERBATIM}
        onInput=${(event) => setText(event.target.value)} onPaste=${onPaste}
      />
      <p class="hint">
        A slash makes a folder. Write <code>\\xNN</code> for any byte, and <code>\\\\</code> for a backslash. You enter
        the value next.
      </p>
      ${
        hidden.length === 0 &&
        name !== fromText(text) &&
        html`<p class="hint">The escapes make the name <code>${toPlainText(name)}</code></p>`
      }
      ${
        hidden.length > 0 &&
        html`
          <${Notice} kind="warning" title="The name has hidden characters: ${hidden.join(", ")}">
            <p class="mono"><${Name} bytes=${name} /></p>
            <p>They stay in the name, so a program must ask for them too.</p>
          <//>
        `
      }
    <//>
  `;
}

function Welcome({ onCreate }) {
  const { api } = useStore();
  const { data } = useLive(
    (signal) => api.listTree({ limit: 1 }, signal),
    () => true,
    [],
  );
  return html`
    <div class="welcome">
      <img src="logo.svg" alt="" width="44" height="44" />
      ${data?.count === 0 ? html`<${NoKeys} onCreate=${onCreate} />` : html`<${Shortcuts} />`}
    </div>
  `;
}

const NoKeys = ({ onCreate }) => html`
  <h1>No keys yet</h1>
  ${!onCreate && html`<p class="muted">Keys that you may read will appear here.</p>`}
  ${
    onCreate &&
    html`
      <p class="muted">Create the first key here, or load files with</p>
      <code>slkv import FOLDER --prefix app/</code>
      <button class="primary" onClick=${onCreate}><${Icon} name="plus" />Create a key</button>
    `
  }
`;

const Shortcuts = () => html`
  <h1>Select a key</h1>
  <p class="muted">Read and change its value, or restore an earlier one.</p>
  <dl>
    <dt><kbd>/</kbd></dt>
    <dd>Search</dd>
    <dt><kbd>↑</kbd><kbd>↓</kbd><kbd>←</kbd><kbd>→</kbd></dt>
    <dd>Move in the tree</dd>
    <dt><kbd>Enter</kbd></dt>
    <dd>Open a key or a folder</dd>
    <dt><kbd>Delete</kbd></dt>
    <dd>Delete a folder</dd>
    <dt><kbd>Ctrl</kbd><kbd>S</kbd></dt>
    <dd>Save a value</dd>
    <dt><kbd>Esc</kbd></dt>
    <dd>Return to the tree</dd>
  </dl>
`;
