// A line diff with bounded cost: Myers, "An O(ND) Difference Algorithm and Its Variations" (1986).

/** Bounds the memory, which is quadratic in the number of edits. */
const EDITS_MAX = 1500;
/** Bounds the time for texts with many equal lines. */
const COMPARISONS_MAX = 5_000_000;

/** @typedef {"same" | "removed" | "added"} Kind */
/** @typedef {{kind: Kind, text: string, before: number | null, after: number | null}} Line Numbers start at 1. */

/** @type {(kind: Kind, count: number) => Kind[]} */
const repeat = (kind, count) => new Array(count).fill(kind);

/**
 * Whether the best path to diagonal `k` adds a line, given the furthest positions with one edit less.
 * @param {Int32Array} previous Diagonal `k` is at `k + edits - 1`.
 * @param {number} k
 * @param {number} edits
 */
const isAddition = (previous, k, edits) =>
  k === -edits || (k !== edits && previous[k + edits - 2] < previous[k + edits]);

/**
 * The shortest edit script, or null if finding it exceeds a bound.
 * @param {string[]} a
 * @param {string[]} b
 */
function shortestScript(a, b) {
  /** @type {Int32Array[]} */
  const trace = [];
  let comparisons = 0;
  for (let edits = 0; edits <= EDITS_MAX; edits++) {
    const [previous, furthest] = [trace[edits - 1], new Int32Array(2 * edits + 1)];
    trace.push(furthest);
    for (let k = -edits; k <= edits; k += 2) {
      let x = 0;
      if (previous) x = isAddition(previous, k, edits) ? previous[k + edits] : previous[k + edits - 2] + 1;
      for (; x < a.length && x - k < b.length && a[x] === b[x - k]; x++) comparisons++;
      furthest[k + edits] = x;
      if (x >= a.length && x - k >= b.length) return backtrack(trace, k);
      if (comparisons > COMPARISONS_MAX) return null;
    }
  }
  return null;
}

/**
 * @param {Int32Array[]} trace
 * @param {number} k The diagonal on which the path ends.
 */
function backtrack(trace, k) {
  /** @type {Kind[][]} */
  const runs = [];
  for (let edits = trace.length - 1; edits > 0; edits--) {
    const previous = trace[edits - 1];
    const isAdded = isAddition(previous, k, edits);
    const start = isAdded ? previous[k + edits] : previous[k + edits - 2] + 1;
    runs.push(repeat("same", trace[edits][k + edits] - start), [isAdded ? "added" : "removed"]);
    k += isAdded ? 1 : -1;
  }
  runs.push(repeat("same", trace[0][0]));
  return runs.reverse().flat();
}

/**
 * Compares two texts. If they differ too much, `isMinimal` is false, and all lines between their common start and
 * end count as replaced.
 * @param {string} oldText
 * @param {string} newText
 * @returns {{lines: Line[], isMinimal: boolean}}
 */
export function diffLines(oldText, newText) {
  const [a, b] = [oldText, newText].map((text) => text.replace(/\n$/, "").split("\n"));
  const shorter = Math.min(a.length, b.length);
  let [head, tail] = [0, 0];
  while (head < shorter && a[head] === b[head]) head++;
  while (head + tail < shorter && a.at(-1 - tail) === b.at(-1 - tail)) tail++;
  const [removed, added] = [a, b].map((lines) => lines.slice(head, lines.length - tail));
  const script = shortestScript(removed, added);
  const middle = script ?? repeat("removed", removed.length).concat(repeat("added", added.length));
  let [x, y] = [0, 0];
  const lines = [...repeat("same", head), ...middle, ...repeat("same", tail)].map((kind) => ({
    kind,
    text: kind === "added" ? b[y] : a[x],
    before: kind === "added" ? null : ++x,
    after: kind === "removed" ? null : ++y,
  }));
  return { lines, isMinimal: script !== null };
}
