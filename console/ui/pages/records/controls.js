// The controls for the start position and the partition.

import { input, select } from "../../components/form.js";
import { segmented } from "../../components/tabs.js";
import { h } from "../../lib/dom.js";
import { formatTimestamp, LOCAL_ZONE } from "../../lib/format.js";

/** @typedef {import("./selection.js").Selection} Selection */

/** @type {{value: import("./selection.js").Mode, label: string}[]} */
const MODES = [
  { value: "newest", label: "Newest" },
  { value: "oldest", label: "Oldest" },
  { value: "offset", label: "Offset" },
  { value: "time", label: "Time" },
  { value: "live", label: "Live" },
];

/**
 * @param {number} count
 * @param {string} none The label of the empty choice.
 * @param {number | null} value
 */
export function partitionSelect(count, none, value) {
  const partitions = Array.from({ length: count }, (_, index) => index);
  if (value !== null && value >= count) partitions.push(value);
  const options = partitions.map((index) => ({ value: index, label: `Partition ${index}` }));
  return select([{ value: "", label: none }, ...options], { value: value ?? "" });
}

/**
 * @param {Selection} selection
 * @param {number} partitionCount
 * @param {(changes: Partial<Selection>) => void} onChange
 */
export function positionControls(selection, partitionCount, onChange) {
  const offset = input({ "aria-label": "From offset", class: "offset-input", value: selection.offset });
  Object.assign(offset, { inputMode: "numeric", pattern: "\\d{1,15}", required: true, title: "A whole number" });
  offset.addEventListener("change", () => offset.reportValidity() && onChange({ offset: Number(offset.value) }));
  const local = formatTimestamp(selection.time).replace(" ", "T");
  const step = selection.time % 1000 === 0 ? 1 : 0.001;
  const time = input({ type: "datetime-local", "aria-label": "From time", step, value: local });
  time.addEventListener("change", () => {
    const ms = new Date(time.value).getTime();
    if (!Number.isNaN(ms)) onChange({ time: Math.max(ms, 0) });
  });
  const zone = h("span", { class: "muted small" }, LOCAL_ZONE);
  const partition = partitionSelect(partitionCount, "All partitions", selection.partition);
  partition.ariaLabel = "Partition";
  partition.addEventListener("change", () => onChange({ partition: partition.value ? Number(partition.value) : null }));

  /** @param {Selection["mode"]} mode */
  function showInputs(mode) {
    offset.hidden = mode !== "offset";
    time.hidden = mode !== "time";
    zone.hidden = time.hidden;
  }
  showInputs(selection.mode);
  const modes = segmented({
    label: "Start position",
    options: MODES,
    value: selection.mode,
    onChange(mode) {
      showInputs(mode);
      onChange({ mode });
    },
  });
  return h("div", { class: "row position-controls" }, modes, offset, time, zone, partition);
}
