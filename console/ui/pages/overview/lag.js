// The groups with the largest lag.

import { linkButton } from "../../components/button.js";
import { alert, card } from "../../components/layout.js";
import { emptyState, liveView } from "../../components/states.js";
import { table } from "../../components/table.js";
import { ApiError, api, path } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { formatCount } from "../../lib/format.js";
import { href } from "../../lib/router.js";
import { describeCatchUp, INCOMPLETE } from "../groups/labels.js";
import { lagChart } from "../groups/lag-chart.js";

/** @typedef {import("../groups/labels.js").GroupEntry & {history?: import("../groups/labels.js").GroupLag}} Row */

const GROUPS_SHOWN = 5;

/** @param {AbortSignal} signal */
async function load(signal) {
  /** @type {import("../groups/labels.js").GroupList} */
  const list = await api.get("/v1/groups", { query: { sort: "lag", limit: GROUPS_SHOWN }, signal });
  /** @type {Promise<Row>[]} */
  const rows = list.groups.map(async (entry) => {
    const history = await api.get(path`/v1/groups/${entry.group}/lag`, { signal }).catch((error) => {
      // The group may have been deleted, or have lost its coordinator, since it was listed.
      if (!(error instanceof ApiError)) throw error;
    });
    return { ...entry, history };
  });
  return { ...list, groups: await Promise.all(rows) };
}

/** @param {Row} row */
function catchUpCell({ history }) {
  const { value, hint, tone } = describeCatchUp(history?.catch_up);
  return h("span", { class: ["nowrap", tone && "toned", tone], title: hint }, value);
}

/** @param {AbortSignal} signal */
export function laggingGroups(signal) {
  const chart = lagChart({ empty: "No lag is known" });
  /** @type {import("../../components/table.js").Column<Row>[]} */
  const columns = [
    { id: "group", label: "Group", sortable: false, class: "lagging-group" },
    { id: "lag", label: "Lag", numeric: true, sortable: false },
    { id: "catch_up", label: "Time to catch up", numeric: true, sortable: false, render: catchUpCell },
  ];
  const rowHref = (/** @type {Row} */ row) => href(["groups", row.group]);
  const list = table({ label: "Groups with the largest lag", columns, key: ({ group }) => group, rowHref });
  const [all, count] = [linkButton("All groups", "#/groups", { small: true }), h("span")];
  const cards = h(
    "div",
    { class: "columns" },
    card({ title: "Lag", description: "Records to be consumed, over the last hour" }, chart.element),
    card({ title: "Groups", description: count, actions: all }, list.element),
  );
  const message = "The lag of consumer groups appears here.";
  const empty = card({ title: "Lag" }, emptyState({ icon: "group", title: "No groups", message }));
  const view = liveView({
    signal,
    load,
    render({ groups, total, complete }) {
      // In the order of their names, groups keep their colors when their lags cross.
      const byName = [...groups].sort((a, b) => a.group.localeCompare(b.group));
      chart.update(
        byName.flatMap(({ group, history }) => (history ? [{ name: group, samples: history.samples }] : [])),
      );
      list.update(groups);
      count.textContent = total > groups.length ? `The largest lags of ${formatCount(total)} groups` : "By lag";
      return [!complete && alert("warning", INCOMPLETE), total > 0 ? cards : complete && empty];
    },
  });
  return view.element;
}
