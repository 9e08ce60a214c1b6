// The controls that choose what a chart plots.

import { checkbox, select } from "../../components/form.js";
import { h } from "../../lib/dom.js";
import { formatCount } from "../../lib/format.js";
import { ALL_SERIES, COMBINATIONS, KINDS, NO_SERIES, POINT_LIMITS } from "./chart-settings.js";
import { isNumberColumn, isTimeColumn, uniqueNames } from "./columns.js";

/**
 * @param {import("../../lib/sql.js").SqlColumn[]} columns
 * @param {import("./chart-settings.js").Settings} settings
 * @param {boolean} isCombined Whether several rows share a position.
 * @param {(changes: import("./chart-settings.js").Choices) => void} onChange
 */
export function chartControls(columns, settings, isCombined, onChange) {
  const names = uniqueNames(columns);
  /** @type {(label: string, key: string, options: [string, string][], value: unknown) => HTMLElement} */
  const choice = (label, key, options, value) => {
    const all = options.map(([value, label]) => ({ value, label }));
    const control = select(all, { value, "aria-label": label, onchange: () => onChange({ [key]: control.value }) });
    return h("label", null, label, control);
  };
  /** @type {[string, string][]} */
  const named = names.map((name) => [name, name]);
  /** @type {[string, string][]} */
  const limits = POINT_LIMITS.map((count) => [String(count), `${formatCount(count)} times`]);
  const values = [...columns.keys()].filter(
    (index) => index !== settings.x && isNumberColumn(columns[index]) && !isTimeColumn(columns[index]),
  );
  const boxes = values.map((index) => {
    const checked = settings.y.includes(index);
    const y = (checked ? settings.y.filter((it) => it !== index) : [...settings.y, index]).map((it) => names[it]);
    return checkbox(names[index], { checked, disabled: y.length === 0, onchange: () => onChange({ y }) }).element;
  });
  /** @type {[string, string][]} */
  const all = settings.labels.length > 1 ? [[ALL_SERIES, settings.labels.map((it) => names[it]).join(" · ")]] : [];
  const series = settings.series.length > 1 ? ALL_SERIES : (names[settings.series[0]] ?? NO_SERIES);
  return [
    choice("Type", "kind", Object.entries(KINDS), settings.kind),
    choice("X axis", "x", named, names[settings.x]),
    choice("Series", "series", [[NO_SERIES, "None"], ...all, ...named], series),
    settings.isTime && choice("Latest", "points", limits, settings.points),
    isCombined && choice("Combine", "combine", Object.entries(COMBINATIONS), settings.combine),
    boxes.length > 1 && h("div", { class: "row", role: "group", "aria-label": "Values" }, "Values", boxes),
  ];
}
