// One key: its name and version, its editor, and its history.

import { covers } from "./api.js";
import { toEscaped, toPlainText } from "./bytes.js";
import { Difference } from "./difference.js";
import { Editor } from "./editor.js";
import { formatBytes } from "./format.js";
import { History } from "./history.js";
import { Lease } from "./lease.js";
import { useLive, useStore } from "./live.js";
import { listHidden, Name } from "./marks.js";
import { Author, Moment } from "./moment.js";
import { html, useState } from "./view.js";
import { CopyButton, Dialog, Icon, Notice, ProblemNotice } from "./widgets.js";
import { LeaseChoice, NoConditions, useWrite } from "./writing.js";

export function KeyView({ name }) {
  const { caller } = useStore();
  const folderEnd = name.lastIndexOf("/", name.length - 2) + 1;
  const title = html`
    <div class="title">
      <h1 class="mono">
        <span class="muted"><${Name} bytes=${name.slice(0, folderEnd)} /></span>
        <${Name} bytes=${name.slice(folderEnd)} />
      </h1>
      <${CopyButton} what="the name" read=${() => toPlainText(name) ?? toEscaped(name)} />
    </div>
  `;
  return html`
    <article class="key-view">
      ${
        covers(caller.read, name)
          ? html`<${ReadableKey} name=${name} title=${title} />`
          : html`<header>${title}</header><${Notice}>Your rules do not allow reading this key.<//>`
      }
    </article>
  `;
}

function ReadableKey({ name, title }) {
  const { api, caller } = useStore();
  const live = useLive(
    (signal) => api.read(name, signal),
    (key) => key === name,
    [name],
  );
  const [change, setChange] = useState(null); // waits for a confirmation
  if (!live.data) return html`<header>${title}</header><${ProblemNotice} problem=${live.problem} />`;

  const { current } = live.data;
  const mayWrite = caller.writeMode !== "ReadOnly" && covers(caller.write, name);
  const hidden = listHidden(name).join(", ");
  const remove = () => setChange({ title: "Delete this key?", action: "Delete", value: null, base: current });
  const restore = ({ version, value }) =>
    setChange({ title: `Restore version ${version}?`, action: "Restore", value, base: current });
  return html`
    <header>
      ${title}
      ${mayWrite && current && html`<button onClick=${remove}><${Icon} name="trash" />Delete</button>`}
      <p class="facts">
        ${
          current
            ? html`
              <span class="badge">${current.version ? `Version ${current.version}` : "No version yet"}</span>
              <span class="badge">${formatBytes(current.value.length)}</span>
              ${current.lease && html`<${Lease} key=${current.lease} id=${current.lease} />`}
              <span class="origin"><${Moment} time=${current.time} /> <${Author} user=${current.user} /></span>
            `
            : html`<span class="badge removed">This key does not exist</span>`
        }
      </p>
      ${hidden && html`<p class="hint warning-text">The name has hidden characters: ${hidden}.</p>`}
    </header>
    <${ProblemNotice} problem=${live.problem} />
    <${Editor} name=${name} live=${live} mayWrite=${mayWrite} />
    <${History} name=${name} current=${current} onRestore=${mayWrite && restore} />
    ${change && html`<${Confirmation} name=${name} live=${live} change=${change} onClose=${() => setChange(null)} />`}
  `;
}

/** Asks before a deletion or a restore. The write depends on the version that the dialog shows. */
function Confirmation({ name, live, change: { title, action, value, base }, onClose }) {
  const writing = useWrite(name, live);
  const submit = async (close) => (await writing.write(value, base)) && close();
  return html`
    <${Dialog}
      title=${title} action=${action} isDangerous=${value === null} isBusy=${writing.isBusy}
      onSubmit=${submit} onClose=${onClose}
    >
      <p class="mono"><${Name} bytes=${name} /></p>
      <${Difference} before=${base?.value ?? null} after=${value} />
      ${value !== null && html`<${LeaseChoice} base=${base} writing=${writing} />`}
      <${NoConditions} />
      ${
        writing.hasLost &&
        html`<${Notice} kind="warning" title="The key has changed meanwhile">Nothing was written.<//>`
      }
      <${ProblemNotice} problem=${writing.problem} />
    <//>
  `;
}
