//! Describes a physical graph for `EXPLAIN`.

use leat_plan::graph::{
    Aggregate, Distribution, Graph, Join, JoinMode, Node, NodeKind, Over, Phase, Rank, RankMode, Scan, Sink, SinkKey,
    StageKind,
};
use leat_plan::{AggregateCall, Function};
use leat_values::expr::Expr;
use leat_values::value::Type;

/// The step and description of each row of `EXPLAIN`: each stage, followed by its operators. An
/// operator has the number by which others, and `name$operators`, refer to it.
pub fn explain(graph: &Graph) -> Vec<(String, String)> {
    let (changing, mut rows) = (graph.changing(), Vec::new());
    for (stage, kind) in graph.stages.iter().enumerate() {
        let partitions = match kind {
            StageKind::Source(_) => "on each partition of its source",
            StageKind::Keyed => "on as many partitions as the output has",
            StageKind::Singleton => "on one partition",
        };
        rows.push(("stage".to_owned(), format!("{}, {partitions}", graph.stage_name(stage))));
        for (id, node) in graph.nodes.iter().enumerate().filter(|(_, node)| node.stage == stage) {
            let inputs = list(node.inputs.iter().map(|input| format!("#{input}")));
            let inputs = if inputs.is_empty() { inputs } else { format!(" of {inputs}") };
            let changes = if changing[id] && !node.columns.is_empty() { "; with retractions" } else { "" };
            let range = describe_range(&graph.scan_range(id));
            let ttl = node.kind.ttl_ms().map_or_else(String::new, |ms| format!("; keeps a key for {ms} ms"));
            rows.push((
                operator_name(&node.kind).to_owned(),
                format!("#{id}{inputs}: {}{range}{ttl}{changes}", describe(graph, node)),
            ));
        }
    }
    rows
}

/// The name of an operator in `EXPLAIN` and in counts.
pub fn operator_name(kind: &NodeKind) -> &'static str {
    match kind {
        NodeKind::Scan(_) => "read",
        NodeKind::Values(_) => "values",
        NodeKind::Calc(calc) if calc.filters.is_empty() => "project",
        NodeKind::Calc(_) => "filter",
        NodeKind::Unnest(_) => "unnest",
        NodeKind::Window(_) => "window",
        NodeKind::Union => "union",
        NodeKind::TemporalFilter(_) => "clock",
        NodeKind::LateFilter(_) => "late",
        NodeKind::Exchange(_) => "shuffle",
        NodeKind::Changelog(_) => "changelog",
        NodeKind::Normalize(_) => "normalize",
        NodeKind::Materialize { .. } => "materialize",
        NodeKind::Aggregate(aggregate) if aggregate.phase == Phase::Final => "merge",
        NodeKind::Aggregate(_) => "group",
        NodeKind::Join(_) => "join",
        NodeKind::Rank(_) => "rank",
        NodeKind::Analytic(_) | NodeKind::Over(_) => "over",
        NodeKind::MatchRecognize(_) => "match",
        NodeKind::Sort(_) => "sort",
        NodeKind::Recursion(_) => "recursion",
        NodeKind::Sleep { .. } => "sleep",
        NodeKind::Sink(_) => "write",
        NodeKind::Collect => "return",
    }
}

pub(super) fn list(items: impl IntoIterator<Item = String>) -> String {
    items.into_iter().collect::<Vec<_>>().join(", ")
}

/// The column names of a node's inputs, one after the other.
pub(super) struct Names(pub(super) Vec<String>);

impl Names {
    pub(super) fn of(&self, columns: &[usize]) -> String {
        if columns.is_empty() { "nothing".to_owned() } else { list(columns.iter().map(|&it| self.0[it].clone())) }
    }

    pub(super) fn calls<'a>(&self, calls: impl IntoIterator<Item = &'a AggregateCall>) -> String {
        list(calls.into_iter().map(|call| {
            let argument = call.argument.as_ref().map_or("*".to_owned(), |argument| argument.display(&self.0));
            let filter = call.filter.as_ref().map(|filter| format!(" FILTER (WHERE {})", filter.display(&self.0)));
            format!("{}{}", describe_call(call.function, &argument), filter.unwrap_or_default())
        }))
    }
}

fn describe_call(function: Function, argument: &str) -> String {
    let (name, is_distinct, constant) = match function {
        Function::Statistic { statistic, is_distinct } => (format!("{statistic:?}"), is_distinct, None),
        Function::Percentile(it) => {
            let name = if it.is_continuous { "PercentileCont" } else { "PercentileDisc" };
            (name.to_owned(), it.is_distinct, Some(format!(", {:.3}", it.fraction)))
        }
        Function::Mode { .. } => ("Mode".to_owned(), false, None),
        Function::SortedList { is_distinct, .. } => ("SortedList".to_owned(), is_distinct, None),
        _ => (format!("{function:?}"), false, None),
    };
    format!("{name}({}{argument}{})", if is_distinct { "DISTINCT " } else { "" }, constant.unwrap_or_default())
}

