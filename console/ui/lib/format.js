// Numbers and times for people. Every formatter shows a missing value as a dash.

/** @typedef {import("./json.js").Numeric | bigint | null | undefined} Quantity */

export const MISSING = "–";

const grouped = new Intl.NumberFormat("en-US", { maximumFractionDigits: 2 });
const compact = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 });
const significant = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 3 });

/**
 * @param {(value: number) => string} format
 * @returns {(value: Quantity) => string}
 */
function formatter(format) {
  return (value) => (value === null || value === undefined || Number.isNaN(value) ? MISSING : format(Number(value)));
}

/**
 * "1,234,567". An integer keeps all its digits.
 * @param {Quantity} value
 */
export function formatCount(value) {
  return /^-?\d+$/.test(String(value)) ? grouped.format(BigInt(String(value))) : formatter(grouped.format)(value);
}

/** "1.23M" */
export const formatCompact = formatter(compact.format);

/** "1.18 MiB" */
export const formatBytes = formatter((bytes) => {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
  let [value, unit] = [bytes, 0];
  for (; Math.abs(value) >= 1024 && unit < units.length - 1; unit++) value /= 1024;
  return `${Math.abs(value) >= 100 ? grouped.format(Math.round(value)) : significant.format(value)} ${units[unit]}`;
});

/** "1.23K/s" */
export const formatRate = formatter((rate) => {
  if (rate > 0 && rate < 0.01) return "<0.01/s";
  return `${(Math.abs(rate) < 1 ? grouped : compact).format(rate)}/s`;
});

/** "1.18 MiB/s" */
export const formatByteRate = formatter((rate) => `${formatBytes(rate)}/s`);

/** A fraction as "12.3%". */
export const formatPercent = formatter((fraction) => `${significant.format(fraction * 100)}%`);

/** Milliseconds as "250 ms", "1.5 s" or "2 h 5 min". */
export const formatDuration = formatter((signed) => {
  if (!Number.isFinite(signed)) return "∞";
  const [sign, ms] = [signed < 0 ? "-" : "", Math.abs(signed)];
  if (ms < 999.5) return `${sign}${significant.format(ms)} ms`;
  if (ms < 59_500) return `${sign}${ms < 10_000 ? Math.round(ms / 100) / 10 : Math.round(ms / 1000)} s`;
  const seconds = Math.round(ms / 1000);
  /** @type {(large: number, unit: string, small: number, subunit: string) => string} */
  const pair = (large, unit, small, subunit) =>
    `${sign}${grouped.format(Math.floor(large))} ${unit}${small >= 1 ? ` ${Math.floor(small)} ${subunit}` : ""}`;
  if (seconds < 3600) return pair(seconds / 60, "min", seconds % 60, "s");
  if (seconds < 86_400) return pair(seconds / 3600, "h", (seconds % 3600) / 60, "min");
  return pair(seconds / 86_400, "d", (seconds % 86_400) / 3600, "h");
});

/** The browser's time zone, such as "America/New_York". */
export const LOCAL_ZONE = new Intl.DateTimeFormat().resolvedOptions().timeZone;

/** Epoch milliseconds as "2025-03-01 14:05:09.123", in UTC. */
export const formatUtc = formatter((ms) => {
  const date = new Date(ms);
  return Number.isNaN(date.getTime()) ? String(ms) : date.toISOString().replace("T", " ").slice(0, -1);
});

/** Epoch milliseconds as "2025-03-01 14:05:09.123", in the browser's time zone. */
export const formatTimestamp = formatter((ms) => formatUtc(ms - (new Date(ms).getTimezoneOffset() || 0) * 60_000));

/** "2025-03-01 14:05:09" */
export const formatTime = formatter((ms) => formatTimestamp(ms).replace(/\.\d{3}$/, ""));

/** "14:05:09" */
export const formatClock = formatter((ms) => formatTime(ms).slice(-8));

/** Epoch milliseconds as "5 min ago" or "in 2 h". */
export const formatAgo = formatter((ms) => {
  const age = Date.now() - ms;
  if (Math.abs(age) < 2000) return "just now";
  const duration = formatDuration(Math.round(Math.abs(age) / 1000) * 1000).split(" ", 2);
  return age > 0 ? `${duration.join(" ")} ago` : `in ${duration.join(" ")}`;
});

/**
 * "1 topic", "1,200 topics"
 * @param {Quantity} count
 * @param {string} noun
 */
export function plural(count, noun, nouns = `${noun}s`) {
  return `${formatCount(count)} ${Number(count) === 1 ? noun : nouns}`;
}

/**
 * The message of an error, with a capital letter unless it starts with a name such as `retention.ms`.
 * @param {unknown} error
 */
export function errorMessage(error) {
  const message = error instanceof Error ? error.message : String(error);
  return message.replace(/^(the|an?|no|not|cannot|invalid|there|this|only|unknown|topic|group|user) /, (word) => {
    return word.charAt(0).toUpperCase() + word.slice(1);
  });
}
