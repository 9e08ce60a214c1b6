// The JSON types that a registered schema expects in the fields of a record.

/** @typedef {Map<string, string[]>} FieldTypes Of "null", "boolean", "number" and "string"; "other" for the rest. */

/** @type {[RegExp, string][]} The names of types in Avro, JSON Schema and Protobuf. */
const TYPES = [
  [/^null$/, "null"],
  [/^bool(ean)?$/, "boolean"],
  [/^(string|enum)$/, "string"],
  [/^(int|long|float|double|integer|number|[su]?int(32|64)|s?fixed(32|64))$/, "number"],
];

/**
 * @param {any} type A name, a union, or an object with a `type`.
 * @returns {string[]}
 */
function jsonTypes(type) {
  if (Array.isArray(type)) return type.flatMap(jsonTypes);
  if (typeof type === "string") return [TYPES.find(([pattern]) => pattern.test(type))?.[1] ?? "other"];
  const inner = type?.type ?? type?.oneOf ?? type?.anyOf;
  return inner ? jsonTypes(inner) : ["other"];
}

/**
 * The fields of the first message, which is the one that encodes a record.
 * @param {string} schema
 * @returns {[string, string[]][]}
 */
function protobufFields(schema) {
  const text = schema.replace(/"[^"]*"|\/\/.*|\/\*[\s\S]*?\*\//g, " ");
  /** @type {[string, string[]][]} */
  const fields = [];
  /** @type {string[]} */
  const blocks = [];
  for (const [, statement, end] of text.matchAll(/([^;{}]*)([;{}])/g)) {
    const [, type, name] = statement.match(/^\s*(?:optional\s+|required\s+)?(\w+)\s+(\w+)\s*=/) ?? [];
    if (name && /^message( oneof)?$/.test(blocks.join(" "))) fields.push([name, [type, "null"]]);
    if (end === "{") blocks.push(statement.trim().split(/\s/)[0]);
    if (end === "}" && blocks.pop() === "message" && blocks.length === 0) break;
  }
  return fields;
}

/**
 * @param {{schema: string, schemaType?: string}} version As the registry returns it.
 * @returns {FieldTypes}
 */
export function fieldTypes({ schema, schemaType = "AVRO" }) {
  /** @type {[string, unknown][]} */
  let fields;
  if (schemaType === "PROTOBUF") fields = protobufFields(schema);
  else if (schemaType === "JSON") fields = Object.entries(JSON.parse(schema).properties ?? {});
  else fields = (JSON.parse(schema).fields ?? []).map((/** @type {any} */ { name, type }) => [name, type]);
  return new Map(fields.map(([name, type]) => [name, jsonTypes(type)]));
}
