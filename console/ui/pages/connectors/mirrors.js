// The mirrors of other clusters, with the lag of their topics.

import { alert, badge, card } from "../../components/layout.js";
import { liveView } from "../../components/states.js";
import { table } from "../../components/table.js";
import { api } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { formatCount } from "../../lib/format.js";
import { href } from "../../lib/router.js";

/** @typedef {{name: string, state: string, lag: number | null, stop_reasons: Record<string, string>}} Topic */
/** @typedef {{name: string, source: string, topics: Topic[], errors: string[], warnings: string[]}} Mirror */
/** @typedef {Topic & {mirror: string, source: string}} Row */

/** @type {Record<string, import("../../components/layout.js").Tone>} */
const TONES = { following: "success", stopped: "danger" };

/** @type {import("../../components/table.js").Column<Row>[]} */
const COLUMNS = [
  { id: "name", label: "Topic", render: ({ name }) => h("a", { href: href(["topics", name]) }, name) },
  { id: "state", label: "State", render: ({ state }) => badge(state[0].toUpperCase() + state.slice(1), TONES[state]) },
  { id: "mirror", label: "Mirror" },
  { id: "source", label: "Source" },
  { id: "lag", label: "Lag", numeric: true, render: ({ lag }) => formatCount(lag) },
];

/** @param {Mirror} mirror */
function messages({ name, topics, errors, warnings }) {
  const reasons = topics.flatMap((topic) => Object.values(topic.stop_reasons).map((it) => `${topic.name}: ${it}`));
  return [
    [...new Set(reasons)].map((reason) => alert("danger", h("strong", null, name), `: ${reason}`)),
    errors.map((error) => alert("warning", h("strong", null, name), `: ${error}`)),
    warnings.length > 0 && alert("info", h("strong", null, name), `: ${warnings.join(" ")}`),
  ];
}

/** @param {AbortSignal} signal */
export function mirrorsCard(signal) {
  const list = table({ label: "Mirrored topics", columns: COLUMNS, key: (row) => row.name });
  const view = liveView({
    signal,
    // Each request asks the sources.
    interval: 10_000,
    load: (signal) => api.get("/v1/mirrors", { signal }),
    /** @param {{mirrors: Mirror[]}} response */
    render({ mirrors }) {
      const rows = mirrors.flatMap(({ name, source, topics }) => topics.map((it) => ({ ...it, mirror: name, source })));
      return [mirrors.flatMap(messages), list.update(rows)];
    },
  });
  return card({ title: "Mirrors" }, view.element);
}
