// The one watch of the page. It covers all readable keys, and tells the views when to load again.

import { pause } from "./timing.js";

const RECENT_CHANGES = 50;
const RETRY_MS = 1000;
const STALE_MS = 10_000;

// A watch carries all values. Above this many characters in a second, the feed rests and skips ahead.
const BUSY_SIZE = 1 << 20;
const BUSY_REST_MS = 2000;

// The search for earlier changes ends after this many characters.
const EARLIER_SIZE = 8 << 20;
const SPAN_FACTOR = 4;

/** Return the last changes of a line of a watch. A replica of an earlier release sends no time. */
const listChanges = ({ events, revision, time, user }) =>
  events.slice(-RECENT_CHANGES).map(({ key, current }) => ({ key, revision, isDeletion: current === null, time, user }));

/**
 * Yield the changes up to the revision `until` from the replica's history, in parts that go back in time.
 *
 * A watch only reads forward, and the history may be large. So each part is a watch over a longer span of revisions.
 */
async function* readBackwards(api, until, signal) {
  let size = 0;

  async function readAfter(from) {
    let changes = [];
    for await (const line of api.watch({ from }, signal)) {
      if (line.revision <= until) changes = [...changes, ...listChanges(line)].slice(-RECENT_CHANGES);
      size += line.size;
      if (line.revision >= until) return changes;
      if (size > EARLIER_SIZE) return []; // without its end, the part would leave a hole
    }
  }

  try {
    for (let span = 1; until > 0 && size <= EARLIER_SIZE; until -= span, span *= SPAN_FACTOR) {
      yield await readAfter(Math.max(0, until - span));
    }
  } catch (problem) {
    if (problem.kind !== "history-gone") throw problem;
    yield await readAfter("oldest");
  }
}

export class Feed {
  /** "connecting", "live", "stale" (the replica lags), "busy" (changes are skipped) or "offline". */
  state = "connecting";
  problem = null;
  revision = null;
  /** The latest changes, oldest first: `{id, key, revision, isDeletion, time, user}`, or `{id, isGap}`. */
  recent = [];

  #api;
  #listeners = new Set();
  #resumeFrom = undefined;
  #nextId = 0;

  constructor(api) {
    this.#api = api;
  }

  /**
   * Call `listener(keys, revision)` after each line of the watch, and each change of `state`.
   * `keys` is null if any key may have changed. Return the function that ends the subscription.
   */
  subscribe(listener) {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  async run(signal) {
    while (!signal.aborted) {
      try {
        await this.#follow(signal);
        this.#skipAhead();
        this.#publish("busy", []);
        await pause(BUSY_REST_MS, signal);
      } catch (problem) {
        if (signal.aborted) return;
        // After `not-ready`, the replica may come back with another log.
        if (problem.kind !== "unreachable") this.#skipAhead();
        this.#publish("offline", [], problem);
        await pause(RETRY_MS, signal);
      }
    }
  }

  /** Follow the changes, and return when they are too many. */
  async #follow(signal) {
    let isFirst = true;
    let second = { began: performance.now(), size: 0 };
    let state = this.state === "busy" ? "busy" : "live";
    for await (const line of this.#api.watch({ from: this.#resumeFrom }, signal)) {
      if (this.revision === null) this.#addEarlier(line.revision, signal);
      this.revision = this.#resumeFrom = line.revision;
      if ("stalenessMs" in line && !(isFirst && state === "busy"))
        state = line.stalenessMs > STALE_MS ? "stale" : "live";
      for (const change of listChanges({ time: new Date().toISOString(), ...line })) this.#remember(change);
      this.#publish(state, isFirst ? null : line.events.map((event) => event.key));
      isFirst = false;
      if (performance.now() - second.began > 1000) second = { began: performance.now(), size: 0 };
      if (second.size > BUSY_SIZE) return;
      second.size += line.size;
    }
  }

  /** Fill `recent` with the changes up to `revision`, at which the watch of the page has begun. */
  async #addEarlier(revision, signal) {
    const prepend = (changes) => {
      const earlier = changes.map((change) => ({ ...change, id: this.#nextId++ }));
      this.recent = [...earlier, ...this.recent].slice(-RECENT_CHANGES);
      this.#publish(this.state, [], this.problem);
    };
    try {
      for await (const changes of readBackwards(this.#api, revision, signal)) {
        prepend(changes);
        if (this.recent.length === RECENT_CHANGES) return;
      }
    } catch {
      if (!signal.aborted) prepend([{ isGap: true }]);
    }
  }

  #skipAhead() {
    this.#resumeFrom = undefined;
    if (this.revision !== null && !this.recent.at(-1)?.isGap) this.#remember({ isGap: true });
  }

  #remember(change) {
    this.recent.push({ ...change, id: this.#nextId++ });
    if (this.recent.length > RECENT_CHANGES) this.recent.shift();
  }

  #publish(state, keys, problem = null) {
    Object.assign(this, { state, problem });
    for (const listener of this.#listeners) listener(keys, this.revision);
  }
}
