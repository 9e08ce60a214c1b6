//! Comparisons of rows, such as `(a, b) < (1, 2)`, as conditions on their fields.

use super::session::DialectRules;
use super::typer::location_of;
use crate::sql::walk::{contains, function_name, operands};
use crate::sql::{Error, balanced_tree};
use leat_values::SqlState;
use sqlparser::ast::{BinaryOperator, Expr, UnaryOperator};

/// The most text that `IN` may repeat: its row, once for each row of the list.
const REPEATED_BYTES_MAX: usize = 1 << 20;

type Pair<'a> = (&'a Expr, &'a Expr);

fn is_row(expr: &Expr) -> bool {
    matches!(expr, Expr::Tuple(fields) if !fields.is_empty())
}

fn is_row_call(expr: &Expr) -> bool {
    function_name(expr).is_some_and(|name| name == "ROW") && !operands(expr).is_empty()
}

fn binary(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    Expr::BinaryOp { left: left.into(), op, right: right.into() }
}

fn negate_if(expr: Expr, is_negated: bool) -> Expr {
    if is_negated { Expr::UnaryOp { op: UnaryOperator::Not, expr: expr.into() } } else { expr }
}

fn all(conditions: impl Iterator<Item = Expr>) -> Expr {
    balanced_tree(conditions.collect(), &BinaryOperator::And)
}

fn fields(expr: &Expr) -> Vec<&Expr> {
    if is_row(expr) || is_row_call(expr) { operands(expr) } else { vec![expr] }
}

fn pairs<'a>(left: &'a Expr, right: &'a Expr) -> Result<Vec<Pair<'a>>, Error> {
    let (first, second) = (fields(left), fields(right));
    let at = location_of(first.first().copied().unwrap_or(left));
    if first.len() != second.len() {
        return Err(Error::of(
            SqlState::SYNTAX_ERROR,
            at,
            format!("rows of {} and {} values can't be compared", first.len(), second.len()),
        ));
    }
    // Fields are repeated, so each level would double the expression.
    if first
        .iter()
        .chain(&second)
        .any(|field| contains(field, |it| is_row(it) || (is_row_call(left) && is_row_call(it))))
    {
        return Err(Error::unsupported(at, "a row within a row is not supported").expected("one list of values"));
    }
    Ok(first.into_iter().zip(second).collect())
}

/// The first pair that differs decides an order.
fn compare(pairs: &[Pair<'_>], op: &BinaryOperator) -> Expr {
    use BinaryOperator::{And, Gt, Lt, LtEq, NotEq, Or};
    if let [(left, right)] = *pairs {
        return binary(left.clone(), op.clone(), right.clone());
    }
    let (first, rest) = pairs.split_at(pairs.len() / 2);
    let after_tie = || binary(compare(first, &BinaryOperator::Eq), And, compare(rest, op));
    match op {
        BinaryOperator::Eq => after_tie(),
        NotEq => binary(compare(first, op), Or, compare(rest, op)),
        Lt | LtEq => binary(compare(first, &Lt), Or, after_tie()),
        _ => binary(compare(first, &Gt), Or, after_tie()),
    }
}

/// The condition that a predicate over rows stands for; `None` for any other expression.
pub(super) fn expand(expr: &Expr, rules: DialectRules) -> Result<Option<Box<Expr>>, Error> {
    use BinaryOperator::{And, Gt, GtEq, Lt, LtEq, NotEq, Or};
    // In the other dialects, `ROW` builds a struct.
    let is_row = |expr: &Expr| is_row(expr) || (rules.has_postgres_types && is_row_call(expr));
    let boxed = |expr: &Expr| Box::new(expr.clone());
    Ok(Some(Box::new(match expr {
        _ if !rules.corrections.has_compound_comparisons => return Ok(None),
        Expr::BinaryOp { left, op: op @ (BinaryOperator::Eq | NotEq | Lt | LtEq | Gt | GtEq), right }
            if is_row(left) || is_row(right) =>
        {
            compare(&pairs(left, right)?, op)
        }
        Expr::IsDistinctFrom(left, right) | Expr::IsNotDistinctFrom(left, right) if is_row(left) || is_row(right) => {
            let same =
                pairs(left, right)?.into_iter().map(|(left, right)| Expr::IsNotDistinctFrom(boxed(left), boxed(right)));
            negate_if(all(same), matches!(expr, Expr::IsDistinctFrom(..)))
        }
        Expr::IsNull(row) if is_row(row) => all(fields(row).into_iter().map(boxed).map(Expr::IsNull)),
        Expr::IsNotNull(row) if is_row(row) => all(fields(row).into_iter().map(boxed).map(Expr::IsNotNull)),
        Expr::Between { expr: row, negated, low, high } if is_row(row) => {
            negate_if(binary(compare(&pairs(row, low)?, &GtEq), And, compare(&pairs(row, high)?, &LtEq)), *negated)
        }
        Expr::InList { expr: row, list, negated } if is_row(row) => {
            if row.to_string().len() * list.len() > REPEATED_BYTES_MAX {
                return Err(Error::at(location_of(expr), "this list of rows is too long").expected("IN (VALUES ...)"));
            }
            let matches = list.iter().map(|other| pairs(row, other).map(|pairs| compare(&pairs, &BinaryOperator::Eq)));
            negate_if(balanced_tree(matches.collect::<Result<_, _>>()?, &Or), *negated)
        }
        _ => return Ok(None),
    })))
}
