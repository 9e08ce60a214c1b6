// The cluster's health, and its problems with their remedies.

import { icon } from "../../components/icon.js";
import { alert, badge } from "../../components/layout.js";
import { h } from "../../lib/dom.js";
import { topicLink } from "../groups/labels.js";

/**
 * @typedef {object} Problem
 * @property {string} kind
 * @property {"critical" | "warning"} severity
 * @property {string} summary
 * @property {string} detail
 * @property {string} remedy
 * @property {string[]} topics
 */

/** @param {Problem[]} problems */
export function healthBadge(problems) {
  if (problems.length === 0) return badge([icon("success"), "Healthy"], "success");
  const isCritical = problems.some((problem) => problem.severity === "critical");
  return isCritical ? badge([icon("error"), "Unhealthy"], "danger") : badge([icon("warning"), "Degraded"], "warning");
}

/**
 * Shows what is between backquotes as code.
 * @param {string} text
 */
function withCode(text) {
  return text.split("`").map((part, index) => (index % 2 === 1 ? h("code", null, part) : part));
}

/** @param {Problem} problem */
function problemAlert({ kind, severity, summary, detail, remedy, topics }) {
  const links = topics.flatMap((topic, index) => [index > 0 && ", ", topicLink(topic)]);
  const pipelines = kind === "stopped_pipelines" && [" ", h("a", { href: "#/pipelines" }, "Go to pipelines")];
  const element = alert(
    severity === "critical" ? "danger" : "warning",
    h("strong", null, summary),
    h("div", null, detail, " ", withCode(remedy), pipelines),
    topics.length > 0 && h("div", { class: "small problem-topics" }, "Affected topics include ", links),
  );
  // Each refresh would announce an alert again.
  element.setAttribute("role", "listitem");
  return element;
}

/** @param {Problem[]} problems */
export function problemList(problems) {
  const attributes = { class: "problems", role: "list", "aria-label": "Problems" };
  return problems.length > 0 && h("div", attributes, problems.map(problemAlert));
}
