// Requests to the schema registry's REST API, and the text of a schema as it is shown.

import { ApiError, api, path } from "../../lib/api.js";
import { indentJson } from "../../lib/json.js";

/** @typedef {"AVRO" | "PROTOBUF" | "JSON"} SchemaType */
/** @typedef {{name: string, subject: string, version: number}} Reference */
/**
 * @typedef {object} Schema
 * @property {string} schema
 * @property {SchemaType} [schemaType] Omitted for Avro.
 * @property {Reference[]} [references]
 * @property {unknown} [metadata]
 * @property {unknown} [ruleSet]
 */
/** @typedef {Schema & {subject: string, version: number, id: number, guid: string}} Version */
/** @typedef {{level: string, isDefault: boolean, alias?: string}} Compatibility */

export const TYPE_NAMES = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "JSON Schema" };

const SUBJECT_NOT_FOUND = 40401;
const NO_SUBJECT_CONFIG = 40408;

/** @param {Schema} schema */
export const typeName = (schema) => TYPE_NAMES[schema.schemaType ?? "AVRO"];

/** @param {Schema} schema */
export const language = (schema) => (schema.schemaType === "PROTOBUF" ? "protobuf" : "json");

/** @param {Schema} schema */
export const formatted = (schema) => (language(schema) === "json" ? indentJson(schema.schema) : schema.schema);

/**
 * Returns a rejection handler that turns one error code into null.
 * @param {number} code
 */
const nullOn = (code) => (/** @type {unknown} */ error) => {
  if (error instanceof ApiError && error.code === code) return null;
  throw error;
};

/**
 * @param {string} subject
 * @param {number | "latest"} version
 * @param {{signal?: AbortSignal, deleted?: boolean}} [options] `deleted` also finds a soft-deleted version.
 * @returns {Promise<Version>}
 */
export function getVersion(subject, version, { signal, deleted = true } = {}) {
  return api.get(path`/subjects/${subject}/versions/${version}`, { query: { deleted }, signal });
}

/**
 * All versions of a subject, the newest first.
 * @param {string} subject
 * @param {AbortSignal} signal
 */
export async function listVersions(subject, signal) {
  const query = { deleted: true, deletedAsNegative: true };
  /** @type {number[]} */
  const numbers = await api.get(path`/subjects/${subject}/versions`, { query, signal });
  return numbers.map((it) => ({ version: Math.abs(it), isDeleted: it < 0 })).sort((a, b) => b.version - a.version);
}

/**
 * The level that applies to a subject, or with null the registry's own.
 * @param {string | null} subject
 * @param {AbortSignal} signal
 * @returns {Promise<Compatibility>}
 */
export async function getCompatibility(subject, signal) {
  const own = subject && (await api.get(path`/config/${subject}`, { signal }).catch(nullOn(NO_SUBJECT_CONFIG)));
  const config = own || (await api.get("/config", { signal }));
  return { level: config.compatibilityLevel, isDefault: !own, alias: own?.alias };
}

/**
 * Why the registry would reject a schema: no reasons if it is compatible, and null if the subject is new.
 * @param {string} subject
 * @param {Schema} schema
 * @returns {Promise<string[] | null>}
 */
export async function incompatibilities(subject, schema) {
  const target = path`/compatibility/subjects/${subject}/versions`;
  const result = await api.post(target, schema, { query: { verbose: true } }).catch(nullOn(SUBJECT_NOT_FOUND));
  return result && (result.is_compatible ? [] : result.messages);
}
