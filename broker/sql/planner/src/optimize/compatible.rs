//! Checks whether a graph can continue with the state of another, when a pipeline is replaced or
//! started from a savepoint.
//!
//! The graphs must have the same nodes apart from `Calc`s, and those must store and exchange the
//! same values. A value is identified by its lineage: how it is computed from the sources' columns.

use std::collections::{BTreeMap, BTreeSet};

use leat_pipeline::graph::plan::{Aggregate, Graph, JoinMode, Node, NodeKind, Phase, Sink, SinkKey};
use leat_pipeline::plan::{Column, ColumnOrigin, Placement, Source};
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};

use super::Error;
use super::expressions::map_references;

/// A property of a graph: what a user would call it, and its value.
type Fact = (&'static str, String);

/// Checks that `new` can continue with the state of `old`. The output topic may differ.
///
/// # Errors
/// Says what would change.
pub fn check_compatible(old: &Graph, new: &Graph) -> Result<(), Error> {
    let mut lineages = Lineages::default();
    let (mut before, mut after) = (lineages.facts(old), lineages.facts(new));
    if let (Some(old), Some(new)) = (old.sink(), new.sink())
        && old.output.topic == new.output.topic
    {
        for (facts, sink) in [(&mut before, old), (&mut after, new)] {
            facts.push(("the format of the key", format!("{:?}", sink.output.key_encoding())));
        }
    }
    for (facts, graph) in [(&mut before, old), (&mut after, new)] {
        facts.push(("the partitioning of the groups", format!("{:?}", placement(graph))));
    }
    // The general shape comes last, so that a more specific difference is reported.
    let shape = |graph: &Graph| {
        let nodes = graph.nodes.iter().enumerate().filter(|(_, node)| !matches!(node.kind, NodeKind::Calc(_)));
        let inputs = |node: &Node| node.inputs.iter().map(|&input| graph.slot(skip_calcs(graph, input))).collect();
        nodes
            .map(|(_, node)| (std::mem::discriminant(&node.kind), node.stage, inputs(node)))
            .collect::<Vec<(_, _, Vec<_>)>>()
    };
    match before.iter().zip(&after).find(|(before, after)| before != after) {
        Some((before, after)) if before.0 == after.0 => Err(Error(format!("{} would change", before.0))),
        None if before.len() == after.len() && shape(old) == shape(new) && old.is_lowered == new.is_lowered => Ok(()),
        _ => Err(Error("the kind of query would change".to_owned())),
    }
}

/// What decides the partition that has a group's state, if not the hash of its internal key.
fn placement(graph: &Graph) -> Option<String> {
    let output = &graph.sink()?.output;
    let encoding = (output.key_encoding(), output.key_source, output.timestamps);
    (output.placement == Placement::GroupKey).then(|| format!("{encoding:?}"))
}

fn skip_calcs(graph: &Graph, mut id: usize) -> usize {
    while let NodeKind::Calc(_) = graph.nodes[id].kind {
        id = graph.nodes[id].inputs[0];
    }
    id
}

/// Numbers the lineages of both graphs, so that equal ones have equal numbers.
#[derive(Debug, Default)]
struct Lineages {
    numbers: BTreeMap<String, usize>,
    /// Those of the `IsTombstone` columns, which no query can name.
    tombstones: BTreeSet<usize>,
}

/// The lineage and the type of each column of an edge.
#[derive(Debug, Clone, Copy)]
struct Edge<'a> {
    lineages: &'a [usize],
    columns: &'a [(String, Type)],
}

impl Lineages {
    fn number(&mut self, description: String) -> usize {
        let next = self.numbers.len();
        *self.numbers.entry(description).or_insert(next)
    }

