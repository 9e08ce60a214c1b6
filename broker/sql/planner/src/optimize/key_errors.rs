//! Keeps a batch query from failing on the join key of a row that the query removes anyway.
//!
//! A row whose key fails leaves the input of its join for a branch of its own. That branch repeats the
//! join and the later joins and filters, as far as they do not depend on the key, and evaluates the key
//! of the rows that remain. So it never has a result, only errors.

use leat_plan::graph::{Calc, Expiry, Graph, Join, JoinKind, JoinMode, Node, NodeId, NodeKind};
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};

use super::conditions::{is_fallible, is_not_true, prefilter};
use super::expressions::{columns_of, conjunction, push_columns, push_filter, split_conjuncts};
use super::order::sorted_from;

const NULL: Expr = Expr::Literal(Value::Null);

/// `None` if no key needs a branch.
pub(super) fn defer(graph: &Graph) -> Option<Graph> {
    let original = with_own_keys(graph)?;
    let (mut graph, root) = (original.clone(), original.nodes.len() - 1);
    let (mut filters, mut branches) = (Vec::new(), Vec::new());
    for node in &original.nodes {
        let Some(join) = regular_join(node) else { continue };
        for (&input, key) in node.inputs.iter().zip(&join.keys) {
            if let Some((calc, check)) = key_check(&original.nodes[input], key)
                && let Some(branch) = push_branch(&mut graph, input, calc, &check)
            {
                filters.push((input, Expr::OrNull(check.into())));
                branches.push(branch);
            }
        }
    }
    // Only now, so that two failing rows that may match cannot excuse each other.
    for (id, filter) in filters {
        if let NodeKind::Calc(calc) = &mut graph.nodes[id].kind {
            calc.filters.push(filter);
        }
    }
    for &(id, branch) in &branches {
        let moved = graph.push(graph.nodes[id].clone());
        graph.nodes[id] = Node::new(NodeKind::Union, vec![moved, branch], graph.nodes[id].columns.clone());
    }
    (!branches.is_empty()).then(|| sorted_from(graph, root))
}

/// If a node computes a key that can fail: a condition on its input that fails alike, and is otherwise true.
fn key_check<'a>(node: &'a Node, key: &[usize]) -> Option<(&'a Calc, Expr)> {
    let NodeKind::Calc(calc) = &node.kind else { return None };
    let fallible = key.iter().map(|&column| &calc.projection[column]).filter(|it| is_fallible(it));
    Some((calc, conjunction(fallible.map(true_or_error).collect())?))
}

/// Gives each join its own copy of a node that computes such a key. `None` if there is none.
fn with_own_keys(original: &Graph) -> Option<Graph> {
    let mut copy = None::<Graph>;
    for (id, node) in original.nodes.iter().enumerate() {
        for (port, key) in regular_join(node).into_iter().flat_map(|join| &join.keys).enumerate() {
            let input = &original.nodes[node.inputs[port]];
            if key_check(input, key).is_some() {
                let graph = copy.get_or_insert_with(|| original.clone());
                graph.nodes[id].inputs[port] = graph.push(input.clone());
            }
        }
    }
    copy.map(|graph| sorted_from(graph, original.nodes.len() - 1))
}

fn regular_join(node: &Node) -> Option<&Join> {
    let NodeKind::Join(join) = &node.kind else { return None };
    (join.mode == JoinMode::Regular(Expiry::default())).then_some(&**join)
}

fn true_or_error(expr: &Expr) -> Expr {
    Expr::Not(Expr::IsNull(Expr::IsNull(expr.clone().into()).into()).into())
}

/// Appends the branch for the rows of a `Calc` for which `check` fails. Returns the last node that can
/// remove them, and the end of the branch, which has the same columns.
fn push_branch(graph: &mut Graph, id: NodeId, calc: &Calc, check: &Expr) -> Option<(NodeId, NodeId)> {
    // A branch relies on all rows of the nodes that it reads, so it counts as their consumer too.
    let (mut path, mut top) = (Vec::new(), id);
    while let [(consumer, port)] = Vec::from_iter(graph.consumers(top))[..] {
        path.push((consumer, port));
        top = consumer;
    }
    let (node_count, input, columns) = (graph.nodes.len(), graph.nodes[id].inputs[0], graph.nodes[id].columns.clone());
    let failing = push_filter(graph, input, vec![is_not_true(Expr::OrNull(check.clone().into()))]);
    let (mut rows, mut last) = (Rows::of(graph, failing), None);
    rows.repeat_calc(graph, calc, &columns);
    for (consumer, port) in path {
        let node = graph.nodes[consumer].clone();
        let (removes_rows, is_last) = match (&node.kind, regular_join(&node)) {
            (NodeKind::Calc(calc), _) => (rows.repeat_calc(graph, calc, &node.columns), false),
            (_, Some(join)) if join.kind != JoinKind::Full => {
                // Such a row also decides whether rows of the other side are in the result on their own.
                let is_last = join.kind.emits_unmatched(1 - port) || (port == 1 && join.kind == JoinKind::Semi);
                (rows.repeat_join(graph, join, port, node.inputs[1 - port]), is_last)
            }
            _ => break,
        };
        if removes_rows {
            last = Some((consumer, rows.node));
        }
        if is_last {
            break;
        }
    }
    graph.nodes.truncate(last.map_or(node_count, |(_, end)| end + 1));
    let (top, end) = last?;
    let columns = graph.nodes[top].columns.clone();
    let failure = Calc { filters: vec![check.clone()], projection: vec![NULL; columns.len()] };
    Some((top, graph.push(Node::new(NodeKind::Calc(failure), vec![end], columns))))
}

