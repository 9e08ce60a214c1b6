// Explains which partition holds the watermark back, and what to do about it.

import { formatDuration, formatTime, plural } from "../../lib/format.js";
import { quoteIdentifier } from "./status.js";

/** @typedef {import("./types.js").Pipeline} Pipeline */
/** @typedef {{tone: "success" | "info" | "warning", finding: string, remedy: string}} Diagnosis */

/** Busy partitions always differ a little. A smaller difference needs no remedy. */
const SKEW_MS_MIN = 5000;

/**
 * "2026-01-31 10:00:00 to 10:05:00"
 * @param {{start: number, end: number}} window
 */
export function formatWindow({ start, end }) {
  const [from, to] = [formatTime(start), formatTime(end)];
  return `${from} to ${from.slice(0, 10) === to.slice(0, 10) ? to.slice(11) : to}`;
}

/**
 * @param {Pipeline} pipeline
 * @param {import("./types.js").EventTime} eventTime
 * @returns {Diagnosis}
 */
export function diagnose({ watermark, stages }, { held_by, highest_watermark, next_window }) {
  const stage = stages.find((it) => it.name === held_by?.stage);
  const skew = watermark === null || highest_watermark === null ? null : highest_watermark - watermark;
  if (!held_by || !stage || (held_by.cause === "earlier_rows" && skew !== null && skew < SKEW_MS_MIN)) {
    if (watermark === null) return withoutWatermark(stages);
    const remedy = next_window
      ? `The window ${formatWindow(next_window)} closes when all watermarks reach ${formatTime(next_window.closes_at)}.`
      : "";
    return { tone: "success", finding: "No partition holds the others back.", remedy };
  }
  const isWindowHeld = next_window !== null && highest_watermark !== null && highest_watermark >= next_window.closes_at;
  let effect = `holds the watermark ${formatDuration(skew)} behind the most advanced partition`;
  if (isWindowHeld) effect = `holds the window ${formatWindow(next_window)} open`;
  if (watermark === null) effect = "holds back every result that waits for the watermark";
  const [cause, remedy] = explain(held_by.cause, stage, stage.partitions[held_by.partition]);
  const tone = next_window && !isWindowHeld ? "info" : "warning";
  const task = stage.partitions[held_by.partition];
  const tied = awaitedTasks(stages).filter((it) => it !== task && isAtSameTime(it, task)).length;
  const others = tied > 0 ? ` ${plural(tied, "other partition is", "other partitions are")} equally far behind.` : "";
  return {
    tone,
    finding: `Partition ${held_by.partition} of ${stage.topic} ${effect}: ${cause}.`,
    remedy: remedy + others,
  };
}

/** @param {import("./types.js").Stage[]} stages */
function awaitedTasks(stages) {
  return stages.filter((stage) => stage.source?.is_watermark_awaited).flatMap((stage) => stage.partitions);
}

/** @type {(a: import("./types.js").Task, b: import("./types.js").Task) => boolean} */
const isAtSameTime = ({ progress: a }, { progress: b }) =>
  a?.watermark === b?.watermark && a?.has_ended === b?.has_ended;

/**
 * All partitions agree, and none has a time: either none has started, or all have ended.
 * @param {import("./types.js").Stage[]} stages
 * @returns {Diagnosis}
 */
function withoutWatermark(stages) {
  return awaitedTasks(stages).every((task) => task.progress?.has_ended)
    ? { tone: "success", finding: "The input has ended, and all windows have closed.", remedy: "" }
    : { tone: "info", finding: "No partition has a watermark yet.", remedy: "Each gets one with its first row." };
}

/**
 * @param {import("./types.js").Cause} cause
 * @param {import("./types.js").Stage} stage
 * @param {import("./types.js").Task} task
 * @returns {[cause: string, remedy: string]}
 */
function explain(cause, { source }, { broker, stop_reason, progress }) {
  const timeout = source?.idle_timeout_ms ?? null;
  const advance = `ADVANCE ${quoteIdentifier(source?.name ?? "")} TO TIMESTAMP '…'`;
  const idleRemedy =
    timeout === null
      ? `The source has idle='never'. Produce to this partition, run ${advance}, or give the source an idle timeout.`
      : `It follows the others after ${formatDuration(timeout)} without a row. A shorter idle option on the source closes windows sooner.`;
  switch (cause) {
    case "not_reported":
      return broker === null
        ? ["it has no leader", "Restart the brokers that hold its replicas."]
        : [`broker ${broker} does not report its task`, "If the task is not just starting, check that broker."];
    case "stopped":
      return [`its task has stopped (${stop_reason})`, "Remove the cause, then pause and resume the pipeline."];
    case "lag":
      return [
        `its task has ${plural(progress?.lag, "record")} left to read`,
        "Wait until it has caught up. A larger leat.pipeline.cpu.share speeds that up.",
      ];
    case "upstream":
      return ["it takes its watermark from the pipeline that writes the topic", "Check that pipeline's watermarks."];
    case "no_rows":
      return ["it has had no row yet", idleRemedy];
    case "idle":
      return [`it has had no row for ${formatDuration(progress?.idle_ms)}`, idleRemedy];
    default:
      return [
        "its rows have earlier event times than the others",
        "Check the delay and the clock of the producers that write to it.",
      ];
  }
}
