//! Decides how the stored rows and aggregates of one graph become those of another.
//!
//! A stored row gets null for a new column. That is consistent if nothing retracts the row, or if its
//! retraction comes from an earlier node's state, which has got the same null.

use crate::notice::{Code, Notice};
use leat_plan::graph::{Graph, Mapping, Migration, Node, NodeId, NodeKind, NodeMigration};
use leat_values::expr::Expr;

use super::Error;
use super::compatible::{NodeLineages, compare};
use super::stages::partitionings;
use super::widening::Widening;

/// How `new` continues with the state of `old`. The output topic may differ.
///
/// # Errors
/// Says what would change in a way that the state cannot follow.
pub fn migration(old: &Graph, new: &Graph) -> Result<Migration, Error> {
    let [before, after] = compare(old, new)?;
    let mut old_ids = (0..old.nodes.len()).filter(|&id| !matches!(old.nodes[id].kind, NodeKind::Calc(_)));
    let (changing, partitionings) = (new.changing(), partitionings(new));
    // For each column of each node: it is null in the retractions of the rows from before.
    let (mut nodes, mut nulls) = (Vec::new(), Vec::<Vec<bool>>::new());
    for (id, node) in new.nodes.iter().enumerate() {
        let mut migration = NodeMigration::default();
        if !matches!(node.kind, NodeKind::Calc(_))
            && let Some(old_id) = old_ids.next()
        {
            if let (NodeKind::MatchRecognize(old), NodeKind::MatchRecognize(plan)) =
                (&old.nodes[old_id].kind, &node.kind)
            {
                plan.check_replacement(old, new.nodes[node.inputs[0]].columns.len())
                    .map_err(|error| Error(error.to_string()))?;
            }
            migration = of_node((old, old_id, &before), (new, id, &after));
            migration.partition_key = key_of(node).and_then(|key| {
                let fields = |columns: &Vec<usize>| columns.iter().map(|it| key.iter().position(|k| k == it)).collect();
                partitionings[node.inputs[0]].iter().find_map(fields)
            });
        }
        check_calls(node, &migration.calls)?;
        for (port, (columns, &input)) in migration.columns.iter().zip(&node.inputs).enumerate() {
            check_columns(&node.kind, port, columns, changing[input].then_some(&nulls[input][..]))?;
        }
        nulls.push(null_columns(node, &migration, &nulls));
        nodes.push(migration);
    }
    match old.changing().last() == changing.last() {
        true => Ok(Migration { nodes, had_cuts: old.has_cuts }),
        false => Err(Error("the kind of query would change".to_owned())),
    }
}

type Side<'a> = (&'a Graph, NodeId, &'a [NodeLineages]);

fn of_node(old: Side<'_>, new: Side<'_>) -> NodeMigration {
    let widening = Widening::between(old.0, new.0);
    let columns = |(graph, id, lineages): Side<'_>, port: usize| {
        let input = graph.nodes[id].inputs[port];
        let types = graph.nodes[input].columns.iter().map(|column| widening.value(&column.1));
        Vec::from_iter(lineages[input].columns.iter().copied().zip(types))
    };
    let node = &old.0.nodes[old.1];
    let has_rows = matches!(node.kind, NodeKind::Exchange(_) | NodeKind::Changelog(_) | NodeKind::Normalize(_))
        || stores_rows(&node.kind);
    let ports = (0..node.inputs.len()).filter(|_| has_rows);
    NodeMigration {
        columns: ports.map(|port| Mapping::between(&columns(old, port), &columns(new, port))).collect(),
        old_calls: if let NodeKind::Aggregate(aggregate) = &node.kind { aggregate.calls.clone() } else { Vec::new() },
        calls: Mapping::between(&old.2[old.1].calls, &new.2[new.1].calls),
        partition_key: None,
    }
}

/// Whether results are computed from stored rows.
fn stores_rows(kind: &NodeKind) -> bool {
    match kind {
        NodeKind::Normalize(normalize) => !normalize.keeps_upserts,
        NodeKind::TemporalFilter(_) | NodeKind::MatchRecognize(_) | NodeKind::Analytic(_) => true,
        kind => {
            matches!(kind, NodeKind::Join(_) | NodeKind::Rank(_) | NodeKind::Over(_) | NodeKind::Materialize { .. })
        }
    }
}

