// Splits text, which arrives in chunks, into lines, CSV rows or JSON values. Each holds at most one item.

/** The longest item, in characters. It matches the size limit of a request. */
export const ITEM_CHARS_MAX = 4 << 20;

/**
 * @template T
 * @typedef {{line: number, content: T}} Item `line` is where the item starts, from 1.
 */
/**
 * @template T
 * @typedef {{push: (text: string) => Item<T>[], finish: () => Item<T>[]}} Splitter Throws if the text is malformed.
 */

/** @type {(length: number, line: number) => void} */
function checkLength(length, line) {
  if (length > ITEM_CHARS_MAX) throw new Error(`The row that starts on line ${line} is larger than 4 MiB.`);
}

/**
 * Omits blank lines.
 * @returns {Splitter<string>}
 */
export function lineSplitter() {
  let [rest, line] = ["", 0];
  /** @param {string} text */
  function push(text) {
    const parts = (rest + text).split("\n");
    rest = parts.pop() ?? "";
    const items = parts.map((part) => ({ line: ++line, content: part.replace(/\r$/, "") }));
    checkLength(rest.length, line + 1);
    return items.filter(({ content }) => content.trim() !== "");
  }
  return { push, finish: () => push("\n") };
}

/**
 * RFC 4180, with any kind of line break. A quote inside an unquoted cell is text. Omits blank lines.
 * @param {string} delimiter
 * @returns {Splitter<string[]>}
 */
export function csvSplitter(delimiter) {
  /** @type {"start" | "plain" | "quoted" | "closed"} */
  let state = "start";
  /** @type {string[]} */
  let cells = [];
  let [cell, previous, line, start, length] = ["", "", 1, 1, 0];

  /** @param {string} text */
  function push(text) {
    /** @type {Item<string[]>[]} */
    const items = [];
    for (const char of text) {
      const isBreak = char === "\n" || char === "\r";
      if (isBreak && !(char === "\n" && previous === "\r")) line++;
      previous = char;
      length++;
      if (state === "quoted") {
        if (char === '"') state = "closed";
        else cell += char;
      } else if (isBreak) {
        if (cells.length > 0 || state !== "start") items.push({ line: start, content: [...cells, cell] });
        [cells, cell, state, start, length] = [[], "", "start", line, 0];
      } else if (char === delimiter) {
        cells.push(cell);
        cell = "";
        state = "start";
      } else if (char === '"' && state !== "plain") {
        if (state === "closed") cell += char;
        state = "quoted";
      } else if (state === "closed") {
        throw new Error(`Line ${line} has text after a closing quote. Inside a quoted cell, write a quote as "".`);
      } else {
        cell += char;
        state = "plain";
      }
    }
    checkLength(length, start);
    return items;
  }

  function finish() {
    if (state === "quoted") throw new Error(`A quote in the row that starts on line ${start} is never closed.`);
    return push("\n");
  }
  return { push, finish };
}

/**
 * The elements of an array, or objects that follow each other. Drops the whitespace between tokens, and leaves
 * the validation of each value to the caller.
 * @returns {Splitter<string>}
 */
export function jsonSplitter() {
  let [value, line, start, depth] = ["", 1, 1, 0];
  let [isInArray, isInString, isEscaped, isAfterWord, isAfterSpace] = [false, false, false, false, false];
  /** @type {Item<string>[]} */
  const items = [];

  function endValue() {
    if (value !== "") items.push({ line: start, content: value });
    value = "";
  }

  /** @param {string} char */
  function step(char) {
    if (isInString) {
      value += char;
      isInString = isEscaped || char !== '"';
      isEscaped = !isEscaped && char === "\\";
    } else if (char === " " || char === "\n" || char === "\r" || char === "\t") {
      isAfterSpace = true;
      if (char === "\n") line++;
      return;
    } else if (depth === 0 && !isInArray && char !== "{") {
      if (char !== "[") throw new Error(`Line ${line} is not JSON: expected an object or an array.`);
      isInArray = true;
    } else if (depth === 0 && (char === "," || char === "]")) {
      endValue();
      isInArray = char === ",";
    } else {
      if (value === "") start = line;
      // Dropping this space would turn the invalid `1 2` into `12`.
      value += isAfterSpace && isAfterWord && isWord(char) ? ` ${char}` : char;
      if (char === '"') isInString = true;
      else if (char === "{" || char === "[") depth++;
      else if ((char === "}" || char === "]") && --depth === 0 && !isInArray) endValue();
    }
    isAfterWord = !isInString && value !== "" && isWord(char);
    isAfterSpace = false;
  }

  return {
    push(text) {
      for (const char of text) step(char);
      checkLength(value.length, start);
      return items.splice(0);
    },
    finish() {
      if (isInArray || value !== "") throw new Error(`The JSON is incomplete: the file ends on line ${line}.`);
      return [];
    },
  };
}

/** @param {string} char */
function isWord(char) {
  return !' \n\r\t"{}[],:'.includes(char);
}
