//! The copy of one partition on its leader. The end of its log is its position.

use std::collections::VecDeque;
use std::sync::Arc;

use leat_client::TopicPartition;
use leat_client::raw::Leader;
use leat_metadata::record::{MirroredPartition, MirroredPartitionUpdate, SourceEpoch};
use leat_node::clock::now_ms;
use leat_node::partition::Partition;
use leat_node::server::Server;
use leat_protocol::messages::fetch::PartitionData;
use leat_protocol::records::BatchError;
use leat_tiering::appender::{self, Appender};

use crate::batches::{self, Batch};
use crate::error::Error;

/// The time without lag is stored this often within `delete.retention.ms`, but at most once a second.
const STORES_PER_RETENTION: i64 = 4;
const STORE_INTERVAL_MIN_MS: i64 = 1000;

pub(crate) const SKIP_REMEDY: &str =
    "`leat mirror resume --skip-lost` continues without them, and deleting the topic here copies it anew";
pub(crate) const DIVERGED_REMEDY: &str = "delete the topic here to copy it anew, or fail over to keep it";

pub(crate) enum Failure {
    /// Another attempt continues at the end of the log.
    Retry(Error),
    /// The partition stops until it is resumed.
    Stop(String),
}

impl From<appender::Error> for Failure {
    fn from(error: appender::Error) -> Failure {
        match error {
            appender::Error::Interrupted(_) => Failure::Retry(Error::of_target(error)),
            _ => Failure::Stop(format!("the source's batches do not continue the copy ({error}); {DIVERGED_REMEDY}")),
        }
    }
}

pub(crate) struct Follower<'a> {
    pub(crate) source: TopicPartition,
    appender: Appender<'a>,
    /// As stored when the round began, with what this follower has stored since.
    pub(crate) state: MirroredPartition,
    /// The source's leader whose log is known to contain the copy.
    pub(crate) validated: Option<Leader>,
    /// It is ahead of the log until the source has said where its first batch starts.
    first_offset: i64,
    source_start: i64,
    source_end: Option<i64>,
    caught_up_ms: i64,
    pub(crate) pending: VecDeque<Batch>,
    /// Of the batch after those.
    error: Option<BatchError>,
}

