// The page that operates the cluster: its problems, brokers, moves, balancer and feature level.

import { button } from "../../components/button.js";
import { card, pageHeader } from "../../components/layout.js";
import { forbiddenState, liveView } from "../../components/states.js";
import { api } from "../../lib/api.js";
import { h, replace } from "../../lib/dom.js";
import { can } from "../../lib/session.js";
import { brokerTable } from "./brokers.js";
import { electLeaders } from "./changes.js";
import { movesCard } from "./moves.js";
import { healthBadge, problemList } from "./problems.js";
import { balancerCard, featureLevelCard } from "./settings.js";

/** @typedef {import("./types.js").Status} Status */
/** @typedef {import("./types.js").Health} Health */

/** Each refresh queries all brokers, so it is frequent only while there is progress to show. */
const [IDLE_INTERVAL_MS, BUSY_INTERVAL_MS] = [5000, 1500];

/** @param {Status} status */
function isChanging({ move_count, brokers }) {
  const isDraining = (/** @type {import("./types.js").Broker} */ { mode, transferable_leaders }) =>
    mode === "decommissioning" || (mode === "maintenance" && transferable_leaders > 0);
  return move_count > 0 || brokers.some(isDraining);
}

/** @param {import("../../lib/router.js").Page} page */
export default function render({ root, signal }) {
  // Each denied request would be written to the audit log.
  if (!can("describe")) {
    root.append(pageHeader({ title: "Cluster" }), forbiddenState("This needs the Describe permission on the cluster."));
    return;
  }
  const refresh = () => view.refresh();
  const [badges, settings] = [h("div", { class: "row", role: "status" }), h("div", { class: "columns" })];
  const [problems, brokers, moves] = [problemList(), brokerTable(refresh), movesCard(refresh)];
  const [balancer, featureLevel] = [balancerCard(refresh), featureLevelCard(refresh)];
  const brokerCard = card({ title: "Brokers" }, brokers.element);
  let isBusy = false;

  /** @param {AbortSignal} signal */
  async function load(signal) {
    try {
      /** @type {[Health, Status]} */
      const [health, status] = await Promise.all([
        api.get("/v1/cluster/health", { signal }),
        api.get("/v1/cluster/status", { signal }),
      ]);
      isBusy = isChanging(status);
      return { health, status };
    } catch (error) {
      // Health that cannot be refreshed is no longer known.
      if (!signal.aborted) replace(badges);
      throw error;
    }
  }

  /** @type {ReturnType<typeof liveView>} */
  const view = liveView({
    signal,
    interval: () => (isBusy ? BUSY_INTERVAL_MS : IDLE_INTERVAL_MS),
    load,
    render({ health, status }) {
      replace(badges, healthBadge(health.problems));
      brokers.update(status.brokers);
      replace(settings, balancer(status), featureLevel(status));
      return [problems(health.problems, health.now), brokerCard, settings, moves(status)];
    },
  });
  const description = can("alter")
    ? "Each change shows its plan first, and continues if you close this page."
    : "Changes need the Alter permission on the cluster, which you do not have.";
  const actions = can("alter") && button("Elect leaders", { onClick: () => electLeaders(refresh) });
  root.append(pageHeader({ title: "Cluster", badges, description, actions }), view.element);
}
