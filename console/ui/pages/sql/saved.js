// Dashboards. One is wholly described by its URL; the browser only keeps a list of them for each user.

import { dialog } from "../../components/dialog.js";
import { field, input } from "../../components/form.js";
import { toast } from "../../components/toast.js";
import { h } from "../../lib/dom.js";
import { href, navigate } from "../../lib/router.js";
import { session } from "../../lib/session.js";
import { readStored, writeStored } from "../../lib/storage.js";
import { hasSecret, isContinuous, onlyReads, splitStatements } from "./syntax.js";

/** @typedef {{name: string, sql: string, choices: import("./chart-settings.js").Choices}} Dashboard */

const DASHBOARDS_MAX = 200;
const SCRIPT_CHARS_MAX = 10_000;

const storageKey = () => `sql.dashboards.${session.principal}`;

/** @returns {(Dashboard & {savedAt: number})[]} */
export function savedDashboards() {
  const stored = readStored(storageKey(), /** @type {any} */ ([]));
  return Array.isArray(stored) ? stored.filter((it) => typeof it?.name === "string" && typeof it.sql === "string") : [];
}

/**
 * @param {"dashboard" | "sql"} page
 * @param {Dashboard} dashboard
 */
export function dashboardHref(page, { name, sql, choices }) {
  return href([page], { name, sql, ...choices });
}

/** @param {Dashboard[]} dashboards */
function store(dashboards) {
  if (!writeStored(storageKey(), dashboards)) throw new Error("The browser's storage is full or disabled.");
}

/** @param {string} name */
export function deleteDashboard(name) {
  store(savedDashboards().filter((it) => it.name !== name));
}

/**
 * Replaces the dashboard of the same name. Throws if the script cannot be a dashboard.
 * @param {Dashboard} dashboard
 */
function saveDashboard(dashboard) {
  const statements = splitStatements(dashboard.sql);
  const change = statements.find((statement) => !onlyReads(statement));
  const others = savedDashboards().filter(({ name }) => name !== dashboard.name);
  const problem = [
    statements.length === 0 && "Write a query first.",
    change && `A dashboard only reads. Remove the ${change.words[0]} statement, or select just the query.`,
    statements.slice(0, -1).some((it) => isContinuous(it) && !it.words.includes("LIMIT")) &&
      "A continuous query never ends, so it must be the last statement.",
    hasSecret(dashboard.sql) && "The query seems to contain a secret, which the dashboard's URL would reveal.",
    dashboard.sql.length > SCRIPT_CHARS_MAX && "The query is too long for a URL. Move a part of it into a view.",
    others.length >= DASHBOARDS_MAX && `This browser has ${DASHBOARDS_MAX} dashboards. Delete one first.`,
  ].find(Boolean);
  if (problem) throw new Error(problem);
  const entry = { ...dashboard, savedAt: Date.now() };
  store([entry, ...others]);
}

/**
 * Asks for a name, saves the dashboard and opens it.
 * @param {Dashboard} dashboard
 */
export function askToSave(dashboard) {
  const name = input({ value: dashboard.name, required: true, maxlength: 100, pattern: ".*\\S.*" });
  const note = h("p", { class: "muted" }, "The dashboard's URL contains the query and the chart, so you can share it.");
  const { submit } = dialog({
    title: "Save as a dashboard",
    content: [field("Name", name), note],
    submitLabel: "Save",
    onSubmit() {
      const named = { ...dashboard, name: name.value.trim() };
      saveDashboard(named);
      navigate(dashboardHref("dashboard", named));
      toast("Dashboard saved");
    },
  });
  const updateLabel = () => {
    submit.textContent = savedDashboards().some((it) => it.name === name.value.trim()) ? "Replace" : "Save";
  };
  name.addEventListener("input", updateLabel);
  updateLabel();
}
