// The state of a replica, from `/v1/status` (docs/reference/replica.md).

import { Chart, CHART_SECONDS } from "./chart.js";
import { formatBytes, formatCount, formatNumber, formatSeconds } from "./format.js";
import { useStore } from "./live.js";
import { pause, runWhileVisible } from "./timing.js";
import { html, useLayoutEffect, useState } from "./view.js";
import { Notice, ProblemNotice } from "./widgets.js";

const POLL_MS = 1000;
const NO_SIZE_LIMIT = 2 ** 60;

export function Overview() {
  return html`
    <main class="overview">
      ${
        useStore().caller.monitor
          ? html`<${Replica} />`
          : html`<${Notice} title="The overview is not available to you">It needs the action monitor.<//>`
      }
    </main>
  `;
}

/** Return the recent statuses of the replica that answered last, oldest first, and the problem of the last request. */
function useStatuses() {
  const { api } = useStore();
  const [state, setState] = useState({ statuses: [] });
  useLayoutEffect(() => {
    const byReplica = new Map(); // behind a Service, each request may reach another replica
    return runWhileVisible(async (signal) => {
      while (!signal.aborted) {
        try {
          const status = await api.status(signal);
          const isRecent = ({ load }) => {
            const ageSeconds = status.load.uptimeSeconds - load.uptimeSeconds; // negative after a restart
            return ageSeconds > 0 && ageSeconds <= CHART_SECONDS;
          };
          byReplica.set(status.name, [...(byReplica.get(status.name) ?? []).filter(isRecent), status]);
          setState({ statuses: byReplica.get(status.name) });
        } catch (problem) {
          if (!signal.aborted) setState((old) => ({ ...old, problem }));
        }
        await pause(POLL_MS, signal);
      }
    });
  }, [api]);
  return state;
}

function Replica() {
  const { statuses, problem } = useStatuses();
  const status = statuses.at(-1);
  if (!status) return html`<${ProblemNotice} problem=${problem} />`;

  const { leader, load, log, store } = status;
  const levels = (read) => statuses.map((each) => ({ seconds: each.load.uptimeSeconds, value: read(each) ?? 0 }));
  const rates = (read) =>
    levels(read).flatMap(({ seconds, value }, at, all) =>
      at ? { seconds, value: Math.max(0, value - all[at - 1].value) / (seconds - all[at - 1].seconds) } : [],
    );
  const perSecond = (value) => `${formatNumber(value)}/s`;
  const percent = (value) => `${formatNumber(100 * value)} %`;
  const fill = store.sizeBytes / store.maxBytes;
  const hasLimit = store.maxBytes < NO_SIZE_LIMIT;
  const quota = status.quotas?.[0];
  return html`
    <header>
      <h1>Replica ${status.name}</h1>
      <span class="badge ${status.ready ? "added" : "removed"}">${status.reason}</span>
      <span class="muted">Version ${status.version} · running for ${formatSeconds(load.uptimeSeconds)}</span>
    </header>
    <${ProblemNotice} problem=${problem} />
    ${!status.ready && html`<${Notice} kind="warning" title="The replica is not ready">${status.message}<//>`}
    ${status.warnings.map(({ reason, message }) => html`<${Notice} kind="warning" title=${reason}>${message}<//>`)}
    <dl class="tiles">
      <${Tile} title="Leader" figure=${leader.name || "None"}>${describeRole(status)}<//>
      <${Tile} title="Revision" figure=${store.revision}>History from revision ${store.oldestRevision}<//>
      <${Tile} title="Keys" figure=${formatNumber(store.keys)}>
        ${formatCount(store.leases, "lease")} · ${formatCount(store.watches, "watch", "watches")}
      <//>
      <${Tile} title="Size" figure=${formatBytes(store.sizeBytes)}>
        ${
          hasLimit
            ? html`<meter aria-label="Size" value=${fill} high="0.8" /> of ${formatBytes(store.maxBytes)}`
            : "No limit"
        }
      <//>
      ${
        quota &&
        html`<${Tile} title="Fullest quota" figure=${quota.prefix || "All keys"}>
          <meter aria-label="Fullest quota" value=${quota.usedBytes / quota.maxBytes} high="0.8" />
          ${formatBytes(quota.usedBytes)} of ${formatBytes(quota.maxBytes)}
        <//>`
      }
    </dl>
    <div class="charts">
      <${Chart}
        title="Requests" note="at this replica"
        points=${rates((each) => each.load.servedRequests)} format=${perSecond} floor=${5}
      />
      <${Chart}
        title="Revisions" note="in the whole store"
        points=${rates((each) => each.store.revision)} format=${perSecond} floor=${5}
      />
      <${Chart}
        title="Refused reads" note="because of overload"
        points=${rates((each) => each.load.shedRequests)} format=${perSecond} floor=${5}
      />
      <${Chart}
        title="Lag" note="${formatCount(log.lagRecords ?? 0, "record")} behind the log"
        points=${levels((each) => each.log.lagSeconds)} format=${formatSeconds} floor=${0.1}
      />
      <${Chart}
        title="Memory" note="history ${formatBytes(store.historyBytes)}"
        points=${levels((each) => each.load.memoryBytes)} format=${formatBytes} floor=${1}
      />
      <${Chart}
        title="CPU" note="of one core"
        points=${rates((each) => sumCpuSeconds(each.load))}
        format=${percent} floor=${0.1}
      />
    </div>
  `;
}

function describeRole({ writeMode, leader }) {
  if (writeMode !== "Leader") return `The write mode is ${writeMode}`;
  return `${leader.role === "leader" ? "This replica" : `Here: ${leader.role}`} · term ${leader.term ?? "none"}`;
}

const Tile = ({ title, figure, children }) => html`
  <div class="card">
    <dt>${title}</dt>
    <dd class="figure">${figure}</dd>
    <dd class="muted">${children}</dd>
  </div>
`;

/** Returns all CPU time of a replica. During an upgrade, it may be of a release with fewer counters. */
function sumCpuSeconds({ applyCpuSeconds, serveCpuSeconds, writeCpuSeconds = 0, backgroundCpuSeconds = 0 }) {
  return applyCpuSeconds + serveCpuSeconds + writeCpuSeconds + backgroundCpuSeconds;
}
