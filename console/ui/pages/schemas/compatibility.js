// The dialog that sets the compatibility level of a subject or of the registry.

import { dialog } from "../../components/dialog.js";
import { field, select } from "../../components/form.js";
import { toast } from "../../components/toast.js";
import { api, path } from "../../lib/api.js";
import { h } from "../../lib/dom.js";

/** @type {Record<string, string>} */
const LEVELS = {
  BACKWARD: "A new schema can read data of the latest version. Upgrade consumers first.",
  BACKWARD_TRANSITIVE: "A new schema can read data of all versions. Upgrade consumers first.",
  FORWARD: "The latest version can read data of a new schema. Upgrade producers first.",
  FORWARD_TRANSITIVE: "All versions can read data of a new schema. Upgrade producers first.",
  FULL: "A new schema and the latest version can read each other's data.",
  FULL_TRANSITIVE: "A new schema and all versions can read each other's data.",
  NONE: "Any schema is accepted, even if it breaks consumers.",
};

/**
 * Resolves to whether the level was set.
 * @param {string | null} subject Null for the registry's default.
 * @param {import("./registry.js").Compatibility} current
 */
export function changeCompatibility(subject, current) {
  const options = [...(subject ? [{ value: "", label: "The registry's default" }] : []), ...Object.keys(LEVELS)];
  const hint = h("span");
  const explain = () => {
    hint.textContent = LEVELS[level.value] ?? "The subject follows the registry's level.";
  };
  const level = select(options, { value: subject && current.isDefault ? "" : current.level, onchange: explain });
  explain();
  return dialog({
    title: subject ? "Change compatibility" : "Change default compatibility",
    content: [
      field("Level", level, hint),
      h("p", { class: "muted" }, "The level applies to new versions. Existing ones are not checked again."),
    ],
    submitLabel: "Save",
    async onSubmit() {
      // Unlike DELETE, null keeps the subject's other settings.
      await api.put(subject ? path`/config/${subject}` : "/config", { compatibility: level.value || null });
      toast("Compatibility changed");
    },
  }).closed;
}
