//! The frame of a window function that does not follow a watermark.

use super::analytic::Inputs;
use super::values::evaluate;
use crate::compile::coerce::{coerce, coerce_pair};
use crate::compile::coercion;
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::typer::{RowResolver, compile_expr, location_of};
use crate::optimize::expressions::substitute;
use crate::sql::Error;
use leat_plan::graph::{Exclusion, SortKey, WindowBound, WindowFrame};
use leat_values::SqlState;
use leat_values::expr::{Comparison, Expr, NumericType, Operator};
use leat_values::value::{Type, Value};
use sqlparser::ast::{self, WindowFrameBound, WindowFrameUnits};
use sqlparser::tokenizer::Location;

/// Orders the kinds of bounds.
fn position(bound: &WindowFrameBound) -> u8 {
    match bound {
        WindowFrameBound::Preceding(None) => 0,
        WindowFrameBound::Preceding(Some(_)) => 1,
        WindowFrameBound::CurrentRow => 2,
        WindowFrameBound::Following(Some(_)) => 3,
        WindowFrameBound::Following(None) => 4,
    }
}

fn offset_error(offset: &ast::Expr) -> Error {
    Error::at(location_of(offset), "invalid offset of a frame").expected("a constant that is neither negative nor null")
}

/// A sort key, which is column 0, and that key plus or minus an offset, in a common type.
fn shift(key_type: &Type, offset: &ast::Expr, adds: bool, scope: &Scope) -> Result<(Expr, Expr, Type), Error> {
    let context = &scope.context;
    let (at, constants) = (location_of(offset), Scope::empty(scope.rules, context));
    let amount = compile_expr(offset, &mut RowResolver(&constants)).ok();
    let amount = if key_type.is_micros() { amount.map(crate::compile::time::to_micros) } else { amount };
    match (key_type, amount.as_ref().map(|it| (&it.data_type, &it.expr))) {
        // Neither an INT nor a TIME may wrap around, and a BIGINT can be a time in milliseconds.
        (Type::Integer | Type::BigInt, Some((Type::Integer | Type::BigInt, amount)))
        | (Type::BigInt | Type::Time | Type::Timestamp | Type::Interval, Some((Type::Interval, amount)))
        | (Type::TimeMicros | Type::TimestampMicros | Type::IntervalMicros, Some((Type::IntervalMicros, amount))) => {
            let amount =
                evaluate(amount, &[], at)?.as_int().filter(|it| *it >= 0).ok_or_else(|| offset_error(offset))?;
            return Ok((Expr::Column(0), saturating_shift(amount, adds), key_type.clone()));
        }
        (Type::Date | Type::Timestamp | Type::TimestampMicros, _)
        | (Type::Integer | Type::BigInt | Type::Decimal(..) | Type::Double, Some(_)) => {}
        (_, None) => return Err(offset_error(offset)),
        _ => {
            return Err(
                Error::at(at, format!("RANGE cannot add this offset to a {key_type}")).expected("ROWS or GROUPS")
            );
        }
    }
    // The name is one that the offset cannot contain.
    let (name, key) = (String::new(), TypedExpr::new(Expr::Column(0), key_type.clone()));
    let left = Box::new(ast::Expr::Identifier(ast::Ident::new(name.clone())));
    let op = if adds { ast::BinaryOperator::Plus } else { ast::BinaryOperator::Minus };
    let mut scope = Scope::of_columns(scope.rules, vec![(name, key.clone())], Vec::new(), None, context);
    // The bounds of a frame must not move back when the clocks change.
    if !std::mem::take(&mut scope.rules.zone).is_utc()
        && key_type.is_timestamp()
        && crate::compile::time::counts_days(offset, context)
    {
        crate::compile::postgresql::note("the days and months of a RANGE over a TIMESTAMPTZ are those of UTC", context);
    }
    let limit =
        compile_expr(&ast::Expr::BinaryOp { left, op, right: offset.clone().into() }, &mut RowResolver(&scope))?;
    let (key, limit, data_type) = coerce_pair(key, limit, at, context)?;
    let mut zero = Expr::Literal(Value::Int(0));
    if matches!(key_type, Type::Decimal(..) | Type::Double) {
        zero = coerce(TypedExpr::new(zero, Type::Integer), key_type, at, context)?;
    }
    let comparison = if adds { Comparison::GtEq } else { Comparison::LtEq };
    let is_valid = Expr::Compare(comparison, limit.clone().into(), key.clone().into());
    if evaluate(&is_valid, &[evaluate(&zero, &[], at)?], at)? != Value::Bool(true) {
        return Err(offset_error(offset));
    }
    Ok((key, limit, data_type))
}

