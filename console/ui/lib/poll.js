// Periodic loading. Loads never overlap, and a hidden tab costs the broker nothing.

/**
 * @template T
 * @typedef {object} PollOptions
 * @property {AbortSignal} signal Stops the polling.
 * @property {number | (() => number)} [interval] Milliseconds between loads, by default 5,000. 0 loads only once.
 * @property {(signal: AbortSignal) => Promise<T>} load
 * @property {(data: T) => void} onData
 * @property {(error: unknown) => void} onError
 */

/**
 * Loads now and then periodically. `refresh` cancels a load in progress and starts another.
 * @template T
 * @param {PollOptions<T>} options
 * @returns {{refresh: () => Promise<void>}}
 */
export function poll({ signal, interval = 5000, load, onData, onError }) {
  let current = new AbortController();
  let timer = 0;
  let isDue = false;

  function stop() {
    clearTimeout(timer);
    current.abort();
  }

  function tick() {
    isDue = document.hidden;
    if (!isDue) refresh();
  }

  async function refresh() {
    stop();
    if (signal.aborted) return;
    isDue = false;
    current = new AbortController();
    const own = current.signal;
    // The first load waits for the caller to finish its setup.
    await null;
    /** @type {() => void} */
    const deliver = await (async () => load(own))().then(
      (data) => () => onData(data),
      (error) => () => onError(error),
    );
    if (own.aborted) return;
    const delay = typeof interval === "function" ? interval() : interval;
    if (delay > 0) timer = setTimeout(tick, delay);
    deliver();
  }

  signal.addEventListener("abort", stop);
  document.addEventListener("visibilitychange", () => isDue && tick(), { signal });
  refresh();
  return { refresh };
}

/**
 * Delays a call until none has followed it for `delayMs`.
 * @template {unknown[]} A
 * @param {(...values: A) => unknown} action
 * @returns {(...values: A) => void}
 */
export function debounce(action, delayMs = 200) {
  let timer = 0;
  return (...values) => {
    clearTimeout(timer);
    timer = setTimeout(() => action(...values), delayMs);
  };
}
