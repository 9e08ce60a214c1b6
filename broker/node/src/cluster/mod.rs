//! This node's view of the cluster metadata, and changes to it.
//!
//! ```text
//!   commit      a plan -> records -> the metadata group's log -> their outcomes
//!   machine     the log's records -> the image, and this node's replicas
//!   repair      replaces the replicas of lost brokers
//!   internal    adds replicas to the coordinators' topics as the cluster grows
//!   unclean     force-recovers a partition that has lost its majority
//!   verify      verifies replicas before others are dropped
//!   read_index  the offset up to which a linearizable read must go
//!   sync        catches the image up with the leader, for a linearizable read
//!   snapshot, quorum, waiting, shards
//! ```

mod clock_skew;
mod commit;
mod disk_speed;
mod fencing;
mod internal;
mod machine;
mod propagation;
mod quorum;
mod read_index;
mod repair;
mod shards;
mod snapshot;
mod sync;
mod unclean;
mod verify;

use std::sync::Arc;

use leat_config::{Config, Overrides, TopicConfig};
use leat_metadata::record::ReassignmentCompleted;
use leat_metadata::{self, ApiError, Kind, Replica};
use leat_protocol::Str;
use leat_storage::{BootstrapInfo, GroupId};
use parking_lot::Mutex;

pub use self::machine::{TopicObserver, changes, start_topic};
pub use self::propagation::LEADER_WAIT_TIMEOUT;
pub use self::repair::run as repair;
pub use self::verify::retained_verifier;

use self::machine::MetadataMachine;
use crate::partition::{Partition, PartitionParams};
use crate::server::Server;
use crate::shard::{Command, MachineFactory, MembershipReporter, StateMachine};

/// The metadata log's topic and directory name, as in Kafka.
pub const METADATA_TOPIC: &str = "__cluster_metadata";

/// Builds the partition that holds the metadata log. Users can't relax its settings.
pub fn metadata_partition(config: &Config, bootstrap: &BootstrapInfo, leader_epoch: i32) -> Arc<Partition> {
    let mut settings = TopicConfig::resolve(&Overrides::new(), config);
    settings.flush_messages = 1;
    settings.segment_bytes = 16 << 20;
    settings.segment_ms = Some(config.metadata_log_segment_ms).filter(|ms| *ms > 0).unwrap_or(i64::MAX).unsigned_abs();
    settings.max_compaction_lag_ms = settings.segment_ms;
    settings.min_insync_replicas = 1;
    settings.max_message_bytes = 64 << 20;
    let initial_voters: Vec<Replica> =
        bootstrap.initial_voters.iter().map(|voter| Replica { id: voter.replica_id, node_id: voter.node_id }).collect();
    let mut placement = leat_metadata::Partition::new(initial_voters);
    if placement.replica_on(config.node_id).is_none() {
        // This node joined after bootstrap. It learns of other late joiners from the log.
        placement.observers.push(Replica { id: bootstrap.replica_id, node_id: config.node_id });
    }
    let params = PartitionParams {
        group: GroupId::METADATA,
        topic: Str::from_static(METADATA_TOPIC),
        node_id: config.node_id,
        replica_id: bootstrap.replica_id,
        placement,
        shard: 0,
        leader_epoch,
    };
    Arc::new(Partition::new(params, Arc::new(settings)))
}

/// Returns a factory that creates a state machine for the metadata group and for no other.
pub fn machine_factory(server: &Arc<Server>, observer: Arc<dyn TopicObserver>) -> MachineFactory {
    let server = server.clone();
    Arc::new(move |group| {
        let machine = || Box::new(MetadataMachine::new(server.clone(), observer.clone()));
        (group == GroupId::METADATA).then(|| machine() as Box<dyn StateMachine>)
    })
}

/// Returns a callback that reports to the metadata that a partition has reached its target
/// replicas. The result is not awaited: if the report is lost, the partition's leader repeats it.
pub fn membership_reporter(server: &Arc<Server>) -> MembershipReporter {
    let (server, reports) = (server.clone(), Arc::new(Mutex::new(Vec::new())));
    Arc::new(move |group, members, (index, term)| {
        let replica_ids = [&members.voters[..], &members.learners[..]].concat();
        let voter_ids = if group == GroupId::METADATA { members.voters } else { Vec::new() };
        let topic_id = group.topic_id.as_bytes().to_vec();
        let completed =
            ReassignmentCompleted { topic_id, partition: group.partition, replica_ids, index, term, voter_ids };
        let mut pending = reports.lock();
        pending.push(Kind::ReassignmentCompleted(completed).into());
        if pending.len() > 1 {
            // A task is waiting to commit, and takes all reports that have arrived by then.
            return;
        }
        let (committer, reports) = (server.clone(), reports.clone());
        server.shards()[0].send(Command::Run(Box::new(move || {
            tokio::task::spawn_local(async move {
                let (committed, ()) = committer.commit_planned(|_| (std::mem::take(&mut *reports.lock()), ())).await;
                if let Err(ApiError { message: reason, .. }) = committed {
                    tracing::warn!(%reason, "could not record the completion of a reassignment");
                }
            });
        })));
    })
}
