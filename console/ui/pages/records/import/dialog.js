// The dialog that previews a file and imports it.

import { button } from "../../../components/button.js";
import { codeView } from "../../../components/code.js";
import { dialog } from "../../../components/dialog.js";
import { checkbox, field, select } from "../../../components/form.js";
import { alert, meter } from "../../../components/layout.js";
import { table } from "../../../components/table.js";
import { toast } from "../../../components/toast.js";
import { api, path } from "../../../lib/api.js";
import { h, replace } from "../../../lib/dom.js";
import { errorMessage, formatBytes, formatCount, plural } from "../../../lib/format.js";
import { members } from "../members.js";
import { inlineText, payloadSummary } from "../payload.js";
import { parseRecord } from "../record.js";
import { detectFormat, surveyFile, UnsupportedFile } from "./file.js";
import { fieldTypes } from "./schema-types.js";
import { recordLine, upload } from "./upload.js";

/** @typedef {import("./file.js").Format} Format */
/** @typedef {import("./file.js").Row} Row */
/** @typedef {import("./file.js").Survey} Survey */

/** @type {{value: Format, label: string}[]} */
const FORMATS = [
  { value: "ndjson", label: "NDJSON: one value per line" },
  { value: "json", label: "JSON array or objects" },
  { value: ",", label: "CSV with a header" },
  { value: ";", label: "CSV with a header and semicolons" },
  { value: "\t", label: "TSV with a header" },
  { value: "lines", label: "Text: one value per line" },
  { value: "records", label: "Exported records" },
];
const KEY_FIELDS_MAX = 1000;

/** @param {string} word */
function shellWord(word) {
  const path = word.startsWith("-") ? `./${word}` : word;
  return /^[\w./-]+$/.test(path) ? path : `'${path.replaceAll("'", "'\\''")}'`;
}

/** @type {(error: unknown, topic: string, file: File) => import("../../../lib/dom.js").Child} */
function fileError(error, topic, file) {
  if (!(error instanceof UnsupportedFile)) return alert("danger", errorMessage(error));
  return [
    alert("warning", `This file ${error.message}, which the console cannot read. Load it with the command line:`),
    codeView(`leat load ${topic} ${shellWord(file.name)} --append${error.options}`),
  ];
}

/** @type {(fraction: number, text: string) => HTMLElement} */
const progress = (fraction, text) => h("div", { class: "field" }, h("span", null, text), meter(fraction, "Progress"));

/**
 * @param {Row[]} rows
 * @param {number} total
 */
function failureTable(rows, total) {
  /** @type {import("../../../components/table.js").Column<Row>[]} */
  const columns = [
    { id: "line", label: "Line", numeric: true, sortable: false, width: "80px" },
    { id: "error", label: "Problem", sortable: false, render: (row) => inlineText(row.error ?? "", 500) },
  ];
  const { element } = table({ label: "Failed lines", columns, rows, state: { limit: 5 } });
  return [
    element,
    total > rows.length && h("p", { class: "muted small" }, `Only the first ${rows.length} are listed.`),
  ];
}

/**
 * @param {Survey} survey
 * @param {string | null} keyField
 */
function previewTable({ preview, format }, keyField) {
  const rows = preview.map(({ line, text }) => ({ ...parseRecord(recordLine(text, format, keyField)), number: line }));
  /** @type {import("../../../components/table.js").Column<(typeof rows)[number]>[]} */
  const columns = [
    { id: "number", label: "Line", numeric: true, width: "80px" },
    { id: "key", label: "Key", class: "mono truncate", width: "20%", render: (row) => payloadSummary(row.key) },
    { id: "value", label: "Value", class: "mono truncate", render: (row) => payloadSummary(row.value) },
  ];
  return table({ label: "Preview", columns: columns.map((column) => ({ ...column, sortable: false })), rows }).element;
}

/** @param {Survey} survey */
function keyFields({ format, preview }) {
  if (format === "records" || format === "lines") return [];
  return [...new Set(preview.flatMap(({ text }) => [...members(text).keys()]))].slice(0, KEY_FIELDS_MAX);
}

/** @param {import("./upload.js").Outcome} outcome */
function report({ written, failed, failures, interruption }) {
  const summary = `Imported ${plural(written, "record")}.${failed > 0 ? ` ${plural(failed, "row")} failed.` : ""}`;
  const tone = interruption || failed > 0 ? "warning" : "success";
  return [alert(tone, summary, interruption && ` ${interruption}`), failed > 0 && failureTable(failures, failed)];
}

