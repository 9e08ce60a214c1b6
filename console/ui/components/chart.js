// Time-series charts in SVG.

import { h, replace, svg } from "../lib/dom.js";
import { formatByteRate, formatBytes, formatCompact, formatTime } from "../lib/format.js";
import { timeTicks, valueTicks } from "./scale.js";

/** @typedef {[time: number, value: number | null]} Point A null value is a gap. */
/** @typedef {{name: string, points: Point[], color?: string}} Series Its points are in time order. */
/** @typedef {{x: (time: number) => number, y: (value: number) => number}} Scales */
/**
 * @typedef {object} ChartOptions
 * @property {string} label The accessible name.
 * @property {"line" | "area" | "bar"} [kind]
 * @property {number} [height] In pixels.
 * @property {(value: number) => string} [format]
 * @property {number} [gapMs] Points that are further apart are not connected.
 * @property {string} [empty] Shown without data.
 */

const MARGIN = { top: 10, right: 12, bottom: 24 };
const TOOLTIP_ROWS_MAX = 12;

/** @param {number} index */
export function seriesColor(index) {
  return `var(--series-${(index % 8) + 1})`;
}

/**
 * @param {Point} point
 * @returns {point is [number, number]}
 */
function hasValue(point) {
  return Number.isFinite(point[0]) && Number.isFinite(point[1]);
}

/**
 * Draws a line, and the area below it if `isFilled`.
 * @param {Point[]} points
 * @param {Scales} scales
 * @param {boolean} isFilled
 */
function linePaths(points, { x, y }, isFilled, gapMs = Infinity) {
  /** @type {[number, number][][]} */
  const runs = [];
  let previous = null;
  for (const point of points) {
    if (hasValue(point)) {
      if (previous === null || point[0] - previous > gapMs) runs.push([]);
      runs[runs.length - 1].push(point);
    }
    previous = hasValue(point) ? point[0] : null;
  }
  const lines = runs.map((run) => `M${run.map(([at, it]) => `${x(at).toFixed(1)} ${y(it).toFixed(1)}`).join("L")}`);
  const areas = runs.map((run, index) => `${lines[index]}V${y(0)}H${x(run[0][0])}Z`);
  const single = runs.filter((run) => run.length === 1);
  return [
    isFilled && svg("path", { class: "chart-area", d: areas.join("") }),
    svg("path", { class: "chart-line", d: lines.join("") }),
    svg("path", { class: "chart-dots", d: single.map(([[at, it]]) => `M${x(at)} ${y(it)}h0`).join("") }),
  ];
}

/**
 * @param {Point[]} points
 * @param {Scales} scales
 * @param {number} shift From the point to the left edge of its bar, in pixels.
 * @param {number} width
 */
function barPath(points, { x, y }, shift, width) {
  const bars = points.filter(hasValue).map(([at, it]) => `M${x(at) + shift} ${y(0)}V${y(it)}h${width}V${y(0)}Z`);
  return svg("path", { class: "chart-bar", d: bars.join("") });
}

/** @param {string} color */
function swatch(color) {
  return h("span", { class: "swatch", style: { background: color } });
}

/**
 * A chart that follows its container's width. The pointer and the arrow keys show the values at a time.
 * @param {ChartOptions} options
 */
