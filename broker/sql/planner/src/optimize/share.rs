//! Computes equal subqueries once, and reads each source once.

use leat_plan::graph::{Graph, Node, NodeId, NodeKind, Scan};
use leat_plan::{Column, ColumnOrigin, Source};

use super::expressions::push_selection;
use super::order::sorted_from;

pub(super) fn share(graph: Graph) -> Graph {
    let (mut shared, mut new_ids) = (Graph::default(), Vec::<NodeId>::new());
    // Each scan is compared with these, and inlined views repeat the same few many times.
    let mut scans: Vec<Scan> = Vec::new();
    for scan in graph.scans() {
        if !scans.contains(scan) {
            scans.push(scan.clone());
        }
    }
    for mut node in graph.nodes {
        node.inputs.iter_mut().for_each(|input| *input = new_ids[*input]);
        let id = match &node.kind {
            NodeKind::Scan(scan) => {
                let (combined, columns) = combined_scan(scan, &node, &scans);
                let combined = find_or_push(&mut shared, combined);
                push_selection(&mut shared, combined, Vec::new(), &columns);
                shared.nodes.pop().map_or(combined, |selection| find_or_push(&mut shared, selection))
            }
            _ => find_or_push(&mut shared, node),
        };
        new_ids.push(id);
    }
    match new_ids.last() {
        Some(&root) => sorted_from(shared, root),
        None => shared,
    }
}

fn find_or_push(graph: &mut Graph, node: Node) -> NodeId {
    let has_same_types = |other: &Node| other.columns.iter().map(|it| &it.1).eq(node.columns.iter().map(|it| &it.1));
    let equal =
        graph.nodes.iter().position(|it| it.inputs == node.inputs && it.kind == node.kind && has_same_types(it));
    equal.unwrap_or_else(|| graph.push(node))
}

/// A scan with the columns of all scans that read the same rows, and where those of `scan` are.
fn combined_scan(scan: &Scan, node: &Node, all: &[Scan]) -> (Node, Vec<usize>) {
    let mut columns: Vec<Column> = Vec::new();
    for column in
        all.iter().filter(|other| reads_same_rows(&scan.source, &other.source)).flat_map(|it| &it.source.columns)
    {
        if !columns.contains(column) {
            columns.push(column.clone());
        }
    }
    let source = with_columns(&scan.source, columns);
    let position = |column| source.columns.iter().position(|other| other == column).unwrap_or(0);
    let positions = scan.source.columns.iter().map(position).chain([source.columns.len()]).collect();
    let names = source.columns.iter().map(|column| (column.name.clone(), column.data_type.clone()));
    let names = names.chain(node.columns.last().cloned()).collect();
    (Node::new(NodeKind::Scan(Box::new(Scan { source, ..scan.clone() })), Vec::new(), names), positions)
}

/// Whether two sources differ only in their columns.
fn reads_same_rows(a: &Source, b: &Source) -> bool {
    let reads_tombstones = |it: &Source| it.columns.iter().any(|column| column.origin == ColumnOrigin::IsTombstone);
    let columns = || [&a.columns[..], &b.columns].concat();
    (&a.name, &a.start) == (&b.name, &b.start)
        && reads_tombstones(a) == reads_tombstones(b)
        && with_columns(a, columns()) == with_columns(b, columns())
}

/// The source with other columns, which include its own.
fn with_columns(source: &Source, columns: Vec<Column>) -> Source {
    let mut event_time = source.event_time.clone();
    let position = |index: usize| columns.iter().position(|other| *other == source.columns[index]).unwrap_or(0);
    event_time.iter_mut().for_each(|time| time.map_columns(&position));
    Source { columns, event_time, ..source.clone() }
}
