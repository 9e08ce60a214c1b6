// Requests to the broker's HTTP API. URLs are relative to the console, so it works below a proxy's prefix.

import { parseJson, printJson } from "./json.js";

export class ApiError extends Error {
  /** The `WWW-Authenticate` header of a 401. */
  challenge = "";
  /** The `Leat-Cause` header. */
  causeCode = "";

  /**
   * @param {number} status The HTTP status, or 0 if the broker cannot be reached.
   * @param {string} message
   * @param {number} [code] The response's `error_code`.
   */
  constructor(status, message, code = status) {
    super(message);
    this.status = status;
    this.code = code;
  }
}

/**
 * @typedef {object} RequestOptions
 * @property {Record<string, unknown>} [query] Omits null, undefined and "". An array repeats the parameter.
 * @property {unknown} [body] A string or a `Blob` is sent as it is, anything else as JSON.
 * @property {Record<string, string>} [headers]
 * @property {AbortSignal} [signal]
 */

/** Emits `reachable`, `unreachable` and `unauthorized`. */
export const connection = new EventTarget();

/** @type {string | null} */
export let authorization = null;

/** @param {string | null} header The `Authorization` header of all later requests. */
export function setAuthorization(header) {
  authorization = header;
}

/**
 * A template tag that percent-encodes its values: path`/v1/topics/${name}`.
 * @param {TemplateStringsArray} strings
 * @param {...unknown} values
 */
export function path(strings, ...values) {
  return String.raw({ raw: strings }, ...values.map((value) => encodeURIComponent(String(value))));
}

/**
 * Returns "" or a string that starts with "?".
 * @param {Record<string, unknown>} query
 */
export function queryString(query) {
  const parameters = new URLSearchParams();
  for (const [name, values] of Object.entries(query)) {
    for (const value of [values].flat()) if ((value ?? "") !== "") parameters.append(name, String(value));
  }
  return parameters.size > 0 ? `?${parameters}` : "";
}

/**
 * Whether an error only says that the caller has cancelled the request.
 * @param {unknown} error
 */
export function isAbort(error) {
  return error instanceof DOMException && error.name === "AbortError";
}

/** @param {AbortSignal} [signal] */
function unreachable(signal) {
  if (signal?.aborted) return signal.reason;
  connection.dispatchEvent(new Event("unreachable"));
  return new ApiError(0, "The broker cannot be reached. Check that it is running, or open the console of another one.");
}

/** @param {Response} response */
async function responseError(response) {
  const text = await response.text().catch(() => "");
  try {
    const { message, error_code } = JSON.parse(text);
    if (typeof message === "string") return new ApiError(response.status, message, error_code);
  } catch {
    // Some routes, and proxies, respond with plain text.
  }
  return new ApiError(response.status, text.trim().slice(0, 1000) || `HTTP status ${response.status}`);
}

/**
 * Sends a request. Throws an `ApiError` unless the status is a success.
 * @param {string} method
 * @param {string} target For example `/v1/topics`.
 * @param {RequestOptions} [options]
 */
async function request(method, target, { query = {}, body, headers, signal } = {}) {
  // A browser would resolve such a segment, and so send the request to another resource.
  if (/\/(\.|%2e){1,2}([/?#]|$)/i.test(target))
    throw new ApiError(400, 'A browser cannot address the names "." and "..".');
  const isRaw = body === undefined || typeof body === "string" || body instanceof Blob;
  const sent = authorization;
  // With this header, a 401 does not make the browser prompt for a password.
  const all = new Headers({ "X-Requested-With": "leat-console" });
  if (sent) all.set("Authorization", sent);
  if (!isRaw) all.set("Content-Type", "application/json");
  for (const [name, value] of Object.entries(headers ?? {})) all.set(name, value);
  const url = new URL(`../..${target}${queryString(query)}`, import.meta.url);
  const response = await fetch(url, { method, headers: all, body: isRaw ? body : printJson(body), signal }).catch(
    () => {
      throw unreachable(signal);
    },
  );
  connection.dispatchEvent(new Event("reachable"));
  if (response.ok) return response;
  const error = await responseError(response);
  error.challenge = response.headers.get("WWW-Authenticate") ?? "";
  error.causeCode = response.headers.get("Leat-Cause") ?? "";
  if (response.status === 401 && sent === authorization) connection.dispatchEvent(new Event("unauthorized"));
  throw error;
}

/**
 * @param {string} method
 * @param {string} target
 * @param {RequestOptions} [options]
 * @returns {Promise<any>}
 */
async function json(method, target, options) {
  const response = await request(method, target, options);
  const text = await response.text().catch(() => {
    throw unreachable(options?.signal);
  });
  return text === "" ? null : parseJson(text);
}

/**
 * Yields the lines of a response, one array for each chunk received. The next chunk is read only when the
 * caller asks for it, and leaving the loop closes the connection.
 * @param {string} method
 * @param {string} target
 * @param {RequestOptions} [options]
 * @returns {AsyncGenerator<string[], void>}
 */
async function* lines(method, target, options) {
  const response = await request(method, target, options);
  if (!response.body) return;
  const reader = response.body.getReader();
  const decoder = new TextDecoder();
  let rest = "";
  try {
    for (;;) {
      const { done, value } = await reader.read().catch(() => {
        throw unreachable(options?.signal);
      });
      if (done) break;
      const parts = decoder.decode(value, { stream: true }).split("\n");
      parts[0] = rest + parts[0];
      rest = parts.pop() ?? "";
      const complete = parts.filter((line) => line.trim() !== "");
      if (complete.length > 0) yield complete;
    }
    if (rest.trim() !== "") yield [rest];
  } finally {
    reader.cancel().catch(() => {});
  }
}

/** How long a stream may occupy the main thread before the browser gets to handle input and paint. */
const BUSY_MS_MAX = 12;

/**
 * Yields the values of an NDJSON response, with the backpressure of `lines`.
 * @param {string} method
 * @param {string} target
 * @param {RequestOptions} [options]
 * @returns {AsyncGenerator<any, void>}
 */
async function* stream(method, target, options) {
  let since = performance.now();
  for await (const chunk of lines(method, target, options)) {
    for (const line of chunk) {
      options?.signal?.throwIfAborted();
      yield parseJson(line);
      if (performance.now() - since < BUSY_MS_MAX) continue;
      await nextTask();
      since = performance.now();
    }
  }
}

/** Unlike a timer, a message is not throttled in a hidden tab. */
export function nextTask() {
  return new Promise((resolve) => {
    const { port1, port2 } = new MessageChannel();
    port1.onmessage = () => resolve(port1.close());
    port2.postMessage(null);
  });
}

/** @typedef {(target: string, options?: RequestOptions) => Promise<any>} Read */
/** @typedef {(target: string, body?: unknown, options?: RequestOptions) => Promise<any>} Write */

export const api = {
  /** @type {Read} */
  get: (target, options) => json("GET", target, options),
  /** @type {Read} */
  delete: (target, options) => json("DELETE", target, options),
  /** @type {Write} */
  post: (target, body, options) => json("POST", target, { ...options, body }),
  /** @type {Write} */
  put: (target, body, options) => json("PUT", target, { ...options, body }),
  /** @type {Write} */
  patch: (target, body, options) => json("PATCH", target, { ...options, body }),
  request,
  lines,
  stream,
};
