// The Settings tab: a topic's configs, and the dialog that changes or resets one.

import { button } from "../../components/button.js";
import { confirm, dialog } from "../../components/dialog.js";
import { field, input, select } from "../../components/form.js";
import { alert, badge } from "../../components/layout.js";
import { liveView } from "../../components/states.js";
import { table } from "../../components/table.js";
import { toast } from "../../components/toast.js";
import { api, path } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { lossWarning, meaning } from "./config.js";

/** @typedef {import("./config.js").Config} Config */
/** @typedef {(config: Config, value: string | null) => Promise<boolean>} Save Null resets the config. */

const SOURCES = { topic: "Topic", cluster: "Cluster", broker: "Broker", default: "Default" };
const COMMON = ["cleanup.policy", "retention.ms", "retention.bytes", "max.message.bytes"];

/**
 * Overridden configs come first, then the common ones, and last those without an effect.
 * @param {Config} config
 */
function rank({ source, name, has_effect }) {
  if (source === "topic") return 0;
  if (COMMON.includes(name)) return 1;
  return has_effect ? 2 : 3;
}

/**
 * The documentation marks code with backticks.
 * @param {Config} config
 */
function documentation(config) {
  return config.documentation.split("`").map((part, index) => (index % 2 ? h("code", null, part) : part));
}

/**
 * @param {Config} config
 * @param {string} value
 */
function describeValue(config, value) {
  const explained = meaning(config, value);
  return [
    h("span", { class: "mono" }, value || "(empty)"),
    explained && h("span", { class: "muted" }, ` (${explained})`),
  ];
}

/**
 * @param {Config} config
 * @param {Save} save
 */
function edit(config, save) {
  const isChoice = config.type !== "list" && config.choices.includes(config.value);
  const { value } = config;
  const control = isChoice ? select(config.choices, { value }) : input({ value, class: "mono" });
  const explained = h("strong", { "aria-live": "polite" });
  const explain = () => {
    explained.textContent = meaning(config, control.value.trim());
  };
  control.addEventListener("input", explain);
  explain();
  const hint =
    !isChoice && h("span", { class: "row spread" }, h("span", null, `Must be ${config.valid_values}.`), explained);
  dialog({
    title: config.name,
    submitLabel: "Save",
    content: [
      h("p", null, documentation(config)),
      !config.has_effect && alert("info", "Leat accepts this setting for compatibility, but it has no effect."),
      field(config.unit ? `Value (${config.unit})` : "Value", control, hint),
      h("p", null, "Default: ", describeValue(config, config.default)),
    ],
    onSubmit: () => save(config, control.value.trim()),
  });
}

/**
 * @param {Save | null} save Null without the permission.
 * @returns {import("../../components/table.js").Column<Config>[]}
 */
function columns(save) {
  const small = /** @type {const} */ ({ small: true, kind: "ghost", iconOnly: true });
  return [
    {
      id: "name",
      label: "Setting",
      class: "topic-setting",
      render: (it) => [
        h("span", { class: "row" }, h("strong", null, it.name), !it.has_effect && badge("No effect")),
        h("p", { class: "muted small" }, documentation(it)),
      ],
    },
    { id: "value", label: "Value", class: "topic-setting-value", render: (it) => describeValue(it, it.value) },
    {
      id: "source",
      label: "Source",
      render: (it) => badge(SOURCES[it.source], it.source === "topic" ? "info" : "neutral"),
    },
    {
      id: "actions",
      label: "",
      class: "actions",
      render: (it) =>
        save && [
          it.source === "topic" &&
            button(`Reset ${it.name} to its default`, { ...small, icon: "refresh", onClick: () => save(it, null) }),
          button(`Edit ${it.name}`, { ...small, icon: "edit", onClick: () => edit(it, save) }),
        ],
    },
  ];
}

/**
 * @param {import("./topic.js").Topic} topic
 * @param {AbortSignal} signal
 * @param {() => unknown} onChange
 */
export function settingsTab({ name, operations }, signal, onChange) {
  const url = path`/v1/topics/${name}/configs`;

  /** @type {Save} */
  async function save(config, value) {
    const configs = { [config.name]: value };
    // Someone else may have changed the value since it was shown.
    const [latest] = await Promise.all([api.get(url), api.patch(url, { configs, validate_only: true })]);
    const current = latest.configs.find((/** @type {Config} */ it) => it.name === config.name);
    const message = lossWarning(current, value ?? current.default);
    const title = `Change ${config.name}?`;
    if (message && !(await confirm({ title, message, confirmLabel: "Change setting" }))) return false;
    await api.patch(url, { configs });
    toast(value === null ? `Reset ${config.name}` : `Saved ${config.name}`);
    onChange();
    await view.refresh();
    return true;
  }

  const list = table({
    label: "Settings",
    columns: columns(operations.includes("alter_configs") ? save : null),
    key: (config) => config.name,
    search: "Search settings",
    state: { limit: 100 },
  });
  const view = liveView({
    signal,
    load: (signal) => api.get(url, { signal }),
    render: (/** @type {{configs: Config[]}} */ { configs }) => list.update(configs.sort((a, b) => rank(a) - rank(b))),
  });
  return view.element;
}
