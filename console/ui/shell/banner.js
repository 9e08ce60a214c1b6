// The banner that shows while the broker cannot be reached.

import { icon } from "../components/icon.js";
import { api, connection } from "../lib/api.js";
import { h, replace } from "../lib/dom.js";
import { poll } from "../lib/poll.js";

export function connectionBanner() {
  const banner = h("div", { class: "banner", role: "status" });
  /** @type {AbortController | null} */
  let probing = null;
  connection.addEventListener("unreachable", () => {
    if (probing) return;
    probing = new AbortController();
    poll({
      signal: probing.signal,
      interval: 2000,
      load: (signal) => api.get("/v1/session", { signal }),
      onData() {},
      // Only a failed probe shows the banner, because a single stream can break for other reasons.
      onError() {
        if (banner.hasChildNodes()) return;
        replace(banner, icon("warning"), "Connection to the broker lost. The data shown may be stale. Reconnecting…");
      },
    });
  });
  connection.addEventListener("reachable", () => {
    probing?.abort();
    probing = null;
    replace(banner);
  });
  return banner;
}
