// The loading, empty, error and forbidden states, and a view that switches between them.

import { ApiError } from "../lib/api.js";
import { h, replace } from "../lib/dom.js";
import { errorMessage } from "../lib/format.js";
import { poll } from "../lib/poll.js";
import { button } from "./button.js";
import { icon } from "./icon.js";
import { alert } from "./layout.js";

/** @typedef {import("../lib/dom.js").Child} Child */

export function loadingState(label = "Loading…") {
  return h("div", { class: "state loading", role: "status" }, h("span", { class: "spinner" }), h("p", null, label));
}

/** @param {{title: string, message?: Child, action?: Child, icon?: import("./icon.js").IconName}} options */
export function emptyState({ title, message, action, icon: name = "inbox" }) {
  return h(
    "div",
    { class: "state" },
    h("span", { class: "state-icon" }, icon(name)),
    h("h3", null, title),
    message && h("p", null, message),
    action && h("div", { class: "row" }, action),
  );
}

/** @param {Child} [message] Names the missing permission. */
export function forbiddenState(message = "Ask an administrator for access.") {
  return emptyState({ icon: "lock", title: "Permission denied", message });
}

/**
 * Shows status 403 as "Permission denied", 404 as "Not found", and anything else as a failure.
 * @param {unknown} error
 * @param {() => unknown} [retry]
 */
export function errorState(error, retry) {
  const [status, message] = [error instanceof ApiError ? error.status : null, errorMessage(error)];
  if (status === 403) return forbiddenState(message);
  if (status === 404) return emptyState({ icon: "search", title: "Not found", message });
  const action = retry && button("Try again", { icon: "refresh", onClick: retry });
  const element = emptyState({ icon: "error", title: "Something went wrong", message, action });
  element.classList.add("danger");
  element.setAttribute("role", "alert");
  return element;
}

/**
 * Polls `load` and shows what `render` returns. If a later load fails, the last data stays, below a warning.
 * Create tables and charts once, update them in `render`, and return the same elements: they are left in place.
 * @template T
 * @param {object} options
 * @param {AbortSignal} options.signal
 * @param {number | (() => number)} [options.interval] Milliseconds, by default 5,000. 0 loads only once.
 * @param {(signal: AbortSignal) => Promise<T>} options.load
 * @param {(data: T) => Child} options.render
 */
export function liveView({ signal, interval, load, render }) {
  const element = h("div", { class: "stack live-view" }, loadingState());
  /** @type {{content: Child} | null} */
  let last = null;
  const { refresh } = poll({
    signal,
    interval,
    load,
    onData(data) {
      element.classList.remove("stale");
      last = { content: render(data) };
      replace(element, last.content);
    },
    onError(error) {
      if (error instanceof ApiError && [403, 404].includes(error.status)) last = null;
      element.classList.toggle("stale", last !== null);
      if (!last) replace(element, errorState(error, refresh));
      else replace(element, alert("warning", `Showing earlier data. ${errorMessage(error)}`), last.content);
    },
  });
  return { element, refresh };
}
