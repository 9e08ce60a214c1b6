// The editor of a key or a value, with the choice of its encoding or schema.

import { codeView } from "../../../components/code.js";
import { field, select, textarea } from "../../../components/form.js";
import { alert } from "../../../components/layout.js";
import { api, path } from "../../../lib/api.js";
import { h, replace } from "../../../lib/dom.js";
import { errorMessage } from "../../../lib/format.js";
import { indentJson } from "../../../lib/json.js";
import { isDecoded } from "../record.js";
import { lineBreakOf, restoreLineBreaks } from "./line-breaks.js";

/** @typedef {import("../record.js").Payload} Payload */
/** @typedef {Record<string, string | undefined>} Fields Members of a record line, as JSON text. */

/**
 * The choice of a subject and one of its versions. `load` fetches the subjects.
 * @param {string} label
 * @param {string} preferred
 */
function schemaChoice(label, preferred) {
  const [subject, version, definition] = [select([]), select([]), h("div")];
  const choices = h("div", { class: "fields" }, field(`${label} subject`, subject), field(`${label} version`, version));
  /** @type {(control: HTMLSelectElement, values: unknown[]) => void} */
  const offer = (control, values) =>
    replace(
      control,
      values.map((it) => h("option", { value: it }, String(it))),
    );
  /** @type {(action: () => Promise<void>) => () => Promise<void>} */
  const reporting = (action) => () =>
    action().catch((error) => replace(definition, h("p", { class: "toned danger small" }, errorMessage(error))));

  const showSchema = reporting(async () => {
    const [name, number] = [subject.value, version.value];
    const { schema, schemaType } = await api.get(path`/subjects/${name}/versions/${number}`);
    if (name !== subject.value || number !== version.value) return;
    const code = codeView(schema, schemaType === "PROTOBUF" ? "protobuf" : "json");
    replace(definition, h("details", null, h("summary", { class: "small" }, "Show the schema"), code));
  });
  const loadVersions = reporting(async () => {
    const name = subject.value;
    offer(version, []);
    const versions = await api.get(path`/subjects/${name}/versions`);
    if (name !== subject.value) return;
    offer(version, versions.toReversed());
    version.selectedIndex = 0;
    await showSchema();
  });
  const load = reporting(async () => {
    if (subject.length > 0) return;
    const subjects = await api.get("/subjects");
    if (subjects.length === 0) throw new Error("The schema registry has no subjects.");
    offer(subject, subjects);
    subject.value = subjects.includes(preferred) ? preferred : subjects[0];
    await loadVersions();
  });
  subject.addEventListener("change", loadVersions);
  version.addEventListener("change", showSchema);
  return { element: h("div", { class: "stack", hidden: true }, choices, definition), subject, version, load };
}

/**
 * @param {object} options
 * @param {"Key" | "Value"} options.label
 * @param {string} options.topic
 * @param {Payload} [options.original]
 */
export function payloadEditor({ label, topic, original }) {
  const name = label.toLowerCase();
  const schema = schemaChoice(label, `${topic}-${name}`);
  const own = original && isDecoded(original) ? original : null;
  const encodings = [
    { value: "text", label: "Text" },
    { value: "json", label: "JSON" },
    { value: "base64", label: "Base64" },
    { value: "subject", label: "Registered schema" },
    ...(own ? [{ value: "own", label: `Schema ${own.schemaId ?? own.schemaGuid}` }] : []),
  ];
  const initial = own ? "own" : original?.base64 !== undefined ? "base64" : "text";
  const encoding = select(encodings, { value: initial, "aria-label": `${label} encoding` });
  const source = original?.base64 ?? original?.text ?? null;
  const placeholder = label === "Key" ? "No key" : null;
  const editor = textarea({
    rows: label === "Key" ? 1 : 9,
    placeholder,
    value: own ? indentJson(source ?? "") : source,
  });
  // A text area changes line breaks, so an unedited copy is made from the original.
  const unedited = editor.value;
  const warning = alert(
    "warning",
    `The ${name} mixes kinds of line break. The edited copy has only line feeds, no carriage returns.`,
  );
  warning.hidden = true;
  if (!own && lineBreakOf(source ?? "") === null) {
    editor.addEventListener("input", () => Object.assign(warning, { hidden: editor.value === unedited }));
  }

  function onEncoding() {
    schema.element.hidden = encoding.value !== "subject";
    if (!schema.element.hidden) schema.load();
  }
  encoding.addEventListener("change", onEncoding);
  if (!original) {
    // The topic's own subject is the default. Without one, or without access to it, the default stays text.
    api.get(path`/subjects/${`${topic}-${name}`}/versions`).then(
      () => {
        if (encoding.value === "text" && editor.value === "") encoding.value = "subject";
        onEncoding();
      },
      () => {},
    );
  }

  /** @returns {Fields} */
  function read() {
    const text = editor.value === unedited ? source : restoreLineBreaks(editor.value, source ?? "");
    if (label === "Key" && (text === null || (text === "" && source !== ""))) return {};
    if (encoding.value === "text") return { [name]: JSON.stringify(text ?? "") };
    if (encoding.value === "base64") return { [`${name}_base64`]: JSON.stringify((text ?? "").replace(/\s/g, "")) };
    const json = text ?? "";
    try {
      JSON.parse(json);
    } catch (error) {
      throw new Error(`The ${name} is not valid JSON: ${errorMessage(error)}`);
    }
    if (encoding.value === "json") return { [name]: JSON.stringify(json) };
    if (encoding.value === "subject" && !schema.version.value) throw new Error(`Choose a schema for the ${name}.`);
    const reference =
      own && encoding.value === "own"
        ? { schema_id: own.schemaId, schema_guid: own.schemaGuid, message: own.message }
        : { subject: schema.subject.value, version: Number(schema.version.value) };
    const fields = Object.entries(reference).map(([suffix, value]) => [`${name}_${suffix}`, JSON.stringify(value)]);
    return { [name]: json.replace(/[\r\n]/g, " "), ...Object.fromEntries(fields) };
  }

  const element = h("fieldset", { class: "payload-editor" }, encoding, field(label, editor), warning, schema.element);
  return { element, editor, read };
}
