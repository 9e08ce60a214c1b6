// Draws the chart of a result: bars or lines, over times or categories. Open windows are marked.

import { seriesColor } from "../../components/chart.js";
import { timeTicks, valueTicks } from "../../components/scale.js";
import { h, replace, svg } from "../../lib/dom.js";
import { formatCompact, formatUtc } from "../../lib/format.js";

/** @typedef {import("./chart-data.js").ChartData} ChartData */
/** @typedef {import("./chart-data.js").Slot} Slot */
/** @typedef {{kind: string, isTime: boolean, isDate: boolean, end: number, isLive: boolean}} Shape */
/** @typedef {{centers: number[], band: number, labels: {at: number, label: string}[]}} Axis */

const MARGIN = { top: 22, right: 12, bottom: 24 };
/** A live chart that has just started leaves room for the windows to come. */
const WINDOWS_MIN = 12;
const BAR_WIDTH_MAX = 96;

/** @type {(slots: Slot[], left: number, right: number, shape: Shape) => Axis} */
function timeAxis(slots, left, right, { end, isLive, isDate }) {
  const times = slots.map(({ key }) => Number(key));
  const spacing = times.reduce((least, time, index) => Math.min(least, time - times[index - 1] || least), Infinity);
  const least = Math.min(spacing, slots[0].end - times[0] || Infinity);
  const step = Number.isFinite(least) && least > 0 ? least : 10_000;
  // A window extends from its start; any other value is centered on its time.
  const shift = end >= 0 ? step / 2 : 0;
  const from = times[0] + shift - step / 2;
  const steps = isLive && end >= 0 ? WINDOWS_MIN : 1;
  const to = Math.max(times[times.length - 1] + shift + step / 2, from + steps * step);
  const x = (/** @type {number} */ time) => left + ((time - from) / (to - from)) * (right - left);
  const ticks = timeTicks(from, to, Math.max(2, Math.floor((right - left) / 90)), { isUtc: true, isDate });
  const labels = ticks.map(({ time, label }) => ({ at: x(time), label }));
  return {
    centers: times.map((time) => x(time + shift)),
    band: x(from + step) - left,
    labels: labels.filter(({ at, label }) => at + label.length * 3.2 < right + MARGIN.right),
  };
}

/** @type {(slots: Slot[], left: number, right: number) => Axis} */
function categoryAxis(slots, left, right) {
  const band = (right - left) / slots.length;
  const centers = slots.map((_, index) => left + (index + 0.5) * band);
  const every = Math.ceil(40 / band);
  const chars = Math.floor((band * every) / 6.5);
  const labels = slots.map(({ key }, index) => {
    const text = String(key);
    return { at: centers[index], label: text.length > chars ? `${text.slice(0, chars - 1)}…` : text };
  });
  return { centers, band, labels: labels.filter((_, index) => index % every === 0) };
}

/**
 * For each series, the bottom and top of its mark. Negative values stack downwards.
 * @param {Slot} slot
 * @param {boolean} isStacked
 */
function extents({ cells }, isStacked) {
  const totals = [0, 0];
  return cells.map((cell) => {
    if (!cell) return null;
    const side = Number(cell.value < 0);
    const base = isStacked ? totals[side] : 0;
    totals[side] += cell.value;
    return [base, base + cell.value];
  });
}

/**
 * @param {ChartData} data
 * @param {string} kind
 * @param {Axis} axis
 * @param {(value: number) => number} y
 */
function drawSeries({ names, slots }, kind, { centers, band }, y) {
  const spans = slots.map((slot) => extents(slot, kind === "stack"));
  const lanes = kind === "bar" ? names.length : 1;
  const width = Math.max(Math.min((band * 0.8) / lanes, BAR_WIDTH_MAX), 1);
  return names.map((_, series) => {
    const marks = slots.flatMap(({ isOpen }, index) => {
      const span = spans[index][series];
      return span ? [{ isOpen, x: centers[index], base: y(span[0]).toFixed(1), top: y(span[1]).toFixed(1) }] : [];
    });
    const [closed, open] = [marks.filter((it) => !it.isOpen), marks.filter((it) => it.isOpen)];
    const shift = ((series % lanes) - lanes / 2) * width;
    /** @type {(name: string, points: typeof marks, segment: (mark: typeof marks[0], index: number) => string) => Element} */
    const path = (name, points, segment) => svg("path", { class: name, d: points.map(segment).join("") });
    /** @type {Parameters<typeof path>[2][]} */
    const [bar, line, dot] = [
      ({ x, base, top }) => `M${(x + shift).toFixed(1)} ${base}V${top}h${width.toFixed(1)}V${base}Z`,
      ({ x, top }, index) => `${index === 0 ? "M" : "L"}${x.toFixed(1)} ${top}`,
      ({ x, top }) => `M${x.toFixed(1)} ${top}h0`,
    ];
    const paths =
      kind === "line"
        ? [
            path("chart-line", closed, line),
            path("chart-line sql-open", [...closed.slice(-1), ...open], line),
            path("chart-dots", marks.length <= 60 ? marks : open, dot),
          ]
        : [path("chart-bar", closed, bar), path("chart-bar sql-open", open, bar)];
    return svg("g", { style: { color: seriesColor(series) } }, paths);
  });
}

/** @type {(time: number, isDate: boolean) => string} */
function timeLabel(time, isDate) {
  return isDate ? formatUtc(time).split(" ")[0] : `${formatUtc(time).replace(/\.000$/, "")} UTC`;
}

