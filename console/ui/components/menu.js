// A button that opens a list of actions. The browser closes the list on Escape and on a click outside.

import { h } from "../lib/dom.js";
import { button } from "./button.js";
import { icon } from "./icon.js";

/** @typedef {{label: string, onSelect: () => unknown, danger?: boolean}} MenuItem */

const GAP_PX = 4;

/** @type {(opener: HTMLElement, label: string, items: MenuItem[]) => HTMLElement} */
function openMenu(opener, label, items) {
  const controller = new AbortController();
  function close() {
    menu.remove();
    controller.abort();
    opener.focus({ preventScroll: true });
  }
  const entries = items.map(({ label, onSelect, danger }) => {
    const onclick = () => {
      close();
      onSelect();
    };
    return h("button", { type: "button", role: "menuitem", tabindex: -1, class: danger && "danger", onclick }, label);
  });
  const menu = h("div", { class: "menu", role: "menu", popover: "auto", "aria-label": label }, entries);
  menu.addEventListener("keydown", (event) => {
    if (event.key === "Tab") return close();
    const index = entries.indexOf(/** @type {HTMLButtonElement} */ (event.target));
    const next = { ArrowUp: index - 1, ArrowDown: index + 1, Home: 0, End: -1 }[event.key];
    if (next === undefined) return;
    event.preventDefault();
    entries.at(next % entries.length)?.focus();
  });
  menu.addEventListener("toggle", () => {
    if (menu.matches(":popover-open")) return;
    menu.remove();
    controller.abort();
  });
  for (const type of ["hashchange", "resize"]) addEventListener(type, close, { signal: controller.signal });
  // Outside the opener's table, the menu is neither clipped nor replaced by a refresh.
  document.body.append(menu);
  menu.showPopover();
  const { top, right, bottom } = opener.getBoundingClientRect();
  const fitsBelow = bottom + GAP_PX + menu.offsetHeight <= innerHeight;
  menu.style.top = `${scrollY + (fitsBelow ? bottom + GAP_PX : top - GAP_PX - menu.offsetHeight)}px`;
  menu.style.left = `${scrollX + Math.max(right - menu.offsetWidth, 0)}px`;
  entries[0]?.focus();
  return menu;
}

/**
 * @param {string} text
 * @param {string} label The accessible name, which starts with `text`.
 * @param {MenuItem[]} items
 */
export function menuButton(text, label, items) {
  /** @type {HTMLElement | undefined} */
  let menu;
  let wasOpen = false;
  const element = button(text, { small: true });
  element.append(icon("down"));
  Object.assign(element, { ariaLabel: label, ariaHasPopup: "menu" });
  // A click on the button is also a click outside, which has closed the menu by the time of `click`.
  element.addEventListener("pointerdown", () => {
    wasOpen = menu?.isConnected ?? false;
  });
  element.addEventListener("click", ({ detail }) => {
    if (!wasOpen || detail === 0) menu = openMenu(element, label, items);
  });
  return element;
}
