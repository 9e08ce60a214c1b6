// The names that a query can use, as the broker lists them for this user.

import { quoteIdentifier, sql } from "../../lib/sql.js";

/** @typedef {import("../../lib/sql.js").SqlColumn} SqlColumn */
/** @typedef {{name: string, kind: "stream" | "table" | "view" | "topic", isDerived: boolean}} Source */

/**
 * The rows of each result of a script.
 * @param {string} script
 * @param {AbortSignal} signal
 */
export async function readResults(script, signal) {
  /** @type {{columns: SqlColumn[], rows: any[][]}[]} */
  const results = [];
  for await (const { columns, row } of sql(script, { signal, read_only: true, until_end: true })) {
    if (columns) results.push({ columns, rows: [] });
    if (row) results.at(-1)?.rows.push(row);
  }
  return results;
}

export class Catalog {
  /** @type {Source[]} Streams, tables and views, then the topics that none of them covers. */
  sources = [];
  /** @type {{name: string, usage: string}[]} */
  functions = [];
  /** @type {Map<string, Promise<SqlColumn[]>>} */
  #columns = new Map();

  /** @param {AbortSignal} signal */
  constructor(signal) {
    this.signal = signal;
  }

  async load() {
    const script = "SHOW STREAMS; SHOW TABLES; SHOW VIEWS; SHOW TOPICS; SHOW FUNCTIONS;";
    const results = await readResults(script, this.signal);
    const [streams, tables, views, topics, functions] = results.map(({ rows }) => rows);
    /** @type {Map<string, Source>} */
    const sources = new Map();
    const topicNames = new Set(topics.map(([name]) => name));
    for (const [name, topic] of streams) {
      // SHOW STREAMS does not mark the output of a pipeline, but its side topic does.
      sources.set(name, { name, kind: "stream", isDerived: topicNames.has(`${topic}-rejected`) });
    }
    for (const [name, , , isDerived] of tables) sources.set(name, { name, kind: "table", isDerived });
    for (const [name] of views) sources.set(name, { name, kind: "view", isDerived: true });
    const covered = new Set([...streams, ...tables].flatMap((row) => row.slice(0, 2)));
    for (const [name] of topics) {
      const [, output, suffix] = name.match(/^(.*)-(partials|savepoint|late|rejected)(-.*)?$/) ?? [];
      const isDerived = covered.has(output);
      const isInternal = name.startsWith("__") || (isDerived && /partials|savepoint/.test(suffix));
      if (!covered.has(name) && !isInternal) sources.set(name, { name, kind: "topic", isDerived });
    }
    const rank = (/** @type {Source} */ it) => (it.kind === "topic" ? 2 : 0) + Number(it.isDerived);
    this.sources = [...sources.values()].sort((a, b) => rank(a) - rank(b));
    this.functions = functions.map(([name, usage]) => ({ name, usage }));
    this.#columns.clear();
  }

  /**
   * A topic's columns are inferred from its records. A failure is remembered only briefly.
   * @param {string} name
   */
  columns(name) {
    const known = this.#columns.get(name);
    if (known) return known;
    const loaded = readResults(`DESCRIBE ${quoteIdentifier(name)};`, this.signal).then(([{ rows }]) =>
      rows.map(([name, type]) => ({ name, type })),
    );
    loaded.catch(() => setTimeout(() => this.#columns.delete(name), 5000));
    this.#columns.set(name, loaded);
    return loaded;
  }
}
