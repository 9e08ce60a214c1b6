// The table of a pipeline's tasks, one for each stage and partition.

import { badge, card } from "../../components/layout.js";
import { table } from "../../components/table.js";
import { formatBytes, formatDuration, formatTime, MISSING } from "../../lib/format.js";

/** @typedef {import("./types.js").Task & {stage: string}} Row */

/** @param {Row} row */
function watermarkOf({ progress, stop_reason }) {
  if (stop_reason) return badge("Stopped", "danger", stop_reason);
  if (!progress) return badge("Not reported", "warning");
  return progress.has_ended ? "Input ended" : formatTime(progress.watermark);
}

/** @type {import("../../components/table.js").Column<Row>[]} */
const COLUMNS = [
  { id: "stage", label: "Stage" },
  { id: "partition", label: "Partition", numeric: true },
  { id: "broker", label: "Broker", numeric: true, render: (row) => row.broker ?? MISSING },
  {
    id: "watermark",
    label: "Watermark",
    class: "nowrap",
    value: (row) => row.progress?.watermark,
    render: watermarkOf,
  },
  { id: "lag", label: "Lag", numeric: true, value: (row) => row.progress?.lag },
  {
    id: "idle",
    label: "Idle for",
    numeric: true,
    title: "The time since the last record, or since the task started",
    value: (row) => row.progress?.idle_ms,
    render: (row) => formatDuration(row.progress?.idle_ms),
  },
  { id: "rows", label: "Rows", numeric: true, value: (row) => row.progress?.outcomes?.rows },
  {
    id: "state",
    label: "State",
    numeric: true,
    value: (row) => row.progress?.state_bytes,
    render: (row) => formatBytes(row.progress?.state_bytes),
  },
];

export function taskTable() {
  const key = (/** @type {Row} */ row) => `${row.stage}/${row.partition}`;
  const list = table({ label: "Tasks", columns: COLUMNS, key, state: { limit: 12 } });
  const description = "Each stage runs on the leader of each partition that it reads.";
  const element = card({ title: "Tasks", description }, list.element);
  return {
    /** @param {import("./types.js").Pipeline} pipeline */
    update({ state, stages }) {
      list.update(stages.flatMap(({ name, partitions }) => partitions.map((task) => ({ ...task, stage: name }))));
      return (state === "running" || state === "stopped") && element;
    },
  };
}