fn describe(graph: &Graph, node: &Node) -> String {
    let columns = node.inputs.iter().flat_map(|&input| &graph.nodes[input].columns);
    let columns: Vec<(String, Type)> = columns.cloned().collect();
    let names = Names(columns.iter().map(|(name, _)| name.clone()).collect());
    match &node.kind {
        NodeKind::Scan(scan) => describe_scan(scan, graph.is_batch),
        NodeKind::Calc(calc) => {
            let display = |expr: &Expr| expr.display_typed(&columns);
            let column = |(expr, (name, _)): (&Expr, &(String, Type))| match display(expr) {
                text if text == *name => text,
                text => format!("{text} AS {name}"),
            };
            let (filters, columns) = (calc.filters.iter().map(display), calc.projection.iter().zip(&node.columns));
            let filters = filters.collect::<Vec<_>>().join(" AND ");
            let filters = if filters.is_empty() { filters } else { format!("WHERE {filters}; ") };
            format!("{filters}columns {}", list(columns.map(column)))
        }
        NodeKind::Unnest(unnest) => format!("the elements of {}", names.of(&unnest.arrays)),
        NodeKind::Window(window) => format!("{:?} by {}", window.window, names.0[window.time]),
        NodeKind::Values(values) => format!("constant rows: {}", values.row_count()),
        NodeKind::Union => "all rows".to_owned(),
        NodeKind::Recursion(_) => "repeats the recursive term until it adds no row".to_owned(),
        NodeKind::Sleep { .. } => "delays each row".to_owned(),
        NodeKind::TemporalFilter(it) => {
            format!("keeps rows while their {} meets the condition on NOW()", names.of(&it.columns))
        }
        NodeKind::LateFilter(_) if graph.is_batch => "no row is late in a batch query".to_owned(),
        NodeKind::LateFilter(it) => {
            let verb = if it.clears_time { "marks" } else { "drops" };
            format!("{verb} rows that are late by {}, grace {} ms", names.0[it.time], it.grace_ms)
        }
        NodeKind::Exchange(Distribution::Forward) => "all rows, by their partition".to_owned(),
        NodeKind::Exchange(Distribution::Hash(columns)) => format!("by {}", names.of(columns)),
        NodeKind::Changelog(it) => format!("the events in the order of the database, by {}", names.of(&it.key)),
        NodeKind::Normalize(normalize) => format!("the latest row by {}", names.of(&normalize.key)),
        NodeKind::Materialize { key } => format!("one row by {}", names.of(key)),
        NodeKind::Aggregate(aggregate) => describe_aggregate(aggregate, node, &names),
        NodeKind::Join(join) => describe_join(join, graph.nodes[node.inputs[0]].columns.len(), &names, graph.is_batch),
        NodeKind::Rank(rank) => describe_rank(rank, &names, graph.is_batch),
        NodeKind::Over(over) if let Some(gap_ms) = over.session_gap_ms => {
            format!("sessions by {} with a gap of {gap_ms} ms", names.of(&over.keys))
        }
        NodeKind::Over(over) => describe_over(over, &names),
        NodeKind::Analytic(it) => {
            let order = names.of(&it.order.iter().map(|key| key.column).collect::<Vec<_>>());
            let calls = list(node.columns[columns.len()..].iter().map(|(name, _)| name.to_uppercase()));
            let rows = if it.reach.is_some() { "changing rows" } else { "whole partitions" };
            format!("{rows} by {}, in the order of {order}: {calls}", names.of(&it.partition))
        }
        NodeKind::MatchRecognize(plan) => super::explain_pattern::describe(plan, names, &node.columns),
        NodeKind::Sort(order) => {
            format!("the final rows by {}", names.of(&order.iter().map(|key| key.column).collect::<Vec<_>>()))
        }
        NodeKind::Sink(sink) => describe_sink(sink, &names),
        NodeKind::Collect => "to the client".to_owned(),
    }
}

/// The bounds by which a scan skips records.
fn describe_range(range: &leat_plan::graph::ScanRange) -> String {
    let bounds = [
        ("partitions from", *range.partitions.start()),
        ("partitions to", *range.partitions.end()),
        ("offsets from", *range.offsets.start()),
        ("offsets to", *range.offsets.end()),
        ("timestamps from", *range.timestamps.start()),
    ];
    let bounds = bounds.into_iter().filter(|(_, bound)| ![i64::MIN, i64::MAX].contains(bound));
    let bounds = list(bounds.map(|(name, bound)| format!("{name} {bound}")));
    if bounds.is_empty() { bounds } else { format!("; only {bounds}") }
}

