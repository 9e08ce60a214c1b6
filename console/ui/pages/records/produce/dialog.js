// The dialog that produces one record, new or copied from another.

import { button } from "../../../components/button.js";
import { dialog } from "../../../components/dialog.js";
import { checkbox, field, input } from "../../../components/form.js";
import { toast } from "../../../components/toast.js";
import { h } from "../../../lib/dom.js";
import { errorMessage } from "../../../lib/format.js";
import { produce } from "../client.js";
import { partitionSelect } from "../controls.js";
import { isNull } from "../record.js";
import { payloadEditor } from "./payload.js";

/** @typedef {import("../record.js").Header} Header */

/** @param {Header[]} originals */
function headerEditor(originals) {
  /** @type {Map<HTMLElement, () => Header>} */
  const rows = new Map();
  const add = button("Add header", { icon: "plus", small: true, onClick: () => addRow().focus() });
  const actions = h("div", null, add);
  const element = h(
    "div",
    { class: "header-editor", role: "group", "aria-label": "Headers" },
    h("span", null, "Headers"),
    actions,
  );

  /** @param {Header} [original] */
  function addRow(original) {
    const isBinary = original?.value_base64 !== undefined;
    const key = input({ "aria-label": "Header name", placeholder: "Name", required: !original, value: original?.key });
    const value = input({
      "aria-label": isBinary ? "Header value in Base64" : "Header value",
      placeholder: original?.value === null ? "null" : "Value",
      value: original?.value_base64 ?? original?.value,
    });
    const unedited = [key.value, value.value];
    const onClick = () => {
      rows.delete(row);
      row.remove();
      add.focus();
    };
    const remove = button("Remove header", { icon: "close", iconOnly: true, kind: "ghost", onClick });
    const row = h(
      "div",
      { class: "row" },
      key,
      value,
      isBinary && h("span", { class: "muted small" }, "Base64"),
      /[\r\n]/.test(`${original?.key}${original?.value}`) &&
        h("span", { class: "toned warning small" }, "Editing removes its line breaks"),
      remove,
    );
    rows.set(row, () => {
      const name = original && key.value === unedited[0] ? original.key : key.value;
      if (original && value.value === unedited[1]) return { ...original, key: name };
      return { key: name, ...(isBinary ? { value: null, value_base64: value.value } : { value: value.value }) };
    });
    actions.before(row);
    return key;
  }

  for (const header of originals) addRow(header);
  return { element, read: () => [...rows.values()].map((read) => read()) };
}

/**
 * @param {object} options
 * @param {string} options.topic
 * @param {number} options.partitionCount
 * @param {import("../record.js").TopicRecord} [options.original]
 * @param {() => void} options.onWritten
 */
export function produceDialog({ topic, partitionCount, original, onWritten }) {
  const key = payloadEditor({ label: "Key", topic, original: original?.key });
  const value = payloadEditor({ label: "Value", topic, original: original?.value });
  const headers = headerEditor(original?.headers ?? []);
  const partition = partitionSelect(partitionCount, "Automatic, by key", original?.partition ?? null);
  // Another key may belong in another partition.
  const resetPartition = () => Object.assign(partition, { value: "" });
  key.editor.addEventListener("input", resetPartition);
  partition.addEventListener("change", () => key.editor.removeEventListener("input", resetPartition));
  const tombstone = checkbox("Tombstone: a null value, which deletes the key from a compacted topic", {
    checked: original !== undefined && isNull(original.value),
  });
  const onTombstone = () => Object.assign(value.element, { disabled: tombstone.input.checked });
  tombstone.input.addEventListener("change", onTombstone);
  onTombstone();

  async function onSubmit() {
    const fields = {
      partition: partition.value || undefined,
      ...key.read(),
      ...(tombstone.input.checked ? { value: "null" } : value.read()),
      headers: JSON.stringify(headers.read()),
    };
    const members = Object.entries(fields).filter(([, json]) => json !== undefined);
    const [result] = await produce(topic, [`{${members.map(([name, json]) => `"${name}":${json}`)}}`]);
    if (result.message !== undefined) {
      const doubt = result.outcome === "unknown" ? " The record may have been written nevertheless." : "";
      throw new Error(`${errorMessage(result.message).replace(/\.?$/, ".")}${doubt}`);
    }
    toast(`Produced to partition ${result.partition} at offset ${result.offset}`);
    onWritten();
  }

  dialog({
    title: original ? `Produce a copy to ${topic}` : `Produce to ${topic}`,
    size: "wide",
    content: [
      key.element,
      value.element,
      tombstone.element,
      headers.element,
      h("div", { class: "row" }, field("Partition", partition)),
    ],
    submitLabel: "Produce",
    onSubmit,
  });
  key.editor.focus();
}
