// The dialog that shows whether a broker can be restarted. It keeps checking while it is open.

import { dialog } from "../../components/dialog.js";
import { alert } from "../../components/layout.js";
import { errorState, loadingState } from "../../components/states.js";
import { api, path } from "../../lib/api.js";
import { h, replace } from "../../lib/dom.js";
import { poll } from "../../lib/poll.js";
import { sentence } from "./labels.js";

/** @param {import("./types.js").RestartCheck} check */
function verdict({ broker, is_safe, blockers, outages, warnings }) {
  /** @type {(tone: "success" | "danger", title: string, reasons: string[]) => HTMLElement} */
  const finding = (tone, title, reasons) =>
    alert(
      tone,
      h("strong", null, title),
      reasons.map((reason) => h("div", null, sentence(reason))),
    );
  return h(
    "div",
    { class: "stack" },
    is_safe &&
      finding("success", `Broker ${broker} can be restarted now`, ["All partitions and the metadata stay available."]),
    blockers.length > 0 && finding("danger", `Do not restart broker ${broker} yet`, blockers),
    outages.length > 0 &&
      finding("danger", `A restart of broker ${broker} causes an outage that no waiting prevents`, outages),
    warnings.map((warning) => alert("warning", sentence(warning))),
  );
}

/** @param {number} broker */
export function openRestartCheck(broker) {
  const result = h("div", { "aria-live": "polite" }, loadingState("Checking…"));
  const note = h("p", { class: "muted small" }, "The check repeats while this dialog is open. It restarts nothing.");
  const { signal } = dialog({ title: `Is a restart of broker ${broker} safe?`, content: [result, note] });
  const show = (/** @type {HTMLElement} */ next) => next.isEqualNode(result.firstChild) || replace(result, next);
  // Unlike a live view, this never shows an earlier result, which may no longer be true.
  poll({
    signal,
    interval: 2000,
    load: (signal) => api.get(path`/v1/cluster/brokers/${broker}/restart-check`, { signal }),
    onData: (check) => show(verdict(check)),
    onError: (error) => show(errorState(error)),
  });
}
