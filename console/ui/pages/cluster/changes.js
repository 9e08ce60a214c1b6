// The changes of brokers and of the whole cluster. Each opens the dialog with its plan.

import { checkbox } from "../../components/form.js";
import { openPlan } from "./plan.js";

/** @typedef {(broker: number, onDone: () => unknown) => void} BrokerChange */

/** @type {BrokerChange} */
export function startMaintenance(broker, onDone) {
  const force = checkbox("Proceed even if a restart is not safe, or another broker is in maintenance");
  openPlan({
    title: `Start maintenance of broker ${broker}`,
    description: "Other brokers take over the partitions that it leads. It keeps its replicas, also while it is down.",
    controls: force.element,
    change: () => ({ action: "start_maintenance", broker, force: force.input.checked }),
    submitLabel: "Start maintenance",
    done: `Broker ${broker} is in maintenance`,
    onDone,
  });
}

/** @type {BrokerChange} */
export function endMaintenance(broker, onDone) {
  openPlan({
    title: `End maintenance of broker ${broker}`,
    description: "The broker leads its partitions again once its replicas are in sync.",
    change: () => ({ action: "end_maintenance", broker }),
    submitLabel: "End maintenance",
    done: `Broker ${broker} is back in service`,
    onDone,
  });
}

/** @type {BrokerChange} */
export function decommission(broker, onDone) {
  const fewer = checkbox("Remove the replicas that no other broker can take");
  openPlan({
    title: `Decommission broker ${broker}`,
    description:
      "Its replicas move to other brokers, and then it is removed from the cluster. Until then, you can cancel.",
    controls: fewer.element,
    change: () => ({ action: "decommission", broker, allow_fewer_replicas: fewer.input.checked }),
    submitLabel: "Decommission",
    done: `Decommissioning broker ${broker}`,
    danger: true,
    onDone,
  });
}

/** @type {BrokerChange} */
export function cancelDecommission(broker, onDone) {
  openPlan({
    title: `Cancel the decommission of broker ${broker}`,
    description: "The broker returns to service. Moves in progress are cancelled, and finished ones are not undone.",
    change: () => ({ action: "cancel_decommission", broker }),
    submitLabel: "Cancel decommission",
    done: `Broker ${broker} is back in service`,
    onDone,
  });
}

/**
 * Cancels the move of one partition, the moves of a topic, or all moves.
 * @param {{topic?: string, partition?: number}} selection
 * @param {() => unknown} onDone
 */
export function cancelMoves({ topic, partition }, onDone) {
  const partitions = partition === undefined ? [] : [partition];
  const several = topic === undefined ? "Cancel all moves" : `Cancel the moves of ${topic}`;
  openPlan({
    title: partition === undefined ? several : `Cancel the move of partition ${partition} of ${topic}`,
    description: "Partitions return to their previous brokers, and what the new ones have copied is deleted.",
    change: () => ({ action: "cancel_moves", topic: topic ?? null, partitions }),
    submitLabel: partition === undefined ? "Cancel moves" : "Cancel move",
    done: partition === undefined ? "Moves cancelled" : "Move cancelled",
    onDone,
  });
}

/** @param {() => unknown} onDone */
export function electLeaders(onDone) {
  openPlan({
    title: "Elect preferred leaders",
    description: "The first replica of each partition becomes its leader, if it is in sync. No data is copied.",
    change: () => ({ action: "elect_leaders", topic: null }),
    submitLabel: "Elect leaders",
    done: "Elected the preferred leaders",
    onDone,
  });
}

/** @type {(level: number, onDone: () => unknown) => void} */
export function raiseFeatureLevel(level, onDone) {
  openPlan({
    title: `Raise the feature level to ${level}`,
    description: "This finishes an upgrade, and enables the features of the new release.",
    change: () => ({ action: "raise_feature_level", level }),
    submitLabel: "Raise feature level",
    done: `The feature level is ${level}`,
    danger: true,
    onDone,
  });
}

/** @type {(enabled: boolean, onDone: () => unknown) => void} */
export function setBalancing(enabled, onDone) {
  const state = enabled ? "on" : "off";
  openPlan({
    title: `Turn balancing ${state}`,
    description: enabled
      ? "The cluster moves replicas and leaders by itself to keep the brokers even. Pinned partitions stay."
      : "Moves in progress finish, and the balancer starts no new ones.",
    change: () => ({ action: "set_balancing", enabled }),
    submitLabel: `Turn ${state}`,
    done: `Balancing is ${state}`,
    onDone,
  });
}

/** The plan of turning the balancer on has its moves, also if it is on already. */
export function showBalancingPlan() {
  openPlan({
    title: "The balancer's plan",
    description: "What the balancer would move now. It plans again as the cluster changes.",
    change: () => ({ action: "set_balancing", enabled: true }),
  });
}