impl<'a> Follower<'a> {
    pub(crate) async fn start(server: &'a Server, partition: &Arc<Partition>) -> Result<Follower<'a>, Failure> {
        let mut appender = Appender::start(server, partition, 0).await?;
        appender.is_mirror = true;
        Ok(Follower {
            source: TopicPartition::new(partition.topic.clone(), partition.index()),
            appender,
            state: MirroredPartition::default(),
            validated: None,
            first_offset: 0,
            source_start: 0,
            source_end: None,
            caught_up_ms: 0,
            pending: VecDeque::new(),
            error: None,
        })
    }

    pub(crate) fn partition(&self) -> &Arc<Partition> {
        &self.appender.partition
    }

    pub(crate) fn end_offset(&self) -> i64 {
        self.appender.next_offset()
    }

    pub(crate) fn fetch_offset(&self) -> i64 {
        self.end_offset().max(self.first_offset).max(self.state.start_offset)
    }

    pub(crate) fn lag(&self) -> u64 {
        self.source_end.map_or(0, |end| (end - self.fetch_offset()).max(0).unsigned_abs())
    }

    /// The source's log spans `start..end`, and lacks the fetch offset.
    pub(crate) fn handle_out_of_range(&mut self, start: i64, end: i64) -> Result<(), Failure> {
        let offset = self.fetch_offset();
        if offset > end {
            let reason = format!("the source's log ends at offset {end}, before the copy at {offset}");
            return Err(Failure::Stop(format!("{reason}; {DIVERGED_REMEDY}")));
        }
        if offset < start && offset >= self.state.skips_below {
            let reason =
                format!("the source has removed the offsets {offset} to {} before they were copied", start - 1);
            return Err(Failure::Stop(format!("{reason}; {SKIP_REMEDY}")));
        }
        self.first_offset = start;
        Ok(())
    }

    pub(crate) fn receive(&mut self, data: &PartitionData) {
        (self.pending, self.error) = batches::committed(data, self.fetch_offset());
        self.source_start = data.log_start_offset;
        self.source_end = Some(if data.last_stable_offset < 0 { data.high_watermark } else { data.last_stable_offset });
    }

    pub(crate) fn has_work(&self) -> bool {
        !self.pending.is_empty() || self.error.is_some()
    }

    /// Appends the pending batches, up to the first of a new epoch. Returns the update that must be stored before that one.
    pub(crate) async fn append(&mut self) -> Result<Option<MirroredPartitionUpdate>, Failure> {
        let mut update = None;
        while let Some(Batch { header, bytes }) = self.pending.front() {
            let (header, bytes, epoch) = (*header, bytes.clone(), header.partition_leader_epoch);
            if self.state.epochs.last().map_or(-1, |it| it.epoch) < epoch {
                let epoch = SourceEpoch { epoch, start_offset: self.end_offset() };
                let caught_up_ms = self.state.epochs.is_empty().then(now_ms);
                self.caught_up_ms = self.caught_up_ms.max(caught_up_ms.unwrap_or(0));
                self.state.epochs.push(epoch);
                update = Some(MirroredPartitionUpdate {
                    epoch: Some(epoch),
                    caught_up_ms,
                    ..MirroredPartitionUpdate::default()
                });
                break;
            }
            let is_whole = header.base_offset <= self.fetch_offset() && header.records_count > header.last_offset_delta;
            if !is_whole && self.may_lack_tombstones() {
                self.appender.flush().await?;
                let reason = "the copy was behind for longer than delete.retention.ms, so compaction may have removed tombstones";
                return Err(Failure::Stop(format!("{reason}; {SKIP_REMEDY}")));
            }
            match bytes {
                Some(bytes) => {
                    self.appender.skip_to(header.base_offset).await?;
                    self.appender.append(appender::without_producer_and_horizon(&header, &bytes)).await?;
                }
                None => self.appender.skip_to(header.next_offset()).await?,
            }
            self.pending.pop_front();
        }
        self.appender.flush().await?;
        match self.error.as_ref().filter(|_| update.is_none()) {
            Some(BatchError::Magic(magic)) => Err(Failure::Stop(format!(
                "offset {} has the message format {magic}, which this release does not know; upgrade Leat",
                self.fetch_offset()
            ))),
            Some(error) => {
                Err(Failure::Retry(Error::of_source(format!("{} has a damaged batch: {error}", self.source))))
            }
            None => Ok(update),
        }
    }

    /// Whether the source may have removed a tombstone of a key that was copied.
    fn may_lack_tombstones(&self) -> bool {
        let (config, since_ms) = (self.partition().config(), self.caught_up_ms.max(self.state.caught_up_ms));
        config.cleanup_policy.compact
            && since_ms > 0
            && now_ms() - since_ms > config.delete_retention_ms.cast_signed()
            && self.fetch_offset() >= self.state.skips_below
    }

    /// After each fetch, which began at `fetched_ms`: follows the source's log start, as far as no pipeline or sink needs
    /// the records. Returns an update to store.
    pub(crate) async fn finish_round(
        &mut self,
        server: &Server,
        fetched_ms: i64,
    ) -> Result<Option<MirroredPartitionUpdate>, Failure> {
        let (partition, offset) = (self.partition().clone(), self.fetch_offset());
        let start = self.source_start.max(self.state.start_offset);
        let is_caught_up = self.source_end.is_some_and(|end| end <= offset);
        if is_caught_up && self.end_offset() < offset {
            self.appender.skip_to(offset).await?;
            self.appender.flush().await?;
        }
        if start.min(self.end_offset()) > partition.log_start() {
            let limit = server.trim_limit(&partition).await;
            if let Some(offset) =
                limit.offset.map(|held| held.min(start).min(self.end_offset())).filter(|it| *it > partition.log_start())
            {
                server.shard(&partition).trim(&partition, offset).await;
            }
        }
        let config = partition.config();
        if !is_caught_up || !config.cleanup_policy.compact {
            return Ok(None);
        }
        self.caught_up_ms = fetched_ms;
        let interval_ms = (config.delete_retention_ms.cast_signed() / STORES_PER_RETENTION).max(STORE_INTERVAL_MIN_MS);
        let update = MirroredPartitionUpdate { caught_up_ms: Some(fetched_ms), ..MirroredPartitionUpdate::default() };
        Ok((fetched_ms - self.state.caught_up_ms >= interval_ms).then_some(update))
    }
}
