// The partitions and the members of a group.

import { meter } from "../../components/layout.js";
import { emptyState } from "../../components/states.js";
import { table } from "../../components/table.js";
import { h } from "../../lib/dom.js";
import { formatCount, MISSING } from "../../lib/format.js";
import { topicLink } from "./labels.js";

/** @typedef {import("./labels.js").Group} Group */
/** @typedef {import("./labels.js").Member} Member */
/** @typedef {import("./labels.js").Partition & {owners: string, share: number}} PartitionRow */

/** @param {PartitionRow} row */
function lagCell({ lag, end, share }) {
  if (end === null) return h("span", { class: "toned warning" }, "No leader");
  if (lag === null) return h("span", { title: "Unknown without a committed offset" }, MISSING);
  return h("div", { class: "group-lag" }, formatCount(lag), meter(share, "Share of the largest lag"));
}

export function partitionTable() {
  /** @type {import("../../components/table.js").Column<PartitionRow>[]} */
  const columns = [
    { id: "topic", label: "Topic", class: "group-text", render: ({ topic }) => topicLink(topic) },
    { id: "partition", label: "Partition", numeric: true },
    { id: "owners", label: "Assigned to", class: "group-text" },
    { id: "committed", label: "Committed", numeric: true },
    { id: "end", label: "End", numeric: true, title: "The high watermark" },
    { id: "lag", label: "Lag", numeric: true, render: lagCell },
  ];
  const list = table({
    label: "Partitions",
    columns,
    key: ({ topic, partition }) => `${topic}/${partition}`,
    state: { limit: 25 },
    empty: emptyState({ title: "No offsets", message: "The group has no committed offsets and no assignments." }),
  });

  /** @param {Group} group */
  function update({ partitions, members }) {
    const names = new Map(members.map((it) => [it.id, it.instance_id ?? (it.client_id || it.id)]));
    const largest = partitions.reduce((most, { lag }) => Math.max(most, Number(lag)), 1);
    const rows = partitions.map((it) => {
      const owners = it.members.map((id) => names.get(id)).join(", ") || MISSING;
      return { ...it, owners, share: Number(it.lag) / largest };
    });
    list.update(rows);
  }

  return { element: list.element, update };
}

/**
 * "0–3, 7" for sorted partition numbers.
 * @param {number[]} indexes
 */
function ranges(indexes) {
  /** @type {number[][]} */
  const runs = [];
  for (const index of indexes) {
    const last = runs.at(-1);
    if (last?.at(-1) === index - 1) last[1] = index;
    else runs.push([index]);
  }
  return runs.map((run) => run.join("–")).join(", ");
}

/** @param {Member} member */
function assignmentCell({ assignment }) {
  const lines = Object.entries(assignment).map(([topic, it]) => h("div", null, topicLink(topic), ` ${ranges(it)}`));
  return lines.length > 0 ? lines : h("span", { class: "muted" }, "None");
}

export function memberTable() {
  /** @type {import("../../components/table.js").Column<Member>[]} */
  const columns = [
    {
      id: "client_id",
      label: "Client",
      class: "group-text",
      render: (it) => [
        it.client_id,
        it.instance_id && h("div", { class: "muted small" }, `Instance ${it.instance_id}`),
      ],
    },
    { id: "id", label: "Member id", class: "group-text mono" },
    { id: "host", label: "Host", class: "mono" },
    { id: "assignment", label: "Assigned partitions", sortable: false, class: "group-text", render: assignmentCell },
  ];
  const empty = emptyState({ icon: "group", title: "No members", message: "No consumer has joined the group." });
  return table({ label: "Members", columns, key: ({ id }) => id, state: { limit: 25 }, empty });
}
