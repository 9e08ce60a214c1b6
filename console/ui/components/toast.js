// Short messages that confirm an action or report its failure.

import { h } from "../lib/dom.js";
import { icon } from "./icon.js";

const TOASTS_MAX = 4;

const region = h("div", { class: "toasts", popover: "manual", "aria-live": "polite" });

/**
 * @param {string} message
 * @param {"success" | "danger" | "info"} [tone]
 */
export function toast(message, tone = "success") {
  if (!region.isConnected) document.body.append(region);
  // Showing the popover again puts it above a dialog that was opened since.
  region.togglePopover(false);
  region.togglePopover(true);
  const element = h(
    "div",
    { class: ["toast", tone], role: tone === "danger" ? "alert" : "status" },
    icon(tone === "danger" ? "error" : tone),
    h("span", null, message),
  );
  region.append(element);
  if (region.childElementCount > TOASTS_MAX) region.firstElementChild?.remove();
  setTimeout(() => element.remove(), tone === "danger" ? 12_000 : 5000);
}
