// Form controls. They are plain elements: read `value` or `checked`, and use HTML validation attributes.

import { h, uniqueId } from "../lib/dom.js";
import { icon } from "./icon.js";

/** @typedef {import("../lib/dom.js").Attributes} Attributes */
/** @typedef {import("../lib/dom.js").Child} Child */

/**
 * A control with its label and hint.
 * @param {string} label
 * @param {HTMLElement} control
 * @param {Child} [hint]
 */
export function field(label, control, hint) {
  control.id ||= uniqueId();
  if (hint) control.setAttribute("aria-describedby", `${control.id}-hint`);
  return h(
    "div",
    { class: "field" },
    h("label", { for: control.id }, label),
    control,
    hint && h("small", { id: `${control.id}-hint` }, hint),
  );
}

/** @param {Attributes} [attributes] */
export function input(attributes) {
  return h("input", { type: "text", autocomplete: "off", spellcheck: "false", ...attributes });
}

/** @param {Attributes} [attributes] */
export function textarea(attributes) {
  return h("textarea", { rows: 6, spellcheck: "false", ...attributes });
}

/**
 * @param {readonly (string | {value: string | number, label: string})[]} options
 * @param {Attributes} [attributes]
 */
export function select(options, attributes) {
  const all = options.map((option) => (typeof option === "string" ? { value: option, label: option } : option));
  const children = all.map(({ value, label }) => h("option", { value }, label));
  return h("select", attributes, children);
}

/**
 * @param {Child} label
 * @param {Attributes} [attributes]
 */
export function checkbox(label, attributes) {
  const control = h("input", { type: "checkbox", ...attributes });
  return { element: h("label", { class: "checkbox" }, control, label), input: control };
}

/**
 * @param {string} label
 * @param {(text: string) => unknown} onInput
 */
export function searchBox(label, onInput, value = "") {
  const control = input({ type: "search", placeholder: label, "aria-label": label, maxlength: 200, value });
  control.addEventListener("input", () => onInput(control.value.trim()));
  return h("div", { class: "search-box" }, icon("search"), control);
}