export function timeChart({
  label,
  kind = "line",
  height = 200,
  format = formatCompact,
  gapMs,
  empty = "No data yet",
}) {
  const canvas = svg("svg", { height, role: "img", "aria-label": label, tabindex: 0 });
  const cursor = svg("g");
  const tooltip = h("div", { class: "chart-tooltip", hidden: true });
  const legend = h("div", { class: "chart-legend" });
  const element = h("div", { class: "chart" }, canvas, tooltip, legend);
  /** @type {Required<Series>[]} */
  let series = [];
  /** @type {{from?: number, to?: number}} */
  let range = {};
  /** @type {number[]} */
  let times = [];
  /** @type {Scales} */
  let scales = { x: () => 0, y: () => 0 };
  /** @type {number | null} */
  let hovered = null;

  function draw() {
    const width = element.clientWidth;
    if (width === 0) return;
    const values = series.flatMap(({ points }) => points.filter(hasValue).map(([, value]) => value));
    if (values.length === 0) {
      tooltip.hidden = true;
      return replace(canvas, svg("text", { x: width / 2, y: height / 2, "text-anchor": "middle" }, empty));
    }
    const ticks = valueTicks(
      values.reduce((a, b) => Math.min(a, b), 0),
      values.reduce((a, b) => Math.max(a, b), 0),
      { binary: format === formatBytes || format === formatByteRate, integer: values.every(Number.isInteger) },
    );
    const left = 14 + 6.5 * Math.max(...ticks.map((tick) => format(tick).length));
    const [right, bottom] = [width - MARGIN.right, height - MARGIN.bottom];
    const spacing = times.reduce((least, time, index) => Math.min(least, time - times[index - 1] || least), Infinity);
    const slot = Number.isFinite(spacing) ? spacing : 60_000;
    const padding = kind === "bar" || (times.length === 1 && range.from === undefined) ? slot / 2 : 0;
    const from = (range.from ?? times[0]) - padding;
    const to = Math.max((range.to ?? times[times.length - 1]) + padding, from + 1);
    const [low, high] = [ticks[0], ticks[ticks.length - 1]];
    const x = (/** @type {number} */ time) => left + ((time - from) / (to - from)) * (right - left);
    const y = (/** @type {number} */ value) => bottom - ((value - low) / (high - low)) * (bottom - MARGIN.top);
    scales = { x, y };
    const barWidth = Math.min(Math.max(((x(from + slot) - left) * 0.8) / series.length, 1), 48);
    const valueAxis = ticks.map((tick) => [
      svg("line", { class: "chart-grid", x1: left, x2: right, y1: y(tick), y2: y(tick) }),
      svg("text", { x: left - 8, y: y(tick) + 4, "text-anchor": "end" }, format(tick)),
    ]);
    const timeAxis = timeTicks(from, to, Math.max(2, Math.floor((right - left) / 80)))
      .filter(({ time, label }) => x(time) + label.length * 3.2 < width)
      .map(({ time, label }) => svg("text", { x: x(time), y: height - 6, "text-anchor": "middle" }, label));
    const marks = series.map(({ points, color }, index) => {
      const shift = (index - series.length / 2) * barWidth;
      const paths =
        kind === "bar" ? barPath(points, scales, shift, barWidth) : linePaths(points, scales, kind === "area", gapMs);
      return svg("g", { style: { color } }, paths);
    });
    replace(canvas, valueAxis, timeAxis, marks, cursor);
    hover(hovered);
  }

  /** @param {number | null} time */
  function hover(time) {
    hovered = time;
    const rows = series.flatMap(({ name, color, points }) => {
      const point = time === null ? undefined : points.find(([at]) => at === time);
      return point && hasValue(point) ? [{ name, color, value: point[1] }] : [];
    });
    tooltip.hidden = rows.length === 0;
    if (time === null || rows.length === 0) return replace(cursor);
    const x = scales.x(time);
    replace(
      cursor,
      svg("line", { class: "chart-cursor", x1: x, x2: x, y1: MARGIN.top, y2: height - MARGIN.bottom }),
      kind !== "bar" && rows.map((it) => svg("circle", { cx: x, cy: scales.y(it.value), r: 3.5, fill: it.color })),
    );
    const lines = rows
      .sort((a, b) => b.value - a.value)
      .slice(0, TOOLTIP_ROWS_MAX)
      .map((it) => h("div", null, swatch(it.color), h("span", null, it.name), h("strong", null, format(it.value))));
    replace(tooltip, h("small", null, formatTime(time)), lines);
    tooltip.style.left = `${x > element.clientWidth / 2 ? Math.max(0, x - tooltip.offsetWidth - 12) : x + 12}px`;
  }

  canvas.addEventListener("pointermove", (event) => {
    const pointer = event.clientX - canvas.getBoundingClientRect().left;
    const distance = (/** @type {number} */ time) => Math.abs(scales.x(time) - pointer);
    if (times.length > 0) hover(times.reduce((best, time) => (distance(time) < distance(best) ? time : best)));
  });
  canvas.addEventListener("keydown", (event) => {
    const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (!step) return;
    event.preventDefault();
    hover(times.at(hovered === null ? -1 : (times.indexOf(hovered) + step) % times.length) ?? null);
  });
  for (const type of ["pointerleave", "blur"]) canvas.addEventListener(type, () => hover(null));
  new ResizeObserver(draw).observe(canvas);

  /**
   * Shows new data, and returns the chart's element.
   * @param {Series[]} latest
   * @param {{from?: number, to?: number}} [timeRange] By default that of the data.
   */
  function update(latest, timeRange = {}) {
    range = timeRange;
    const { from = -Infinity, to = Infinity } = range;
    series = latest.map(({ name, points, color }, index) => ({
      name,
      color: color ?? seriesColor(index),
      points: points.filter(([time]) => time >= from && time <= to),
    }));
    times = [...new Set(series.flatMap(({ points }) => points.filter(hasValue).map(([time]) => time)))];
    times.sort((a, b) => a - b);
    replace(legend, series.length > 1 && series.map(({ name, color }) => h("span", null, swatch(color), name)));
    draw();
    return element;
  }

  return { element, update };
}

/**
 * A small chart without axes, for a tile or a table cell.
 * @param {(number | null)[]} samples Leading nulls are dropped, so that a short history fills the width.
 */
export function sparkline(samples, { width = 96, height = 24, color = seriesColor(0) } = {}) {
  const values = samples.slice(samples.findIndex((sample) => sample !== null));
  const high = values.reduce((/** @type {number} */ most, value) => Math.max(most, value ?? 0), 0) || 1;
  /** @type {Scales} */
  const scales = {
    x: (index) => 2 + (index / Math.max(values.length - 1, 1)) * (width - 4),
    y: (value) => height - 2 - (value / high) * (height - 4),
  };
  const paths = linePaths([...values.entries()], scales, true);
  const box = { width, height, viewBox: `0 0 ${width} ${height}`, preserveAspectRatio: "none" };
  return svg("svg", { class: "sparkline", ...box, style: { color }, "aria-hidden": true }, paths);
}
