//! The aggregates of ksqlDB and Flink: their constant arguments, their dialects and their limits.

use super::call::{CallCompiler, new_call, pack_columns};
use super::finalizer::Step;
use super::result::{coerce_and_infer_type, empty_result};
use super::{DEFAULT_COLLECT_LIMIT, MAX_LIMIT_ARGUMENT, SHORT_COLLECT_LIMIT};
use crate::compile::call::integer_literal;
use crate::compile::coerce::{cast_to, cast_with};
use crate::compile::scope::TypedExpr;
use crate::compile::session::DialectRules;
use crate::compile::typer::location_of;
use crate::notice::{Code, Notice};
use crate::sql::Error;
use leat_plan::{AggregateCall, Function, Percentile, Statistic};
use leat_values::SqlState;
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};
use sqlparser::ast;

impl CallCompiler<'_> {
    /// Compiles a function of [`Kind::Basic`](super::names::Kind::Basic), which `name` has.
    pub(super) fn basic(&mut self, function: Function, name: &str) -> Result<AggregateCall, Error> {
        let (rules, at) = (self.scope.rules, self.at);
        let adapted = adapt_to_dialect(function, name, rules, &[]);
        if (function, adapted) == (Function::StddevSamp, Function::VarSamp) {
            crate::compile::conventions::warn(
                "STDDEV_SAMP is the variance",
                "write STDDEV_SAMPLE or VAR_SAMP",
                &self.scope.context,
            );
        }
        if let Some(statistic) = Statistic::of(adapted).filter(|_| self.needs_statistic(adapted)) {
            return self.statistic(statistic, adapted);
        }
        if matches!(function, Function::Min | Function::Max)
            && let Some(call) = self.nested_extreme(function)?
        {
            return Ok(call);
        }
        let separator = if name == "LISTAGG" { Some(self.take_separator()?) } else { None };
        let function = if self.syntax.is_distinct { self.distinct_variant(function)? } else { function };
        let column_count = count_column_arguments(function, name, &self.arguments);
        if (self.arguments.is_empty() && function != Function::Count) || self.arguments.len() < column_count {
            return Err(Error::of(SqlState::UNDEFINED_FUNCTION, at, format!("invalid arguments for {}", self.name))
                .expected(usage(function, name)));
        }
        let constants = self.arguments.split_off(column_count);
        let function = adapt_to_dialect(function, name, rules, &constants);
        let function = apply_constants(function, &constants).ok_or_else(|| {
            let error = Error::of(
                SqlState::UNDEFINED_FUNCTION,
                location_of(self.syntax.arguments[column_count]),
                format!("invalid argument for {name}"),
            );
            error.expected(usage(function, name))
        })?;
        let mut function = match with_null_treatment(function, self.syntax.nulls) {
            Function::TopK { k } if column_count > 1 => Function::TopRows { k },
            function => function,
        };
        if rules.is_strict && matches!(function, Function::Set { .. }) && ["ARRAY_AGG", "LISTAGG"].contains(&name) {
            self.finalizer.0.push(Step::NullIfEmpty);
        }
        if constants.is_empty() {
            self.check_default_limit(&mut function);
        }
        self.finalizer.0.extend(separator.map(Step::Join).or((name == "JSON_ARRAYAGG").then_some(Step::Json)));
        let mut call = self.with_columns(function, name)?;
        match function {
            Function::Histogram { .. } if self.syntax.is_distinct => self.finalizer.0.push(Step::CountOnce),
            // All distinct values are kept anyway, so the result can be exact.
            Function::ApproxQuantile { q: fraction } if self.syntax.is_distinct => {
                let percentile = Percentile { fraction, is_continuous: false, is_descending: false, is_distinct: true };
                call.function = Function::Percentile(percentile);
            }
            _ => {}
        }
        self.with_order(call)
    }

    fn with_columns(&self, function: Function, name: &str) -> Result<AggregateCall, Error> {
        let (rules, at) = (self.scope.rules, self.at);
        let mut columns = self.arguments.clone();
        let compares_values = matches!(
            function,
            Function::CountDistinct
                | Function::ApproxCountDistinct
                | Function::Set { .. }
                | Function::TopKDistinct { .. }
                | Function::Histogram { .. }
                | Function::Attr
        );
        if compares_values && !self.syntax.is_distinct {
            columns = columns.into_iter().map(|column| self.with_one_zero(column)).collect();
        }
        let argument = match columns.as_slice() {
            [] => {
                let nothing = TypedExpr::new(Expr::Literal(Value::Null), Type::Null);
                return Ok(AggregateCall { argument: None, ..new_call(function, nothing, Type::BigInt) });
            }
            [only] if name == "LISTAGG" && rules.has_postgres_aggregates => {
                cast_with(rules.casts, only.clone(), &Type::String, false, at)?
            }
            [only] if function == Function::Avg && self.averages_as_double(only) => {
                cast_to(only.clone(), &Type::Double, false, at)?
            }
            [only] => only.clone(),
            _ => pack_columns(&columns, function == Function::Correlation, at)?,
        };
        let (argument, result_type) = coerce_and_infer_type(function, name, argument, rules, at)?;
        let empty_result = empty_result(function, name, &result_type, rules);
        Ok(AggregateCall { empty_result, ..new_call(function, argument, result_type) })
    }

    /// Removes the separator of `LISTAGG` from the arguments.
    fn take_separator(&mut self) -> Result<String, Error> {
        if self.arguments.len() < 2 {
            return Ok(",".to_owned());
        }
        let [_, separator] = self.exact_arguments("value[, 'separator']")?;
        self.arguments.truncate(1);
        if !matches!(separator.expr, Expr::Literal(Value::String(_))) {
            self.scope.rules.corrections.require_extended_syntax("a separator that is no string literal", self.at)?;
        }
        let is_quoted = matches!(self.syntax.arguments[1], ast::Expr::Value(it) if matches!(it.value, ast::Value::SingleQuotedString(_)));
        match self.constant(&separator, "separator")? {
            // Earlier releases ignore a separator in parentheses.
            _ if !is_quoted && !self.scope.rules.corrections.reads_all_arguments => Ok(",".to_owned()),
            Value::String(text) => Ok(text.into()),
            Value::Null => Ok(String::new()),
            _ => Err(Error::of(SqlState::UNDEFINED_FUNCTION, self.at, format!("invalid argument for {}", self.name))
                .expected("a string as separator")),
        }
    }

    /// The function that gives the result for the distinct values.
    fn distinct_variant(&self, function: Function) -> Result<Function, Error> {
        let form = format!("{}(DISTINCT)", self.name);
        Ok(match function {
            Function::Count => Function::CountDistinct,
            Function::Min | Function::Max => function,
            Function::Earliest { count: Some(limit), include_nulls } => Function::Set { limit, include_nulls },
            Function::TopK { k } => Function::TopKDistinct { k },
            _ => self.scope.rules.corrections.require_extended_syntax(&form, self.at).map(|()| function)?,
        })
    }

    /// A list without a limit of its own is never cut off silently.
    fn check_default_limit(&mut self, function: &mut Function) {
        let (Function::Earliest { count: Some(limit), .. }
        | Function::Set { limit, .. }
        | Function::Histogram { limit }) = function
        else {
            return;
        };
        let name = self.name;
        if self.scope.rules.is_strict {
            // One more value shows that there are too many.
            *limit = DEFAULT_COLLECT_LIMIT + 1;
            let message = format!(
                "{name} has more than {DEFAULT_COLLECT_LIMIT} values in one group: filter the rows, or group by more keys"
            );
            self.finalizer.0.push(Step::CheckSize(MAX_LIMIT_ARGUMENT, message));
        } else {
            let remedy = if name.starts_with("COLLECT_") {
                "A second argument sets the limit"
            } else {
                "The standard dialect fails instead"
            };
            self.scope.context.note(Notice::new(
                Code::InexactValue,
                format!("{name} keeps at most {limit} values of a group, and drops any others. {remedy}."),
            ));
        }
    }
}

