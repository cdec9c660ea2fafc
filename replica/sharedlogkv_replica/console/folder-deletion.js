// Deletes all keys below a prefix: in one transaction where that is possible, and otherwise in steps.

import { coversPrefix } from "./api.js";
import { toEscaped } from "./bytes.js";
import { formatCount } from "./format.js";
import { useLive, useStore } from "./live.js";
import { Name } from "./marks.js";
import { html, useLayoutEffect, useRef, useState } from "./view.js";
import { CopyButton, Dialog, Notice, ProblemNotice } from "./widgets.js";

const SHOWN_KEYS = 5;
const TRANSACTION_KEYS = 128; // the limit of its operations
const PARALLEL_WRITES = 7; // a page has at most 1000 keys

/** Return revisions in the form `5..9,12`. */
function formatRevisions(revisions) {
  const runs = [];
  for (const revision of revisions.toSorted((a, b) => a - b)) {
    if (runs.at(-1)?.last === revision - 1) runs.at(-1).last = revision;
    else runs.push({ first: revision, last: revision });
  }
  return runs.map(({ first, last }) => (first === last ? first : `${first}..${last}`)).join(",");
}

/** Return the command that takes back only these revisions below `prefix`. */
function buildUndoCommand(prefix, revisions) {
  const escaped = toEscaped(prefix);
  const word = /^[\w./:@%+,-]+$/.test(escaped) ? escaped : `'${escaped.replaceAll("'", "'\\''")}'`;
  const scope = `${escaped.includes("\\") ? "--escaped " : ""}--prefix${prefix[0] === "-" ? "=" : " "}${word}`;
  return `slkv undo ${scope} --revision ${formatRevisions(revisions)}`;
}

/** Delete page by page, and call `note({deleted, revision})` after each write. Return false if it was stopped. */
async function deleteInSteps(api, prefix, hasTransactions, note, isStopped) {
  const remove = async (keys) =>
    note(hasTransactions ? await api.deleteAll(keys) : { deleted: 1, revision: await api.write(keys[0], null, {}) });
  const stepKeys = hasTransactions ? TRANSACTION_KEYS : 1;
  let cursor;
  do {
    const page = await api.listTree({ prefix, cursor, limit: PARALLEL_WRITES * stepKeys });
    const keys = page.items.map((item) => item.key);
    const writes = [];
    while (keys.length > 0) writes.push(remove(keys.splice(0, stepKeys)));
    await Promise.allSettled(writes); // the count must have all writes, also if one has failed
    await Promise.all(writes);
    cursor = page.cursor;
  } while (cursor && !isStopped());
  return !cursor;
}

/** Return `{deleted, revisions, isRunning, isDone, isTooLarge, problem, start, stop}`. */
function useDeletion(prefix, hasTransactions) {
  const { api } = useStore();
  const [, render] = useState();
  const state = useRef({ deleted: 0, revisions: [] }).current;
  const update = (changed) => render({ ...Object.assign(state, changed) });
  const stop = () => (state.isStopped = true);
  useLayoutEffect(() => stop, []);

  function note({ deleted, revision }) {
    if (deleted === 0) return;
    state.revisions.push(revision);
    update({ deleted: state.deleted + deleted });
  }

  async function start(count) {
    update({ isRunning: true, isStopped: false, problem: null });
    try {
      const isAtOnce = hasTransactions && !state.isTooLarge;
      if (isAtOnce) note(await api.deletePrefix(prefix, count));
      update({ isDone: isAtOnce || (await deleteInSteps(api, prefix, hasTransactions, note, () => state.isStopped)) });
    } catch (problem) {
      update(problem.kind === "transaction-too-large" && !state.isTooLarge ? { isTooLarge: true } : { problem });
    }
    update({ isRunning: false });
  }
  return { ...state, start, stop };
}

export function FolderDeletion({ prefix, onClose }) {
  const { api, caller } = useStore();
  const hasTransactions = caller.writeMode === "Leader";
  const deletion = useDeletion(prefix, hasTransactions);
  const { data: page, problem } = useLive(
    (signal) => api.listTree({ prefix, limit: SHOWN_KEYS }, signal),
    (key) => key.startsWith(prefix),
    [prefix],
  );
  const { deleted, revisions, isRunning, isDone, isTooLarge } = deletion;
  const isAllowed = coversPrefix(caller.read, prefix) && coversPrefix(caller.write, prefix);
  const isInSteps = isTooLarge || !hasTransactions;
  const offer = isAllowed && !isDone && page?.count > 0 && `Delete ${formatCount(page.count, "key")}`;
  return html`
    <${Dialog}
      title=${isDone ? "The folder is deleted" : "Delete this folder?"} isDangerous
      action=${isRunning && isInSteps ? "Stop" : offer && (isTooLarge ? `${offer} in steps` : offer)}
      dismissal=${deleted > 0 || !offer ? "Close" : "Cancel"} isBusy=${isRunning && !isInSteps}
      onSubmit=${() => (isRunning ? deletion.stop() : deletion.start(page.count))} onClose=${onClose}
    >
      <p class="mono"><${Name} bytes=${prefix} /></p>
      ${page && !isDone && !isRunning && html`<${Content} page=${page} prefix=${prefix} />`}
      ${
        !isAllowed &&
        html`<${Notice} kind="warning" title="Your rules cover only a part of this folder">
          To delete it, you must be allowed to read and write all keys in it. Delete your own folders or keys instead.
        <//>`
      }
      ${
        offer &&
        isTooLarge &&
        html`<${Notice} kind="warning" title="The folder is too large for one transaction">
          ${deleted === 0 && "Nothing was deleted. "}In steps, clients see a part of it until the last step. Keep this
          page open.
        <//>`
      }
      ${
        offer &&
        !hasTransactions &&
        html`<${Notice} kind="warning" title="This can't be undone">
          A Leaderless store has no transactions and no undo. The keys are deleted one by one. Keep this page open.
        <//>`
      }
      ${
        offer &&
        !isInSteps &&
        html`<p class="hint">
          All keys go at once, also those that are added until then. You then get
          the command <code>slkv undo</code> that brings them back.
        </p>`
      }
      ${
        (isDone || deleted > 0) &&
        html`<p role="status">Deleted ${formatCount(deleted, "key")}${isRunning ? "…" : "."}</p>`
      }
      ${hasTransactions && deleted > 0 && html`<${Undo} command=${buildUndoCommand(prefix, revisions)} />`}
      <${ProblemNotice} problem=${deletion.problem ?? problem} />
    <//>
  `;
}

const Content = ({ page: { count, items }, prefix }) => html`
  <p>It has <strong>${formatCount(count, "key")}</strong>${count > 0 ? ", subfolders included:" : "."}</p>
  <ol class="sample">
    ${items.map(({ key }) => html`<li class="name"><${Name} bytes=${key.slice(prefix.length) || key} /></li>`)}
    ${count > items.length && html`<li class="muted">and ${formatCount(count - items.length, "more key")}</li>`}
  </ol>
`;

const Undo = ({ command }) => html`
  <p>To bring them back:</p>
  <div class="command"><code>${command}</code><${CopyButton} what="the command" read=${() => command} /></div>
  <p class="hint">
    This works while the store keeps the past, by default for 10 minutes. Keys with leases also need${" "}
    <code>--with-leases</code>. In a cluster, begin with <code>kubectl slkv undo NAME</code>.
  </p>
`;
