//! The bounds on the changes that wait for another row or a partition.

use std::time::Duration;

use bytes::Bytes;
use leat_connector_api::{Change, SinkInput};
use leat_values::value::Value;

use super::Writer;

/// They get what SQL's memory has for them, within these bounds. One statement takes all of them, since they may refer to
/// each other, and PostgreSQL limits that to 1 GiB.
const BYTES_MIN: usize = 8 << 20;
const BYTES_MAX: usize = 512 << 20;

/// Each commit stores their offsets, so commits are further apart the more there are.
const COMMIT_INTERVAL_PER_CHANGE: Duration = Duration::from_micros(10);

/// A copy that keeps no fetch buffer alive.
pub(super) fn detached(change: &Change) -> Change {
    let [key, value] = [&change.key, &change.value].map(|it| it.as_deref().map(Bytes::copy_from_slice));
    Change { key, value, ..change.clone() }
}

fn memory_bytes(waiting @ (change, reason): &(Change, String)) -> usize {
    let record = change.key.iter().chain(&change.value).map(Bytes::len).sum::<usize>();
    size_of_val(waiting) + reason.len() + record + change.row.iter().map(Value::memory_bytes).sum::<usize>()
}

impl Writer<'_> {
    /// Charges their memory and reports them. Returns whether the sink can read on, which it does because a later change may
    /// release or supersede them.
    pub(super) fn check_waiting(&self, input: &mut dyn SinkInput) -> bool {
        let bytes = self.waiting.iter().map(memory_bytes).sum();
        let has_room = bytes < input.charge_buffers(bytes).clamp(BYTES_MIN, BYTES_MAX);
        let reason = self.waiting.first().map(|(_, reason)| {
            let (wait, count) = (self.describe_wait(reason), self.waiting.len());
            match (has_room, bytes < BYTES_MAX) {
                (true, _) => wait,
                (false, true) => {
                    format!("it reads no more than {count} waiting rows unless you raise leat.memory.bytes; {wait}")
                }
                (false, false) => format!("it reads no more than {count} waiting rows; {wait}"),
            }
        });
        self.cx.reporter.blocked(self.table.id, reason.as_deref());
        has_room
    }

    pub(super) fn commit_interval(&self) -> Duration {
        COMMIT_INTERVAL_PER_CHANGE * self.waiting.len() as u32
    }

    pub(super) fn describe_wait(&self, reason: &str) -> String {
        format!(
            "it waits for another row or a partition: {reason}. To reject such rows instead, run ALTER TABLE {} SET \
             ('sink.retry-references'='false')",
            self.table.name
        )
    }
}
