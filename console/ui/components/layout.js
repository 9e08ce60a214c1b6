// Static building blocks of a page.

import { h } from "../lib/dom.js";
import { MISSING } from "../lib/format.js";
import { icon } from "./icon.js";

/** @typedef {import("../lib/dom.js").Child} Child */
/** @typedef {"neutral" | "info" | "success" | "warning" | "danger"} Tone */

/**
 * @param {object} options
 * @param {Child} options.title
 * @param {{label: string, href: string}[]} [options.breadcrumbs] The ancestors of the page.
 * @param {Child} [options.badges] Shown after the title.
 * @param {Child} [options.description]
 * @param {Child} [options.actions]
 */
export function pageHeader({ title, breadcrumbs, badges, description, actions }) {
  const crumbs = breadcrumbs?.map(({ label, href }) => [h("a", { href }, label), icon("right")]);
  return h(
    "header",
    { class: "page-header" },
    h(
      "div",
      { class: "grow" },
      crumbs && h("nav", { class: "breadcrumbs", "aria-label": "Breadcrumbs" }, crumbs),
      h("div", { class: "row" }, h("h1", null, title), badges),
      description && h("p", { class: "muted" }, description),
    ),
    actions && h("div", { class: "row" }, actions),
  );
}

/**
 * @param {{title?: Child, description?: Child, actions?: Child, flush?: boolean}} options `flush` removes the
 *   padding. A table that is a direct child needs no such option.
 * @param {...Child} children
 */
export function card({ title, description, actions, flush }, ...children) {
  const heading = h("div", { class: "grow" }, title && h("h2", null, title), description && h("p", null, description));
  return h(
    "section",
    { class: "card" },
    (title || actions) && h("header", null, heading, actions && h("div", { class: "row" }, actions)),
    h("div", { class: ["card-body", flush && "flush"] }, children),
  );
}

/** @param {{label: string, value: Child, hint?: Child, tone?: Tone, chart?: Child, href?: string}} options */
export function stat({ label, value, hint, tone, chart, href }) {
  return h(
    href ? "a" : "div",
    { class: ["stat", tone], href },
    h("div", { class: "stat-label" }, label),
    h("div", { class: "stat-value" }, h("span", null, value ?? MISSING), chart),
    hint && h("div", { class: "stat-hint" }, hint),
  );
}

/**
 * A row of `stat` tiles.
 * @param {...Child} tiles
 */
export function stats(...tiles) {
  return h("div", { class: "stats" }, tiles);
}

/**
 * @param {Child} label
 * @param {Tone} [tone]
 * @param {string} [title]
 */
export function badge(label, tone = "neutral", title) {
  return h("span", { class: ["badge", tone], title }, label);
}

/**
 * A message within the page.
 * @param {Exclude<Tone, "neutral">} tone
 * @param {...Child} children
 */
export function alert(tone, ...children) {
  const attributes = { class: ["alert", tone], role: tone === "danger" ? "alert" : null };
  return h("div", attributes, icon(tone === "danger" ? "error" : tone), h("div", { class: "grow" }, children));
}

/** @param {([key: Child, value: Child] | false | null | undefined)[]} entries */
export function keyValues(entries) {
  const pairs = entries.map((entry) => entry && [h("dt", null, entry[0]), h("dd", null, entry[1] ?? MISSING)]);
  return h("dl", { class: "key-values" }, pairs);
}

/**
 * A horizontal bar.
 * @param {number} fraction From 0 to 1.
 * @param {string} label
 * @param {Tone} [tone]
 */
export function meter(fraction, label, tone) {
  const percent = Math.round(Math.min(Math.max(fraction || 0, 0), 1) * 100);
  const attributes = { class: ["meter", tone], role: "meter", "aria-label": label, "aria-valuenow": percent };
  return h("div", attributes, h("div", { style: { width: `${percent}%` } }));
}
