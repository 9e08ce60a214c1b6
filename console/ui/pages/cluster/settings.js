// The cards of the balancer and of the feature level.

import { button } from "../../components/button.js";
import { badge, card } from "../../components/layout.js";
import { h, replace } from "../../lib/dom.js";
import { plural } from "../../lib/format.js";
import { can } from "../../lib/session.js";
import { raiseFeatureLevel, setBalancing, showBalancingPlan } from "./changes.js";
import { sentence } from "./labels.js";

/** @typedef {import("./types.js").Status} Status */
/** @typedef {(onDone: () => unknown) => (status: Status) => HTMLElement} StatusCard */

const BALANCER_STATES = /** @type {const} */ ({
  off: ["Off", "neutral"],
  waiting: ["Waiting", "neutral"],
  balancing: ["Balancing", "info"],
  balanced: ["Balanced", "success"],
  unknown: ["On", "neutral"],
});

/** @type {StatusCard} */
export function balancerCard(onDone) {
  let isOn = false;
  const [state, body] = [h("span"), h("div")];
  const toggle = button("Turn on", { small: true, onClick: () => setBalancing(!isOn, onDone) });
  const actions = can("alter") && [button("Show plan", { small: true, onClick: showBalancingPlan }), toggle];
  const element = card({ title: h("span", { class: "row" }, "Balancer", state), actions }, body);
  return ({ balancer: { state: name, detail, pinned_partitions } }) => {
    isOn = name !== "off";
    toggle.textContent = isOn ? "Turn off" : "Turn on";
    const [label, tone] = BALANCER_STATES[name];
    replace(state, badge(label, tone));
    const pinned = `It does not move ${plural(pinned_partitions, "pinned partition")}.`;
    replace(body, h("p", null, sentence(detail)), pinned_partitions > 0 && h("p", { class: "muted" }, pinned));
    return element;
  };
}

/** @type {StatusCard} */
export function featureLevelCard(onDone) {
  let highest = 0;
  const [state, body] = [h("span"), h("p")];
  const raise = button("Raise", { small: true, kind: "primary", onClick: () => raiseFeatureLevel(highest, onDone) });
  const element = card({ title: h("span", { class: "row" }, "Feature level", state), actions: raise }, body);
  return ({ feature_level, feature_level_max }) => {
    highest = feature_level_max;
    const isBehind = feature_level < highest;
    raise.textContent = `Raise to ${highest}`;
    raise.hidden = !isBehind || !can("alter");
    replace(state, badge(feature_level, isBehind ? "info" : "neutral"));
    body.textContent = isBehind
      ? `All brokers support level ${highest}. Raise it once you will not return to the previous release.`
      : "This is the highest level that all brokers support.";
    return element;
  };
}
