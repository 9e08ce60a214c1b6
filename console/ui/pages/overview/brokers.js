// The table of brokers.

import { table } from "../../components/table.js";
import { h } from "../../lib/dom.js";
import { formatAgo } from "../../lib/format.js";
import { diskUsage, statusCell } from "../cluster/labels.js";

/** @typedef {import("../cluster/types.js").Broker} Broker */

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
