// The page of one pipeline.

import { sparkline } from "../../components/chart.js";
import { codeView } from "../../components/code.js";
import { alert, card, keyValues, pageHeader, stat, stats } from "../../components/layout.js";
import { liveView } from "../../components/states.js";
import { api, path } from "../../lib/api.js";
import { h, loadStyles, replace } from "../../lib/dom.js";
import { formatBytes, formatCount, formatDuration, formatRate, formatTime, plural } from "../../lib/format.js";
import { href } from "../../lib/router.js";
import { actions } from "./actions.js";
import { operatorGraph } from "./graph.js";
import { outcomeBar } from "./outcomes.js";
import { basisOf, Rate } from "./rates.js";
import { savepointList } from "./savepoints.js";
import { stateBadges, topicLink, watermarkDelay } from "./status.js";
import { taskTable } from "./tasks.js";
import { watermarkView } from "./watermarks.js";

await loadStyles(new URL("pipelines.css", import.meta.url));

/** @typedef {import("./types.js").Pipeline} Pipeline */

const BREADCRUMBS = [{ label: "Pipelines", href: href(["pipelines"]) }];

/** @param {import("../../lib/router.js").Page} page */
export default function render({ root, params, signal, setTitle }) {
  setTitle(params.name);
  /** @type {() => unknown} */
  const refresh = () => view.refresh();
  const header = h("div", null, pageHeader({ title: params.name, breadcrumbs: BREADCRUMBS }));
  const [notices, totals, statement] = [h("div", { class: "stack" }), h("div"), h("div")];
  const warnings = h("ul");
  const warningCard = card({ title: "Warnings" }, warnings);
  const parts = [outcomeBar(), operatorGraph(signal), watermarkView(), taskTable(), savepointList(refresh)];
  const rate = new Rate();
  // Static parts are rebuilt only when they change, so that selected text stays and no alert is announced twice.
  let shown = "";
  const view = liveView({
    signal,
    interval: 1000,
    load: (signal) => api.get(path`/v1/pipelines/${params.name}`, { signal }),
    /** @param {Pipeline} pipeline */
    render(pipeline) {
      const { id, generation, state, reason, tasks, reported_tasks, can_alter } = pipeline;
      const version = [id, generation, state, reason, tasks, reported_tasks, can_alter].join();
      if (version !== shown) {
        replace(header, headerOf(pipeline, refresh));
        replace(notices, noticesOf(pipeline));
        replace(statement, statementCard(pipeline));
      }
      shown = version;
      replace(totals, totalsOf(pipeline, rate.add(pipeline.timestamp, pipeline.outcomes?.rows, basisOf(pipeline))));
      if (warnings.textContent !== pipeline.warnings.join("")) {
        const items = pipeline.warnings.map((text) => h("li", null, text));
        replace(warnings, items);
      }
      const problems = [notices.hasChildNodes() && notices, warnings.hasChildNodes() && warningCard];
      return [problems, totals, parts.map((part) => part.update(pipeline)), statement];
    },
  });
  root.append(header, view.element);
}

/**
 * @param {Pipeline} pipeline
 * @param {() => unknown} refresh
 */
function headerOf(pipeline, refresh) {
  const sources = pipeline.sources.map((topic, index) => [index > 0 && ", ", topicLink(topic)]);
  return pageHeader({
    title: pipeline.name,
    breadcrumbs: BREADCRUMBS,
    badges: stateBadges(pipeline),
    description: sources.length > 0 && h("span", null, "Reads ", sources, " and writes ", topicLink(pipeline.output)),
    actions: actions(pipeline, refresh),
  });
}

/** @param {Pipeline} pipeline */
function noticesOf({ state, reason, is_stalled, is_partial, tasks, reported_tasks }) {
  const paused = "The pipeline is paused and reports no progress. Its sources keep their records until it resumes.";
  const partial = `Only ${reported_tasks} of ${plural(tasks, "task")} are reported, so the totals are too low.`;
  const cause = state === "running" && " The others are starting, or their broker is down.";
  const stopped = is_stalled ? "The pipeline is stalled: " : "The pipeline has stopped: ";
  return [
    state === "stopped" && alert("danger", h("strong", null, stopped), reason),
    state === "invalid" && alert("danger", h("strong", null, "The statement cannot be compiled: "), reason),
    state === "paused" && reason !== null && alert("danger", h("strong", null, "A broker paused it: "), reason),
    state === "paused" && alert("info", paused),
    is_partial && alert("warning", partial, cause),
  ];
}

/**
 * @param {Pipeline} pipeline
 * @param {Rate} rate
 */
function totalsOf(pipeline, rate) {
  const { outcomes, lag, watermark, uses_event_time, state_bytes, stages } = pipeline;
  const tasks = stages.flatMap((stage) => stage.partitions);
  const spilled = tasks.reduce((sum, task) => sum + Number(task.progress?.spilled_bytes ?? 0), 0);
  const noWatermark = uses_event_time ? "No watermark" : "No operator waits for one";
  return stats(
    stat({
      label: "Rows in",
      value: formatRate(rate.value),
      chart: sparkline(rate.history, { width: 72 }),
      hint: outcomes && `${formatCount(outcomes.rows)} in total`,
    }),
    stat({ label: "Lag", value: formatCount(lag), hint: "Records to apply" }),
    stat({
      label: "Watermark delay",
      value: formatDuration(watermarkDelay(pipeline, pipeline.timestamp)),
      hint: watermark === null ? noWatermark : `At ${formatTime(watermark)}`,
    }),
    stat({
      label: "State size",
      value: formatBytes(state_bytes),
      hint: state_bytes !== null && (spilled > 0 ? `${formatBytes(spilled)} on disk` : "All in memory"),
    }),
  );
}

/** @param {Pipeline} pipeline */
function statementCard({ sql, created_at, owner, rules_version, cpu_ms, memory_bytes, disk_bytes, held_bytes }) {
  return card(
    { title: "Statement" },
    codeView(`${sql};`, "sql"),
    keyValues([
      ["Created", formatTime(created_at)],
      owner !== null && ["Owner", owner],
      ["Rules version", rules_version],
      ["CPU time", formatDuration(cpu_ms)],
      ["Memory", formatBytes(memory_bytes)],
      ["Disk", formatBytes(disk_bytes)],
      ["Held in sources", formatBytes(held_bytes)],
    ]),
  );
}
