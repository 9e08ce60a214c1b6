// The ticks of chart axes.

import { formatTimestamp, formatUtc } from "../lib/format.js";

const [SECOND, MINUTE, HOUR, DAY] = [1000, 60_000, 3_600_000, 86_400_000];
const TIME_STEPS = [
  ...[1, 2, 5, 10, 15, 30].flatMap((count) => [count * SECOND, count * MINUTE]),
  ...[1, 2, 3, 6, 12].map((count) => count * HOUR),
  ...[1, 2, 7, 14].map((count) => count * DAY),
].sort((a, b) => a - b);

/**
 * The smallest of 1, 2 and 5 times a power of ten that is at least `minimum`.
 * @param {number} minimum
 */
function roundStep(minimum) {
  const power = 10 ** Math.floor(Math.log10(minimum));
  return power * ([1, 2, 5].find((factor) => factor * power >= minimum) ?? 10);
}

/**
 * Round values that enclose `low` to `high`.
 * @param {number} low
 * @param {number} high
 * @param {{binary?: boolean, integer?: boolean}} options
 */
export function valueTicks(low, high, { binary, integer }) {
  const minimum = (high / 4 - low / 4 || 0.25) + Number.MIN_VALUE;
  const unit = binary && minimum > 1 ? 1024 ** Math.floor(Math.log2(minimum) / 10) : 1;
  const decimal = roundStep(minimum / unit);
  const step = Math.max(unit * (binary && decimal === 1000 ? 1024 : decimal), integer ? 1 : 0);
  const first = Math.floor(low / step);
  const count = Math.min(Math.max(Math.ceil(high / step) - first, 1), 10) || 1;
  return Array.from({ length: count + 1 }, (_, index) => Number(((first + index) * step).toPrecision(14)));
}

/**
 * At most `count` round times between `from` and `to`, with their labels.
 * @param {number} from
 * @param {number} to
 * @param {number} count
 * @param {{isUtc?: boolean, isDate?: boolean}} [options] By default, times are local. Dates have only whole days.
 */
export function timeTicks(from, to, count, { isUtc = false, isDate = false } = {}) {
  const format = isUtc ? formatUtc : formatTimestamp;
  const minimum = Math.max((to - from) / count, isDate ? DAY : 0);
  const step = TIME_STEPS.find((it) => it >= minimum) ?? roundStep(minimum / DAY) * DAY;
  const zone = isUtc ? 0 : (new Date(from).getTimezoneOffset() || 0) * MINUTE;
  const first = Math.ceil((from - zone) / step) * step + zone;
  const times = Array.from({ length: count + 1 }, (_, index) => first + index * step).filter((time) => time <= to);
  return times.map((time) => {
    // A change of daylight saving time must not move a day's tick to the previous day.
    if (step >= DAY) return { time, label: format(time + HOUR).slice(0, 10) };
    const text = format(time).replace(/\.\d{3}$/, "");
    if (step < MINUTE) return { time, label: text.slice(11) };
    return { time, label: to - from > DAY ? text.slice(5, 16) : text.slice(11, 16) };
  });
}
