// Saves data as a file.

import { h } from "./dom.js";

/**
 * @param {string} filename
 * @param {BlobPart | BlobPart[]} content
 */
export function download(filename, content, type = "application/octet-stream") {
  const href = URL.createObjectURL(new Blob([content].flat(), { type }));
  h("a", { href, download: filename }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}
