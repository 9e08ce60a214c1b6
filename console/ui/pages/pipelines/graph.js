// The operator graph, with live rates. Selecting an operator shows its description and counts.

import { card } from "../../components/layout.js";
import { h, replace, svg, uniqueId } from "../../lib/dom.js";
import { formatBytes, formatCompact, formatCount, formatRate, plural } from "../../lib/format.js";
import { layOut } from "./layout.js";
import { basisOf, Rate } from "./rates.js";
import { topicLink } from "./status.js";

/** @typedef {import("./types.js").Pipeline} Pipeline */
/** @typedef {import("./types.js").Operator} Operator */

/** @param {AbortSignal} signal */
export function operatorGraph(signal) {
  const canvas = h("div", { class: "operator-graph" });
  const [summary, counts] = [h("p"), h("dl")];
  const description =
    "Rows per second out of each operator, or its total while idle. Select one for details, also by arrow keys.";
  const element = card(
    { title: "Operators", description },
    canvas,
    h("div", { class: "operator-details" }, summary, counts),
  );
  /** @type {Pipeline} */
  let pipeline;
  /** @type {ReturnType<typeof draw> | undefined} */
  let drawing;
  /** @type {Rate[]} */
  let rates = [];
  let [selected, plan, width] = [0, "", 0];

  /** @param {number} id */
  function select(id) {
    selected = id;
    const { operator, topic, description } = pipeline.graph.nodes[id];
    replace(
      summary,
      h("strong", null, `#${id} ${operator} `),
      topic !== null && topicLink(topic),
      h("code", null, description),
    );
    paint();
  }

  function paint() {
    drawing?.update(pipeline, rates, selected);
    replace(counts, countsOf(pipeline.graph.nodes[selected]));
  }

  function redraw() {
    width = canvas.clientWidth;
    drawing = draw(pipeline.graph, width - 2, select);
    replace(canvas, drawing.element);
    select(selected);
  }

  // Drawing changes the canvas's height, which an observer must not do in the same frame.
  const observer = new ResizeObserver(() =>
    requestAnimationFrame(() => canvas.isConnected && canvas.clientWidth !== width && redraw()),
  );
  observer.observe(canvas);
  signal.addEventListener("abort", () => observer.disconnect());

  return {
    /** @param {Pipeline} next */
    update(next) {
      if (next.graph.nodes.length === 0) return null;
      pipeline = next;
      if (plan !== `${next.id}/${next.generation}`) {
        [plan, selected, rates] = [`${next.id}/${next.generation}`, 0, next.graph.nodes.map(() => new Rate())];
        redraw();
      }
      for (const node of next.graph.nodes)
        rates[node.id].add(next.timestamp, node.rows_out ?? node.rows_in, basisOf(next));
      paint();
      return element;
    },
  };
}

/** @param {Operator} node */
function countsOf(node) {
  /** @type {[string, number | null][]} */
  const counts = [
    ["Rows in", node.rows_in],
    ["Rows out", node.rows_out],
    ["Rows in state", node.state_rows],
    ["Filtered", node.filtered],
    ["Late", node.late],
    ["Rejected", node.rejected],
  ];
  return counts
    .filter(([, count]) => count !== null)
    .map(([label, count]) => h("div", null, h("dt", null, label), h("dd", null, formatCount(count))));
}

/**
 * Builds the picture once. `update` changes only its texts and classes, so the focus stays.
 * @param {import("./types.js").Graph} graph
 * @param {number} available
 * @param {(id: number) => void} select
 */
