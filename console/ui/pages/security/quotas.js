// The list of client quotas.

import { button } from "../../components/button.js";
import { confirm } from "../../components/dialog.js";
import { emptyState, liveView } from "../../components/states.js";
import { table } from "../../components/table.js";
import { toast } from "../../components/toast.js";
import { api } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { MISSING } from "../../lib/format.js";
import { printJson } from "../../lib/json.js";
import { can } from "../../lib/session.js";
import { editQuota } from "./edit-quota.js";
import { describeEntity, LIMITS } from "./quota.js";

/** @typedef {import("./quota.js").Quota} Quota */
/** @typedef {import("../../components/table.js").Column<Quota>} Column */

/** @param {Quota} quota */
function deleteQuota({ entity, values }) {
  const set = Object.keys(values).filter((key) => values[key] !== null);
  return confirm({
    title: "Delete quota?",
    message: `This removes all limits of ${describeEntity(entity)}. A less specific quota may then apply.`,
    confirmLabel: "Delete",
    async onConfirm() {
      await api.patch("/v1/quotas", { entity, values: Object.fromEntries(set.map((key) => [key, null])) });
      toast("Quota deleted");
    },
  });
}

/** @type {Column[]} */
const limitColumns = LIMITS.map(({ key, label, unit, format }) => ({
  id: key,
  label,
  title: `${key}: ${unit.toLowerCase()}`,
  numeric: true,
  sortable: false,
  render({ values }) {
    const value = values[key] ?? null;
    return value === null ? MISSING : h("span", { title: String(value) }, format(value));
  },
}));

/** @param {AbortSignal} signal */
export function quotasTab(signal) {
  /** @type {(change: () => Promise<boolean>) => () => void} */
  const action = (change) => () => void change().then(() => view.refresh());
  const rowButton = /** @type {const} */ ({ kind: "ghost", small: true, iconOnly: true });
  /** @param {Quota} quota */
  function actions(quota) {
    const name = describeEntity(quota.entity);
    return [
      button(`Edit the quota of ${name}`, { ...rowButton, icon: "edit", onClick: action(() => editQuota(quota)) }),
      button(`Delete the quota of ${name}`, { ...rowButton, icon: "trash", onClick: action(() => deleteQuota(quota)) }),
    ];
  }
  /** @type {Column[]} */
  const columns = [
    {
      id: "entity",
      label: "Applies to",
      sortable: false,
      class: "security-name",
      value: (it) => describeEntity(it.entity),
    },
    ...limitColumns,
    { id: "actions", label: "", class: "actions", render: (quota) => can("alter_configs") && actions(quota) },
  ];
  const create =
    can("alter_configs") && button("Create quota", { kind: "primary", icon: "plus", onClick: action(editQuota) });
  const list = table({
    label: "Quotas",
    columns,
    key: (quota) => printJson(quota.entity),
    search: "Search quotas",
    toolbar: h("div", { class: "security-create" }, create),
    empty: emptyState({
      icon: "clock",
      title: "No quotas yet",
      message: "A quota limits the rate of a user, a client id or an IP address.",
    }),
    remote: true,
    onChange: () => void view.refresh(),
  });
  const view = liveView({
    signal,
    load(signal) {
      const { search, offset, limit } = list.state;
      return api.get("/v1/quotas", { query: { search, offset, limit }, signal });
    },
    render: ({ quotas, total }) => list.update(quotas, total),
  });
  return view.element;
}
