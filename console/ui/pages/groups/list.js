// The list of groups. The broker searches, sorts and pages it.

import { select } from "../../components/form.js";
import { alert, pageHeader } from "../../components/layout.js";
import { emptyState, liveView } from "../../components/states.js";
import { table } from "../../components/table.js";
import { api } from "../../lib/api.js";
import { h, loadStyles } from "../../lib/dom.js";
import { MISSING, plural } from "../../lib/format.js";
import { href } from "../../lib/router.js";
import { INCOMPLETE, stateBadge, topicLink } from "./labels.js";

await loadStyles(new URL("groups.css", import.meta.url));

/** @typedef {import("./labels.js").GroupEntry} GroupEntry */

const TOPICS_SHOWN = 2;

/** @param {GroupEntry} group */
function topicLinks({ topics, topic_count }) {
  if (topic_count === 0) return MISSING;
  const more = topic_count > TOPICS_SHOWN && h("span", { class: "muted" }, ` and ${topic_count - TOPICS_SHOWN} more`);
  return [...topics.slice(0, TOPICS_SHOWN).flatMap((topic, index) => [index > 0 && ", ", topicLink(topic)]), more];
}

/** @type {import("../../components/table.js").Column<GroupEntry>[]} */
const columns = [
  { id: "group", label: "Group", class: "group-text" },
  { id: "state", label: "State", sortable: false, render: ({ state }) => stateBadge(state) },
  { id: "type", label: "Type", sortable: false },
  { id: "topics", label: "Topics", sortable: false, class: "group-text", render: topicLinks },
  { id: "members", label: "Members", numeric: true, sortable: false },
  { id: "lag", label: "Lag", numeric: true, title: "Records after the committed offsets" },
];

/** @param {import("../../lib/router.js").Page} page */
export default function render({ root, query, signal, setQuery }) {
  /** @type {(name: string, label: string, all: string, values: string[]) => HTMLSelectElement} */
  const filter = (name, label, all, values) => {
    const attributes = { "aria-label": label, class: "group-filter", value: query.get(name) ?? "" };
    const control = select([{ value: "", label: all }, ...values], attributes);
    control.addEventListener("change", () => {
      setQuery({ [name]: control.value });
      list.state.offset = 0;
      view.refresh();
    });
    return control;
  };
  const topic = query.get("topic");
  const count = h("span", { class: "muted" });
  const list = table({
    label: "Groups",
    columns,
    key: ({ group }) => group,
    rowHref: ({ group }) => href(["groups", group]),
    search: "Search groups",
    toolbar: [
      filter("state", "State", "All states", ["Stable", "Empty"]),
      filter("type", "Type", "All types", ["classic", "consumer", "share", "streams"]),
      count,
    ],
    state: { search: query.get("search") ?? "", sort: "group" },
    empty: emptyState({
      icon: "group",
      title: "No groups",
      message: ["A group appears when a consumer joins it: ", h("code", null, "leat consume TOPIC --group NAME")],
    }),
    remote: true,
    onChange({ search }) {
      setQuery({ search });
      view.refresh();
    },
  });
  const view = liveView({
    signal,
    /** @returns {Promise<import("./labels.js").GroupList>} */
    load: (signal) => {
      const { search, sort, descending, offset, limit } = list.state;
      const filters = { topic, state: query.get("state"), type: query.get("type") };
      return api.get("/v1/groups", { query: { search, sort, descending, offset, limit, ...filters }, signal });
    },
    render({ groups, total, complete }) {
      count.textContent = plural(total, "group");
      return [!complete && alert("warning", INCOMPLETE), list.update(groups, total)];
    },
  });
  const description = topic
    ? ["The groups that read ", topicLink(topic), ", with their lag in it. ", h("a", { href: "#/groups" }, "Show all")]
    : "Consumer, share and streams groups, and how far each is behind.";
  root.append(pageHeader({ title: "Groups", description }), view.element);
}
