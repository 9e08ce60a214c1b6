//! Follows logical types through a plan. A value keeps its type as long as it is only moved, compared or
//! chosen, and a local timestamp also if it is shifted or rounded. Other results have a plain type.

use leat_plan::graph::{Graph, Measure, Node, NodeId, NodeKind, Reference, WindowFunction};
use leat_plan::{AggregateCall, Body, Field, Function, Plan, Source};
use leat_values::expr::function::Returns;
use leat_values::expr::{CallContext, CastRules, Expr, LambdaOp, Operator};
use leat_values::logical::LogicalType;
use leat_values::postgres::PgType;
use leat_values::value::{Type, Value};

use super::TypeOrigin;
use super::changed::ChangedColumn;
use super::encoded::{EncodedTime, unmarked};
use crate::compile::catalog::Definition;
use crate::compile::scope::TypedExpr;
use crate::optimize::expressions::passed_columns;

/// The functions whose result consists of values of their first argument.
const SELECTING_FUNCTIONS: &str = "CANONICAL CHECK_SIZE NULLIF ARRAY_DISTINCT ARRAY_EXCEPT ARRAY_INTERSECT \
                                   ARRAY_REMOVE ARRAY_REVERSE ARRAY_SLICE ARRAY_SORT SLICE [:]";

/// Those whose result consists of values of any argument.
const MERGING_FUNCTIONS: &str = "GREATEST LEAST ARRAY_CONCAT ARRAY_CAT ARRAY_UNION MAP_UNION";

/// What is known about a value: the input of [`LogicalType::refine`]. `Null` stands for a value that is
/// always null.
type Hint = LogicalType;

/// The hint that refines no type.
const PLAIN: Hint = LogicalType::Boolean;

/// A number that is computed from a `BIGINT UNSIGNED`, and from no decimal. It refines no type either.
const WIDE_INTEGER: Hint = LogicalType::Decimal(0, 0);

/// A number that is computed from a decimal.
const DECIMAL: Hint = LogicalType::Decimal(1, 0);

/// The hints for the columns of a row.
#[derive(Debug, Clone, Default)]
pub(in crate::compile) struct Lineage(Vec<Hint>);

impl Lineage {
    /// For the columns of a stream or table.
    pub(in crate::compile) fn of_definition(definition: &Definition) -> Lineage {
        let mut hints: Vec<Hint> = definition.columns.iter().map(|column| column.exact_type()).collect();
        encoded_hints(definition).for_each(|(column, hint)| hints[column] = hint);
        Lineage(hints)
    }

