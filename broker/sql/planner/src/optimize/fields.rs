//! Drops the fields of a scan's structs that nothing uses, so that they are not decoded.

use std::collections::{BTreeMap, BTreeSet};

use leat_plan::graph::{Graph, NodeId, NodeKind};
use leat_plan::{Column, ColumnOrigin, Format, Source};
use leat_values::expr::Expr;
use leat_values::value::Type;

/// Which parts of a row or struct are used.
#[derive(Debug, Default)]
struct Usage {
    is_whole: bool,
    fields: BTreeMap<usize, Usage>,
}

pub(super) fn prune(graph: &mut Graph) {
    for id in 0..graph.nodes.len() {
        if let NodeKind::Scan(scan) = &graph.nodes[id].kind {
            let mut row = Usage::default();
            for (index, column) in scan.source.columns.iter().enumerate() {
                row.fields.entry(index).or_default().is_whole = !can_narrow(&scan.source, column);
            }
            prune_scan(graph, id, row);
        }
    }
}

/// Whether each field of a column is read by its name, regardless of the others.
fn can_narrow(source: &Source, column: &Column) -> bool {
    let is_read_by_name = match source.value_format {
        Format::Schema(_) => !source.unwrapped.value,
        format => format == Format::Json,
    };
    matches!(column.origin, ColumnOrigin::Value(_))
        && is_read_by_name
        && !(source.case_insensitive_fields && has_similar_names(&column.data_type))
}

/// Whether two fields of a struct, at any depth, differ only in case.
fn has_similar_names(data_type: &Type) -> bool {
    let Type::Struct(fields) = data_type else { return false };
    let names: BTreeSet<String> = fields.iter().map(|(name, _)| name.to_uppercase()).collect();
    names.len() < fields.len() || fields.iter().any(|(_, data_type)| has_similar_names(data_type))
}

fn prune_scan(graph: &mut Graph, id: NodeId, mut row: Usage) {
    let mut readers: Vec<NodeId> = graph.consumers(id).map(|(consumer, _)| consumer).collect();
    if !readers.iter().all(|&reader| matches!(graph.nodes[reader].kind, NodeKind::Calc(_))) {
        return;
    }
    readers.push(id);
    for_each_expr(graph, &readers, &mut |expr| row.add(expr));
    for_each_expr(graph, &readers, &mut |expr| _ = row.renumber(expr));
    let node = &mut graph.nodes[id];
    let NodeKind::Scan(scan) = &mut node.kind else { return };
    for ((column, output), usage) in scan.source.columns.iter_mut().zip(&mut node.columns).zip(row.fields.values()) {
        usage.narrow(&mut column.data_type);
        output.1 = column.data_type.clone();
    }
}

/// Visits the expressions that these nodes evaluate over the scan's row.
fn for_each_expr(graph: &mut Graph, nodes: &[NodeId], visit: &mut dyn FnMut(&mut Expr)) {
    for &node in nodes {
        match &mut graph.nodes[node].kind {
            NodeKind::Scan(scan) => scan.source.event_time.iter_mut().for_each(&mut *visit),
            NodeKind::Calc(calc) => calc.filters.iter_mut().chain(&mut calc.projection).for_each(&mut *visit),
            _ => {}
        }
    }
}

/// The column and the fields within it, if an expression only selects those.
fn path_of(expr: &Expr) -> Option<Vec<usize>> {
    match expr {
        Expr::Column(column) => Some(vec![*column]),
        Expr::Field(operand, field) => Some([path_of(operand)?, vec![*field]].concat()),
        _ => None,
    }
}

impl Usage {
    /// Records what an expression over this row uses.
    fn add(&mut self, expr: &Expr) {
        let (operand, is_whole) = if let Expr::IsNull(operand) = expr { (&**operand, false) } else { (expr, true) };
        match path_of(operand) {
            Some(path) => {
                path.into_iter().fold(self, |usage, index| usage.fields.entry(index).or_default()).is_whole |= is_whole;
            }
            None => expr.for_each_child(&mut |child| self.add(child)),
        }
    }

    /// Renumbers the fields in an expression over this row. Returns the usage of its result, if
    /// that is a struct that is narrowed.
    fn renumber(&self, expr: &mut Expr) -> Option<&Usage> {
        let usage = match expr {
            Expr::Column(column) => self.fields.get(column),
            Expr::Field(operand, field) => {
                let parent = self.renumber(operand)?;
                let usage = parent.fields.get(field);
                *field = parent.fields.range(..*field).count();
                usage
            }
            _ => {
                expr.for_each_child_mut(&mut |child| _ = self.renumber(child));
                None
            }
        };
        usage.filter(|usage| !usage.is_whole)
    }

    fn narrow(&self, data_type: &mut Type) {
        if let Type::Struct(fields) = data_type
            && !self.is_whole
            && !self.fields.is_empty()
        {
            let narrowed = self.fields.iter().filter_map(|(&index, usage)| {
                let (name, mut data_type) = fields.get(index)?.clone();
                usage.narrow(&mut data_type);
                Some((name, data_type))
            });
            *fields = narrowed.collect();
        }
    }
}
