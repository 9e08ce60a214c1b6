// The Consumers tab: the groups and the pipelines that use a topic.

import { alert, card, keyValues } from "../../components/layout.js";
import { emptyState, liveView } from "../../components/states.js";
import { table } from "../../components/table.js";
import { api } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { href } from "../../lib/router.js";
import { INCOMPLETE, stateBadge } from "../groups/labels.js";

/** @type {import("../../components/table.js").Column<import("../groups/labels.js").GroupEntry>[]} */
const COLUMNS = [
  { id: "group", label: "Group", class: "topic-name" },
  { id: "state", label: "State", render: ({ state }) => stateBadge(state) },
  { id: "type", label: "Type" },
  { id: "members", label: "Members", numeric: true },
  { id: "lag", label: "Lag", numeric: true, title: "On this topic" },
];

/** @param {import("./topic.js").Topic} topic */
function pipelines({ read_by, written_by }) {
  const link = (/** @type {string} */ name) => h("a", { href: href(["pipelines", name]) }, name);
  if (read_by.length === 0 && written_by === null) return null;
  const relations = keyValues([
    written_by !== null && ["Written by", link(written_by)],
    read_by.length > 0 && ["Read by", h("span", { class: "row" }, read_by.map(link))],
  ]);
  return card({ title: "Pipelines" }, relations);
}

/**
 * @param {() => import("./topic.js").Topic} topic Returns the latest description.
 * @param {AbortSignal} signal
 */
export function consumersTab(topic, signal) {
  const list = table({
    label: "Consumer groups",
    columns: COLUMNS.map((column) => ({ ...column, sortable: false })),
    key: (it) => it.group,
    rowHref: (it) => href(["groups", it.group]),
    empty: emptyState({
      icon: "group",
      title: "No consumer groups",
      message: "A group appears here once it subscribes to this topic or commits an offset.",
    }),
    remote: true,
    onChange: () => void view.refresh(),
  });
  const view = liveView({
    signal,
    load(signal) {
      const { offset, limit } = list.state;
      return api.get("/v1/groups", { query: { topic: topic().name, offset, limit }, signal });
    },
    render: ({ groups, total, complete }) => [
      !complete && alert("warning", INCOMPLETE),
      list.update(groups, total),
      pipelines(topic()),
    ],
  });
  return view.element;
}
