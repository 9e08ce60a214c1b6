// The scripts that this user has run in this browser. A script with a secret is never stored.

import { button } from "../../components/button.js";
import { confirm } from "../../components/dialog.js";
import { h, replace } from "../../lib/dom.js";
import { formatAgo } from "../../lib/format.js";
import { session } from "../../lib/session.js";
import { readStored, writeStored } from "../../lib/storage.js";
import { hasSecret } from "./syntax.js";

const ENTRIES_MAX = 50;
const SCRIPT_CHARS_MAX = 10_000;

const storageKey = () => `sql.history.${session.principal}`;

/** @returns {{sql: string, at: number}[]} The latest first. */
function readHistory() {
  const stored = readStored(storageKey(), /** @type {any} */ ([]));
  return Array.isArray(stored) ? stored.filter((entry) => typeof entry?.sql === "string") : [];
}

/** @param {(sql: string) => void} onOpen */
export function historyPanel(onOpen) {
  const element = h("div", { class: "sql-list" });

  /** @param {ReturnType<typeof readHistory>} entries */
  function store(entries) {
    writeStored(storageKey(), entries.slice(0, ENTRIES_MAX));
    update();
  }

  function clear() {
    const message = "The history of your queries in this browser cannot be restored.";
    return confirm({ title: "Clear the history?", message, confirmLabel: "Clear", onConfirm: () => store([]) });
  }

  function update() {
    const entries = readHistory().map(({ sql, at }) =>
      h(
        "button",
        { type: "button", class: "sql-item sql-past", onclick: () => onOpen(sql) },
        h("code", null, sql.slice(0, 300)),
        h("small", null, formatAgo(at)),
      ),
    );
    const empty = h("p", null, "The queries that you run are listed here.");
    const footer = button("Clear history", { small: true, kind: "ghost", icon: "trash", onClick: clear });
    replace(element, entries, entries.length > 0 ? footer : empty);
    return element;
  }

  /** @param {string} script */
  function add(script) {
    const sql = script.trim();
    if (sql.length > SCRIPT_CHARS_MAX || hasSecret(sql)) return;
    store([{ sql, at: Date.now() }, ...readHistory().filter((entry) => entry.sql !== sql)]);
  }

  return { update, add };
}
