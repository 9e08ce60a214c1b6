// Pages through a topic in either direction. Partitions are merged by time, and each keeps its offset order.
// The ends are fixed when the first page is read, so later records neither shift nor repeat a page.

import { readRanges, selectedRanges } from "./client.js";
import { byTime } from "./record.js";

/** @typedef {import("./record.js").TopicRecord} TopicRecord */
/**
 * @typedef {object} Pager
 * @property {(count: number, signal: AbortSignal) => Promise<{records: TopicRecord[], hasMore: boolean}>} next
 *   After a failure, the next call returns the same page.
 */
/**
 * A partition's unread offsets, and the records that precede them in reading order. `span` is the number of
 * offsets to read next: it grows over the gaps that compaction and aborted transactions leave.
 * @typedef {import("./client.js").Range & {buffer: TopicRecord[], span: number}} Reader
 */

/**
 * Reads more records of each reader, at most `limit` of each.
 * @param {string} topic
 * @param {Reader[]} readers
 * @param {{isBackward: boolean, limit: number, signal: AbortSignal}} options
 */
async function fill(topic, readers, { isBackward, limit, signal }) {
  const ranges = readers.map(({ partition, from, until, span }) => {
    const size = Math.min(Math.max(span, limit), until - from);
    return isBackward ? { partition, from: until - size, until } : { partition, from, until: from + size };
  });
  const found = new Map(ranges.map(({ partition }) => [partition, /** @type {TopicRecord[]} */ ([])]));
  for await (const record of readRanges(topic, ranges, signal)) {
    const records = found.get(record.partition) ?? [];
    if (records.push(record) > limit) records.splice(isBackward ? 0 : limit, 1);
  }
  for (const [index, reader] of readers.entries()) {
    const [range, records] = [ranges[index], found.get(reader.partition) ?? []];
    const isFull = records.length === limit;
    if (isBackward) reader.until = isFull ? records[0].offset : range.from;
    else reader.from = isFull ? records[limit - 1].offset + 1 : range.until;
    reader.span = Math.ceil((range.until - range.from) * (isFull ? 0.5 : 2));
    reader.buffer = isBackward ? records.reverse() : records;
  }
}

/**
 * @param {string} topic
 * @param {import("./selection.js").Selection} selection
 * @returns {Pager}
 */
export function offsetPager(topic, selection) {
  const isBackward = selection.mode === "newest";
  const sign = isBackward ? -1 : 1;
  /** @type {Reader[] | undefined} */
  let readers;
  /** @type {TopicRecord[]} */
  const page = [];

  /** @type {Pager["next"]} */
  async function next(count, signal) {
    readers ??= (await selectedRanges(topic, selection, signal)).map((range) => ({ ...range, buffer: [], span: 0 }));
    // One record beyond the page shows whether there is another page.
    while (page.length <= count) {
      readers = readers.filter(({ from, until, buffer }) => from < until || buffer.length > 0);
      if (readers.length === 0) break;
      const empty = readers.filter(({ buffer }) => buffer.length === 0);
      if (empty.length > 0) {
        await fill(topic, empty, { isBackward, limit: Math.ceil((count + 1) / empty.length) + 1, signal });
        continue;
      }
      const first = readers.reduce((a, b) => (sign * byTime(a.buffer[0], b.buffer[0]) <= 0 ? a : b));
      page.push(...first.buffer.splice(0, 1));
    }
    return { records: page.splice(0, count), hasMore: page.length > 0 };
  }
  return { next };
}