    /// For the row that a linear plan computes its key and value from.
    pub(in crate::compile) fn of_plan(plan: &Plan, source: &Definition) -> Lineage {
        match &plan.body {
            Body::Project { .. } => Lineage::of_source(&plan.source, &[source]),
            Body::Aggregate(aggregate) => Lineage::of_aggregate(&plan.source, aggregate, source),
            Body::Join(_) | Body::Over(_) => Lineage::default(),
        }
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
            hints.resize(graph.nodes[id].columns.len(), PLAIN);
            known[id] = Some(Lineage(hints));
            pending.pop();
        }
        known.swap_remove(node).unwrap_or_default()
    }

    /// The logical type of a field over the row.
    pub(in crate::compile) fn type_of(&self, field: &Field) -> LogicalType {
        unmarked(&self.expr(&field.expr)).refine(&field.data_type).for_column()
    }

    /// Whether a value is an integer that is computed as a decimal only because of a `BIGINT UNSIGNED`.
    pub(in crate::compile) fn is_wide_integer(&self, value: &TypedExpr) -> bool {
        matches!(value.data_type, Type::Decimal(_, 0)) && computed([self.expr(&value.expr)]) == WIDE_INTEGER
    }

    fn of_source(source: &Source, definitions: &[&Definition]) -> Lineage {
        let definition = definitions.iter().find(|it| it.name == source.name);
        let declared = definition.into_iter().flat_map(|it| &it.columns);
        let is_hint = |it: &Hint| !it.is_plain() || it.contains(&|part| matches!(part, Hint::Decimal(..)));
        let encoded =
            definition.into_iter().flat_map(|it| encoded_hints(it).map(|(column, hint)| (&it.columns[column], hint)));
        let refined = declared.filter(|it| it.pg_type.is_some() || is_hint(&it.logical_type));
        let known: Vec<_> = encoded.chain(refined.map(|it| (it, it.exact_type()))).collect();
        let hints = source.columns.iter().map(|column| {
            let declared = known.iter().find(|(it, _)| it.origin == column.origin && it.name == column.name);
            declared.map_or(PLAIN, |(_, hint)| hint.clone())
        });
        Lineage(hints.collect())
    }

    fn column(&self, column: usize) -> Hint {
        self.0.get(column).cloned().unwrap_or(PLAIN)
    }

    pub(in crate::compile) fn expr(&self, expr: &Expr) -> Hint {
        match expr {
            Expr::Column(column) => self.column(*column),
            Expr::Literal(Value::Null) => Hint::Null,
            _ if let Some(marker) = crate::compile::system::Marker::of(expr) => marker.result_type().exactly(None),
            Expr::Literal(value) if value.as_decimal().is_some_and(|it| it.scale() > 0) => DECIMAL,
            Expr::Negate(_, operand) => computed([self.expr(operand)]),
            Expr::Arithmetic(op, _, left, right) => arithmetic(*op, self.expr(left), self.expr(right)),
            Expr::Cast { operand, from, to, casts, .. } => match to {
                // A written cast ends with a step that leaves the precision as it is.
                _ if from != to && from.is_timestamp() && to.is_timestamp() => unmarked(&self.expr(operand)),
                // Coercions have these rules.
                Type::Decimal(..) if from != to && *casts == CastRules::V1 => computed([self.expr(operand)]),
                Type::Decimal(..) => DECIMAL,
                _ => PLAIN,
            },
            Expr::OrNull(operand) => self.expr(operand),
            Expr::Case(branches, otherwise) => self.any_of(branches.iter().map(|it| &it.1).chain([&**otherwise])),
            Expr::Coalesce(values) => self.any_of(values),
            Expr::Field(operand, index) => match self.expr(operand) {
                Hint::Struct(mut fields) if *index < fields.len() => fields.swap_remove(*index).1,
                _ => PLAIN,
            },
            Expr::Element(operand, _) | Expr::Entry(operand, _) => element(self.expr(operand)),
            Expr::Array(values) => array(self.any_of(values)),
            Expr::Map(entries) => Hint::Map(PLAIN.into(), self.any_of(entries.iter().skip(1).step_by(2)).into()),
            Expr::Struct(values) => structure(values.iter().map(|value| self.expr(value))),
            Expr::Lambda(lambda) => match &lambda.op {
                LambdaOp::Filter(_) => self.expr(&lambda.collection),
                LambdaOp::Transform(body) => array(Lineage(vec![element(self.expr(&lambda.collection))]).expr(body)),
                _ => PLAIN,
            },
            Expr::Call(function, arguments, context) => match context.as_deref() {
                Some(CallContext::Logical(logical_type)) if function.result != Returns::Text => logical_type.clone(),
                _ => self.call(function, arguments),
            },
            _ => PLAIN,
        }
    }

    fn any_of<'a>(&self, values: impl IntoIterator<Item = &'a Expr>) -> Hint {
        values.into_iter().map(|value| self.expr(value)).fold(Hint::Null, merge)
    }

    fn call(&self, function: &leat_values::expr::Function, arguments: &[Expr]) -> Hint {
        let is_among = |names: &str| names.split(' ').any(|name| name == function.name());
        if is_among(MERGING_FUNCTIONS) {
            return self.any_of(arguments);
        }
        if let ("ARRAY_APPEND" | "ARRAY_REPLACE", [all, .., added]) | ("ARRAY_PREPEND", [added, all]) =
            (function.name(), arguments)
        {
            return merge(self.expr(all), array(self.expr(added)));
        }
        if let Some(index) = adjusted_argument(function.name()).filter(|_| arguments.len() > 1) {
            return arguments.get(index).map(|time| unmarked(&self.expr(time))).filter(is_local).unwrap_or(PLAIN);
        }
        match (&function.result, arguments.first().map_or(PLAIN, |first| self.expr(first))) {
            (_, first) if is_among("JUSTIFY_HOURS") && EncodedTime::of(&first).is_some() => first,
            (_, first)
                if is_among("DIVIDE_INTERVAL MULTIPLY_INTERVAL")
                    && let Some(time) = EncodedTime::of(&first) =>
            {
                time.scaled().hint()
            }
            (_, first) if is_among(SELECTING_FUNCTIONS) => first,
            (Returns::Element, Hint::Array(item)) if is_among("ARRAY_MIN ARRAY_MAX ELEMENT []") => *item,
            (Returns::MapKeys, Hint::Map(item, _)) | (Returns::MapValues, Hint::Map(_, item)) => Hint::Array(item),
            (Returns::Entries(..), Hint::Map(key, value)) => array(structure([*key, *value])),
            (_, first) => computed(arguments.iter().skip(1).map(|it| self.expr(it)).chain([first])),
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
            Reference::Time => time.map_or(PLAIN, |time| self.column(time)),
            _ => PLAIN,
        });
        Lineage(hints.collect())
    }

    /// The group row: the keys, the window's bounds, and the results of the calls.
    fn group(&self, keys: impl Iterator<Item = Hint>, calls: &[AggregateCall]) -> Vec<Hint> {
        keys.chain([PLAIN, PLAIN]).chain(calls.iter().map(|call| self.aggregate(call))).collect()
    }

    fn aggregate(&self, call: &AggregateCall) -> Hint {
        call.argument.as_ref().map_or(PLAIN, |argument| aggregated(call.function, self.expr(argument)))
    }
}

