//! What a sink has delivered and rejected, and the retention hold that follows from it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use futures_util::FutureExt;
use leat_client::{Consumer, ProducerRecord};
use leat_connector_api::{Change, Position, Reporter, Result};
use leat_metadata::record::HoldOffsets;
use leat_metadata::{Connector, ConnectorChange};
use leat_node::clock::now_ms;
use leat_protocol::Uuid;
use prost::Message;
use tokio::sync::{Mutex, watch};

use super::rejections::position_headers;
use crate::clients::unavailable;
use crate::hold::{HOLD_DELAY, held_offset};
use crate::state::{StateLog, unreadable};
use crate::task::Task;
use crate::topic::{Topic, header};

const STORE_INTERVAL: Duration = Duration::from_millis(500);
const WRITER_IDS_MAX: usize = 16;

/// The state lists so many rejections that are not acknowledged, since it must fit a record.
const PENDING_REJECTIONS_MAX: usize = 10_000;

/// The position of a sink's task (docs/internals/disk.md, "Positions of connectors").
#[derive(Clone, PartialEq, Message)]
pub(super) struct SinkState {
    /// The last acknowledged record of each partition that has one.
    #[prost(message, repeated, tag = "1")]
    pub(super) delivered: Vec<Position>,
    /// The records after those that the driver has rejected, sorted.
    #[prost(message, repeated, tag = "2")]
    rejected: Vec<Position>,
    /// The last record of each partition that was rejected because it cannot be decoded.
    #[prost(message, repeated, tag = "3")]
    undecodable: Vec<Position>,
    #[prost(uint64, tag = "4")]
    pub(super) resync_id: u64,
    /// By partition, the first offset that was not delivered at `next_hold_ms`.
    #[prost(int64, repeated, tag = "5")]
    next_hold: Vec<i64>,
    #[prost(int64, tag = "6")]
    next_hold_ms: i64,
    /// The last record of each partition that the driver has rejected, apart from those in `rejected`.
    #[prost(message, repeated, tag = "7")]
    last_rejected: Vec<Position>,
    /// Of the last runs that have written to the target, ascending.
    #[prost(fixed64, repeated, tag = "8")]
    writer_ids: Vec<u64>,
    /// By partition, the records before this may be gone although the sink has no position there. From feature level 6.
    #[prost(int64, repeated, tag = "9")]
    pub(super) first_offsets: Vec<i64>,
}

impl SinkState {
    /// The time in milliseconds, followed by 20 random bits.
    pub(super) fn add_writer_id(&mut self) -> u64 {
        let earliest = self.writer_ids.last().map_or(0, |last| last + 1).max(now_ms().unsigned_abs() << 20);
        let id = earliest + Uuid::new_v4().as_u64_pair().1 % (1 << 20);
        if self.writer_ids.len() == WRITER_IDS_MAX {
            self.writer_ids.remove(0);
        }
        self.writer_ids.push(id);
        id
    }

    pub(super) fn is_foreign(&self, id: u64) -> bool {
        let is_expired = self.writer_ids.len() == WRITER_IDS_MAX && id < self.writer_ids[0];
        id != 0 && !is_expired && !self.writer_ids.contains(&id)
    }
}

pub(super) struct Progress<'a> {
    task: &'a Task,
    pub(super) connector: &'a Connector,
    pub(super) topic: Topic,
    pub(super) rejected_topic: Topic,
    pub(super) consumer: Consumer,
    pub(super) state: RefCell<SinkState>,
    /// To be committed with the state.
    records: RefCell<Vec<ProducerRecord>>,
    /// By partition, the offsets of the changes that were read and not acknowledged.
    pending: RefCell<Vec<Range<i64>>>,
    /// The rejections that are neither acknowledged nor listed in the state.
    unlisted_count: Cell<u64>,
    /// By partition, the first offset that is before the consumer's position and yet to be decoded.
    pub(super) undecoded: RefCell<BTreeMap<i32, i64>>,
    /// The number of requests to store the state, and how many of them are complete.
    requested: watch::Sender<u64>,
    stored: watch::Sender<u64>,
    /// Keeps the hold from advancing during a seek.
    pub(super) hold_lock: Mutex<()>,
}

impl<'a> Progress<'a> {
    pub(super) fn new(task: &'a Task, connector: &'a Connector, consumer: Consumer, state: &[u8]) -> Result<Self> {
        let topic = Topic::find(&task.server, connector.topic_id())?;
        Ok(Progress {
            task,
            connector,
            pending: RefCell::new(vec![Range::default(); topic.partition_count as usize]),
            topic,
            rejected_topic: Topic::find(&task.server, connector.rejected_topic_id())?,
            consumer,
            state: RefCell::new(SinkState::decode(state).map_err(unreadable)?),
            records: RefCell::default(),
            unlisted_count: Cell::new(0),
            undecoded: RefCell::default(),
            requested: watch::Sender::new(0),
            stored: watch::Sender::new(0),
            hold_lock: Mutex::default(),
        })
    }

