//! Checks that a graph has the operators of another, so that it can continue with their state.
//!
//! The graphs must have the same nodes apart from `Calc`s, with the same keys and windows. A value is
//! identified by its lineage: how it is computed from the sources' columns.

use std::collections::{BTreeMap, BTreeSet};

use leat_plan::graph::{
    Aggregate, Distribution, Graph, JoinMode, MatchRecognize, Node, NodeKind, Phase, Sink, SinkKey,
};
use leat_plan::{AggregateCall, Column, ColumnOrigin, Format, Function, Placement, Source, Statistic};
use leat_values::expr::{Expr, NumericType};
use leat_values::value::{Type, Value};

use super::Error;
use super::expressions::{map_references, passed_columns};
use super::widening::{Widening, widens};

/// A list that fails beyond this size keeps one more value than one that is cut off there.
const LIST_VALUES_MAX: usize = 100_000;

/// A property of a graph: what a user would call it, and its value.
type Fact = (&'static str, String);

/// The lineages of a node's output columns, and of the calls of an aggregate.
#[derive(Debug)]
pub(super) struct NodeLineages {
    pub(super) columns: Vec<usize>,
    pub(super) calls: Vec<usize>,
}

/// The lineages in both graphs, unless they differ in more than their columns and aggregate calls.
pub(super) fn compare(old: &Graph, new: &Graph) -> Result<[Vec<NodeLineages>; 2], Error> {
    let mut lineages = Lineages { widening: Widening::between(old, new), ..Lineages::default() };
    let ((mut before, old_nodes), (mut after, new_nodes)) = (lineages.facts(old), lineages.facts(new));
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
        None if before.len() == after.len() && shape(old) == shape(new) && old.is_lowered == new.is_lowered => {
            Ok([old_nodes, new_nodes])
        }
        _ => Err(Error("the kind of query would change".to_owned())),
    }
}

/// Whether two graphs write a row's key as the same bytes, to the same partition.
pub fn writes_same_keys(old: &Graph, new: &Graph) -> bool {
    let widening = Widening::between(old, new);
    let key = |graph: &Graph| {
        let (sink, columns) = (graph.sink()?, &graph.nodes[*graph.nodes.last()?.inputs.first()?].columns);
        let SinkKey::Fields { fields, .. } = &sink.key else { return None };
        let fields = Vec::from_iter(fields.iter().map(|it| (it.name.clone(), widening.key(&columns[it.column].1))));
        Some((fields, sink.output.key_encoding(), placement(graph)))
    };
    key(old).is_some_and(|old| Some(old) == key(new))
}

/// What decides the partition that has a group's state, if not the hash of its internal key.
fn placement(graph: &Graph) -> Option<String> {
    let output = &graph.sink()?.output;
    let encoding = (output.key_encoding(), output.key_source, output.timestamps);
    (output.placement == Placement::GroupKey).then(|| format!("{encoding:?}"))
}