/** @param {number} index */
function swatch(index) {
  return h("span", { class: "swatch", style: { background: seriesColor(index) } });
}

/**
 * The pointer and the arrow keys show the values at a position.
 * @param {number} height In pixels.
 */
export function resultChart(height) {
  const canvas = svg("svg", { height, role: "img", "aria-label": "Chart of the result", tabindex: 0 });
  const cursor = svg("rect", { class: "sql-cursor", y: MARGIN.top, height: height - MARGIN.top - MARGIN.bottom });
  const tooltip = h("div", { class: "chart-tooltip", role: "tooltip", hidden: true });
  const legend = h("div", { class: "chart-legend" });
  const element = h("div", { class: "chart" }, canvas, tooltip, legend);
  const bottom = height - MARGIN.bottom;
  /** @type {ChartData} */
  let data = { names: [], slots: [], isCombined: false, notes: [], warnings: [] };
  /** @type {Shape} */
  let shape = { kind: "bar", isTime: false, isDate: false, end: -1, isLive: false };
  /** @type {Axis} */
  let axis = { centers: [], band: 0, labels: [] };
  /** @type {Slot["key"] | undefined} */
  let hovered;

  function draw() {
    const { slots } = data;
    const width = element.clientWidth;
    if (width === 0) return;
    const values = slots.flatMap((slot) => extents(slot, shape.kind === "stack").map((span) => span?.[1] ?? 0));
    if (values.length === 0) {
      tooltip.hidden = true;
      return replace(canvas, svg("text", { x: width / 2, y: height / 2, "text-anchor": "middle" }, "Nothing to plot"));
    }
    const [low, high] = [Math.min, Math.max].map((pick) => values.reduce((a, b) => pick(a, b), 0));
    const ticks = valueTicks(low, high, { integer: values.every(Number.isInteger) });
    const [left, right] = [14 + 6.5 * Math.max(...ticks.map((it) => formatCompact(it).length)), width - MARGIN.right];
    const range = ticks[ticks.length - 1] - ticks[0];
    const y = (/** @type {number} */ value) => bottom - ((value - ticks[0]) / range) * (bottom - MARGIN.top);
    axis = shape.isTime ? timeAxis(slots, left, right, shape) : categoryAxis(slots, left, right);
    const open = axis.centers.filter((_, index) => slots[index].isOpen);
    const [from, to] = [open[0] - axis.band / 2, open[open.length - 1] + axis.band / 2];
    replace(
      canvas,
      open.length > 0 && [
        svg("rect", { class: "sql-window", x: from, width: to - from, y: MARGIN.top, height: bottom - MARGIN.top }),
        svg("text", { x: Math.max(to, 90), y: MARGIN.top - 7, "text-anchor": "end" }, "open window"),
      ],
      ticks.map((tick) => [
        svg("line", { class: "chart-grid", x1: left, x2: right, y1: y(tick), y2: y(tick) }),
        svg("text", { x: left - 8, y: y(tick) + 4, "text-anchor": "end" }, formatCompact(tick)),
      ]),
      axis.labels.map(({ at, label }) => svg("text", { x: at, y: height - 6, "text-anchor": "middle" }, label)),
      cursor,
      drawSeries(data, shape.kind, axis, y),
    );
    hover(hoveredIndex());
  }

  const hoveredIndex = () => data.slots.findIndex(({ key }) => key === hovered);

  /** @param {number} index */
  function hover(index) {
    const [slot, x, band] = [data.slots[index], axis.centers[index], Math.max(axis.band, 2)];
    hovered = slot?.key;
    tooltip.hidden = !slot;
    cursor.setAttribute("width", String(slot ? band : 0));
    if (!slot) return;
    cursor.setAttribute("x", String(x - band / 2));
    const title = shape.isTime ? timeLabel(Number(slot.key), shape.isDate) : `${slot.key}`.slice(0, 100);
    const lines = slot.cells.map(
      (cell, at) =>
        cell && h("div", null, swatch(at), h("span", null, data.names[at].slice(0, 100)), h("strong", null, cell.text)),
    );
    replace(tooltip, h("small", null, title, slot.isOpen && " · open"), lines);
    const gap = Math.min(band, BAR_WIDTH_MAX) / 2 + 8;
    tooltip.style.left = `${x > element.clientWidth / 2 ? Math.max(0, x - gap - tooltip.offsetWidth) : x + gap}px`;
  }

  canvas.addEventListener("pointermove", (event) => {
    const pointer = event.clientX - canvas.getBoundingClientRect().left;
    const distances = axis.centers.map((center) => Math.abs(center - pointer));
    hover(distances.indexOf(Math.min(...distances)));
  });
  canvas.addEventListener("keydown", (event) => {
    const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (!step) return;
    event.preventDefault();
    const [index, count] = [hoveredIndex(), data.slots.length];
    hover(((index < 0 && step < 0 ? 0 : index) + step + count) % count);
  });
  for (const type of ["pointerleave", "blur"]) canvas.addEventListener(type, () => hover(-1));
  new ResizeObserver(draw).observe(canvas);

  /**
   * @param {ChartData} latest
   * @param {Shape} latestShape
   */
  function update(latest, latestShape) {
    [data, shape] = [latest, latestShape];
    const entries = data.names.map((name, index) => h("span", null, swatch(index), name.slice(0, 100)));
    replace(legend, entries, data.notes.length > 0 && h("p", { class: "sql-chart-notes" }, data.notes.join(" ")));
    draw();
  }

  return { element, update };
}
