//! The rows that operators drop as late or reject. The stage writes them to the side topics: as
//! their original records in a source stage, and as JSON after an exchange.

use leat_plan::window::Span;
use leat_rows::{Meta, Row};
use leat_values::expr::EvalError;
use leat_values::guard::SizeCounter;

/// In place of the port of a side row: it is a pair of a join, or a result of the operator.
pub(crate) const PAIR_PORT: usize = 2;
pub(crate) const OUTPUT_PORT: usize = 3;

/// Why a row goes to a side topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Cause {
    Rejected(EvalError),
    Late {
        time: i64,
        watermark: i64,
        /// The windows that the row missed, and whether it still counts in others.
        windows: Vec<Span>,
        is_applied: bool,
    },
}

impl Cause {
    pub(crate) fn rejected(reason: impl Into<String>) -> Cause {
        Cause::Rejected(EvalError::new(reason))
    }
}

/// A row for a side topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SideRow {
    /// The operator's input that the row came from, or [`PAIR_PORT`] or [`OUTPUT_PORT`].
    pub(crate) port: usize,
    pub(crate) row: Vec<u8>,
    pub(crate) meta: Meta,
    pub(crate) cause: Cause,
}

/// Collects the side rows of one call to an operator, which also updates its own counts.
#[derive(Debug, Default)]
pub(crate) struct SideOutputs {
    pub(crate) rows: Vec<SideRow>,
    /// The records in whose rows an expression failed and became null.
    pub(crate) failed_records: Vec<u16>,
    /// Retractions are collected too.
    pub(crate) has_retractions: bool,
    size: SizeCounter,
}

impl SideOutputs {
    /// Reports an input row, unless it retracts one that was reported when it was added.
    pub(crate) fn push(&mut self, port: usize, row: Row<'_>, meta: &Meta, cause: Cause) {
        if self.rows.is_empty() {
            self.size = SizeCounter::default();
        }
        if let Cause::Late { windows, .. } = &cause {
            // Each also takes about twice its size in a header.
            self.size.add(3 * size_of_val(windows.as_slice()));
        }
        if meta.weight > 0 || self.has_retractions {
            self.rows.push(SideRow { port, row: row.bytes().to_vec(), meta: *meta, cause });
        }
    }

    /// Reports a row that is late for an operator without windows.
    pub(crate) fn late(&mut self, port: usize, row: Row<'_>, meta: &Meta, time: i64, watermark: i64) {
        let windows = vec![Span { start: time, end: time.saturating_add(1) }];
        self.push(port, row, meta, Cause::Late { time, watermark, windows, is_applied: false });
    }

    /// Reports that an expression failed for a row and became null.
    pub(crate) fn failed(&mut self, meta: &Meta) {
        self.failed_records.extend(meta.record);
    }
}
