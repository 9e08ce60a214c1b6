//! The condition of a join or of `HAVING`.

use leat_rows::Row;
use leat_values::expr::{EvalError, Expr, SuppressedFailures};

use super::Evaluator;

#[derive(Debug)]
pub(crate) struct Condition {
    conjuncts: Vec<Evaluator>,
    is_strict: bool,
}

impl Condition {
    /// Unless `is_strict`, a failure counts as false.
    pub(crate) fn new(condition: &Expr, is_strict: bool) -> Condition {
        let (mut conjuncts, mut pending) = (Vec::new(), vec![condition]);
        while let Some(expr) = pending.pop() {
            match expr {
                Expr::And(left, right) => pending.extend([&**right, &**left]),
                _ => conjuncts.push(Evaluator::new(expr)),
            }
        }
        Condition { conjuncts, is_strict }
    }

    /// Fails only for a row that no other conjunct excludes.
    #[inline]
    pub(crate) fn test(&self, row: Row<'_>) -> Result<bool, EvalError> {
        let mut result = Ok(true);
        for conjunct in &self.conjuncts {
            match conjunct.is_true(row, &SuppressedFailures::default()) {
                Ok(true) => {}
                Err(error) if self.is_strict => result = result.and(Err(error)),
                Ok(false) | Err(_) => return Ok(false),
            }
        }
        result
    }
}
