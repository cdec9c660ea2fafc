// Small parts that several views use.

import { html, useLayoutEffect, useRef, useState } from "./view.js";

/**
 * The attributes of a field whose text the browser must leave alone. The capitals keep Preact from setting the
 * properties `autocorrect` and `spellcheck`, which take every string as true.
 */
export const VERBATIM = { autocomplete: "off", autocapitalize: "off", autoCorrect: "off", spellCheck: "false" };

const ICONS = {
  check: "M3 8.5l3.2 3.2L13 4.8",
  chevron: "M6 4l4 4-4 4",
  copy: "M5.8 5.8h7.4v7.4H5.8zM10.2 5.8v-3H2.8v7.4h3",
  down: "M4 6l4 4 4-4",
  up: "M4 10l4-4 4 4",
  folder: "M1.8 4.2a1 1 0 011-1h3.1l1.5 1.6h5.8a1 1 0 011 1v6a1 1 0 01-1 1H2.8a1 1 0 01-1-1z",
  key: "M4 1.8h5l3.2 3.2v8.2a1 1 0 01-1 1H4.8a1 1 0 01-1-1V2zM9 2v3h3",
  plus: "M8 3v10M3 8h10",
  restore: "M2.8 3v3.2H6M3 6.2A5.3 5.3 0 112.9 9.5",
  search: "M7 2.5a4.5 4.5 0 100 9 4.5 4.5 0 000-9zM10.3 10.3l3.3 3.3",
  theme: "M8 2a6 6 0 100 12A6 6 0 008 2zM8 2v12M8 5l4.2-1M8 8.2l5.7-1.5M8 11.3l5.7-1.6",
  trash: "M2.8 4.3h10.4M6.2 4.3V2.5h3.6v1.8M4.2 4.3l.6 9.2h6.4l.6-9.2",
};

export const Icon = ({ name }) =>
  html`<svg class="icon ${name}" viewBox="0 0 16 16" aria-hidden="true"><path d=${ICONS[name]} /></svg>`;

/** A message. `kind` is "info", "warning" or "error". */
export const Notice = ({ kind = "info", title, children }) => html`
  <div class="notice ${kind}" role=${kind === "info" ? "note" : "alert"}>
    ${title && html`<strong>${title}</strong>`}
    <div>${children}</div>
  </div>
`;

export const ProblemNotice = ({ problem }) =>
  problem && html`<${Notice} kind="error" title=${problem.title ?? "The console failed"}>${problem.message}<//>`;

const COPIED_MS = 1500;

async function copyText(text) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  // A page without TLS has no `navigator.clipboard`.
  const fill = (event) => {
    event.clipboardData.setData("text/plain", text);
    event.preventDefault();
  };
  addEventListener("copy", fill);
  const isCopied = document.execCommand("copy");
  removeEventListener("copy", fill);
  if (!isCopied) throw new Error("The browser has refused to copy");
}

/** Copies the text that `read` returns. */
export function CopyButton({ what, read }) {
  const [outcome, setOutcome] = useState(null);
  const copy = async () => {
    setOutcome(
      await copyText(read()).then(
        () => "copied",
        () => "refused",
      ),
    );
    setTimeout(() => setOutcome(null), COPIED_MS);
  };
  return html`
    <button type="button" class="quiet copy" aria-label="Copy ${what}" title="Copy ${what}" onClick=${copy}>
      <${Icon} name=${outcome === "copied" ? "check" : "copy"} />${outcome === "refused" && "Not allowed"}
    </button>
  `;
}

/** A modal form. The browser keeps the focus inside, closes it on Escape, and then returns the focus. */
export function Dialog({ title, action, dismissal = "Cancel", isDangerous, isBusy, onSubmit, onClose, children }) {
  const dialog = useRef();
  useLayoutEffect(() => dialog.current.showModal(), []);
  const close = () => {
    if (!dialog.current?.isConnected) return; // the event `close` comes late, when the next dialog may be open
    dialog.current.close();
    onClose();
  };
  const submit = (event) => {
    event.preventDefault();
    if (!isBusy) onSubmit(close);
  };
  return html`
    <dialog ref=${dialog} aria-labelledby="dialog-title" onClose=${close}>
      <form onSubmit=${submit}>
        <h2 id="dialog-title">${title}</h2>
        ${children}
        <div class="actions">
          <button type="button" onClick=${close}>${dismissal}</button>
          ${
            action &&
            html`<button class=${isDangerous ? "danger" : "primary"} aria-disabled=${isBusy}>${action}</button>`
          }
        </div>
      </form>
    </dialog>
  `;
}
