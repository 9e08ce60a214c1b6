// The list of ACLs.

import { button } from "../../components/button.js";
import { confirm } from "../../components/dialog.js";
import { select } from "../../components/form.js";
import { badge, card } from "../../components/layout.js";
import { emptyState, liveView } from "../../components/states.js";
import { table } from "../../components/table.js";
import { toast } from "../../components/toast.js";
import { ApiError, api } from "../../lib/api.js";
import { h, replace } from "../../lib/dom.js";
import { printJson } from "../../lib/json.js";
import { can } from "../../lib/session.js";
import { describeAcl, lockoutWarning, operationName, RESOURCE_OPTIONS, RESOURCES } from "./acl.js";
import { createAcls } from "./create-acls.js";

/** @typedef {import("./acl.js").Acl} Acl */

/** @param {Acl} acl */
function deleteAcl(acl) {
  return confirm({
    title: "Delete ACL?",
    message: h(
      "div",
      { class: "stack security-name" },
      h("p", null, describeAcl(acl)),
      lockoutWarning([acl], "delete"),
    ),
    confirmLabel: "Delete",
    async onConfirm() {
      const { deleted } = await api.post("/v1/acls/delete", { acls: [acl] });
      toast(deleted ? "ACL deleted" : "The ACL no longer existed");
    },
  });
}

/** @param {Acl} acl */
function resourceName({ resource_name, pattern_type }) {
  if (pattern_type === "prefixed") return [resource_name, " ", badge("prefix", "info")];
  return [resource_name, resource_name === "*" && [" ", badge("all", "info")]];
}

/**
 * @param {() => void} onDelete
 * @returns {import("../../components/table.js").Column<Acl>[]}
 */
function columns(onDelete) {
  const remove = (/** @type {Acl} */ acl) =>
    button(`Delete: ${describeAcl(acl)}`, {
      kind: "ghost",
      small: true,
      iconOnly: true,
      icon: "trash",
      title: "Delete",
      onClick: () => void deleteAcl(acl).then(onDelete),
    });
  /** @type {import("../../components/table.js").Column<Acl>[]} */
  const all = [
    { id: "principal", label: "Principal", class: "security-name" },
    {
      id: "permission",
      label: "Permission",
      render: (it) => badge(it.permission, it.permission === "deny" ? "danger" : "success"),
    },
    { id: "operation", label: "Operation", value: (it) => operationName(it.operation) },
    { id: "resource_type", label: "Resource", value: (it) => RESOURCES[it.resource_type]?.label ?? it.resource_type },
    { id: "resource_name", label: "Name", class: "security-name", render: resourceName },
    { id: "host", label: "Host", class: "security-name" },
    { id: "actions", label: "", class: "actions", render: (acl) => can("alter") && remove(acl) },
  ];
  return all.map((column) => ({ ...column, sortable: false }));
}

function noAuthorizer() {
  const message =
    "This cluster has no authorizer, so every client may do everything. Start the brokers with --secure, or set authorizer.class.name.";
  return card({}, emptyState({ icon: "shield", title: "ACLs are disabled", message }));
}

/**
 * @param {import("../../lib/router.js").Page} page Its query can name a `principal`.
 * @param {AbortSignal} signal
 */
export function aclsTab(page, signal) {
  const principal = () => page.query.get("principal") ?? "";
  const onDone = () => void view.refresh();
  const refilter = () => {
    list.state.offset = 0;
    view.refresh();
  };
  const type = select([{ value: "", label: "All resources" }, ...RESOURCE_OPTIONS], {
    class: "security-filter",
    "aria-label": "Filter by resource type",
    onchange: refilter,
  });
  const clearPrincipal = () => {
    page.setQuery({ principal: null });
    chip.remove();
    type.focus();
    refilter();
  };
  const chip = button(`Only ${principal()}`, { icon: "close", title: "Show all principals", onClick: clearPrincipal });
  const onClick = () => void createAcls(principal()).then(onDone);
  const create = can("alter") && button("Create ACLs", { kind: "primary", icon: "plus", onClick });
  const empty = h("div");
  const list = table({
    label: "ACLs",
    columns: columns(onDone),
    key: (acl) => printJson(acl),
    search: "Search principals and names",
    toolbar: [type, principal() !== "" && chip, h("div", { class: "security-create" }, create)],
    empty,
    remote: true,
    onChange: () => void view.refresh(),
  });
  const view = liveView({
    signal,
    load(signal) {
      const { search, offset, limit } = list.state;
      const query = { search, offset, limit, principal: principal(), resource_type: type.value };
      return api.get("/v1/acls", { query, signal }).catch((error) => {
        if (error instanceof ApiError && error.status === 409) return null;
        throw error;
      });
    },
    render(result) {
      if (!result) return noAuthorizer();
      const title = principal() || type.value ? "No ACLs match the filter" : "No ACLs yet";
      const message = "ACLs allow or deny operations on resources. Super users need none.";
      replace(empty, emptyState({ icon: "shield", title, message }));
      return list.update(result.acls, result.total);
    },
  });
  return view.element;
}
