// A topic config as the API describes it: what a value means, and whether a change can delete records.

import { formatBytes, formatDuration } from "../../lib/format.js";

/**
 * @typedef {object} Config
 * @property {string} name
 * @property {string} value
 * @property {"topic" | "cluster" | "broker" | "default"} source
 * @property {string} default
 * @property {string} type
 * @property {string | null} unit
 * @property {string} valid_values
 * @property {string[]} choices
 * @property {boolean} has_effect
 * @property {string} documentation
 */

const INTEGER = /^[+-]?\d+$/;
const LONG_MAX = 2n ** 63n - 1n;

/**
 * A duration or a size in larger units, or "" for any other value.
 * @param {Config} config
 * @param {string} value
 */
export function meaning({ name, unit }, value) {
  if (!INTEGER.test(value) || (unit !== "ms" && unit !== "bytes")) return "";
  if ((BigInt(value) === -1n && name.includes("retention")) || BigInt(value) === LONG_MAX) return "unlimited";
  if (BigInt(value) < 1000n) return "";
  return unit === "ms" ? formatDuration(Number(value)) : formatBytes(Number(value));
}

/**
 * Says which records the broker would delete after a change to a valid `value`; null if none.
 * @param {Config} config
 * @param {string} value
 */
export function lossWarning(config, value) {
  if (config.name === "cleanup.policy") {
    const adds = (/** @type {string} */ policy) => value.includes(policy) && !config.value.includes(policy);
    const warnings = [
      adds("compact") && "Compaction will permanently delete all but the latest record of each key.",
      adds("delete") && "Records beyond retention.ms or retention.bytes will be deleted permanently.",
    ];
    return warnings.filter(Boolean).join(" ") || null;
  }
  if (config.name !== "retention.ms" && config.name !== "retention.bytes") return null;
  const limit = (/** @type {string} */ text) => (BigInt(text) < 0n ? LONG_MAX : BigInt(text));
  if (INTEGER.test(value) && limit(value) >= limit(config.value)) return null;
  const amount = meaning(config, value) || `${value} ${config.unit}`;
  return config.name === "retention.ms"
    ? `Records older than ${amount} will be deleted permanently.`
    : `The oldest records of each partition above ${amount} will be deleted permanently.`;
}
