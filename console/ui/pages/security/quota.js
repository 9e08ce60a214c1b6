// The vocabulary of client quotas.

import { formatByteRate, formatCount } from "../../lib/format.js";

/** @typedef {import("../../lib/json.js").Numeric} Numeric */
/** @typedef {Record<string, {name: string | null} | null | undefined>} Entity A null name is the default entity. */
/** @typedef {{entity: Entity, values: Record<string, Numeric | null | undefined>}} Quota */

/** @type {Record<string, string>} */
export const ENTITY_TYPES = { user: "user", client_id: "client id", ip: "IP address" };

/** @param {Numeric} value */
const exact = (value) => (Number(value) < 1 ? String(value) : formatCount(value));

/** @type {{key: string, label: string, unit: string, format: (value: Numeric) => string, isForIp?: boolean}[]} */
export const LIMITS = [
  { key: "producer_byte_rate", label: "Produce rate", unit: "Bytes per second", format: formatByteRate },
  { key: "consumer_byte_rate", label: "Fetch rate", unit: "Bytes per second", format: formatByteRate },
  { key: "request_percentage", label: "Request time", unit: "Percent of one thread", format: (it) => `${exact(it)}%` },
  {
    key: "controller_mutation_rate",
    label: "Partition changes",
    unit: "Partitions created or deleted per second",
    format: (it) => `${exact(it)}/s`,
  },
  {
    key: "connection_creation_rate",
    label: "New connections",
    unit: "Connections per second",
    format: (it) => `${exact(it)}/s`,
    isForIp: true,
  },
];

/**
 * For example "user ann, default client id".
 * @param {Entity} entity
 */
export function describeEntity(entity) {
  const parts = Object.entries(ENTITY_TYPES).flatMap(([type, label]) => {
    const part = entity[type];
    if (!part) return [];
    return [part.name === null ? `default ${label}` : `${label} ${part.name}`];
  });
  return parts.join(", ");
}
