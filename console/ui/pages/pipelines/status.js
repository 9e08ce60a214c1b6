// What the list and the pipeline's page both show.

import { badge } from "../../components/layout.js";
import { h } from "../../lib/dom.js";
import { MISSING } from "../../lib/format.js";
import { href } from "../../lib/router.js";

/** @typedef {import("./types.js").Summary} Summary */

/** @type {Record<Summary["state"], [string, import("../../components/layout.js").Tone]>} */
const STATES = {
  running: ["Running", "success"],
  paused: ["Paused", "neutral"],
  stopped: ["Stopped", "danger"],
  invalid: ["Invalid", "danger"],
};

/** @param {Summary} pipeline */
export function stateBadges({ state, reason, is_stalled, is_partial, tasks, reported_tasks }) {
  const [label, tone] = STATES[state];
  return [
    badge(is_stalled ? "Stalled" : label, reason === null ? tone : "danger", reason ?? undefined),
    is_partial && badge("Partial data", "warning", `${reported_tasks} of ${tasks} tasks are reported`),
  ];
}

/** @param {string | null} topic */
export function topicLink(topic) {
  return topic === null ? MISSING : h("a", { href: href(["topics", topic]) }, topic);
}

/**
 * How far the watermark is behind the broker's clock.
 * @param {Summary} pipeline
 * @param {number} now
 */
export function watermarkDelay({ watermark }, now) {
  return watermark === null ? null : Math.max(now - Number(watermark), 0);
}

/** @param {string} name */
export function quoteIdentifier(name) {
  return `\`${name.replaceAll("`", "``")}\``;
}