/// The rows of a branch, in place of those of a node of the query. Steps only append columns.
struct Rows {
    node: NodeId,
    /// Where each column of the query's node is; `None` if it is unknown.
    positions: Vec<Option<usize>>,
}

impl Rows {
    fn of(graph: &Graph, node: NodeId) -> Rows {
        Rows { node, positions: (0..graph.nodes[node].columns.len()).map(Some).collect() }
    }

    /// The other side of a join, with the rows whose own keys fail.
    fn candidates(graph: &mut Graph, id: NodeId) -> Rows {
        let node = graph.nodes[id].clone();
        match &node.kind {
            NodeKind::Calc(calc) if calc.projection.iter().any(is_fallible) => {
                let mut rows = Rows::of(graph, node.inputs[0]);
                rows.repeat_calc(graph, calc, &node.columns);
                rows
            }
            _ => Rows::of(graph, id),
        }
    }

    /// Returns whether it can remove rows.
    fn repeat_calc(&mut self, graph: &mut Graph, calc: &Calc, columns: &[(String, Type)]) -> bool {
        let filters = Vec::from_iter(calc.filters.iter().filter_map(|it| renumbered(&prefilter(it), &self.positions)));
        let (removes_rows, arity) = (!filters.is_empty(), graph.nodes[self.node].columns.len());
        let (mut computed, mut positions) = (Vec::new(), Vec::new());
        for (expr, column) in calc.projection.iter().zip(columns) {
            positions.push(match renumbered(expr, &self.positions) {
                Some(Expr::Column(position)) => Some(position),
                Some(expr) if !is_fallible(&expr) => {
                    computed.push((expr, column.clone()));
                    Some(arity + computed.len() - 1)
                }
                _ => None,
            });
        }
        let filtered = push_filter(graph, self.node, filters);
        *self = Rows { node: push_columns(graph, filtered, computed), positions };
        removes_rows
    }

    /// Returns whether it can remove rows.
    fn repeat_join(&mut self, graph: &mut Graph, join: &Join, port: usize, other: NodeId) -> bool {
        let (node_count, arity) = (graph.nodes.len(), graph.nodes[self.node].columns.len());
        let other = Rows::candidates(graph, other);
        let mut sides = [self.positions.clone(), other.positions.iter().map(|it| it.map(|at| arity + at)).collect()];
        sides.rotate_left(port);
        let (pair, mut conjuncts) = (sides.concat(), Vec::new());
        let (mut keys, mut nulls_match) = ([Vec::new(), Vec::new()], Vec::new());
        for (index, &matches_null) in join.nulls_match.iter().enumerate() {
            if let Some(left) = self.positions[join.keys[port][index]]
                && let Some(right) = other.positions[join.keys[1 - port][index]]
            {
                keys[0].push(left);
                keys[1].push(right);
                nulls_match.push(matches_null);
            }
        }
        join.condition.iter().for_each(|condition| split_conjuncts(condition.clone(), &mut conjuncts));
        let known = Vec::from_iter(conjuncts.iter().filter_map(|it| renumbered(&prefilter(it), &pair)));
        let is_exact = nulls_match.len() == join.nulls_match.len()
            && known.len() == conjuncts.len()
            && !conjuncts.iter().any(is_fallible);
        let kind = match (join.kind.emits_unmatched(port), join.kind.has_right_columns()) {
            (true, true) => is_exact.then_some(JoinKind::Left),
            (true, false) => is_exact.then_some(JoinKind::Anti),
            (false, true) if !nulls_match.is_empty() => Some(JoinKind::Inner),
            (false, _) => Some(JoinKind::Semi),
        };
        let has_other = kind.is_some_and(|it| it.has_right_columns());
        if join.kind.has_right_columns() {
            self.positions = pair.into_iter().map(|it| it.filter(|&at| has_other || at < arity)).collect();
        }
        let Some(kind) = kind else {
            graph.nodes.truncate(node_count);
            return false;
        };
        let mut columns = graph.nodes[self.node].columns.clone();
        columns.extend(graph.nodes[other.node].columns.iter().filter(|_| has_other).cloned());
        let join = Join { kind, keys, nulls_match, condition: conjunction(known), ..join.clone() };
        self.node = graph.push(Node::new(NodeKind::Join(Box::new(join)), vec![self.node, other.node], columns));
        kind != JoinKind::Left
    }
}

/// `None` if the expression reads an unknown column.
fn renumbered(expr: &Expr, positions: &[Option<usize>]) -> Option<Expr> {
    let mut expr = columns_of(expr).iter().all(|&column| positions[column].is_some()).then(|| expr.clone())?;
    expr.map_columns(&|column| positions[column].unwrap_or(column));
    Some(expr)
}
