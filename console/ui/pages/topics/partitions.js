// The Partitions tab: leaders, replicas, offsets, sizes and moves.

import { button } from "../../components/button.js";
import { badge } from "../../components/layout.js";
import { table } from "../../components/table.js";
import { h, replace } from "../../lib/dom.js";
import { formatBytes } from "../../lib/format.js";
import { can } from "../../lib/session.js";
import { addPartitions, deleteRecords } from "./actions.js";
import { changeReplicationFactor, movePartition, pin, topicMoves } from "./placement.js";
import { tiersTable } from "./tiers.js";
import { healthBadge, recordCount } from "./topic.js";

/** @typedef {import("./topic.js").Partition} Partition */
/** @typedef {import("./topic.js").Topic} Topic */

/** @param {Partition} partition */
function replicaBadges({ replicas, in_sync, offline, moving, pinned }) {
  const badges = replicas.map((broker) => {
    if (offline.includes(broker)) return badge(`${broker} offline`, "danger");
    if (!in_sync.includes(broker)) return badge(`${broker} behind`, "warning", `Broker ${broker} is not in sync`);
    return badge(broker, "neutral", `Broker ${broker} is in sync`);
  });
  const state = moving ? badge("Moving", "info") : pinned && badge("Pinned", "info", "The balancer does not move it");
  return h("span", { class: "topic-replicas" }, badges, state);
}

/** @type {(topic: () => Topic, partition: Partition, refresh: () => unknown) => import("../../lib/dom.js").Child} */
function rowActions(topic, partition, refresh) {
  const { partition: index, pinned, records } = partition;
  /** @type {(verb: string, options: import("../../components/button.js").ButtonOptions) => HTMLElement} */
  const action = (verb, options) =>
    button(`${verb} partition ${index}`, { iconOnly: true, small: true, kind: "ghost", ...options });
  const togglePin = () => pin(topic(), !pinned, refresh, index);
  const remove = () => deleteRecords(topic(), refresh, partition);
  return [
    can("alter") && action("Move", { icon: "move", onClick: () => movePartition(topic(), partition, refresh) }),
    can("alter") && action(pinned ? "Unpin" : "Pin", { icon: pinned ? "unpin" : "pin", onClick: togglePin }),
    topic().operations.includes("delete") &&
      action("Delete records of", { icon: "trash", disabled: !records, onClick: remove }),
  ];
}

/**
 * @param {() => Topic} topic Returns the latest description.
 * @param {() => unknown} refresh
 */
export function partitionsTab(topic, refresh) {
  const { name, operations } = topic();
  /** @type {import("../../components/table.js").Column<Partition>[]} */
  const columns = [
    { id: "partition", label: "Partition" },
    { id: "health", label: "Health", render: healthBadge },
    { id: "leader", label: "Leader" },
    { id: "leader_epoch", label: "Epoch", title: "The leader's Raft term" },
    { id: "replicas", label: "Replicas", sortable: false, render: replicaBadges },
    { id: "start_offset", label: "Start offset", numeric: true },
    { id: "end_offset", label: "End offset", numeric: true },
    { id: "records", label: "Records", numeric: true, render: recordCount },
    { id: "size_bytes", label: "Size", numeric: true, render: (it) => formatBytes(it.size_bytes) },
  ];
  if (can("alter") || operations.includes("delete")) {
    columns.push({ id: "actions", label: "", class: "actions", render: (it) => rowActions(topic, it, refresh) });
  }
  const pinAll = button("Pin all", { icon: "pin", onClick: () => pin(topic(), true, refresh) });
  const unpinAll = button("Unpin all", { icon: "unpin", onClick: () => pin(topic(), false, refresh) });
  const replicate = button("Replication factor", { onClick: () => changeReplicationFactor(topic(), refresh) });
  const add = button("Add partitions", { icon: "plus", onClick: () => addPartitions(topic(), refresh) });
  const actions = [
    ...(can("alter") ? [pinAll, unpinAll, replicate] : []),
    ...(operations.includes("alter") ? [add] : []),
  ];
  const list = table({
    label: "Partitions",
    columns,
    key: (it) => it.partition,
    state: { sort: "partition" },
    toolbar: actions.length > 0 && [
      h("span", { class: "grow muted" }, "Leaders and replicas are broker ids."),
      actions,
    ],
  });
  const tiers = tiersTable();
  const element = h("div", { class: "stack" }, list.element, tiers.element);
  let tab = AbortSignal.abort();
  /** @type {AbortController | null} */
  let following = null;

  /** The progress of moves costs a query of all brokers, so it is loaded only while there are some to show. */
  function followMoves() {
    const isNeeded = !tab.aborted && can("describe") && topic().partitions.some((it) => it.moving);
    if (isNeeded === (following !== null)) return;
    following?.abort();
    following = isNeeded ? new AbortController() : null;
    replace(element, following && topicMoves(name, following.signal, refresh), list.element, tiers.element);
  }

  return {
    /** @param {AbortSignal} signal */
    render(signal) {
      tab = signal;
      signal.addEventListener("abort", followMoves);
      followMoves();
      return element;
    },
    update() {
      const { partitions } = topic();
      pinAll.hidden = partitions.every((it) => it.pinned);
      unpinAll.hidden = !partitions.some((it) => it.pinned);
      list.update(partitions);
      tiers.update(partitions);
      followMoves();
    },
  };
}