fn with_null_treatment(function: Function, treatment: Option<ast::NullTreatment>) -> Function {
    let Some(treatment) = treatment else { return function };
    let include_nulls = treatment == ast::NullTreatment::RespectNulls;
    match function {
        Function::Earliest { count, .. } => Function::Earliest { count, include_nulls },
        Function::Latest { count, .. } => Function::Latest { count, include_nulls },
        Function::Set { limit, .. } => Function::Set { limit, include_nulls },
        _ => function,
    }
}

/// The number of leading arguments that are columns. The others are constants.
fn count_column_arguments(function: Function, name: &str, arguments: &[TypedExpr]) -> usize {
    match function {
        Function::Count | Function::CountDistinct if name == "COUNT" => arguments.len(),
        Function::Correlation => 2,
        Function::TopK { .. } if arguments.len() > 2 => arguments.len() - 1,
        _ => arguments.len().min(1),
    }
}

fn usage(function: Function, name: &str) -> String {
    match function {
        Function::Earliest { count: None, .. } | Function::Latest { .. } => {
            format!("{name}(value[, limit up to {MAX_LIMIT_ARGUMENT}][, ignore nulls])")
        }
        Function::Correlation => format!("{name}(x, y)"),
        Function::ApproxQuantile { .. } => format!("{name}(value, a quantile from 0 to 1)"),
        Function::TopK { .. } => format!("{name}(value[, more columns], limit up to {MAX_LIMIT_ARGUMENT})"),
        Function::TopKDistinct { .. }
        | Function::Histogram { .. }
        | Function::Earliest { .. }
        | Function::Set { .. }
            if name != "LISTAGG" =>
        {
            format!("{name}(value[, limit up to {MAX_LIMIT_ARGUMENT}])")
        }
        _ if name == "LISTAGG" => "LISTAGG(value[, 'separator'])".to_owned(),
        _ => format!("{name}(value)"),
    }
}

