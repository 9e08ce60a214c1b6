// Shows a run: its error, the broker's messages, and a card for each result.

import { icon } from "../../components/icon.js";
import { alert } from "../../components/layout.js";
import { h, replace } from "../../lib/dom.js";
import { errorMessage, plural } from "../../lib/format.js";
import { SqlError } from "../../lib/sql.js";
import { resultView } from "./result-view.js";

/** @typedef {import("./run.js").Run} Run */

/**
 * The broker's text has the position, a suggestion, and the source line with a caret.
 * @param {unknown} error
 * @param {{more?: import("../../lib/dom.js").Child, isSelection?: boolean}} options
 */
export function errorAlert(error, { more, isSelection }) {
  const [first, ...rest] = (error instanceof SqlError && error.text ? error.text : errorMessage(error)).split("\n");
  const message = first.replace(/^line /, isSelection ? "In the selection, line " : "Line ");
  return alert("danger", message, rest.length > 0 && h("pre", { class: "sql-excerpt" }, rest.join("\n")), more);
}

/** @param {Run} run */
function messageItems({ messages, omitted }) {
  const missing = [
    omitted.results > 0 && plural(omitted.results, "earlier result"),
    omitted.messages > 0 && plural(omitted.messages, "earlier message"),
  ].filter(Boolean);
  /** @type {typeof messages} */
  const all =
    missing.length > 0 ? [{ severity: "info", text: `Not shown: ${missing.join(", ")}.` }, ...messages] : messages;
  return all.map(({ severity, code, text }) =>
    h("li", { class: severity ?? "success", title: code }, icon(severity ?? "success"), h("span", null, text)),
  );
}

/**
 * @param {Run} run
 * @param {Parameters<typeof resultView>[2]} options
 */
export function runView(run, options) {
  const element = h("div", { class: "stack" });
  const messages = h("ul", { class: "sql-messages", "aria-label": "Messages" });
  /** @type {WeakMap<object, ReturnType<typeof resultView>>} */
  const views = new WeakMap();
  let messageCount = 0;

  function update() {
    const count = run.messages.length + run.omitted.messages + run.omitted.results;
    if (count !== messageCount) replace(messages, messageItems(run));
    messageCount = count;
    const cards = run.results.map((result, index) => {
      // A URL has the settings of one chart, the first.
      const view = views.get(result) ?? resultView(result, run, index === 0 ? options : { ...options, choices: {} });
      views.set(result, view);
      return view;
    });
    const elements = cards.map((view) => view.element);
    const list = count > 0 && messages;
    replace(element, options.layout ? [elements, list] : [list, elements]);
    for (const view of cards) view.update();
    return element;
  }

  return { run, update };
}
