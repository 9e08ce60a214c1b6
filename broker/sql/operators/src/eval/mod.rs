//! Evaluates expressions over binary rows.
//!
//! Columns, parts of columns, logic, arithmetic and comparisons of scalars allocate nothing. Values
//! are built only for the arguments of functions and casts. The operations themselves are those of
//! [`Expr`], so the two cannot disagree about a result. Predicates and arithmetic also have kernels
//! for the rows of a chunk, which leave every unusual row to the scalar evaluator.

mod call;
mod chunk;
mod common;
mod condition;
mod node;
mod operand;
mod projection;
mod vector;

use leat_rows::Row;
use leat_rows::chunk::Selection;
use leat_values::expr::{EvalError, Expr, SuppressedFailures};

pub(crate) use self::chunk::ChunkScope;
use self::common::CommonCalls;
pub(crate) use self::condition::Condition;
pub(crate) use self::node::prepared_bytes;
use self::node::{Node, Scope};
pub(crate) use self::projection::{ChunkResults, Projection};
pub(crate) use self::vector::{NumberKind, Vector};

/// An expression, prepared for binary rows. Its results equal those of [`Expr::eval_with`].
#[derive(Debug)]
pub(crate) struct Evaluator {
    node: Node,
    has_kernels: bool,
}

impl Evaluator {
    pub(crate) fn new(expr: &Expr) -> Evaluator {
        let node = Node::new(expr, &CommonCalls::default());
        Evaluator { has_kernels: node.has_kernels(), node }
    }

    /// The selected rows for which the result is true.
    pub(crate) fn select<'a>(&'a self, scope: &mut ChunkScope<'a>, selection: Selection) -> Selection {
        match self.has_kernels {
            true => scope.truths(&self.node, selection).trues,
            false => scope.truths_by_row(&self.node, selection).trues,
        }
    }

    /// The results for the selected rows, if they are numbers that kernels compute.
    pub(crate) fn vector<'a>(&'a self, scope: &mut ChunkScope<'a>, selection: Selection) -> Option<Vector> {
        if self.has_kernels { scope.vector(&self.node, selection) } else { None }
    }

    /// The result if it is an integer or a time.
    #[inline]
    pub(crate) fn int(&self, row: Row<'_>, failures: &SuppressedFailures) -> Result<Option<i64>, EvalError> {
        self.node.int(&Scope { row, failures, common: &[] })
    }

    /// Whether the result is true; null is not.
    #[inline]
    pub(crate) fn is_true(&self, row: Row<'_>, failures: &SuppressedFailures) -> Result<bool, EvalError> {
        Ok(self.node.truth(&Scope { row, failures, common: &[] })? == Some(true))
    }

    /// Appends the result to `out` as an encoded field. After a failure, a part of it may remain.
    #[inline(always)]
    pub(crate) fn write(
        &self,
        row: Row<'_>,
        failures: &SuppressedFailures,
        out: &mut Vec<u8>,
    ) -> Result<(), EvalError> {
        self.node.write(&Scope { row, failures, common: &[] }, out)
    }
}

#[cfg(test)]
mod tests;
