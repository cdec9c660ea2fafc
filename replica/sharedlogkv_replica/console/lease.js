// The lease of a key, with its time left. The store tells that only to the lease's user and to admins.

import { formatDuration } from "./format.js";
import { useNow, useStore } from "./live.js";
import { pause, runWhileVisible } from "./timing.js";
import { html, useLayoutEffect, useState } from "./view.js";

const MIN_POLL_MS = 1000;
const MAX_POLL_MS = 10_000;

/** Return `{ttl, endsAt}` in seconds and on `performance.now()`, `{isSecret}`, or null while it is unknown. */
function useLease(id) {
  const { api, caller } = useStore();
  const [lease, setLease] = useState(null);
  const mayAsk = caller.write.length > 0 && caller.writeMode === "Leader";
  useLayoutEffect(() => {
    if (!mayAsk) return;
    return runWhileVisible(async (signal) => {
      while (!signal.aborted) {
        let pollMs = MIN_POLL_MS;
        try {
          const { ttl, remainingSeconds } = await api.describeLease(id, signal);
          setLease({ ttl, endsAt: performance.now() + 1000 * remainingSeconds });
          pollMs = (1000 * remainingSeconds) / 4; // a keepalive makes no change that a watch would show
        } catch (problem) {
          if (signal.aborted) return;
          if (problem.kind === "lease-not-found") return setLease((known) => (known?.ttl ? known : { isSecret: true }));
          setLease(null);
        }
        await pause(Math.min(MAX_POLL_MS, Math.max(MIN_POLL_MS, pollMs)), signal);
      }
    });
  }, [id, mayAsk]);
  return caller.write.length > 0 ? lease : { isSecret: true };
}

export function Lease({ id }) {
  const lease = useLease(id);
  useNow();
  if (!lease?.ttl) {
    return html`
      <span class="badge warning lease">Lease ${id}</span>
      ${lease?.isSecret && html`<span class="muted">Only its user and admins see the time left.</span>`}
    `;
  }
  const seconds = Math.ceil((lease.endsAt - performance.now()) / 1000);
  return html`
    <span class="badge warning lease" title="A keepalive renews the lease to ${formatDuration(lease.ttl)}">
      ${seconds > 0 ? `Expires in ${formatDuration(seconds)}` : "Expires now"}
    </span>
    <span class="badge">Lease ${id}</span>
  `;
}