/// Adapts the function to the dialect and the semantics version.
fn adapt_to_dialect(function: Function, name: &str, rules: DialectRules, constants: &[TypedExpr]) -> Function {
    match function {
        // ksqlDB returns the variance under this name, and the standard deviation under
        // STDDEV_SAMPLE.
        Function::StddevSamp if rules.stddev_samp_is_variance && name == "STDDEV_SAMP" => Function::VarSamp,
        Function::Earliest { count: None, .. } | Function::Latest { .. }
            if rules.has_postgres_aggregates && name.ends_with("_VALUE") =>
        {
            with_null_treatment(function, Some(ast::NullTreatment::RespectNulls))
        }
        // Flink's COLLECT returns a multiset: each value with its count.
        Function::Earliest { .. } if rules.collect_is_multiset && name == "COLLECT" => {
            Function::Histogram { limit: DEFAULT_COLLECT_LIMIT }
        }
        Function::Earliest { include_nulls, .. } if rules.has_collect_limits && name == "COLLECT_LIST" => {
            Function::Earliest { count: Some(rules.collect_list_limit), include_nulls }
        }
        Function::Set { include_nulls, .. } if rules.has_collect_limits && name == "COLLECT_SET" => {
            Function::Set { limit: rules.collect_set_limit, include_nulls }
        }
        _ if rules.corrections.has_dialect_functions || name == "LISTAGG" => function,
        Function::Earliest { count: None, .. } if constants.is_empty() => Function::First,
        Function::Latest { count: None, .. } if constants.is_empty() => Function::Last,
        Function::Earliest { count: Some(_), .. } => Function::CollectList { limit: SHORT_COLLECT_LIMIT },
        Function::Set { .. } => Function::CollectSet { limit: SHORT_COLLECT_LIMIT },
        _ => function,
    }
}

/// Applies the constant arguments to the function; `None` if they are invalid.
fn apply_constants(function: Function, constants: &[TypedExpr]) -> Option<Function> {
    let parse_limit = |argument: &TypedExpr| {
        let count = integer_literal(argument.clone()).filter(|count| (1..=MAX_LIMIT_ARGUMENT).contains(count))?;
        usize::try_from(count).ok()
    };
    let bool_literal = |argument: &TypedExpr| {
        if let Expr::Literal(Value::Bool(bool_literal)) = argument.expr { Some(bool_literal) } else { None }
    };
    Some(match (function, constants) {
        (_, []) => function,
        (Function::ApproxQuantile { .. }, [q]) => {
            let Expr::Literal(value) = &q.expr else { return None };
            Function::ApproxQuantile { q: value.as_double().filter(|q| (0.0..=1.0).contains(q))? }
        }
        (Function::Earliest { count: None, .. }, [ignore_nulls]) if bool_literal(ignore_nulls).is_some() => {
            Function::Earliest { count: None, include_nulls: !bool_literal(ignore_nulls)? }
        }
        (Function::Latest { count: None, .. }, [ignore_nulls]) if bool_literal(ignore_nulls).is_some() => {
            Function::Latest { count: None, include_nulls: !bool_literal(ignore_nulls)? }
        }
        (Function::Earliest { count: None, .. }, [count, flags @ ..]) if flags.len() < 2 => {
            let include_nulls =
                flags.first().map_or(Some(false), |ignore_nulls| bool_literal(ignore_nulls).map(|ignored| !ignored))?;
            Function::Earliest { count: Some(parse_limit(count)?), include_nulls }
        }
        (Function::Latest { count: None, .. }, [count, flags @ ..]) if flags.len() < 2 => {
            let include_nulls =
                flags.first().map_or(Some(false), |ignore_nulls| bool_literal(ignore_nulls).map(|ignored| !ignored))?;
            Function::Latest { count: Some(parse_limit(count)?), include_nulls }
        }
        (Function::Earliest { count: Some(_), include_nulls }, [count]) => {
            Function::Earliest { count: Some(parse_limit(count)?), include_nulls }
        }
        (Function::Set { include_nulls, .. }, [count]) => Function::Set { limit: parse_limit(count)?, include_nulls },
        (Function::TopK { .. }, [k]) => Function::TopK { k: parse_limit(k)? },
        (Function::TopKDistinct { .. }, [k]) => Function::TopKDistinct { k: parse_limit(k)? },
        (Function::CollectList { .. }, [count]) => Function::CollectList { limit: parse_limit(count)? },
        (Function::CollectSet { .. }, [count]) => Function::CollectSet { limit: parse_limit(count)? },
        (Function::Histogram { .. }, [count]) => Function::Histogram { limit: parse_limit(count)? },
        _ => return None,
    })
}
