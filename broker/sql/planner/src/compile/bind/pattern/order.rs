//! `PARTITION BY`, `ORDER BY` and `WITHIN` of `MATCH_RECOGNIZE`.

use crate::compile::bind::order::{sort_field, sort_key};
use crate::compile::bind::relation::{Relation, column_of, field_of};
use crate::compile::bind::{Binder, Context};
use crate::compile::coerce::coerce;
use crate::compile::context::CompileContext;
use crate::compile::over::partition_keys;
use crate::compile::query::implicit_name;
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::session::DialectRules;
use crate::compile::typer::ConstantResolver;
use crate::compile::typer::{RowResolver, compile_expr, location_of};
use crate::notice::{Code, Notice};
use crate::sql::walk::{contains, function_name};
use crate::sql::{Error, MatchClause};
use leat_plan::Field;
use leat_plan::graph::MatchRecognize;
use leat_values::expr::Expr;
use leat_values::expr::time::MICROS_PER_MS;
use leat_values::postgres::PgType;
use leat_values::value::Type;
use sqlparser::ast;
use sqlparser::tokenizer::Location;

pub(super) fn needs_time(form: &str, at: Location) -> Error {
    Error::at(at, format!("{form} needs rows in the order of time"))
        .expected("an ORDER BY that starts with a TIMESTAMP, a DATE or a BIGINT of milliseconds, ascending")
}

pub(super) fn within_ms(interval: &ast::Expr, rules: DialectRules, context: &CompileContext) -> Result<i64, Error> {
    let ms = match interval {
        ast::Expr::Interval(_) => crate::compile::time::literal_ms(interval, rules, context),
        _ => parameter_ms(interval, rules, context),
    };
    ms.filter(|ms| *ms > 0).ok_or_else(|| {
        Error::at(location_of(interval), "invalid interval for WITHIN")
            .expected("a positive constant of whole milliseconds, without months or years")
    })
}

fn parameter_ms(interval: &ast::Expr, rules: DialectRules, context: &CompileContext) -> Option<i64> {
    crate::compile::parameters::declare(interval, || Some(PgType::INTERVAL), context);
    let value =
        compile_expr(interval, &mut ConstantResolver(rules, context)).ok().filter(|it| it.expr.is_constant())?;
    let length = value.expr.eval(&[]).ok()?.as_int()?;
    match value.data_type {
        Type::Interval => Some(length),
        Type::IntervalMicros if length % MICROS_PER_MS == 0 => Some(length / MICROS_PER_MS),
        _ => None,
    }
}

/// Compiles a key. A column keeps its declared name.
fn key_field(expr: &ast::Expr, position: usize, scope: &Scope, cx: Context<'_>) -> Result<Field, Error> {
    if matches!(expr, ast::Expr::Value(ast::ValueWithSpan { value: ast::Value::Number(..), .. })) {
        let error = Error::at(location_of(expr), "MATCH_RECOGNIZE cannot be partitioned or ordered by a position");
        return Err(error.expected("the name of a column"));
    }
    let value = compile_expr(expr, &mut RowResolver(scope))?;
    let name = implicit_name(expr, cx.session).unwrap_or_else(|| cx.session.generated_name(&format!("key_{position}")));
    let declared = scope.declared_columns().find(|(_, it)| it.1 == value && it.0.eq_ignore_ascii_case(&name));
    Ok(field_of(declared.map_or(name, |(_, (name, _))| name.clone()), value))
}

pub(super) fn partition_fields(clause: &MatchClause, scope: &Scope, cx: Context<'_>) -> Result<Vec<Field>, Error> {
    let mut keys: Vec<Field> = Vec::new();
    for expr in &clause.partition_by {
        let key = key_field(expr, keys.len(), scope, cx)?;
        // Equal values of such a type can have different bytes.
        if partition_keys(std::slice::from_ref(expr), scope, cx.session)?.iter().any(|it| it.data_type != key.data_type)
        {
            let error = Error::unsupported(location_of(expr), "MATCH_RECOGNIZE cannot be partitioned by JSON");
            return Err(error.expected("a cast to TEXT"));
        }
        if !keys.contains(&key) {
            keys.push(key);
        }
    }
    Ok(keys)
}

