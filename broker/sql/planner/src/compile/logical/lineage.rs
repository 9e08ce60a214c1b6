//! Follows logical types through a plan. A value keeps its type as long as it is only moved, compared or
//! chosen, and a local timestamp also if it is shifted or rounded. Other results have a plain type.

use leat_plan::graph::{Graph, Measure, Node, NodeId, NodeKind, Reference, WindowFunction};
use leat_plan::{AggregateCall, Field, Function, Source};
use leat_values::expr::function::{Returns, TIME_COUNT};
use leat_values::expr::{CallContext, CastRules, Expr, LambdaOp, Operator};
use leat_values::logical::LogicalType;
use leat_values::postgres::PgType;
use leat_values::value::{Type, Value};

use super::Hint;
use crate::compile::catalog::Definition;
use crate::compile::coercion::{Coercion, Conversion, counted_time};
use crate::compile::scope::TypedExpr;
use crate::optimize::expressions::passed_columns;

/// The functions whose result consists of values of their first argument.
const SELECTING_FUNCTIONS: &str = "CANONICAL CHECK_SIZE NULLIF MATCH_FLOAT ARRAY_DISTINCT ARRAY_EXCEPT ARRAY_INTERSECT \
                                   ARRAY_REMOVE ARRAY_REVERSE ARRAY_SLICE ARRAY_SORT SLICE [:]";

/// Those whose result consists of values of any argument.
const MERGING_FUNCTIONS: &str = "GREATEST LEAST ARRAY_CONCAT ARRAY_CAT ARRAY_UNION MAP_UNION";

/// The hints for the columns of a row.
#[derive(Debug, Clone, Default)]
pub(in crate::compile) struct Lineage(pub(in crate::compile) Vec<Hint>);

impl Lineage {
    /// For the columns of a stream or table.
    pub(in crate::compile) fn of_definition(definition: &Definition) -> Lineage {
        Lineage(definition.columns.iter().map(Hint::of_column).collect())
    }

    /// For the group rows of an aggregation directly over a source.
    pub(in crate::compile) fn of_aggregate(
        source: &Source,
        aggregate: &leat_plan::Aggregate,
        definition: &Definition,
    ) -> Lineage {
        let row = Lineage::of_source(source, &[definition]);
        Lineage(row.group(aggregate.keys.iter().map(|key| row.expr(&key.expr)), &aggregate.calls))
    }

    /// For the output of a node of a logical graph.
    pub(in crate::compile) fn of_node(graph: &Graph, node: NodeId, sources: &[&Definition]) -> Lineage {
        let (mut known, mut pending) = (vec![None::<Lineage>; graph.nodes.len()], vec![node]);
        while let Some(&id) = pending.last() {
            let inputs = &graph.nodes[id].inputs;
            if let Some(&input) = inputs.iter().find(|&&input| known[input].is_none()) {
                pending.push(input);
                continue;
            }
            let inputs: Vec<&Lineage> = inputs.iter().filter_map(|&input| known[input].as_ref()).collect();
            let mut hints = output_hints(&graph.nodes[id], &inputs, sources);
            hints.resize(graph.nodes[id].columns.len(), Hint::Plain);
            known[id] = Some(Lineage(hints));
            pending.pop();
        }
        known.swap_remove(node).unwrap_or_default()
    }

    /// The logical type of a field over the row.
    pub(in crate::compile) fn type_of(&self, field: &Field) -> LogicalType {
        self.expr(&field.expr).refine(&field.data_type).for_column()
    }

    pub(in crate::compile) fn of_source(source: &Source, definitions: &[&Definition]) -> Lineage {
        let definition = definitions.iter().find(|it| it.name == source.name);
        let declared = definition.into_iter().flat_map(|it| &it.columns);
        let is_hint =
            |it: &LogicalType| !it.is_plain() || it.contains(&|part| matches!(part, LogicalType::Decimal(..)));
        let known: Vec<_> = declared
            .filter(|it| it.pg_type.is_some() || is_hint(&it.logical_type) || !it.coercions.is_empty())
            .collect();
        let hints = source.columns.iter().map(|column| {
            known
                .iter()
                .find(|it| it.origin == column.origin && it.name == column.name)
                .map_or(Hint::Plain, |it| Hint::of_column(it))
        });
        Lineage(hints.collect())
    }

