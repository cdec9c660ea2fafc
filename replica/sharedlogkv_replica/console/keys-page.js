// The page of the keys: search and tree, the selected key, and the latest changes.

import { linkToKey } from "./address.js";
import { fromEscaped, toEscaped } from "./bytes.js";
import { Changes } from "./changes.js";
import { KeyView } from "./key-view.js";
import { useStore } from "./live.js";
import { Tree } from "./tree.js";
import { html, useLayoutEffect, useRef, useState } from "./view.js";
import { Dialog, Icon } from "./widgets.js";

const TYPING_MS = 150;

export function KeysPage({ selected, isHidden }) {
  const { caller } = useStore();
  const [isNaming, setNaming] = useState(false);
  const mayCreate = caller.write.length > 0 && caller.writeMode !== "ReadOnly";
  return html`
    <div class="keys-page" hidden=${isHidden}>
      <${Browser} selected=${selected} onCreate=${mayCreate && (() => setNaming(true))} />
      <main>${selected === null ? html`<${Welcome} />` : html`<${KeyView} key=${selected} name=${selected} />`}</main>
      <${Changes} />
      ${isNaming && html`<${NewKeyDialog} near=${selected ?? ""} onClose=${() => setNaming(false)} />`}
    </div>
  `;
}

function Browser({ selected, onCreate }) {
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
            aria-keyshortcuts="/" autocomplete="off" spellcheck=${false} onInput=${onInput} onKeyDown=${onKeyDown}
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
      <${Tree} query=${query} selected=${selected} />
    </aside>
  `;
}

function NewKeyDialog({ near, onClose }) {
  const input = useRef();
  useLayoutEffect(() => {
    input.current.value = toEscaped(near.slice(0, near.lastIndexOf("/") + 1));
  }, []);
  const open = (close) => {
    close();
    location.hash = linkToKey(fromEscaped(input.current.value));
  };
  return html`
    <${Dialog} title="New key" action="Continue" onSubmit=${open} onClose=${onClose}>
      <label for="new-key">Name</label>
      <input id="new-key" class="mono" ref=${input} required autocomplete="off" spellcheck=${false} />
      <p class="hint">A slash makes a folder. Write <code>\\xNN</code> for any byte. You enter the value next.</p>
    <//>
  `;
}

const Welcome = () => html`
  <div class="welcome">
    <img src="logo.svg" alt="" width="44" height="44" />
    <h1>Select a key</h1>
    <p class="muted">Read and change its value, or restore an earlier one.</p>
    <dl>
      <dt><kbd>/</kbd></dt>
      <dd>Search</dd>
      <dt><kbd>↑</kbd><kbd>↓</kbd><kbd>←</kbd><kbd>→</kbd></dt>
      <dd>Move in the tree</dd>
      <dt><kbd>Enter</kbd></dt>
      <dd>Open a key or a folder</dd>
      <dt><kbd>Ctrl</kbd><kbd>Enter</kbd></dt>
      <dd>Save a value</dd>
      <dt><kbd>Esc</kbd></dt>
      <dd>Return to the tree</dd>
    </dl>
  </div>
`;
