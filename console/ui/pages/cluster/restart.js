// The dialog that shows whether a broker can be restarted. It keeps checking while it is open.

import { dialog } from "../../components/dialog.js";
import { alert } from "../../components/layout.js";
import { errorState, loadingState } from "../../components/states.js";
import { api, path } from "../../lib/api.js";
import { h, replace } from "../../lib/dom.js";
import { poll } from "../../lib/poll.js";
import { sentence } from "./labels.js";

/** @param {import("./types.js").RestartCheck} check */
function verdict({ broker, is_safe, blockers, warnings }) {
  const reasons = blockers.map((blocker) => h("div", null, sentence(blocker)));
  const effect =
    warnings.length > 0
      ? "Waiting would not prevent the outages below."
      : "All partitions and the metadata stay available.";
  return h(
    "div",
    { class: "stack" },
    is_safe
      ? alert("success", h("strong", null, `Broker ${broker} can be restarted now`), h("div", null, effect))
      : alert("danger", h("strong", null, `Do not restart broker ${broker} yet`), reasons),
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
