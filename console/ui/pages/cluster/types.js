// The responses of /v1/cluster/health, /status and /changes.

/**
 * @typedef {object} Problem
 * @property {string} kind
 * @property {"critical" | "warning" | "notice"} severity
 * @property {string} summary
 * @property {string} detail
 * @property {number} since
 * @property {string} remedy
 * @property {string | null} command
 * @property {string[]} topics
 */
/** @typedef {{now: number, problems: Problem[]}} Health */
/** @typedef {{broker: number, is_safe: boolean, blockers: string[], outages: string[], warnings: string[]}} RestartCheck */
/** @typedef {{total_bytes: number, free_bytes: number}} Disk */
/**
 * @typedef {object} Broker
 * @property {number} id
 * @property {string[]} addresses
 * @property {string | null} rack
 * @property {boolean} alive
 * @property {"active" | "maintenance" | "decommissioning" | "unknown"} mode
 * @property {number | null} mode_since
 * @property {"leader" | "voter" | "observer"} quorum_role
 * @property {number} leaders
 * @property {number} transferable_leaders
 * @property {number} replicas
 * @property {number | null} initial_replicas
 * @property {number | null} bytes
 * @property {Disk | null} disk
 * @property {string | null} version
 * @property {number | null} started_at
 */
/** @typedef {{topic: string, partition: number, from: number[], to: number[]}} Move */
/**
 * @typedef {Move & {copied_bytes: number, total_bytes: number, is_total_unknown: boolean, cancelled: boolean, blocked_by: string | null}} MoveProgress
 */
/**
 * @typedef {object} Balancer
 * @property {"off" | "waiting" | "balancing" | "balanced" | "unknown"} state
 * @property {string} detail
 * @property {number} pinned_partitions
 */
/**
 * @typedef {object} Status
 * @property {number | null} controller
 * @property {number} feature_level
 * @property {number} feature_level_max
 * @property {Broker[]} brokers
 * @property {Balancer} balancer
 * @property {MoveProgress[]} moves At most 1,000.
 * @property {number} move_count
 * @property {number} remaining_bytes
 */
/** @typedef {{action: string} & Record<string, unknown>} Change */
/** @typedef {Record<"id" | `${"replicas" | "leaders" | "bytes"}_${"before" | "after"}`, number>} BrokerPlan */
/**
 * @typedef {object} Plan
 * @property {string} summary
 * @property {boolean} has_effect
 * @property {(Move & {bytes: number})[]} moves At most 1,000.
 * @property {number} move_count
 * @property {number} bytes
 * @property {BrokerPlan[]} brokers
 * @property {string[]} warnings
 */

export {};