    fn column(&self, column: usize) -> Hint {
        self.0.get(column).cloned().unwrap_or(Hint::Plain)
    }

    pub(in crate::compile) fn expr(&self, expr: &Expr) -> Hint {
        match expr {
            Expr::Column(column) => self.column(*column),
            Expr::Literal(Value::Null) => Hint::Null,
            _ if let Some(marker) = crate::compile::system::Marker::of(expr) => {
                Hint::from(&marker.result_type().exactly(None))
            }
            Expr::Literal(value) if value.as_decimal().is_some_and(|it| it.scale() > 0) => Hint::Decimal,
            Expr::Negate(_, operand) => Hint::computed(&[self.expr(operand)]),
            Expr::Arithmetic(op, _, left, right) => arithmetic(*op, self.expr(left), self.expr(right)),
            Expr::Cast { operand, from, to, casts, .. } => match to {
                // A written cast ends with a step that leaves the precision as it is.
                _ if from != to && from.is_timestamp() && to.is_timestamp() => self.expr(operand).own().clone(),
                Type::TimeMicros if from.is_timestamp() => self.time_of_day(operand, to),
                // Coercions have these rules.
                Type::Decimal(..) if from != to && *casts == CastRules::V1 => Hint::computed(&[self.expr(operand)]),
                Type::Double if *casts == CastRules::V1 => {
                    let operand = self.expr(operand);
                    let text =
                        operand.coercion().filter(|it| it.conversion == Conversion::Original).map(Coercion::weakened);
                    Hint::Plain.with(time_count(&operand).cloned().or(text))
                }
                Type::Decimal(..) => Hint::Decimal,
                _ => Hint::Plain,
            },
            Expr::OrNull(operand) => self.expr(operand),
            Expr::Case(branches, otherwise) => self.any_of(branches.iter().map(|it| &it.1).chain([&**otherwise])),
            Expr::Coalesce(values) => self.any_of(values).without_original_text(),
            Expr::Field(operand, index) => match self.expr(operand) {
                // The sum of an average that is computed from a sum and a count.
                pair if *index == 0 && time_count(&pair).is_some() => Hint::Plain.with(pair.coercion().cloned()),
                record => record.field(*index),
            },
            Expr::Element(operand, _) | Expr::Entry(operand, _) => self.expr(operand).element(),
            Expr::Array(values) => self.any_of(values).array(),
            Expr::Map(entries) => Hint::Map(Hint::Plain.into(), self.any_of(entries.iter().skip(1).step_by(2)).into()),
            Expr::Struct(values) => Hint::Struct(values.iter().map(|value| self.expr(value)).collect()),
            Expr::Lambda(lambda) => match &lambda.op {
                LambdaOp::Filter(_) => self.expr(&lambda.collection).own().clone(),
                LambdaOp::Transform(body) => Lineage(vec![self.expr(&lambda.collection).element()]).expr(body).array(),
                _ => Hint::Plain,
            },
            Expr::Call(function, arguments, context) => match context.as_deref() {
                Some(CallContext::Logical(logical_type)) if function.result != Returns::Text => logical_type.into(),
                _ if **function == TIME_COUNT => Hint::Plain.with(counted_time(arguments)),
                _ => self.call(function, arguments).without_original_text(),
            },
            _ => Hint::Plain,
        }
    }

    /// For a shifted time that wraps around at midnight.
    fn time_of_day(&self, sum: &Expr, time: &Type) -> Hint {
        Hint::Plain.with(self.expr(sum).coercion().filter(|it| it.counts(time)).cloned())
    }

