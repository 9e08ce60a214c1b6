// Lays out an operator graph. Stages are boxes in columns, from the sources on the left to the output on the right,
// and the operators of a stage are stacked in its box.

/** @typedef {{x: number, y: number, width: number, height: number}} Box */
/** @typedef {import("./types.js").Graph} Graph */

const NODE = { height: 50, gap: 18, widthMin: 168, widthMax: 380 };
const STAGE = { header: 46, padding: 14, gapX: 36, gapY: 16 };

/**
 * Puts each stage just before the first stage that reads it, so that few edges skip a column. Within a column, the
 * order is that of the inputs, so that the edges of a tree do not cross.
 * @param {Graph} graph
 * @returns {string[][]}
 */
function columnsOf({ nodes, edges }) {
  const crossing = edges
    .map(({ from, to }) => [nodes[from].stage, nodes[to].stage])
    .filter(([from, to]) => from !== to);
  /** The longest distance to the last stage. @type {Map<string, number>} */
  const depths = new Map(nodes.map((node) => [node.stage, 0]));
  for (let pass = 1; pass < depths.size; pass++) {
    for (const [from, to] of crossing) depths.set(from, Math.max(depths.get(from) ?? 0, (depths.get(to) ?? 0) + 1));
  }
  /** @type {Set<string>} */
  const order = new Set();
  const visit = (/** @type {string} */ stage) => {
    if (order.has(stage)) return;
    order.add(stage);
    for (const [from, to] of crossing) if (to === stage) visit(from);
  };
  for (const node of [...nodes].reverse()) visit(node.stage);
  const deepest = Math.max(0, ...depths.values());
  return Array.from({ length: deepest + 1 }, (_, at) => [...order].filter((it) => depths.get(it) === deepest - at));
}

/**
 * @param {Graph} graph
 * @param {number} available The width to fill. A graph that needs more is wider.
 */
export function layOut(graph, available) {
  const columns = columnsOf(graph);
  const fitting = (available + STAGE.gapX) / columns.length - STAGE.gapX - 2 * STAGE.padding;
  const nodeWidth = Math.floor(Math.min(Math.max(fitting, NODE.widthMin), NODE.widthMax));
  const width = nodeWidth + 2 * STAGE.padding;
  const members = (/** @type {string} */ stage) => graph.nodes.filter((node) => node.stage === stage);
  const heightOf = (/** @type {string} */ stage) =>
    STAGE.header + members(stage).length * (NODE.height + NODE.gap) - NODE.gap + STAGE.padding;
  const heights = columns.map((column) => column.reduce((sum, it) => sum + heightOf(it) + STAGE.gapY, -STAGE.gapY));
  const height = Math.max(...heights);
  /** @type {Map<string, Box>} */
  const stages = new Map();
  /** @type {Box[]} */
  const nodes = [];
  for (const [index, column] of columns.entries()) {
    const x = index * (width + STAGE.gapX);
    let y = Math.round((height - heights[index]) / 2);
    for (const stage of column) {
      stages.set(stage, { x, y, width, height: heightOf(stage) });
      for (const [row, { id }] of members(stage).entries()) {
        const top = y + STAGE.header + row * (NODE.height + NODE.gap);
        nodes[id] = { x: x + STAGE.padding, y: top, width: nodeWidth, height: NODE.height };
      }
      y += heightOf(stage) + STAGE.gapY;
    }
  }
  const paths = graph.edges.map((edge) => {
    const siblings = graph.edges.filter((other) => other.to === edge.to);
    return pathOf(nodes[edge.from], nodes[edge.to], (siblings.indexOf(edge) + 1) / (siblings.length + 1));
  });
  return { width: columns.length * (width + STAGE.gapX) - STAGE.gapX, height, stages, nodes, paths };
}

/**
 * @param {Box} from
 * @param {Box} to
 * @param {number} port Where on its side an edge enters `to`, from 0 to 1.
 */
function pathOf(from, to, port) {
  const [startX, startY, endY] = [from.x + from.width, from.y + from.height / 2, to.y + to.height * port];
  if (from.x !== to.x) {
    const turn = to.x - STAGE.padding - STAGE.gapX / 2;
    const [before, after] = [turn - STAGE.gapX / 2, turn + STAGE.gapX / 2];
    return `M${startX},${startY}H${before}C${turn + 6},${startY} ${turn - 6},${endY} ${after},${endY}H${to.x}`;
  }
  if (to.y - from.y === NODE.height + NODE.gap) return `M${from.x + from.width / 2},${from.y + from.height}V${to.y}`;
  // Around the operators in between, on the side where no edges of other stages arrive.
  return `M${startX},${startY + 12}h10V${to.y + 12}H${startX}`;
}
