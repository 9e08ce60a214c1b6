//! The aggregates that sort their values: percentiles, `MODE`, `ARG_MAX`, and those with `ORDER BY`.
//! Rows with equal sort keys are ordered by their values, so no result depends on arrival.

use super::call::{CallCompiler, new_call, row_of};
use super::finalizer::Step;
use crate::compile::bind::sort_key;
use crate::compile::coerce::{cast_to, precision_and_scale};
use crate::compile::postgresql;
use crate::compile::scope::TypedExpr;
use crate::compile::typer::RowResolver;
use crate::compile::typer::location_of;
use crate::notice::{Code, Notice};
use crate::sql::Error;
use leat_plan::graph::SortKey;
use leat_plan::{AggregateCall, Function, Percentile};
use leat_values::SqlState;
use leat_values::expr::function::DESCENDING;
use leat_values::expr::{Expr, Lambda, LambdaOp};
use leat_values::value::{Type, Value};

/// A struct that sorts by these keys, and ends with `value`. The columns of the keys are not used.
pub(in crate::compile) fn sortable_row(keys: Vec<(TypedExpr, SortKey)>, value: TypedExpr) -> TypedExpr {
    let mut fields = Vec::new();
    for (key, order) in keys {
        if !order.nulls_first {
            fields.push(TypedExpr::new(Expr::IsNull(key.expr.clone().into()), Type::Boolean));
        }
        let data_type = if order.is_descending && key.data_type == Type::String { Type::Bytes } else { key.data_type };
        let expr = if order.is_descending { Expr::Call(&DESCENDING, vec![key.expr], None) } else { key.expr };
        fields.push(TypedExpr::new(expr, data_type));
    }
    fields.push(value);
    row_of(fields)
}

/// Makes an argument null, so that its row is skipped, if one of some values is.
fn unless_null(values: Vec<Expr>, row: TypedExpr) -> TypedExpr {
    let branches = values.into_iter().map(|value| (Expr::IsNull(value.into()), Expr::Literal(Value::Null)));
    TypedExpr::new(Expr::Case(branches.collect(), row.expr.into()), row.data_type)
}

/// A sort key in which nested nulls follow all values, as in PostgreSQL and DuckDB. A map has none.
fn nulls_last_key(value: Expr, data_type: &Type) -> Option<TypedExpr> {
    let mut parts = vec![TypedExpr::new(Expr::IsNull(value.clone().into()), Type::Boolean)];
    match data_type {
        Type::Map(..) => return None,
        Type::Array(element) => {
            let key = nulls_last_key(Expr::Column(0), element)?;
            let keys = Lambda { op: LambdaOp::Transform(key.expr), collection: value, captures: Vec::new() };
            parts.push(TypedExpr::new(Expr::Lambda(Box::new(keys)), Type::Array(key.data_type.into())));
        }
        Type::Struct(fields) => {
            for (index, (_, field)) in fields.iter().enumerate() {
                parts.push(nulls_last_key(Expr::Field(value.clone().into(), index), field)?);
            }
        }
        _ => parts.push(TypedExpr::new(value, data_type.clone())),
    }
    Some(row_of(parts))
}

