// The dialog that creates a topic.

import { dialog } from "../../components/dialog.js";
import { field, input, select, textarea } from "../../components/form.js";
import { toast } from "../../components/toast.js";
import { api } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { href, navigate } from "../../lib/router.js";

const HOUR_MS = 3_600_000;
const DEFAULT = { value: "", label: "Broker default" };
const RETENTIONS = [
  DEFAULT,
  { value: HOUR_MS, label: "1 hour" },
  { value: 24 * HOUR_MS, label: "1 day" },
  { value: 7 * 24 * HOUR_MS, label: "7 days" },
  { value: 30 * 24 * HOUR_MS, label: "30 days" },
  { value: -1, label: "Unlimited" },
];
const POLICIES = [
  DEFAULT,
  { value: "delete", label: "Delete old records" },
  { value: "compact", label: "Keep the latest per key" },
  { value: "compact,delete", label: "Compact and delete" },
];

/**
 * Joins the settings of the form's controls with those typed as `name=value` lines.
 * @param {[string, string][]} selected
 * @param {string} text
 */
function collectConfigs(selected, text) {
  const configs = new Map(selected.filter(([, value]) => value !== ""));
  for (const line of text.split("\n").filter((line) => line.trim())) {
    const [, name, value] = line.match(/^\s*([^=\s]+)\s*=(.*)$/) ?? [];
    if (!name) throw new Error(`“${line}” does not have the form name=value.`);
    if (configs.has(name)) throw new Error(`${name} is set twice.`);
    configs.set(name, value.trim());
  }
  return Object.fromEntries(configs);
}

export function createTopic() {
  const nameRule = "Letters, digits, periods, underscores and hyphens";
  const name = input({ required: true, maxlength: 249, pattern: "[a-zA-Z0-9._\\-]+", title: nameRule });
  const count = () => input({ type: "number", min: 1, step: 1, placeholder: DEFAULT.label });
  const [partitions, replicas] = [count(), count()];
  const [policy, retention] = [select(POLICIES), select(RETENTIONS)];
  const others = textarea({ rows: 2, class: "mono", placeholder: "max.message.bytes=2097152" });
  dialog({
    title: "Create topic",
    submitLabel: "Create",
    content: [
      field("Name", name, nameRule),
      h("div", { class: "fields" }, field("Partitions", partitions), field("Replication factor", replicas)),
      h("div", { class: "fields" }, field("Cleanup policy", policy), field("Retention", retention)),
      field("Other settings", others, "One name=value on each line"),
    ],
    async onSubmit() {
      /** @type {[string, string][]} */
      const selected = [
        ["cleanup.policy", policy.value],
        ["retention.ms", retention.value],
      ];
      const created = await api.post("/v1/topics", {
        name: name.value,
        partition_count: partitions.value ? partitions.valueAsNumber : null,
        replication_factor: replicas.value ? replicas.valueAsNumber : null,
        configs: collectConfigs(selected, others.value),
      });
      toast(`Created topic ${created.name}`);
      navigate(href(["topics", created.name]));
    },
  });
}
