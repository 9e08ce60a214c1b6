//! Lets a partial aggregate read the rows of its scan, so that nothing copies or decodes them on the way.

use leat_plan::graph::{Graph, NodeId, NodeKind, Phase};
use leat_values::expr::Expr;

/// The graph in which a projection between a scan and a partial aggregate passes all columns on; `None` if it has no
/// such projection. Only the rows between those two differ, and no state has them.
pub(super) fn without_projections(graph: &Graph) -> Option<Graph> {
    let mut result = None;
    for id in (0..graph.nodes.len()).filter(|_| !graph.is_batch) {
        let Some((calc, scan, columns)) = projection_before(graph, id) else { continue };
        let nodes = &mut result.get_or_insert_with(|| graph.clone()).nodes;
        nodes[calc].columns.clone_from(&graph.nodes[scan].columns);
        if let NodeKind::Calc(calc) = &mut nodes[calc].kind {
            calc.projection = (0..graph.nodes[scan].columns.len()).map(Expr::Column).collect();
        }
        if let NodeKind::Aggregate(aggregate) = &mut nodes[id].kind {
            let time = aggregate.window.as_mut().map(|window| &mut window.time);
            aggregate.keys.iter_mut().chain(time).for_each(|column| *column = columns[*column]);
            let calls = aggregate.calls.iter_mut().flat_map(|call| call.argument.iter_mut().chain(&mut call.filter));
            calls.for_each(|expr| expr.map_columns(&|column| columns[column]));
        }
    }
    result
}

/// The `Calc` before a partial aggregate, its scan, and the columns that it selects.
fn projection_before(graph: &Graph, id: NodeId) -> Option<(NodeId, NodeId, Vec<usize>)> {
    let NodeKind::Aggregate(aggregate) = &graph.nodes[id].kind else { return None };
    let input = *graph.nodes[id].inputs.first()?;
    let (NodeKind::Calc(calc), &[scan]) = (&graph.nodes[input].kind, &graph.nodes[input].inputs[..]) else {
        return None;
    };
    let columns: Vec<usize> = calc.projection.iter().map(column_of).collect::<Option<_>>()?;
    // A filter that drops rows copies the others, and should not copy more of them for its own sake.
    let mut filters_other_column = false;
    calc.filters
        .iter()
        .for_each(|it| it.for_each_column(&mut |column| filters_other_column |= !columns.contains(&column)));
    let is_only_reader = graph.nodes.iter().filter(|node| node.inputs.contains(&input)).count() == 1;
    let follows_scan = aggregate.phase == Phase::Partial && matches!(graph.nodes[scan].kind, NodeKind::Scan(_));
    (follows_scan && is_only_reader && !filters_other_column).then_some((input, scan, columns))
}

/// The column of a node that always has [`Meta::time`](leat_rows::Meta::time). A scan appends that to each row.
pub(super) fn time_column(graph: &Graph, id: NodeId) -> Option<usize> {
    let node = &graph.nodes[id];
    match &node.kind {
        NodeKind::Scan(_) => node.columns.len().checked_sub(1),
        NodeKind::Calc(calc) => {
            let time = time_column(graph, *node.inputs.first()?)?;
            calc.projection.iter().position(|expr| column_of(expr) == Some(time))
        }
        _ => None,
    }
}

fn column_of(expr: &Expr) -> Option<usize> {
    if let Expr::Column(column) = expr { Some(*column) } else { None }
}
