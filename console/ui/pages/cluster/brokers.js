// The brokers with their modes, loads and actions.

import { menuButton } from "../../components/menu.js";
import { table } from "../../components/table.js";
import { h } from "../../lib/dom.js";
import { formatBytes } from "../../lib/format.js";
import { can } from "../../lib/session.js";
import { cancelDecommission, decommission, endMaintenance, startMaintenance } from "./changes.js";
import { diskUsage, statusCell } from "./labels.js";
import { openRestartCheck } from "./restart.js";

/** @typedef {import("./types.js").Broker} Broker */

/** @param {Broker} broker */
function nameCell({ id, addresses, rack }) {
  const location = rack !== null && h("span", { class: "muted small" }, `Rack ${rack}`);
  return [
    h("div", { class: "row broker-name" }, h("strong", null, `Broker ${id}`), location),
    h("div", { class: "muted small broker-address", title: addresses.join("\n") }, addresses[0]),
  ];
}

/** @type {(broker: Broker, onDone: () => unknown) => HTMLElement} */
function actionsCell({ id, mode }, onDone) {
  /** @type {(label: string, open: import("./changes.js").BrokerChange) => import("../../components/menu.js").MenuItem} */
  const item = (label, open) => ({ label, onSelect: () => open(id, onDone) });
  const items = [item("Check restart", openRestartCheck)];
  if (can("alter")) {
    if (mode === "active") items.push(item("Start maintenance", startMaintenance));
    if (mode === "maintenance") items.push(item("End maintenance", endMaintenance));
    if (mode === "decommissioning") items.push(item("Cancel decommission", cancelDecommission));
    else items.push({ ...item("Decommission", decommission), danger: true });
  }
  // The attribute makes the table replace the button when its items change.
  return h("span", { "data-mode": mode }, menuButton("Actions", `Actions of broker ${id}`, items));
}

/** @param {() => unknown} onDone Called after a change. */
export function brokerTable(onDone) {
  /** @type {import("../../components/table.js").Column<Broker>[]} */
  const columns = [
    { id: "id", label: "Broker", render: nameCell },
    { id: "mode", label: "Status", value: ({ alive, mode }) => `${alive} ${mode}`, render: statusCell },
    { id: "leaders", label: "Leaders", numeric: true, title: "Including internal topics" },
    { id: "replicas", label: "Replicas", numeric: true, title: "Including internal topics" },
    { id: "bytes", label: "Size", numeric: true, title: "Of its replicas", render: ({ bytes }) => formatBytes(bytes) },
    { id: "disk", label: "Disk", value: ({ disk }) => disk?.free_bytes, render: diskUsage },
    { id: "actions", label: "", class: "actions", keepControls: true, render: (broker) => actionsCell(broker, onDone) },
  ];
  return table({ label: "Brokers", columns, key: ({ id }) => id, state: { limit: 20 } });
}
