// The differences between two versions of a subject.

import { highlight } from "../../components/code.js";
import { select } from "../../components/form.js";
import { alert, badge, card } from "../../components/layout.js";
import { emptyState, liveView } from "../../components/states.js";
import { h } from "../../lib/dom.js";
import { formatCount, plural } from "../../lib/format.js";
import { printJson } from "../../lib/json.js";
import { diffLines } from "./diff.js";
import { formatted, getVersion, language, typeName } from "./registry.js";

/** @typedef {import("./registry.js").Version} Version */
/** @typedef {import("./diff.js").Line} Line */

const CONTEXT_LINES = 6;
const ROWS_MAX = 2000;
/** Highlighting stops after this many characters, which bounds the number of elements. */
const HIGHLIGHT_CHARS_MAX = 100_000;
const SIGNS = { same: "", removed: "−", added: "+" };

/**
 * Replaces each run of unchanged lines that is far from a change by its length.
 * @param {Line[]} lines
 */
function fold(lines) {
  const isShown = new Uint8Array(lines.length);
  for (const [index, { kind }] of lines.entries()) {
    if (kind !== "same") isShown.fill(1, Math.max(0, index - CONTEXT_LINES), index + CONTEXT_LINES + 1);
  }
  /** @type {(Line | number)[]} */
  const rows = [];
  for (const [index, line] of lines.entries()) {
    const last = rows.at(-1);
    if (isShown[index]) rows.push(line);
    else if (typeof last === "number") rows[rows.length - 1] = last + 1;
    else rows.push(1);
  }
  return rows;
}

/**
 * @param {(Line | number)[]} rows
 * @param {import("../../components/code.js").Language} grammar
 */
function diffTable(rows, grammar) {
  let chars = 0;
  const elements = rows.map((row) => {
    if (typeof row === "number") {
      return h("tr", { class: "folded" }, h("td", { colspan: 4 }, plural(row, "unchanged line")));
    }
    chars += row.text.length;
    const text = highlight(row.text, chars > HIGHLIGHT_CHARS_MAX ? "text" : grammar);
    const cells = [row.before, row.after, SIGNS[row.kind], text].map((it) => h("td", null, it));
    return h("tr", { class: row.kind }, cells);
  });
  return h("table", { class: "schema-diff mono", "aria-label": "Differences" }, h("tbody", null, elements));
}

/** @type {Record<string, (version: Version) => string>} */
const PROPERTIES = {
  Type: typeName,
  References: ({ references }) =>
    references?.map((it) => `${it.name} (${it.subject}, version ${it.version})`).join(", ") || "none",
  Metadata: ({ metadata }) => (metadata ? printJson(metadata) : "none"),
  Rules: ({ ruleSet }) => (ruleSet ? printJson(ruleSet) : "none"),
};

/** @param {Version[]} versions */
function differences([before, after]) {
  const { lines, isMinimal } = diffLines(formatted(before), formatted(after));
  const [added, removed] = ["added", "removed"].map((kind) => lines.filter((line) => line.kind === kind).length);
  const rows = fold(lines);
  const title = `Version ${before.version} to version ${after.version}`;
  const actions = [
    badge(`${formatCount(added)} added`, added ? "success" : "neutral"),
    badge(`${formatCount(removed)} removed`, removed ? "danger" : "neutral"),
  ];
  return [
    Object.entries(PROPERTIES)
      .filter(([, print]) => print(before) !== print(after))
      .map(([name, print]) => alert("info", `${name} changed from ${print(before)} to ${print(after)}.`)),
    !isMinimal && alert("warning", "The versions differ too much to match their lines, so one block is replaced."),
    rows.length > ROWS_MAX && alert("warning", `Only the first ${formatCount(ROWS_MAX)} lines are shown.`),
    card(
      { title, actions, flush: true },
      added + removed === 0
        ? emptyState({ icon: "check", title: "The texts are the same" })
        : diffTable(rows.slice(0, ROWS_MAX), language(after)),
    ),
  ];
}

/**
 * Compares the versions in the URL's `from` and `to`, by default `selected` and its predecessor.
 * @param {import("../../lib/router.js").Page} page
 * @param {{value: number, label: string}[]} options The versions, the newest first.
 * @param {number} selected
 * @param {AbortSignal} signal
 */
export function compareView(page, options, selected, signal) {
  if (options.length < 2) {
    const message = "Register another version to see what changes.";
    return card({}, emptyState({ icon: "schema", title: "There is only one version", message }));
  }
  const index = Math.min(
    options.findIndex((it) => it.value === selected),
    options.length - 2,
  );
  const onchange = () => {
    page.setQuery({ from: from.value, to: to.value });
    view.refresh();
  };
  const [from, to] = Object.entries({ from: index + 1, to: index }).map(([name, position]) => {
    const { value } = options.find((it) => `${it.value}` === page.query.get(name)) ?? options[position];
    return select(options, { "aria-label": `Compare ${name}`, value, onchange });
  });
  const view = liveView({
    signal,
    interval: 0,
    load: (signal) =>
      Promise.all([from, to].map((it) => getVersion(page.params.subject, Number(it.value), { signal }))),
    render: differences,
  });
  return [h("div", { class: "row schema-picker" }, "Compare", from, "with", to), view.element];
}