/// The event time has milliseconds, whatever the precision of its column.
fn ignore_precision(time: &mut Expr) {
    if let Expr::Cast { operand, from: Type::TimestampMicros, to: Type::Timestamp, .. } = time {
        *time = (**operand).clone();
    }
    time.for_each_child_mut(&mut |child| ignore_precision(child));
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
    widening: Widening,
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
            Expr::Cast { operand, from, to, .. } if self.widening.of_values && widens(from, to) => {
                return (self.of_expr(operand, input).0, None);
            }
            // Each graph reads only the fields that it uses, so they are identified by name.
            Expr::Field(operand, index) => {
                let (parent, data_type) = self.of_expr(operand, input);
                return match data_type {
                    Some(Type::Struct(fields)) if let Some((name, data_type)) = fields.get(*index) => {
                        let field = self.number(format!("{parent}.{name:?}"));
                        (self.with_unit(field, data_type), Some(data_type))
                    }
                    _ => (self.number(format!("{parent}.{index}")), None),
                };
            }
            _ => {}
        }
        let (mut outline, mut operands) = (expr.clone(), Vec::<usize>::new());
        // The state has only results on which both types agree.
        if let Expr::Arithmetic(_, numeric_type, ..) | Expr::Negate(numeric_type, _) = &mut outline
            && *numeric_type == NumericType::CheckedDouble
        {
            *numeric_type = NumericType::Double;
        }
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

    fn facts(&mut self, graph: &Graph) -> (Vec<Fact>, Vec<NodeLineages>) {
        let (mut facts, mut outputs) = (Vec::new(), Vec::<NodeLineages>::new());
        let changing = graph.changing();
        // These operators have run once, so a change would have no effect.
        let constant = graph.nodes.iter().zip(graph.constant()).filter(|(_, is_constant)| *is_constant);
        facts.push(("the constant rows", format!("{:?}", Vec::from_iter(constant.map(|(node, _)| &node.kind)))));
        for (id, node) in graph.nodes.iter().enumerate() {
            let edge =
                |input: &usize| Edge { lineages: &outputs[*input].columns, columns: &graph.nodes[*input].columns };
            let inputs: Vec<Edge<'_>> = node.inputs.iter().map(edge).collect();
            let mut calls = Vec::<usize>::new();
            if !matches!(node.kind, NodeKind::Calc(_)) {
                facts.push(("whether the state has a TTL", node.kind.ttl_ms().is_some().to_string()));
            }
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
                NodeKind::Aggregate(aggregate) if aggregate.phase == Phase::Final => {
                    let input = &graph.nodes[node.inputs[0]];
                    let partial = if let NodeKind::Exchange(_) = input.kind { input.inputs[0] } else { node.inputs[0] };
                    calls.clone_from(&outputs[partial].calls);
                    let keys = (0..aggregate.keys.len() + 2).map(|key| format!("key {key}"));
                    let names = keys.chain(calls.iter().map(|call| format!("result {call}")));
                    names.map(|name| self.number(format!("{name} of {}", graph.slot(id)))).collect()
                }
                NodeKind::Aggregate(aggregate) => {
                    calls = aggregate.calls.iter().map(|call| self.of_call(call, inputs[0])).collect();
                    facts.extend(aggregate_facts(aggregate, inputs[0], self.widening));
                    Vec::new()
                }
                NodeKind::MatchRecognize(plan) => self.of_pattern(plan, inputs[0], graph.slot(id), &mut facts),
                NodeKind::Values(_) => Vec::new(),
                NodeKind::Sink(sink) => {
                    facts.push(("the key", sink_key(sink, inputs[0], self.widening)));
                    Vec::new()
                }
                kind => self.of_operator(kind, &inputs, &mut facts),
            };
            output.truncate(node.columns.len());
            for own in 0..node.columns.len() - output.len() {
                output.push(self.number(format!("column {own} of {}", graph.slot(id))));
            }
            outputs.push(NodeLineages { columns: output, calls });
        }
        (facts, outputs)
    }

    fn of_scan(&mut self, source: &Source, node: &Node, slot: u32, facts: &mut Vec<Fact>) -> Vec<usize> {
        let has_names = source.value_format == Format::Json || source.value_format.is_framed();
        let name = |column: &Column| match &column.origin {
            ColumnOrigin::Value(_) if has_names => format!("{slot} {:?}", column.name),
            origin => format!("{slot} {:?} {origin:?}", column.name),
        };
        let lineages: Vec<usize> = source.columns.iter().map(|column| self.number(name(column))).collect();
        let tombstone = source.columns.iter().position(|column| column.origin == ColumnOrigin::IsTombstone);
        self.tombstones.extend(tombstone.map(|column| lineages[column]));
        let row = Edge { lineages: &lineages, columns: &node.columns };
        let time = source.event_time.clone().map(|mut time| {
            ignore_precision(&mut time);
            self.of_expr(&time, row).0
        });
        facts.extend([
            ("the source's topic", source.topic.clone()),
            ("the event time", format!("{time:?}")),
            ("the option history", source.unordered_history.to_string()),
            ("the use of only the source's final results", source.final_results_only.to_string()),
            ("the version of the rules", source.idle_keeps_empty_windows.to_string()),
        ]);
        lineages.into_iter().zip(&source.columns).map(|(lineage, it)| self.with_unit(lineage, &it.data_type)).collect()
    }

    /// The state has only the number of a time, so the same time in another unit is another value.
    fn with_unit(&mut self, lineage: usize, data_type: &Type) -> usize {
        match data_type {
            Type::Array(item) | Type::Map(_, item) => self.with_unit(lineage, item),
            _ if data_type.is_micros() => self.number(format!("{lineage} in microseconds")),
            _ => lineage,
        }
    }

    fn of_call(&mut self, call: &AggregateCall, input: Edge<'_>) -> usize {
        let mut call = call.clone();
        for expr in call.argument.iter_mut().chain(&mut call.filter) {
            *expr = Expr::Column(self.of_expr(expr, input).0);
        }
        // The state of these does not depend on the range of their type.
        if matches!(call.function, Function::Count | Function::CountDistinct | Function::Min | Function::Max)
            || (call.function == Function::Sum && matches!(call.argument_type, Type::Decimal(..)))
        {
            (call.argument_type, call.result_type) =
                (self.widening.value(&call.argument_type), self.widening.value(&call.result_type));
        }
        // The checked functions of feature level 5 continue with the state of the earlier ones.
        if let Some(statistic) = Statistic::of(call.function) {
            let is_distinct = matches!(call.function, Function::Statistic { is_distinct: true, .. });
            // The stored result of an integer sum could not be retracted as a decimal.
            let is_wide_sum = statistic == Statistic::Sum
                && matches!((&call.argument_type, &call.result_type), (Type::BigInt, Type::Decimal(..)));
            if !(is_wide_sum && self.widening.of_values) {
                call.result_type = Type::Null;
            }
            call.function = Function::Statistic { statistic, is_distinct };
        }
        if let Function::Earliest { count: Some(limit), .. } | Function::Set { limit, .. } = &mut call.function {
            *limit = (*limit).min(LIST_VALUES_MAX);
        }
        self.number(format!("{call:?}"))
    }

    fn of_pattern(&mut self, plan: &MatchRecognize, input: Edge<'_>, slot: u32, facts: &mut Vec<Fact>) -> Vec<usize> {
        let types = Vec::from_iter(input.columns.iter().map(|(_, data_type)| data_type));
        facts.push(("the columns that MATCH_RECOGNIZE reads", format!("{:?} {types:?}", input.lineages)));
        let order = (&plan.keys, plan.time, plan.micros_time, plan.grace_ms, &plan.order);
        facts.push(("PARTITION BY or ORDER BY of MATCH_RECOGNIZE", format!("{order:?}")));
        facts.push(("WITHIN of MATCH_RECOGNIZE", format!("{:?}", plan.within_ms)));
        let passed = passed_columns(plan, types.len()).into_iter().map(|column| input.lineages[column]);
        passed.chain(plan.measures.iter().map(|measure| self.number(format!("{measure:?} of {slot}")))).collect()
    }

    /// For a node that passes the columns of its inputs on.
    fn of_operator(&mut self, kind: &NodeKind, inputs: &[Edge<'_>], facts: &mut Vec<Fact>) -> Vec<usize> {
        let mut parameters = kind.clone();
        map_references(&mut parameters, &|port, column| inputs[port].lineages[column]);
        // A timer that fires checks the current TTL.
        parameters.ttl_ms_mut().map(Option::take);
        // These joins never retract a result. Their condition includes parts of `WHERE`.
        if let NodeKind::Join(join) = &mut parameters
            && matches!(join.mode, JoinMode::Lookup(_) | JoinMode::Temporal(_))
        {
            join.condition = None;
        }
        match &mut parameters {
            NodeKind::Exchange(Distribution::Hash(key)) => key.iter_mut().for_each(|it| *it = inputs[0].lineages[*it]),
            NodeKind::Join(join) => {
                let both = [inputs[0].lineages, inputs[1].lineages].concat();
                join.condition.iter_mut().for_each(|condition| condition.map_columns(&|column| both[column]));
            }
            _ => {}
        }
        let name = match kind {
            NodeKind::Unnest(_) => "the grouping sets, or the array of EXPLODE or UNNEST",
            NodeKind::Window(_) => "the window",
            NodeKind::TemporalFilter(_) => "the condition on the current time",
            NodeKind::LateFilter(_) => "the grace period",
            NodeKind::Union | NodeKind::Sort(_) | NodeKind::Collect => "the kind of query",
            NodeKind::Join(_) => "the join",
            NodeKind::Rank(_) => "the ranking",
            NodeKind::Over(_) | NodeKind::Analytic(_) => "a frame or function of OVER",
            _ => "the key",
        };
        facts.push((name, format!("{parameters:?}")));
        if matches!(kind, NodeKind::Join(_)) || inputs.len() == 1 {
            return inputs.iter().flat_map(|input| input.lineages).copied().collect();
        }
        let alternatives = |column: usize| inputs.iter().map(|input| input.lineages[column]).collect::<Vec<_>>();
        (0..inputs[0].lineages.len()).map(|column| self.number(format!("{:?}", alternatives(column)))).collect()
    }
}

