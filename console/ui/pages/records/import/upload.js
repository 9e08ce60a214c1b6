// Sends the rows of a file, one request at a time so that they keep their order. Nothing is retried, because
// that could write a record twice.

import { ApiError } from "../../../lib/api.js";
import { errorMessage } from "../../../lib/format.js";
import { produce } from "../client.js";
import { members, unquote } from "../members.js";
import { FAILURES_LISTED_MAX, readRows } from "./file.js";

/** @typedef {import("./file.js").Row} Row */
/**
 * @typedef {object} Outcome
 * @property {number} written
 * @property {number} failed
 * @property {Row[]} failures The first ones.
 * @property {string} [interruption] Why the rest of the file was not sent, and from which line.
 */

/** A character takes at most three bytes, so a request stays below its limit of 4 MiB. */
const REQUEST_CHARS_MAX = 1 << 20;
const REQUEST_BYTES_MAX = (4 << 20) - 1024;
const REQUEST_LINES_MAX = 5000;

/**
 * @param {string} text
 * @param {import("./file.js").Format} format
 * @param {string | null} keyField
 * @param {string | null} [subject] Its latest schema encodes the value.
 */
export function recordLine(text, format, keyField, subject = null) {
  if (format === "records") return text;
  const key = keyField === null ? null : unquote(members(text).get(keyField) ?? "null");
  if (subject === null) return JSON.stringify({ key, value: text });
  const value = format === "lines" ? JSON.stringify(text) : text;
  return `{"key":${JSON.stringify(key)},"value":${value},"value_subject":${JSON.stringify(subject)}}`;
}

/**
 * @param {object} options
 * @param {string} options.topic
 * @param {File} options.file
 * @param {import("./file.js").Survey} options.survey
 * @param {string | null} options.keyField
 * @param {string | null} options.subject
 * @param {boolean} options.keepPartition
 * @param {AbortSignal} options.signal Stops the upload after the current request, whose result is then known.
 * @param {(outcome: Outcome) => void} options.onProgress
 */
export async function upload({ topic, file, survey, keyField, subject, keepPartition, signal, onProgress }) {
  /** @type {Outcome} */
  const outcome = { written: 0, failed: 0, failures: [] };
  /** @type {Row[]} */
  let batch = [];
  let [chars, lastLine] = [0, 0];
  /** @type {(line: number, error: string) => unknown} */
  const fail = (line, error) =>
    outcome.failed++ < FAILURES_LISTED_MAX && outcome.failures.push({ line, text: "", error });

  async function flush() {
    if (batch.length === 0) return;
    signal.throwIfAborted();
    const lines = batch.map(({ text }) => text);
    const results = await produce(topic, lines, keepPartition).catch((error) => {
      if (error instanceof ApiError && error.status >= 400 && error.status < 500) throw error;
      const range = `${batch[0].line} to ${batch.at(-1)?.line}`;
      throw new Error(`${errorMessage(error)} The rows on lines ${range} may or may not have been written.`);
    });
    for (const { line, message, outcome: kind } of results) {
      const doubt = kind === "unknown" ? " (it may have been written)" : "";
      if (message === undefined) outcome.written++;
      else fail(batch[line - 1].line, errorMessage(message) + doubt);
    }
    [lastLine, batch, chars] = [batch[batch.length - 1].line, [], 0];
    onProgress(outcome);
  }

  try {
    for await (const rows of readRows(file, survey, { signal, onProgress() {} })) {
      for (const row of rows) {
        const text = row.error === undefined ? recordLine(row.text, survey.format, keyField, subject) : "";
        const isTooLarge = text.length > REQUEST_CHARS_MAX && new Blob([text]).size > REQUEST_BYTES_MAX;
        if (row.error !== undefined || isTooLarge) {
          fail(row.line, row.error ?? "The record is larger than 4 MiB");
          continue;
        }
        if (chars + text.length > REQUEST_CHARS_MAX || batch.length === REQUEST_LINES_MAX) await flush();
        batch.push({ line: row.line, text });
        chars += text.length + 1;
      }
    }
    await flush();
  } catch (error) {
    const reason = signal.aborted && error === signal.reason ? "The import was stopped." : errorMessage(error);
    const position = lastLine > 0 ? ` The last row with a result is on line ${lastLine}.` : "";
    outcome.interruption = reason.replace(/\.?$/, ".") + position;
  }
  outcome.failures.sort((a, b) => a.line - b.line);
  return outcome;
}
