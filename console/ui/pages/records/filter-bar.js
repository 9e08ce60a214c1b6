// The field for a SQL condition, with the topic's columns, saved filters and errors.

import { button } from "../../components/button.js";
import { dialog } from "../../components/dialog.js";
import { field, input } from "../../components/form.js";
import { h, replace, uniqueId } from "../../lib/dom.js";
import { errorMessage } from "../../lib/format.js";
import { quoteIdentifier, SqlError } from "../../lib/sql.js";
import { readStored, writeStored } from "../../lib/storage.js";
import { describeSource, findSource } from "./filter.js";
import { inlineText } from "./payload.js";
import { toCondition } from "./selection.js";

const CONDITION_CHARS_MAX = 4000;
const SAVED_MAX = 20;
const COLUMNS_SHOWN_MAX = 30;

/** @typedef {{name: string, where: string}} SavedFilter */

/**
 * The filters that this browser has saved for a topic.
 * @param {string} topic
 * @param {(where: string) => void} onApply
 */
function savedFilters(topic, onApply) {
  const key = `filters.${topic}`;
  const element = h("div", { class: "row", role: "group", "aria-label": "Saved filters" });
  /** @type {(name?: string) => SavedFilter[]} */
  const except = (name) => readStored(key, /** @type {SavedFilter[]} */ ([])).filter((it) => it.name !== name);

  /** @param {SavedFilter[]} filters */
  function store(filters) {
    if (filters.length > SAVED_MAX) throw new Error(`A topic can have ${SAVED_MAX} saved filters. Delete one first.`);
    if (!writeStored(key, filters)) throw new Error("The browser's storage is full or disabled.");
    render();
  }

  function render() {
    const chips = except().map(({ name, where }) => {
      const onClick = () => store(except(name));
      return h(
        "span",
        { class: "saved-filter" },
        button(name, { kind: "ghost", small: true, title: where, onClick: () => onApply(where) }),
        button(`Delete filter ${name}`, { kind: "ghost", small: true, icon: "close", iconOnly: true, onClick }),
      );
    });
    replace(element, h("span", { class: "muted small" }, "Saved"), chips);
    element.hidden = chips.length === 0;
  }

  /** @param {string} where */
  function save(where) {
    const name = input({ required: true, maxlength: 40, value: where.slice(0, 40) });
    dialog({
      title: "Save filter",
      content: [h("code", null, inlineText(where)), field("Name", name, "Stored in this browser, for this topic.")],
      submitLabel: "Save",
      onSubmit: () => store([...except(name.value), { name: name.value, where }]),
    });
    name.select();
  }

  render();
  return { element, save };
}

/**
 * @param {object} options
 * @param {string} options.topic
 * @param {string} options.where
 * @param {AbortSignal} options.signal
 * @param {(where: string) => void} options.onChange
 * @param {(where: string) => Promise<void>} options.onOpenSql
 */
export function filterBar({ topic, where, signal, onChange, onOpenSql }) {
  const failure = h("p", { class: "toned danger small", role: "alert", id: uniqueId(), hidden: true });
  const columns = h("p", { class: "muted small filter-columns", hidden: true });
  const control = input({
    type: "search",
    class: "mono grow",
    placeholder: "A SQL condition, such as amount > 100 AND country = 'DE'",
    maxlength: CONDITION_CHARS_MAX,
    value: where,
    "aria-label": "SQL filter",
    "aria-describedby": failure.id,
  });
  let applied = where;
  const saved = savedFilters(topic, apply);
  const save = button("Save filter", {
    icon: "save",
    iconOnly: true,
    onClick: () => saved.save(toCondition(control.value)),
  });
  save.disabled = where === "";

  /** @param {string} condition */
  function apply(condition) {
    applied = toCondition(condition);
    control.value = applied;
    save.disabled = applied === "";
    onChange(applied);
  }

  async function showColumns() {
    // The list is only a hint. Applying a filter reports whatever made it fail.
    const all = await findSource(topic, signal)
      .then((source) => describeSource(source, signal))
      .catch(() => []);
    const names = all.slice(0, COLUMNS_SHOWN_MAX).map(({ column, type }) => {
      return h("code", { title: type }, inlineText(/^[a-z_]\w*$/i.test(column) ? column : quoteIdentifier(column), 40));
    });
    replace(columns, "Columns", names, all.length > names.length && `and ${all.length - names.length} more`);
    columns.hidden = all.length === 0;
  }

  /**
   * Shows an error if the condition has caused it, and returns whether it has.
   * @param {unknown} error Null removes the message.
   */
  function showError(error) {
    const isInvalid = error instanceof SqlError && error.kind === "invalid";
    failure.hidden = !isInvalid;
    control.ariaInvalid = String(isInvalid);
    if (!isInvalid) return false;
    // The condition is the second line of the statement. The full text adds a suggestion to the message.
    const message = errorMessage(error.text?.split("\n")[0].replace(/^line \d+, column \d+: /, "") ?? error);
    if (error.line === 2) failure.textContent = `${message} (at character ${error.column})`;
    else failure.textContent = message.replace(/^unexpected '\)'/i, "The condition is incomplete");
    return true;
  }

  control.addEventListener("focus", showColumns, { once: true });
  control.addEventListener("input", () => {
    save.disabled = toCondition(control.value) === "";
    if (control.value === "" && applied !== "") apply("");
  });
  const form = h(
    "form",
    { class: "row" },
    h("span", { class: "mono muted" }, "WHERE"),
    control,
    h("span", { class: "muted small nowrap" }, "SQL times are UTC"),
    button("Filter", { icon: "filter", type: "submit" }),
    save,
    button("Open in SQL", { icon: "sql", onClick: () => onOpenSql(toCondition(control.value)) }),
  );
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    apply(control.value);
  });
  return { element: h("div", { class: "filter-bar" }, form, failure, columns, saved.element), showError };
}
