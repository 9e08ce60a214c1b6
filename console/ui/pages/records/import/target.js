// Receives a file from the file picker, or by a drop anywhere on the page.

import { icon } from "../../../components/icon.js";
import { toast } from "../../../components/toast.js";
import { h } from "../../../lib/dom.js";

/**
 * @param {string} topic
 * @param {AbortSignal} signal
 * @param {(file: File) => void} onFile
 */
export function fileTarget(topic, signal, onFile) {
  const picker = h("input", { type: "file", hidden: true, "aria-label": "File to import" });
  const overlay = h(
    "div",
    { class: "drop-overlay", hidden: true },
    icon("upload"),
    `Drop a file to import into ${topic}`,
  );
  picker.addEventListener("change", () => {
    const file = picker.files?.[0];
    picker.value = "";
    if (file) onFile(file);
  });

  /** @param {DragEvent} event */
  function onDrag(event) {
    if (!event.dataTransfer?.types.includes("Files")) return;
    // By default, the browser would leave the console and open the file.
    event.preventDefault();
    const isBusy = document.querySelector("dialog[open]") !== null;
    overlay.hidden = isBusy || event.type !== "dragover";
    if (isBusy || event.type !== "drop") return;
    const { files } = event.dataTransfer;
    if (files.length === 1) onFile(files[0]);
    else toast("Drop one file at a time.", "danger");
  }
  for (const type of /** @type {const} */ (["dragover", "dragleave", "drop"])) {
    document.addEventListener(type, onDrag, { signal });
  }
  return { element: h("div", null, picker, overlay), choose: () => picker.click() };
}
