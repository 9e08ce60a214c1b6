//! Keeps partitions that write faster than a link carries from delaying the others on it.
//!
//! An append that has been queued for too long is sent without its entries, as are those that
//! continue it. The follower rejects them, and then catches up over another connection.

use std::collections::HashMap;
use std::time::Duration;

use leat_storage::GroupId;
use raft::eraftpb::Message;

const QUEUE_TIMEOUT: Duration = Duration::from_secs(1);

/// Smaller appends cost less to send than to repeat.
const EXPIRING_BYTES_MIN: usize = 4 << 10;

/// For each group whose latest append has lost its entries, the index of the last one.
#[derive(Default)]
pub(super) struct DroppedEntries(HashMap<GroupId, u64>);

impl DroppedEntries {
    /// Removes the entries of an append that has waited too long, or that its follower would reject.
    pub(super) fn filter(&mut self, group: GroupId, append: &mut Message, waited: Duration) {
        let follows_gap = !self.0.is_empty() && self.0.remove(&group) == Some(append.index);
        let bytes = || append.entries.iter().map(|entry| entry.data.len()).sum::<usize>();
        if follows_gap || waited >= QUEUE_TIMEOUT && bytes() >= EXPIRING_BYTES_MIN {
            if let Some(last) = append.take_entries().last() {
                (append.index, append.log_term) = (last.index, last.term);
            }
            self.0.insert(group, append.index);
        }
    }
}
