// Runs SQL with POST /v1/sql. docs/reference/http.md describes the events.

import { ApiError, api } from "./api.js";

/** @typedef {{name: string, type: string}} SqlColumn */
/** @typedef {{kind: string, message: string, line: number, column: number, text?: string}} SqlFailure */
/**
 * An event has exactly one of these fields.
 * @typedef {object} SqlEvent
 * @property {SqlColumn[]} [columns]
 * @property {any[]} [row]
 * @property {any[]} [retract]
 * @property {boolean} [changelog]
 * @property {{column: number, descending: boolean, nulls_first: boolean}[]} [order]
 * @property {{records: number, total: number}} [progress]
 * @property {string} [done]
 * @property {string} [notice]
 * @property {{name: string, value: string | null}} [set]
 */
/**
 * @typedef {{settings?: Record<string, string>, until_end?: boolean, read_only?: boolean, signal?: AbortSignal}}
 *   SqlOptions
 */

/** @type {Record<string, number>} */
const STATUS = { invalid: 400, unauthenticated: 401, denied: 403, not_found: 404, already_exists: 409, conflict: 409 };

/** A failed statement. `line` is 0 if the error has no position. */
export class SqlError extends ApiError {
  /** @param {SqlFailure} failure */
  constructor({ kind, message, line, column, text }) {
    super(STATUS[kind] ?? 500, message);
    this.kind = kind;
    this.line = line;
    this.column = column;
    this.text = text;
  }
}

/**
 * Yields the events of a script. An `error` event is thrown as a `SqlError`.
 * @param {string} script
 * @param {SqlOptions} [options]
 * @returns {AsyncGenerator<SqlEvent, void>}
 */
export async function* sql(script, { signal, ...options } = {}) {
  for await (const event of api.stream("POST", "/v1/sql", { body: { sql: script, ...options }, signal })) {
    if (event.error) throw new SqlError(event.error);
    yield event;
  }
}

/**
 * Runs a statement with a small, finite result, and returns its rows keyed by column name.
 * @param {string} statement
 * @param {SqlOptions} [options]
 */
export async function sqlRows(statement, options) {
  /** @type {SqlColumn[]} */
  let columns = [];
  /** @type {Record<string, any>[]} */
  const rows = [];
  for await (const { columns: next, row } of sql(statement, options)) {
    columns = next ?? columns;
    if (row) rows.push(Object.fromEntries(columns.map(({ name }, index) => [name, row[index]])));
  }
  return rows;
}

/** @param {string} name */
export function quoteIdentifier(name) {
  return `"${name.replaceAll('"', '""')}"`;
}