fn describe_scan(Scan { source, .. }: &Scan, is_batch: bool) -> String {
    let columns = source.columns.iter().map(|column| match &column.data_type {
        Type::Struct(fields) => format!("{} ({})", column.name, list(fields.iter().map(|(name, _)| name.clone()))),
        _ => column.name.clone(),
    });
    let time = if source.event_time.is_some() { "a column" } else { "the record's timestamp" };
    let watermark = match source.watermark_from_writer {
        _ if is_batch => "batch".to_owned(),
        true => "watermark of the pipeline that writes it".to_owned(),
        false => format!("disorder {} ms", source.out_of_orderness_ms),
    };
    let finals = if source.final_results_only { "; only the last result of each window is a row" } else { "" };
    format!(
        "topic {}, from {:?}, columns {}; time: {time}, {watermark}{finals}",
        source.topic,
        source.start,
        list(columns)
    )
}

fn describe_aggregate(aggregate: &Aggregate, node: &Node, names: &Names) -> String {
    let (keys, window) = (names.of(&aggregate.keys), aggregate.window.as_ref());
    if aggregate.phase != Phase::Final {
        let window = window.map(|it| format!(" and {:?} of {}, grace {} ms", it.window, names.0[it.time], it.grace_ms));
        let calls = names.calls(&aggregate.calls);
        return format!("by {keys}{}, pre-aggregated per partition: {calls}", window.unwrap_or_default());
    }
    let group_row: Vec<String> = node.columns.iter().map(|(name, _)| name.clone()).collect();
    let having = aggregate.having.as_ref().map(|having| format!("; HAVING {}", having.display(&group_row)));
    let emit = window.map(|window| format!("; emits {:?}", window.emit));
    format!("partials by {keys}{}{}", having.unwrap_or_default(), emit.unwrap_or_default())
}

fn describe_join(join: &Join, left_arity: usize, Names(names): &Names, is_batch: bool) -> String {
    let right = |column: usize| &names[left_arity + column];
    let qualify = |(column, name): (usize, &String)| match column < left_arity {
        true if names[left_arity..].contains(name) => format!("left.{name}"),
        false if names[..left_arity].contains(name) => format!("right.{name}"),
        _ => name.clone(),
    };
    let qualified: Vec<String> = names.iter().enumerate().map(qualify).collect();
    let keys = join.keys[0].iter().zip(&join.keys[1]);
    let keys = keys.map(|(&a, &b)| format!("{} = {}", qualified[a], qualified[left_arity + b]));
    let conditions: Vec<String> = keys.chain(join.condition.iter().map(|it| it.display(&qualified))).collect();
    let mode = match &join.mode {
        JoinMode::Regular(_) if is_batch => "keeps the smaller input until the query ends".to_owned(),
        JoinMode::Regular(expiry) => {
            let [left, right] = expiry.0.map(|ms| ms.map_or("forever".to_owned(), |ms| format!("for {ms} ms")));
            format!("keeps left rows {left} and right rows {right}")
        }
        JoinMode::Interval(it) => {
            let (left, right) = (&names[it.times[0]], right(it.times[1]));
            format!("interval: right {right} is {} to {} ms after left {left}", it.lower_ms, it.upper_ms)
        }
        JoinMode::Lookup(lookup) => {
            let wait = lookup.wait.map(|wait| format!(", waiting up to {} ms for one", wait.timeout_ms));
            format!("lookup: with the newest row of the table{}", wait.unwrap_or_default())
        }
        JoinMode::Temporal(it) => {
            format!(
                "temporal: with the table's version at {}; older rows are kept {} ms",
                names[it.times[0]], it.retention_ms
            )
        }
    };
    let conditions = if conditions.is_empty() { "TRUE".to_owned() } else { conditions.join(" AND ") };
    format!("{} ON {conditions}; {mode}", format!("{:?}", join.kind).to_uppercase())
}

fn describe_rank(rank: &Rank, names: &Names, is_batch: bool) -> String {
    let order =
        rank.order.iter().map(|key| format!("{}{}", names.0[key.column], if key.is_descending { " DESC" } else { "" }));
    let order = list(order.chain([format!("{:?} arrival", rank.ties).to_lowercase()]));
    let when =
        if !is_batch && matches!(rank.mode, RankMode::AtWatermark { .. }) { "; when the window closes" } else { "" };
    let limit = if rank.limit == u64::MAX { String::new() } else { format!(" <= {}", rank.limit) };
    format!("{:?}{limit} by {}, in the order of {order}{when}", rank.function, names.of(&rank.partition))
}

fn describe_over(over: &Over, names: &Names) -> String {
    let frames = over.frames.iter().map(|it| format!("{:?} before each row: {}", it.bound, names.calls(&it.calls)));
    let lags = over.lags.iter().map(|lag| format!("LAG({}, {})", lag.argument.display(&names.0), lag.offset));
    format!("by {}, in the order of {}; {}", names.of(&over.keys), names.0[over.time], list(frames.chain(lags)))
}

fn describe_sink(sink: &Sink, names: &Names) -> String {
    let key = match &sink.key {
        SinkKey::None => "no key".to_owned(),
        SinkKey::Raw(_) => "the record's key".to_owned(),
        SinkKey::Fields { .. } => format!("key {}", names.of(&sink.key.columns())),
    };
    format!("topic {}{}, {key}", sink.output.topic, if sink.output.is_table { ", compacted" } else { "" })
}
