//! The rows that `--skip-bad-rows` leaves out.

use super::{BadInput, InputWarning};
use crate::terminal::output::format_count;

const LISTED_ROWS_MAX: usize = 100;

#[derive(Clone, Debug, Default)]
pub(crate) struct SkippedRows {
    pub count: u64,
    /// Why the first ones were skipped.
    pub first: Vec<BadInput>,
}

impl SkippedRows {
    pub(crate) fn add(&mut self, bad: BadInput) {
        self.count += 1;
        if self.first.len() < LISTED_ROWS_MAX {
            self.first.push(bad);
        }
    }

    pub(crate) fn warning(&self) -> Option<InputWarning> {
        let BadInput { line, reason, .. } = self.first.first()?;
        let note = format!("skipped {}, of which this is the first: {reason}", format_count(self.count, "bad row"));
        Some(InputWarning::note(BadInput::new(*line, note)))
    }
}
