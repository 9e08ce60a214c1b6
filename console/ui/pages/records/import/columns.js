// Gives each CSV column one type, which all of its cells fit, and turns rows into JSON. No digit is changed.

/** @typedef {"empty" | "boolean" | "number" | "string"} ColumnType */

const NUMBER = /^-?(0|[1-9]\d*)(\.\d+)?([eE][+-]?\d{1,2})?$/;
const LONG_INTEGER = /^-?\d{19,}$/;

/**
 * As in `leat load`, `007` and integers above 64 bits are strings.
 * @param {string} cell
 * @returns {ColumnType}
 */
function cellType(cell) {
  if (cell === "") return "empty";
  if (/^(true|false)$/i.test(cell)) return "boolean";
  if (LONG_INTEGER.test(cell) && (cell.length > 20 || BigInt.asIntN(64, BigInt(cell)) !== BigInt(cell)))
    return "string";
  return NUMBER.test(cell) ? "number" : "string";
}

export class Columns {
  /** @param {string[]} header Empty and repeated names are replaced. */
  constructor(header) {
    /** @type {Set<string>} */
    const names = new Set();
    /** @type {Map<string, number>} */
    const repeats = new Map();
    for (const [index, cell] of header.entries()) {
      const base = cell.trim() || `column${index}`;
      let name = base;
      while (names.has(name)) {
        repeats.set(base, (repeats.get(base) ?? 0) + 1);
        name = `${base}_${repeats.get(base)}`;
      }
      names.add(name);
    }
    this.names = [...names];
    /** @type {ColumnType[]} */
    this.types = header.map(() => "empty");
  }

  /**
   * Widens the types so that they fit a row.
   * @param {string[]} cells
   */
  observe(cells) {
    for (const [index, known] of this.types.entries()) {
      const type = known === "string" ? known : cellType(cells[index]);
      if (type !== "empty" && type !== known) this.types[index] = known === "empty" ? type : "string";
    }
  }

  /** @param {string[]} cells A row that has been observed. */
  toJson(cells) {
    const members = cells.map((cell, index) => {
      const type = this.types[index];
      const text = type === "string" ? JSON.stringify(cell) : type === "boolean" ? cell.toLowerCase() : cell;
      return `${JSON.stringify(this.names[index])}:${cell === "" ? "null" : text}`;
    });
    return `{${members.join(",")}}`;
  }
}
