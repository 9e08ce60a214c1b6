// Locations of the form #/path?query, and the interface between the shell and a page.

import { queryString } from "./api.js";

/**
 * The argument of a page module's default export.
 * @typedef {object} Page
 * @property {HTMLElement} root Empty; its children are stacked with a gap.
 * @property {Record<string, string>} params The decoded `:name` segments of the route.
 * @property {URLSearchParams} query Kept up to date by `setQuery`.
 * @property {AbortSignal} signal Aborted when the user leaves the page.
 * @property {(changes: Record<string, unknown>) => void} setQuery Changes the URL without reloading the page or
 *   adding to the history. Null and "" remove a parameter.
 * @property {(title: string) => void} setTitle
 */

/**
 * Builds a link: href(["topics", name], { tab: "records" }).
 * @param {(string | number)[]} segments
 * @param {Record<string, unknown>} [query]
 */
export function href(segments, query = {}) {
  return `#/${segments.map(encodeURIComponent).join("/")}${queryString(query)}`;
}

/**
 * Opens a page, or reloads it if it is the current one.
 * @param {string} target A result of `href`.
 */
export function navigate(target) {
  if (location.hash === target) dispatchEvent(new HashChangeEvent("hashchange"));
  else location.hash = target;
}

export function currentLocation() {
  const [path, ...query] = location.hash.slice(1).split("?");
  return { path: path || "/", query: new URLSearchParams(query.join("?")) };
}

/**
 * Returns the parameters of `path`, or null if it does not match.
 * @param {string} pattern
 * @param {string} path
 */
export function matchPath(pattern, path) {
  const [expected, actual] = [pattern, path].map((it) => it.split("/").filter(Boolean));
  if (expected.length !== actual.length) return null;
  /** @type {Record<string, string>} */
  const params = {};
  for (const [index, segment] of expected.entries()) {
    if (segment.startsWith(":")) params[segment.slice(1)] = decode(actual[index]);
    else if (segment !== actual[index]) return null;
  }
  return params;
}

/** @param {string} segment */
function decode(segment) {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}
