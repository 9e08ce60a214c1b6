// The list of completions at the caret. It takes keys only while it is open, so Tab can always leave the editor.

import { h, replace, uniqueId } from "../../lib/dom.js";
import { complete } from "./completion.js";

/**
 * @param {HTMLTextAreaElement} input
 * @param {import("./catalog.js").Catalog} catalog
 * @param {object} editor
 * @param {(index: number) => DOMRect} editor.rectAt Where a position of the text is on screen.
 * @param {(text: string, start: number, end: number) => void} editor.insert
 */
export function completionList(input, catalog, { rectAt, insert }) {
  const id = uniqueId();
  const element = h("ul", { id, class: "sql-completions", role: "listbox", "aria-label": "Completions", hidden: true });
  /** @type {Awaited<ReturnType<typeof complete>>} */
  let found = { start: 0, end: 0, completions: [] };
  let selected = 0;
  let generation = 0;
  input.setAttribute("aria-autocomplete", "list");
  input.setAttribute("aria-controls", id);

  function close() {
    generation++;
    element.hidden = true;
    input.removeAttribute("aria-activedescendant");
  }

  /** @param {boolean} isRequested */
  async function open(isRequested) {
    close();
    const own = generation;
    const latest = await complete(catalog, input.value, input.selectionEnd, isRequested);
    if (own !== generation || latest.completions.length === 0) return;
    found = latest;
    const options = found.completions.map(({ label, detail }, index) =>
      h(
        "li",
        { id: `${id}-${index}`, role: "option", onclick: () => accept(index) },
        h("span", { class: "truncate" }, label),
        h("small", { class: "truncate" }, detail),
      ),
    );
    replace(element, options);
    element.hidden = false;
    const { left, bottom } = rectAt(found.start);
    element.style.left = `${Math.min(left - 12, innerWidth - element.offsetWidth - 16)}px`;
    element.style.top = `${bottom + 4}px`;
    select(0);
  }

  /** @param {number} index */
  function select(index) {
    selected = (index + found.completions.length) % found.completions.length;
    for (const [position, option] of [...element.children].entries()) option.ariaSelected = `${position === selected}`;
    element.children[selected].scrollIntoView({ block: "nearest" });
    input.setAttribute("aria-activedescendant", `${id}-${selected}`);
  }

  /** @param {number} index */
  function accept(index) {
    insert(found.completions[index].text, found.start, found.end);
    close();
  }

  input.addEventListener("keydown", (event) => {
    const { key, ctrlKey, metaKey, shiftKey } = event;
    if (event.isComposing || /^(Control|Meta|Shift|Alt)$/.test(key)) return;
    if (ctrlKey && key === " ") open(true);
    else if (element.hidden || ctrlKey || metaKey || shiftKey) return close();
    else if (key === "ArrowDown" || key === "ArrowUp") select(selected + (key === "ArrowDown" ? 1 : -1));
    else if (key === "Enter" || key === "Tab") accept(selected);
    else if (key === "Escape") close();
    else return close();
    event.preventDefault();
  });
  input.addEventListener("input", (event) => {
    const isTyped = event instanceof InputEvent && event.inputType === "insertText" && event.data?.length === 1;
    if (isTyped) open(false);
    else close();
  });
  for (const type of ["blur", "pointerdown", "wheel"]) input.addEventListener(type, close, { passive: true });
  // The editor keeps the focus.
  element.addEventListener("pointerdown", (event) => event.preventDefault());
  return element;
}
