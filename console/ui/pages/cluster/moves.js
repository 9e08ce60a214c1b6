// The card with the moves in progress, of the cluster or of one topic.

import { button } from "../../components/button.js";
import { card, meter } from "../../components/layout.js";
import { emptyState } from "../../components/states.js";
import { table } from "../../components/table.js";
import { h } from "../../lib/dom.js";
import { formatBytes, formatCount, plural } from "../../lib/format.js";
import { can } from "../../lib/session.js";
import { topicLink } from "../groups/labels.js";
import { cancelMoves } from "./changes.js";
import { replicaChange, sentence } from "./labels.js";

/** @typedef {import("./types.js").MoveProgress} MoveProgress */

/** @param {MoveProgress} move */
const fraction = ({ copied_bytes, total_bytes, is_total_unknown }) =>
  total_bytes > 0 && !is_total_unknown ? copied_bytes / total_bytes : 0;

/** @param {MoveProgress} move */
function progressCell(move) {
  const { topic, partition, copied_bytes, total_bytes, cancelled, blocked_by } = move;
  const bar = meter(fraction(move), `Move of partition ${partition} of ${topic}`, blocked_by ? "warning" : undefined);
  const copied = `${formatBytes(copied_bytes)} of ${move.is_total_unknown ? "an unknown size" : formatBytes(total_bytes)}`;
  return [
    h("div", { class: "labeled-meter small" }, cancelled ? "Cancelled; removing the new replicas" : [copied, bar]),
    blocked_by && h("div", { class: "small toned warning move-blocker" }, sentence(blocked_by)),
  ];
}

/** @param {import("./types.js").Status} status */
function describeTotals({ moves, move_count, remaining_bytes }) {
  const listed = moves.length < move_count ? `, ${formatCount(moves.length)} listed` : "";
  const size = moves.some((move) => move.is_total_unknown) ? "an unknown amount" : formatBytes(remaining_bytes);
  return `${plural(move_count, "partition")}${listed} · ${size} left to copy`;
}

/**
 * Returns a function that shows the moves of a status.
 * @param {() => unknown} onDone Called after a cancellation.
 * @param {string} [topic] The topic that the status is restricted to.
 */
export function movesCard(onDone, topic) {
  /** @param {MoveProgress} move */
  const cancelButton = (move) =>
    button(`Cancel the move of partition ${move.partition} of ${move.topic}`, {
      icon: "close",
      iconOnly: true,
      small: true,
      kind: "ghost",
      disabled: move.cancelled,
      onClick: () => cancelMoves(move, onDone),
    });
  /** @type {import("../../components/table.js").Column<MoveProgress>[]} */
  const columns = [
    { id: "partition", label: "Partition" },
    { id: "to", label: "Brokers", sortable: false, render: replicaChange },
    { id: "progress", label: "Progress", width: "40%", value: fraction, render: progressCell },
  ];
  if (!topic)
    columns.unshift({ id: "topic", label: "Topic", class: "move-topic", render: (it) => topicLink(it.topic) });
  if (can("alter"))
    columns.push({ id: "actions", label: "", class: "actions", keepControls: true, render: cancelButton });
  const placeholder = h("div");
  const list = table({
    label: "Moves in progress",
    columns,
    key: (move) => `${move.topic}/${move.partition}`,
    state: { limit: 10 },
    empty: placeholder,
  });
  const totals = h("span");
  const cancelAll = button("Cancel all", { small: true, onClick: () => cancelMoves({ topic }, onDone) });
  const element = card({ title: "Moves in progress", description: totals, actions: cancelAll }, list.element);
  const idle = { title: "No partition is moving", message: "To move one, open the Partitions tab of its topic." };
  const hidden = { title: "The moves are of topics that you may not describe" };

  return (/** @type {import("./types.js").Status} */ status) => {
    const isMoving = status.move_count > 0;
    totals.textContent = isMoving ? describeTotals(status) : "";
    cancelAll.hidden = !isMoving || !can("alter");
    placeholder.replaceChildren(emptyState(isMoving ? { icon: "lock", ...hidden } : { icon: "move", ...idle }));
    list.update(status.moves);
    return element;
  };
}
