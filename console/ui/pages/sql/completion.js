// Finds the completions of the word before the caret.

import { identifier, isSignificant, KEYWORDS, tokenize } from "./syntax.js";

/** @typedef {import("./syntax.js").Token} Token */
/** @typedef {{label: string, text: string, detail: string}} Completion `text` is what it inserts. */

const COMPLETIONS_MAX = 30;
const DESCRIBED_SOURCES_MAX = 4;
const BEFORE_SOURCE = /^(FROM|JOIN|INTO|DESCRIBE|PRINT|TABLE|STREAM|VIEW|PAUSE|RESUME|TERMINATE)$/i;
const PHRASES = ["GROUP BY", "ORDER BY", "EMIT CHANGES", "EMIT FINAL", "WINDOW TUMBLING (SIZE 10 SECONDS)"];
const PSEUDO_COLUMNS = [
  "window_start",
  "window_end",
  "WINDOWSTART",
  "WINDOWEND",
  "ROWTIME",
  "ROWPARTITION",
  "ROWOFFSET",
];

/** @param {Token} token */
function unquote({ kind, text }) {
  return kind === "quoted" ? text.replace(/^["`]|["`]$/g, "") : text;
}

/**
 * The columns of the sources that a statement names.
 * @param {import("./catalog.js").Catalog} catalog
 * @param {Token[]} statement
 */
async function columnsOf(catalog, statement) {
  const named = statement.filter((_, index) => BEFORE_SOURCE.test(statement[index - 1]?.text ?? ""));
  const names = new Set(named.map((token) => unquote(token).toLowerCase()));
  const sources = catalog.sources.filter(({ name }) => names.has(name.toLowerCase())).slice(0, DESCRIBED_SOURCES_MAX);
  const columns = await Promise.all(sources.map(({ name }) => catalog.columns(name).catch(() => [])));
  return columns.flat().map(({ name, type }) => ({ label: name, text: identifier(name), detail: type }));
}

/**
 * Returns the completions, and the range of the script that they replace.
 * @param {import("./catalog.js").Catalog} catalog
 * @param {string} script
 * @param {number} caret
 * @param {boolean} isRequested Otherwise nothing is offered where it would get in the way of typing.
 */
export async function complete(catalog, script, caret, isRequested) {
  const all = tokenize(script);
  const current = all.find(({ start, end }) => start < caret && caret <= end);
  const word = current && /word|keyword|quoted/.test(current.kind) ? current : undefined;
  const [start, end] = [word?.start ?? caret, word?.kind === "quoted" ? caret : (word?.end ?? caret)];
  const prefix = word ? unquote({ ...word, text: script.slice(start, caret) }).toLowerCase() : "";
  const tokens = all.filter(isSignificant);
  const previous = tokens.findLast((token) => token.end <= start)?.text ?? "";
  const [wantsSource, wantsColumn] = [BEFORE_SOURCE.test(previous), previous === "."];
  const isQuiet = caret < end || /^AS$/i.test(previous) || prefix.length < (wantsSource || wantsColumn ? 1 : 2);
  const isLiteral = /string|comment|number/.test(current?.kind ?? "");
  if (isLiteral || (isQuiet && !isRequested)) return { start, end, completions: [] };

  const first = tokens.findLastIndex((token) => token.text === ";" && token.end <= start) + 1;
  const last = tokens.findIndex((token) => token.text === ";" && token.start >= caret);
  const columns = wantsSource ? [] : await columnsOf(catalog, tokens.slice(first, last < 0 ? undefined : last));
  const sources = catalog.sources.map(({ name, kind }) => ({ label: name, text: identifier(name), detail: kind }));
  const functions = catalog.functions.map(({ name, usage }) => ({ label: name, text: `${name}(`, detail: usage }));
  /** @type {(words: string[], detail: string) => Completion[]} */
  const plain = (words, detail) => words.map((text) => ({ label: text, text, detail }));
  const keywords = plain([...PHRASES, ...KEYWORDS], "keyword");
  const others = [plain(PSEUDO_COLUMNS, "column"), keywords, functions, sources];
  const candidates = (wantsSource ? [sources] : wantsColumn ? [columns] : [columns, ...others]).flat();
  const matches = candidates.filter(({ label }) => label.toLowerCase().startsWith(prefix));
  // After a whole word, Enter starts a new line.
  const isWhole = !isRequested && matches.some(({ label }) => label.toLowerCase() === prefix);
  const unique = [...new Map(matches.map((match) => [match.text, match])).values()];
  return { start, end, completions: isWhole ? [] : unique.slice(0, COMPLETIONS_MAX) };
}
