// Detects the format of a file and reads its rows. The file is streamed: once to check it, and once to send it.

import { errorMessage, plural } from "../../../lib/format.js";
import { isJson } from "../../../lib/json.js";
import { members } from "../members.js";
import { Columns } from "./columns.js";
import { csvSplitter, jsonSplitter, lineSplitter } from "./splitters.js";

/** @typedef {"records" | "ndjson" | "json" | "," | ";" | "\t" | "lines"} Format A delimiter means CSV. */
/** @typedef {{line: number, text: string, error?: string}} Row `text` is a value, or a record line. */
/**
 * @typedef {object} Survey
 * @property {Format} format
 * @property {number} valid
 * @property {number} invalid
 * @property {Row[]} preview The first rows.
 * @property {Row[]} failures The first invalid rows.
 * @property {Columns} [columns]
 * @property {import("./schema-types.js").FieldTypes} [fields] Of the schema that encodes the values.
 */
/** @typedef {{signal: AbortSignal, onProgress: (fraction: number) => void}} Reading */

export const FAILURES_LISTED_MAX = 100;
const PREVIEW_ROWS = 5;
const CHUNK_BYTES = 256 << 10;
const DELIMITERS = /** @type {const} */ ([",", ";", "\t"]);

/** A file that only `leat load` reads. The message completes "This file". */
export class UnsupportedFile extends Error {
  /** @param {string} message */
  constructor(message, options = "") {
    super(message);
    this.options = options;
  }
}

/** @type {[prefix: string, description: string][]} */
const SIGNATURES = [
  ["PAR1", "is in Parquet format"],
  ["\x1f\x8b", "is compressed with gzip"],
  ["\x28\xb5\x2f\xfd", "is compressed with Zstandard"],
  ["\xff\xfe", "is encoded in UTF-16"],
  ["\xfe\xff", "is encoded in UTF-16"],
];

/** @param {string} line */
function isRecordLine(line) {
  const fields = members(line);
  return ["topic", "partition", "offset", "key", "value"].every((name) => fields.has(name));
}

/**
 * @param {File} file
 * @returns {Promise<Format>}
 */
export async function detectFormat(file) {
  const bytes = new Uint8Array(await file.slice(0, 4 << 20).arrayBuffer());
  const start = String.fromCharCode(...bytes.subarray(0, 4));
  const signature = SIGNATURES.find(([prefix]) => start.startsWith(prefix));
  if (signature) throw new UnsupportedFile(signature[1]);
  if (start === "PK\x03\x04")
    throw new Error("This file is a ZIP archive or a workbook. Extract it, or save it as CSV.");
  if (bytes.subarray(0, 1024).includes(0)) throw new UnsupportedFile("is not UTF-8 text");
  const text = new TextDecoder().decode(bytes).trimStart();
  const lines = text.split(/\r?\n/, 6).filter((line) => line.trim() !== "");
  const extension = file.name.toLowerCase().split(".").at(-1) ?? "";
  const count = (/** @type {string} */ delimiter, line = "") => line.replace(/"[^"]*"/g, "").split(delimiter).length;
  const [delimiter] = DELIMITERS.toSorted((a, b) => count(b, lines[0]) - count(a, lines[0]));
  if (extension === "tsv") return "\t";
  if (extension === "csv") return delimiter;
  const isDocument = /^[{[]/.test(text) && isJson(lines[0]);
  if (isDocument && isRecordLine(lines[0])) return "records";
  if (["ndjson", "jsonl"].includes(extension) || (isDocument && text[0] === "{")) return "ndjson";
  if (extension === "json" || /^(\{\s*"|\[\s*[{["])/.test(text)) return "json";
  const width = count(delimiter, lines[0]);
  const isTable = lines.length > 1 && width > 1 && lines.every((line) => count(delimiter, line) === width);
  return isTable && !["txt", "log"].includes(extension) ? delimiter : "lines";
}

/**
 * @template T
 * @param {File} file
 * @param {import("./splitters.js").Splitter<T>} splitter
 * @param {Reading} reading
 */
async function* readItems(file, splitter, { signal, onProgress }) {
  // The decoder also drops a byte order mark.
  const decoder = new TextDecoder("utf-8", { fatal: true });
  for (let start = 0; start < file.size; start += CHUNK_BYTES) {
    const bytes = await file.slice(start, start + CHUNK_BYTES).arrayBuffer();
    signal.throwIfAborted();
    let text;
    try {
      text = decoder.decode(bytes, { stream: start + CHUNK_BYTES < file.size });
    } catch {
      throw new UnsupportedFile("is not UTF-8 text", " --encoding windows-1252");
    }
    yield splitter.push(text);
    onProgress(Math.min((start + CHUNK_BYTES) / file.size, 1));
  }
  yield splitter.finish();
}

/**
 * @param {string} text
 * @param {Format} format
 */
function findError(text, format) {
  if (format === "lines") return undefined;
  try {
    JSON.parse(text);
  } catch (error) {
    return `Not valid JSON: ${errorMessage(error)}`;
  }
  if (format !== "records") return undefined;
  // The broker would write a tombstone for a line without a value.
  const fields = members(text);
  const isRecord = (fields.has("value") || fields.has("value_base64")) && !fields.has("event");
  return isRecord ? undefined : 'Not a record: it needs the field "value"';
}

/**
 * Yields the rows of each chunk. While `survey.columns` is being inferred, CSV rows have no text.
 * @param {File} file
 * @param {Survey} survey
 * @param {Reading} reading
 * @returns {AsyncGenerator<Row[], void>}
 */
export async function* readRows(file, survey, reading) {
  const { format } = survey;
  if (format.length > 1) {
    for await (const items of readItems(file, format === "json" ? jsonSplitter() : lineSplitter(), reading)) {
      yield items.map(({ line, content }) => ({ line, text: content, error: findError(content, format) }));
    }
    return;
  }
  const isTyped = survey.columns !== undefined;
  let isHeader = true;
  for await (const items of readItems(file, csvSplitter(format), reading)) {
    if (isHeader && items.length > 0) {
      const [header] = items.splice(0, 1);
      survey.columns ??= new Columns(header.content, survey.fields);
      isHeader = false;
    }
    const { columns } = survey;
    if (!columns) continue;
    yield items.map(({ line, content: cells }) => {
      const width = columns.names.length;
      if (cells.length !== width)
        return { line, text: "", error: `${plural(cells.length, "cell")} instead of ${width}` };
      if (!isTyped) columns.observe(cells);
      return { line, text: isTyped ? columns.toJson(cells) : "" };
    });
  }
}

/**
 * Checks the whole file, counts its rows and infers the types of CSV columns.
 * @param {File} file
 * @param {Format} format
 * @param {Reading} reading
 * @param {Survey["fields"]} [fields]
 */
export async function surveyFile(file, format, reading, fields) {
  /** @type {Survey} */
  const survey = { format, fields, valid: 0, invalid: 0, preview: [], failures: [] };
  for await (const rows of readRows(file, survey, reading)) {
    for (const row of rows) {
      if (row.error === undefined) survey.valid++;
      else if (survey.invalid++ < FAILURES_LISTED_MAX) survey.failures.push(row);
    }
  }
  for await (const rows of readRows(file, survey, { ...reading, onProgress() {} })) {
    survey.preview = [...survey.preview, ...rows.filter((row) => row.error === undefined)].slice(0, PREVIEW_ROWS);
    if (survey.preview.length === Math.min(PREVIEW_ROWS, survey.valid)) break;
  }
  return survey;
}
