// Turns rows into the series of a chart, and says what it had to leave out or combine.

import { formatCount, plural } from "../../lib/format.js";
import { COMBINATIONS } from "./chart-settings.js";
import { toLabel, toText, toTime, uniqueNames } from "./columns.js";

const SERIES_MAX = 8;
const CATEGORIES_MAX = 40;

const rounded = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 9, useGrouping: false });

/** @typedef {{sum: number, max: number, last: number, count: number, text: string}} Accumulator */
/** @typedef {{key: string | number, end: number, cells: Map<string, Accumulator>}} Group */
/** @typedef {{value: number, text: string}} Cell */
/**
 * One position on the X axis, with a cell or null for each series.
 * @typedef {{key: string | number, end: number, isOpen: boolean, cells: (Cell | null)[]}} Slot
 */
/** @typedef {{names: string[], slots: Slot[], isCombined: boolean, notes: string[], warnings: string[]}} ChartData */
/** @typedef {import("./chart-settings.js").Settings} Settings */

/**
 * @param {import("./result.js").Row[]} rows
 * @param {Settings} settings
 * @param {string[]} names Of the columns.
 */
function groupRows(rows, { x, isTime, end, y, series }, names) {
  /** @type {Map<string | number, Group>} */
  const groups = new Map();
  let skipped = 0;
  for (const { values } of rows) {
    const key = isTime ? toTime(values[x]) : toLabel(values[x]);
    if (Number.isNaN(key)) {
      skipped++;
      continue;
    }
    const group = groups.get(key) ?? { key, end: toTime(values[end]), cells: new Map() };
    groups.set(key, group);
    for (const column of y) {
      const value = Number(values[column] ?? Number.NaN);
      if (!Number.isFinite(value)) continue;
      const parts = series.map((index) => toLabel(values[index]));
      if (parts.length === 0 || y.length > 1) parts.push(names[column]);
      const name = parts.join(" · ");
      const { sum = 0, max = value, count = 0 } = group.cells.get(name) ?? {};
      const text = toText(values[column]);
      group.cells.set(name, { sum: sum + value, max: Math.max(max, value), last: value, count: count + 1, text });
    }
  }
  return { groups: [...groups.values()], skipped };
}

/**
 * @param {Accumulator | undefined} accumulator
 * @param {string} combination
 * @returns {Cell | null}
 */
function combine(accumulator, combination) {
  if (!accumulator) return null;
  const { sum, max, last, count, text } = accumulator;
  const value = { sum, max, last, mean: sum / count }[combination] ?? sum;
  if (!Number.isInteger(value)) return { value, text: rounded.format(value) };
  // A single integer keeps the digits that a double would lose.
  return { value, text: count === 1 || combination === "last" ? text : String(value) };
}

/**
 * @param {import("./result.js").Result} result
 * @param {Settings} settings
 * @param {boolean} isLive
 * @returns {ChartData}
 */
export function chartData(result, settings, isLive) {
  const { isTime } = settings;
  const rows = isTime ? result.rows() : result.sortedRows();
  const { groups, skipped } = groupRows(rows, settings, uniqueNames(result.columns));
  if (isTime) groups.sort((a, b) => Number(a.key) - Number(b.key));
  const shown = isTime ? groups.slice(-settings.points) : groups.slice(0, CATEGORIES_MAX);

  /** @type {Map<string, number>} */
  const sizes = new Map();
  let isCombined = false;
  for (const [name, { sum, count }] of shown.flatMap(({ cells }) => [...cells])) {
    sizes.set(name, (sizes.get(name) ?? 0) + Math.abs(sum));
    isCombined ||= count > 1;
  }
  const largest = [...sizes].sort((a, b) => b[1] - a[1]).slice(0, SERIES_MAX);
  const names = largest.map(([name]) => name).sort();

  const part = `${isTime ? "latest" : "first"} ${formatCount(shown.length)} of ${formatCount(groups.length)}`;
  const combination = Object.entries(COMBINATIONS).find(([id]) => id === settings.combine)?.[1];
  const notes = [
    shown.length < groups.length && `Shows the ${part} ${isTime ? "times" : "categories"}.`,
    skipped > 0 && `Omits ${plural(skipped, "row")} without a time.`,
    isTime && !settings.isDate && "Times are in UTC.",
  ];
  const warnings = [
    isCombined &&
      `Several rows have the same X value and series, so the chart shows their ${combination?.toLowerCase()}.`,
    names.length < sizes.size &&
      `The chart shows only the largest ${names.length} of ${formatCount(sizes.size)} series.`,
  ];
  const slots = shown.map(({ key, end, cells }) => ({
    key,
    end,
    isOpen: isLive && end > Date.now(),
    cells: names.map((name) => combine(cells.get(name), settings.combine)),
  }));
  return {
    names,
    slots,
    isCombined,
    notes: notes.filter((note) => typeof note === "string"),
    warnings: warnings.filter((warning) => typeof warning === "string"),
  };
}
