// One version of a subject: its text, its identifiers and its references in both directions.

import { copyButton } from "../../components/button.js";
import { codeView, jsonView } from "../../components/code.js";
import { card, keyValues } from "../../components/layout.js";
import { liveView } from "../../components/states.js";
import { api, path } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { errorMessage } from "../../lib/format.js";
import { href } from "../../lib/router.js";
import { language, typeName } from "./registry.js";

/** @typedef {import("./registry.js").Version} Version */
/** @typedef {{subject: string, version: number, name?: string}} Target */

const REFERRERS_MAX = 20;

/**
 * @param {Target[]} targets
 * @param {string} none
 */
function links(targets, none) {
  if (targets.length === 0) return h("p", { class: "muted" }, none);
  const item = (/** @type {Target} */ { subject, version, name }) =>
    h(
      "li",
      null,
      h("a", { href: href(["schemas", subject], { version }) }, `${subject}, version ${version}`),
      name !== undefined && h("div", { class: "muted small" }, "as ", h("span", { class: "mono" }, name)),
    );
  return h("ul", { class: "schema-links" }, targets.map(item));
}

/**
 * @param {Version} version
 * @param {AbortSignal} signal
 */
async function referrers({ subject, version }, signal) {
  const query = { deleted: true, limit: REFERRERS_MAX + 1 };
  try {
    /** @type {number[]} */
    const ids = await api.get(path`/subjects/${subject}/versions/${version}/referencedby`, { query, signal });
    const usages = (/** @type {number} */ id) =>
      api.get(`/schemas/ids/${id}/versions`, { query: { limit: query.limit }, signal });
    const targets = (await Promise.all(ids.map(usages))).flat();
    return [
      links(targets.slice(0, REFERRERS_MAX), "No schema references this version."),
      targets.length > REFERRERS_MAX && h("p", { class: "muted" }, `Only the first ${REFERRERS_MAX} are shown.`),
    ];
  } catch (error) {
    return h("p", { class: "muted" }, errorMessage(error));
  }
}

/**
 * @param {Version} version
 * @param {AbortSignal} signal
 */
export function versionView(version, signal) {
  const { id, guid, references = [], metadata, ruleSet } = version;
  const referencedBy = liveView({
    signal,
    interval: 0,
    load: (signal) => referrers(version, signal),
    render: (content) => content,
  });
  const details = keyValues([
    ["Type", typeName(version)],
    ["Schema id", id],
    ["GUID", h("span", { class: "schema-guid" }, h("span", { class: "mono" }, guid), copyButton(guid, "Copy GUID"))],
  ]);
  return h(
    "div",
    { class: "schema-version" },
    h(
      "div",
      { class: "stack" },
      codeView(version.schema, language(version)),
      !!metadata && card({ title: "Metadata" }, jsonView(metadata)),
      !!ruleSet && card({ title: "Rules" }, jsonView(ruleSet)),
    ),
    h(
      "div",
      { class: "stack" },
      card({ title: "Details" }, details),
      card({ title: "References" }, links(references, "This version references no other schema.")),
      card({ title: "Referenced by" }, referencedBy.element),
    ),
  );
}
