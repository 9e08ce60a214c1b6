// The brokers with their modes, loads and actions.

import { badge, meter } from "../../components/layout.js";
import { menuButton } from "../../components/menu.js";
import { table } from "../../components/table.js";
import { h } from "../../lib/dom.js";
import { formatBytes, formatCount, formatTime, plural } from "../../lib/format.js";
import { can } from "../../lib/session.js";
import { cancelDecommission, decommission, endMaintenance, startMaintenance } from "./changes.js";
import { diskUsage } from "./labels.js";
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
function statusCell(broker) {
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
