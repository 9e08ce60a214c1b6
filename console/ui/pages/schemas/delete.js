// The confirmation of a soft or hard delete.

import { confirm } from "../../components/dialog.js";
import { toast } from "../../components/toast.js";
import { api, path } from "../../lib/api.js";

/**
 * Resolves to whether the subject or version was deleted.
 * @param {string} subject
 * @param {number | null} version Null for all versions.
 * @param {boolean} permanent Only possible after a soft delete.
 */
export function deleteVersions(subject, version, permanent) {
  const what = version === null ? `All versions of ${subject}` : `Version ${version} of ${subject}`;
  const effect = permanent
    ? "will be deleted permanently. Clients can no longer read records that were written with a schema that no " +
      "other version has. This cannot be undone."
    : "will be hidden from clients and from compatibility checks. Existing records stay readable.";
  return confirm({
    title: `${permanent ? "Permanently delete" : "Delete"} ${version === null ? "subject" : `version ${version}`}?`,
    message: `${what} ${effect}`,
    confirmLabel: permanent ? "Delete permanently" : "Delete",
    // A subject's name can have characters that nobody can type.
    typeName: permanent ? "delete" : undefined,
    async onConfirm() {
      const target = version === null ? path`/subjects/${subject}` : path`/subjects/${subject}/versions/${version}`;
      await api.delete(target, { query: { permanent } });
      toast(version === null ? "Subject deleted" : `Version ${version} deleted`);
    },
  });
}
