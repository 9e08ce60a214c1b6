//! Bounds the memory that one log entry takes. A linear stage cannot pause within an entry, so it
//! stops instead. That never changes what it emits.

use leat_operators::stage::emission_bytes;
use leat_plan::{Body, Plan, Window};

use crate::{Emission, StageError};

/// The estimated memory of a window or of a changed group in a list or set, without its key.
pub(crate) const WINDOW_BYTES: usize = 64;

#[derive(Debug)]
pub(crate) struct EntryLimit {
    bytes_max: usize,
    /// The windows of one row.
    row_bytes: usize,
    /// How many of the caller's emissions are counted, and their size.
    emission_count: usize,
    emitted_bytes: usize,
}

impl EntryLimit {
    pub(crate) fn new(plan: &Plan, bytes_max: usize) -> EntryLimit {
        let window = if let Body::Aggregate(aggregate) = &plan.body { &aggregate.window } else { &Window::None };
        let windows = match *window {
            Window::Hopping { size_ms, advance_ms: step_ms, .. } | Window::Cumulate { size_ms, step_ms, .. } => {
                usize::try_from(size_ms / step_ms.max(1)).unwrap_or(usize::MAX)
            }
            _ => 0,
        };
        EntryLimit { bytes_max, row_bytes: windows.saturating_mul(WINDOW_BYTES), emission_count: 0, emitted_bytes: 0 }
    }

    /// Fails if the emissions that the caller has not taken, and `other_bytes`, exceed the limit.
    pub(crate) fn check(&mut self, out: &[Emission], other_bytes: usize) -> Result<(), StageError> {
        let size = |emissions: &[Emission]| emissions.iter().map(emission_bytes).sum::<usize>();
        let free_bytes = self.bytes_max.checked_sub(self.row_bytes.saturating_add(other_bytes));
        self.emitted_bytes = match out.get(self.emission_count..).map(|new| self.emitted_bytes + size(new)) {
            Some(bytes) if Some(bytes) <= free_bytes => bytes,
            // The caller may have taken those that were counted.
            _ => size(out),
        };
        self.emission_count = out.len();
        if Some(self.emitted_bytes) <= free_bytes { Ok(()) } else { Err(StageError::EntryTooLarge(self.bytes_max)) }
    }
}
