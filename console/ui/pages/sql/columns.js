// What a column holds, judged by its type and name.

import { isNumeric, printJson } from "../../lib/json.js";

/** @typedef {import("../../lib/sql.js").SqlColumn} SqlColumn */

/** @param {SqlColumn} column */
export function isNumberColumn({ type }) {
  return /^(TINYINT|SMALLINT|INT|INTEGER|BIGINT|FLOAT|REAL|DOUBLE|DECIMAL)\b/.test(type);
}

/**
 * The ksqlDB dialect has times as `BIGINT`s of milliseconds.
 * @param {SqlColumn} column
 */
export function isTimeColumn({ name, type }) {
  return /^(TIMESTAMP|DATE)/.test(type) || (type === "BIGINT" && /^(window_?(start|end|time)|rowtime)$/i.test(name));
}

/**
 * A number that is worth adding up or plotting.
 * @param {SqlColumn} column
 */
export function isMeasure(column) {
  const isLabel =
    /(^|_)(id|key|partition|offset|ts|at)$|time(stamp)?$/i.test(column.name) || /[a-z]Id$/.test(column.name);
  return isNumberColumn(column) && !isTimeColumn(column) && !isLabel;
}

/** @param {SqlColumn} column */
export function isCategory({ type }) {
  return /^(STRING|VARCHAR|CHAR|BOOLEAN)/.test(type);
}

/**
 * The index of the window's start, or else of the first time, or -1.
 * @param {SqlColumn[]} columns
 */
export function timeColumn(columns) {
  const start = columns.findIndex((column) => isTimeColumn(column) && /^window_?start$/i.test(column.name));
  return start >= 0 ? start : columns.findIndex(isTimeColumn);
}

/**
 * Epoch milliseconds, or NaN. A timestamp without a zone is in UTC.
 * @param {unknown} value
 */
export function toTime(value) {
  if (typeof value !== "string") return isNumeric(value) ? Number(value) : Number.NaN;
  const iso = value.replace(" ", "T");
  return Date.parse(/T[\d:.]+$/.test(iso) ? `${iso}Z` : iso);
}

/** @param {unknown} value */
export function toText(value) {
  return typeof value === "string" ? value : printJson(value);
}

/**
 * The names of the columns, with a number after each repeated one.
 * @param {SqlColumn[]} columns
 */
export function uniqueNames(columns) {
  /** @type {Set<string>} */
  const names = new Set();
  for (const { name } of columns) {
    let unique = name;
    for (let number = 2; names.has(unique); number++) unique = `${name}_${number}`;
    names.add(unique);
  }
  return [...names];
}
