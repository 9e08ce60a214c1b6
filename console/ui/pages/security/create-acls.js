// The dialog that creates ACLs, from a preset or by hand. It shows them before they are created.

import { dialog } from "../../components/dialog.js";
import { checkbox, field, input, select } from "../../components/form.js";
import { segmented } from "../../components/tabs.js";
import { toast } from "../../components/toast.js";
import { api } from "../../lib/api.js";
import { h, replace } from "../../lib/dom.js";
import { plural } from "../../lib/format.js";
import {
  CLUSTER_NAME,
  describeAcl,
  lockoutWarning,
  operationName,
  parsePattern,
  RESOURCE_OPTIONS,
  RESOURCES,
} from "./acl.js";

/** @typedef {Omit<import("./acl.js").Acl, "principal" | "host">} Rule */
/** @typedef {{element: import("../../lib/dom.js").Child, rules: () => Rule[]}} Preset */

const PATTERN_HINT = "A name, a prefix such as orders*, or * for all.";

/**
 * @param {string} type
 * @param {string} pattern Empty for no rules.
 * @param {string[]} operations
 * @returns {Rule[]}
 */
function rules(type, pattern, operations, permission = "allow") {
  if (!pattern) return [];
  return operations.map((operation) => ({ resource_type: type, ...parsePattern(pattern), operation, permission }));
}

/** @returns {Preset} */
function producer() {
  const [topic, id] = [input({ required: true }), input()];
  const fields = [field("Topic", topic, PATTERN_HINT), field("Transactional id", id, "Only for transactions.")];
  return {
    element: h("div", { class: "fields" }, fields),
    rules: () => [...rules("topic", topic.value.trim(), ["write"]), ...rules("transactional_id", id.value, ["write"])],
  };
}

/** @returns {Preset} */
function consumer() {
  const [topic, group] = [input({ required: true }), input()];
  const fields = [field("Topic", topic, PATTERN_HINT), field("Group", group, "Needed to join a group or to commit.")];
  return {
    element: h("div", { class: "fields" }, fields),
    rules: () => [...rules("topic", topic.value.trim(), ["read"]), ...rules("group", group.value, ["read"])],
  };
}

/** @returns {Preset} */
function custom() {
  const permission = select([
    { value: "allow", label: "Allow" },
    { value: "deny", label: "Deny" },
  ]);
  const [type, name] = [select(RESOURCE_OPTIONS, { oninput: showType }), input({ required: true })];
  const operations = h("div", { class: "security-operations" });
  function showType() {
    const isCluster = type.value === "cluster";
    if (isCluster !== name.disabled) name.value = isCluster ? CLUSTER_NAME : "";
    name.disabled = isCluster;
    const boxes = ["all", ...RESOURCES[type.value].operations].map(
      (value) => checkbox(operationName(value), { value }).element,
    );
    replace(operations, boxes);
  }
  showType();
  const checked = () => [...operations.querySelectorAll("input")].filter((it) => it.checked).map((it) => it.value);
  return {
    element: [
      h(
        "div",
        { class: "fields" },
        field("Permission", permission),
        field("Resource type", type),
        field("Resource name", name, PATTERN_HINT),
      ),
      h("fieldset", null, h("legend", { class: "security-legend" }, "Operations"), operations),
    ],
    rules: () => rules(type.value, name.value, checked(), permission.value),
  };
}

/**
 * Resolves to whether ACLs were created.
 * @param {string} initialPrincipal
 */
export function createAcls(initialPrincipal) {
  /** @type {Record<string, Preset>} */
  const presets = { Producer: producer(), Consumer: consumer(), Custom: custom() };
  let preset = presets.Producer;
  const [user, host] = [input({ required: true, value: initialPrincipal }), input({ required: true, value: "*" })];
  const [form, preview] = [h("div", { class: "stack" }), h("div", { class: "stack", "aria-live": "polite" })];

  function acls() {
    const name = user.value.trim();
    const principal = name.startsWith("User:") ? name : `User:${name}`;
    return name ? preset.rules().map((rule) => ({ principal, host: host.value.trim(), ...rule })) : [];
  }

  function update() {
    const all = acls();
    const items = all.map((acl) => h("li", null, describeAcl(acl)));
    const list = h("ul", { class: "security-preview", "aria-label": "New ACLs" }, items);
    replace(form, preset.element);
    replace(preview, all.length > 0 && list, lockoutWarning(all, "create"));
  }

  /** @param {string} name */
  function onChange(name) {
    preset = presets[name];
    update();
  }

  const options = Object.keys(presets).map((label) => ({ value: label, label }));
  const { element, closed } = dialog({
    title: "Create ACLs",
    size: "wide",
    content: [
      h(
        "div",
        { class: "fields" },
        field("Principal", user, "A user's name, or * for all users."),
        field("Host", host, "An IP address, a CIDR range, or * for all."),
      ),
      h("div", null, segmented({ label: "Preset", options, value: "Producer", onChange })),
      form,
      preview,
    ],
    submitLabel: "Create",
    async onSubmit() {
      const all = acls();
      if (all.length === 0) throw new Error("Enter a principal and a resource, and select at least one operation.");
      await api.post("/v1/acls", { acls: all });
      toast(`${plural(all.length, "ACL")} created`);
    },
  });
  element.addEventListener("input", update);
  update();
  return closed;
}
