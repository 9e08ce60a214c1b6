// Rates from the differences of counters.

/** A rate is the mean over about this time, since batches make a single difference jumpy. */
const SPAN_MS = 6000;
const HISTORY_LENGTH = 30;

export class Rate {
  /** @type {{time: number, count: number}[]} */
  #samples = [];
  #basis = "";
  /** Per second; null until there are two comparable samples. @type {number | null} */
  value = null;
  /** @type {(number | null)[]} */
  history = [];

  /**
   * @param {number} time
   * @param {number | null | undefined} count
   * @param {string} basis Counts with different bases are not compared: see `basisOf`.
   */
  add(time, count, basis) {
    const last = this.#samples.at(-1);
    const total = Number(count ?? Number.NaN);
    // A task that restarts from a snapshot counts from an earlier value again.
    if (basis !== this.#basis || (last && !(total >= last.count && time >= last.time))) this.#samples = [];
    this.#basis = basis;
    if (!Number.isNaN(total)) this.#samples.push({ time, count: total });
    while (this.#samples.length > 2 && time - this.#samples[1].time >= SPAN_MS) this.#samples.shift();
    const [first] = this.#samples;
    this.value = first && time > first.time ? ((total - first.count) * 1000) / (time - first.time) : null;
    if (this.value !== null || this.history.length > 0)
      this.history = [...this.history, this.value].slice(-HISTORY_LENGTH);
    return this;
  }
}

/**
 * Changes when a pipeline's counters start to cover something else.
 * @param {import("./types.js").Summary & {generation?: number}} pipeline
 */
export function basisOf({ id, generation, reported_tasks }) {
  return `${id}/${generation}/${reported_tasks}`;
}
