// How the broker's messages, a move's brokers, and a broker's status and disk are shown.

import { icon } from "../../components/icon.js";
import { badge, meter } from "../../components/layout.js";
import { h, loadStyles } from "../../lib/dom.js";
import { formatBytes, formatCount, formatTime, MISSING, plural } from "../../lib/format.js";

await loadStyles(new URL("cluster.css", import.meta.url));

/** @typedef {import("./types.js").Broker} Broker */

/**
 * Shows a message of the broker as a sentence, and what is between backquotes as code.
 * @param {string} text
 */
export function sentence(text) {
  const capitalized = text.replace(/^[a-z]+ /, (word) => word.charAt(0).toUpperCase() + word.slice(1));
  const parts = (/[.!?]$|^$/.test(text) ? capitalized : `${capitalized}.`).split("`");
  return parts.map((part, index) => (index % 2 === 1 ? h("code", null, part) : part));
}

/**
 * The brokers of a partition before and after a move. Those that lose or gain a replica are colored.
 * @param {import("./types.js").Move} move
 */
export function replicaChange({ from, to }) {
  const before = from.map((id) => (to.includes(id) ? badge(id) : badge(id, "danger", "Removed")));
  const after = to.map((id) => (from.includes(id) ? badge(id) : badge(id, "success", "Added")));
  const label = `From ${from.join(", ")} to ${to.join(", ")}`;
  return h("span", { class: "replica-change", role: "img", "aria-label": label }, before, icon("arrow"), after);
}

/** @param {Broker} broker */
function modeProgress({ id, mode, replicas, initial_replicas, transferable_leaders }) {
  if (mode === "maintenance" && transferable_leaders > 0) {
    return h("div", { class: "muted small" }, `${plural(transferable_leaders, "leader")} to transfer`);
  }
  if (mode !== "decommissioning") return null;
  const total = Math.max(initial_replicas ?? 0, replicas);
  const text = `${formatCount(total - replicas)} of ${plural(total, "replica")} moved`;
  const bar = meter(total > 0 ? 1 - replicas / total : 1, `Decommission of broker ${id}`);
  return h("div", { class: "labeled-meter small" }, text, bar);
}

/** @param {Broker} broker */
export function statusCell(broker) {
  const { alive, mode, mode_since, quorum_role } = broker;
  const since = mode_since === null ? undefined : `Since ${formatTime(mode_since)}`;
  const badges = [
    alive ? badge("Up", "success") : badge("Down", "danger"),
    mode === "maintenance" && badge("In maintenance", "warning", since),
    mode === "decommissioning" && badge("Decommissioning", "warning", since),
    quorum_role === "leader" && badge("Controller", "info", "The leader of the metadata"),
  ];
  return h("div", { class: "broker-state" }, h("div", { class: "row" }, badges), modeProgress(broker));
}

/** @param {Broker} broker */
export function diskUsage({ disk }) {
  if (!disk) return MISSING;
  const used = 1 - disk.free_bytes / disk.total_bytes;
  const text = `${formatBytes(disk.free_bytes)} free of ${formatBytes(disk.total_bytes)}`;
  const bar = meter(used, "Disk space in use", used > 0.9 ? "warning" : undefined);
  return h("div", { class: "labeled-meter small" }, text, bar);
}