/// Column 0 plus or minus an amount. Beyond 64 bits it is a value that sorts past every integer.
fn saturating_shift(amount: i64, adds: bool) -> Expr {
    let (operator, comparison, last, beyond) = match adds {
        true => (Operator::Add, Comparison::Gt, i64::MAX - amount, Value::Double(0.0)),
        false => (Operator::Subtract, Comparison::Lt, i64::MIN + amount, Value::Bool(false)),
    };
    let int = |value| Box::new(Expr::Literal(Value::Int(value)));
    let overflows = Expr::Compare(comparison, Expr::Column(0).into(), int(last));
    let sum = Expr::Arithmetic(operator, NumericType::BigInt, Expr::Column(0).into(), int(amount));
    Expr::Case(vec![(overflows, Expr::Literal(beyond))], sum.into())
}

impl Inputs<'_> {
    pub(super) fn frame(
        &mut self,
        frame: Option<&ast::WindowFrame>,
        exclusion: Exclusion,
        order: &[SortKey],
        at: Location,
    ) -> Result<WindowFrame, Error> {
        let Some(ast::WindowFrame { units, start_bound: start, end_bound }) = frame else {
            return Ok(WindowFrame { start: WindowBound::Unbounded, end: WindowBound::Groups(0), exclusion });
        };
        let end = end_bound.as_ref().unwrap_or(&WindowFrameBound::CurrentRow);
        if position(start) > position(end)
            || *start == WindowFrameBound::Following(None)
            || *end == WindowFrameBound::Preceding(None)
        {
            return Err(Error::of(
                SqlState::WINDOWING_ERROR,
                at,
                format!("a frame cannot start at {start} and end at {end}"),
            ));
        }
        Ok(WindowFrame { start: self.bound(*units, start, order)?, end: self.bound(*units, end, order)?, exclusion })
    }

    fn bound(
        &mut self,
        units: WindowFrameUnits,
        bound: &WindowFrameBound,
        order: &[SortKey],
    ) -> Result<WindowBound, Error> {
        let counted = if units == WindowFrameUnits::Rows { WindowBound::Rows } else { WindowBound::Groups };
        let (offset, follows) = match bound {
            WindowFrameBound::CurrentRow => return Ok(counted(0)),
            WindowFrameBound::Preceding(None) | WindowFrameBound::Following(None) => return Ok(WindowBound::Unbounded),
            WindowFrameBound::Preceding(Some(offset)) => (&**offset, false),
            WindowFrameBound::Following(Some(offset)) => (&**offset, true),
        };
        let at = location_of(offset);
        if units != WindowFrameUnits::Range {
            let count = coerce(self.compile(offset)?, &Type::BigInt, at, &self.scope.context)?;
            let count = if count.is_constant() { evaluate(&count, &[], at)?.as_int() } else { None };
            let count = count.filter(|count| *count >= 0).ok_or_else(|| offset_error(offset))?;
            return Ok(counted(if follows { count } else { -count }));
        }
        let &[key] = order else {
            return Err(Error::of(
                SqlState::WINDOWING_ERROR,
                at,
                "RANGE with an offset needs one expression in ORDER BY",
            )
            .expected("ROWS or GROUPS"));
        };
        let mut field = self.fields[key.column].clone();
        if let Ok(TypedExpr { data_type: Type::Integer | Type::BigInt, .. }) = self.compile(offset)
            && field.data_type != Type::Date
            && !matches!(field.data_type, Type::Decimal(..))
        {
            let hint = self.scope.hint(&field.expr);
            let number = coercion::assigned(TypedExpr::new(field.expr, field.data_type), &hint, &Type::BigInt);
            field = super::relation::field_of(field.name, number);
        }
        let (value, limit, data_type) = shift(&field.data_type, offset, follows != key.is_descending, self.scope)?;
        let [column, limit] = [value, limit].map(|mut expr| {
            substitute(&mut expr, std::slice::from_ref(&field.expr));
            self.add("range", TypedExpr::new(expr, data_type.clone()))
        });
        Ok(WindowBound::Range { key: SortKey { column, ..key }, limit })
    }
}
