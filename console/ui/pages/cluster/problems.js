// The cluster's health, and its problems with their remedies.

import { copyButton } from "../../components/button.js";
import { icon } from "../../components/icon.js";
import { alert, badge } from "../../components/layout.js";
import { h, replace } from "../../lib/dom.js";
import { formatDuration, formatTime } from "../../lib/format.js";
import { topicLink } from "../groups/labels.js";
import { sentence } from "./labels.js";

/** @typedef {import("./types.js").Problem} Problem */

const TONES = /** @type {const} */ ({ critical: "danger", warning: "warning", notice: "info" });
const MINUTE_MS = 60_000;

/** @param {Problem[]} problems */
export function healthBadge(problems) {
  const has = (/** @type {Problem["severity"]} */ severity) => problems.some((it) => it.severity === severity);
  if (has("critical")) return badge([icon("error"), "Unhealthy"], "danger");
  if (has("warning")) return badge([icon("warning"), "Degraded"], "warning");
  return badge([icon("success"), "Healthy"], "success");
}

/** @type {(since: number, now: number) => HTMLElement} */
function sinceLabel(since, now) {
  const minutes = Math.floor((now - since) / MINUTE_MS);
  const age = minutes > 0 && ` (${formatDuration(minutes * MINUTE_MS)})`;
  const title = "When a running broker first noticed it";
  return h("span", { class: "muted small nowrap", title }, `Since ${formatTime(since)}`, age);
}

/** @type {(problem: Problem, now: number) => HTMLElement} */
function problemAlert({ kind, severity, summary, detail, since, remedy, command, topics }, now) {
  const links = topics.flatMap((topic, index) => [index > 0 && ", ", topicLink(topic)]);
  const page = kind.endsWith("_pipelines") ? "pipelines" : /connector|mirror|_wal$/.test(kind) && "connectors";
  const link = page && [" ", h("a", { href: `#/${page}` }, `Go to ${page}`)];
  const element = alert(
    TONES[severity],
    h("div", { class: "row spread" }, h("strong", null, summary), sinceLabel(since, now)),
    h("div", null, sentence(detail), " ", sentence(remedy), link),
    topics.length > 0 && h("div", { class: "small" }, "Affected topics include ", links),
    command && h("div", { class: "problem-command" }, h("code", null, command), copyButton(command, "Copy command")),
  );
  // Each refresh would announce an alert again.
  element.setAttribute("role", "listitem");
  return element;
}

/** Returns a function that shows problems. It leaves unchanged ones in place, so their text stays selected. */
export function problemList() {
  const element = h("div", { class: "problems", role: "list", "aria-label": "Problems" });
  return (/** @type {Problem[]} */ problems, /** @type {number} */ now) => {
    const items = problems.map((problem, index) => {
      const [item, old] = [problemAlert(problem, now), element.children[index]];
      return old?.isEqualNode(item) ? old : item;
    });
    replace(element, items);
    return problems.length > 0 && element;
  };
}
