// The dialog that creates or changes the quotas of one entity.

import { dialog } from "../../components/dialog.js";
import { field, input, select } from "../../components/form.js";
import { toast } from "../../components/toast.js";
import { api } from "../../lib/api.js";
import { h, replace } from "../../lib/dom.js";
import { describeEntity, ENTITY_TYPES, LIMITS } from "./quota.js";

/** @typedef {import("./quota.js").Entity} Entity */

const SCOPES = [
  { value: "user", label: "User" },
  { value: "client_id", label: "Client id" },
  { value: "user,client_id", label: "User and client id" },
  { value: "ip", label: "IP address" },
];

/** @param {() => void} onChange */
function entityEditor(onChange) {
  const scope = select(SCOPES, { onchange: onChange });
  const parts = Object.entries(ENTITY_TYPES).map(([type, label]) => {
    const control = input({ placeholder: "default" });
    const hint = `Leave it empty for every ${label} without a quota of its own.`;
    return { type, control, element: field(`Name of the ${label}`, control, hint) };
  });
  const selected = () => parts.filter((it) => scope.value.split(",").includes(it.type));
  const scopeField = field("Applies to", scope);
  return {
    fields: () => [scopeField, ...selected().map((it) => it.element)],
    /** @returns {Entity} */
    read: () => Object.fromEntries(selected().map((it) => [it.type, { name: it.control.value || null }])),
  };
}

/**
 * Resolves to whether the quotas were saved.
 * @param {import("./quota.js").Quota} [quota] Without it, the user chooses the entity.
 */
export function editQuota(quota) {
  const editor = entityEditor(update);
  const entity = () => quota?.entity ?? editor.read();
  const controls = LIMITS.map(({ key, label, unit, isForIp = false }) => {
    const initial = String(quota?.values[key] ?? "");
    const control = input({ type: "number", min: 0, step: "any", placeholder: "not set", value: initial });
    return { key, isForIp, initial, control, element: field(label, control, unit) };
  });
  const applicable = () => controls.filter((it) => it.isForIp === Boolean(entity().ip));
  const [content, limits] = [h("div", { class: "stack" }), h("div", { class: "fields security-limits" })];
  const note = h("p", { class: "muted" }, "Each broker enforces the quotas on its own.");

  function update() {
    replace(
      limits,
      applicable().map((it) => it.element),
    );
    replace(content, !quota && editor.fields(), limits, note);
  }

  update();
  return dialog({
    title: quota ? `Quotas of ${describeEntity(quota.entity)}` : "Create quota",
    content,
    submitLabel: "Save",
    async onSubmit() {
      const changed = applicable().filter((it) => it.control.value !== it.initial);
      if (changed.length === 0 && quota) return;
      if (changed.length === 0) throw new Error("Enter at least one limit.");
      const values = changed.map(({ key, control }) => [key, control.value === "" ? null : control.valueAsNumber]);
      await api.patch("/v1/quotas", { entity: entity(), values: Object.fromEntries(values) });
      toast("Quota saved");
    },
  }).closed;
}
