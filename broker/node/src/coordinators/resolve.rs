//! Ends a transaction that is open in a locally led partition although its marker will not follow,
//! because the partition's or the coordinator's log was rolled back (docs/internals/coordinators.md).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use leat_cluster_api::{Problem, Severity};
use leat_coordinator::transactions::{LogPosition, Participant, Producer, Resolution};
use leat_protocol::ErrorCode;
use leat_protocol::records::{Marker, MarkerCheck};
use leat_replica::producers::OpenTransaction;
use leat_replica::{Replica, is_rollback};
use parking_lot::Mutex;

use super::Coordinators;
use super::lookup::Lookup;
use super::markers::{MarkerWrite, append_marker};
use crate::partition::{EndCondition, Partition, State};
use crate::server::Server;
use crate::shard::Ticket;

/// How long an unknown outcome is a warning. It remains a notice until the broker restarts.
const WARNING_PERIOD: Duration = Duration::from_secs(3600);

/// An open transaction, and the leader epoch of its first record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LocalTransaction {
    pub(super) open: OpenTransaction,
    leader_epoch: i32,
}

impl LocalTransaction {
    pub(super) fn new(replica: &Replica<Ticket>, open: OpenTransaction) -> LocalTransaction {
        LocalTransaction { open, leader_epoch: replica.leader_epoch_at(open.first_offset) }
    }

    async fn find(
        server: &Server,
        partition: &Arc<Partition>,
        producer_id: i64,
    ) -> Result<Option<LocalTransaction>, ErrorCode> {
        server.open_for_request(partition).await?;
        let find = move |replica: &Replica<Ticket>| {
            replica.producers().open_transaction(producer_id).map(|open| LocalTransaction::new(replica, open))
        };
        server.shard(partition).inspect(partition, find).await.ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)
    }

    fn previous_number(self) -> i32 {
        self.open.coordinator_epoch.max(0)
    }

    /// Fails if the producer's coordinator may be among those that have not responded.
    pub(super) fn resolve(self, partition: &Partition, lookup: &Lookup) -> Result<Resolution, ErrorCode> {
        let participant = Participant {
            partition: (partition.topic.clone(), partition.index()),
            topic_id: partition.group.topic_id,
            producer_epoch: self.open.epoch,
            start: LogPosition { leader_epoch: self.leader_epoch, offset: self.open.first_offset },
            previous_number: self.previous_number(),
        };
        Ok(lookup.get(self.open.producer_id)?.map_or(Resolution::Unknown, |known| known.resolve(&participant)))
    }
}

/// Whether the partition may have lost acknowledged records since a leader epoch.
pub(super) fn may_have_lost_records(partition: &Partition, since_epoch: i32) -> bool {
    let [since, current] = [since_epoch, partition.leader_epoch()].map(|epoch| u64::try_from(epoch).unwrap_or(0));
    // The only replica of a relaxed topic skips no terms after a power loss.
    is_rollback(since, current) || since < current && !partition.is_replicated() && !partition.config().is_durable()
}

/// Ends the producer's open transaction unless it is the coordinator's current one, whose records
/// have at least `epoch_min`. Otherwise, the current one's records or marker would continue it.
pub(super) async fn end_earlier_transaction(
    coordinators: &Coordinators,
    partition: &Arc<Partition>,
    producer_id: i64,
    epoch_min: i16,
) -> Result<(), ErrorCode> {
    if partition.state() == State::Open && partition.first_unstable_offset() == i64::MAX {
        return Ok(());
    }
    let Some(local) = LocalTransaction::find(&coordinators.server, partition, producer_id).await? else {
        return Ok(());
    };
    let is_earlier_epoch = local.open.epoch < epoch_min;
    if !is_earlier_epoch && !may_have_lost_records(partition, local.leader_epoch) {
        return Ok(());
    }
    let resolution = local.resolve(partition, &Lookup::of(coordinators, BTreeSet::from([producer_id])).await)?;
    if resolution == Resolution::Ambiguous {
        coordinators.unknown_outcomes.add(partition, local.open, "continued");
    }
    let result = end(coordinators, partition, local, resolution, EndCondition::Always).await;
    // The error is not about the caller's records or marker, so the caller must retry.
    result.map(drop).map_err(|_| ErrorCode::COORDINATOR_NOT_AVAILABLE)
}