impl Binder<'_> {
    /// Sets the time and the order of a plan, and returns the values of `ORDER BY`.
    pub(super) fn order_pattern(
        &mut self,
        input: &mut Relation,
        clause: &MatchClause,
        plan: &mut MatchRecognize,
        cx: Context<'_>,
    ) -> Result<Vec<Field>, Error> {
        let values = clause.order_by.iter().enumerate().map(|(index, it)| key_field(&it.expr, index, &input.scope, cx));
        let values: Vec<Field> = values.collect::<Result<_, _>>()?;
        let sorted = Vec::from_iter(values.iter().map(|value| sort_field(value.clone(), &input.scope)));
        for (order, column) in clause.order_by.iter().zip(self.append(input, &sorted)?) {
            plan.order.push(sort_key(order, column, input.scope.rules)?);
        }
        let first = plan.order.first().filter(|key| !key.is_descending);
        let first = first.map(|key| TypedExpr::new(Expr::Column(key.column), values[0].data_type.clone()));
        let at = clause.order_by.first().map_or(clause.at, |first| location_of(&first.expr));
        let is_time_call =
            |it: &ast::Expr| matches!(function_name(it).as_deref(), Some("MATCH_ROWTIME" | "MATCH_PROCTIME"));
        if !self.is_batch {
            let time = first.as_ref().and_then(|first| self.await_time(&mut input.time, &first.expr));
            plan.time = Some(time.ok_or_else(|| not_by_event_time(input, at))?);
        } else if plan.within_ms.is_some() || clause.expressions().any(|expr| contains(expr, is_time_call)) {
            let is_number = |it: &TypedExpr| it.data_type == Type::BigInt && !input.time.is_event_time(&it.expr);
            if plan.within_ms.is_some() && first.as_ref().is_some_and(is_number) {
                self.notice(Notice::new(
                    Code::Semantics,
                    "WITHIN reads the first value of ORDER BY as milliseconds. If it has another unit, order by a \
                     TIMESTAMP.",
                ));
            }
            plan.time = first.clone().map_or(Ok(None), |first| self.append_millis(input, first, at))?;
        }
        if plan.time.is_some() {
            plan.micros_time =
                first.filter(|first| first.data_type.is_micros()).and_then(|first| column_of(&first.expr));
            plan.nulls_first = plan.order.remove(0).nulls_first && self.is_batch;
        } else if plan.within_ms.is_some() {
            return Err(needs_time("WITHIN", at));
        }
        Ok(values)
    }

    /// The column with the milliseconds of a value, if that is a time.
    fn append_millis(&mut self, input: &mut Relation, value: TypedExpr, at: Location) -> Result<Option<usize>, Error> {
        let time = match value.data_type {
            Type::BigInt => value.expr,
            Type::Date | Type::Timestamp | Type::TimestampMicros => {
                coerce(crate::compile::time::to_millis(value), &Type::Timestamp, at, self.context)?
            }
            _ => return Ok(None),
        };
        self.append_one(input, "time", time, Type::Timestamp).map(Some)
    }
}

fn not_by_event_time(input: &Relation, at: Location) -> Error {
    let declared = input.scope.declared_columns().find(|(_, (_, value))| input.time.is_event_time(&value.expr));
    let remedy = match declared.map(|(_, (name, _))| name.as_str()).or(input.time.row.map(|_| "ROWTIME")) {
        Some(name) => format!("ORDER BY {name}, or a batch query"),
        None => "an input with an event time, which a regular join removes but JOIN ... WITHIN keeps, or a batch query"
            .to_owned(),
    };
    Error::at(at, "in a continuous statement, MATCH_RECOGNIZE must be ordered by event time first, ascending")
        .expected(remedy)
}
