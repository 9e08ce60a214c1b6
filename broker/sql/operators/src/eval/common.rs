//! Finds the function calls that occur more than once in an operator's expressions, and the columns
//! that are the argument of more than one call, since decoding a string for a call allocates.

use leat_rows::codec::put_value;
use leat_values::expr::Expr;

/// The most distinct calls, and arguments, that are considered, since each is compared with all others.
const CALLS_MAX: usize = 64;

/// The calls and arguments that are evaluated at most once per row.
#[derive(Debug, Default)]
pub(super) struct CommonCalls<'a>(Vec<&'a Expr>);

impl<'a> CommonCalls<'a> {
    pub(super) fn of(expressions: impl Iterator<Item = &'a Expr>) -> CommonCalls<'a> {
        let mut counts = [Vec::new(), Vec::new()];
        expressions.for_each(|expr| count_calls(expr, &mut counts));
        CommonCalls(counts.into_iter().flatten().filter_map(|(expr, count)| (count > 1).then_some(expr)).collect())
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn position(&self, expr: &Expr) -> Option<usize> {
        self.0.iter().position(|call| is_identical(call, expr))
    }
}

/// `counts` has those of the calls, and those of their arguments.
fn count_calls<'a>(expr: &'a Expr, counts: &mut [Vec<(&'a Expr, usize)>; 2]) {
    if let Expr::Call(_, arguments, _) = expr {
        if is_repeated(expr, &mut counts[0]) {
            return;
        }
        for argument in arguments.iter().filter(|argument| is_path(argument)) {
            is_repeated(argument, &mut counts[1]);
        }
    }
    expr.for_each_child(&mut |child| count_calls(child, counts));
}

/// Counts an expression, and returns whether it has occurred before.
fn is_repeated<'a>(expr: &'a Expr, counts: &mut Vec<(&'a Expr, usize)>) -> bool {
    if let Some((_, count)) = counts.iter_mut().find(|(other, _)| is_identical(other, expr)) {
        *count += 1;
        return true;
    }
    if counts.len() < CALLS_MAX {
        counts.push((expr, 1));
    }
    false
}

fn is_path(expr: &Expr) -> bool {
    matches!(expr, Expr::Column(_)) || matches!(expr, Expr::Field(parent, _) if is_path(parent))
}

/// The decimals 1.0 and 1.00 are equal, but a function can tell them apart.
fn is_identical(a: &Expr, b: &Expr) -> bool {
    a == b && literals(a).is_some_and(|of_a| Some(of_a) == literals(b))
}

/// The encoded literals; `None` if there is a lambda, whose body is not among its operands.
fn literals(expr: &Expr) -> Option<Vec<u8>> {
    let (mut pending, mut encoded) = (vec![expr], Vec::new());
    while let Some(expr) = pending.pop() {
        match expr {
            Expr::Lambda(_) => return None,
            Expr::Literal(value) => put_value(&mut encoded, value),
            _ => expr.for_each_child(&mut |child| pending.push(child)),
        }
    }
    Some(encoded)
}