/// The positions and hints of the columns that have encoded times.
pub(in crate::compile) fn encoded_hints(definition: &Definition) -> impl Iterator<Item = (usize, Hint)> {
    let changed = matches!(definition.type_origin, TypeOrigin::Schema { .. }).then(|| ChangedColumn::all(definition));
    changed.into_iter().flatten().filter_map(|column| Some((column.index, column.encoded_hint()?)))
}

fn arithmetic(op: Operator, left: Hint, right: Hint) -> Hint {
    let is_additive = matches!(op, Operator::Add | Operator::Subtract);
    match (EncodedTime::of(&left), EncodedTime::of(&right)) {
        (Some(left), Some(right)) if is_additive => left.combine(right).hint(),
        (Some(left), None) if op == Operator::Multiply && left.is_difference => left.scaled().hint(),
        // The compiler puts a timestamp before the interval that is added to it.
        _ if is_additive && is_local(&left) => unmarked(&left),
        _ => computed([left, right]),
    }
}

/// The hints for the leading columns of a node.
fn output_hints(node: &Node, inputs: &[&Lineage], sources: &[&Definition]) -> Vec<Hint> {
    if let NodeKind::Scan(scan) = &node.kind {
        return Lineage::of_source(&scan.source, sources).0;
    }
    let Some(&input) = inputs.first() else { return node.columns.iter().map(|it| Hint::from(&it.1)).collect() };
    let passed = input.0.iter().cloned();
    match &node.kind {
        NodeKind::Calc(calc) => calc.projection.iter().map(|expr| input.expr(expr)).collect(),
        NodeKind::Unnest(unnest) => passed.chain(unnest.arrays.iter().map(|&it| element(input.column(it)))).collect(),
        NodeKind::Union | NodeKind::Exchange(_) | NodeKind::Recursion(_) => {
            let merged = |column| inputs.iter().map(|input| input.column(column)).fold(Hint::Null, merge);
            (0..node.columns.len()).map(merged).collect()
        }
        NodeKind::Aggregate(it) => input.group(it.keys.iter().map(|&key| input.column(key)), &it.calls),
        NodeKind::Join(_) => inputs.iter().flat_map(|input| input.0.iter().cloned()).collect(),
        NodeKind::Over(over) => {
            let calls = over.frames.iter().flat_map(|frame| &frame.calls).map(|call| input.aggregate(call));
            let lags = over.lags.iter().map(|lag| {
                Some(input.expr(&lag.argument)).filter(|it| lag.default.is_null() || is_local(it)).unwrap_or(PLAIN)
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
                    WindowFunction::Lag | WindowFunction::Lead => merge(argument(0), argument(2)),
                    WindowFunction::NthValue => argument(0),
                    WindowFunction::Aggregate(aggregate) => aggregated(aggregate.function, argument(0)),
                    _ => PLAIN,
                }
            });
            passed.chain(calls).collect()
        }
        _ => passed.collect(),
    }
}

