//! Drops the columns that nothing uses, so that they are not decoded, exchanged or stored.

use std::cell::RefCell;
use std::collections::BTreeSet;

use leat_plan::graph::{Graph, MatchRecognize, Node, NodeId, NodeKind, RowsPerMatch, Values};
use leat_plan::{AggregateCall, ColumnOrigin, Function};

use super::expressions::{columns_of, map_references, passed_columns, push_selection};
use super::keys::unique_keys;

type Columns = BTreeSet<usize>;

pub(super) fn prune(graph: Graph) -> Graph {
    let mut used = vec![Columns::new(); graph.nodes.len()];
    let mut needs: Vec<Vec<Columns>> = vec![Vec::new(); graph.nodes.len()];
    for (id, node) in graph.nodes.iter().enumerate().rev() {
        needs[id] = needed_inputs(&graph, node, &used[id]);
        node.inputs.iter().zip(&needs[id]).for_each(|(&input, needed)| used[input].extend(needed));
    }

    // For each old node, its new id and which of its old columns it still has.
    let (mut pruned, mut outputs) = (Graph::default(), Vec::<(NodeId, Vec<usize>)>::new());
    for (id, old) in graph.nodes.iter().enumerate() {
        let mut node = old.clone();
        let mut inputs: Vec<Vec<usize>> = Vec::new();
        for (input, needed) in node.inputs.iter_mut().zip(&needs[id]) {
            let (new_id, present) = &outputs[*input];
            if passes_columns(&old.kind) && present.len() > needed.len() {
                let columns: Vec<usize> = needed.iter().map(|&column| position(present, column)).collect();
                *input = push_selection(&mut pruned, *new_id, Vec::new(), &columns);
                inputs.push(needed.iter().copied().collect());
            } else {
                *input = *new_id;
                inputs.push(present.clone());
            }
        }
        let kept = rewrite(&graph, old, &mut node.kind, &inputs, &used[id]);
        node.columns = kept.iter().map(|&column| old.columns[column].clone()).collect();
        outputs.push((pruned.push(node), kept));
    }
    pruned
}

/// Whether a node's output or state has the columns of its inputs.
fn passes_columns(kind: &NodeKind) -> bool {
    !matches!(
        kind,
        NodeKind::Scan(_) | NodeKind::Values(_) | NodeKind::Calc(_) | NodeKind::Aggregate(_) | NodeKind::Sink(_)
    )
}

fn retracts_in_order(call: &AggregateCall) -> bool {
    call.retracts && matches!(call.function, Function::Earliest { .. } | Function::Latest { .. })
}

fn position(present: &[usize], column: usize) -> usize {
    present.partition_point(|&other| other < column)
}

/// Keeps the used measures, and returns their columns.
fn prune_measures(plan: &mut MatchRecognize, arity: usize, used: &Columns) -> Vec<usize> {
    let first = passed_columns(plan, arity).len();
    plan.measures = used.range(first..).map(|column| plan.measures[column - first].clone()).collect();
    used.range(first..).copied().collect()
}

/// The columns of each input that a node needs, if these of its output are used.
fn needed_inputs(graph: &Graph, node: &Node, used: &Columns) -> Vec<Columns> {
    let arity = node.inputs.first().map_or(0, |&input| graph.nodes[input].columns.len());
    let needs = RefCell::new(vec![Columns::new(); node.inputs.len()]);
    let need = |port: usize, column: usize| {
        needs.borrow_mut()[port].insert(column);
        column
    };
    let mut kind = node.kind.clone();
    match &mut kind {
        NodeKind::Calc(calc) => calc.projection = used.iter().map(|&column| calc.projection[column].clone()).collect(),
        NodeKind::Collect => needs.borrow_mut()[0].extend(0..arity),
        NodeKind::Recursion(_) => {
            return node.inputs.iter().map(|&it| (0..graph.nodes[it].columns.len()).collect()).collect();
        }
        NodeKind::Union => needs.borrow_mut().fill(used.clone()),
        NodeKind::Join(join) => {
            for column in used.iter().copied().chain(join.condition.iter().flat_map(columns_of)) {
                if column < arity {
                    need(0, column)
                } else {
                    need(1, column - arity)
                };
            }
        }
        // A retraction must find its own row among those with an equal value.
        NodeKind::Aggregate(aggregate) if aggregate.calls.iter().any(retracts_in_order) => {
            needs.borrow_mut()[0].extend(unique_keys(graph, node.inputs[0]).into_iter().next().into_iter().flatten());
        }
        NodeKind::MatchRecognize(plan) => {
            prune_measures(plan, arity, used);
            needs.borrow_mut()[0].extend(used.range(..arity).filter(|_| plan.rows != RowsPerMatch::One));
        }
        kind if passes_columns(kind) => needs.borrow_mut()[0].extend(used.range(..arity)),
        _ => {}
    }
    map_references(&mut kind, &|port, column| if port == 0 && column >= arity { column } else { need(port, column) });
    needs.into_inner()
}

/// Renumbers a node's references, given the old columns that its inputs still have. Returns the old
/// columns that its output keeps.
fn rewrite(graph: &Graph, old: &Node, kind: &mut NodeKind, inputs: &[Vec<usize>], used: &Columns) -> Vec<usize> {
    let arity = old.inputs.first().map_or(0, |&input| graph.nodes[input].columns.len());
    let with_own_columns = |end: usize| inputs[0].iter().copied().chain(arity..end).collect();
    let kept = match kind {
        NodeKind::Scan(scan) => {
            let source = &mut scan.source;
            let mut kept = used.clone();
            kept.extend(source.event_time.iter().flat_map(columns_of).chain([source.columns.len()]));
            kept.extend(source.columns.iter().position(|column| column.origin == ColumnOrigin::IsTombstone));
            let kept: Vec<usize> = kept.into_iter().collect();
            source.event_time.iter_mut().for_each(|time| time.map_columns(&|column| position(&kept, column)));
            source.columns = kept.iter().filter_map(|&column| source.columns.get(column).cloned()).collect();
            kept
        }
        NodeKind::Calc(calc) => {
            calc.projection = used.iter().map(|&column| calc.projection[column].clone()).collect();
            used.iter().copied().collect()
        }
        NodeKind::Join(join) => {
            let both: Vec<usize> = inputs[0].iter().copied().chain(inputs[1].iter().map(|it| it + arity)).collect();
            join.condition.iter_mut().for_each(|condition| condition.map_columns(&|column| position(&both, column)));
            if join.kind.has_right_columns() { both } else { inputs[0].clone() }
        }
        NodeKind::Rank(rank) => {
            rank.has_rank_column &= used.contains(&arity);
            with_own_columns(arity + usize::from(rank.has_rank_column))
        }
        NodeKind::MatchRecognize(plan) => {
            let passed =
                if plan.rows == RowsPerMatch::One { (0..plan.keys.len()).collect() } else { inputs[0].clone() };
            [passed, prune_measures(plan, arity, used)].concat()
        }
        // The working table also has the columns that only the reader of the recursion uses.
        NodeKind::Values(Values::Input(input)) if input.port > 0 => {
            input.columns = used.iter().map(|&column| input.columns[column]).collect();
            used.iter().copied().collect()
        }
        NodeKind::Values(_) | NodeKind::Aggregate(_) | NodeKind::Sink(_) | NodeKind::Collect => {
            (0..old.columns.len()).collect()
        }
        _ => with_own_columns(old.columns.len()),
    };
    let excess = |port: usize, column: usize| if port == 0 { column.saturating_sub(arity) } else { 0 };
    map_references(kind, &|port, column| position(&inputs[port], column) + excess(port, column));
    kept
}
