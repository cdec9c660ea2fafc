// The changes of one key, from the history of the replica (docs/watches.md).

import { Difference } from "./difference.js";
import { useLive, useStore } from "./live.js";
import { html, useState } from "./view.js";
import { Icon, ProblemNotice } from "./widgets.js";

const KEPT_CHANGES = 200;
const KEPT_SIZE = 32 << 20; // characters
const SHOWN_CHANGES = 10;

/** Return the history, newest change first. Only the changes after `known` are fetched. */
async function loadHistory(api, key, signal, known) {
  const history = known ? { ...known, changes: [...known.changes] } : { changes: [], size: 0 };
  try {
    for await (const line of api.watch({ key, from: known?.revision ?? "oldest", previous: true }, signal)) {
      history.since ??= line.revision;
      history.isComplete ??= line.complete;
      history.revision = line.revision;
      for (const event of line.events) {
        history.changes.unshift({ ...event, revision: line.revision, size: line.size });
        history.size += line.size;
      }
      while (history.changes.length > KEPT_CHANGES || history.size > KEPT_SIZE) {
        history.size -= history.changes.pop().size;
        history.isCut = true;
      }
      if ("stalenessMs" in line) return history; // the watch has caught up
    }
  } catch (problem) {
    if (known && problem.kind === "history-gone") return loadHistory(api, key, signal);
    throw problem;
  }
}

export function History({ name, current, onRestore }) {
  const { api } = useStore();
  const { data, problem } = useLive(
    (signal, known) => loadHistory(api, name, signal, known),
    (key) => key === name,
    [name],
  );
  const [shown, setShown] = useState(SHOWN_CHANGES);
  const changes = data?.changes ?? [];
  const hasMore = changes.length > shown;
  const oldest = !hasMore && changes.at(-1)?.previous;
  const entry = (key, label, revision, before, state) => html`
    <${Entry} key=${key} ...${{ label, revision, before, state, current, onRestore }} />
  `;
  return html`
    <section class="history" aria-labelledby="history-title">
      <h2 id="history-title">History</h2>
      <${ProblemNotice} problem=${problem} />
      <ol>
        ${changes.slice(0, shown).map(({ revision, previous, current: state }) => {
          const label = state === null ? "Deleted" : previous === null ? "Created" : "Changed";
          return entry(revision, label, revision, previous?.value ?? null, state);
        })}
        ${oldest && entry("oldest", "Written", oldest.version, oldest.value, oldest)}
      </ol>
      ${
        hasMore
          ? html`<button onClick=${() => setShown(shown + SHOWN_CHANGES)}>Show older changes</button>`
          : html`<p class="hint">${data ? describeReach(data) : "Loading…"}</p>`
      }
    </section>
  `;
}

function describeReach({ changes, since, isCut, isComplete }) {
  if (isCut) return `The console shows only the latest ${changes.length} changes.`;
  const reach = since === 0 ? "since the store began" : `after revision ${since}, where its history begins`;
  const text = changes.length ? `These are the changes ${reach}.` : `The replica knows no change ${reach}.`;
  return isComplete ? text : `${text} Compaction may have merged some changes.`;
}

function Entry({ label, revision, before, state, current, onRestore }) {
  const isCurrent = state !== null && state.version === current?.version;
  const mayRestore = onRestore && state !== null && state.value !== current?.value;
  return html`
    <li class=${label.toLowerCase()}>
      <header>
        <h3>${label} <span class="muted">at revision ${revision}</span></h3>
        ${isCurrent && html`<span class="badge accent">Current</span>`}
        ${
          mayRestore &&
          html`
          <button class="quiet" aria-label="Restore version ${state.version}" onClick=${() => onRestore(state)}>
            <${Icon} name="restore" />Restore
          </button>
        `
        }
      </header>
      <${Difference} before=${before} after=${state?.value ?? null} isContent=${label === "Written"} />
    </li>
  `;
}
