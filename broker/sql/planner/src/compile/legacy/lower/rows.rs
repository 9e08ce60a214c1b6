//! Lowers the plans whose state consists of rows: `OVER`, joins, and the aggregation of a table.
//! These graphs exchange exactly the values that the linear stages store, which `UPGRADE` converts.

use leat_plan::graph::{
    Aggregate, Distribution, Graph, Join, JoinKind, JoinMode, LateFilter, Lookup, Node, NodeKind, Normalize, Over,
    Phase, SinkKey, StageKind, Temporal, Wait,
};
use leat_plan::{AggregateCall, Column, ColumnOrigin, Field, Plan, Source, StartPosition, TombstonePolicy};
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};

use super::{input, sink};
use crate::compile::chain::aggregate::{evaluate, evaluate_if, is_not_null, merge, or_null, watermark_filter};
use crate::compile::chain::{Chain, Input, NULL, TRUE, append, field};
use crate::optimize::expressions::{conjunction, deleted_unless};

pub(super) fn table_aggregate(plan: &Plan, aggregate: &leat_plan::Aggregate) -> Graph {
    let (record_key, deleted) = (plan.source.columns.len(), Expr::Column(plan.source.columns.len() + 1));
    let source = Source { tombstones: TombstonePolicy::Delete, ..plan.source.clone() };
    let columns = vec![metadata("record_key", Type::Bytes, ColumnOrigin::RawKey), tombstone()];
    let mut chain = Chain::scan(&Input { source, ..input(plan) }, columns, None);
    // A row that belongs to no group deletes its key.
    let mut row: Vec<Field> = (0..record_key + 2).map(|column| chain.column(column)).collect();
    for condition in chain.filters(plan, &aggregate.keys, plan.source.drops_null_keys) {
        row[record_key + 1].expr = deleted_unless(row[record_key + 1].expr.clone(), condition);
    }
    chain.calc(Vec::new(), row);

    let (mut fields, mut calls) = (aggregate.keys.clone(), aggregate.calls.clone());
    calls.iter_mut().for_each(|call| chain.move_arguments(call, &mut fields));
    fields.iter_mut().for_each(|field| field.expr = null_if(&deleted, &field.expr));
    let [key, deleted] = [record_key, record_key + 1].map(|column| append(&mut fields, chain.column(column)));
    chain.calc(Vec::new(), fields);
    chain.exchange(vec![key]);
    chain.pass(NodeKind::Normalize(Normalize { key: vec![key], deleted, ..Normalize::default() }));
    let partial = Aggregate {
        keys: (0..aggregate.keys.len()).collect(),
        calls,
        window: None,
        having: aggregate.having.clone(),
        has_changing_input: true,
        keeps_empty_groups: true,
        emits_empty_result: false,
        ttl_ms: None,
        is_batch: false,
        phase: Phase::Partial,
    };
    let (sink, fields) = sink(plan);
    Graph { reconciles_tables: true, ..merge(chain, partial, fields).write(sink) }
}

pub(super) fn over(plan: &Plan, over: &leat_plan::Over) -> Graph {
    let mut chain = Chain::scan(&input(plan), Vec::new(), None);
    let mut fields = chain.row_of(&over.keys, &over.projection);
    let (time, grace_ms, mut frames, mut lags) =
        (fields.len() - 1, over.grace_ms, over.frames.clone(), over.lags.clone());
    frames.iter_mut().flat_map(|frame| &mut frame.calls).for_each(|call| chain.move_arguments(call, &mut fields));
    for lag in &mut lags {
        lag.argument = Expr::Column(append_argument(&mut fields, TRUE, chain.value(&lag.argument)));
    }
    chain.select_rows(plan, chain.filters(plan, &over.keys, plan.source.drops_null_keys), fields);
    chain.pass(NodeKind::LateFilter(LateFilter { time, grace_ms, clears_time: false }));
    let (keys, mut columns) = (Vec::from_iter(0..over.keys.len()), chain.columns().to_vec());
    chain.exchange(keys.clone());

    let first_result = columns.len();
    let types = frames.iter().flat_map(|frame| &frame.calls).map(|call| call.result_type.clone());
    columns.extend(types.chain(lags.iter().map(|_| Type::Null)).map(|data_type| ("result".to_owned(), data_type)));
    chain.row = (0..time).chain(first_result..columns.len()).map(Expr::Column).collect();
    chain.push(
        NodeKind::Over(Box::new(Over {
            keys,
            time,
            micros_time: None,
            grace_ms,
            frames,
            lags,
            session_gap_ms: None,
            ttl_ms: None,
        })),
        columns,
    );
    chain.write_rows(plan, over.qualify.as_ref(), false)
}

