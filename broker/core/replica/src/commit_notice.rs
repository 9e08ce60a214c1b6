//! Tells followers of a commit a little later, instead of with an empty append that each must answer.
//!
//! Under load, the next append carries the commit index. Otherwise the final heartbeat does, which
//! has no response, and which the caller sends for many groups at once.

use super::{Effects, Replica};

impl<T> Replica<T> {
    /// Whether the caller should step [`Event::AnnounceCommit`](crate::Event::AnnounceCommit) within a few
    /// milliseconds. Without that, followers learn of the commit at the next tick.
    pub fn has_unannounced_commit(&self) -> bool {
        let log = &self.node.raft.raft_log;
        self.settings.delays_commit_notices
            && self.announced_commit < log.committed
            && log.committed == log.last_index()
            && self.is_leader()
            && !self.is_only_member()
    }

    pub(super) fn announce_commit(&mut self, effects: &mut Effects<T>) {
        if self.has_unannounced_commit() {
            self.announced_commit = self.node.raft.raft_log.committed;
            if !self.try_quiesce(effects) {
                self.node.raft.bcast_append();
                self.flush(effects);
            }
        }
    }
}
