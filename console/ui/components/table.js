// A table with search, sorting and paging. It renders one page, and a refresh touches only changed cells.

import { h, replace } from "../lib/dom.js";
import { formatCount, MISSING } from "../lib/format.js";
import { isNumeric, printJson } from "../lib/json.js";
import { debounce } from "../lib/poll.js";
import { button } from "./button.js";
import { searchBox } from "./form.js";
import { icon } from "./icon.js";
import { emptyState, loadingState } from "./states.js";

/** @typedef {import("../lib/dom.js").Child} Child */
/**
 * @template R
 * @typedef {object} Column
 * @property {string} id The sort key, and by default the row's property to show.
 * @property {string} label
 * @property {(row: R) => unknown} [value] What is sorted and searched, and by default shown.
 * @property {(row: R) => Child} [render]
 * @property {boolean} [numeric] Aligned right, by default shown with `formatCount`, and first sorted descending.
 * @property {boolean} [sortable] By default true, if the column has a label.
 * @property {string} [width] A CSS length.
 * @property {string} [class] For its cells, such as "mono", "truncate" or "actions".
 * @property {string} [title] Explains the column.
 * @property {boolean} [keepControls] Its controls use only the row's key, so they stay while they look the same, and
 *   a dialog can return the focus to them.
 */
/** @typedef {{search: string, sort: string, descending: boolean, offset: number, limit: number}} TableState */
/**
 * @template R
 * @typedef {object} TableOptions
 * @property {string} label The accessible name.
 * @property {Column<R>[]} columns
 * @property {R[]} [rows] Without them, the table shows a loading state until `update`.
 * @property {(row: R) => unknown} [key] Identifies a row across updates. By default its position does.
 * @property {string} [search] The label of the search box, if there is to be one.
 * @property {Child} [toolbar] Controls beside the search box.
 * @property {Partial<TableState>} [state] The initial state. `limit` is the page size, by default 50.
 * @property {(row: R) => string} [rowHref] Makes the first cell a link, which a click on the row follows.
 * @property {(row: R) => unknown} [onRowClick] Also called by Enter.
 * @property {Child} [empty] Shown if there are no rows and no search.
 * @property {(state: TableState) => unknown} [onChange] Called when the user searches, sorts or pages.
 * @property {boolean} [remote] The server searches, sorts and pages: pass `state` to it, and call
 *   `update(rows, total)` with one page.
 */

const collator = new Intl.Collator("en", { numeric: true });

/** @type {<R>(column: Column<R>, row: R) => any} */
const cellValue = (column, row) => (column.value ? column.value(row) : /** @type {any} */ (row)[column.id]);

/** @type {(a: unknown, b: unknown) => number} */
function compare(a, b) {
  if (typeof a === "number" && typeof b === "number") return a - b;
  if (!isNumeric(a) || !isNumeric(b)) return collator.compare(String(a), String(b));
  return Number(a) - Number(b) || (Number(a) < 0 ? -1 : 1) * collator.compare(String(a), String(b));
}

/**
 * Applies the search and the order. Missing values come last.
 * @template R
 * @param {R[]} rows
 * @param {Column<R>[]} columns
 * @param {TableState} state
 */
function arrange(rows, columns, { search, sort, descending }) {
  const needle = search.toLowerCase();
  const searched = columns.filter((column) => !column.numeric);
  const matches = (/** @type {R} */ row) =>
    searched.some((column) => `${cellValue(column, row) ?? ""}`.toLowerCase().includes(needle));
  const found = needle ? rows.filter(matches) : rows;
  const column = columns.find((it) => it.id === sort);
  if (!column) return found;
  return found
    .map((row) => ({ row, value: cellValue(column, row) ?? null }))
    .sort(({ value: a }, { value: b }) => {
      if (a === null || b === null) return Number(a === null) - Number(b === null);
      return descending ? compare(b, a) : compare(a, b);
    })
    .map(({ row }) => row);
}

/**
 * @template R
 * @param {TableOptions<R>} options
 * @param {R} row
 */
function renderCells({ columns, rowHref }, row) {
  return columns.map((column, index) => {
    const plain = () => (column.numeric ? formatCount(cellValue(column, row)) : `${cellValue(column, row) ?? MISSING}`);
    const content = column.render ? column.render(row) : plain();
    const linked = rowHref && index === 0 ? h("a", { class: "row-link", href: rowHref(row) }, content) : content;
    return h("td", { class: [column.numeric && "numeric", column.class] }, linked);
  });
}

/**
 * Returns a function that shows rows in `body`.
 * @template R
 * @param {TableOptions<R>} options
 * @param {HTMLElement} body
 */
