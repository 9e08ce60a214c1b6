// Exports records as NDJSON, which can be imported again, or as CSV.

import { button } from "../../components/button.js";
import { dialog } from "../../components/dialog.js";
import { field, select } from "../../components/form.js";
import { alert } from "../../components/layout.js";
import { toast } from "../../components/toast.js";
import { csvLine } from "../../lib/csv.js";
import { h, replace } from "../../lib/dom.js";
import { download } from "../../lib/download.js";
import { errorMessage, formatBytes, formatCount, plural } from "../../lib/format.js";
import { filterPager } from "./filter.js";
import { offsetPager } from "./pager.js";

/** @typedef {import("./record.js").TopicRecord} TopicRecord */
/** @typedef {import("./selection.js").Selection} Selection */

const RECORDS_MAX = 100_000;
/** Each page of matches costs a search, and each isolated match a request. */
const MATCHES_MAX = 10_000;
const CHARS_MAX = 128 << 20;
const PAGE_CHARS = 8 << 20;
const PAGE_RECORDS_MAX = 5000;

const CSV_HEADER = ["partition", "offset", "timestamp", "key", "value", "headers", "key_base64", "value_base64"];

/** @param {TopicRecord} record */
function csvRow({ partition, offset, timestamp, key, value, headers }) {
  const time = new Date(Number(timestamp ?? Number.NaN)).toJSON() ?? timestamp;
  const listed = headers.length > 0 ? headers : null;
  return csvLine([partition, offset, time, key.text, value.text, listed, key.base64, value.base64]);
}

/**
 * Saves records in offset order, so that an import keeps the order of each key.
 * @param {string} topic
 * @param {TopicRecord[]} records
 * @param {string} format
 */
function save(topic, records, format) {
  const sorted = records.toSorted((a, b) => a.partition - b.partition || a.offset - b.offset);
  // Without the byte order mark, Excel does not read the file as UTF-8.
  if (format === "csv") download(`${topic}.csv`, ["\ufeff", csvLine(CSV_HEADER), ...sorted.map(csvRow)], "text/csv");
  else {
    const lines = sorted.map(({ line }) => `${line}\n`);
    download(`${topic}.ndjson`, lines, "application/x-ndjson");
  }
}

/**
 * Reads pages up to the bounds. A page is as large as the size of the records so far permits.
 * @param {import("./pager.js").Pager} pager
 * @param {{limit: number, signal: AbortSignal, onProgress: (count: number) => void}} options
 */
async function collect(pager, { limit, signal, onProgress }) {
  /** @type {TopicRecord[]} */
  const records = [];
  let [chars, hasMore, size] = [0, true, 50];
  while (hasMore && records.length < limit && chars < CHARS_MAX) {
    const page = await pager.next(Math.min(size, limit - records.length), signal);
    records.push(...page.records);
    for (const { line } of page.records) chars += line.length;
    hasMore = page.hasMore;
    size = Math.min(Math.ceil((PAGE_CHARS * (records.length + 1)) / (chars + 1)), PAGE_RECORDS_MAX);
    onProgress(records.length);
  }
  return { records, hasMore };
}

/** @param {{topic: string, selection: Selection, shown: TopicRecord[]}} options */
export function exportDialog({ topic, selection, shown }) {
  const limit = selection.where ? MATCHES_MAX : RECORDS_MAX;
  const scopes = [{ value: "shown", label: `The ${plural(shown.length, "record")} shown` }];
  if (selection.mode !== "live") scopes.push({ value: "all", label: "The whole selection" });
  const scope = select(scopes);
  const format = select([
    { value: "ndjson", label: "NDJSON, which can be imported again" },
    { value: "csv", label: "CSV, for spreadsheets" },
  ]);
  const end = selection.mode === "newest" ? "newest" : "first";
  const bound = `At most the ${end} ${formatCount(limit)} records, or about ${formatBytes(CHARS_MAX)}. For more, use leat consume.`;
  const [status, notices] = [h("div", { role: "status" }), h("div", { class: "stack" })];

  async function run() {
    /** @type {Set<string>} */
    const seen = new Set();
    const onNotice = (/** @type {string} */ text) => void seen.add(text);
    const onProgress = (/** @type {number} */ count) => replace(status, `Read ${plural(count, "record")}…`);
    const pager = selection.where ? filterPager(topic, selection, { onNotice }) : offsetPager(topic, selection);
    const { records, hasMore } =
      scope.value === "all" ? await collect(pager, { limit, signal, onProgress }) : { records: shown, hasMore: false };
    if (records.length === 0) throw new Error("There are no records to export.");
    save(topic, records, format.value);
    const count = plural(records.length, "record");
    if (!hasMore && seen.size === 0) {
      toast(`Exported ${count}`);
      return close();
    }
    const partial = `Exported only the ${end} ${count}: the selection has more.`;
    replace(status, hasMore ? alert("warning", partial) : alert("success", `Exported ${count}.`));
    replace(
      notices,
      Array.from(seen, (text) => alert("info", text)),
    );
  }

  // This is no submit button, because closing the dialog must be able to cancel the export.
  const onClick = () => run().catch((error) => replace(status, alert("danger", errorMessage(error))));
  const { close, signal, element } = dialog({
    title: "Export records",
    content: [field("Records", scope, bound), field("Format", format), status, notices],
  });
  element.querySelector("footer")?.append(button("Export", { kind: "primary", onClick }));
}