    /// The lineage of an expression, and its type if it only selects a column or field.
    fn of_expr<'a>(&mut self, expr: &Expr, input: Edge<'a>) -> (usize, Option<&'a Type>) {
        match expr {
            Expr::Column(column) => return (input.lineages[*column], Some(&input.columns[*column].1)),
            // Each graph reads only the fields that it uses, so they are identified by name.
            Expr::Field(operand, index) => {
                let (parent, data_type) = self.of_expr(operand, input);
                return match data_type {
                    Some(Type::Struct(fields)) if let Some((name, data_type)) = fields.get(*index) => {
                        (self.number(format!("{parent}.{name:?}")), Some(data_type))
                    }
                    _ => (self.number(format!("{parent}.{index}")), None),
                };
            }
            _ => {}
        }
        let (mut outline, mut operands) = (expr.clone(), Vec::<usize>::new());
        outline.for_each_child_mut(&mut |child| {
            operands.push(self.of_expr(child, input).0);
            *child = Expr::Literal(Value::Null);
        });
        if let Expr::Case(branches, _) = expr
            && operands.first().is_some_and(|first| self.tombstones.contains(first))
        {
            match &branches[..] {
                // A `WHERE` over a table deletes further keys. It may change, since it is applied
                // before any row is stored.
                [(_, Expr::Literal(Value::Bool(true))), _, ..] => return (operands[0], None),
                // A value that is not computed for deletions.
                [(_, Expr::Literal(Value::Null))] => return (operands[2], None),
                _ => {}
            }
        }
        (self.number(format!("{outline:?} of {operands:?}")), None)
    }

    fn facts(&mut self, graph: &Graph) -> Vec<Fact> {
        let (mut facts, mut outputs) = (Vec::new(), Vec::<Vec<usize>>::new());
        let changing = graph.changing();
        for (id, node) in graph.nodes.iter().enumerate() {
            let edge = |input: &usize| Edge { lineages: &outputs[*input], columns: &graph.nodes[*input].columns };
            let inputs: Vec<Edge<'_>> = node.inputs.iter().map(edge).collect();
            let mut output: Vec<usize> = match &node.kind {
                NodeKind::Scan(scan) => self.of_scan(&scan.source, node, graph.slot(id), &mut facts),
                NodeKind::Calc(calc) => {
                    // A retraction must take the way that its row took.
                    for filter in calc.filters.iter().filter(|_| changing[id]) {
                        facts.push((
                            "a condition on rows that are updated",
                            self.of_expr(filter, inputs[0]).0.to_string(),
                        ));
                    }
                    calc.projection.iter().map(|expr| self.of_expr(expr, inputs[0]).0).collect()
                }
                NodeKind::Aggregate(aggregate) => {
                    facts.extend(self.of_aggregate(aggregate, inputs[0]));
                    Vec::new()
                }
                NodeKind::Sink(sink) => {
                    facts.push(("the key", sink_key(sink, inputs[0])));
                    Vec::new()
                }
                kind => self.of_operator(kind, &inputs, &mut facts),
            };
            output.truncate(node.columns.len());
            for own in 0..node.columns.len() - output.len() {
                output.push(self.number(format!("column {own} of {}", graph.slot(id))));
            }
            outputs.push(output);
        }
        facts
    }

    fn of_scan(&mut self, source: &Source, node: &Node, slot: u32, facts: &mut Vec<Fact>) -> Vec<usize> {
        let name = |column: &Column| format!("{slot} {:?} {:?}", column.name, column.origin);
        let lineages: Vec<usize> = source.columns.iter().map(|column| self.number(name(column))).collect();
        let tombstone = source.columns.iter().position(|column| column.origin == ColumnOrigin::IsTombstone);
        self.tombstones.extend(tombstone.map(|column| lineages[column]));
        let row = Edge { lineages: &lineages, columns: &node.columns };
        let time = source.event_time.as_ref().map(|time| self.of_expr(time, row).0);
        facts.extend([
            ("the source's topic", source.topic.clone()),
            ("the event time", format!("{time:?}")),
            ("the option history", source.unordered_history.to_string()),
            ("the watermark delay", source.out_of_orderness_ms.to_string()),
            ("the use of only the source's final results", source.final_results_only.to_string()),
            ("the version of the rules", source.idle_keeps_empty_windows.to_string()),
        ]);
        lineages
    }

    fn of_aggregate(&mut self, aggregate: &Aggregate, input: Edge<'_>) -> Vec<Fact> {
        if aggregate.phase == Phase::Final {
            return Vec::new();
        }
        let keys: Vec<_> = aggregate.keys.iter().map(|&key| (input.lineages[key], &input.columns[key].1)).collect();
        let mut calls = aggregate.calls.clone();
        for expr in calls.iter_mut().flat_map(|call| call.argument.iter_mut().chain(&mut call.filter)) {
            *expr = Expr::Column(self.of_expr(expr, input).0);
        }
        let window = aggregate.window.as_ref();
        vec![
            ("the key", format!("{keys:?}")),
            ("the window", format!("{:?}", window.map(|it| (&it.window, input.lineages[it.time], it.grace_ms)))),
            ("an aggregate", format!("{calls:?}")),
            ("EMIT", format!("{:?}", window.map(|it| it.emit))),
            ("the kind of the source", format!("{:?}", (aggregate.has_changing_input, aggregate.keeps_empty_groups))),
            ("whether there is a RETENTION", format!("{:?}", window.map(|it| it.retention_ms.is_some()))),
        ]
    }

    /// For a node that passes the columns of its inputs on.
    fn of_operator(&mut self, kind: &NodeKind, inputs: &[Edge<'_>], facts: &mut Vec<Fact>) -> Vec<usize> {
        let mut parameters = kind.clone();
        map_references(&mut parameters, &|port, column| inputs[port].lineages[column]);
        // These joins never retract a result. Their condition includes parts of `WHERE`.
        if let NodeKind::Join(join) = &mut parameters
            && matches!(join.mode, JoinMode::Lookup(_) | JoinMode::Temporal(_))
        {
            join.condition = None;
        }
        let (name, is_stored) = match kind {
            NodeKind::Unnest(_) => ("the array of EXPLODE or UNNEST", false),
            NodeKind::Window(_) => ("the window", false),
            NodeKind::LateFilter(_) => ("the grace period", false),
            NodeKind::Union | NodeKind::Sort(_) | NodeKind::Collect => ("the kind of query", false),
            NodeKind::Join(_) => ("the join", true),
            NodeKind::Rank(_) => ("the ranking", true),
            NodeKind::Over(_) => ("a frame or function of OVER", true),
            _ => ("the key", true),
        };
        facts.push((name, format!("{parameters:?}")));
        if is_stored {
            let types = |input: &Edge<'_>| input.columns.iter().map(|column| column.1.clone()).collect::<Vec<_>>();
            let columns: Vec<_> = inputs.iter().map(|input| (input.lineages, types(input))).collect();
            facts.push(("the set of columns stored for buffered rows", format!("{columns:?}")));
        }
        if matches!(kind, NodeKind::Join(_)) || inputs.len() == 1 {
            return inputs.iter().flat_map(|input| input.lineages).copied().collect();
        }
        let alternatives = |column: usize| inputs.iter().map(|input| input.lineages[column]).collect::<Vec<_>>();
        (0..inputs[0].lineages.len()).map(|column| self.number(format!("{:?}", alternatives(column)))).collect()
    }
}

fn sink_key(sink: &Sink, input: Edge<'_>) -> String {
    let names: Vec<&String> = match &sink.key {
        SinkKey::Fields { fields, .. } => fields.iter().map(|field| &field.name).collect(),
        SinkKey::None | SinkKey::Raw(_) => Vec::new(),
    };
    let columns: Vec<_> = sink.key.columns().into_iter().map(|it| (input.lineages[it], &input.columns[it].1)).collect();
    format!("{names:?} {columns:?}")
}
