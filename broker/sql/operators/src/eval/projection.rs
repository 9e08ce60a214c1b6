//! The filters and output columns of an operator, compiled together: common calls are evaluated
//! once, and adjacent columns or fields of a struct are copied at once.

use std::cell::OnceCell;
use std::ops::Range;

use leat_rows::chunk::{CHUNK_ROWS, Chunk, Selection, is_selected};
use leat_rows::{Batch, Row};
use leat_values::expr::{EvalError, Expr, SuppressedFailures};
use leat_values::value::Value;

use super::chunk::ChunkScope;
use super::common::CommonCalls;
use super::node::{Node, Path, Scope};
use super::operand::struct_fields_from;
use super::vector::Vector;

#[derive(Debug)]
pub(crate) struct Projection {
    filters: Vec<Node>,
    steps: Vec<Step>,
    common: Vec<OnceCell<Value>>,
    /// The number of leading filters that have kernels.
    kernel_filters: usize,
    /// If the output only copies input columns: these, and how often one occurs at most.
    copied_columns: Option<(Vec<usize>, usize)>,
}

/// What the kernels of a projection have computed for a chunk.
#[derive(Debug)]
pub(crate) struct ChunkResults {
    /// The rows that pass the filters with kernels.
    pub(crate) passing: Selection,
    failed: Selection,
    /// For each [`Step::Kernel`].
    vectors: Vec<Option<Vector>>,
}

impl ChunkResults {
    /// Leaves every row to the scalar evaluator.
    pub(crate) const NONE: ChunkResults = ChunkResults { passing: 0, failed: Selection::MAX, vectors: Vec::new() };
}

/// Appends one or more output fields.
#[derive(Debug)]
enum Step {
    Columns(Range<usize>),
    /// Fields of the struct at a path.
    Fields(Path, Range<usize>),
    Kernel(Node),
    Computed(Node),
}

impl Projection {
    pub(crate) fn new(filters: &[Expr], columns: &[Expr]) -> Projection {
        let common = CommonCalls::of(filters.iter().chain(columns));
        let mut steps: Vec<Step> = Vec::new();
        for step in columns.iter().map(|column| Step::new(Node::new(column, &common))) {
            match (steps.last_mut(), step) {
                (Some(Step::Columns(last)), Step::Columns(next)) if last.end == next.start => last.end = next.end,
                (Some(Step::Fields(parent, last)), Step::Fields(other, next))
                    if *parent == other && last.end == next.start =>
                {
                    last.end = next.end;
                }
                (_, step) => steps.push(step),
            }
        }
        let filters: Vec<Node> = filters.iter().map(|filter| Node::new(filter, &common)).collect();
        let kernel_filters = filters.iter().take_while(|filter| filter.has_kernels()).count();
        let copied_columns = copied_columns(&steps).filter(|_| kernel_filters == filters.len());
        Projection { filters, steps, common: vec![OnceCell::new(); common.len()], kernel_filters, copied_columns }
    }

    /// Whether a row can take arbitrarily long.
    pub(crate) fn can_be_slow(&self) -> bool {
        self.kernel_filters < self.filters.len() || self.steps.iter().any(|step| matches!(step, Step::Computed(_)))
    }

    pub(crate) fn evaluate(&self, chunk: Chunk<'_>) -> ChunkResults {
        let (mut scope, mut passing, mut vectors) = (ChunkScope::new(chunk), chunk.all(), Vec::new());
        for filter in &self.filters[..self.kernel_filters] {
            passing = scope.truths(filter, passing).trues;
        }
        for step in self.steps.iter().filter(|_| passing != 0) {
            if let Step::Kernel(node) = step {
                vectors.push(scope.vector(node, passing));
            }
        }
        ChunkResults { passing, failed: scope.failed, vectors }
    }

