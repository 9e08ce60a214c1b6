// Modal dialogs. The browser traps the focus, closes them on Escape and restores the focus afterwards.

import { h, replace, uniqueId } from "../lib/dom.js";
import { errorMessage } from "../lib/format.js";
import { button } from "./button.js";
import { field, input } from "./form.js";
import { alert } from "./layout.js";

/** @typedef {import("../lib/dom.js").Child} Child */
/**
 * @typedef {object} DialogOptions
 * @property {string} title
 * @property {Child} content
 * @property {string} [submitLabel] Without it, the dialog has only a Close button.
 * @property {string} [cancelLabel]
 * @property {() => unknown} [onSubmit] The dialog closes when this finishes, unless it returns `false`. An error
 *   is shown in the dialog.
 * @property {boolean} [danger]
 * @property {"normal" | "wide" | "drawer"} [size] A drawer fills the right side of the window.
 * @property {Child} [actions] Further buttons.
 */

/**
 * Opens a dialog. `closed` resolves to whether it was submitted, and `signal` is aborted when it closes.
 * @param {DialogOptions} options
 */
export function dialog({ title, content, submitLabel, cancelLabel, onSubmit, danger, size = "normal", actions }) {
  const id = uniqueId();
  const controller = new AbortController();
  const close = () => element.close();
  const failure = h("div", { class: "dialog-error" });
  const submit = button(submitLabel ?? "", { type: "submit", kind: danger ? "danger" : "primary" });
  const cancel = button(cancelLabel ?? (submitLabel ? "Cancel" : "Close"), { onClick: close });
  const form = h(
    "form",
    { onsubmit },
    h("header", null, h("h2", { id }, title)),
    h("div", { class: "dialog-body stack" }, content),
    failure,
    h("footer", null, actions && h("div", { class: "row grow" }, actions), cancel, submitLabel && submit),
  );
  const element = h("dialog", { class: size, "aria-labelledby": id }, form);

  /** @param {Event} event */
  async function onsubmit(event) {
    event.preventDefault();
    if (!submitLabel || submit.ariaBusy) return;
    submit.ariaBusy = "true";
    // The request cannot be taken back, so the dialog stays until its result is known.
    cancel.disabled = true;
    replace(failure);
    try {
      if ((await onSubmit?.()) !== false) element.close("submitted");
    } catch (error) {
      replace(failure, alert("danger", errorMessage(error)));
    }
    submit.ariaBusy = null;
    cancel.disabled = false;
  }

  element.addEventListener("cancel", (event) => event.target === element && submit.ariaBusy && event.preventDefault());
  /** @type {Promise<boolean>} */
  const closed = new Promise((resolve) => {
    element.addEventListener("close", () => {
      element.remove();
      controller.abort();
      resolve(element.returnValue === "submitted");
    });
  });
  document.body.append(element);
  element.showModal();
  return { element, submit, close, closed, signal: controller.signal };
}

/**
 * Asks before a destructive action. Resolves to whether it was confirmed and `onConfirm` succeeded.
 * @param {object} options
 * @param {string} options.title
 * @param {Child} options.message
 * @param {string} options.confirmLabel
 * @param {string} [options.typeName] The user must type this name first.
 * @param {() => unknown} [options.onConfirm] An error is shown in the dialog.
 * @param {boolean} [options.danger]
 */
export function confirm({ title, message, confirmLabel, typeName, onConfirm, danger = true }) {
  const typed = input();
  const content = [h("div", null, message), typeName !== undefined && field(`Type ${typeName} to confirm`, typed)];
  const { submit, closed } = dialog({ title, content, submitLabel: confirmLabel, danger, onSubmit: onConfirm });
  submit.disabled = typeName !== undefined;
  typed.addEventListener("input", () => {
    submit.disabled = typed.value !== typeName;
  });
  return closed;
}
