//! The event time that `WATERMARK` or the option `timestamp` selects.

use super::columns::is_proctime;
use super::options::Options;
use crate::compile::catalog::{Definition, Dialect};
use crate::compile::context::CompileContext;
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::session::{DialectRules, Session};
use crate::compile::time::to_millis;
use crate::compile::typer::{RowResolver, compile_expr};
use crate::sql::{self, Define, Error, Setting};
use leat_plan::Field;
use leat_values::SqlState;
use leat_values::expr::Expr;
use leat_values::value::Type;
use sqlparser::ast;

/// The result timestamp selected by the `timestamp` option, as an expression over the key columns
/// followed by the value columns.
pub(in crate::compile) fn result_timestamp(
    options: &Options<'_>,
    key: &[Field],
    value: &[Field],
    context: &CompileContext,
) -> Result<Option<Expr>, Error> {
    let Some(setting) = options.find("timestamp") else { return Ok(None) };
    let name = sql::Identifier { text: setting.value.clone(), quoted: false, schema: None, at: setting.value_location };
    let Some(index) = key.iter().chain(value).position(|field| name.matches(&field.name)) else {
        let error = Error::of(
            SqlState::UNDEFINED_COLUMN,
            setting.value_location,
            format!("the result has no column '{}'", setting.value),
        );
        return Err(error.suggest(&setting.value, key.iter().chain(value).map(|field| field.name.as_str())));
    };
    let data_type = key.iter().chain(value).nth(index).map_or(Type::Null, |field| field.data_type.clone());
    let rules = DialectRules::latest(Dialect::Ksql);
    to_timestamp_expr(options, setting, TypedExpr::new(Expr::Column(index), data_type), rules, context).map(Some)
}

/// Converts a column to a timestamp. The column holds milliseconds, or a string in the format of
/// the `timestamp_format` option.
fn to_timestamp_expr(
    options: &Options<'_>,
    setting: &Setting,
    time: TypedExpr,
    rules: DialectRules,
    context: &CompileContext,
) -> Result<Expr, Error> {
    match (options.find("timestamp_format"), &time.data_type) {
        (Some(format), Type::String) => {
            crate::compile::call::parse_time(time.expr, &format.value, rules, format.value_location, context)
        }
        (None, Type::BigInt | Type::Timestamp | Type::TimestampMicros) => Ok(to_millis(time).expr),
        (_, data_type) => {
            let error = Error::at(setting.value_location, format!("'{}' is a {data_type}", setting.value));
            Err(error.expected("a BIGINT or TIMESTAMP, or a VARCHAR with timestamp_format"))
        }
    }
}

pub(super) fn set_event_time(
    define: &Define,
    options: &Options<'_>,
    definition: &mut Definition,
    session: &Session,
    context: &CompileContext,
) -> Result<(), Error> {
    if let Some((column, expr)) = &define.watermark {
        let scope = Scope::new(definition, None, session, context);
        let time = scope.column(column)?;
        if !matches!(time.data_type, Type::Timestamp | Type::TimestampMicros | Type::BigInt) {
            return Err(
                Error::at(column.at, format!("'{}' is a {}", column.text, time.data_type)).expected("a TIMESTAMP(3)")
            );
        }
        let (time_expr, out_of_orderness_ms) = match expr {
            ast::Expr::BinaryOp { left, op: ast::BinaryOperator::Minus, right } => match right.as_ref() {
                ast::Expr::Interval(interval) => (left.as_ref(), sql::interval_ms(interval)),
                _ => (expr, None),
            },
            _ => (expr, Some(0)),
        };
        let at = crate::compile::typer::location_of(expr);
        let is_watermark_column = compile_expr(time_expr, &mut RowResolver(&scope))? == time;
        let Some(out_of_orderness_ms) = out_of_orderness_ms.filter(|ms| is_watermark_column && *ms >= 0) else {
            return Err(Error::unsupported(at, "this watermark is not supported yet")
                .expected(format!("{0} or {0} - INTERVAL '5' SECOND", column.text)));
        };
        definition.time_column = definition.columns.iter().position(|other| column.matches(&other.name));
        (definition.event_time, definition.out_of_orderness_ms) = (Some(to_millis(time).expr), out_of_orderness_ms);
    }
    if definition.append_time {
        definition.time_column = define.columns.iter().position(is_proctime);
    }
    if let Some(setting) = options.find("timestamp") {
        let name =
            sql::Identifier { text: setting.value.clone(), quoted: false, schema: None, at: setting.value_location };
        let mut time = Scope::new(definition, None, session, context).column(&name)?;
        if definition.dialect.is_standard() && time.data_type.is_timestamp() {
            let index_of = |matches: &dyn Fn(&str) -> bool| definition.columns.iter().position(|it| matches(&it.name));
            definition.time_column = index_of(&|other| other == name.text).or(index_of(&|other| name.matches(other)));
        }
        if time.data_type == Type::Date && session.corrections().has_date_event_times {
            time = crate::compile::coerce::cast_to(time, &Type::Timestamp, false, setting.value_location)?;
        }
        definition.event_time =
            Some(to_timestamp_expr(options, setting, time, session.declared_rules(definition.dialect), context)?);
    }
    Ok(())
}

impl Definition {
    /// The `TIMESTAMP(6)` whose millisecond is the event time.
    pub(in crate::compile) fn micros_event_time(&self) -> Option<Expr> {
        match &self.event_time {
            Some(time) => crate::compile::time::micros_operand(time).cloned(),
            None => self.time_column.filter(|&it| self.columns[it].data_type.is_micros()).map(Expr::Column),
        }
    }
}
