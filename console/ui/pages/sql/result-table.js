// A result as a table, and as a file.

import { codeView } from "../../components/code.js";
import { dialog } from "../../components/dialog.js";
import { table } from "../../components/table.js";
import { toCsv } from "../../lib/csv.js";
import { h } from "../../lib/dom.js";
import { download } from "../../lib/download.js";
import { isNumeric, printJson } from "../../lib/json.js";
import { isNumberColumn, isTimeColumn, toText, uniqueNames } from "./columns.js";

/** @typedef {import("./result.js").Result} Result */
/** @typedef {import("./result.js").Row} Row */

const CELL_CHARS_MAX = 400;

/**
 * @param {import("../../lib/sql.js").SqlColumn} column
 * @param {unknown} value
 */
function cell(column, value) {
  if (value === null) return h("span", { class: "sql-null" }, "NULL");
  const text = toText(value);
  const date = isTimeColumn(column) && typeof value === "number" ? new Date(value).toJSON() : null;
  if (date) return h("span", { title: text }, date.replace("T", " ").slice(0, -1));
  return text.length > CELL_CHARS_MAX ? `${text.slice(0, CELL_CHARS_MAX)}…` : text;
}

/**
 * @param {string[]} names
 * @param {Row} row
 */
function toObject(names, { values }) {
  return `{${names.map((name, index) => `${JSON.stringify(name)}:${printJson(values[index])}`).join(",")}}`;
}

/**
 * @param {Result} result
 * @param {number} pageSize
 */
export function resultTable(result, pageSize) {
  const names = uniqueNames(result.columns);
  /** @type {import("../../components/table.js").Column<Row>[]} */
  const columns = result.columns.map((column, index) => ({
    id: String(index),
    label: isTimeColumn(column) && column.type !== "DATE" ? `${column.name} (UTC)` : column.name,
    title: column.type,
    numeric: isNumberColumn(column) && !isTimeColumn(column) && index > 0,
    class: isTimeColumn(column) ? "nowrap" : "sql-cell",
    value: ({ values: { [index]: value } }) => (value === null || isNumeric(value) ? value : toText(value)),
    render: ({ values }) => cell(column, values[index]),
  }));
  const list = table({
    label: "Result",
    columns,
    state: { limit: pageSize },
    onRowClick: (row) => dialog({ title: "Row", size: "wide", content: codeView(toObject(names, row), "json") }),
  });
  /** New rows of a stream come first, where they are seen. */
  const isReversed = () => result.isContinuous && !result.isChangelog && !result.isComplete;
  return { isReversed, update: () => list.update(isReversed() ? result.rows().reverse() : result.sortedRows()) };
}

/**
 * Saves the rows that are in memory. The file's name says if they are only a part of the result.
 * @param {Result} result
 * @param {"csv" | "ndjson"} format
 */
export function exportResult(result, format) {
  const [names, rows] = [uniqueNames(result.columns), result.sortedRows()];
  const filename = `result${result.isTruncated || !result.isComplete ? "-partial" : ""}.${format}`;
  if (format === "csv") {
    const values = rows.map((row) => row.values);
    download(filename, toCsv(names, values), "text/csv");
  } else download(filename, rows.map((row) => `${toObject(names, row)}\n`).join(""), "application/x-ndjson");
}