    /// Whether the output for some rows is those rows.
    pub(crate) fn keeps_all(&self, rows: &Batch) -> bool {
        let is_identity = self.copied_columns.as_ref().is_some_and(|(it, _)| it.iter().copied().eq(0..rows.arity()));
        let passes = |chunk: Chunk<'_>| {
            let results = self.evaluate(chunk);
            results.failed == 0 && results.passing == chunk.all()
        };
        // The last chunk overlaps the one before, so that it is never too short.
        let mut starts = (0..rows.len()).step_by(CHUNK_ROWS).map(|it| it.min(rows.len().saturating_sub(CHUNK_ROWS)));
        is_identity && (self.filters.is_empty() || starts.all(|first| rows.chunk(first).is_some_and(passes)))
    }

    /// Appends all passing rows of a chunk, or returns false if each needs [`Projection::apply_with`].
    pub(crate) fn gather(&self, chunk: Chunk<'_>, results: &ChunkResults, out: &mut Batch) -> bool {
        let Some((columns, copies)) = &self.copied_columns else { return false };
        results.failed == 0 && out.gather(chunk, results.passing, columns, *copies)
    }

    /// Appends the output fields of a row, or returns false if a filter excludes it. After a
    /// failure, some fields may remain.
    #[inline(always)]
    pub(crate) fn apply(
        &mut self,
        row: Row<'_>,
        failures: &SuppressedFailures,
        out: &mut Batch,
    ) -> Result<bool, EvalError> {
        self.apply_with(&ChunkResults::NONE, 0, row, failures, out)
    }

    /// Like [`Projection::apply`], for the row at an index of a chunk.
    #[inline(always)]
    pub(crate) fn apply_with(
        &mut self,
        results: &ChunkResults,
        index: usize,
        row: Row<'_>,
        failures: &SuppressedFailures,
        out: &mut Batch,
    ) -> Result<bool, EvalError> {
        let (first_filter, mut vectors) = match is_selected(results.failed, index) {
            true => (0, results.vectors[..0].iter()),
            false if is_selected(results.passing, index) => (self.kernel_filters, results.vectors.iter()),
            false => return Ok(false),
        };
        self.common.iter_mut().for_each(|result| drop(result.take()));
        let scope = &Scope { row, failures, common: &self.common };
        for filter in &self.filters[first_filter..] {
            if filter.truth(scope)? != Some(true) {
                return Ok(false);
            }
        }
        for step in &self.steps {
            match step {
                Step::Columns(columns) => match row.columns(columns.clone()) {
                    Some(columns) => out.push_fields(columns),
                    None => columns.clone().for_each(|column| out.push_field(row.field(column))),
                },
                Step::Fields(parent, fields) => {
                    let (encoded, count) =
                        struct_fields_from(parent.starting_at(row), fields.start).unwrap_or_default();
                    let copied = out.push_first_fields(encoded, count.min(fields.len()));
                    out.push_nulls(fields.len() - copied);
                }
                Step::Kernel(_) if let Some(Some(vector)) = vectors.next() => {
                    out.push_with(|data| vector.write(index, data))
                }
                Step::Kernel(node) | Step::Computed(node) => out.push_with(|data| node.write(scope, data))?,
            }
            out.check_size();
        }
        Ok(true)
    }
}

fn copied_columns(steps: &[Step]) -> Option<(Vec<usize>, usize)> {
    let mut columns: Vec<usize> = Vec::new();
    for step in steps {
        let Step::Columns(range) = step else { return None };
        columns.extend(range.clone());
    }
    let mut sorted = columns.clone();
    sorted.sort_unstable();
    Some((columns, sorted.chunk_by(|a, b| a == b).map(<[usize]>::len).max().unwrap_or(0)))
}

impl Step {
    fn new(node: Node) -> Step {
        let Node::Path(mut path) = node else {
            return if node.has_kernels() { Step::Kernel(node) } else { Step::Computed(node) };
        };
        match path.fields.pop() {
            None => Step::Columns(path.column..path.column + 1),
            Some(index) => Step::Fields(path, index..index + 1),
        }
    }
}