fn aggregated(function: Function, argument: Hint) -> Hint {
    use Function::{Attr, Earliest, Latest, Max, Min, Mode, Set, SortedList, TopK, TopKDistinct};
    match (function, argument) {
        (Min | Max, Hint::Postgres(PgType::VARCHAR, _)) => PLAIN,
        (Min | Max | Attr | Mode { .. } | Earliest { count: None, .. } | Latest { count: None, .. }, value) => value,
        (Earliest { .. } | Latest { .. } | Set { .. } | TopK { .. } | TopKDistinct { .. }, value) => array(value),
        (SortedList { .. }, Hint::Struct(mut fields)) => fields.pop().map_or(PLAIN, |(_, value)| array(value)),
        (Function::Percentile(_), value) if is_local(&value) => unmarked(&value),
        (Function::Sum | Function::Avg, value) if EncodedTime::of(&value).is_some_and(|it| it.is_difference) => value,
        (Function::Sum | Function::Avg | Function::Statistic { .. }, value) => computed([value]),
        _ => PLAIN,
    }
}

/// The hint for a value that is either of two.
fn merge(a: Hint, b: Hint) -> Hint {
    match (a, b) {
        (Hint::Null, other) | (other, Hint::Null) => other,
        (Hint::Postgres(a, first), Hint::Postgres(b, second)) if a == b && first != second => Hint::Postgres(a, -1),
        (Hint::Array(a), Hint::Array(b)) => array(merge(*a, *b)),
        (Hint::Map(a_key, a), Hint::Map(b_key, b)) => Hint::Map(merge(*a_key, *b_key).into(), merge(*a, *b).into()),
        (Hint::Struct(a), Hint::Struct(b)) => structure(a.into_iter().zip(b).map(|(a, b)| merge(a.1, b.1))),
        (a, b) if a != b && EncodedTime::of(&a).or(EncodedTime::of(&b)).is_some() => merge(unmarked(&a), unmarked(&b)),
        (a, b) if a == b || (is_local(&a) && is_local(&b)) => a,
        (exact @ Hint::Postgres(..), other) | (other, exact @ Hint::Postgres(..))
            if PgType::of(&exact) == PgType::of(&other) =>
        {
            other
        }
        (a, b) => computed([a, b]),
    }
}

/// The hint for a value that is computed from these.
fn computed(operands: impl IntoIterator<Item = Hint>) -> Hint {
    let mut result = PLAIN;
    for operand in operands {
        if operand == Hint::UnsignedBigInt || operand == WIDE_INTEGER {
            result = WIDE_INTEGER;
        } else if matches!(operand, Hint::Decimal(1.., _)) {
            return DECIMAL;
        }
    }
    result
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

pub(super) fn is_local(hint: &Hint) -> bool {
    matches!(hint, Hint::LocalTimestamp | Hint::LocalTimestampMicros)
        || EncodedTime::of(hint).is_some_and(|it| it.is_local)
}

fn array(item: Hint) -> Hint {
    Hint::Array(Box::new(item))
}

fn structure(fields: impl IntoIterator<Item = Hint>) -> Hint {
    Hint::Struct(fields.into_iter().map(|field| (String::new(), field)).collect())
}

fn element(collection: Hint) -> Hint {
    match collection {
        Hint::Array(item) | Hint::Map(_, item) => *item,
        _ => PLAIN,
    }
}