    /// Commits the state whenever it has changed. Returns only with an error.
    pub(super) async fn keep_storing(&self, log: &mut StateLog<'_>) -> Result<()> {
        let mut requests = self.requested.subscribe();
        loop {
            let request = *requests.borrow_and_update();
            let (records, state) = (self.records.take(), self.state.borrow().encode_to_vec());
            if !records.is_empty() || log.position() != state {
                log.commit(&records, state.into()).await?;
                let rejected = records.iter().filter(|it| it.topic == self.rejected_topic.name);
                self.task.status.add_rejected(self.connector.id(), rejected.count() as u64);
            }
            self.stored.send_replace(request);
            let _ = tokio::time::timeout(STORE_INTERVAL, requests.changed()).await;
        }
    }

    pub(super) fn request_store(&self) {
        self.requested.send_modify(|count| *count += 1);
    }

    /// Waits for the stores that were requested.
    pub(super) async fn wait_until_stored(&self) {
        let request = *self.requested.borrow();
        let _ = self.stored.subscribe().wait_for(|stored| *stored >= request).await;
    }

    pub(super) fn mark_read(&self, position: Position) {
        let pending = &mut self.pending.borrow_mut()[position.partition as usize];
        let start = if pending.is_empty() { position.offset } else { pending.start };
        *pending = start..position.offset + 1;
    }

