// Tabs, and the segmented control for a choice among a few values.

import { isAbort } from "../lib/api.js";
import { h, replace, uniqueId } from "../lib/dom.js";
import { errorState } from "./states.js";

/** @typedef {import("../lib/dom.js").Child} Child */
/**
 * @typedef {object} Tab
 * @property {string} id
 * @property {Child} label
 * @property {(signal: AbortSignal) => Child | Promise<Child>} render Called at each selection. The signal is
 *   aborted when the user leaves the tab.
 */

/**
 * Moves among `buttons` with the arrow keys, Home and End.
 * @param {KeyboardEvent} event
 * @param {HTMLElement[]} buttons
 */
function moveSelection(event, buttons) {
  const index = buttons.indexOf(/** @type {HTMLElement} */ (event.target));
  const next = { ArrowLeft: index - 1, ArrowRight: index + 1, Home: 0, End: -1 }[event.key];
  if (next === undefined || event.altKey || event.metaKey) return;
  event.preventDefault();
  const target = buttons.at(next % buttons.length);
  target?.focus();
  target?.click();
}

/**
 * @param {object} options
 * @param {string} options.label
 * @param {Tab[]} options.tabs
 * @param {import("../lib/router.js").Page} [options.page] Keeps the selection in the URL's `tab` parameter.
 * @param {AbortSignal} [options.signal] Needed without `page`.
 */
export function tabs({ label, tabs, page, signal = page?.signal }) {
  const panel = h("div", { class: "stack", role: "tabpanel" });
  const buttons = tabs.map((tab) =>
    h("button", { type: "button", role: "tab", id: uniqueId(), onclick: () => select(tab.id) }, tab.label),
  );
  let current = new AbortController();
  let selected = -1;
  signal?.addEventListener("abort", () => current.abort());

  /** @param {string | null | undefined} id */
  async function select(id) {
    const found = tabs.findIndex((tab) => tab.id === id);
    const index = Math.max(found, 0);
    if (index === selected || signal?.aborted) return;
    if (selected >= 0) page?.setQuery({ tab: index === 0 ? null : id });
    selected = index;
    current.abort();
    current = new AbortController();
    const own = current.signal;
    for (const [position, button] of buttons.entries()) {
      button.ariaSelected = String(position === index);
      button.tabIndex = position === index ? 0 : -1;
    }
    panel.setAttribute("aria-labelledby", buttons[index].id);
    replace(panel);
    try {
      const content = await tabs[index].render(own);
      if (!own.aborted) replace(panel, content);
    } catch (error) {
      if (!own.aborted && !isAbort(error)) replace(panel, errorState(error));
    }
  }

  select(page?.query.get("tab"));
  const list = h("div", { class: "tabs", role: "tablist", "aria-label": label }, buttons);
  list.addEventListener("keydown", (event) => moveSelection(event, buttons));
  return { element: h("div", { class: "stack" }, list, panel), select };
}

/**
 * @template {string | number} V
 * @param {object} options
 * @param {string} options.label
 * @param {{value: V, label: Child, title?: string}[]} options.options
 * @param {V} options.value
 * @param {(value: V) => unknown} options.onChange
 */
export function segmented({ label, options, value, onChange }) {
  const buttons = options.map((option) => {
    const onclick = () => {
      mark(option.value);
      onChange(option.value);
    };
    const { title } = option;
    return h("button", { type: "button", role: "radio", title, "aria-label": title, onclick }, option.label);
  });
  /** @param {V} selected */
  function mark(selected) {
    const index = options.findIndex((option) => option.value === selected);
    for (const [position, button] of buttons.entries()) {
      button.ariaChecked = String(position === index);
      button.tabIndex = position === Math.max(index, 0) ? 0 : -1;
    }
  }
  mark(value);
  const group = h("div", { class: "segmented", role: "radiogroup", "aria-label": label }, buttons);
  group.addEventListener("keydown", (event) => moveSelection(event, buttons));
  return group;
}
