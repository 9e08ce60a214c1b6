// Turns CSV rows into JSON. A column has the type that a schema declares, or else one that all of its cells fit.
// No digit is changed.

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

/**
 * A cell that fits none of the declared types is a string, so the broker rejects only its row.
 * @param {string} cell
 * @param {string[]} declared
 * @returns {ColumnType}
 */
function declaredType(cell, declared) {
  if (cell === "") return declared.includes("string") && !declared.includes("null") ? "string" : "empty";
  const type = NUMBER.test(cell) ? "number" : cellType(cell);
  return declared.includes(type) ? type : "string";
}

export class Columns {
  /**
   * @param {string[]} header Empty and repeated names are replaced.
   * @param {import("./schema-types.js").FieldTypes} [fields] Of the schema that encodes the rows.
   */
  constructor(header, fields) {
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
    this.declared = this.names
      .map((name) => fields?.get(name))
      .map((types) => (types?.includes("other") ? undefined : types));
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
      const declared = this.declared[index];
      const type = declared ? declaredType(cell, declared) : cell === "" ? "empty" : this.types[index];
      const text = type === "string" ? JSON.stringify(cell) : type === "boolean" ? cell.toLowerCase() : cell;
      return `${JSON.stringify(this.names[index])}:${type === "empty" ? "null" : text}`;
    });
    return `{${members.join(",")}}`;
  }
}
