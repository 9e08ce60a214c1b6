// One execution of a script: its results, messages and outcome. It reads the response no faster than the
// browser can, and reports changes at most a few times a second.

import { api, nextTask } from "../../lib/api.js";
import { parseJson, printJson } from "../../lib/json.js";
import { multiplexedLines } from "../../lib/multiplex/client.js";
import { SqlError } from "../../lib/sql.js";
import { timeColumn } from "./columns.js";
import { Result } from "./result.js";
import { isContinuous, isSetting, splitStatements } from "./syntax.js";

/** @typedef {{text: string, severity?: "info" | "warning", code?: string}} Message Only a notice has a severity. */

/** Without `retractions`, a query that only groups would send its updates as new rows. */
const SETTINGS = { retractions: "true", progress: "true", wait: "10 s" };
const HEADERS = { Accept: "application/x-ndjson; notices=coded" };
const REPORT_INTERVAL_MS = 200;
const BUSY_MS_MAX = 12;
const MESSAGES_MAX = 100;
const RESULTS_MAX = 20;
const [ROW, RETRACT] = ['{"row":', '{"retract":'];

export class Run {
  /**
   * A run is `limited` if it was ended because no more rows fit.
   * @type {"running" | "finished" | "stopped" | "limited" | "failed"}
   */
  state = "running";
  /** @type {Result[]} The latest ones. */
  results = [];
  /** @type {Message[]} The latest ones. */
  messages = [];
  omitted = { results: 0, messages: 0 };
  /** @type {{records: number, total: number} | null} */
  progress = null;
  /** @type {unknown} */
  error = null;
  startedAt = Date.now();
  endedAt = 0;
  #controller = new AbortController();
  #timer = 0;
  #awaitsUpdate = false;

  /**
   * Starts the script.
   * @param {string} script
   * @param {{signal: AbortSignal, isDashboard?: boolean, onChange: (run: Run) => void}} options The script
   *   of a dashboard runs read-only, on a shared connection.
   */
  constructor(script, { signal, isDashboard = false, onChange }) {
    const statements = splitStatements(script).filter((statement) => !isSetting(statement));
    this.script = script;
    this.isDashboard = isDashboard;
    this.isContinuous = statements.slice(-1).some(isContinuous);
    this.isGrouped = ["GROUP", "CHANGES"].every((word) => statements.at(-1)?.words.includes(word));
    this.isWindowed = statements.some(({ words }) => words.some((word) => /^(TUMBLING|HOPPING)$/.test(word)));
    this.isSingle = statements.length === 1;
    this.onChange = onChange;
    const stop = () => this.stop();
    signal.addEventListener("abort", stop);
    /** Resolves when the run has ended, however it did. */
    this.ended = this.#read()
      .catch((error) => {
        if (this.state === "running") [this.state, this.error] = ["failed", error];
      })
      .then(() => {
        signal.removeEventListener("abort", stop);
        clearTimeout(this.#timer);
        this.results.at(-1)?.trim();
        this.endedAt = Date.now();
        onChange(this);
      });
  }

  stop() {
    if (this.state === "running") this.state = "stopped";
    this.#controller.abort();
  }

  async #read() {
    const { signal } = this.#controller;
    let busySince = performance.now();
    const chunks = this.isDashboard
      ? multiplexedLines(this.script, { isContinuous: this.isContinuous, settings: SETTINGS, signal })
      : api.lines("POST", "/v1/sql", { body: { sql: this.script, settings: SETTINGS }, headers: HEADERS, signal });
    for await (const lines of chunks) {
      signal.throwIfAborted();
      for (const line of lines) this.#apply(line);
      const result = this.results.at(-1);
      result?.trim();
      if (this.isSingle && result?.isTruncated && !result.keepsLatest) {
        this.state = "limited";
        return;
      }
      this.#awaitsUpdate = lines[lines.length - 1].startsWith(RETRACT);
      this.#timer ||= setTimeout(() => this.#report(), REPORT_INTERVAL_MS);
      if (performance.now() - busySince < BUSY_MS_MAX) continue;
      await nextTask();
      busySince = performance.now();
    }
    signal.throwIfAborted();
    this.#completeResult();
    this.state = "finished";
  }

  /** Waits once for the second half of an update, so that its row does not flicker. */
  #report() {
    this.#timer = this.#awaitsUpdate ? setTimeout(() => this.#report(), REPORT_INTERVAL_MS / 4) : 0;
    if (this.#awaitsUpdate) this.#awaitsUpdate = false;
    else this.onChange(this);
  }

  #completeResult() {
    const result = this.results.at(-1);
    if (!result) return;
    result.trim();
    result.isComplete = true;
  }

  /** @param {string} line */
  #apply(line) {
    const result = this.results.at(-1);
    if (line.endsWith("]}")) {
      if (line.startsWith(ROW)) return result?.add(line.slice(ROW.length, -1));
      if (line.startsWith(RETRACT)) return result?.retract(line.slice(RETRACT.length, -1));
    }
    const event = parseJson(line);
    if (event.restart) [this.results, this.messages, this.omitted] = [[], [], { results: 0, messages: 0 }];
    // Only a statement that has not started can fail with a position.
    if (event.columns || event.done || event.set || event.error?.line > 0) this.#completeResult();
    if (event.error) throw new SqlError(event.error);
    if (event.columns) {
      this.progress = null;
      const lacksWindow = this.isSingle && this.isWindowed && this.isGrouped && timeColumn(event.columns) < 0;
      if (lacksWindow)
        this.#addMessage({
          severity: "info",
          text: "Select window_start and window_end to see each window on a time axis.",
        });
      this.results.push(new Result(event.columns, this.isContinuous, this.isGrouped));
      this.omitted.results += this.results.splice(0, this.results.length - RESULTS_MAX).length;
    } else if (event.progress) this.progress = event.progress;
    else if (typeof event.notice === "string") this.#addMessage({ severity: "info", text: event.notice });
    else if (event.notice) this.#addMessage(event.notice);
    else if (event.done) this.#addMessage({ text: event.done });
    else if (event.set) {
      const { name, value } = event.set;
      this.#addMessage({ text: `${name} is ${value === null ? "unset" : "set"} for the rest of this run.` });
    } else if (!result) return;
    else if (event.changelog) result.isChangelog = true;
    else if (event.order) result.order = event.order;
    else if (event.row) result.add(printJson(event.row));
    else if (event.retract) result.retract(printJson(event.retract));
  }

  /** @param {Message} message */
  #addMessage(message) {
    this.messages.push(message);
    this.omitted.messages += this.messages.splice(0, this.messages.length - MESSAGES_MAX).length;
  }
}