    fn any_of<'a>(&self, values: impl IntoIterator<Item = &'a Expr>) -> Hint {
        values.into_iter().map(|value| self.expr(value)).fold(Hint::Null, Hint::merge)
    }

    fn call(&self, function: &leat_values::expr::Function, arguments: &[Expr]) -> Hint {
        let is_among = |names: &str| names.split(' ').any(|name| name == function.name());
        if is_among(MERGING_FUNCTIONS) {
            return self.any_of(arguments);
        }
        if let ("ARRAY_APPEND" | "ARRAY_REPLACE", [all, .., added]) | ("ARRAY_PREPEND", [added, all]) =
            (function.name(), arguments)
        {
            return Hint::merge(self.expr(all), self.expr(added).array());
        }
        match (function.name(), arguments) {
            ("TIME_OF_DAY" | "TIMEADD" | "TIMESUB", [.., time]) => return self.time_of_day(time, &Type::Time),
            ("WITH_MICROS", [_, time])
                if let hint @ Hint::Coercible(..) = self.time_of_day(time, &Type::TimeMicros) =>
            {
                return hint;
            }
            _ => {}
        }
        if let Some(index) = adjusted_argument(function.name()).filter(|_| arguments.len() > 1) {
            return arguments
                .get(index)
                .map(|time| self.expr(time).own().clone())
                .filter(Hint::is_local)
                .unwrap_or(Hint::Plain);
        }
        match (&function.result, arguments.first().map_or(Hint::Plain, |first| self.expr(first))) {
            (_, first) if is_among(SELECTING_FUNCTIONS) => first,
            (Returns::Element, Hint::Array(item)) if is_among("ARRAY_MIN ARRAY_MAX ELEMENT []") => *item,
            (Returns::MapKeys, Hint::Map(item, _)) | (Returns::MapValues, Hint::Map(_, item)) => Hint::Array(item),
            (Returns::Entries(..), Hint::Map(key, value)) => Hint::Struct(vec![*key, *value]).array(),
            (_, first) => {
                Hint::computed(&Vec::from_iter(arguments.iter().skip(1).map(|it| self.expr(it)).chain([first])))
            }
        }
    }

    /// For the groups of these rows.
    pub(in crate::compile) fn of_groups(&self, keys: &[TypedExpr], calls: &[AggregateCall]) -> Lineage {
        Lineage(self.group(keys.iter().map(|key| self.expr(&key.expr)), calls))
    }

    /// For the references to a match of these rows, which are ordered by the column `time`.
    pub(in crate::compile) fn of_measures<'a>(
        &self,
        measures: impl Iterator<Item = &'a Measure>,
        time: Option<usize>,
    ) -> Lineage {
        let hints = measures.map(|measure| match &measure.reference {
            Reference::Column(_, column) => self.column(*column),
            Reference::Aggregate(_, call) => self.aggregate(call),
            Reference::Time => time.map_or(Hint::Plain, |time| self.column(time)),
            _ => Hint::Plain,
        });
        Lineage(hints.collect())
    }

    /// The group row: the keys, the window's bounds, and the results of the calls.
    fn group(&self, keys: impl Iterator<Item = Hint>, calls: &[AggregateCall]) -> Vec<Hint> {
        keys.chain([Hint::Plain, Hint::Plain]).chain(calls.iter().map(|call| self.aggregate(call))).collect()
    }

    fn aggregate(&self, call: &AggregateCall) -> Hint {
        call.argument.as_ref().map_or(Hint::Plain, |argument| aggregated(call.function, self.expr(argument)))
    }
}

/// The coercion of a number that counts time.
fn time_count(hint: &Hint) -> Option<&Coercion> {
    hint.coercion().filter(|it| matches!(it.conversion, Conversion::Time(_)))
}

fn arithmetic(op: Operator, left: Hint, right: Hint) -> Hint {
    let is_additive = matches!(op, Operator::Add | Operator::Subtract);
    // The compiler puts a timestamp before the interval that is added to it.
    match left.coercion().map(|it| &it.conversion) {
        Some(Conversion::Count(_)) if is_additive => return left,
        _ if is_additive && left.is_local() => return left.own().clone(),
        _ => {}
    }
    let keeps_unit = match [&left, &right].map(|it| time_count(it).map(|it| &it.conversion)) {
        [Some(left), Some(right)] => is_additive && left == right,
        [Some(_), None] => matches!(op, Operator::Multiply | Operator::Divide),
        [None, right] => right.is_none() || op == Operator::Multiply,
    };
    let result = Hint::computed(&[left, right]);
    if keeps_unit { result } else { result.own().clone() }
}

