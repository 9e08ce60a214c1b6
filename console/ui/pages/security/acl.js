// The vocabulary of ACLs, and which changes can take permissions from the current user.

import { alert } from "../../components/layout.js";
import { session } from "../../lib/session.js";

/**
 * @typedef {object} Acl
 * @property {string} principal
 * @property {string} host
 * @property {string} resource_type
 * @property {string} resource_name
 * @property {string} pattern_type
 * @property {string} operation
 * @property {string} permission
 */

export const CLUSTER_NAME = "kafka-cluster";

/** @type {Record<string, {label: string, operations: string[]}>} */
export const RESOURCES = {
  topic: {
    label: "Topic",
    operations: ["read", "write", "create", "delete", "alter", "describe", "describe_configs", "alter_configs"],
  },
  group: { label: "Group", operations: ["read", "delete", "describe", "describe_configs", "alter_configs"] },
  cluster: {
    label: "Cluster",
    operations: [
      "create",
      "alter",
      "describe",
      "describe_configs",
      "alter_configs",
      "cluster_action",
      "idempotent_write",
    ],
  },
  transactional_id: { label: "Transactional id", operations: ["write", "describe", "two_phase_commit"] },
  delegation_token: { label: "Delegation token", operations: ["describe"] },
  user: { label: "User", operations: ["create_tokens", "describe_tokens"] },
};

export const RESOURCE_OPTIONS = Object.entries(RESOURCES).map(([value, { label }]) => ({ value, label }));

/** @param {string} operation */
export const operationName = (operation) => operation.replaceAll("_", " ");

/**
 * Reads a name as `leat acl` does: `*` matches all names, and a trailing `*` marks a prefix.
 * @param {string} text
 */
export function parsePattern(text) {
  const isPrefix = text.length > 1 && text.endsWith("*");
  return { resource_name: isPrefix ? text.slice(0, -1) : text, pattern_type: isPrefix ? "prefixed" : "literal" };
}

/** @param {Acl} acl */
export function describeAcl({ principal, host, resource_type, resource_name, pattern_type, operation, permission }) {
  const type = operationName(resource_type);
  let resource = `${type} ${resource_name}`;
  if (pattern_type === "prefixed") resource = `every ${type} that starts with ${resource_name}`;
  else if (resource_type === "cluster") resource = "the cluster";
  else if (resource_name === "*") resource = `every ${type}`;
  const what = operation === "all" ? "all operations" : operationName(operation);
  const origin = host === "*" ? "" : ` from ${host}`;
  return `${permission === "deny" ? "Deny" : "Allow"} ${principal} ${what} on ${resource}${origin}`;
}

/**
 * A warning if the change can reduce the user's own permissions. The user's address is not known here, so any
 * host counts as a match.
 * @param {Acl[]} acls
 * @param {"create" | "delete"} change
 */
export function lockoutWarning(acls, change) {
  const permission = change === "create" ? "deny" : "allow";
  const own = acls.filter((it) => it.permission === permission && [session.principal, "User:*"].includes(it.principal));
  if (own.length === 0) return null;
  const isAdministrative = own.some(
    (it) => it.resource_type === "cluster" && ["all", "alter", "describe"].includes(it.operation),
  );
  const effect = isAdministrative ? "you may lock yourself out of managing ACLs" : "you may lose this access";
  return alert("warning", `This applies to you. Unless you are a super user, ${effect}.`);
}
