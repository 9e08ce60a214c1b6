// The changes of where a topic's replicas are, and the progress of its moves.

import { checkbox, field, input, select } from "../../components/form.js";
import { liveView } from "../../components/states.js";
import { api } from "../../lib/api.js";
import { h, replace } from "../../lib/dom.js";
import { movesCard } from "../cluster/moves.js";
import { openPlan } from "../cluster/plan.js";

/** @typedef {import("./topic.js").Topic} Topic */
/** @typedef {import("./topic.js").Partition} Partition */
/** @typedef {import("../cluster/types.js").Status} Status */

/** @type {(topic: Topic, onDone: () => unknown) => void} */
export function changeReplicationFactor({ name, replication_factor }, onDone) {
  const factor = input({ type: "number", required: true, min: 1, max: 32_767, step: 1, value: replication_factor });
  openPlan({
    title: `Change the replication factor of ${name}`,
    description:
      "The cluster chooses the brokers. A partition is available while a majority of its replicas is running.",
    controls: h("div", { class: "plan-field" }, field("Replication factor", factor)),
    change() {
      if (!factor.validity.valid) throw new Error("Enter a whole number from 1 to the number of brokers.");
      return { action: "set_replication_factor", topic: name, replication_factor: factor.valueAsNumber };
    },
    submitLabel: "Change replication factor",
    done: `Changing the replication factor of ${name}`,
    onDone,
  });
}

/** @param {import("../cluster/types.js").Broker} broker */
function brokerLabel({ id, rack, alive, mode }) {
  const notes = [rack !== null && `rack ${rack}`, !alive && "down", mode !== "active" && mode].filter(Boolean);
  return [`Broker ${id}`, notes.length > 0 && h("span", { class: "muted" }, ` (${notes.join(", ")})`)];
}

/** @type {(topic: Topic, partition: Partition, onDone: () => unknown) => Promise<void>} */
export async function movePartition({ name }, { partition, replicas: current }, onDone) {
  /** @type {Status} */
  const { brokers, moves } = await api.get("/v1/cluster/status", { query: { topic: name } });
  // During a move, a partition has both its old and its new replicas.
  let replicas = moves.find((move) => move.partition === partition)?.to ?? current;
  const leader = select([]);
  const showLeaders = () =>
    replace(
      leader,
      replicas.map((id) => h("option", { value: id }, `Broker ${id}`)),
    );
  leader.addEventListener("input", () => {
    const first = Number(leader.value);
    replicas = [first, ...replicas.filter((id) => id !== first)];
  });
  const choices = brokers.map((broker) => {
    const { element, input } = checkbox(brokerLabel(broker), { checked: replicas.includes(broker.id) });
    input.addEventListener("input", () => {
      replicas = input.checked ? [...replicas, broker.id] : replicas.filter((id) => id !== broker.id);
      showLeaders();
    });
    return element;
  });
  showLeaders();
  const legend = h("legend", null, "Replicas");
  openPlan({
    title: `Move partition ${partition} of ${name}`,
    description: "The partition stays available, and is pinned to these brokers: the balancer will not move it.",
    controls: [
      h("fieldset", { class: "broker-choice" }, legend, h("div", { class: "row broker-choices" }, choices)),
      h("div", { class: "plan-field" }, field("Preferred leader", leader)),
    ],
    change() {
      if (replicas.length === 0) throw new Error("Choose at least one broker.");
      return { action: "reassign", assignments: [{ topic: name, partition, replicas }] };
    },
    submitLabel: "Move partition",
    done: `Moving partition ${partition}`,
    onDone,
  });
}

/**
 * Pins or unpins all partitions of the topic, or only `partition`.
 * @type {(topic: Topic, pinned: boolean, onDone: () => unknown, partition?: number) => void}
 */
export function pin({ name }, pinned, onDone, partition) {
  const verb = pinned ? "Pin" : "Unpin";
  const subject = partition === undefined ? `all partitions of ${name}` : `partition ${partition} of ${name}`;
  openPlan({
    title: `${verb} ${subject}`,
    description: "The balancer does not move a pinned partition. Decommissioning one of its brokers does.",
    change: () => ({ action: "pin", topic: name, partitions: partition === undefined ? [] : [partition], pinned }),
    submitLabel: verb,
    done: `${verb}ned ${subject}`,
    onDone,
  });
}

/**
 * Follows the moves of a topic until `signal` is aborted.
 * @param {string} topic
 * @param {AbortSignal} signal
 * @param {() => unknown} refreshTopic Called when the moves have ended.
 */
export function topicMoves(topic, signal, refreshTopic) {
  const show = movesCard(() => view.refresh(), topic);
  /** @type {ReturnType<typeof liveView>} */
  const view = liveView({
    signal,
    interval: 1500,
    load: (signal) => api.get("/v1/cluster/status", { query: { topic }, signal }),
    render(/** @type {Status} */ status) {
      if (status.move_count === 0) refreshTopic();
      return show(status);
    },
  });
  return view.element;
}
