// CSV (RFC 4180) that a spreadsheet does not evaluate.

import { printJson } from "./json.js";

const FORMULA = /^(\s*[=+\-@＝＋－＠]|[\t\r\n])/;
const NUMBER = /^-?\d+(\.\d+)?([eE][+-]?\d+)?$/;

/** @param {unknown} value */
function cell(value) {
  if (value === null || value === undefined) return "";
  const text = typeof value === "string" ? value : printJson(value);
  const safe = FORMULA.test(text) && !NUMBER.test(text) ? `'${text}` : text;
  // In some locales a spreadsheet also splits at semicolons and tabs.
  return /[",;\t\r\n]/.test(safe) || safe === "" ? `"${safe.replaceAll('"', '""')}"` : safe;
}

/**
 * One line, with its line break. A string that looks like a formula gets a leading apostrophe.
 * @param {readonly unknown[]} values
 */
export function csvLine(values) {
  return `${values.map(cell).join(",")}\r\n`;
}

/**
 * @param {readonly string[]} header
 * @param {readonly (readonly unknown[])[]} rows
 */
export function toCsv(header, rows) {
  return [header, ...rows].map(csvLine).join("");
}
