// The Partitions tab: leaders, replicas, offsets and sizes.

import { button } from "../../components/button.js";
import { badge } from "../../components/layout.js";
import { table } from "../../components/table.js";
import { h } from "../../lib/dom.js";
import { formatBytes } from "../../lib/format.js";
import { addPartitions, deleteRecords } from "./actions.js";
import { healthBadge, recordCount } from "./topic.js";

/** @typedef {import("./topic.js").Partition} Partition */

/** @param {Partition} partition */
function replicaBadges({ replicas, in_sync, offline }) {
  const badges = replicas.map((broker) => {
    if (offline.includes(broker)) return badge(`${broker} offline`, "danger");
    if (!in_sync.includes(broker)) return badge(`${broker} behind`, "warning", `Broker ${broker} is not in sync`);
    return badge(broker, "neutral", `Broker ${broker} is in sync`);
  });
  return h("span", { class: "topic-replicas" }, badges);
}

/**
 * @param {() => import("./topic.js").Topic} topic Returns the latest description.
 * @param {() => unknown} refresh
 */
export function partitionsTab(topic, refresh) {
  const { operations } = topic();
  /** @param {Partition} partition */
  const deleteButton = (partition) =>
    button(`Delete records of partition ${partition.partition}`, {
      icon: "trash",
      iconOnly: true,
      small: true,
      kind: "ghost",
      disabled: !partition.records,
      onClick: () => deleteRecords(topic(), refresh, partition),
    });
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
  if (operations.includes("delete")) columns.push({ id: "actions", label: "", class: "actions", render: deleteButton });
  const add = button("Add partitions", { icon: "plus", onClick: () => addPartitions(topic(), refresh) });
  const list = table({
    label: "Partitions",
    columns,
    key: (it) => it.partition,
    state: { sort: "partition" },
    toolbar: operations.includes("alter") && [
      h("span", { class: "grow muted" }, "Leaders and replicas are broker ids."),
      add,
    ],
  });
  return { element: list.element, update: () => list.update(topic().partitions) };
}
