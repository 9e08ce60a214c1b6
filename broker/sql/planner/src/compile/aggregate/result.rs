//! The result of an aggregate: its type, and its value for empty input.

use super::names::{Kind, kind_of};
use crate::compile::coerce::{cast_to, precision_and_scale};
use crate::compile::scope::TypedExpr;
use crate::compile::session::DialectRules;
use crate::sql::Error;
use leat_plan::{AggregateCall, Function};
use leat_values::SqlState;
use leat_values::decimal::{DIGITS_MAX, Decimal};
use leat_values::value::{Type, Value};
use sqlparser::tokenizer::Location;

pub(in crate::compile) fn is_never_retractable(function: Function) -> bool {
    matches!(
        function,
        Function::ApproxCountDistinct
            | Function::ApproxQuantile { .. }
            | Function::TopK { .. }
            | Function::TopRows { .. }
            | Function::First
            | Function::Last
    )
}

/// Makes a call retractable, because rows of a table can be retracted. Rejects aggregates that do
/// not support retraction.
pub(super) fn make_retractable(
    call: AggregateCall,
    name: &str,
    rules: DialectRules,
    at: Location,
) -> Result<AggregateCall, Error> {
    let always_retractable = matches!(
        call.function,
        Function::Count
            | Function::Sum
            | Function::Avg
            | Function::VarPop
            | Function::VarSamp
            | Function::StddevPop
            | Function::StddevSamp
            | Function::Correlation
            | Function::Attr
            | Function::Histogram { .. }
    );
    let is_list_aggregate = ["COLLECT_LIST", "ARRAY_AGG", "COLLECT", "LISTAGG", "JSON_ARRAYAGG"].contains(&name);
    // The ksqlDB dialect refuses only what ksqlDB has and refuses.
    let is_extension = call.function.is_extension() || !matches!(kind_of(name), Some(Kind::Basic(_)));
    if always_retractable
        || is_extension
        || is_list_aggregate
        || ((rules.retracts_all_aggregates || rules.is_in_materialized_view) && !is_never_retractable(call.function))
    {
        return Ok(AggregateCall { retracts: true, ..call });
    }
    let error = Error::at(at, format!("{name} cannot be applied to a table, because its rows are updated and deleted"));
    Err(error.expected(match call.function {
        _ if !rules.retracts_all_aggregates && !rules.is_in_materialized_view => {
            "COUNT, SUM, AVG, COLLECT_LIST, HISTOGRAM or ATTR, or a stream"
        }
        Function::ApproxCountDistinct => "COUNT(DISTINCT x), or a stream",
        Function::ApproxQuantile { .. } => "PERCENTILE_CONT or MEDIAN, or a stream",
        _ => "ARRAY_AGG with ORDER BY, or a stream",
    }))
}

/// Returns the argument converted for the function, and the result type.
pub(super) fn coerce_and_infer_type(
    function: Function,
    name: &str,
    argument: TypedExpr,
    rules: DialectRules,
    at: Location,
) -> Result<(TypedExpr, Type), Error> {
    let is_integer = matches!(argument.data_type, Type::Integer | Type::BigInt);
    let is_number =
        matches!(argument.data_type, Type::Double | Type::Null) || precision_and_scale(&argument.data_type).is_some();
    let data_type = argument.data_type.clone();
    let array_of = |data_type: Type| Type::Array(Box::new(data_type));
    Ok(match function {
        Function::Count | Function::CountDistinct | Function::ApproxCountDistinct => (argument, Type::BigInt),
        Function::Min | Function::Max if matches!(data_type, Type::Map(..) | Type::Struct(_) | Type::Array(_)) => {
            return Err(Error::of(SqlState::UNDEFINED_FUNCTION, at, format!("{name} of a {data_type} is not defined")));
        }
        Function::Min
        | Function::Max
        | Function::First
        | Function::Last
        | Function::Attr
        | Function::Earliest { count: None, .. }
        | Function::Latest { count: None, .. } => (argument, data_type),
        Function::Earliest { .. } if name == "LISTAGG" => {
            (cast_to(argument, &Type::String, false, at)?, array_of(Type::String))
        }
        Function::CollectList { .. }
        | Function::CollectSet { .. }
        | Function::Earliest { .. }
        | Function::Latest { .. }
        | Function::Set { .. }
        | Function::TopK { .. }
        | Function::TopRows { .. }
        | Function::TopKDistinct { .. } => (argument, array_of(data_type)),
        Function::Histogram { .. } => {
            (cast_to(argument, &Type::String, false, at)?, Type::string_keyed_map(Type::BigInt))
        }
        Function::Correlation => (argument, Type::Double),
        Function::Sum if name == "SUM_LIST" => match data_type {
            Type::Array(data_type) if matches!(*data_type, Type::Integer | Type::BigInt | Type::Double) => {
                (argument, *data_type)
            }
            data_type => {
                return Err(Error::of(
                    SqlState::UNDEFINED_FUNCTION,
                    at,
                    format!("{name} of a {data_type} is not defined"),
                )
                .expected("an array of numbers"));
            }
        },
        _ if !is_number => {
            return Err(Error::of(SqlState::UNDEFINED_FUNCTION, at, format!("{name} of a {data_type} is not defined"))
                .expected("a number"));
        }
        Function::Sum if data_type == Type::Double => (argument, Type::Double),
        Function::Sum | Function::Avg
            if let Type::Decimal(_, scale) = data_type
                && (function == Function::Sum || rules.decimal_average_is_decimal) =>
        {
            let min_scale = data_type.min_scale().unwrap_or(scale);
            match function {
                Function::Sum => (argument, Type::padded_decimal(min_scale, scale)),
                _ if rules.is_strict && rules.corrections.has_exact_statistics => {
                    (argument, Type::Decimal(DIGITS_MAX, min_scale.max(6)))
                }
                // Only a `Statistic` rounds to fewer places than its argument has.
                _ => (argument, Type::padded_decimal(min_scale.max(6), scale.max(6))),
            }
        }
        Function::Sum if data_type == Type::Integer && rules.int_sum_is_int => (argument, Type::Integer),
        Function::Sum => (TypedExpr::new(argument.expr, Type::BigInt), Type::BigInt),
        // In Flink the average of integers is an integer.
        Function::Avg if is_integer && rules.integer_average_is_integer => (argument, data_type),
        _ => (cast_to(argument, &Type::Double, false, at)?, Type::Double),
    })
}

/// The result of an aggregate that received no values: null by default, 0 for ksqlDB's sums,
/// averages and sample deviations, and an empty array for most aggregates that collect a list.
pub(super) fn empty_result(function: Function, name: &str, result_type: &Type, rules: DialectRules) -> Value {
    let zero = match result_type {
        Type::Double => Value::Double(0.0),
        Type::Decimal(_, scale) => Decimal::new(0, *scale).map_or(Value::Null, Value::from),
        _ => Value::Int(0),
    };
    match function {
        Function::Sum | Function::Avg if rules.empty_sum_is_zero => zero,
        Function::VarSamp | Function::StddevSamp if rules.empty_sum_is_zero && name.starts_with("STDDEV_SAMP") => zero,
        Function::Earliest { count: Some(_), .. } | Function::Latest { count: Some(_), .. }
            if !["ARRAY_AGG", "LISTAGG"].contains(&name) =>
        {
            Value::Array(Box::default())
        }
        _ => Value::Null,
    }
}