pub(super) fn join(plan: &Plan, join: &leat_plan::Join) -> Graph {
    let parts = [("record_key", ColumnOrigin::RawKey), ("record_value", ColumnOrigin::RawValue)].into_iter();
    let parts = parts.filter(|_| join.has_late_output()).map(|(name, origin)| metadata(name, Type::Bytes, origin));
    let mut chain = Chain::scan(&input(plan), parts.collect(), None);
    let mut fields = chain.row_of(&join.stream_keys, &join.stream_projection);
    let (time, first_part) = (fields.len() - 1, plan.source.columns.len());
    let record = (join.has_late_output())
        .then(|| [first_part, first_part + 1].map(|part| append_argument(&mut fields, TRUE, chain.column(part))));
    chain.select_rows(plan, chain.filters(plan, &join.stream_keys, !join.is_left_join), fields);

    let (graph, keys) = (&mut chain.graph, Vec::from_iter(0..join.stream_keys.len()));
    let scan = graph.nodes.len();
    graph.stages.extend([StageKind::Source(scan), StageKind::Keyed]);
    for node in table(join).graph.nodes {
        graph.push(Node { inputs: node.inputs.iter().map(|input| scan + input).collect(), stage: 1, ..node });
    }
    let inputs = [scan - 1, graph.nodes.len() - 1].map(|input| {
        let (kind, columns) =
            (NodeKind::Exchange(Distribution::Hash(keys.clone())), graph.nodes[input].columns.clone());
        graph.push(Node { kind, inputs: vec![input], columns, stage: 2 })
    });
    let [left, right] = inputs.map(|input| graph.nodes[input].columns.clone());
    let (times, deleted) = ([time, right.len() - 2], Some(right.len() - 1));
    let wait = join.grace_ms.map(|timeout_ms| Wait { time, timeout_ms, record });
    chain.row = (0..time).chain(left.len() + keys.len()..left.len() + times[1]).map(Expr::Column).collect();
    let kind = NodeKind::Join(Box::new(Join {
        kind: if join.is_left_join { JoinKind::Left } else { JoinKind::Inner },
        nulls_match: vec![false; keys.len()],
        keys: [keys.clone(), keys],
        condition: None,
        mode: join.version_retention_ms.map_or(JoinMode::Lookup(Lookup { deleted, wait }), |retention_ms| {
            JoinMode::Temporal(Temporal {
                times,
                micros_times: [None; 2],
                deleted,
                waits_for_table: false,
                wait,
                retention_ms,
            })
        }),
        right_name: join.table.name.clone(),
    }));
    graph.push(Node { kind, inputs: inputs.into(), columns: [left, right].concat(), stage: 2 });
    chain.write_rows(plan, join.filter.as_ref(), true)
}

/// The upserts of a join's table. Their time is the record's timestamp, which nothing checks.
fn table(join: &leat_plan::Join) -> Chain {
    let source = Source {
        event_time: None,
        max_future_ms: None,
        min_event_time_ms: None,
        final_results_only: false,
        uses_log_append_time: false,
        tombstones: TombstonePolicy::Delete,
        start: StartPosition::Earliest,
        ..join.table.clone()
    };
    let mut chain = Chain::scan(&Input { source, explode: Vec::new(), filter: None }, vec![tombstone()], None);
    let deleted = chain.column(join.table.columns.len());
    let keys = join.table_keys.iter().map(|key| chain.value(key));
    let values = join.table_projection.iter().map(|it| Field { expr: null_if(&deleted.expr, it), ..chain.value(it) });
    let fields = keys.chain(values).chain([chain.column(chain.time), deleted.clone()]).collect();
    chain.calc(Vec::new(), fields);
    chain
}

fn metadata(name: &str, data_type: Type, origin: ColumnOrigin) -> Column {
    Column { name: name.to_owned(), data_type, origin }
}

fn tombstone() -> Column {
    metadata("deleted", Type::Boolean, ColumnOrigin::IsTombstone)
}