function draw(graph, available, select) {
  const layout = layOut(graph, available);
  const arrow = uniqueId();
  const stages = [...layout.stages].map(([name, box]) => {
    const facts = svg("text", { x: box.x + 14, y: box.y + 36, class: "facts" });
    const title = svg("text", { x: box.x + 14, y: box.y + 20 }, `Stage ${name}`);
    return { name, facts, element: svg("g", { class: "stage" }, svg("rect", { ...box, rx: 10 }), title, facts) };
  });
  const edges = layout.paths.map((d) => svg("path", { d, class: "edge", "marker-end": `url(#${arrow})` }));
  const nodes = graph.nodes.map((node) => operatorButton(node, () => select(node.id)));
  const marker = { id: arrow, viewBox: "0 0 8 8", refX: 8, refY: 4, markerWidth: 5, markerHeight: 5, orient: "auto" };
  const element = svg(
    "svg",
    { width: layout.width, height: layout.height, role: "group", "aria-label": "Operator graph", onkeydown },
    svg("marker", marker, svg("path", { d: "M0,0L8,4L0,8z" })),
    stages.map((stage) => stage.element),
    edges,
    nodes.map((node, id) => svg("foreignObject", layout.nodes[id], node.element)),
  );

  /**
   * Left and Right follow the edges. Up and Down go through all operators, stage by stage.
   * @param {KeyboardEvent} event
   */
  function onkeydown(event) {
    const id = nodes.findIndex((node) => node.element === event.target);
    const order = graph.nodes.map((node) => node.id);
    order.sort((a, b) => layout.nodes[a].x - layout.nodes[b].x || layout.nodes[a].y - layout.nodes[b].y);
    const next = {
      ArrowLeft: graph.edges.find((edge) => edge.to === id)?.from,
      ArrowRight: graph.edges.find((edge) => edge.from === id)?.to,
      ArrowUp: order[order.indexOf(id) - 1],
      ArrowDown: order[order.indexOf(id) + 1],
      Home: order[0],
      End: order.at(-1),
    }[event.key];
    if (next === undefined || event.altKey || event.metaKey) return;
    event.preventDefault();
    select(next);
    nodes[next].element.focus();
  }

  /**
   * @param {Pipeline} pipeline
   * @param {Rate[]} rates
   * @param {number} selected
   */
  function update(pipeline, rates, selected) {
    for (const { name, facts } of stages) {
      const { partitions = [], state_bytes } = pipeline.stages.find((it) => it.name === name) ?? {};
      facts.textContent = `${plural(partitions.length, "task")} · state ${formatBytes(state_bytes)}`;
    }
    for (const node of pipeline.graph.nodes) nodes[node.id].update(node, rates[node.id].value, node.id === selected);
    for (const [index, { from, to }] of graph.edges.entries()) {
      edges[index].classList.toggle("flowing", (rates[from].value ?? 0) > 0);
      edges[index].classList.toggle("selected", from === selected || to === selected);
    }
  }

  return { element, update };
}

/**
 * @param {Operator} operator
 * @param {() => void} onclick
 */
function operatorButton({ operator, topic, description }, onclick) {
  const [rate, flag] = [h("span", { class: "rate" }), h("span")];
  const element = h(
    "button",
    { type: "button", class: ["operator", topic !== null && "endpoint"], title: description, onclick },
    h("span", null, h("strong", { class: "truncate" }, operator), " ", rate),
    " ",
    h("span", { class: "small" }, h("span", { class: "truncate muted" }, topic ?? description), " ", flag),
  );
  /**
   * @param {Operator} node
   * @param {number | null} perSecond
   * @param {boolean} isSelected
   */
  function update({ rows_in, rows_out, state_rows, late, rejected }, perSecond, isSelected) {
    const amount = perSecond ? formatRate(perSecond) : formatCompact(rows_out ?? rows_in);
    const unit = rows_out === null ? " in" : perSecond ? "" : " out";
    rate.textContent = rows_in === null ? "" : amount + unit;
    rate.classList.toggle("muted", !perSecond);
    /** @type {[number | null, string, string][]} */
    const flags = [
      [rejected, "rejected", "danger"],
      [late, "late", "warning"],
      [state_rows, "kept", "info"],
    ];
    const [count, label, tone] = flags.find(([it]) => Number(it) > 0) ?? [];
    flag.textContent = label ? `${formatCompact(count)} ${label}` : "";
    flag.className = `toned nowrap ${tone ?? ""}`;
    element.ariaPressed = String(isSelected);
    element.tabIndex = isSelected ? 0 : -1;
  }
  return { element, update };
}
