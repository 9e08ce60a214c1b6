//! Copies records from a consumer to a response. Every offset between two cursors is either sent,
//! reported as lost or skipped, or holds no record that the consumer may see and that matches.
//!
//! Records are taken one at a time, so that only one batch is held decompressed.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use leat_client::{Consumer, ConsumerRecord, Error as ClientError, Start, TopicPartition};
use leat_metadata::Topic;
use tokio::task::coop::unconstrained;
use tokio::time::{sleep_until, timeout};

use super::cursor::{Cursor, PARTITIONS_MAX};
use super::output::{ConsumeEvent, ConsumedPartition, EndReason, Writer};
use super::print::Printer;
use super::sample::{self, Range};
use super::search::Search;
use super::topic;
use crate::call::Call;
use crate::error::Error;

/// Writing is how the server notices a client that has vanished.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);

/// How often the topic's partitions and leaders are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A request that does not follow fails after this time without progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Transaction markers and compaction advance a position without a record, so a reader that has an
/// end looks at its positions this often.
const POSITION_INTERVAL: Duration = Duration::from_millis(20);

/// How long one round of a sample waits for its end offsets, and for its records.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(2);

/// A search may fill no chunk, so it yields the API's thread after this time.
const SEARCH_SLICE: Duration = Duration::from_millis(2);

/// What a request reads.
pub(super) struct Subscription {
    pub(super) topic: Arc<Topic>,
    pub(super) has_all_partitions: bool,
    pub(super) is_following: bool,
    pub(super) has_end: bool,
    pub(super) limit: u64,
    pub(super) sample: Option<u32>,
    pub(super) search: Option<Search>,
}

pub(super) struct Reader {
    call: Call,
    consumer: Consumer,
    subscription: Subscription,
    ranges: BTreeMap<i32, Range>,
    printer: Printer,
    writer: Writer,
    record_count: u64,
    /// The last cursor that was sent.
    cursor: String,
    leaderless: Vec<i32>,
    flushed_at: Instant,
    checked_at: Instant,
    /// How long the reader has waited since a position has advanced.
    idle_time: Duration,
}

impl Reader {
    pub(super) fn new(
        call: Call,
        consumer: Consumer,
        subscription: Subscription,
        ranges: BTreeMap<i32, Range>,
        printer: Printer,
        writer: Writer,
    ) -> Reader {
        Reader {
            call,
            consumer,
            subscription,
            ranges,
            printer,
            writer,
            record_count: 0,
            cursor: String::new(),
            leaderless: Vec::new(),
            flushed_at: Instant::now(),
            checked_at: Instant::now(),
            idle_time: Duration::ZERO,
        }
    }

    /// Runs until the response is complete, fails, or has no client.
    pub(super) async fn run(mut self, partitions: Vec<ConsumedPartition>) {
        self.cursor = self.encode_cursor();
        self.writer.event(&ConsumeEvent::Start { cursor: self.cursor.clone(), partitions }).await;
        let (session, disconnected) = (self.call.session.clone(), self.writer.disconnected());
        let mut stopping = self.call.server().stopping.subscribe();
        let result = tokio::select! {
            biased;
            () = disconnected => None,
            () = session.expired() => Some(Err(Error::new(401, "the session has expired; authenticate again and resume"))),
            _ = stopping.wait_for(|is_stopping| *is_stopping) => {
                Some(Err(Error::unavailable("the broker is stopping; resume at the cursor, on any broker")))
            }
            result = self.read() => Some(result),
        };
        let Reader { consumer, writer, cursor, .. } = self;
        match result {
            Some(Ok(reason)) => writer.event(&ConsumeEvent::End { reason, cursor }).await,
            Some(Err(Error { code, message, .. })) => {
                writer.event(&ConsumeEvent::Error { error_code: code, message, cursor }).await;
            }
            None => {}
        }
        drop(writer);
        // Unlike dropping it, this releases its fetch sessions.
        consumer.close().await;
    }

    async fn read(&mut self) -> Result<EndReason, Error> {
        let partitions: Vec<_> = self.ranges.keys().map(|index| self.partition(*index)).collect();
        self.consumer.assign(&partitions).await?;
        self.consumer.pause(&partitions);
        if let Some(rate) = self.subscription.sample {
            self.read_sample(rate).await?;
        } else {
            self.seek_to_positions().await?;
            self.read_ranges(None).await?;
        }
        Ok(if self.is_at_limit() { EndReason::Limit } else { EndReason::Until })
    }

