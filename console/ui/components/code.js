// Highlighted JSON, SQL and Protobuf.

import { h } from "../lib/dom.js";
import { indentJson, printJson } from "../lib/json.js";
import { copyButton } from "./button.js";

/** Text beyond this length is shown plain, which bounds the number of elements. */
const HIGHLIGHT_CHARS_MAX = 50_000;

const SQL_KEYWORDS = `all alter and as asc between by case cast create cross delete desc describe distinct drop else emit
  end except exists explain false filter for from full group having if in inner insert intersect interval into is join
  left like limit materialized not null offset on or order outer over partition pause pipeline resume right select set
  show start stream table then true union using values view watermark when where window with changes final hopping size tumbling`;
const PROTOBUF_KEYWORDS = "enum import map message oneof option optional package repeated required reserved syntax";

const STRING = String.raw`"[^"\\\n]*(?:\\.[^"\\\n]*)*"?`;
const NUMBER = String.raw`(?<number>-?\b\d+(?:\.\d+)?(?:[eE][+-]?\d+)?\b)`;
/** @param {string} words */
const keywords = (words) => String.raw`(?<keyword>\b(?:${words.split(/\s+/).join("|")})\b)`;

/** The name of the group that matches is the token's class. */
const GRAMMARS = {
  json: new RegExp(String.raw`(?<string>${STRING})(?<colon>\s*:)?|${NUMBER}|${keywords("true false null")}`, "g"),
  sql: new RegExp(
    String.raw`(?<comment>--.*|/\*[^]*?(?:\*/|$))|(?<string>'[^']*'?)|(?<key>"[^"]*"?)|${NUMBER}|${keywords(SQL_KEYWORDS)}`,
    "gi",
  ),
  protobuf: new RegExp(`(?<comment>//.*)|(?<string>${STRING})|${NUMBER}|${keywords(PROTOBUF_KEYWORDS)}`, "g"),
};

/** @typedef {keyof typeof GRAMMARS | "text"} Language */

/**
 * Splits text into strings and colored spans.
 * @param {string} text
 * @param {Language} language
 */
export function highlight(text, language) {
  if (language === "text") return [text];
  /** @type {(string | HTMLElement)[]} */
  const parts = [];
  let end = 0;
  for (const { groups = {}, index } of text.slice(0, HIGHLIGHT_CHARS_MAX).matchAll(GRAMMARS[language])) {
    const [kind, token] = Object.entries(groups).find(([, it]) => it !== undefined) ?? ["", ""];
    parts.push(text.slice(end, index), h("span", { class: `token-${groups.colon ? "key" : kind}` }, token));
    end = index + token.length;
  }
  return [...parts, text.slice(end)];
}

/**
 * A block of code with a copy button. JSON is indented.
 * @param {string} text
 * @param {Language} [language]
 */
export function codeView(text, language = "text") {
  const shown = language === "json" ? indentJson(text) : text;
  return h("div", { class: "code-view" }, h("pre", { tabindex: 0 }, highlight(shown, language)), copyButton(shown));
}

/** @param {unknown} value A result of `parseJson`. For JSON text, use `codeView`. */
export function jsonView(value) {
  return codeView(printJson(value), "json");
}
