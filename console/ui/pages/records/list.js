// The table of records. A row expands to show its whole record.

import { button, copyButton } from "../../components/button.js";
import { badge, keyValues } from "../../components/layout.js";
import { h, replace } from "../../lib/dom.js";
import { formatTimestamp, LOCAL_ZONE } from "../../lib/format.js";
import { href } from "../../lib/router.js";
import { inlineText, payloadDetail, payloadSummary } from "./payload.js";
import { isNull } from "./record.js";

/** @typedef {import("./record.js").TopicRecord} TopicRecord */

const HEADERS_SHOWN_MAX = 200;
const HEADER_CHARS_MAX = 2000;
const COLUMNS = ["Time", "Partition", "Offset", "Key", "Value"];

/** @param {import("./record.js").Header[]} headers */
function headerDetail(headers) {
  /** @type {Parameters<typeof keyValues>[0]} */
  const entries = headers.slice(0, HEADERS_SHOWN_MAX).map(({ key, value, value_base64 }) => {
    return [
      inlineText(key),
      payloadSummary({ text: value ?? null, base64: value_base64 }, undefined, HEADER_CHARS_MAX),
    ];
  });
  const omitted = headers.length - entries.length;
  return h(
    "section",
    { "aria-label": "Headers" },
    h("h3", null, "Headers"),
    h("div", { class: "mono" }, keyValues(entries)),
    omitted > 0 && h("p", { class: "muted small" }, `Copy the record to see ${omitted} more.`),
  );
}

/**
 * @param {string} topic
 * @param {TopicRecord} record
 * @param {(record: TopicRecord) => void} [onCopy]
 */
function recordDetail(topic, record, onCopy) {
  const { partition, offset, timestamp, timestampType, headers } = record;
  const filename = `${topic}-${partition}-${offset}`;
  const link = () => new URL(href(["topics", topic], { partition, offset }), location.href).href;
  const clock = timestampType === "append" ? "log append time" : "create time";
  return h(
    "div",
    { class: "record-detail" },
    h(
      "div",
      { class: "row" },
      h("span", { class: "muted grow" }, timestamp === null ? "No timestamp" : `Timestamp ${timestamp} (${clock})`),
      copyButton(link, "Copy link", { small: true, icon: "link" }),
      copyButton(record.line, "Copy record", { small: true }),
      onCopy && button("Produce a copy", { icon: "send", small: true, onClick: () => onCopy(record) }),
    ),
    payloadDetail("Key", record.key, filename),
    payloadDetail("Value", record.value, filename),
    headers.length > 0 && headerDetail(headers),
  );
}

/**
 * @param {object} options
 * @param {string} options.topic
 * @param {(record: TopicRecord) => void} [options.onCopy] Absent if the user may not write.
 * @param {() => void} options.onExpand
 */
export function recordList({ topic, onCopy, onExpand }) {
  const body = h("tbody");
  const headings = COLUMNS.map((name) => h("th", { scope: "col", class: `record-${name.toLowerCase()}` }, name));
  headings[0].append(` (${LOCAL_ZONE})`);
  const head = h("thead", null, h("tr", null, h("td", { class: "record-toggle" }), headings));
  const element = h("table", { class: "record-list", "aria-label": "Records", hidden: true }, head, body);
  /** @type {Map<TopicRecord, HTMLElement[]>} The row of each record, followed by its detail row if expanded. */
  let rows = new Map();

  /** @param {TopicRecord} record */
  function createRow(record) {
    const { partition, offset, timestamp, key, value } = record;
    const label = `Details of partition ${partition}, offset ${offset}`;
    const toggle = button(label, { icon: "right", iconOnly: true, kind: "ghost", small: true });
    toggle.ariaExpanded = "false";
    const row = h(
      "tr",
      { class: "clickable", onclick },
      h("td", { class: "record-toggle" }, toggle),
      h("td", { class: "record-time" }, formatTimestamp(timestamp)),
      h("td", { class: "record-partition" }, partition),
      h("td", { class: "record-offset" }, offset),
      h("td", { class: "record-key mono" }, payloadSummary(key)),
      h("td", { class: "record-value mono" }, payloadSummary(value, badge("tombstone", "warning"))),
    );
    /** @type {HTMLElement[]} */
    const own = [row];
    /** @param {MouseEvent} event */
    function onclick(event) {
      if (!toggle.contains(/** @type {Node} */ (event.target)) && getSelection()?.toString()) return;
      toggle.ariaExpanded = String(own.length === 1);
      if (own.length > 1) return own.pop()?.remove();
      onExpand();
      own.push(h("tr", null, h("td", { colspan: COLUMNS.length + 1 }, recordDetail(topic, record, onCopy))));
      row.after(own[1]);
    }
    return own;
  }

  /** @param {TopicRecord[]} records */
  function show(records) {
    rows = new Map(records.map((record) => [record, rows.get(record) ?? createRow(record)]));
    replace(body, [...rows.values()].flat());
    element.hidden = records.length === 0;
    // The columns leave as much width as possible to the values.
    const digits = Math.max(7, ...records.map(({ offset }) => String(offset).length + 1));
    element.style.setProperty("--offset-digits", String(digits));
    element.classList.toggle(
      "keyless",
      records.every(({ key }) => isNull(key)),
    );
  }
  return { element, show, records: () => [...rows.keys()] };
}