impl CallCompiler<'_> {
    fn comparable(&self, key: TypedExpr) -> Result<TypedExpr, Error> {
        if matches!(key.data_type, Type::Map(..)) {
            return Err(Error::at(self.at, format!("{} cannot sort by a {}", self.name, key.data_type)));
        }
        Ok(self.with_one_zero(key))
    }

    fn sort_value(&self, key: TypedExpr) -> Result<TypedExpr, Error> {
        Ok(postgresql::sorted(self.comparable(key)?, &RowResolver(self.scope)))
    }

    fn sort_keys(&self) -> Result<Vec<(TypedExpr, SortKey)>, Error> {
        let keys = self.syntax.order.iter();
        keys.map(|key| Ok((self.sort_value(self.compile(&key.expr)?)?, sort_key(key, 0, self.scope.rules)?))).collect()
    }

    /// Applies `ORDER BY` to a call that follows the order of arrival. Others do not depend on it.
    pub(super) fn with_order(&mut self, call: AggregateCall) -> Result<AggregateCall, Error> {
        let mut keys = self.sort_keys()?;
        let (count, include_nulls) = match call.function {
            Function::Earliest { count, include_nulls } | Function::Latest { count, include_nulls } => {
                (count, include_nulls)
            }
            Function::Set { limit, include_nulls } => (Some(limit), include_nulls),
            _ => return Ok(call),
        };
        let takes_last = matches!(call.function, Function::Latest { .. });
        let is_distinct = self.syntax.is_distinct || matches!(call.function, Function::Set { .. });
        if is_distinct {
            let value = postgresql::sorted(
                self.with_one_zero(self.compile(self.syntax.arguments[0])?),
                &RowResolver(self.scope),
            );
            if let Some(other) = keys.iter().position(|(key, _)| key.expr != value.expr) {
                let at = location_of(&self.syntax.order[other].expr);
                return Err(Error::of(
                    SqlState::INVALID_COLUMN_REFERENCE,
                    at,
                    "with DISTINCT, ORDER BY must name the argument of the aggregate",
                ));
            }
            let is_set = matches!(call.function, Function::Set { .. });
            if keys.is_empty() && count.is_some() && (!is_set || self.scope.rules.has_postgres_aggregates) {
                keys.push((value, SortKey { column: 0, is_descending: false, nulls_first: false }));
            }
        }
        if keys.is_empty() && !is_distinct && !self.has_window_order && !self.name.ends_with("_BY_OFFSET") {
            if self.scope.has_lost_order {
                self.scope.context.note(Notice::warning(
                    Code::Semantics,
                    format!(
                        "a join or UNNEST loses the order of a subquery: write ORDER BY after the arguments of {}.",
                        self.name
                    ),
                ));
            } else if self.scope.rules.is_strict {
                keys.clone_from(&self.scope.row_order);
            } else if !self.scope.row_order.is_empty() {
                crate::compile::conventions::warn(
                    &format!("{} ignores the order of its subquery", self.name),
                    "write ORDER BY after its arguments",
                    &self.scope.context,
                );
            }
        }
        let Some(value) = call.argument.clone().filter(|_| !keys.is_empty()) else { return Ok(call) };
        let row = sortable_row(keys, TypedExpr::new(value.clone(), call.argument_type));
        let row = if include_nulls { row } else { unless_null(vec![value], row) };
        let Some(limit) = count else {
            return Ok(self.extreme_row(if takes_last { Function::Max } else { Function::Min }, row));
        };
        let list = new_call(Function::SortedList { limit, is_distinct, takes_last }, row, call.result_type);
        Ok(AggregateCall { empty_result: call.empty_result, ..list })
    }

    fn extreme_row(&mut self, function: Function, row: TypedExpr) -> AggregateCall {
        self.finalizer.0.push(Step::LastField);
        new_call(function, row.clone(), row.data_type)
    }

    /// `MIN` or `MAX`, if its argument is an array or a struct.
    pub(super) fn nested_extreme(&mut self, function: Function) -> Result<Option<AggregateCall>, Error> {
        let [value @ TypedExpr { data_type: Type::Array(_) | Type::Struct(_), .. }] = self.arguments.as_slice() else {
            return Ok(None);
        };
        self.scope
            .rules
            .corrections
            .require_extended_syntax(&format!("{} of a {}", self.name, value.data_type), self.at)?;
        let key = nulls_last_key(self.with_one_zero(value.clone()).expr, &value.data_type);
        let key = key.ok_or_else(|| self.undefined_for(value))?;
        let row = unless_null(vec![value.expr.clone()], row_of(vec![key, value.clone()]));
        Ok(Some(self.extreme_row(function, row)))
    }

    /// `ANY_VALUE` is the least value, which is the same in a batch query and in a pipeline.
    pub(super) fn any_value(&mut self) -> Result<AggregateCall, Error> {
        let [value] = self.exact_arguments("value")?;
        // The optimizer would take the first fields of a constructed struct for sort keys, and may replace those.
        let is_constructed =
            matches!((&value.expr, &value.data_type), (Expr::Struct(_) | Expr::Case(..), Type::Struct(_)));
        if self.syntax.order.is_empty() && !(is_constructed && self.scope.rules.has_coercible_columns) {
            return Ok(new_call(Function::Min, value.clone(), value.data_type));
        }
        let row = unless_null(vec![value.expr.clone()], sortable_row(self.sort_keys()?, value));
        Ok(self.extreme_row(Function::Min, row))
    }

    /// `ARG_MIN` and `ARG_MAX`. `ORDER BY` decides among equal keys.
    pub(super) fn by_key(&mut self, is_descending: bool) -> Result<AggregateCall, Error> {
        let [value, key] = self.exact_arguments("value, key")?;
        let operands = vec![value.expr.clone(), key.expr.clone()];
        let mut keys = vec![(self.sort_value(key)?, SortKey { column: 0, is_descending, nulls_first: true })];
        keys.extend(self.sort_keys()?);
        Ok(self.extreme_row(Function::Min, unless_null(operands, sortable_row(keys, value))))
    }

    /// Makes the key of `WITHIN GROUP` the first argument. Returns whether it is descending.
    fn take_ordered_set(&mut self) -> Result<bool, Error> {
        if !self.syntax.is_within_group {
            return Ok(false);
        }
        let [order] = self.syntax.order else {
            return Err(Error::at(self.at, format!("WITHIN GROUP of {} takes one sort key", self.name)));
        };
        let value = self.compile(&order.expr)?;
        if self.scope.rules.has_postgres_aggregates && matches!(value.data_type, Type::Array(_)) {
            return Err(self.undefined_for(&value).expected("ORDER BY with LIMIT in a subquery"));
        }
        self.arguments.insert(0, value);
        Ok(sort_key(order, 0, self.scope.rules)?.is_descending)
    }

    pub(super) fn mode(&mut self) -> Result<AggregateCall, Error> {
        let is_descending = self.take_ordered_set()?;
        let [value] = self.exact_arguments("value) or MODE() WITHIN GROUP (ORDER BY value")?;
        let value = self.comparable(value)?;
        let function = match (self.syntax.is_distinct, is_descending) {
            (false, _) => Function::Mode { is_descending },
            (true, false) => Function::Min,
            (true, true) => Function::Max,
        };
        Ok(new_call(function, value.clone(), value.data_type))
    }

    pub(super) fn median(&mut self) -> Result<AggregateCall, Error> {
        let [value] = self.exact_arguments("value")?;
        let (is_continuous, is_distinct) = (interpolated_type(&value.data_type).is_some(), self.syntax.is_distinct);
        self.percentile_of(value, Percentile { fraction: 0.5, is_continuous, is_descending: false, is_distinct })
    }

    pub(super) fn percentile(&mut self, is_continuous: bool) -> Result<AggregateCall, Error> {
        let is_descending = self.take_ordered_set()?;
        let usage = format!("value, fraction) or {}(fraction) WITHIN GROUP (ORDER BY value", self.name);
        let [value, fraction] = self.exact_arguments(&usage)?;
        crate::compile::parameters::infer_as(&fraction.expr, &Type::Double, &self.scope.context);
        let fraction = self.constant(&fraction, "fraction")?.as_double().filter(|it| (0.0..=1.0).contains(it));
        let mut fraction = fraction
            .ok_or_else(|| Error::at(self.at, format!("invalid fraction for {}", self.name)).expected("0 to 1"))?;
        if !is_continuous && !self.scope.rules.has_postgres_aggregates {
            // The nearest double can be greater than the fraction: 0.55 of 100 would be the 56th value.
            fraction = fraction.next_down().max(0.0);
        }
        self.percentile_of(
            value,
            Percentile { fraction, is_continuous, is_descending, is_distinct: self.syntax.is_distinct },
        )
    }

    fn percentile_of(&self, mut value: TypedExpr, percentile: Percentile) -> Result<AggregateCall, Error> {
        if percentile.is_continuous {
            let error = || self.undefined_for(&value).expected("a number or a time, or PERCENTILE_DISC");
            let data_type = interpolated_type(&value.data_type).ok_or_else(error)?;
            if data_type != value.data_type {
                value = cast_to(value, &data_type, false, self.at)?;
            }
        }
        let value = self.comparable(value)?;
        Ok(new_call(Function::Percentile(percentile), value.clone(), value.data_type))
    }
}

/// The type of a value between two of this type.
fn interpolated_type(data_type: &Type) -> Option<Type> {
    match data_type {
        Type::Date => Some(Type::Timestamp),
        Type::Double | Type::Timestamp | Type::Time | Type::Interval => Some(data_type.clone()),
        _ if data_type.is_micros() => Some(data_type.clone()),
        Type::Null => Some(Type::Double),
        other => precision_and_scale(other).map(|_| Type::Double),
    }
}
