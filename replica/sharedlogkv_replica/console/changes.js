// The latest changes of all readable keys.

import { linkToKey } from "./address.js";
import { toEscaped } from "./bytes.js";
import { useFeed } from "./live.js";
import { Name } from "./marks.js";
import { Author, Moment } from "./moment.js";
import { html, useState } from "./view.js";

export function Changes() {
  const feed = useFeed();
  const [frozen, setFrozen] = useState(null);
  const changes = (frozen ?? feed.recent).toReversed();
  return html`
    <aside class="changes" aria-labelledby="changes-title">
      <header>
        <h2 id="changes-title">Changes</h2>
        <button class="quiet" onClick=${() => setFrozen(frozen ? null : [...feed.recent])}>
          ${frozen ? "Resume" : "Pause"}
        </button>
      </header>
      ${changes.length === 0 && html`<p class="hint">Changes appear here as they happen.</p>`}
      <ol>
        ${changes.map((change) => html`<${Change} key=${change.id} change=${change} />`)}
      </ol>
    </aside>
  `;
}

function Change({ change: { isGap, key, revision, isDeletion, time, user } }) {
  if (isGap) return html`<li class="gap">Changes may be missing here</li>`;
  return html`
    <li>
      <a href=${linkToKey(key)} title="${toEscaped(key)}, revision ${revision}">
        <span class="name"><${Name} bytes=${key} /></span>
        <span class="badge ${isDeletion ? "removed" : "added"}">${isDeletion ? "delete" : "put"}</span>
        <span class="origin"><${Moment} time=${time} /><${Author} user=${user} /></span>
      </a>
    </li>
  `;
}
