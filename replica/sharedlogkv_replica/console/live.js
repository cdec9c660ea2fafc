// Hooks that keep a view current with the feed.

import { pause } from "./timing.js";
import { createContext, useContext, useLayoutEffect, useMemo, useState } from "./view.js";

const MIN_REST_MS = 150;
const REST_FACTOR = 4; // a view rests this many times as long as its load took, to leave the replica time
const MAX_REST_MS = 10_000; // one stalled request must not freeze a view for minutes
const RETRY_MS = 1000;
const RENDER_MS = 100;

/** Return the milliseconds between the end of a load and the next load. */
export const restAfter = (loadMs) => Math.min(MAX_REST_MS, Math.max(MIN_REST_MS, REST_FACTOR * loadMs));

/** Holds `{api, feed, caller}`. */
export const Store = createContext(null);
export const useStore = () => useContext(Store);

/**
 * Return `{data, problem, replace}`, and load the data again whenever a key for which `isAffectedBy` holds has changed.
 *
 * `load(signal, previousData)` returns an object with its `revision`. The data are undefined until the first load after
 * a change of `inputs`. `replace(data)` shows data that the caller knows to be newer.
 */
export function useLive(load, isAffectedBy, inputs) {
  const { feed } = useStore();
  const [, render] = useState();
  const result = useMemo(() => ({}), inputs);
  useLayoutEffect(() => {
    const stop = new AbortController();
    let [isDue, isRunning, wantedRevision] = [false, false, 0];

    async function run() {
      isRunning = true;
      while (isDue && !stop.signal.aborted) {
        isDue = false;
        const [began, revision, previous] = [performance.now(), wantedRevision, result.data];
        try {
          const data = await load(stop.signal, previous);
          const wasReplaced = result.data !== previous;
          if (!wasReplaced) Object.assign(result, { data, problem: null });
          isDue ||= wasReplaced || data.revision < revision; // a replica that lags may have answered
        } catch (problem) {
          result.problem = problem;
          isDue = true;
        }
        if (stop.signal.aborted) return;
        render({});
        await pause(result.problem ? RETRY_MS : restAfter(performance.now() - began), stop.signal);
      }
      isRunning = false;
    }

    function reload(revision) {
      [isDue, wantedRevision] = [true, revision];
      if (!isRunning) run();
    }

    result.replace = (data) => {
      result.data = data;
      render({});
      reload(wantedRevision);
    };
    reload(0);
    const unsubscribe = feed.subscribe((keys, revision) => {
      if (keys === null || keys.some(isAffectedBy)) reload(revision);
    });
    return () => {
      unsubscribe();
      stop.abort();
    };
  }, [feed, result]);
  return result;
}

/** Return the feed, and render again shortly after it has changed. */
export function useFeed() {
  const { feed } = useStore();
  const [, render] = useState();
  useLayoutEffect(() => {
    let timer = null;
    const unsubscribe = feed.subscribe(() => {
      timer ??= setTimeout(() => {
        timer = null;
        render({});
      }, RENDER_MS);
    });
    return () => {
      unsubscribe();
      clearTimeout(timer);
    };
  }, [feed]);
  return feed;
}

const clockListeners = new Set(); // share one timer, so that all ages on the page agree
setInterval(() => document.hidden || clockListeners.forEach((render) => render({})), 1000);

/** Return the time, and render again each second. */
export function useNow() {
  const [, render] = useState();
  useLayoutEffect(() => {
    clockListeners.add(render);
    return () => clockListeners.delete(render);
  }, []);
  return Date.now();
}
