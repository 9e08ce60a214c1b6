// The options of an import. Each hint is the flag of `leat load` by which the broker's messages name the option.

import { checkbox, field, input, select } from "../../../components/form.js";
import { h, replace } from "../../../lib/dom.js";
import { members } from "../members.js";

/** @typedef {import("./upload.js").Summary} Summary */

const FORMATS = {
  "": "Detect",
  csv: "CSV",
  tsv: "TSV",
  json: "JSON or JSON Lines",
  parquet: "Parquet",
  xlsx: "Workbook",
  log: "Application log",
  values: "JSON values, unchanged",
  text: "Text: one value per line",
  records: "Exported records",
};
const FIELDS_MAX = 1000;

/** @param {Record<string, string>} labels By value. */
const choice = (labels) => select(Object.entries(labels).map(([value, label]) => ({ value, label })));

/** @param {Summary} summary */
export const isExport = (summary) => summary.format === "exported records";

/** @param {Summary} summary */
function fieldNames(summary) {
  if (summary.columns.length > 0) return summary.columns.map(({ name }) => name);
  if (isExport(summary) || summary.format === "text") return [];
  return [...new Set(summary.preview.flatMap(({ value }) => [...members(value).keys()]))].slice(0, FIELDS_MAX);
}

/** @type {(control: HTMLSelectElement, none: string, names: string[]) => void} */
function offer(control, none, names) {
  const chosen = control.value;
  const options = names.map((name) => h("option", { value: name }, name.slice(0, 100)));
  replace(control, h("option", { value: "" }, none), options);
  control.value = names.includes(chosen) ? chosen : "";
  control.disabled = names.length === 0;
}

/** @param {string | null} subject Of the values, if it has a schema. */
export function importSettings(subject) {
  const [format, sheet] = [choice(FORMATS), select([])];
  const [key, timestamp] = [select([], { disabled: true }), select([], { disabled: true })];
  const sheetField = Object.assign(field("Sheet", sheet), { hidden: true });
  const keepPartition = checkbox("Keep each record's partition. Keys, headers and timestamps are always kept.");
  const encode = checkbox(`Encode the values with the latest schema of ${subject}`, { checked: true });
  keepPartition.element.hidden = true;
  encode.element.hidden = subject === null;
  /** @type {[name: string, label: string, control: HTMLInputElement | HTMLSelectElement][]} */
  const more = [
    ["time_format", "Time format", input({ placeholder: "dmy, mdy, ms, %Y-%m" })],
    ["time_zone", "Time zone", input({ placeholder: "UTC" })],
    ["decimal", "Decimal mark", choice({ "": "Detect", ".": "Point", ",": "Comma" })],
    ["encoding", "Encoding", input({ placeholder: "utf-8" })],
    ["delimiter", "Delimiter", input({ placeholder: "Detect" })],
    ["quote", "Quote", choice({ "": "Default", '"': '"', "'": "'", none: "None" })],
    ["header", "Header", choice({ "": "Detect", true: "Yes", false: "No" })],
    ["skip_lines", "Lines to skip", input({ type: "number", min: 0, placeholder: "Detect" })],
    ["pad_rows", "Short rows", choice({ "": "Skip", true: "Fill with null" })],
    ["strings", "Types", choice({ "": "Detect", true: "All strings" })],
    ["type", "Column types", input({ placeholder: "zip=varchar; at=timestamp" })],
    ["null", "Null value", input()],
    ["fill_merged", "Merged cells", choice({ "": "First row only", true: "Repeat" })],
    ["rows", "JSON array of rows", input({ placeholder: "Detect" })],
    ["orient", "JSON table", choice({ "": "Detect", columns: "columns", index: "index", split: "split" })],
  ];
  const moreFields = more.map(([name, label, control]) => field(label, control, `--${name.replace("_", "-")}`));
  const details = h("details", null, h("summary", null, "More options"), h("div", { class: "fields" }, moreFields));
  const main = [field("Format", format), sheetField, field("Key field", key), field("Time field", timestamp)];
  const choices = h("div", { class: "fields" }, main);
  const element = h("fieldset", { class: "stack" }, choices, keepPartition.element, encode.element, details);
  for (const control of [format, sheet]) {
    control.addEventListener("change", () => {
      timestamp.value = "";
      if (control === format) sheet.value = "";
    });
  }
  // Enter applies an option. It must not import a file whose preview is out of date.
  details.addEventListener("keydown", (event) => {
    if (event.key !== "Enter" || !(event.target instanceof HTMLInputElement)) return;
    event.preventDefault();
    event.target.blur();
  });

  return {
    element,
    key,
    keepPartition: keepPartition.input,
    /** The parameters that affect how the file is read. */
    query: () => ({
      ...Object.fromEntries(more.map(([name, , control]) => [name, control.value])),
      format: format.value,
      sheet: sheet.value,
      timestamp: timestamp.value,
      subject: encode.input.checked ? subject : null,
    }),
    /** @param {Summary} summary */
    update(summary) {
      offer(key, isExport(summary) ? "As exported" : "No key", fieldNames(summary));
      offer(timestamp, isExport(summary) ? "As exported" : "Time of import", fieldNames(summary));
      offer(sheet, "First with cells", summary.sheets);
      sheetField.hidden = summary.sheets.length < 2;
      keepPartition.element.hidden = !isExport(summary);
      encode.element.hidden = subject === null || isExport(summary);
    },
    showMore() {
      details.open = true;
    },
  };
}
