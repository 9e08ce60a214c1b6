//! PostgreSQL's `OVERLAPS`, in which a period excludes its end.

use super::{convert, is_month_interval, is_temporal};
use crate::compile::lambda::with_values;
use crate::compile::scope::TypedExpr;
use crate::compile::typer::{Resolver, apply_operator, compile_expr, location_of};
use crate::sql::Error;
use crate::sql::walk::{contains, row_values};
use leat_values::expr::{Comparison, Expr};
use leat_values::value::Type;
use sqlparser::ast::{self, BinaryOperator};

pub(in crate::compile) fn overlaps(periods: [&ast::Expr; 2], resolver: &mut dyn Resolver) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    let (rules, at) = (resolver.rules(), location_of(row_values(periods[0]).first().unwrap_or(periods[0])));
    let invalid = || Error::at(at, "OVERLAPS requires two periods").expected("(start, end) or (start, interval)");
    let mut bounds = Vec::new();
    for period in periods {
        let [start, end] = row_values(period) else { return Err(invalid()) };
        // A length is compiled twice, so each level would double the work.
        if contains(period, |it| matches!(it, ast::Expr::BinaryOp { op: BinaryOperator::Overlaps, .. })) {
            return Err(Error::at(at, "OVERLAPS cannot be nested"));
        }
        let first = compile_expr(start, resolver)?;
        let last = match (!is_month_interval(end, context)).then(|| compile_expr(end, resolver)).transpose()? {
            Some(time) if !time.data_type.is_interval() => time,
            _ => apply_operator(first.clone(), (start, &BinaryOperator::Plus, end), at, resolver)?,
        };
        bounds.extend([first, last]);
    }
    crate::compile::postgresql::align(&mut bounds, resolver, at)?;
    let written = bounds.iter().find(|it| is_temporal(&it.data_type)).ok_or_else(invalid)?;
    let to = if written.data_type.is_time_of_day() { Type::Time } else { Type::Timestamp };
    let to = if bounds.iter().any(|it| super::has_micros(it, rules)) { to.in_micros() } else { to };
    let mut bounds =
        bounds.into_iter().map(|it| convert(it, &to, rules, at, context)).collect::<Result<Vec<_>, _>>()?;
    let ordered = with_values(bound(0, false), vec![bound(0, true), bound(2, false), bound(2, true)], intersect());
    Ok(TypedExpr::new(with_values(bounds.remove(0), bounds, ordered), Type::Boolean))
}

fn compare(op: Comparison, left: usize, right: usize) -> Box<Expr> {
    Box::new(Expr::Compare(op, Expr::Column(left).into(), Expr::Column(right).into()))
}

/// The earlier or the later of the two columns from `first`. Null is the later one.
fn bound(first: usize, is_end: bool) -> Expr {
    let is_reversed =
        Expr::Or(Expr::IsNull(Expr::Column(first).into()).into(), compare(Comparison::Gt, first, first + 1));
    let column = |is_second: bool| Expr::Column(first + usize::from(is_second));
    Expr::Case(vec![(is_reversed, column(!is_end))], column(is_end).into())
}

/// The SQL standard's condition over the four bounds. Its redundant terms decide between null and a result.
fn intersect() -> Expr {
    use Comparison::{Eq, Gt, Lt, NotEq};
    let starts_within = |own: usize, other: usize| {
        let is_before_end = Expr::Or(compare(Lt, own, other + 1), compare(Lt, own + 1, other + 1));
        Box::new(Expr::And(compare(Gt, own, other), is_before_end.into()))
    };
    let start_together = Expr::And(compare(Eq, 0, 2), Expr::Or(compare(Eq, 1, 3), compare(NotEq, 1, 3)).into());
    Expr::Or(Expr::Or(starts_within(0, 2), starts_within(2, 0)).into(), start_together.into())
}
