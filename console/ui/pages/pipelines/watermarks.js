// The watermark of each source partition on a time axis, with the window that waits for them.

import { alert, card } from "../../components/layout.js";
import { timeTicks } from "../../components/scale.js";
import { h, replace } from "../../lib/dom.js";
import { formatDuration, formatTime, plural } from "../../lib/format.js";
import { diagnose, formatWindow } from "./diagnosis.js";

/** @typedef {import("./types.js").Task & {stage: import("./types.js").Stage}} Row */
/** @typedef {import("./types.js").EventTime} EventTime */
/** @typedef {(time: number) => number} Scale Gives a percentage of the axis. */

/** With more partitions, those with the lowest watermarks are shown. The table of tasks has all. */
const ROWS_MAX = 16;

export function watermarkView() {
  const [sentence, chart] = [h("div"), h("div")];
  const description = "A window closes when every partition's watermark has passed its end and its grace period.";
  const element = card({ title: "Watermarks", description }, sentence, chart);
  let shown = "";
  return {
    /** @param {import("./types.js").Pipeline} pipeline */
    update(pipeline) {
      if (!pipeline.event_time) return null;
      const { tone, finding, remedy } = diagnose(pipeline, pipeline.event_time);
      if (shown !== finding + remedy) replace(sentence, alert(tone, h("strong", null, finding), " ", remedy));
      shown = finding + remedy;
      const stages = pipeline.stages.filter((stage) => stage.source?.is_watermark_awaited);
      const rows = stages.flatMap((stage) => stage.partitions.map((task) => ({ ...task, stage })));
      replace(chart, timeline(rows, pipeline.event_time, tone === "warning"));
      return element;
    },
  };
}

/** @param {Row} row */
function rank({ progress }) {
  if (!progress) return -Number.MAX_VALUE;
  return progress.has_ended ? Number.MAX_VALUE : Number(progress.watermark ?? -1e300);
}

/**
 * @param {Row[]} all
 * @param {EventTime} eventTime
 * @param {boolean} marksLowest
 */
function timeline(all, { held_by, highest_watermark, next_window }, marksLowest) {
  const rows = all.length > ROWS_MAX ? [...all].sort((a, b) => rank(a) - rank(b)).slice(0, ROWS_MAX) : all;
  const times = [...rows.map((row) => row.progress?.watermark), highest_watermark, ...Object.values(next_window ?? {})]
    .filter((time) => time !== null && time !== undefined)
    .map(Number);
  if (times.length === 0) return null;
  const [low, high] = [Math.min(...times), Math.max(...times)];
  const margin = Math.max((high - low) * 0.08, 1000);
  /** @type {Scale} */
  const x = (time) => ((time - low + margin) / (high - low + 2 * margin)) * 100;
  const ticks = timeTicks(low - margin, high + margin, 6).map(({ time, label }) =>
    h("div", { class: "watermark-tick", style: { left: `${x(time)}%` } }, h("span", null, label)),
  );
  const isLowest = (/** @type {Row} */ row) => row.stage.name === held_by?.stage && row.partition === held_by.partition;
  const list = rows.map((row) => partitionRow(row, x, highest_watermark, marksLowest && isLowest(row)));
  return h(
    "div",
    { class: "watermarks" },
    h(
      "div",
      { class: "watermark-chart" },
      h("div", { class: "watermark-axis", "aria-hidden": true }, ticks, next_window && windowMarks(next_window, x)),
      h("ul", { "aria-label": "Watermarks by partition" }, list),
    ),
    h(
      "div",
      { class: "watermark-legend muted small" },
      next_window && h("span", { class: "window" }, `Earliest open window, ${formatWindow(next_window)}`),
      next_window && h("span", { class: "closes" }, `Closes at ${formatTime(next_window.closes_at)}`),
      all.length > rows.length && h("span", null, `The lowest ${rows.length} of ${plural(all.length, "partition")}`),
    ),
  );
}

/**
 * @param {NonNullable<EventTime["next_window"]>} window
 * @param {Scale} x
 */
function windowMarks({ start, end, closes_at }, x) {
  return [
    h("div", { class: "watermark-window", style: { left: `${x(start)}%`, width: `${x(end) - x(start)}%` } }),
    h("div", { class: "watermark-closes", style: { left: `${x(closes_at)}%` } }),
  ];
}

/**
 * @param {Row} row
 * @param {Scale} x
 * @param {number | null} highest
 * @param {boolean} isLowest
 */
function partitionRow({ stage, partition, progress }, x, highest, isLowest) {
  const watermark = progress?.watermark ?? null;
  const behind = watermark === null || highest === null ? 0 : highest - watermark;
  const width = watermark === null ? (progress?.has_ended ? 100 : 0) : x(watermark);
  const absence = progress ? (progress.has_ended ? "Input ended" : "No watermark") : "Not reported";
  return h(
    "li",
    { class: isLowest ? "warning" : null },
    h("span", { class: "watermark-name" }, h("span", { class: "truncate" }, stage.topic), ` / ${partition}`),
    h("span", { class: "watermark-track" }, h("span", { style: { width: `${width}%` } })),
    h(
      "span",
      { class: "watermark-value" },
      watermark === null ? absence : formatTime(watermark),
      behind > 0 && h("span", { class: "muted" }, ` −${formatDuration(behind)}`),
    ),
  );
}
