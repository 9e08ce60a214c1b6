// How the broker's messages, a move's brokers and a disk are shown.

import { icon } from "../../components/icon.js";
import { badge, meter } from "../../components/layout.js";
import { h, loadStyles } from "../../lib/dom.js";
import { formatBytes, MISSING } from "../../lib/format.js";

await loadStyles(new URL("cluster.css", import.meta.url));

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

/** @param {{disk: import("./types.js").Disk | null}} broker */
export function diskUsage({ disk }) {
  if (!disk) return MISSING;
  const used = 1 - disk.free_bytes / disk.total_bytes;
  const text = `${formatBytes(disk.free_bytes)} free of ${formatBytes(disk.total_bytes)}`;
  const bar = meter(used, "Disk space in use", used > 0.9 ? "warning" : undefined);
  return h("div", { class: "labeled-meter small" }, text, bar);
}