fn aggregate_facts(aggregate: &Aggregate, input: Edge<'_>, widening: Widening) -> Vec<Fact> {
    let keys: Vec<_> =
        aggregate.keys.iter().map(|&key| (input.lineages[key], widening.key(&input.columns[key].1))).collect();
    let window = aggregate.window.as_ref();
    vec![
        ("the key", format!("{keys:?}")),
        ("the window", format!("{:?}", window.map(|it| (&it.window, input.lineages[it.time], it.grace_ms)))),
        ("EMIT", format!("{:?}", window.map(|it| it.emit))),
        (
            "the kind of the source",
            format!("{:?}", (aggregate.has_changing_input, aggregate.keeps_empty_groups && !keys.is_empty())),
        ),
        ("whether there is a RETENTION", format!("{:?}", window.map(|it| it.retention_ms.is_some()))),
    ]
}

fn sink_key(sink: &Sink, input: Edge<'_>, widening: Widening) -> String {
    let names: Vec<&String> = match &sink.key {
        SinkKey::Fields { fields, .. } => fields.iter().map(|field| &field.name).collect(),
        SinkKey::None | SinkKey::Raw(_) => Vec::new(),
    };
    let columns: Vec<_> =
        sink.key.columns().into_iter().map(|it| (input.lineages[it], widening.key(&input.columns[it].1))).collect();
    format!("{names:?} {columns:?}")
}