function rowRenderer(options, body) {
  const { key, rowHref, onRowClick } = options;
  /** @typedef {{element: HTMLTableRowElement, row: R}} Entry */
  /** @type {Map<unknown, Entry>} */
  let entries = new Map();

  /** @param {R} row */
  function create(row) {
    const element = h("tr", { class: (rowHref || onRowClick) && "clickable", tabindex: onRowClick && 0 });
    const entry = { element, row };
    const activate = () => (onRowClick ? onRowClick(entry.row) : element.querySelector("a")?.click());
    if (!rowHref && !onRowClick) return entry;
    element.addEventListener("click", ({ target }) => {
      const isControl = target instanceof Element && target.closest("a, button, input, select, label, summary");
      if (!isControl && !getSelection()?.toString()) activate();
    });
    element.addEventListener("keydown", (event) => {
      if (event.key !== "Enter" || event.target !== element) return;
      event.preventDefault();
      activate();
    });
    return entry;
  }

  return (/** @type {R[]} */ rows) => {
    const previous = entries;
    entries = new Map();
    for (const [position, row] of rows.entries()) {
      const own = key ? `${key(row)}` : position;
      const id = entries.has(own) ? position : own;
      const entry = previous.get(id) ?? create(row);
      const cells = renderCells(options, row).map((cell, index) => {
        const old = entry.element.cells[index];
        if (!old?.isEqualNode(cell)) return cell;
        if (options.columns[index].keepControls) return old;
        // A control's listener refers to the row that it was rendered for.
        const isStale = old.querySelector("button, input, select") && printJson(entry.row) !== printJson(row);
        return isStale ? cell : old;
      });
      replace(entry.element, cells);
      entry.row = row;
      entries.set(id, entry);
    }
    const elements = [...entries.values()].map((entry) => entry.element);
    replace(body, elements);
  };
}

/**
 * @template R
 * @param {TableOptions<R>} options
 */
export function table(options) {
  const { label, columns, remote } = options;
  /** @type {TableState} */
  const state = { search: "", sort: "", descending: false, offset: 0, limit: 50, ...options.state };
  let rows = options.rows;
  let remoteTotal = 0;

  const body = h("tbody");
  const showRows = rowRenderer(options, body);
  const placeholder = h("div");
  const range = h("span", { class: "grow" });
  const turn = (/** @type {number} */ pages) => change({ offset: Math.max(0, state.offset + pages * state.limit) });
  const previous = button("Previous page", { icon: "left", iconOnly: true, small: true, onClick: () => turn(-1) });
  const next = button("Next page", { icon: "right", iconOnly: true, small: true, onClick: () => turn(1) });
  const footer = h("div", { class: "table-footer" }, range, previous, next);
  const headers = columns.map(header);
  const onSearch = debounce((/** @type {string} */ search) => change({ search, offset: 0 }), remote ? 200 : 50);
  const search = options.search && searchBox(options.search, onSearch, state.search);
  const grid = h("table", { "aria-label": label }, h("thead", null, h("tr", null, headers)), body);
  const element = h(
    "div",
    { class: "table" },
    (search || options.toolbar) && h("div", { class: "table-toolbar" }, search, options.toolbar),
    h("div", { class: "table-scroll" }, grid),
    placeholder,
    footer,
  );

  /** @param {Column<R>} column */
  function header({ id, label, numeric = false, sortable = label !== "", width, title }) {
    const onclick = () => change({ sort: id, descending: state.sort === id ? !state.descending : numeric, offset: 0 });
    const attributes = { scope: "col", class: numeric && "numeric", style: width ? { width } : undefined, title };
    return h("th", attributes, sortable ? h("button", { type: "button", onclick }, label, icon("up")) : label);
  }

  /** @param {Partial<TableState>} changes */
  function change(changes) {
    Object.assign(state, changes);
    if (!remote) render();
    options.onChange?.(state);
  }

  function emptyContent() {
    if (!rows) return loadingState();
    if (!state.search) return options.empty ?? emptyState({ title: "Nothing to show" });
    return emptyState({ icon: "search", title: "No matches", message: `Nothing matches “${state.search}”.` });
  }

  function render() {
    const all = remote ? (rows ?? []) : arrange(rows ?? [], columns, state);
    const total = remote ? remoteTotal : all.length;
    if (rows && state.offset > 0 && state.offset >= total) {
      // The last page has vanished.
      return change({ offset: Math.max(0, Math.ceil(total / state.limit) - 1) * state.limit });
    }
    const shown = remote ? all : all.slice(state.offset, state.offset + state.limit);
    showRows(shown);
    for (const [index, { id }] of columns.entries()) {
      headers[index].ariaSort = id === state.sort ? (state.descending ? "descending" : "ascending") : null;
    }
    grid.hidden = shown.length === 0;
    replace(placeholder, shown.length === 0 && emptyContent());
    footer.hidden = total <= state.limit;
    const [first, last] = [state.offset + 1, state.offset + shown.length].map(formatCount);
    range.textContent = `${first}–${last} of ${formatCount(total)}`;
    previous.disabled = state.offset === 0;
    next.disabled = state.offset + state.limit >= total;
  }

  /**
   * Shows new rows, and returns the table's element.
   * @param {R[]} latest
   */
  function update(latest, total = latest.length) {
    [rows, remoteTotal] = [latest, total];
    render();
    return element;
  }

  render();
  return { element, state, update };
}
