// The one watch of the page. It covers all readable keys, and tells the views when to load again.

import { pause } from "./timing.js";

const RECENT_CHANGES = 50;
const RETRY_MS = 1000;
const STALE_MS = 10_000;

// A watch carries all values. Above this many characters in a second, the feed rests and skips ahead.
const BUSY_SIZE = 1 << 20;
const BUSY_REST_MS = 2000;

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
      this.revision = this.#resumeFrom = line.revision;
      if ("stalenessMs" in line && !(isFirst && state === "busy"))
        state = line.stalenessMs > STALE_MS ? "stale" : "live";
      // A replica of an earlier release sends no time.
      const { revision, time = new Date().toISOString(), user } = line;
      for (const { key, current } of line.events.slice(-RECENT_CHANGES)) {
        this.#remember({ key, revision, isDeletion: current === null, time, user });
      }
      this.#publish(state, isFirst ? null : line.events.map((event) => event.key));
      isFirst = false;
      if (performance.now() - second.began > 1000) second = { began: performance.now(), size: 0 };
      if (second.size > BUSY_SIZE) return;
      second.size += line.size;
    }
  }

  #skipAhead() {
    this.#resumeFrom = undefined;
    if (this.recent.length && !this.recent.at(-1).isGap) this.#remember({ isGap: true });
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