    /// Reads until all ranges are empty, the limit is reached, or `deadline` has passed.
    async fn read_ranges(&mut self, deadline: Option<Instant>) -> Result<(), Error> {
        let wait = if self.subscription.has_end || deadline.is_some() { POSITION_INTERVAL } else { CHECK_INTERVAL };
        while !self.is_at_limit()
            && !self.ranges.values().all(|range| range.is_empty())
            && deadline.is_none_or(|deadline| Instant::now() < deadline)
        {
            match timeout(wait, self.consumer.recv()).await {
                Ok(first) => self.read_chunk(first).await?,
                Err(_) => self.advance_over_gaps(wait)?,
            }
            self.maintain().await?;
            tokio::task::yield_now().await;
        }
        self.cursor = self.encode_cursor();
        Ok(())
    }

    /// Sends `first` and the records that are buffered behind it.
    async fn read_chunk(&mut self, first: Result<ConsumerRecord, ClientError>) -> Result<(), Error> {
        self.idle_time = Duration::ZERO;
        let (mut next, started) = (Some(first), Instant::now());
        while let Some(result) = next {
            match result {
                Ok(record) => self.append(&record).await,
                Err(error) => {
                    if self.writer.has_records() {
                        self.flush().await?;
                    }
                    return self.recover(error).await;
                }
            }
            let must_yield = self.subscription.search.is_some() && started.elapsed() >= SEARCH_SLICE;
            if self.writer.is_full() || self.is_at_limit() || must_yield {
                break;
            }
            // Pinned here, so that the large future is not moved.
            next = unconstrained(pin!(self.consumer.recv())).now_or_never();
        }
        if self.writer.has_records() { self.flush().await } else { Ok(()) }
    }

    async fn append(&mut self, record: &ConsumerRecord) {
        let Some(range) = self.ranges.get_mut(&record.partition) else { return };
        let is_match = match &self.subscription.search {
            Some(search) => search.matches(record, self.printer.texts(record).await),
            None => true,
        };
        if record.offset < range.end && is_match {
            self.printer.print(record, self.writer.next_record()).await;
            self.record_count += 1;
        }
        range.position = (record.offset + 1).min(range.end);
        if range.is_empty() {
            self.consumer.pause(&[self.partition(record.partition)]);
        }
    }

    /// Adopts the consumer's positions. No record is pending when this is called.
    fn advance_over_gaps(&mut self, waited: Duration) -> Result<(), Error> {
        self.idle_time += waited;
        self.current_topic()?;
        for (index, range) in self.ranges.iter_mut().filter(|(_, range)| !range.is_empty()) {
            let partition = TopicPartition::new(self.subscription.topic.name.clone(), *index);
            if let Some(Ok(position)) = self.consumer.position(&partition).now_or_never()
                && position > range.position
            {
                (range.position, self.idle_time) = (position.min(range.end), Duration::ZERO);
                if range.is_empty() {
                    self.consumer.pause(&[partition]);
                }
            }
        }
        if !self.subscription.is_following && self.idle_time >= STALL_TIMEOUT {
            let unread: Vec<_> = self.ranges.iter().filter(|(_, range)| !range.is_empty()).map(|it| it.0).collect();
            return Err(Error::unavailable(format!("partitions {unread:?} cannot be read now; resume at the cursor")));
        }
        Ok(())
    }

    /// Continues behind offsets that were deleted. Any other error ends the response.
    async fn recover(&mut self, error: ClientError) -> Result<(), Error> {
        // A recreated topic is reported as a missing offset too, and may not have the partition.
        self.current_topic()?;
        let ClientError::NoOffset { partition, offset: Some(offset) } = error else { return Err(error.into()) };
        let earliest = self.consumer.beginning_offsets(std::slice::from_ref(&partition)).await?;
        self.current_topic()?;
        let earliest = earliest.get(&partition).copied().filter(|earliest| *earliest > offset);
        let (Some(earliest), Some(range)) = (earliest, self.ranges.get_mut(&partition.partition)) else {
            let message = format!("{partition} was truncated below offset {offset}; start again with from");
            return Err(Error::new(409, message));
        };
        let (from, until) = (offset.min(range.end), earliest.min(range.end));
        range.position = until;
        if range.is_empty() {
            self.consumer.pause(std::slice::from_ref(&partition));
        }
        self.consumer.seek(&partition, Start::Offset(earliest)).await?;
        if from < until {
            self.writer.event(&ConsumeEvent::Lost { partition: partition.partition, from, until }).await;
        }
        self.flush().await
    }

