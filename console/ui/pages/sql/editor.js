// The SQL editor: a textarea with transparent text, over a highlighted copy of it.

import { h } from "../../lib/dom.js";
import { completionList } from "./completion-list.js";
import { isSignificant, tokenize } from "./syntax.js";

/** Text beyond this length is shown plain, which bounds the work for each keystroke. */
const HIGHLIGHT_CHARS_MAX = 20_000;

/**
 * One element for each line.
 * @param {string} script
 * @param {number} errorIndex Negative without an error.
 */
function highlightLines(script, errorIndex) {
  const tokens = tokenize(script.slice(0, HIGHLIGHT_CHARS_MAX));
  const rest = { kind: "space", text: script.slice(HIGHLIGHT_CHARS_MAX), start: 0, end: 0 };
  const isMarked = errorIndex >= 0 && errorIndex < HIGHLIGHT_CHARS_MAX;
  const wrong = isMarked && tokens.findLast((token) => isSignificant(token) && token.start <= errorIndex);
  const lines = [h("div")];
  for (const [index, token] of [...tokens, rest].entries()) {
    const isCall = token.kind === "word" && tokens[index + 1]?.text === "(";
    const kind = isCall ? "key" : /keyword|string|number|comment/.test(token.kind) && token.kind;
    for (const [position, text] of token.text.split("\n").entries()) {
      if (position > 0) lines.push(h("div"));
      const line = lines[lines.length - 1];
      if (token === wrong) line.append(h("mark", null, text));
      else if (text) line.append(kind ? h("span", { class: `token-${kind}` }, text) : text);
    }
  }
  return lines;
}

/**
 * @param {object} options
 * @param {string} options.value
 * @param {import("./catalog.js").Catalog} options.catalog
 * @param {() => void} options.onRun
 * @param {() => void} options.onChange Also called when the selection changes.
 */
export function sqlEditor({ value, catalog, onRun, onChange }) {
  const input = h("textarea", {
    value,
    "aria-label": "SQL",
    placeholder: "Write a query, or run one of the examples below",
    spellcheck: "false",
    autocapitalize: "off",
    autocomplete: "off",
  });
  const copy = h("div", { class: "sql-highlight", "aria-hidden": true });

  function paint(errorIndex = -1) {
    const lines = document.createDocumentFragment();
    for (const line of highlightLines(input.value, errorIndex)) lines.append(line);
    copy.replaceChildren(lines);
    input.ariaInvalid = errorIndex >= 0 ? "true" : null;
  }

  /** @param {number} index */
  function rectAt(index) {
    const before = input.value.slice(0, index).split("\n");
    const line = copy.children[before.length - 1];
    const walker = document.createTreeWalker(line, NodeFilter.SHOW_TEXT);
    let offset = before[before.length - 1].length;
    for (let node = walker.nextNode(); node instanceof Text; node = walker.nextNode()) {
      if (offset <= node.length) {
        const range = new Range();
        range.setStart(node, offset);
        range.collapse(true);
        return range.getBoundingClientRect();
      }
      offset -= node.length;
    }
    return line.getBoundingClientRect();
  }

  /**
   * Replaces a range, by default the selection, in a way that the user can undo.
   * @param {string} text
   */
  function insert(text, start = input.selectionStart, end = input.selectionEnd) {
    input.focus();
    input.setSelectionRange(start, end);
    if (document.execCommand("insertText", false, text)) return;
    input.setRangeText(text, start, end, "end");
    input.dispatchEvent(new Event("input"));
  }

  /** The selection, or else everything. `start` is its index in the editor. */
  function runnable() {
    const text = input.value.slice(input.selectionStart, input.selectionEnd);
    const isSelection = text.trim() !== "" && text.length < input.value.length;
    return isSelection
      ? { text, start: input.selectionStart, isSelection }
      : { text: input.value, start: 0, isSelection };
  }

  /** @param {number} index */
  function markError(index) {
    paint(index);
    copy.querySelector("mark")?.scrollIntoView({ block: "nearest" });
  }

  input.addEventListener("input", () => paint());
  for (const type of ["input", "select", "selectionchange", "keyup", "click"]) input.addEventListener(type, onChange);
  input.addEventListener("keydown", (event) => {
    if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey)) return;
    event.preventDefault();
    if (!event.repeat) onRun();
  });
  paint();
  const list = completionList(input, catalog, { rectAt, insert });
  const element = h("div", { class: "sql-editor" }, h("div", null, copy, input), list);
  const setValue = (/** @type {string} */ text) => insert(text, 0, input.value.length);
  return { element, input, insert, setValue, runnable, markError, clearError: () => paint() };
}