    /// Acknowledges `count` changes, of which `positions` has at least the last of each partition.
    pub(super) fn acknowledge<'p>(&self, positions: impl DoubleEndedIterator<Item = &'p Position>, mut count: u64) {
        let (state, mut pending) = (&mut *self.state.borrow_mut(), self.pending.borrow_mut());
        for position in positions.rev() {
            let pending = &mut pending[position.partition as usize];
            if pending.contains(&position.offset) {
                pending.start = position.offset + 1;
                set_position(&mut state.delivered, *position);
            }
        }
        for position in state.rejected.extract_if(.., |it| it.offset < next_offset(&state.delivered, it.partition)) {
            count = count.saturating_sub(1);
            if position.offset >= next_offset(&state.last_rejected, position.partition) {
                set_position(&mut state.last_rejected, position);
            }
        }
        let unlisted = self.unlisted_count.get().min(count);
        self.unlisted_count.update(|it| it - unlisted);
        self.task.status.add_rows(self.connector.id(), count - unlisted);
        drop(pending);
        self.report_if_idle();
    }

    /// Removes the rejections from the state if they are too many. A successor finds them in the rejected topic.
    pub(super) fn unlist_rejections(&self) -> Vec<Position> {
        let state = &mut *self.state.borrow_mut();
        if state.rejected.len() < PENDING_REJECTIONS_MAX {
            return Vec::new();
        }
        for position in &state.rejected {
            if position.offset >= next_offset(&state.last_rejected, position.partition) {
                set_position(&mut state.last_rejected, *position);
            }
        }
        self.unlisted_count.update(|it| it + state.rejected.len() as u64);
        std::mem::take(&mut state.rejected)
    }

    /// By partition, the offsets from its position to a later record that could not be decoded.
    pub(super) fn undecodable_ranges(&self) -> Vec<(i32, Range<i64>)> {
        let state = self.state.borrow();
        let range = |it: &Position| (it.partition, next_offset(&state.delivered, it.partition)..it.offset + 1);
        state.undecodable.iter().map(range).filter(|(_, range)| !range.is_empty()).collect()
    }

    /// Whether records will be read again whose rejection the state no longer lists.
    pub(super) fn replays_rejections(&self) -> bool {
        let state = self.state.borrow();
        state.last_rejected.iter().any(|it| it.offset >= next_offset(&state.delivered, it.partition))
    }

    /// With `is_recorded`, the rejected topic already has the record.
    pub(super) fn reject(&self, change: &Change, reason: &str, is_recorded: bool) {
        let rejected = &mut self.state.borrow_mut().rejected;
        if let Err(index) = rejected.binary_search_by_key(&order(&change.position), order) {
            rejected.insert(index, change.position);
            if !is_recorded {
                self.queue_rejection(change, reason);
            }
        }
    }

    /// The driver never acknowledges such a record, so it is read again after each restart.
    pub(super) fn reject_undecodable(&self, change: &Change, reason: &str) {
        let (last, position) = (&mut self.state.borrow_mut().undecodable, change.position);
        if !last.iter().any(|it| it.partition == position.partition && order(it) >= order(&position)) {
            set_position(last, position);
            self.queue_rejection(change, reason);
        }
    }

    fn queue_rejection(&self, change: &Change, reason: &str) {
        let record = ProducerRecord { key: change.key.clone(), value: change.value.clone(), ..Default::default() };
        let mut cause =
            vec![header("leat.reason", self.task.status.printable(reason)), header("leat.topic", &self.topic.name)];
        cause.extend(position_headers(change.position));
        self.queue(self.rejected_topic.rejection(record, &cause));
    }

    /// Commits a record with the next state.
    pub(super) fn queue(&self, record: ProducerRecord) {
        self.records.borrow_mut().push(record);
        self.request_store();
    }

    /// The first offset of a partition that is before the consumer's position and not acknowledged.
    fn first_unacknowledged(&self, partition: i32) -> Option<i64> {
        let pending = self.pending.borrow()[partition as usize].clone().next();
        pending.or_else(|| self.undecoded.borrow().get(&partition).copied())
    }

    /// Reports the lag if all that was polled is delivered, and the consumer knows the end offsets. Returns whether it has.
    fn report_if_idle(&self) -> bool {
        if (0..self.topic.partition_count).any(|it| self.first_unacknowledged(it).is_some()) {
            return false;
        }
        let (status, partitions) = (&self.task.status, self.topic.partitions());
        let offsets = partitions.iter().map(|it| self.consumer.position(it).now_or_never()?.ok());
        status.set_delivered_offsets(self.connector.id(), offsets.map(Option::unwrap_or_default).collect());
        let lag: Option<u64> = partitions.iter().map(|it| self.consumer.lag(it)).sum();
        lag.map(|lag| status.lag_records(lag)).is_some()
    }

    pub(super) async fn report_lag(&self) -> Result<()> {
        if self.report_if_idle() {
            return Ok(());
        }
        // A consumer whose buffer is full does not learn of new records.
        let mut lag = 0;
        for (partition, end) in self.consumer.end_offsets(&self.topic.partitions()).await.map_err(unavailable)? {
            let position = self.consumer.position(&partition).await.map_err(unavailable)?;
            // A record may have been polled that is newer than the end offset.
            let first = self.first_unacknowledged(partition.partition);
            lag += first.map_or((end - position).max(0), |first| (end - first).max(1)) as u64;
        }
        // The sink may have caught up meanwhile.
        if !self.report_if_idle() {
            self.task.status.lag_records(lag);
        }
        Ok(())
    }

    /// By partition, the first offset that retention and compaction leave alone.
    pub(super) fn hold(&self) -> Vec<i64> {
        let connector = self.task.server.image().connector_by_id(self.connector.id()).cloned();
        let offset = |partition| connector.as_ref().map_or(0, |it| held_offset(it, partition));
        (0..self.topic.partition_count).map(offset).collect()
    }

    /// Counts the records from these offsets on as undelivered, until the consumer has moved there.
    pub(super) fn announce_seek(&self, offsets: impl IntoIterator<Item = (i32, i64)>) {
        self.undecoded.replace(BTreeMap::from_iter(offsets));
        let (state, undecoded) = (self.state.borrow(), self.undecoded.borrow());
        if undecoded.iter().any(|(partition, offset)| *offset < next_offset(&state.delivered, *partition)) {
            self.task.status.set_delivered_offsets(self.connector.id(), Vec::new());
        }
    }

    /// Replaces the positions, and moves the hold back to them. The caller has the hold's lock.
    pub(super) async fn reset(&self, positions: &[Position]) -> Result<()> {
        let lowered = |offsets: &[i64]| -> Vec<i64> {
            (0..).zip(offsets).map(|(partition, offset)| next_offset(positions, partition).min(*offset)).collect()
        };
        self.set_hold(lowered(&self.hold())).await?;
        self.pending.borrow_mut().fill(Range::default());
        self.unlisted_count.set(0);
        let state = &mut *self.state.borrow_mut();
        (state.delivered, state.next_hold) = (positions.to_vec(), lowered(&state.next_hold));
        state.resync_id = self.connector.resync_id;
        self.request_store();
        Ok(())
    }

    /// Moves the hold to the positions of at least [`HOLD_DELAY`] ago.
    pub(super) async fn advance_hold(&self) -> Result<()> {
        let _guard = self.hold_lock.lock().await;
        if Duration::from_millis(now_ms().abs_diff(self.state.borrow().next_hold_ms)) < *HOLD_DELAY {
            return Ok(());
        }
        // A successor must not start before the hold.
        self.wait_until_stored().await;
        let mut offsets = self.state.borrow().next_hold.clone();
        offsets.resize(self.topic.partition_count as usize, 0);
        self.set_hold(offsets).await?;
        let state = &mut *self.state.borrow_mut();
        let next = Vec::from_iter((0..self.topic.partition_count).map(|it| next_offset(&state.delivered, it)));
        if next != state.next_hold {
            (state.next_hold, state.next_hold_ms) = (next, now_ms());
            self.request_store();
        }
        Ok(())
    }

    async fn set_hold(&self, offsets: Vec<i64>) -> Result<()> {
        if offsets == self.hold() {
            return Ok(());
        }
        self.task.commit_metadata(vec![self.connector.change(ConnectorChange::Hold(HoldOffsets { offsets }))]).await
    }
}

/// The offset after a partition's position; 0 if it has none.
pub(super) fn next_offset(positions: &[Position], partition: i32) -> i64 {
    positions.iter().find(|it| it.partition == partition).map_or(0, |it| it.offset + 1)
}

pub(super) fn set_position(positions: &mut Vec<Position>, position: Position) {
    match positions.iter_mut().find(|it| it.partition == position.partition) {
        Some(previous) => *previous = position,
        None => positions.push(position),
    }
}

fn order(position: &Position) -> (i32, i32, i64) {
    (position.partition, position.leader_epoch, position.offset)
}
