//! Reads the committed records of a sink's topic. It never skips one without an error.

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use leat_client::{ConsumerRecord, Start, TopicPartition};
use leat_connector_api::{Change, Error, FirstRow, Position, Reporter, Result, SinkInput, Table};
use leat_metadata::SQL_REVISION_LEVEL;
use leat_sql_runtime::account::Reservation;
use leat_sql_runtime::boundary::Ends;
use leat_sql_runtime::connectors::evolution::{Evolution, Outcome};
use leat_state::Backend;

use super::cut::Cuts;
use super::progress::{Progress, next_offset, set_position};
use super::rejections::RejectionIndex;
use super::replay::{OwnRows, Replay, Replayed};
use super::rows::{RowDecoder, undecoded};
use super::superseded::Lookahead;
use super::writers::{Delivery, Writers};
use super::written_keys::WrittenKeys;
use crate::clients::{END_CHECK_INTERVAL, unavailable};
use crate::task::Task;

const POLL_TIMEOUT: Duration = Duration::from_secs(60);
const SCHEMA_WARNING: &str = "newer schema";
const EVOLUTION_INTERVAL: Duration = Duration::from_millis(100);
const DRIVER_BUFFER_BYTES_MIN: u64 = 2 << 20;

pub(super) struct Input<'a> {
    task: &'a Task,
    progress: &'a Progress<'a>,
    table: &'a Table,
    decoder: RowDecoder<'a>,
    /// Polled, and waiting for the memory of their rows.
    records: Vec<ConsumerRecord>,
    changes: VecDeque<Change>,
    rejections: RejectionIndex,
    /// Without a key: where records were rejected that other columns may decode, and so would write as well.
    undecodable: Vec<(i32, Range<i64>)>,
    /// For a topic of its own with a key.
    writers: Option<Writers<'a>>,
    written_keys: WrittenKeys,
    lookahead: Option<Lookahead<'a>>,
    reservation: Reservation,
    driver_buffers: Reservation,
    /// The end offsets at the last seek, or of the current cut, that the consumer has not reached.
    unread_ends: Vec<(TopicPartition, i64)>,
    cuts: Option<Cuts<'a>>,
    omits_undone_deletions: bool,
    /// The boundary to which `changes` and `unread_ends` lead.
    cut_ends: Option<Ends>,
    /// The last change of each partition that was returned and not acknowledged, and the number of all those.
    returned: (Vec<Position>, u64),
    has_caught_up: bool,
    writer_id: Option<u64>,
    replayed: Option<Replay>,
}

