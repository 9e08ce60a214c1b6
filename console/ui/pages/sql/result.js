// The rows of one statement, in bounded memory. A row stays JSON text until it is shown, so a fast query
// costs little more than splitting its lines.

import { isNumeric, parseJson } from "../../lib/json.js";
import { timeColumn } from "./columns.js";

export const ROWS_MAX = 10_000;
const CHARS_MAX = 20_000_000;

const collator = new Intl.Collator("en", { numeric: true });

export class Row {
  /** @type {any[] | undefined} */
  #values;
  /** How often the result contains this row. */
  count = 1;

  /** @param {string} text A JSON array. */
  constructor(text) {
    this.text = text;
  }

  /** @returns {any[]} */
  get values() {
    this.#values ??= parseJson(this.text);
    return this.#values ?? [];
  }
}

/** @type {(a: unknown, b: unknown) => number} */
function compare(a, b) {
  if (a === b) return 0;
  const isNumber = (/** @type {unknown} */ it) => isNumeric(it) || (typeof it === "string" && /^-?[\d.]+$/.test(it));
  if (!isNumber(a) || !isNumber(b)) return collator.compare(String(a), String(b));
  return Number(a) - Number(b) || (Number(a) < 0 ? -1 : 1) * collator.compare(String(a), String(b));
}

export class Result {
  /** Whether rows can be retracted. An update is a retraction followed by the new row. */
  isChangelog = false;
  /** @type {NonNullable<import("../../lib/sql.js").SqlEvent["order"]>} */
  order = [];
  /** Whether the statement has sent all of its rows. */
  isComplete = false;
  /** The rows of the result, including those that were not kept. */
  total = 0;
  /** The rows that are in memory. */
  kept = 0;
  /** Increases with each change. */
  version = 0;
  #chars = 0;
  /** @type {Row[]} */
  #appended = [];
  /** @type {Map<string, Row>} By their text, the least recently added first. */
  #current = new Map();

  /**
   * @param {import("../../lib/sql.js").SqlColumn[]} columns
   * @param {boolean} isContinuous Keeps the latest rows instead of the first.
   * @param {boolean} [isGrouped] Whether it emits the changes of groups.
   */
  constructor(columns, isContinuous, isGrouped = false) {
    this.isGrouped = isGrouped;
    this.columns = columns;
    this.isContinuous = isContinuous;
  }

  get keepsLatest() {
    return this.isContinuous || this.isChangelog;
  }

  get isTruncated() {
    return this.kept < this.total;
  }

  /** @param {string} text */
  add(text) {
    const isFull = !this.keepsLatest && (this.isTruncated || this.kept >= ROWS_MAX || this.#chars > CHARS_MAX);
    this.total++;
    this.version++;
    if (isFull) return;
    this.kept++;
    this.#chars += text.length;
    const equal = this.isChangelog && this.#current.get(text);
    if (equal) equal.count++;
    else if (this.isChangelog) {
      // Copies the string, so that a long-lived row does not pin the chunk that it came in.
      const copy = ` ${text}`.slice(1);
      this.#current.set(copy, new Row(copy));
    } else this.#appended.push(new Row(text));
  }

  /** @param {string} text */
  retract(text) {
    this.total--;
    this.version++;
    const row = this.#current.get(text);
    if (!row) return;
    this.kept--;
    this.#chars -= text.length;
    if (--row.count === 0) this.#current.delete(text);
  }

  /** Drops the oldest rows beyond the bounds. */
  trim() {
    if (!this.keepsLatest) return;
    let dropped = 0;
    for (const row of this.isChangelog ? this.#current.values() : this.#appended) {
      if (this.kept <= ROWS_MAX && this.#chars <= CHARS_MAX) break;
      const count = this.#chars > CHARS_MAX ? row.count : Math.min(row.count, this.kept - ROWS_MAX);
      this.kept -= count;
      this.#chars -= count * row.text.length;
      if (!this.isChangelog) dropped++;
      else if (count === row.count) this.#current.delete(row.text);
      else row.count -= count;
    }
    this.#appended.splice(0, dropped);
  }

  /**
   * The rows that are in memory, in the order of arrival.
   * @returns {Row[]}
   */
  rows() {
    if (!this.isChangelog) return this.#appended.slice();
    return [...this.#current.values()].flatMap((row) => (row.count === 1 ? row : Array(row.count).fill(row)));
  }

  /** Like `rows`, but a changing result is sorted, so that an updated row stays in its place. */
  sortedRows() {
    if (!this.isChangelog) return this.rows();
    const time = timeColumn(this.columns);
    const keys = [
      ...this.order,
      ...(time < 0 ? [] : [{ column: time, descending: true, nulls_first: false }]),
      ...this.columns.map((_, column) => ({ column, descending: false, nulls_first: false })),
    ];
    return this.rows().sort((left, right) => {
      for (const { column, descending, nulls_first } of keys) {
        const [a, b] = [left.values[column], right.values[column]];
        const nulls = (Number(a === null) - Number(b === null)) * (nulls_first ? -1 : 1);
        const difference = nulls || compare(a, b) * (descending ? -1 : 1);
        if (difference !== 0) return difference;
      }
      return 0;
    });
  }
}
