// The list of streams, tables and topics beside the editor.

import { button } from "../../components/button.js";
import { searchBox } from "../../components/form.js";
import { errorState, loadingState } from "../../components/states.js";
import { h, replace } from "../../lib/dom.js";
import { errorMessage, formatCount } from "../../lib/format.js";
import { identifier } from "./syntax.js";

/** @typedef {import("./catalog.js").Source} Source */

const SHOWN_MAX = 100;

/**
 * @param {import("./catalog.js").Catalog} catalog
 * @param {{onInsert: (text: string) => void, onExamples: (source: Source) => void}} actions
 */
export function catalogPanel(catalog, { onInsert, onExamples }) {
  const list = h("div", { class: "sql-list" }, loadingState());
  let search = "";
  const box = searchBox("Search the catalog", (text) => {
    search = text.toLowerCase();
    update();
  });

  /** @param {Source} source */
  function item(source) {
    const columns = h("div");
    const actions = h(
      "div",
      { class: "row" },
      button("Examples", { small: true, onClick: () => onExamples(source) }),
      button("Insert name", { small: true, onClick: () => onInsert(identifier(source.name)) }),
    );
    const label = [h("span", { class: "truncate", title: source.name }, source.name), h("small", null, source.kind)];
    const details = h("details", null, h("summary", null, label), columns, actions);
    /** @param {import("../../lib/sql.js").SqlColumn} column */
    const entry = ({ name, type }) =>
      h(
        "button",
        { type: "button", class: "sql-item", title: `Insert ${name}`, onclick: () => onInsert(identifier(name)) },
        h("span", { class: "truncate" }, name),
        h("small", { class: "truncate", title: type }, type),
      );
    details.addEventListener("toggle", () => {
      if (!details.open) return;
      catalog.columns(source.name).then(
        (all) => replace(columns, all.map(entry)),
        (error) => replace(columns, h("p", null, errorMessage(error))),
      );
    });
    return details;
  }

  function update() {
    const found = catalog.sources.filter(({ name }) => name.toLowerCase().includes(search));
    replace(
      list,
      found.slice(0, SHOWN_MAX).map(item),
      found.length > SHOWN_MAX && h("p", null, `${formatCount(found.length - SHOWN_MAX)} more. Search to find them.`),
      found.length === 0 && h("p", null, search ? "No matches." : "No streams, tables or topics."),
    );
  }

  /** @type {(error: unknown, retry: () => unknown) => void} */
  const showError = (error, retry) => replace(list, errorState(error, retry));
  return { element: h("div", { class: "sql-panel" }, box, list), update, showError };
}
