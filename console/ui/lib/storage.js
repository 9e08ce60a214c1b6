// Preferences in the browser's local storage, which may be unavailable or full.

/**
 * @template T
 * @param {string} key
 * @param {T} fallback
 * @returns {T}
 */
export function readStored(key, fallback) {
  try {
    return JSON.parse(localStorage.getItem(`leat.${key}`) ?? "null") ?? fallback;
  } catch {
    return fallback;
  }
}

/**
 * Returns whether the value was stored.
 * @param {string} key
 * @param {unknown} value
 */
export function writeStored(key, value) {
  try {
    localStorage.setItem(`leat.${key}`, JSON.stringify(value));
    return true;
  } catch {
    return false;
  }
}
