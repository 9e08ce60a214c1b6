// The dashboards that this user has saved in this browser.

import { button, linkButton } from "../../components/button.js";
import { confirm } from "../../components/dialog.js";
import { pageHeader } from "../../components/layout.js";
import { emptyState } from "../../components/states.js";
import { table } from "../../components/table.js";
import { formatAgo } from "../../lib/format.js";
import { dashboardHref, deleteDashboard, savedDashboards } from "./saved.js";

/** @typedef {ReturnType<typeof savedDashboards>[number]} Saved */

/** @param {import("../../lib/router.js").Page} page */
export default function render({ root, signal }) {
  /** @param {Saved} dashboard */
  const remove = ({ name }) =>
    confirm({
      title: `Delete ${name}?`,
      message: "It is removed from this browser. Links to it keep working.",
      confirmLabel: "Delete",
      onConfirm() {
        deleteDashboard(name);
        list.update(savedDashboards());
      },
    });
  const compact = /** @type {const} */ ({ kind: "ghost", small: true, iconOnly: true });
  /** @type {import("../../components/table.js").Column<Saved>[]} */
  const columns = [
    { id: "name", label: "Name", width: "28%" },
    { id: "sql", label: "Query", class: "mono truncate muted" },
    { id: "savedAt", label: "Saved", class: "nowrap", width: "120px", render: ({ savedAt }) => formatAgo(savedAt) },
    {
      id: "actions",
      label: "",
      class: "actions",
      render: (it) => [
        linkButton(`Edit ${it.name}`, dashboardHref("sql", it), { ...compact, icon: "edit" }),
        button(`Delete ${it.name}`, { ...compact, icon: "trash", onClick: () => remove(it) }),
      ],
    },
  ];
  const list = table({
    label: "Dashboards",
    columns,
    rows: savedDashboards(),
    key: ({ name }) => name,
    rowHref: (it) => dashboardHref("dashboard", it),
    search: "Search dashboards",
    empty: emptyState({
      icon: "chart",
      title: "No dashboards yet",
      message: "Run a query, choose its chart, and save it. A dashboard stays live and has its own URL.",
      action: linkButton("Write a query", "#/sql"),
    }),
  });
  addEventListener("storage", () => list.update(savedDashboards()), { signal });
  const actions = linkButton("New dashboard", "#/sql", { kind: "primary", icon: "plus" });
  const description = "Queries saved in this browser. Share one by its URL.";
  root.append(pageHeader({ title: "Dashboards", description, actions }), list.element);
}