/// Writes the marker that no coordinator will send. Returns whether the transaction has ended.
pub(super) async fn end(
    coordinators: &Coordinators,
    partition: &Arc<Partition>,
    local: LocalTransaction,
    resolution: Resolution,
    condition: EndCondition,
) -> Result<bool, ErrorCode> {
    let (server, OpenTransaction { producer_id, epoch, first_offset, .. }) = (&coordinators.server, local.open);
    let (outcome, epoch, number, check) = match resolution {
        Resolution::Pending | Resolution::Ambiguous => return Ok(false),
        // The lowest number that the transaction can have: after any other marker, this one is rejected.
        Resolution::Completed { committed } => (committed, epoch, local.previous_number() + 1, MarkerCheck::Number),
        // The next epoch fences the producer, which could otherwise commit the rest of the transaction.
        Resolution::Unknown => (None, epoch.saturating_add(1), local.previous_number(), MarkerCheck::BumpedEpoch),
    };
    // If the transaction has ended normally, its marker was written before the lookup, and a
    // confirmed leader has it.
    server.local_read_index(partition.group).await.map_err(|error| error.code)?;
    let current = LocalTransaction::find(server, partition, producer_id).await?;
    if current.is_none_or(|current| current.open.first_offset != first_offset) {
        return Ok(true);
    }
    let committed = outcome == Some(true);
    let marker = Marker { committed, coordinator_epoch: number };
    let write = MarkerWrite { producer: Producer { id: producer_id, epoch }, marker, check: Some(check) };
    append_marker(coordinators, partition, write, condition).await.map_err(|error| error.code)?;
    server.metrics.hanging_transactions_aborted.inc_by(u64::from(!committed));
    if outcome.is_some() {
        tracing::warn!(partition = %partition.dir_name(), producer_id, first_offset, committed, "rewrote a lost transaction marker; the last records before it may be lost too");
    } else {
        coordinators.unknown_outcomes.add(partition, local.open, "aborted");
    }
    Ok(true)
}

/// When this broker last decided on a transaction without knowing its outcome, and in which topics.
#[derive(Debug, Default)]
pub(super) struct UnknownOutcomes(Mutex<(Option<Instant>, BTreeSet<String>)>);

impl UnknownOutcomes {
    fn add(&self, partition: &Partition, open: OpenTransaction, action: &str) {
        let OpenTransaction { producer_id, epoch, first_offset, .. } = open;
        tracing::warn!(partition = %partition.dir_name(), producer_id, epoch, first_offset, "{action} a transaction whose outcome is unknown");
        let (last, topics) = &mut *self.0.lock();
        *last = Some(Instant::now());
        topics.insert(partition.topic.to_string());
    }

    pub(super) fn problem(&self, node_id: i32) -> Option<Problem> {
        let (last, topics) = self.0.lock().clone();
        Some(Problem {
            severity: if last?.elapsed() < WARNING_PERIOD { Severity::Warning } else { Severity::Notice },
            summary: format!("Broker {node_id} ended transactions whose outcome was lost"),
            detail: "A restore or a forced recovery lost their markers or their coordinator's state. They may have \
                     committed in some partitions and aborted in others."
                .to_owned(),
            remedy: "Search the broker's log for \"outcome is unknown\", and check the records at those offsets with \
                     read_uncommitted. This becomes a notice after an hour, and ends when the broker restarts."
                .to_owned(),
            topics: topics.into_iter().collect(),
            ..Problem::default()
        })
    }
}
