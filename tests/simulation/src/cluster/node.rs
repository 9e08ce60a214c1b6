//! A simulated node: the replicas that it hosts and its view of the other nodes.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use leat_controller::controller::Controller;
use leat_coordinator::StateMachine;
use leat_coordinator::groups::Groups;
use leat_metadata::{Image, Partition};
use leat_pipeline::operator::Standby;
use leat_replica::Corruption;
use leat_replica::{ReadRequest, Replica};
use leat_storage::GroupId;

use super::super::client::Token as Batch;
use super::super::disk::{Disk, LogSnapshot};
use super::super::log_matching::Tail;
use super::operator::DataFault;
use super::pipeline::{StageCaller, StageRequest, Task};
use super::repair::RepairBarrier;

/// Identifies the origin of a proposal.
#[derive(Debug, Clone, Copy)]
pub(super) enum Token {
    /// A batch of the producer with this index.
    Producer { producer: usize, batch: Batch },
    /// A write of one incarnation of a coordinator.
    Coordinator { incarnation: u64, write: u64 },
    /// A request of a pipeline stage.
    Stage(StageCaller, StageRequest),
    /// A barrier entry that is proposed to repair an unreadable log, with the index and the start
    /// count of the node that has that log.
    RepairBarrier { at: usize, start_count: u32 },
    /// No caller waits for the outcome.
    NoCaller,
}

pub(super) struct Node {
    pub(super) id: i32,
    pub(super) is_up: bool,
    /// The node never returns: its disks are gone.
    pub(super) is_lost: bool,
    /// The step at which the node restarts if it is down, or resumes if it is paused.
    pub(super) resume_step: u32,
    /// The step at which its disks have free space again.
    pub(super) full_until_step: u32,
    /// The step from which other nodes can detect that it is down.
    pub(super) detection_step: u32,
    pub(super) start_count: u32,
    /// The clock's rate, as the probability in 1000 that it ticks at each opportunity, and the skew
    /// of its wall clock.
    pub(super) clock_rate: usize,
    pub(super) skew_ms: i64,
    pub(super) ticks: u64,
    /// The peers that were alive at the last check, with their start counts.
    pub(super) live_peers: BTreeMap<i32, u32>,
    pub(super) image: Image,
    /// The placement of the metadata replicas that is used until the image has one.
    pub(super) bootstrap_placement: Partition,
    /// Whether the image has reached `catch_up_index`, the metadata commit index at the time the
    /// node started.
    pub(super) is_caught_up: bool,
    pub(super) catch_up_index: Option<u64>,
    pub(super) replicas: BTreeMap<GroupId, HostedReplica>,
    /// Results of reads for followers that have not been delivered to the leader yet.
    pub(super) pending_reads: Vec<(GroupId, ReadRequest, Vec<Bytes>)>,
}

/// A replica hosted on a node.
pub(super) struct HostedReplica {
    pub(super) replica_id: u64,
    pub(super) disk: Box<dyn Disk>,
    pub(super) replica: Option<Replica<Token>>,
    pub(super) tail: Tail,
    pub(super) applied_index: u64,
    pub(super) log_start: i64,
    pub(super) high_watermark: i64,
    /// The last observed first index and log start offset.
    pub(super) last_log_start: (u64, i64),
    pub(super) was_leader: bool,
    /// The applied index at which its producer state was last compared with other replicas'.
    pub(super) producers_compared_index: u64,
    /// The number of log entries that a consumer has read from this replica.
    pub(super) consumed_entries: u64,
    /// The log's next index and the high watermark when a consumer last read from this replica.
    pub(super) last_readable: (u64, i64),
    /// The node of each replica from which a message has arrived.
    pub(super) replica_nodes: BTreeMap<u64, i32>,
    /// When each replica was last notified that it needs a snapshot.
    pub(super) snapshot_notified_at: BTreeMap<u64, u32>,
    pub(super) incoming_snapshot: Option<SnapshotTransfer>,
    /// One of the replica's log files is unreadable.
    pub(super) has_unreadable_file: bool,
    /// The corruption that prevented the replica from opening.
    pub(super) corruption: Option<Corruption>,
    pub(super) repair_barrier: Option<RepairBarrier>,
    pub(super) data_fault: Option<DataFault>,
    /// The node has detected the data fault, and opens the replica with its hard state marked as
    /// lost.
    pub(super) is_fault_detected: bool,
    /// While leading: the commit index at each of the last ticks, and the ISR.
    pub(super) recent_commit_indexes: VecDeque<u64>,
    pub(super) in_sync: Vec<u64>,
    /// While leading: the voters, and the applied index at which they were read.
    pub(super) voters: Vec<u64>,
    pub(super) voters_read_index: u64,
    pub(super) coordinator: Option<Coordinator>,
    /// The controller, while this replica leads the metadata.
    pub(super) controller: Option<Controller>,
    /// The pipeline stage that reads the partition, while this replica leads.
    pub(super) stage_task: Option<Task>,
    /// The standby of that stage, while another node leads.
    pub(super) standby: Option<Standby>,
}

