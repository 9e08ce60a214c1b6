//! Filters and projects rows.

use leat_plan::graph::Calc;
use leat_rows::chunk::{CHUNK_ROWS, indexes};
use leat_rows::codec::{CorruptState, tag};
use leat_rows::{Batch, Meta, Row};
use leat_values::expr::SuppressedFailures;

use super::failures::{Placeholder, PlaceholderBuilder};
use crate::eval::{ChunkResults, Projection, prepared_bytes};
use crate::operator::{Context, Operator, Setup, Step, StepResult};
use crate::side_outputs::Cause;

/// Expressions can be arbitrarily slow, so a short run evaluates no more rows than this.
const SHORT_RUN_ROWS: usize = CHUNK_ROWS;

/// Ordinary expressions are part of a task's fixed cost.
const UNCHARGED_BYTES: usize = 16 << 10;

#[derive(Debug)]
struct CalcOperator {
    projection: Projection,
    projection_bytes: usize,
    failures: SuppressedFailures,
    /// If a rejected upsert deletes its key: the input columns that mark a deletion.
    deletion_columns: Vec<usize>,
    placeholders: Option<PlaceholderBuilder>,
    input_placeholder: Option<Placeholder>,
    stops_at_rejection: bool,
    /// The next input row. A projection can make rows much larger, so it yields too.
    next_row: usize,
    call_rows_max: usize,
    arity: usize,
    /// The output of a call that reached `call_rows_max`. The next call continues this batch.
    unfinished: Option<Batch>,
}

pub(super) fn build(calc: &Calc, setup: &Setup) -> Box<dyn Operator> {
    let filters = Vec::from_iter(setup.failures.deferred_condition.iter().chain(&calc.filters).cloned());
    Box::new(CalcOperator {
        projection: Projection::new(&filters, &calc.projection),
        projection_bytes: filters.iter().chain(&calc.projection).map(prepared_bytes).sum(),
        failures: SuppressedFailures::default(),
        deletion_columns: if setup.reconciles_tables { setup.deletion_columns.clone() } else { Vec::new() },
        placeholders: setup.failures.placeholder.as_ref().map(|it| it.builder(calc)),
        input_placeholder: setup.failures.input_placeholder.clone(),
        stops_at_rejection: setup.stops_at_rejection,
        next_row: 0,
        call_rows_max: usize::MAX,
        arity: calc.projection.len(),
        unfinished: None,
    })
}

impl CalcOperator {
    #[inline]
    fn is_placeholder(&self, row: Row<'_>) -> bool {
        self.input_placeholder.as_ref().is_some_and(|it| it.matches(row))
    }

    #[cold]
    fn emit_placeholder(&mut self, row: Row<'_>, meta: &Meta, out: &mut Batch) -> Result<(), CorruptState> {
        if self.placeholders.as_mut().is_some_and(|it| it.push_fields(row, out)) {
            out.finish_row(*meta)
        } else {
            Ok(())
        }
    }

    /// Passes a rejected upsert on as a deletion, so that the previous row of its key does not stay.
    #[cold]
    fn emit_deletion(&mut self, row: Row<'_>, meta: &Meta, out: &mut Batch) -> Result<(), CorruptState> {
        if self.deletion_columns.is_empty() {
            return Ok(());
        }
        let mut deletion = Batch::new(row.arity());
        for column in 0..row.arity() {
            deletion.push_field(if self.deletion_columns.contains(&column) { &[tag::TRUE] } else { row.field(column) });
        }
        match self.projection.apply(deletion.pending(), &self.failures, out) {
            Ok(true) => out.finish_row(*meta)?,
            Ok(false) | Err(_) => out.discard_row(),
        }
        Ok(())
    }
}

impl Operator for CalcOperator {
    fn use_short_runs(&mut self) {
        if self.projection.can_be_slow() {
            self.call_rows_max = SHORT_RUN_ROWS;
        }
    }

    fn forwards(&self, rows: &Batch) -> bool {
        self.next_row == 0 && self.projection.keeps_all(rows)
    }

    fn memory_bytes(&self) -> usize {
        self.projection_bytes.saturating_sub(UNCHARGED_BYTES)
    }

    fn on_rows(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        if let Some(unfinished) = self.unfinished.take() {
            *cx.out = unfinished;
        }
        let end_row = self.next_row.saturating_add(self.call_rows_max);
        let (mut results, mut index) = (ChunkResults::NONE, CHUNK_ROWS);
        while let Some((row, meta)) = rows.get(self.next_row) {
            if cx.out.is_full() {
                return Ok(Step::Yield);
            }
            if self.next_row == end_row {
                self.unfinished = Some(std::mem::replace(cx.out, Batch::new(self.arity)));
                return Ok(Step::Yield);
            }
            if index == CHUNK_ROWS {
                let chunk = rows.chunk(self.next_row).filter(|chunk| {
                    self.input_placeholder.is_none()
                        || !indexes(chunk.all()).any(|it| self.is_placeholder(chunk.row(it)))
                });
                results = chunk.map_or(ChunkResults::NONE, |chunk| self.projection.evaluate(chunk));
                if let Some(chunk) = chunk
                    && self.projection.gather(chunk, &results, cx.out)
                {
                    let weights = indexes(chunk.all() & !results.passing).map(|index| chunk.metas[index].weight);
                    cx.counts.filtered[0] += weights.map(|weight| weight.max(0).unsigned_abs()).sum::<u64>();
                    self.next_row += chunk.metas.len();
                    continue;
                }
                index = 0;
            }
            self.next_row += 1;
            if self.is_placeholder(row) {
                self.emit_placeholder(row, meta, cx.out)?;
                index += 1;
                continue;
            }
            let added = meta.weight.max(0).unsigned_abs();
            match self.projection.apply_with(&results, index, row, &self.failures, cx.out) {
                Ok(true) => cx.out.finish_row(*meta)?,
                Ok(false) => cx.counts.filtered[0] += added,
                Err(reason) => {
                    cx.out.discard_row();
                    cx.counts.rejected += added;
                    cx.side.push(port, row, meta, Cause::Rejected(reason));
                    if self.stops_at_rejection {
                        break;
                    }
                    self.emit_deletion(row, meta, cx.out)?;
                    self.emit_placeholder(row, meta, cx.out)?;
                }
            }
            index += 1;
            if self.failures.take() {
                cx.side.failed(meta);
            }
        }
        self.next_row = 0;
        Ok(Step::Done)
    }
}
