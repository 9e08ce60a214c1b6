// JSON without rounding: a number that a double cannot hold keeps its text.

/** A number that a double would round. `String(it)` is exact, `Number(it)` the nearest double. */
export class ExactNumber {
  /** @param {string} text */
  constructor(text) {
    this.text = text;
  }

  toString() {
    return this.text;
  }
}

/** @typedef {number | ExactNumber} Numeric */

const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{[]\s*[}\]]|[{}[\],:]|[^\s{}[\],:"]+/g;
/** A double holds every number of up to 15 digits whose exponent has up to two. */
const MAY_ROUND = /[\d.]{16}|\d[eE][+-]?\d{3}/;
/** Deeper levels are not indented further, which bounds the output for hostile input. */
const INDENT_MAX = 40;

/** @param {string} text */
function significantDigits(text) {
  const digits = text.replace(/[eE].*|[-.]/g, "");
  let end = digits.length;
  while (digits[end - 1] === "0") end--;
  return digits.slice(0, end).replace(/^0+/, "");
}

/**
 * @param {string} text A JSON number.
 * @returns {Numeric}
 */
export function parseNumber(text) {
  const number = Number(text);
  const isExact = /^-?\d+$/.test(text)
    ? Number.isSafeInteger(number)
    : significantDigits(text) === significantDigits(String(number));
  return isExact ? number : new ExactNumber(text);
}

/**
 * Like `JSON.parse`, but returns an `ExactNumber` where that would round.
 * @param {string} text
 * @returns {any}
 */
export function parseJson(text) {
  const parsed = JSON.parse(text);
  if (!MAY_ROUND.test(text)) return parsed;
  /** @type {Numeric[]} */
  const numbers = [];
  const indexed = text.replace(STRING_OR_NUMBER, (token) =>
    token[0] === '"' ? token : String(numbers.push(parseNumber(token)) - 1),
  );
  if (numbers.every((number) => typeof number === "number")) return parsed;
  return JSON.parse(indexed, (_, value) => (typeof value === "number" ? numbers[value] : value));
}

/**
 * Like `JSON.stringify`, but prints an `ExactNumber` or a `bigint` as a number.
 * @param {unknown} value
 * @param {boolean} [isIndented]
 * @returns {string}
 */
export function printJson(value, isIndented = false) {
  if (isIndented) return indentJson(printJson(value));
  if (value instanceof ExactNumber || typeof value === "bigint") return String(value);
  if (Array.isArray(value)) return `[${value.map((item) => printJson(item)).join(",")}]`;
  if (value === null || typeof value !== "object") return JSON.stringify(value) ?? "null";
  const members = Object.entries(value).filter(([, item]) => item !== undefined);
  return `{${members.map(([key, item]) => `${JSON.stringify(key)}:${printJson(item)}`).join(",")}}`;
}

/**
 * Indents JSON text and changes nothing else: digits, key order and duplicate keys stay.
 * Other text is returned as it is.
 * @param {string} text
 */
export function indentJson(text) {
  if (!isJson(text)) return text;
  let depth = 0;
  const newline = () => `\n${"  ".repeat(Math.min(depth, INDENT_MAX))}`;
  const indent = (/** @type {string} */ token) => {
    if (token === "{" || token === "[") {
      depth++;
      return token + newline();
    }
    if (token === "}" || token === "]") {
      depth--;
      return newline() + token;
    }
    if (token === ",") return token + newline();
    if (token === ":") return ": ";
    return token[0] === '"' ? token : token.replace(/\s+/, "");
  };
  return (text.match(TOKEN) ?? []).map(indent).join("");
}

/** @param {string} text */
export function isJson(text) {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/**
 * @param {unknown} value
 * @returns {value is Numeric}
 */
export function isNumeric(value) {
  return typeof value === "number" || value instanceof ExactNumber;
}