impl<'a> Input<'a> {
    pub(super) async fn open(
        task: &'a Task,
        progress: &'a Progress<'a>,
        decoder: RowDecoder<'a>,
        table: &'a Table,
        applies_cuts: bool,
        shares_rows: bool,
    ) -> Result<Input<'a>> {
        let has_writers = decoder.has_own_topic() && !table.primary_key.is_empty();
        let mut input = Input {
            writers: has_writers.then(|| Writers::new(task, &progress.topic)),
            task,
            progress,
            table,
            decoder,
            records: Vec::new(),
            changes: VecDeque::new(),
            rejections: RejectionIndex::default(),
            undecodable: Vec::new(),
            written_keys: WrittenKeys::default(),
            lookahead: None,
            reservation: task.account.reservation(),
            driver_buffers: task.account.reservation(),
            unread_ends: Vec::new(),
            cuts: applies_cuts.then(|| Cuts::new(task, progress, table.id)),
            omits_undone_deletions: shares_rows && !table.primary_key.is_empty(),
            cut_ends: None,
            returned: (Vec::new(), 0),
            has_caught_up: false,
            writer_id: None,
            replayed: None,
        };
        task.status.set_warning(table.id, SCHEMA_WARNING, None);
        let mut positions = input.positions();
        let is_resync = progress.state.borrow().resync_id != table.resync_id;
        input.set_first_offsets(is_resync).await?;
        if !is_resync && table.primary_key.is_empty() {
            input.undecodable = progress.undecodable_ranges();
        }
        if is_resync {
            for position in std::mem::take(&mut positions) {
                match input.start_offsets(&[position]).await {
                    Ok(Some(_)) => positions.push(position),
                    Ok(None) | Err(Error::Fatal(_)) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        if !input.seek(&positions).await? {
            return Err(input.needs_resync("its topic has lost records that were already delivered"));
        }
        Ok(input)
    }

    /// A new sink does without the records that were deleted before it was created. So does one after `RESYNC`, also
    /// without those that it has delivered, which retention may delete before its driver starts.
    async fn set_first_offsets(&self, is_resync: bool) -> Result<()> {
        let Progress { topic, consumer, state, .. } = self.progress;
        if !self.has_level_6() || !(is_resync || state.borrow().first_offsets.is_empty()) {
            return Ok(());
        }
        let log_starts = consumer.beginning_offsets(&topic.partitions()).await.map_err(unavailable)?;
        let first = (0..).zip(self.progress.hold()).map(|(partition, hold)| {
            let log_start = log_starts.get(&topic.partition(partition)).copied().unwrap_or(0);
            match hold {
                i64::MAX if is_resync => log_start,
                i64::MAX => 0,
                _ if is_resync => log_start.max(hold),
                _ => log_start,
            }
        });
        state.borrow_mut().first_offsets = first.collect();
        Ok(())
    }

    fn needs_resync(&self, cause: &str) -> Error {
        Error::Fatal(format!("{cause}; RESUME {} RESYNC continues with the records that remain", self.table.name))
    }

    /// Where each partition continues; `None` if a position is not in the topic's history.
    async fn start_offsets(&self, positions: &[Position]) -> Result<Option<Vec<(TopicPartition, i64)>>> {
        let Progress { topic, consumer, .. } = self.progress;
        if !self.are_in_history(positions).await? {
            return Ok(None);
        }
        let (hold, mut starts) = (self.progress.hold(), Vec::new());
        for (partition, log_start) in consumer.beginning_offsets(&topic.partitions()).await.map_err(unavailable)? {
            let next = next_offset(positions, partition.partition);
            let first = match &self.progress.state.borrow().first_offsets[..] {
                _ if next > 0 => next,
                [] => log_start,
                offsets => offsets.get(partition.partition as usize).copied().unwrap_or(0),
            };
            if first < log_start {
                let cause = format!("the records of {partition} from offset {first} to {log_start} were deleted");
                return Err(self.needs_resync(&cause));
            }
            if next > 0 && next < hold[partition.partition as usize] && topic.is_compacted {
                let cause = format!("compaction may have removed deletions of {partition} from offset {next} on");
                return Err(self.needs_resync(&cause));
            }
            starts.push((partition, next.max(log_start)));
        }
        Ok(Some(starts))
    }

    /// Polls once, and decodes the records. Cancellation safe.
    async fn fill(&mut self) -> Result<()> {
        let progress = self.progress;
        progress.wait_until_stored().await;
        if self.records.is_empty() {
            self.reservation.set(0);
            let timeout = if self.unread_ends.is_empty() { POLL_TIMEOUT } else { END_CHECK_INTERVAL };
            self.records = progress.consumer.poll(timeout).await.map_err(unavailable)?;
            self.note_undecoded();
        }
        if let Some(cuts) = self.cuts.as_mut().filter(|_| !self.records.is_empty()) {
            if !cuts.is_started() {
                self.cut_ends = cuts.start().await.cloned();
                if let Some(ends) = &self.cut_ends {
                    self.unread_ends = progress.topic.partitions().into_iter().zip(ends.iter().copied()).collect();
                }
            }
            cuts.truncate(&mut self.records);
        }
        // The record, its row, and the driver's encoding of it.
        let bytes = |it: &ConsumerRecord| size_of::<Change>() + 3 * it.value.as_ref().map_or(0, |value| value.len());
        let bytes = self.records.iter().map(bytes).sum::<usize>() + progress.consumer.buffered_bytes();
        // A granted overdraft delays other requests, so it must not be kept while a target is down.
        drop(self.task.reserve(bytes).await?);
        self.reservation.set(bytes as u64);
        self.decoder.load_schemas(&self.task.pipelines, &self.records).await?;
        self.follow_schema().await;
        let has_level_6 = self.has_level_6();
        if let Some(writers) = self.writers.as_mut().filter(|_| has_level_6) {
            writers.prepare(&self.records).await?;
        }
        let undone = match self.cuts.as_mut().filter(|_| self.omits_undone_deletions) {
            Some(cuts) => cuts.undone_deletions(&self.records).await?,
            None => HashSet::new(),
        };
        for mut record in std::mem::take(&mut self.records) {
            let (delivery, repair) = self.writers.as_mut().map(|it| it.take(&record)).unwrap_or_default();
            if let Some(repair) = repair
                && !self.replayed.as_mut().map_or(Ok(false), |it| it.is_repaired(&record))?
            {
                progress.queue(repair);
            }
            match delivery {
                Delivery::Unchanged => {}
                Delivery::Skipped => continue,
                Delivery::Replaced(value) => record.value = Some(value),
            }
            let mut change = undecoded(&record);
            let replayed = self.replayed.as_mut().map_or(Ok(Replayed::Delivered), |it| it.decide(&record))?;
            if self.decoder.is_misplaced(&record, progress.topic.partition_count)
                || (record.value.is_none() && undone.contains(&(record.partition, record.offset)))
                || replayed == Replayed::Omitted
                || self.was_undecodable(change.position)?
            {
                continue;
            }
            match self.decoder.decode(&record, &mut change) {
                Ok(true) => {
                    if let Replayed::Retracted(deletion) = replayed {
                        (change.value, change.retraction) = (None, Some(deletion));
                        self.replayed.as_mut().map_or(Ok(()), |it| it.note_retraction(&record))?;
                    }
                    progress.mark_read(change.position);
                    self.changes.push_back(change);
                }
                Ok(false) => {}
                Err(reason) => progress.reject_undecodable(&change, &reason),
            }
        }
        self.check_ends().await
    }

    /// If the polled records have a newer schema, waits for the restart with its columns, or else warns.
    async fn follow_schema(&self) {
        let (server, connector) = (&self.task.server, self.progress.connector);
        let Some(id) = self.decoder.newer_schema(&server.image(), &self.records) else { return };
        let reason = loop {
            match self.task.pipelines.connectors.evolutions.request(&server.image(), connector, Evolution::Schema(id)) {
                Outcome::Done => return,
                Outcome::Refused(reason) => break reason,
                Outcome::Pending => tokio::time::sleep(EVOLUTION_INTERVAL).await,
            }
        };
        let warning = format!("its input has records with the newer schema {id}, whose new fields it omits: {reason}");
        self.task.status.set_warning(self.table.id, SCHEMA_WARNING, Some(&warning));
    }

    fn was_undecodable(&mut self, position: Position) -> Result<bool> {
        let is_in_range =
            self.undecodable.iter().any(|it| it.0 == position.partition && it.1.contains(&position.offset));
        Ok(is_in_range && self.rejections.contains(position)?)
    }

    /// Once a replay has caught up, the last records that it has omitted are acknowledged with its changes.
    fn end_replay(&mut self) {
        let Some(Replay { applied, .. }) = self.replayed.take_if(|_| self.has_caught_up) else { return };
        for position in applied {
            let passed = [&self.returned.0, &self.progress.state.borrow().delivered]
                .map(|it| next_offset(it, position.partition));
            if passed.iter().all(|next| position.offset >= *next) {
                self.progress.mark_read(position);
                set_position(&mut self.returned.0, position);
            }
        }
    }

    /// The lag includes the polled records, which can wait for a boundary, memory or a schema, and those beyond the boundary.
    fn note_undecoded(&self) {
        let mut offsets = self.cuts.as_ref().map(|it| it.overruns().clone()).unwrap_or_default();
        for run in self.records.chunk_by(|one, next| one.partition == next.partition) {
            offsets.entry(run[0].partition).or_insert(run[0].offset);
        }
        self.progress.undecoded.replace(offsets);
    }

    async fn check_ends(&mut self) -> Result<()> {
        self.note_undecoded();
        while let Some((partition, end)) = self.unread_ends.last()
            && self.progress.consumer.position(partition).await.map_err(unavailable)? >= *end
        {
            self.unread_ends.pop();
        }
        if let Some(cuts) = self.cuts.as_mut().filter(|_| self.unread_ends.is_empty()) {
            cuts.finish().await?;
            self.note_undecoded();
        }
        Ok(())
    }

    /// Before the end is reached, the last change is kept back. Only markers and rejected records may
    /// follow it, and a driver that has not caught up must get a further change.
    fn returnable_count(&self) -> usize {
        self.changes.len().saturating_sub(usize::from(!self.unread_ends.is_empty()))
    }
}

#[async_trait(?Send)]
impl SinkInput for Input<'_> {
    fn positions(&self) -> Vec<Position> {
        self.progress.state.borrow().delivered.clone()
    }

    fn has_level_6(&self) -> bool {
        self.task.server.image().level() >= SQL_REVISION_LEVEL
    }

    async fn writer_id(&mut self) -> u64 {
        if let Some(id) = self.writer_id {
            return id;
        }
        let id = self.progress.state.borrow_mut().add_writer_id();
        self.progress.request_store();
        self.progress.wait_until_stored().await;
        *self.writer_id.insert(id)
    }

    fn is_foreign(&self, writer_id: u64) -> bool {
        self.progress.state.borrow().is_foreign(writer_id)
    }

    async fn are_in_history(&self, positions: &[Position]) -> Result<bool> {
        let Progress { topic, consumer, .. } = self.progress;
        let records = positions.iter().map(|it| (topic.partition(it.partition), (it.offset, it.leader_epoch)));
        Ok(positions.iter().all(|it| it.offset >= 0 && (0..topic.partition_count).contains(&it.partition))
            && consumer.are_in_history(records.collect()).await.map_err(unavailable)?)
    }

    async fn seek(&mut self, positions: &[Position]) -> Result<bool> {
        let Progress { topic, consumer, hold_lock, .. } = self.progress;
        let _guard = hold_lock.lock().await;
        let Some(offsets) = self.start_offsets(positions).await? else { return Ok(false) };
        self.progress.announce_seek(offsets.iter().map(|(it, offset)| (it.partition, *offset)));
        let (partitions, mut starts) = (topic.partitions(), Vec::new());
        for (partition, offset) in offsets {
            if offset > next_offset(positions, partition.partition) {
                let warning =
                    format!("it starts at offset {offset} of {partition}, whose earlier records were deleted");
                self.task.status.warn(self.table.id, &warning);
            }
            starts.push((partition, Start::Offset(offset)));
        }
        self.progress.reset(positions).await?;
        if self.progress.replays_rejections() || !self.undecodable.is_empty() {
            self.rejections.update(self.task, &self.progress.rejected_topic).await?;
        }
        self.unread_ends = Vec::from_iter(consumer.end_offsets(&partitions).await.map_err(unavailable)?);
        self.cuts.iter_mut().for_each(Cuts::clear);
        self.writers.iter_mut().for_each(Writers::clear);
        self.written_keys = WrittenKeys::default();
        (self.cut_ends, self.returned) = (None, (Vec::new(), 0));
        consumer.assign(&partitions).await.map_err(unavailable)?;
        consumer.seek_many(&starts).await.map_err(unavailable)?;
        self.records.clear();
        self.changes.clear();
        self.check_ends().await?;
        while self.changes.is_empty() && !self.unread_ends.is_empty() {
            self.fill().await?;
        }
        self.has_caught_up = self.changes.is_empty();
        Ok(true)
    }

    async fn replay(&mut self, applied: &[Position], waiting: &BTreeSet<(i32, i64)>, retracts: bool) -> Result<()> {
        let Progress { topic, consumer, .. } = self.progress;
        let log_starts = consumer.beginning_offsets(&topic.partitions()).await.map_err(unavailable)?;
        self.progress.announce_seek(log_starts.into_iter().map(|(it, offset)| (it.partition, offset)));
        let retraction = retracts.then(|| OwnRows::of(self.task, &self.progress.topic, &self.decoder));
        let (mut replay, has_level_6) = (Replay::new(self.task, applied, retraction), self.has_level_6());
        self.rejections.update(self.task, &self.progress.rejected_topic).await?;
        self.writers.iter_mut().for_each(Writers::clear);
        let writers = self.writers.as_mut().filter(|_| has_level_6);
        replay.read((self.task, self.progress), (&self.decoder, writers), (&mut self.rejections, waiting)).await?;
        self.replayed = Some(replay);
        self.seek(&[]).await?;
        self.end_replay();
        Ok(())
    }

    async fn next(&mut self, count_max: usize) -> Result<Vec<Change>> {
        while self.returnable_count() == 0 {
            self.fill().await?;
        }
        // The target may record a position after a rejected record only once that is committed.
        self.progress.wait_until_stored().await;
        let count = self.returnable_count().min(count_max.max(1));
        self.has_caught_up |= count == self.changes.len();
        let changes = Vec::from_iter(self.changes.drain(..count));
        let runs = changes.chunk_by(|one, next| one.position.partition == next.position.partition);
        runs.filter_map(<[Change]>::last).for_each(|last| set_position(&mut self.returned.0, last.position));
        self.returned.1 += count as u64;
        self.lookahead = None;
        self.end_replay();
        Ok(changes)
    }

    fn cut_ends(&self) -> Option<&[i64]> {
        // The last change is kept back until the end is reached.
        self.cut_ends.as_deref().filter(|_| !self.changes.is_empty())
    }

    fn has_caught_up(&self) -> bool {
        self.has_caught_up
    }

    async fn reject(&mut self, changes: &[(&Change, String)]) -> Result<()> {
        for (change, reason) in changes {
            self.progress.reject(change, reason, self.rejections.contains(change.position)?);
        }
        self.progress.unlist_rejections().into_iter().try_for_each(|it| self.rejections.insert(self.task, it))?;
        self.progress.wait_until_stored().await;
        Ok(())
    }

    async fn first_of_their_keys(&mut self, changes: &[Change]) -> Result<Vec<FirstRow>> {
        let has_repairs = self.writers.is_some();
        self.written_keys
            .first_rows((self.task, self.progress), (&mut self.decoder, &mut self.rejections), changes, has_repairs)
            .await
    }

    async fn superseded(&mut self, changes: &[&Change]) -> Result<HashSet<(i32, i64)>> {
        let (task, progress, has_writers) = (self.task, self.progress, self.writers.is_some() && self.has_level_6());
        let new = || Lookahead::new(has_writers.then(|| Writers::new(task, &progress.topic)));
        let lookahead = self.lookahead.get_or_insert_with(new);
        lookahead.superseded((task, progress), (&mut self.decoder, &self.table.primary_key), changes).await
    }

    fn acknowledge(&mut self, changes: &[Change]) {
        self.progress.acknowledge(changes.iter().map(|change| &change.position), changes.len() as u64);
    }

    fn acknowledge_all(&mut self) {
        let (positions, count) = std::mem::take(&mut self.returned);
        self.progress.acknowledge(positions.iter(), count);
    }

    fn charge_buffers(&mut self, bytes: usize) -> usize {
        self.driver_buffers.set(bytes as u64);
        // Several sinks leave half of the pool to others.
        let (pool, limit) = (self.task.account.pool(), self.task.account.pool().limit_bytes());
        (bytes as u64 + pool.free_bytes()).saturating_sub(limit / 2).min(limit / 4).max(DRIVER_BUFFER_BYTES_MIN)
            as usize
    }

    fn state_backend(&self) -> Arc<Backend> {
        self.task.pipelines.backend.clone()
    }
}
