// The rules of all writes: compare-and-set where the store has it, and the lease of the key.

import { useStore } from "./live.js";
import { html, useState } from "./view.js";
import { Notice } from "./widgets.js";

/**
 * Return whether two states of a key are the same version. Each is `{version, value}`, or null for a missing key.
 * The values count too, because all foreign records have the version 0 (docs/topic-format.md).
 */
export const isSameVersion = (one, other) => one?.version === other?.version && one?.value === other?.value;

/**
 * Return the state of the latest write of a key, and `write(value, base)`. `live` is the `useLive` of the key.
 *
 * `write` replaces the state `base` by `value`, or deletes the key if `value` is null. It returns true after a success.
 * `hasLost` tells that it has failed because the key was no longer in the state `base`. `winner` is then the state that
 * was found instead. It does not follow the store, so the user overwrites only a version that the page has shown.
 */
export function useWrite(name, live) {
  const { api, caller } = useStore();
  const [state, setState] = useState({});
  const [keepsLease, setKeepsLease] = useState(true);

  async function tryWrite(value, base) {
    const hasConditions = caller.writeMode === "Leader";
    // This check can miss a write that is on its way. `NoConditions` tells the user.
    if (!hasConditions && !isSameVersion((await api.read(name)).current, base)) return null;
    const ifVersion = hasConditions ? (base?.version ?? null) : undefined;
    const lease = hasConditions && keepsLease && value !== null ? base?.lease : undefined;
    const revision = await api.write(name, value, { ifVersion, lease });
    return revision === null
      ? null
      : { revision, current: value === null ? null : { value, version: revision, lease } };
  }

  async function write(value, base) {
    setState({ isBusy: true });
    try {
      const written = await tryWrite(value, base);
      const latest = written ?? (await api.read(name));
      live.replace(latest);
      setState(written ? { savedVersion: written.revision } : { hasLost: true, winner: latest.current });
      if (written) setKeepsLease(true); // the choice was for this write only
      return written !== null;
    } catch (problem) {
      setState({ problem });
      return false;
    }
  }

  const switchLease = () => setKeepsLease(!keepsLease);
  return { ...state, write, keepsLease, switchLease, reset: () => setState({}) };
}

export const LeaseChoice = ({ base, writing }) =>
  base?.lease &&
  html`
    <label class="choice">
      <input type="checkbox" checked=${writing.keepsLease} onChange=${writing.switchLease} />
      Keep the lease. Without it, the key never expires.
    </label>
  `;

export const NoConditions = () =>
  useStore().caller.writeMode === "Leaderless" &&
  html`<${Notice}>A Leaderless store has no compare-and-set. You can overwrite a simultaneous write.<//>`;
