// A chart of the lag of groups: the brokers' samples, and between them the values that the page has polled.

import { seriesColor, timeChart } from "../../components/chart.js";

/** @typedef {import("../../components/chart.js").Point} Point */

const HOUR_MS = 3_600_000;
const SPAN_MIN_MS = 10_000;

/**
 * The time axis for samples from `first` to `last`: as long as they reach back, up to an hour.
 * @param {number} first
 * @param {number} last
 */
export function lastHour(first, last) {
  return { from: Math.max(last - HOUR_MS, Math.min(first, last - SPAN_MIN_MS)), to: last };
}

/** @param {{kind?: "line" | "area", empty: string}} options */
export function lagChart(options) {
  const chart = timeChart({ label: "Lag in records", ...options });
  /** @type {Map<string, Point[]>} */
  let polled = new Map();

  /** @param {{name: string, samples: import("./labels.js").GroupLag["samples"]}[]} groups */
  function update(groups) {
    if (groups.length === 0) return chart.update([]);
    // The current values share one time, so that the tooltip shows them together.
    const now = Math.max(...groups.map(({ samples }) => samples.at(-1)?.timestamp ?? 0));
    const previous = polled;
    polled = new Map();
    const series = groups.map(({ name, samples }, index) => {
      /** @type {Point[]} */
      const stored = samples.map(({ timestamp, lag }) => [timestamp, lag === null ? null : Number(lag)]);
      const recent = (previous.get(name) ?? []).filter(([time]) => time > now - HOUR_MS);
      recent.push([now, stored.pop()?.[1] ?? null]);
      polled.set(name, recent);
      return { name, color: seriesColor(index), points: [...stored, ...recent].sort(([a], [b]) => a - b) };
    });
    return chart.update(series, lastHour(Math.min(...series.map(({ points }) => points[0][0])), now));
  }

  return { element: chart.element, update };
}