/** @param {{topic: string, file: File, onWritten: () => void}} options */
export async function importDialog({ topic, file, onWritten }) {
  const [format, key] = [select(FORMATS), select([])];
  const keepPartition = checkbox("Keep each record's partition. Keys, headers and timestamps are always kept.");
  const subject = `${topic}-value`;
  const encode = checkbox(`Encode the values with the latest schema of ${subject}`, { checked: true });
  // Without such a subject, or without access to it, values are written as they are.
  const latest = api.get(path`/subjects/${subject}/versions/latest`).catch(() => null);
  encode.element.hidden = true;
  const choices = h("div", { class: "fields" }, field("Format", format), field("Key field", key));
  const settings = h("fieldset", { class: "stack", hidden: true }, choices, keepPartition.element, encode.element);
  const body = h("div", { class: "stack" });
  const name = h("p", null, h("strong", null, inlineText(file.name)), ` · ${formatBytes(file.size)}`);
  const modal = dialog({
    title: `Import into ${topic}`,
    size: "wide",
    content: [name, settings, body],
    submitLabel: "Import",
    onSubmit,
  });
  /** @type {Survey} */
  let survey;
  /** @type {string[]} */
  let fields = [];
  let check = new AbortController();
  const keyField = () => fields[key.selectedIndex - 1] ?? null;
  modal.submit.disabled = true;

  function showPreview() {
    const { valid, invalid, failures } = survey;
    replace(
      body,
      valid > 0 ? previewTable(survey, keyField()) : alert("warning", "The file has no rows in this format."),
      invalid > 0 && alert("warning", `${plural(invalid, "row")} cannot be read and will be skipped.`),
      invalid > 0 && failureTable(failures, invalid),
    );
    modal.submit.textContent = `Import ${plural(valid, "record")}`;
    modal.submit.disabled = valid === 0;
  }

  async function inspect() {
    check.abort();
    check = new AbortController();
    const signal = AbortSignal.any([modal.signal, check.signal]);
    const onProgress = (/** @type {number} */ fraction) => replace(body, progress(fraction, "Checking the file…"));
    Object.assign(modal.submit, { disabled: true, textContent: "Import" });
    keepPartition.element.hidden = format.value !== "records";
    const chosenKey = keyField();
    key.disabled = true;
    try {
      const schema = await latest;
      encode.element.hidden = !schema || format.value === "records";
      const types = schema && encode.input.checked ? fieldTypes(schema) : undefined;
      survey = await surveyFile(file, /** @type {Format} */ (format.value), { signal, onProgress }, types);
      signal.throwIfAborted();
      fields = keyFields(survey);
      const labels = [survey.format === "records" ? "As exported" : "No key", ...fields];
      replace(
        key,
        labels.map((label) => h("option", null, label.slice(0, 100))),
      );
      key.selectedIndex = chosenKey === null ? 0 : fields.indexOf(chosenKey) + 1;
      key.disabled = fields.length === 0;
      showPreview();
    } catch (error) {
      if (!signal.aborted) replace(body, fileError(error, topic, file));
    }
  }

  async function onSubmit() {
    const stop = new AbortController();
    const status = h("div", { class: "grow" });
    const total = survey.valid + survey.invalid;
    /** @param {{written: number, failed: number}} outcome */
    const onProgress = ({ written, failed }) =>
      replace(status, progress((written + failed) / total, `Sent ${formatCount(written)} of ${plural(total, "row")}…`));
    onProgress({ written: 0, failed: 0 });
    settings.disabled = true;
    replace(
      body,
      h("div", { class: "row bottom" }, status, button("Stop", { icon: "stop", onClick: () => stop.abort() })),
    );
    const signal = AbortSignal.any([modal.signal, stop.signal]);
    const options = {
      keyField: keyField(),
      subject: !encode.element.hidden && encode.input.checked ? subject : null,
      keepPartition: keepPartition.input.checked,
    };
    const outcome = await upload({ topic, file, survey, signal, onProgress, ...options });
    onWritten();
    // Leaving the page closes the dialog.
    if (modal.signal.aborted) return toast(`The import stopped after ${plural(outcome.written, "record")}.`, "danger");
    const size = outcome.failed > 0 ? "wide" : "normal";
    modal.closed.then(() => dialog({ title: `Import into ${topic}`, size, content: [name, ...report(outcome)] }));
  }

  format.addEventListener("change", inspect);
  encode.input.addEventListener("change", inspect);
  key.addEventListener("change", showPreview);
  try {
    format.value = await detectFormat(file);
    settings.hidden = false;
    await inspect();
  } catch (error) {
    replace(body, fileError(error, topic, file));
  }
}
