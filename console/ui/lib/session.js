// Who uses the console. The shell loads this before it shows a page.

import { api } from "./api.js";

export const session = {
  principal: "",
  cluster_id: "",
  node_id: 0,
  version: "",
  /**
   * The operations permitted on the cluster resource.
   * @type {string[] | undefined}
   */
  cluster_operations: undefined,
};

export async function loadSession() {
  Object.assign(session, await api.get("/v1/session"));
}

/**
 * Whether the user has a permission on the cluster resource. Only for hiding controls: the broker decides.
 * @param {"create" | "alter" | "describe" | "alter_configs" | "describe_configs"} operation
 */
export function can(operation) {
  return session.cluster_operations?.includes(operation) ?? true;
}
