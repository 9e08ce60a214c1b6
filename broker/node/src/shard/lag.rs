//! The lag of remote followers behind the leaders on this node.

use std::sync::Arc;

use super::Shard;
use super::driver::Phase;
use crate::partition::Partition;

/// A follower of a locally led partition, and the number of entries it is behind.
#[derive(Debug)]
pub struct Lag {
    pub partition: Arc<Partition>,
    pub follower_node_id: i32,
    pub entries: u64,
}

impl Shard {
    /// The lag of every follower of the partitions that the shard leads.
    pub(super) fn lags(&self) -> Vec<Lag> {
        let mut lags = Vec::new();
        for driver in self.slots.values() {
            let partition = &driver.partition;
            let Phase::Open(open_replica) = &driver.phase else { continue };
            let is_leader = partition.is_replicated() && partition.is_local_leader();
            let Some(progress) = is_leader.then(|| open_replica.replica.progress()).flatten() else { continue };
            for member in progress.members.iter().filter(|member| member.replica_id != partition.replica_id) {
                if let Some(follower_node_id) = partition.node_of(member.replica_id) {
                    lags.push(Lag { partition: partition.clone(), follower_node_id, entries: progress.lag(member) });
                }
            }
        }
        lags
    }
}