/// The hints for the leading columns of a node.
fn output_hints(node: &Node, inputs: &[&Lineage], sources: &[&Definition]) -> Vec<Hint> {
    if let NodeKind::Scan(scan) = &node.kind {
        return Lineage::of_source(&scan.source, sources).0;
    }
    let Some(&input) = inputs.first() else {
        return node.columns.iter().map(|it| Hint::from(&LogicalType::from(&it.1))).collect();
    };
    let passed = input.0.iter().cloned();
    match &node.kind {
        NodeKind::Calc(calc) => calc.projection.iter().map(|expr| input.expr(expr)).collect(),
        NodeKind::Unnest(unnest) => passed.chain(unnest.arrays.iter().map(|&it| input.column(it).element())).collect(),
        NodeKind::Union | NodeKind::Exchange(_) | NodeKind::Recursion(_) => {
            let merged = |column| inputs.iter().map(|input| input.column(column)).fold(Hint::Null, Hint::merge);
            (0..node.columns.len()).map(merged).collect()
        }
        NodeKind::Aggregate(it) => input.group(it.keys.iter().map(|&key| input.column(key)), &it.calls),
        NodeKind::Join(_) => inputs.iter().flat_map(|input| input.0.iter().cloned()).collect(),
        NodeKind::Over(over) => {
            let calls = over.frames.iter().flat_map(|frame| &frame.calls).map(|call| input.aggregate(call));
            let lags = over.lags.iter().map(|lag| {
                let value = input.expr(&lag.argument);
                if lag.default.is_null() {
                    value
                } else if value.is_local() {
                    value.own().clone()
                } else {
                    Hint::Plain
                }
            });
            passed.chain(calls).chain(lags).collect()
        }
        NodeKind::MatchRecognize(plan) => {
            let passed = passed_columns(plan, input.0.len()).into_iter().map(|column| input.column(column));
            passed.chain(input.of_measures(plan.measures.iter(), plan.micros_time.or(plan.time)).0).collect()
        }
        NodeKind::Analytic(analytic) => {
            let calls = analytic.calls.iter().map(|call| {
                let argument = |index: usize| call.arguments.get(index).map_or(Hint::Null, |&it| input.column(it));
                match &call.function {
                    WindowFunction::Lag | WindowFunction::Lead => Hint::merge(argument(0), argument(2)),
                    WindowFunction::NthValue => argument(0),
                    WindowFunction::Aggregate(aggregate) => aggregated(aggregate.function, argument(0)),
                    _ => Hint::Plain,
                }
            });
            passed.chain(calls).collect()
        }
        _ => passed.collect(),
    }
}

fn aggregated(function: Function, argument: Hint) -> Hint {
    use Function::{Attr, Earliest, Latest, Max, Min, Mode, Set, SortedList, TopK, TopKDistinct};
    match (function, argument.without_original_text()) {
        (Min | Max, Hint::Scalar(LogicalType::Postgres(PgType::VARCHAR, _))) => Hint::Plain,
        (Min | Max | Attr | Mode { .. } | Earliest { count: None, .. } | Latest { count: None, .. }, value) => value,
        (Earliest { .. } | Latest { .. } | Set { .. } | TopK { .. } | TopKDistinct { .. }, value) => value.array(),
        (SortedList { .. }, Hint::Struct(mut fields)) => fields.pop().map_or(Hint::Plain, Hint::array),
        (Function::Percentile(it), value) => {
            let own = if value.is_local() { value.own().clone() } else { Hint::Plain };
            own.with(value.coercion().filter(|_| !it.is_continuous).or(time_count(&value)).cloned())
        }
        (Function::Sum | Function::Avg | Function::Statistic { .. }, value) => {
            let result = Hint::computed(&[value]);
            let coercion = result.coercion().map(Coercion::weakened);
            result.with(coercion)
        }
        _ => Hint::Plain,
    }
}

/// The position of the timestamp that a function of several arguments shifts or rounds.
fn adjusted_argument(function: &str) -> Option<usize> {
    match function {
        "ADD_MONTHS" | "CEIL" | "FLOOR" | "WITH_MICROS" => Some(0),
        "DATE_TRUNC" | "MONTH_BUCKET" | "TIME_BUCKET" | "TIME_BUCKET_MICROS" => Some(1),
        "TIMESTAMPADD" | "TIMESTAMPSUB" => Some(2),
        _ => None,
    }
}
