// The list of connectors.

import { button, linkButton } from "../../components/button.js";
import { confirm } from "../../components/dialog.js";
import { alert, badge, pageHeader } from "../../components/layout.js";
import { emptyState, liveView } from "../../components/states.js";
import { table } from "../../components/table.js";
import { toast } from "../../components/toast.js";
import { api, path } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { formatBytes, formatCount, formatRate } from "../../lib/format.js";
import { href } from "../../lib/router.js";
import { session } from "../../lib/session.js";
import { Rate } from "../pipelines/rates.js";
import { mirrorsCard } from "./mirrors.js";

/**
 * @typedef {Record<"id" | "name" | "kind" | "state", string>
 *   & Record<"error" | "topic" | "rejected_topic", string | null>
 *   & Record<"broker" | "rows" | "rejected" | "lag" | "lag_bytes" | "retained_bytes", number | null>
 *   & {warnings: string[], is_source: boolean, can_alter: boolean}} Connector
 */
/** @typedef {Connector & {rate: Rate}} Row */

/** @type {Record<string, import("../../components/layout.js").Tone>} */
const TONES = { running: "success", snapshotting: "info", retrying: "warning", dropping: "warning", failed: "danger" };

const EXAMPLE = `CREATE CONNECTION shop WITH ('url'='postgresql://localhost/shop', 'username'='leat', 'password'='...');
CREATE TABLE orders USING CONNECTION shop WITH ('connector'='postgres-cdc', 'table-name'='orders');`;

/** @type {import("../../components/table.js").Column<Row>[]} */
const COLUMNS = [
  { id: "name", label: "Name", render: (row) => linkTo(row.topic, row.name) },
  { id: "state", label: "State", render: ({ state }) => badge(state[0].toUpperCase() + state.slice(1), TONES[state]) },
  { id: "kind", label: "Connector", value: (row) => `${row.kind} ${row.is_source ? "source" : "sink"}` },
  { id: "broker", label: "Broker", numeric: true },
  {
    id: "rate",
    label: "Rows",
    numeric: true,
    value: (row) => row.rate.value,
    render: (row) => formatRate(row.rate.value),
  },
  {
    id: "rejected",
    label: "Rejected",
    numeric: true,
    title: "Since the connector started on this broker",
    render: (row) => linkTo(row.rejected_topic, formatCount(row.rejected)),
  },
  {
    id: "lag",
    label: "Lag",
    numeric: true,
    title: "Records that it has yet to move, or WAL that it has yet to read",
    value: (row) => row.lag_bytes ?? row.lag,
    render: (row) => (row.lag_bytes === null ? formatCount(row.lag) : formatBytes(row.lag_bytes)),
  },
  { id: "retained_bytes", label: "Retained WAL", numeric: true, render: (row) => formatBytes(row.retained_bytes) },
];

/**
 * @param {string | null} topic
 * @param {string} text
 */
function linkTo(topic, text) {
  return topic === null ? text : h("a", { href: href(["topics", topic]) }, text);
}

/** @param {Connector} connector */
function messages({ name, state, error, warnings }) {
  return [
    error !== null && alert(state === "failed" ? "danger" : "warning", h("strong", null, name), `: ${error}`),
    warnings.map((warning) => alert("info", h("strong", null, name), `: ${warning}`)),
  ];
}

/**
 * @param {Connector} connector
 * @param {() => unknown} refresh
 */
function toggle({ name, state, error, can_alter }, refresh) {
  const isStopped = state === "paused" || state === "failed";
  const label = isStopped ? "Resume" : "Pause";
  const send = async () => {
    await api.post(path`/v1/connectors/${name}/${label.toLowerCase()}`, {});
    toast(`${label}d ${name}`);
    await refresh();
  };
  // In a restored cluster, one click must not start to write to the original's database.
  const ask = () =>
    void confirm({
      title: `Resume ${name}?`,
      message: `It is paused: ${error}.`,
      confirmLabel: label,
      onConfirm: send,
    });
  const onClick = state === "paused" && error !== null ? ask : send;
  return can_alter && button(label, { small: true, icon: isStopped ? "play" : "pause", onClick });
}

/** @param {import("../../lib/router.js").Page} page */
export default function render({ root, signal }) {
  /** @type {Map<string, Rate>} */
  let rates = new Map();
  /** @type {HTMLElement | undefined} */
  let mirrors;
  /** @type {import("../../components/table.js").Column<Row>} */
  const actions = {
    id: "actions",
    label: "",
    class: "actions",
    keepControls: true,
    render: (row) => toggle(row, view.refresh),
  };
  const list = table({
    label: "Connectors",
    columns: [...COLUMNS, actions],
    key: (row) => row.id,
    search: "Search connectors",
    empty: emptyState({
      icon: "connector",
      title: "No connectors yet",
      message: "CREATE TABLE starts one, with 'connector' = 'postgres-cdc', 'rabbitmq', 'jdbc', 'http' or 'iceberg'.",
    }),
  });
  const view = liveView({
    signal,
    interval: 2000,
    load: (signal) => api.get("/v1/connectors", { signal }),
    /** @param {{connectors: Connector[], timestamp: number, has_mirrors: boolean}} response */
    render({ connectors, timestamp, has_mirrors }) {
      if (has_mirrors) mirrors ??= mirrorsCard(signal);
      const rows = connectors.map((it) => ({
        ...it,
        rate: (rates.get(it.id) ?? new Rate()).add(timestamp, it.rows, `${it.broker}`),
      }));
      rates = new Map(rows.map((row) => [row.id, row.rate]));
      return [rows.flatMap(messages), list.update(rows), mirrors];
    },
  });
  const create =
    session.can_create_topics &&
    linkButton("New connector", href(["sql"], { sql: EXAMPLE }), { kind: "primary", icon: "plus" });
  const description = "Tables that read from other systems, or write to them.";
  root.append(pageHeader({ title: "Connectors", description, actions: create }), view.element);
}