/// A snapshot in transfer to this replica.
pub(super) struct SnapshotTransfer {
    pub(super) arrival_step: u32,
    pub(super) snapshot: LogSnapshot,
}

/// The group coordinator of a partition. It exists while the local replica is the leader.
pub(super) struct Coordinator {
    pub(super) incarnation: u64,
    pub(super) machine: Groups,
    pub(super) epoch: i32,
    pub(super) in_flight_writes: VecDeque<(u64, Vec<<Groups as StateMachine>::Completion>)>,
    pub(super) write_count: u64,
}

impl HostedReplica {
    pub(super) fn new(replica_id: u64, disk: Box<dyn Disk>) -> HostedReplica {
        HostedReplica {
            replica_id,
            disk,
            replica: None,
            tail: Tail::default(),
            applied_index: 0,
            log_start: 0,
            high_watermark: 0,
            last_log_start: (1, 0),
            was_leader: false,
            producers_compared_index: 0,
            consumed_entries: 0,
            last_readable: (0, 0),
            replica_nodes: BTreeMap::new(),
            snapshot_notified_at: BTreeMap::new(),
            incoming_snapshot: None,
            has_unreadable_file: false,
            corruption: None,
            repair_barrier: None,
            data_fault: None,
            is_fault_detected: false,
            recent_commit_indexes: VecDeque::new(),
            in_sync: Vec::new(),
            voters: Vec::new(),
            voters_read_index: 0,
            coordinator: None,
            controller: None,
            stage_task: None,
            standby: None,
        }
    }

    pub(super) fn is_established_leader(&self) -> bool {
        self.replica.as_ref().is_some_and(|replica| replica.is_leader() && replica.is_established_leader())
    }

    /// Drops the in-memory state, as a process exit does.
    pub(super) fn close(&mut self) {
        (self.replica, self.incoming_snapshot, self.coordinator) = (None, None, None);
        (self.stage_task, self.standby, self.controller) = (None, None, None);
        (self.corruption, self.repair_barrier) = (None, None);
        self.was_leader = false;
        self.replica_nodes.clear();
        self.snapshot_notified_at.clear();
    }
}

impl Node {
    pub(super) fn new(id: i32, bootstrap_placement: Partition, clock_rate: usize, skew_ms: i64) -> Node {
        Node {
            id,
            is_up: false,
            is_lost: false,
            resume_step: 0,
            full_until_step: 0,
            detection_step: 0,
            start_count: 0,
            clock_rate,
            skew_ms,
            ticks: 0,
            live_peers: BTreeMap::new(),
            image: Image::default(),
            bootstrap_placement,
            is_caught_up: false,
            catch_up_index: None,
            replicas: BTreeMap::new(),
            pending_reads: Vec::new(),
        }
    }

    pub(super) fn is_running(&self, now: u32) -> bool {
        self.is_up && now >= self.resume_step
    }

    pub(super) fn is_full(&self, now: u32) -> bool {
        now < self.full_until_step
    }

    /// Whether the node's disks accept all writes. Frees their space once `full_until_step` has
    /// passed.
    pub(super) fn has_space(&mut self, now: u32) -> bool {
        let has_space = !self.is_full(now);
        if has_space {
            self.replicas.values_mut().for_each(|hosted| hosted.disk.set_free_space(None));
        }
        has_space
    }

    /// Returns a group's placement as this node knows it.
    pub(super) fn placement(&self, group: GroupId) -> Option<&Partition> {
        if group == GroupId::METADATA {
            let committed = self.image.metadata();
            return Some(if committed.replicas.is_empty() { &self.bootstrap_placement } else { committed });
        }
        self.image.topic_by_id(group.topic_id)?.partition(group.partition)
    }

    /// Returns the node that hosts a replica.
    pub(super) fn node_of(&self, group: GroupId, replica_id: u64) -> Option<i32> {
        let placement =
            self.placement(group).and_then(|placement| placement.members().find(|replica| replica.id == replica_id));
        let replica_nodes = || self.replicas.get(&group)?.replica_nodes.get(&replica_id).copied();
        placement.map(|replica| replica.node_id).or_else(replica_nodes)
    }

    pub(super) fn wall_ms(&self, now: u32) -> i64 {
        1_000_000 + i64::from(now) * 10 + self.skew_ms
    }
}
