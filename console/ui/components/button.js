// Buttons, and links that look like them.

import { isAbort } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { errorMessage } from "../lib/format.js";
import { icon } from "./icon.js";
import { toast } from "./toast.js";

/**
 * @typedef {object} ButtonOptions
 * @property {(event: MouseEvent) => unknown} [onClick] While its promise is pending, the button is busy and
 *   ignores clicks. A rejection is shown as a toast.
 * @property {"primary" | "danger" | "ghost"} [kind]
 * @property {import("./icon.js").IconName} [icon]
 * @property {boolean} [iconOnly] The label becomes the tooltip and the accessible name.
 * @property {boolean} [small]
 * @property {boolean} [disabled]
 * @property {"button" | "submit"} [type]
 * @property {string} [title]
 */

/**
 * @param {string} label
 * @param {ButtonOptions} options
 */
function appearance(label, { kind, icon: name, iconOnly, small, title }) {
  const attributes = {
    class: ["button", kind, small && "small", iconOnly && "icon-only"],
    title: title ?? (iconOnly ? label : null),
    "aria-label": iconOnly ? label : null,
  };
  return { attributes, children: [name && icon(name), !iconOnly && label] };
}

/**
 * @param {string} label
 * @param {ButtonOptions} [options]
 */
export function button(label, options = {}) {
  const { attributes, children } = appearance(label, options);
  const element = h("button", { ...attributes, type: options.type ?? "button", disabled: options.disabled }, children);
  element.addEventListener("click", async (event) => {
    if (element.ariaBusy) return event.preventDefault();
    const result = options.onClick?.(event);
    if (!(result instanceof Promise)) return;
    element.ariaBusy = "true";
    await result.catch((error) => isAbort(error) || toast(errorMessage(error), "danger"));
    element.ariaBusy = null;
  });
  return element;
}

/**
 * @param {string} label
 * @param {string} href
 * @param {ButtonOptions} [options]
 */
export function linkButton(label, href, options = {}) {
  const { attributes, children } = appearance(label, options);
  return h("a", { ...attributes, href }, children);
}

/**
 * @param {string | (() => string)} text
 * @param {ButtonOptions} [options]
 */
export function copyButton(text, label = "Copy", options = { kind: "ghost", small: true, iconOnly: true }) {
  const onClick = async () => {
    await copy(typeof text === "string" ? text : text());
    toast("Copied");
  };
  return button(label, { icon: "copy", ...options, onClick });
}

/** @param {string} text */
export async function copy(text) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  // Without HTTPS there is no Clipboard API, except on localhost.
  const focused = document.activeElement;
  const area = h("textarea", { class: "visually-hidden", value: text });
  (document.querySelector("dialog[open]") ?? document.body).append(area);
  area.select();
  const isCopied = document.execCommand("copy");
  area.remove();
  if (focused instanceof HTMLElement) focused.focus();
  if (!isCopied) throw new Error("The browser does not permit copying. Select the text instead.");
}
