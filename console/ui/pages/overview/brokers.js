// The table of brokers.

import { badge } from "../../components/layout.js";
import { table } from "../../components/table.js";
import { h } from "../../lib/dom.js";
import { formatAgo } from "../../lib/format.js";
import { diskUsage } from "../cluster/labels.js";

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

export function brokerTable() {
  /** @type {import("../../components/table.js").Column<Broker>[]} */
  const columns = [
    { id: "id", label: "Id" },
    { id: "alive", label: "Status", render: statusCell },
    { id: "addresses", label: "Address", render: addressCell },
    { id: "leaders", label: "Leaders", numeric: true, title: "Including internal topics" },
    { id: "replicas", label: "Replicas", numeric: true, title: "Including internal topics" },
    { id: "disk", label: "Disk", value: ({ disk }) => disk?.free_bytes, render: diskUsage },
    { id: "version", label: "Version" },
    { id: "started_at", label: "Started", class: "nowrap", render: ({ started_at }) => formatAgo(started_at) },
  ];
  return table({ label: "Brokers", columns, key: ({ id }) => id });
}