/// The columns of the first input by which a node groups its state.
fn key_of(node: &Node) -> Option<&Vec<usize>> {
    match &node.kind {
        NodeKind::Aggregate(aggregate) => Some(&aggregate.keys),
        NodeKind::Join(join) => Some(&join.keys[0]),
        NodeKind::Rank(rank) => Some(&rank.partition),
        NodeKind::MatchRecognize(plan) => Some(&plan.keys),
        NodeKind::Analytic(analytic) => Some(&analytic.partition),
        NodeKind::Over(over) => Some(&over.keys),
        NodeKind::Normalize(normalize) => Some(&normalize.key),
        NodeKind::Materialize { key } => Some(key),
        NodeKind::TemporalFilter(filter) => Some(&filter.key),
        _ => None,
    }
}

fn check_calls(node: &Node, calls: &Mapping) -> Result<(), Error> {
    let NodeKind::Aggregate(aggregate) = &node.kind else { return Ok(()) };
    let adds = calls.added().next().is_some();
    // An edited call would silently lose its state. DISTINCT keeps other state than GROUP BY.
    if (adds && calls.removes_any()) || (calls.old_len == 0) != aggregate.calls.is_empty() {
        return Err(Error("an aggregate would change".to_owned()));
    }
    match adds && aggregate.has_changing_input {
        true => Err(Error("an aggregate would be added over rows that are updated, and it needs them all".to_owned())),
        false => Ok(()),
    }
}

/// `retracted_nulls` is `None` for an append-only input.
fn check_columns(
    kind: &NodeKind,
    port: usize,
    columns: &Mapping,
    retracted_nulls: Option<&[bool]>,
) -> Result<(), Error> {
    // Rows that are their own keys must stay distinct, and sorted ones in order.
    let is_sorted = matches!(kind, NodeKind::Rank(_) | NodeKind::Analytic(_));
    let is_key = match kind {
        kind if !stores_rows(kind) => return Ok(()),
        NodeKind::Join(join) => join.merges_equal_rows(port, retracted_nulls.is_some()),
        kind => is_sorted || matches!(kind, NodeKind::TemporalFilter(_) | NodeKind::Materialize { .. }),
    };
    let loses_columns = columns.removes_any() && (is_key || columns.added().next().is_some());
    let loses_order = is_sorted && !columns.old_indexes.iter().flatten().is_sorted();
    if loses_columns || loses_order || retracted_nulls.is_some_and(|nulls| columns.added().any(|column| !nulls[column]))
    {
        return Err(Error("the set of columns stored for buffered rows would change".to_owned()));
    }
    Ok(())
}

fn null_columns(node: &Node, migration: &NodeMigration, nulls: &[Vec<bool>]) -> Vec<bool> {
    let added = |mapping: &Mapping| Vec::from_iter(mapping.old_indexes.iter().map(Option::is_none));
    let in_all_inputs = |column: usize| node.inputs.iter().all(|&input| nulls[input].get(column) == Some(&true));
    let mut columns: Vec<bool> = match &node.kind {
        NodeKind::Scan(_) => Vec::new(),
        NodeKind::Calc(calc) => {
            calc.projection.iter().map(|expr| matches!(expr, Expr::Column(column) if in_all_inputs(*column))).collect()
        }
        NodeKind::Aggregate(aggregate) => [vec![false; aggregate.keys.len() + 2], added(&migration.calls)].concat(),
        kind if stores_rows(kind) => migration.columns.iter().flat_map(added).collect(),
        _ => (0..node.columns.len()).map(in_all_inputs).collect(),
    };
    columns.resize(node.columns.len(), false);
    columns
}

/// What the results of `new` lack, because its state has not seen everything.
pub fn migration_notices(new: &Graph, migration: &Migration) -> Vec<Notice> {
    let (mut adds_calls, mut names) = (false, Vec::new());
    for (node, migration) in new.nodes.iter().zip(&migration.nodes) {
        adds_calls |= migration.calls.added().next().is_some();
        for (columns, &input) in migration.columns.iter().zip(&node.inputs).filter(|_| stores_rows(&node.kind)) {
            names.extend(columns.added().map(|column| new.nodes[input].columns[column].0.as_str()));
        }
    }
    names.sort_unstable();
    names.dedup();
    let calls =
        "A new aggregate covers only the rows that arrive from now on, also in existing groups and open windows.";
    let columns = format!(
        "Rows that the pipeline has already stored have null for {}; a row of a table until its key is written again.",
        names.join(", ")
    );
    let notices = [adds_calls.then_some(calls), (!names.is_empty()).then_some(columns.as_str())].into_iter().flatten();
    notices
        .map(|notice| {
            Notice::new(
                Code::ExistingData,
                format!("{notice} START FROM EARLIEST would read the sources again instead."),
            )
        })
        .collect()
}