fn null_if(condition: &Expr, value: &Expr) -> Expr {
    Expr::Case(vec![(condition.clone(), NULL)], value.clone().into())
}

/// Appends whether a row passes a filter, and its argument. Returns the argument's column.
fn append_argument(fields: &mut Vec<Field>, passes: Expr, argument: Field) -> usize {
    fields.push(field("passes", Type::Boolean, passes));
    append(fields, argument)
}

impl Chain {
    /// A field for an expression over the plan's row. A linear plan has only the types of columns.
    fn value(&self, expr: &Expr) -> Field {
        match self.expr(expr) {
            Expr::Column(column) => self.column(column),
            expr => field("value", Type::Null, expr),
        }
    }

    fn row_of(&self, keys: &[Field], projection: &[Expr]) -> Vec<Field> {
        let (keys, values) = (keys.iter().map(|key| self.field(key)), projection.iter().map(|expr| self.value(expr)));
        keys.chain(values).chain([self.column(self.time)]).collect()
    }

    fn filters(&self, plan: &Plan, keys: &[Field], drops_null_keys: bool) -> Vec<Expr> {
        let has_keys = keys.iter().filter(|_| drops_null_keys).map(|key| is_not_null(&key.expr));
        plan.filter.iter().cloned().chain(has_keys).map(|filter| self.expr(&filter)).collect()
    }

    /// Computes a call's filter and argument in `fields`, and makes the call read them there.
    fn move_arguments(&self, call: &mut AggregateCall, fields: &mut Vec<Field>) {
        let (mut passes, mut argument) = (TRUE, call.argument.as_ref().map_or(TRUE, |argument| self.expr(argument)));
        if let Some(filter) = &call.filter {
            passes = Expr::Case(vec![(self.expr(filter), TRUE)], Expr::Literal(Value::Bool(false)).into());
            argument = Expr::Case(vec![(self.expr(filter), argument)], NULL.into());
        }
        let data_type = if call.argument.is_some() { call.argument_type.clone() } else { Type::Boolean };
        let column = append_argument(fields, passes, field("argument", data_type, argument));
        call.filter = call.filter.as_ref().map(|_| Expr::Column(column - 1));
        call.argument = call.argument.as_ref().map(|_| Expr::Column(column));
    }

    /// Like [`Chain::calc`]. A row that it rejects does not advance the watermark.
    fn select_rows(&mut self, plan: &Plan, filters: Vec<Expr>, fields: Vec<Field>) {
        if let [Node { kind: NodeKind::Scan(scan), .. }, ..] = &mut self.graph.nodes[..] {
            let values = conjunction(fields.iter().filter_map(|field| evaluate(&field.expr)).collect());
            let succeeds = filters.iter().rfold(values, |then, filter| evaluate_if(Some(filter), then));
            scan.watermark_filter = watermark_filter(&input(plan), succeeds);
        }
        self.calc(filters, fields);
    }

    /// Appends a node that has the columns of its input.
    fn pass(&mut self, kind: NodeKind) {
        self.push(kind, self.columns().to_vec());
    }

    fn exchange(&mut self, key: Vec<usize>) {
        self.graph.stages.push(StageKind::Keyed);
        self.pass(NodeKind::Exchange(Distribution::Hash(key)));
    }

    /// Writes each row that meets a condition. There is no record to reject, so a failure gives null.
    fn write_rows(mut self, plan: &Plan, condition: Option<&Expr>, omits_null_key: bool) -> Graph {
        let (mut sink, fields) = sink(plan);
        let mut fields: Vec<Field> = fields.iter().map(|field| or_null(self.field(field))).collect();
        let key = &fields[..plan.body.fields().0.len()];
        match (conjunction(key.iter().map(|it| Expr::IsNull(it.expr.clone().into())).collect()), &mut sink.key) {
            (None, key) => *key = SinkKey::None,
            (Some(is_null), SinkKey::Fields { unless_null, .. }) if omits_null_key => {
                *unless_null = Some(append(&mut fields, field("has_key", Type::Boolean, null_if(&is_null, &TRUE))));
            }
            _ => {}
        }
        let filters = Vec::from_iter(condition.map(|condition| Expr::OrNull(self.expr(condition).into())));
        self.calc(filters, fields);
        self.write(sink)
    }
}
