// Example queries for a stream, table or topic, written from its columns and first rows.

import { highlight } from "../../components/code.js";
import { icon } from "../../components/icon.js";
import { emptyState, errorState, loadingState } from "../../components/states.js";
import { h, replace } from "../../lib/dom.js";
import { readResults } from "./catalog.js";
import { isCategory, isMeasure } from "./columns.js";
import { identifier } from "./syntax.js";

/** @typedef {import("./catalog.js").Source} Source */
/** @typedef {{title: string, icon: import("../../components/icon.js").IconName, sql: string}} Starter */

const SAMPLE_ROWS = 50;
const CATEGORIES_MAX = 12;

/**
 * The string column with the fewest distinct values, if they are few enough for a legend.
 * @param {import("../../lib/sql.js").SqlColumn[]} columns
 * @param {unknown[][]} rows
 */
function bestCategory(columns, rows) {
  const candidates = columns
    .map((column, index) => ({ column, count: new Set(rows.map((row) => row[index])).size }))
    .filter(({ column, count }) => isCategory(column) && count <= CATEGORIES_MAX);
  candidates.sort((a, b) => Number(a.count < 2) - Number(b.count < 2) || a.count - b.count);
  return candidates.at(0)?.column.name;
}

/**
 * @param {Source} source
 * @param {AbortSignal} signal
 * @returns {Promise<Starter[]>}
 */
async function writeStarters(source, signal) {
  const from = identifier(source.name);
  /** @type {Starter} */
  const first = { title: "Read the first rows", icon: "table", sql: `SELECT *\nFROM ${from}\nLIMIT 100;` };
  /** @type {Starter} */
  const follow = { title: "Follow the rows live", icon: "play", sql: `SELECT *\nFROM ${from}\nEMIT CHANGES;` };
  // Reading a table or a view means computing all of it.
  if (source.kind === "table" || source.kind === "view") return [follow, first];
  const [{ columns, rows }] = await readResults(`SELECT * FROM ${from} LIMIT ${SAMPLE_ROWS};`, signal);
  const [category, measure] = [bestCategory(columns, rows), columns.findLast(isMeasure)?.name];
  const key = category === undefined ? undefined : identifier(category);
  const value = measure === undefined ? "COUNT(*) AS records" : `SUM(${identifier(measure)}) AS total`;
  const subject = `${measure ?? "records"}${key ? ` by ${category}` : ""}`;
  const windows = [
    `SELECT window_start, window_end, ${key ? `${key}, ` : ""}${value}`,
    `FROM ${from}`,
    "WINDOW TUMBLING (SIZE 10 SECONDS)",
    `GROUP BY window_start, window_end${key ? `, ${key}` : ""}`,
    "EMIT CHANGES;",
  ];
  const totals = `SELECT ${key ? `${key}, ` : ""}COUNT(*) AS records\nFROM ${from}${key ? `\nGROUP BY ${key}` : ""}`;
  return [
    { title: `Chart ${subject}, every 10 seconds`, icon: "chart", sql: windows.join("\n") },
    { title: `Count records${key ? ` by ${category}` : ""}, live`, icon: "chart", sql: `${totals}\nEMIT CHANGES;` },
    follow,
    first,
  ];
}

/**
 * @param {Source} source
 * @param {AbortSignal} signal
 * @param {(sql: string) => void} onRun
 */
export function starterList(source, signal, onRun) {
  const element = h("div", null, loadingState());
  /** @param {Starter} starter */
  const tile = ({ title, icon: name, sql }) =>
    h(
      "button",
      { type: "button", class: "sql-starter", onclick: () => onRun(sql) },
      h("strong", null, icon(name), title),
      h("code", null, highlight(sql, "sql")),
    );
  writeStarters(source, signal).then(
    (starters) => replace(element, h("div", { class: "sql-starters" }, starters.map(tile))),
    (error) => replace(element, errorState(error)),
  );
  return element;
}

export function noSources() {
  const message = "A query can read any topic without a declaration. Create one and produce a few JSON records.";
  return emptyState({
    icon: "topic",
    title: "Nothing to query yet",
    message,
    action: h("a", { href: "#/topics" }, "Topics"),
  });
}
