// How a result is shown: what the user has chosen, and defaults from its columns for the rest.

import { printJson } from "../../lib/json.js";
import { isAdditive, isCategory, isMeasure, isNumberColumn, isTimeColumn, timeColumn, uniqueNames } from "./columns.js";

export const NO_SERIES = "-";
export const ALL_SERIES = "*";
export const KINDS = { bar: "Bars", stack: "Stacked bars", line: "Lines" };
export const COMBINATIONS = { sum: "Sum", mean: "Average", max: "Maximum", last: "Latest" };
export const POINT_LIMITS = [30, 60, 300, 1000, 10_000];

/**
 * The user's choices, as in a URL. Columns are named.
 * @typedef {{view?: string, kind?: string, x?: string, y?: string[], series?: string, combine?: string,
 *   points?: string}} Choices
 */
/**
 * Columns are indexes; `end` is -1 if there is none.
 * @typedef {object} Settings
 * @property {"table" | "chart"} view
 * @property {string} kind
 * @property {number} x
 * @property {boolean} isTime Whether `x` is a time.
 * @property {boolean} isDate Whether that time is a whole day.
 * @property {number} end The end of the window that starts at `x`.
 * @property {number[]} y
 * @property {number[]} labels The columns besides `x` that can tell rows apart.
 * @property {number[]} series Each combination of their values is a series.
 * @property {string} combine What to plot for several rows with the same `x` and series.
 * @property {number} points How many of the latest times are shown.
 */

/**
 * @param {URLSearchParams} query
 * @returns {Choices}
 */
export function choicesFromQuery(query) {
  const names = ["view", "kind", "x", "series", "combine", "points"].filter((name) => query.has(name));
  const choices = Object.fromEntries(names.map((name) => [name, query.get(name)]));
  return query.has("y") ? { ...choices, y: query.getAll("y") } : choices;
}

/**
 * Whether several rows have the same values in some columns.
 * @param {import("./result.js").Result} result
 * @param {number[]} columns
 */
function hasRepeats(result, columns) {
  const rows = result.rows();
  return new Set(rows.map(({ values }) => printJson(columns.map((index) => values[index])))).size < rows.length;
}

/**
 * A choice that does not fit the result is ignored.
 * @param {import("./result.js").Result} result
 * @param {Choices} choices
 * @param {unknown[]} sample The values of one row.
 * @param {string} script The SQL that has produced the result.
 * @returns {Settings}
 */
export function resolveSettings(result, choices, sample, script) {
  const { columns, isChangelog, isGrouped, keepsLatest } = result;
  const names = uniqueNames(columns);
  const indexes = [...columns.keys()];
  const first = (/** @type {number[]} */ ...candidates) => candidates.find((index) => index >= 0) ?? -1;
  // A window's start under another name is still milliseconds of this century.
  const holdsTime = (/** @type {number} */ index) =>
    isTimeColumn(columns[index]) || (columns[index].type === "BIGINT" && /^[12]\d{12}$/.test(String(sample[index])));
  const time = first(timeColumn(columns), holdsTime(0) ? 0 : -1);
  const x = first(names.indexOf(choices.x ?? ""), time, columns.findIndex(isCategory), 0);
  const isTime = holdsTime(x);
  const numbers = indexes.filter((index) => index !== x && isNumberColumn(columns[index]));
  const measures = numbers.filter((index) => isMeasure(columns[index]) && !holdsTime(index));
  const chosen = numbers.filter((index) => choices.y?.includes(names[index]));
  const y = chosen.length > 0 ? chosen : (measures.length > 0 ? measures : numbers).slice(-1);
  const isWindow = isTime && /^window_?start$/i.test(names[x]);
  const addsUp = y.every((index) => isAdditive(columns[index].name, script));
  const automaticKind = !isTime ? "bar" : addsUp && y.length === 1 && (isWindow || isChangelog) ? "stack" : "line";
  const kind = Object.hasOwn(KINDS, choices.kind ?? "") ? String(choices.kind) : automaticKind;
  const isSummary = (isChangelog || isWindow) && measures.length > 0 && columns.length - measures.length <= 3;
  const automaticView = isSummary && (isTime || isCategory(columns[x]));
  // Before rules version 3, an update does not retract the row that it replaces.
  const automaticCombination = isGrouped && !isChangelog ? "last" : addsUp ? "sum" : "mean";
  const automaticPoints = !keepsLatest ? 10_000 : kind === "line" ? 300 : 60;
  const isChart = (choices.view ? choices.view === "chart" : automaticView) && y.length > 0;
  const isLabel = (/** @type {number} */ index) =>
    isCategory(columns[index]) || (numbers.includes(index) && !measures.includes(index) && !holdsTime(index));
  const labels = indexes.filter((index) => index !== x && !y.includes(index) && isLabel(index));

  function series() {
    if (choices.series === NO_SERIES || !isChart) return [];
    if (choices.series === ALL_SERIES) return labels;
    if (names.includes(choices.series ?? "")) return [names.indexOf(choices.series ?? "")];
    const least = isTime ? labels.filter((index) => isCategory(columns[index])).slice(0, 1) : [];
    return least.length < labels.length && hasRepeats(result, [x, ...least]) ? labels : least;
  }

  return {
    view: isChart ? "chart" : "table",
    kind,
    x,
    isTime,
    isDate: columns[x].type === "DATE",
    end: isWindow ? names.findIndex((name) => /^window_?end$/i.test(name)) : -1,
    y,
    labels,
    series: series(),
    combine: Object.hasOwn(COMBINATIONS, choices.combine ?? "") ? String(choices.combine) : automaticCombination,
    points: POINT_LIMITS.includes(Number(choices.points)) ? Number(choices.points) : automaticPoints,
  };
}
