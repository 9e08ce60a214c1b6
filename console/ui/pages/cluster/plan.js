// The dialog of every change of the cluster. It shows the plan, and executes only the change that was planned.

import { button } from "../../components/button.js";
import { dialog } from "../../components/dialog.js";
import { icon } from "../../components/icon.js";
import { alert } from "../../components/layout.js";
import { loadingState } from "../../components/states.js";
import { table } from "../../components/table.js";
import { toast } from "../../components/toast.js";
import { api } from "../../lib/api.js";
import { h, replace } from "../../lib/dom.js";
import { formatBytes, formatCount, plural } from "../../lib/format.js";
import { debounce } from "../../lib/poll.js";
import { replicaChange, sentence } from "./labels.js";

/** @typedef {import("./types.js").Change} Change */
/** @typedef {import("./types.js").Plan} Plan */
/** @typedef {import("./types.js").BrokerPlan} BrokerPlan */

/**
 * @param {"replicas" | "leaders" | "bytes"} id
 * @param {string} label
 * @param {(value: number) => string} format
 * @returns {import("../../components/table.js").Column<BrokerPlan>}
 */
function loadColumn(id, label, format) {
  /** @param {BrokerPlan} broker */
  function render(broker) {
    const [before, after] = [broker[`${id}_before`], broker[`${id}_after`]];
    if (before === after) return h("span", { class: "muted" }, format(after));
    const to = [icon("arrow"), h("span", { class: "visually-hidden" }, " to ")];
    return h("span", { class: "load-change" }, format(before), to, h("strong", null, format(after)));
  }
  return { id, label, numeric: true, value: (broker) => broker[`${id}_after`], render };
}

/** @type {import("../../components/table.js").Column<BrokerPlan>[]} */
const BROKER_COLUMNS = [
  { id: "id", label: "Broker" },
  loadColumn("replicas", "Replicas", formatCount),
  loadColumn("leaders", "Leaders", formatCount),
  loadColumn("bytes", "Size", formatBytes),
];

/** @type {import("../../components/table.js").Column<Plan["moves"][number]>[]} */
const MOVE_COLUMNS = [
  { id: "topic", label: "Topic", class: "move-topic" },
  { id: "partition", label: "Partition", numeric: true },
  { id: "to", label: "Brokers", title: "The leader is first", sortable: false, render: replicaChange },
  { id: "bytes", label: "To copy", numeric: true, render: ({ bytes }) => formatBytes(bytes) },
];

/** @type {(title: string, note: string, content: HTMLElement | false) => HTMLElement} */
function section(title, note, content) {
  const heading = h("div", { class: "row spread" }, h("h3", null, title), h("small", { class: "muted" }, note));
  return h("section", { class: "plan-section" }, heading, content);
}

/** @param {Plan} plan */
function planView({ summary, has_effect, moves, move_count, bytes, brokers, warnings }) {
  const state = { limit: 5 };
  const listed = moves.length < move_count ? `, ${formatCount(moves.length)} listed` : "";
  const totals = `${plural(move_count, "partition")}${listed} · ${formatBytes(bytes)} to copy`;
  const loads = table({ label: "Load of the brokers", columns: BROKER_COLUMNS, rows: brokers, state });
  const list = table({ label: "Planned moves", columns: MOVE_COLUMNS, rows: moves, state });
  return [
    h("div", { role: "status" }, alert(has_effect ? "info" : "success", sentence(summary))),
    warnings.map((warning) => alert("warning", sentence(warning))),
    brokers.length > 0 && section("Brokers", "Before and after", loads.element),
    move_count > 0 && section("Moves", totals, moves.length > 0 && list.element),
  ];
}

/**
 * A warning that the plan did not have, such as of a failed election, replaces the message of success.
 * @type {(executed: Plan, plannedWarnings: string[], done: string) => void}
 */
function report({ has_effect, summary, warnings }, plannedWarnings, done) {
  const added = warnings.filter((warning) => !plannedWarnings.includes(warning));
  if (added.length > 0) toast(`The change was executed. ${added.join(" ")}`, "danger");
  else if (has_effect) toast(done);
  else toast(summary, "info");
}

/**
 * @param {object} options
 * @param {string} options.title
 * @param {string} options.description
 * @param {import("../../lib/dom.js").Child} [options.controls] Any input in them plans again.
 * @param {() => Change} options.change Throws what is to be corrected in the controls.
 * @param {string} [options.submitLabel] Without it, the plan is only shown.
 * @param {string} [options.done] The toast after the change.
 * @param {boolean} [options.danger]
 * @param {() => unknown} [options.onDone]
 */
export function openPlan({ title, description, controls, change, submitLabel, done = "Done", danger, onDone }) {
  const form = h("div", { class: "stack", hidden: !controls }, controls);
  const preview = h("div", { class: "stack plan" }, loadingState("Planning…"));
  /** @type {{request: Change, warnings: string[]} | null} */
  let planned = null;
  let pending = new AbortController();
  const { submit, signal } = dialog({
    title,
    size: "wide",
    content: [h("p", { class: "muted" }, description), form, preview],
    actions: button("Plan again", { icon: "refresh", onClick: load }),
    submitLabel,
    // "Cancel" would be ambiguous beside "Cancel moves".
    cancelLabel: "Close",
    danger,
    async onSubmit() {
      if (!planned) return false;
      const shown = planned.warnings;
      /** @type {Plan} */
      const executed = await api.post("/v1/cluster/changes/execute", planned.request);
      report(executed, shown, done);
      onDone?.();
      return true;
    },
  });

  /** A plan that no longer matches the controls must not be executed. */
  function invalidate() {
    pending.abort();
    planned = null;
    submit.disabled = true;
    preview.ariaBusy = "true";
  }

  async function load() {
    invalidate();
    pending = new AbortController();
    const own = AbortSignal.any([signal, pending.signal]);
    try {
      const request = change();
      /** @type {Plan} */
      const plan = await api.post("/v1/cluster/changes/plan", request, { signal: own });
      if (own.aborted) return;
      replace(preview, planView(plan));
      planned = plan.has_effect ? { request, warnings: plan.warnings } : null;
      submit.disabled = !planned;
    } catch (error) {
      if (own.aborted) return;
      replace(preview, alert("danger", sentence(error instanceof Error ? error.message : String(error))));
    }
    preview.ariaBusy = null;
  }

  const loadSoon = debounce(load, 150);
  form.addEventListener("input", () => {
    invalidate();
    loadSoon();
  });
  load();
}
