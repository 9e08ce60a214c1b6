//! Unique keys: the sets of columns that identify a row of an edge.

use leat_plan::Window;
use leat_plan::graph::{Graph, Join, JoinKind, JoinMode, Node, NodeId, NodeKind, Phase, RankFunction};
use leat_values::expr::Expr;

/// Alternative lists of columns.
pub(super) type Keys = Vec<Vec<usize>>;

/// The most keys that are tracked for one edge. Missing one costs a stage, but no correctness.
const KEYS_MAX: usize = 32;

/// Sets of columns that each identify a row of a node's output. An empty set means that there is at
/// most one row.
pub fn unique_keys(graph: &Graph, node: NodeId) -> Vec<Vec<usize>> {
    let mut keys: Vec<Keys> = Vec::new();
    for node in &graph.nodes[..=node] {
        let inputs: Vec<&Keys> = node.inputs.iter().map(|&input| &keys[input]).collect();
        keys.push(derive(graph, node, &inputs));
    }
    keys.pop().unwrap_or_default()
}

/// Whether `columns` include all of one of the keys.
pub(super) fn covers(columns: &[usize], keys: &Keys) -> bool {
    keys.iter().any(|key| key.iter().all(|column| columns.contains(column)))
}

/// The keys of a node's output, from those of its inputs.
pub(super) fn derive(graph: &Graph, node: &Node, inputs: &[&Keys]) -> Keys {
    let arity = node.inputs.first().map_or(0, |&input| graph.nodes[input].columns.len());
    let mut keys = match &node.kind {
        NodeKind::Values(values) => values.unique_keys(),
        NodeKind::Calc(calc) => project(inputs[0], &calc.projection),
        NodeKind::LateFilter(_)
        | NodeKind::TemporalFilter(_)
        | NodeKind::Over(_)
        | NodeKind::Analytic(_)
        | NodeKind::Sort(_) => inputs[0].clone(),
        NodeKind::Normalize(normalize) if normalize.counts_copies || normalize.keeps_upserts => Vec::new(),
        NodeKind::Normalize(normalize) => vec![normalize.key.clone()],
        NodeKind::Materialize { key } => vec![key.clone()],
        NodeKind::Unnest(unnest) => extend(inputs[0], &[arity + unnest.arrays.len()]),
        NodeKind::Window(_) => extend(inputs[0], &[arity, arity + 1]),
        NodeKind::Aggregate(aggregate) if aggregate.phase != Phase::Partial => {
            let (group, start) = (vec![(0..aggregate.keys.len()).collect()], aggregate.keys.len());
            match aggregate.window.as_ref().map(|window| &window.window) {
                None => group,
                Some(Window::Cumulate { .. }) => {
                    [extend(&group, &[start, start + 1]), extend(&group, &[start + 1])].concat()
                }
                Some(_) => {
                    [&[start, start + 1][..], &[start], &[start + 1]].map(|bounds| extend(&group, bounds)).concat()
                }
            }
        }
        NodeKind::Rank(rank) => {
            let partition = vec![rank.partition.clone()];
            let own = match rank.function {
                RankFunction::RowNumber if rank.limit == 1 => partition,
                RankFunction::RowNumber if rank.has_rank_column => extend(&partition, &[arity]),
                _ => Vec::new(),
            };
            [own, inputs[0].clone()].concat()
        }
        NodeKind::Join(join) => of_join(join, arity, inputs),
        _ => Vec::new(),
    };
    keys.truncate(KEYS_MAX);
    keys
}

fn extend(keys: &Keys, columns: &[usize]) -> Keys {
    keys.iter().map(|key| [key, columns].concat()).collect()
}

/// The same keys over a projection, in which a column may appear several times or not at all.
pub(super) fn project(keys: &Keys, projection: &[Expr]) -> Keys {
    expand(keys, &|column| (0..projection.len()).filter(|&at| projection[at] == Expr::Column(column)).collect())
}

/// Every way to replace each column of a key by one of its `alternatives`.
pub(super) fn expand(keys: &Keys, alternatives: &dyn Fn(usize) -> Vec<usize>) -> Keys {
    let variants = |key: &Vec<usize>| {
        key.iter().fold(vec![Vec::new()], |prefixes: Keys, &column| {
            alternatives(column).into_iter().flat_map(|column| extend(&prefixes, &[column])).take(KEYS_MAX).collect()
        })
    };
    keys.iter().flat_map(variants).take(KEYS_MAX).collect()
}

fn of_join(join: &Join, left_arity: usize, inputs: &[&Keys]) -> Keys {
    if !join.kind.has_right_columns() {
        return inputs[0].clone();
    }
    match join.mode {
        JoinMode::Regular(_) => {}
        JoinMode::Interval(interval) if !interval.emits_unmatched_eagerly => {}
        JoinMode::Interval(_) | JoinMode::Lookup(_) | JoinMode::Temporal(_) => return Vec::new(),
    }
    let sides = [inputs[0].clone(), expand(inputs[1], &|column| vec![left_arity + column])];
    let mut keys = Keys::new();
    for (side, other) in [(0, 1), (1, 0)] {
        // A row has at most one match, and no result has nulls in its place.
        if covers(&join.keys[other], inputs[other]) && !join.kind.emits_unmatched(other) {
            keys.extend(sides[side].iter().cloned());
        }
    }
    if join.kind != JoinKind::Full {
        keys.extend(sides[1].iter().flat_map(|right| extend(&sides[0], right)));
    }
    if join.kind == JoinKind::Inner {
        let pairs = || join.keys[0].iter().zip(&join.keys[1]).map(|(&left, &right)| [left, left_arity + right]);
        let equals =
            |column| pairs().filter(move |pair| pair.contains(&column)).flatten().filter(move |it| *it != column);
        keys = expand(&keys, &|column| [column].into_iter().chain(equals(column)).collect());
    }
    keys
}
