// Tiles and charts of client traffic. A sum that lacks a broker is always shown as such.

import { seriesColor, sparkline, timeChart } from "../../components/chart.js";
import { card, stat } from "../../components/layout.js";
import { h } from "../../lib/dom.js";
import { formatByteRate, formatCompact, formatRate } from "../../lib/format.js";
import { lastHour } from "../groups/lag-chart.js";

/** @typedef {Record<`${"bytes" | "records"}_${"in" | "out"}`, number>} Rates */
/** @typedef {{timestamp: number, total: Rates | null, partial: Rates | null, missing_brokers: number[]}} Sample */
/** @typedef {{interval_ms: number, samples: Sample[]}} History */

const DIRECTIONS = /** @type {const} */ ([
  { id: "in", name: "Produced" },
  { id: "out", name: "Consumed" },
]);

const SPARKLINE_SAMPLES = 30;

/** @param {History} history */
export function trafficTiles({ samples }) {
  const last = samples.at(-1);
  const rates = last?.total ?? last?.partial;
  return DIRECTIONS.map(({ id, name }, index) => {
    if (!rates) return stat({ label: name, value: null, hint: "Measuring…" });
    const bound = last?.total ? "" : "≥ ";
    const recent = samples.slice(-SPARKLINE_SAMPLES).map((it) => it.total?.[`bytes_${id}`] ?? null);
    return stat({
      label: name,
      value: bound + formatByteRate(rates[`bytes_${id}`]),
      hint: `${bound}${formatCompact(rates[`records_${id}`])} records/s`,
      chart: recent.filter(Boolean).length > 2 && sparkline(recent, { width: 64, color: seriesColor(index) }),
    });
  });
}

/**
 * @param {History} history
 * @param {"bytes" | "records"} unit
 */
function series({ samples }, unit) {
  /** @type {("total" | "partial")[]} */
  const sums = ["total", "partial"];
  const shown = sums.filter((sum) => samples.some((sample) => sample[sum]));
  return shown.flatMap((sum) =>
    DIRECTIONS.map(({ id, name }, index) => ({
      name: sum === "total" ? name : `${name}, some brokers`,
      color: sum === "total" ? seriesColor(index) : `color-mix(in srgb, ${seriesColor(index)} 60%, var(--surface))`,
      /** @type {import("../../components/chart.js").Point[]} */
      points: samples.map((sample) => [sample.timestamp, sample[sum]?.[`${unit}_${id}`] ?? null]),
    })),
  );
}

export function trafficCharts() {
  const empty = "The first sample is due within 10 seconds";
  const bytes = timeChart({ label: "Bytes per second", kind: "area", height: 180, format: formatByteRate, empty });
  const records = timeChart({ label: "Records per second", kind: "area", height: 180, format: formatRate, empty });
  const note = h("p", { class: "muted small" });
  const element = h(
    "div",
    { class: "columns" },
    card({ title: "Throughput", description: "Bytes per second, over the last hour" }, bytes.element),
    card({ title: "Records", description: "Records per second, over the last hour" }, records.element),
  );

  /** @param {History} history */
  function update(history) {
    const { samples } = history;
    const range = samples.length > 0 ? lastHour(samples[0].timestamp, samples[samples.length - 1].timestamp) : {};
    bytes.update(series(history, "bytes"), range);
    records.update(series(history, "records"), range);
    const missing = [...new Set(samples.flatMap((it) => it.missing_brokers))].sort((a, b) => a - b);
    const brokers = `${missing.length > 1 ? "brokers" : "broker"} ${missing.join(", ")}`;
    note.textContent = `Some samples of ${brokers} are missing. Pale lines show the sum of the other brokers.`;
    return [element, missing.length > 0 && note];
  }

  return { update };
}
