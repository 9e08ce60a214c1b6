// The table of brokers.

import { badge, meter } from "../../components/layout.js";
import { table } from "../../components/table.js";
import { h } from "../../lib/dom.js";
import { formatAgo, formatBytes, MISSING } from "../../lib/format.js";

/**
 * @typedef {object} Broker
 * @property {number} id
 * @property {string[]} addresses
 * @property {string | null} rack
 * @property {boolean} alive
 * @property {boolean} controller
 * @property {number} leaders
 * @property {number} replicas
 * @property {string | null} version
 * @property {number | null} started_at
 * @property {{total_bytes: number, free_bytes: number} | null} disk
 */

/** @param {Broker} broker */
function statusCell({ alive, controller }) {
  const leader = controller && badge("Controller", "info", "The leader of the metadata");
  return h("div", { class: "row broker-status" }, alive ? badge("Up", "success") : badge("Down", "danger"), leader);
}

/** @param {Broker} broker */
function addressCell({ addresses, rack }) {
  const lines = addresses.map((address) => h("div", { class: "mono" }, address));
  return [lines, rack !== null && h("div", { class: "muted small" }, `Rack ${rack}`)];
}

/** @param {Broker} broker */
function diskCell({ disk }) {
  if (!disk) return MISSING;
  const used = 1 - disk.free_bytes / disk.total_bytes;
  const text = `${formatBytes(disk.free_bytes)} free of ${formatBytes(disk.total_bytes)}`;
  const bar = meter(used, "Disk space in use", used > 0.9 ? "warning" : undefined);
  return h("div", { class: "broker-disk small" }, text, bar);
}

export function brokerTable() {
  /** @type {import("../../components/table.js").Column<Broker>[]} */
  const columns = [
    { id: "id", label: "Id" },
    { id: "alive", label: "Status", render: statusCell },
    { id: "addresses", label: "Address", render: addressCell },
    { id: "leaders", label: "Leaders", numeric: true, title: "Including internal topics" },
    { id: "replicas", label: "Replicas", numeric: true, title: "Including internal topics" },
    { id: "disk", label: "Disk", value: ({ disk }) => disk?.free_bytes, render: diskCell },
    { id: "version", label: "Version" },
    { id: "started_at", label: "Started", class: "nowrap", render: ({ started_at }) => formatAgo(started_at) },
  ];
  return table({ label: "Brokers", columns, key: ({ id }) => id });
}
