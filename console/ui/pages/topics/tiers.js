// The storage tiers of a tiered topic: what is local, what is remote, and what waits to be uploaded.

import { badge, card } from "../../components/layout.js";
import { table } from "../../components/table.js";
import { h } from "../../lib/dom.js";
import { formatBytes, formatCount, formatDuration, MISSING } from "../../lib/format.js";

/** @typedef {import("./topic.js").Partition} Partition */

/** @param {Partition} partition */
function uploadState({ tiers }) {
  if (!tiers) return MISSING;
  if (tiers.upload_error !== null) return badge("Failing", "danger", tiers.upload_error);
  if (tiers.upload_lag_records === 0) return badge("Up to date", "success");
  return `${formatBytes(tiers.upload_lag_bytes)} for ${formatDuration(tiers.upload_lag_ms)}`;
}

/** @type {import("../../components/table.js").Column<Partition>[]} */
const COLUMNS = [
  { id: "partition", label: "Partition" },
  {
    id: "remote_end",
    label: "Remote end",
    title: "The offsets below this one are in the object store",
    numeric: true,
    value: (it) => it.tiers?.remote_end_offset,
  },
  {
    id: "remote_bytes",
    label: "Remote size",
    numeric: true,
    value: (it) => it.tiers?.remote_bytes,
    render: (it) => formatBytes(it.tiers?.remote_bytes),
  },
  {
    id: "local_start",
    label: "Local start",
    title: "The offsets from this one on are on the leader's disk",
    numeric: true,
    value: (it) => it.tiers?.local_start_offset,
  },
  { id: "size_bytes", label: "Local size", numeric: true, render: (it) => formatBytes(it.size_bytes) },
  {
    id: "lag",
    label: "Upload lag",
    title: "Records that are not in the object store yet",
    numeric: true,
    value: (it) => it.tiers?.upload_lag_records,
    render: (it) => formatCount(it.tiers?.upload_lag_records),
  },
  { id: "uploads", label: "Uploads", sortable: false, render: uploadState },
];

/** Its element is empty unless a partition is tiered. */
export function tiersTable() {
  const list = table({ label: "Tiers", columns: COLUMNS, key: (it) => it.partition, state: { sort: "partition" } });
  const content = card({ title: "Tiered storage", flush: true }, list.element);
  const element = h("div", { hidden: true });
  return {
    element,
    /** @param {Partition[]} partitions */
    update(partitions) {
      element.hidden = !partitions.some((it) => it.tiers);
      if (element.hidden) return element.replaceChildren();
      if (!element.firstChild) element.append(content);
      list.update(partitions);
    },
  };
}