    /// Each round reads the newest offsets of each partition, and skips those before them.
    async fn read_sample(&mut self, rate: u32) -> Result<(), Error> {
        let (interval, budget) = sample::schedule(rate);
        for round in 0.. {
            let next_round = Instant::now() + interval;
            let indexes: Vec<_> = self.ranges.keys().copied().filter(|it| !self.leaderless.contains(it)).collect();
            let partitions: Vec<_> = indexes.iter().map(|index| self.partition(*index)).collect();
            // After a timeout, the next round knows which partition has lost its leader.
            if let Ok(ends) = timeout(SAMPLE_TIMEOUT, self.consumer.end_offsets(&partitions)).await {
                let ends = ends?;
                self.current_topic()?;
                for (index, range) in &mut self.ranges {
                    let end = ends.get(&TopicPartition::new(self.subscription.topic.name.clone(), *index));
                    range.end = end.map_or(range.position, |end| range.position.max(*end));
                }
                let count = sample::skip(self.ranges.values_mut().collect(), budget, round);
                if count > 0 {
                    self.writer.event(&ConsumeEvent::Skipped { count }).await;
                }
                self.seek_to_positions().await?;
                self.read_ranges(Some(Instant::now() + SAMPLE_TIMEOUT)).await?;
                self.consumer.pause(&partitions);
            }
            if self.is_at_limit() {
                break;
            }
            self.maintain().await?;
            sleep_until(next_round.into()).await;
        }
        Ok(())
    }

    /// Starts to fetch the partitions that have offsets to read.
    async fn seek_to_positions(&self) -> Result<(), Error> {
        let starts = self.ranges.iter().map(|(index, range)| (self.partition(*index), Start::Offset(range.position)));
        self.consumer.seek_many(&starts.collect::<Vec<_>>()).await?;
        let unread = self.ranges.iter().filter(|(_, range)| !range.is_empty());
        self.consumer.resume(&unread.map(|(index, _)| self.partition(*index)).collect::<Vec<_>>());
        Ok(())
    }

    /// Does what is due: sends a keep-alive, adds new partitions, reports those without a leader.
    async fn maintain(&mut self) -> Result<(), Error> {
        if self.flushed_at.elapsed() >= KEEP_ALIVE_INTERVAL {
            self.flush().await?;
        }
        if !self.subscription.is_following || self.checked_at.elapsed() < CHECK_INTERVAL {
            return Ok(());
        }
        self.checked_at = Instant::now();
        let topic = self.current_topic()?;
        if self.subscription.has_all_partitions && !self.subscription.has_end {
            self.add_partitions(topic.partitions.len()).await?;
        }
        let mut leaderless = topic::leaderless_partitions(&self.call, &topic.name).await?;
        leaderless.retain(|index| self.ranges.contains_key(index));
        if leaderless != self.leaderless {
            let message = match leaderless.is_empty() {
                true => "all partitions have a leader again".to_owned(),
                false => format!("partitions {leaderless:?} have no leader; reading continues when they have one"),
            };
            self.writer.event(&ConsumeEvent::Stalled { partitions: leaderless.clone(), message }).await;
            self.leaderless = leaderless;
        }
        Ok(())
    }

    async fn add_partitions(&mut self, count: usize) -> Result<(), Error> {
        if count > PARTITIONS_MAX {
            let message = format!("the topic now has more than {PARTITIONS_MAX} partitions; choose with partitions");
            return Err(Error::invalid(message));
        }
        for index in self.ranges.len() as i32..count as i32 {
            let partition = [self.partition(index)];
            self.consumer.incremental_assign(&partition).await?;
            self.consumer.seek(&partition[0], Start::Offset(0)).await?;
            let end = if self.subscription.sample.is_some() { 0 } else { i64::MAX };
            if end == 0 {
                self.consumer.pause(&partition);
            }
            self.ranges.insert(index, Range { position: 0, end });
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), Error> {
        self.current_topic()?;
        let cursor = self.encode_cursor();
        self.writer.flush(cursor.clone()).await;
        (self.cursor, self.flushed_at) = (cursor, Instant::now());
        Ok(())
    }

    /// The consumer notices a recreated topic only with new metadata, so this check precedes
    /// every cursor and every chunk.
    fn current_topic(&self) -> Result<Arc<Topic>, Error> {
        let Topic { name, id, .. } = &*self.subscription.topic;
        let deleted = || Error::not_found(format!("topic {name} was deleted"));
        self.call.server().image().topic_by_id(*id).cloned().ok_or_else(deleted)
    }

    fn encode_cursor(&self) -> String {
        let offsets = self.ranges.iter().map(|(index, range)| (*index, range.position)).collect();
        let Subscription { topic, has_all_partitions, .. } = &self.subscription;
        Cursor { topic_id: topic.id, has_all_partitions: *has_all_partitions, offsets }.encode()
    }

    fn is_at_limit(&self) -> bool {
        self.record_count >= self.subscription.limit
    }

    fn partition(&self, index: i32) -> TopicPartition {
        TopicPartition::new(self.subscription.topic.name.clone(), index)
    }
}
