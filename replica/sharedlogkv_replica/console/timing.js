// Waits for loops that run until their AbortSignal fires. Each wait ends early in this case.

export function pause(milliseconds, signal) {
  return new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, signal.aborted ? 0 : milliseconds);
    signal.addEventListener("abort", end);
  });
}

/**
 * Run `loop(signal)` whenever the page is visible. Return the function that stops it for good.
 *
 * A browser opens only six connections to a host, so tabs in the background must not hold one.
 */
export function runWhileVisible(loop) {
  let running = new AbortController();
  const restart = () => {
    running.abort();
    running = new AbortController();
    if (!document.hidden) loop(running.signal);
  };
  document.addEventListener("visibilitychange", restart);
  restart();
  return () => {
    document.removeEventListener("visibilitychange", restart);
    running.abort();
  };
}
