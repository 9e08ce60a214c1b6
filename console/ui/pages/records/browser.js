// The record browser of a topic: history, live tail, SQL filter, produce, import and export.

import { button } from "../../components/button.js";
import { alert } from "../../components/layout.js";
import { emptyState } from "../../components/states.js";
import { h, loadStyles, replace } from "../../lib/dom.js";
import { href, navigate } from "../../lib/router.js";
import { positionControls } from "./controls.js";
import { exportDialog } from "./export.js";
import { findSource, selectStatement } from "./filter.js";
import { filterBar } from "./filter-bar.js";
import { showHistory } from "./history.js";
import { importDialog } from "./import/dialog.js";
import { fileTarget } from "./import/target.js";
import { recordList } from "./list.js";
import { showLive } from "./live.js";
import { produceDialog } from "./produce/dialog.js";
import { readSelection, writeSelection } from "./selection.js";

await loadStyles(new URL("records.css", import.meta.url));

const NOTICES_MAX = 3;

/**
 * What the history and the live tail need to show one selection.
 * @typedef {object} View
 * @property {string} topic
 * @property {boolean} mayWrite
 * @property {import("./selection.js").Selection} selection
 * @property {ReturnType<typeof recordList>} list
 * @property {AbortSignal} signal Aborted when the selection changes.
 * @property {(text: string) => void} onNotice
 * @property {(error: unknown) => HTMLElement | false} onFilterError Returns the state to show in place of the
 *   records, if the error is one of the condition.
 */

/**
 * @param {object} options
 * @param {string} options.topic
 * @param {number} options.partitionCount
 * @param {boolean} options.mayWrite
 * @param {AbortSignal} options.signal
 * @param {URLSearchParams} options.query The page's query, in which the selection is kept.
 */
export function recordBrowser({ topic, partitionCount, mayWrite, signal, query }) {
  let selection = readSelection(query);
  let current = new AbortController();
  let pause = () => {};
  const [results, notices] = [h("div"), h("div", { class: "filter-notices" })];
  const onWritten = () => selection.mode !== "live" && load();
  /** @param {import("./record.js").TopicRecord} [original] */
  const produce = (original) => produceDialog({ topic, partitionCount, original, onWritten });
  const list = recordList({ topic, onCopy: mayWrite ? produce : undefined, onExpand: () => pause() });
  const filter = filterBar({
    topic,
    signal,
    where: selection.where,
    onChange: (where) => change({ where }),
    async onOpenSql(where) {
      navigate(href(["sql"], { sql: selectStatement(await findSource(topic, signal), { ...selection, where }) }));
    },
  });
  const refresh = button("Refresh", { icon: "refresh", iconOnly: true, onClick: load });

  /** @param {Partial<typeof selection>} changes */
  function change(changes) {
    selection = { ...selection, ...changes };
    writeSelection(query, selection);
    load();
  }

  /** @param {string} text */
  function onNotice(text) {
    if ([...notices.children].some((notice) => notice.textContent === text)) return;
    notices.append(alert("info", text));
    if (notices.childElementCount > NOTICES_MAX) notices.firstElementChild?.remove();
  }

  /** @param {unknown} error */
  function onFilterError(error) {
    const message = "Correct or clear the condition above.";
    return filter.showError(error) && emptyState({ icon: "filter", title: "The filter is not valid", message });
  }

  function load() {
    if (signal.aborted) return;
    current.abort();
    current = new AbortController();
    list.show([]);
    replace(notices);
    filter.showError(null);
    const view = {
      topic,
      mayWrite,
      selection,
      list,
      signal: AbortSignal.any([signal, current.signal]),
      onNotice,
      onFilterError,
    };
    const live = selection.mode === "live" ? showLive(view) : null;
    pause = live?.pause ?? (() => {});
    replace(results, live?.content ?? showHistory(view));
  }

  const files = mayWrite ? fileTarget(topic, signal, (file) => importDialog({ topic, file, onWritten })) : null;
  const actions = h(
    "div",
    { class: "row record-actions" },
    refresh,
    files &&
      button("Import", { icon: "upload", title: "Import a file, or drop one on this page", onClick: files.choose }),
    button("Export", {
      icon: "download",
      title: "Export records",
      onClick: () => exportDialog({ topic, selection, shown: list.records() }),
    }),
    mayWrite && button("Produce", { icon: "plus", kind: "primary", onClick: () => produce() }),
  );
  const toolbar = h("div", { class: "table-toolbar" }, positionControls(selection, partitionCount, change), actions);
  load();
  return h("div", { class: "table record-browser" }, toolbar, filter.element, notices, results, files?.element);
}
