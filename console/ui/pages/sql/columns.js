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

/**
 * The label of a category or a series. Text that could be mistaken for NULL, or for several values, is quoted.
 * @param {unknown} value
 */
export function toLabel(value) {
  if (value === null) return "NULL";
  return typeof value === "string" && /^(null)?$|^"|·/i.test(value) ? JSON.stringify(value) : toText(value);
}

/**
 * Whether a column is known to be a sum or a count: by its expression in the script, or else by its name.
 * @param {string} name
 * @param {string} script
 */
export function isAdditive(name, script) {
  let text = script.replace(/'[^']*'|--.*|["`]/g, " ").toLowerCase();
  // Without their arguments, only the outermost calls remain. A subquery keeps its own columns.
  for (let depth = 0; depth < 8; depth++) {
    text = text.replace(/\((?!\s*select\b)([^()]*)\)/g, (_, inner) => (/^\s*distinct\b/.test(inner) ? "?{}" : "{}"));
  }
  const alias = name.toLowerCase();
  const definitions = text.split(/,|\bselect\b|\bfrom\b/).flatMap((item) => {
    const words = item.trim().replace("{}", "{} ").split(/\s+/);
    return words.length > 1 && words.at(-1) === alias ? words.slice(0, -1).join("") : [];
  });
  if (definitions.length > 0) return definitions.every((it) => /^(sum|count)\{\}(filter\{\})?(as)?$/.test(it));
  const isOther = /avg|average|mean|min|max|median|rat(e|io)|percent|distinct|unique|p\d\d|\//.test(alias);
  return !isOther && /(^|_)(count|cnt|sum|total|records|n)($|[_(])/.test(alias);
}
