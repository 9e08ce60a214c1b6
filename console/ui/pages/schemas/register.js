// The dialog that checks and registers a schema.

import { button } from "../../components/button.js";
import { dialog } from "../../components/dialog.js";
import { field, input, select, textarea } from "../../components/form.js";
import { alert } from "../../components/layout.js";
import { toast } from "../../components/toast.js";
import { api, path } from "../../lib/api.js";
import { h, replace } from "../../lib/dom.js";
import { errorMessage } from "../../lib/format.js";
import { href, navigate } from "../../lib/router.js";
import { formatted, incompatibilities, TYPE_NAMES } from "./registry.js";

/** @typedef {import("./registry.js").Reference} Reference */
/** @typedef {import("./registry.js").SchemaType} SchemaType */

const REASONS_MAX = 50;

/** @type {Record<string, string>} */
const EXAMPLES = {
  AVRO: '{\n  "type": "record",\n  "name": "Order",\n  "fields": [{ "name": "id", "type": "long" }]\n}',
  PROTOBUF: 'syntax = "proto3";\n\nmessage Order {\n  int64 id = 1;\n}',
  JSON: '{\n  "type": "object",\n  "properties": { "id": { "type": "integer" } },\n  "additionalProperties": false\n}',
};

/**
 * @param {Reference[]} initial
 * @param {() => void} onRemove
 */
function referenceEditor(initial, onRemove) {
  const element = h("div", { class: "stack schema-references" });
  /** @param {Partial<Reference>} reference */
  function add({ name, subject, version }) {
    const remove = () => {
      row.remove();
      onRemove();
    };
    const row = h(
      "div",
      { class: "schema-reference" },
      field("Reference name", input({ required: true, value: name })),
      field("Referenced subject", input({ required: true, value: subject })),
      field("Version", input({ type: "number", required: true, min: 1, max: 2 ** 31 - 1, value: version })),
      button("Remove reference", { icon: "close", iconOnly: true, kind: "ghost", onClick: remove }),
    );
    element.append(row);
    return row;
  }
  initial.forEach(add);
  const read = () =>
    [...element.children].map((row) => {
      const [name, subject, version] = [...row.querySelectorAll("input")].map((it) => it.value);
      return { name, subject, version: Number(version) };
    });
  const onClick = () => add({ version: 1 }).querySelector("input")?.focus();
  const adder = h("div", null, button("Add reference", { icon: "plus", small: true, onClick }));
  return { element: [element, adder], read };
}

/** @param {string[] | null} reasons */
function verdict(reasons) {
  if (!reasons) return alert("success", "The subject has no versions, so any valid schema is accepted.");
  if (reasons.length === 0) return alert("success", "The schema is compatible.");
  const items = reasons.slice(0, REASONS_MAX).map((reason) => h("li", null, reason));
  const rest = reasons.length > REASONS_MAX && h("li", null, `and ${reasons.length - REASONS_MAX} more`);
  return alert("danger", "The registry rejects this schema:", h("ul", { class: "schema-reasons" }, items, rest));
}

/**
 * Opens the dialog, and afterwards the registered version.
 * @param {import("./registry.js").Version} [base] The version to start from. Without it, the user names the subject.
 */
export function registerSchema(base) {
  const result = h("div", { "aria-live": "polite" });
  let edits = 0;
  const invalidate = () => {
    edits++;
    text.placeholder = EXAMPLES[type.value];
    replace(result);
  };
  const subject = input({ required: true, maxlength: 1024, value: base?.subject, readonly: Boolean(base) });
  const types = Object.entries(TYPE_NAMES).map(([value, label]) => ({ value, label }));
  const type = select(types, { value: base?.schemaType ?? "AVRO" });
  const text = textarea({
    class: "mono",
    rows: 14,
    required: true,
    autofocus: Boolean(base),
    value: base && formatted(base),
  });
  text.placeholder = EXAMPLES[type.value];
  const references = referenceEditor(base?.references ?? [], invalidate);
  const schema = () => ({
    schema: text.value,
    schemaType: /** @type {SchemaType} */ (type.value),
    references: references.read(),
    metadata: base?.metadata,
    ruleSet: base?.ruleSet,
  });

  /** @param {HTMLElement} message */
  function show(message) {
    replace(result, message);
    result.scrollIntoView({ block: "nearest" });
  }

  async function check() {
    if (!text.form?.reportValidity()) return;
    const checked = edits;
    const failure = (/** @type {unknown} */ error) => alert("danger", errorMessage(error));
    const message = await incompatibilities(subject.value, schema()).then(verdict, failure);
    if (checked === edits) show(message);
  }

  async function onSubmit() {
    const [name, body] = [subject.value, schema()];
    replace(result);
    try {
      const { version, id } = await api.post(path`/subjects/${name}/versions`, body);
      toast(`The schema is version ${version}, with id ${id}`);
      navigate(href(["schemas", name], { version }));
    } catch (error) {
      // The check lists the reasons one by one.
      const reasons = await incompatibilities(name, body).catch(() => null);
      if (!reasons?.length) throw error;
      show(verdict(reasons));
      return false;
    }
  }

  const { element } = dialog({
    title: base ? "Register a new version" : "Register a schema",
    size: "wide",
    content: [
      h(
        "div",
        { class: "fields" },
        field("Subject", subject, !base && "The values of topic orders use the subject orders-value."),
        field("Type", type),
      ),
      field("Schema", text, Boolean(base?.metadata || base?.ruleSet) && "The metadata and rules are kept."),
      references.element,
      result,
    ],
    actions: button("Check compatibility", { icon: "check", onClick: check }),
    submitLabel: "Register",
    onSubmit,
  });
  element.addEventListener("input", invalidate);
}
