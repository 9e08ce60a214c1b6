//! Keeps the search linear where a long attempt fails, as `A+ B` does in a run without `B`.
//!
//! A long attempt stores its threads every few rows. A later attempt that has the same threads at
//! such a checkpoint would repeat the earlier one, so it continues where that one has ended.

use leat_state::Store;

use super::machine::Machine;
use super::rows::{CHECKPOINT_ROWS, KeyRows};
use crate::stage::StageError;

/// Larger threads are not stored.
const CHECKPOINT_BYTES_MAX: usize = 4096;

#[derive(Debug, Default)]
pub(super) struct Checkpoints {
    /// All checkpoints from this position on lead to the current threads, without a match.
    pub(super) since: Option<u64>,
    /// Likewise, those in this range lead to `threads` at its end.
    earlier: std::ops::Range<u64>,
    threads: Vec<u8>,
}

impl Checkpoints {
    pub(super) fn clear(&mut self) {
        (self.since, self.earlier) = (None, 0..0);
    }

    /// Called after each row of the attempt from `start`.
    pub(super) fn visit(
        &mut self,
        start: u64,
        machine: &mut Machine,
        rows: &mut KeyRows,
        state: &mut Store,
    ) -> Result<(), StageError> {
        let position = machine.position;
        if !position.is_multiple_of(CHECKPOINT_ROWS) || machine.threads.is_empty() {
            return Ok(());
        }
        if self.earlier.contains(&position) && rows.has_checkpoint(state, position, &machine.threads)? {
            self.since.get_or_insert(position);
            machine.position = self.earlier.end;
            machine.threads.clone_from(&self.threads);
        } else if machine.threads.len() > CHECKPOINT_BYTES_MAX {
            self.since = None;
        } else if self.since.is_some() || position - start >= CHECKPOINT_ROWS {
            self.since.get_or_insert(position);
            self.earlier.start = self.earlier.start.max(position + 1);
            rows.put_checkpoint(state, position, &machine.threads)?;
        }
        Ok(())
    }

    /// Called when an attempt ends.
    pub(super) fn finish(&mut self, machine: &Machine) {
        if let Some(since) = self.since.take() {
            self.earlier = since..machine.position;
            self.threads.clone_from(&machine.threads);
        }
    }
}
