//! The positions of one query in all partitions that it reads. A partition that cannot be read delays
//! only itself, and never counts as idle.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::LocalBoxFuture;
use futures_util::stream::{self, FuturesUnordered};
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use leat_metadata::Topic;
use leat_operators::ScanInput;
use leat_plan::StartPosition;
use leat_plan::graph::{ScanPruning, ScanRange};
use leat_planner::notice::{Code, Notice};
use leat_protocol::Uuid;
use leat_storage::GroupId;
use prost::Message as _;

use super::fetch::{Fetch, FetchResponse};
use super::prefetch::{self, Prefetcher};
use super::pruning::Pruning;
use super::replica::{self, OUTAGE_TIMEOUT, RETRY_BACKOFF, START_TIMEOUT, cannot_read};
use super::seek::Seek;
use super::watch::{Tail, Watch, WatchedPartition};
use crate::account::{Account, Reservation};
use crate::boundary::Ends;
use crate::{Error, Pipelines};

/// How many partitions a query opens at once.
pub(super) const CONCURRENT_SEEKS_MAX: usize = 64;

/// How long a query that has caught up lets new entries accumulate.
const LINGER: Duration = Duration::from_millis(10);

/// A watch lasts for this fraction of the time since the last entry, so idle time is known that exactly.
const WATCH_DIVISOR: u64 = 8;
const WATCH_MS_MIN: u64 = 50;

/// A query's position in one partition.
#[derive(Debug)]
pub struct Cursor {
    pub group: GroupId,
    topic: Arc<str>,
    start_offset: i64,
    next: Fetch,
    /// The node that is watched for new entries, and its last known tail.
    watched: Option<(i32, Tail)>,
    caught_up_at: Option<Instant>,
    outage: Option<Outage>,
}

#[derive(Debug, Clone, Copy)]
struct Outage {
    since: Instant,
    retry_at: Instant,
    is_reported: bool,
}

impl Cursor {
    fn new(group: GroupId, topic: Arc<str>, next: Fetch) -> Cursor {
        Cursor { group, topic, start_offset: next.offset, next, watched: None, caught_up_at: None, outage: None }
    }

    /// The offset after the records that have been read.
    pub fn next_offset(&self) -> i64 {
        self.next.offset
    }

    /// Whether everything that the log held when the query started has been read.
    pub fn has_reached_end(&self) -> bool {
        self.next.has_reached_end()
    }

    /// Whether a bounded query stops early, at the start of an open transaction.
    pub fn ends_at_open_transaction(&self) -> bool {
        self.next.ends_at_open_transaction
    }

    /// The latest time at which the partition had nothing more to read; `None` if it may have now.
    pub fn caught_up_at(&self) -> Option<Instant> {
        self.caught_up_at
    }

    /// The number of offsets that have been read, and of all up to the end.
    pub fn progress(&self) -> (u64, u64) {
        let end_offset = self.next.end_offset.min(self.next.until_offset);
        let count = |end: i64| end.saturating_sub(self.start_offset).max(0).unsigned_abs();
        (count(self.next.offset.min(end_offset)), count(end_offset))
    }

    fn name(&self) -> String {
        format!("partition {} of {}", self.group.partition, self.topic)
    }

    /// Returns a notice once an outage has lasted.
    fn on_error(&mut self, error: Error) -> Result<Option<Notice>, Error> {
        let (now, name) = (Instant::now(), self.name());
        let outage = self.outage.get_or_insert(Outage { since: now, retry_at: now, is_reported: false });
        (outage.retry_at, self.watched) = (now + RETRY_BACKOFF, None);
        if !replica::is_transient(&error) || (self.next.is_bounded && now - outage.since > OUTAGE_TIMEOUT) {
            return Err(cannot_read(&self.topic, self.group, error));
        }
        let is_due = now - outage.since > START_TIMEOUT && !std::mem::replace(&mut outage.is_reported, true);
        Ok(is_due.then(|| Notice::new(Code::IncompleteResult, format!("The query waits for {name}: {error}."))))
    }
}

/// The response to a watch of some cursors.
#[derive(Debug)]
struct WatchOutcome {
    node: i32,
    cursors: Vec<usize>,
    sent_at: Instant,
    response: Watch,
}

/// The cursors of a query, in the order in which they were opened.
#[derive(Debug)]
pub struct Cursors<'a> {
    pipelines: &'a Pipelines,
    account: Arc<Account>,
    cursors: Vec<Cursor>,
    /// For each scan that does not end, the cursor of its last partition.
    last_cursors: Vec<usize>,
    watches: FuturesUnordered<LocalBoxFuture<'a, WatchOutcome>>,
    watched_nodes: BTreeSet<i32>,
    prefetcher: Prefetcher<FetchResponse>,
    has_read: bool,
    last_entry_at: Instant,
    /// Where bounded scans of these topics end.
    cuts: BTreeMap<Uuid, Ends>,
    notices: Vec<Notice>,
}

impl<'a> Cursors<'a> {
    pub fn new(pipelines: &'a Pipelines, account: Arc<Account>) -> Cursors<'a> {
        Cursors {
            pipelines,
            account,
            cursors: Vec::new(),
            last_cursors: Vec::new(),
            watches: FuturesUnordered::new(),
            watched_nodes: BTreeSet::new(),
            prefetcher: Prefetcher::default(),
            has_read: false,
            last_entry_at: Instant::now(),
            cuts: BTreeMap::new(),
            notices: Vec::new(),
        }
    }

    pub fn all(&self) -> &[Cursor] {
        &self.cursors
    }

    /// If a topic is that of a view, makes all its bounded scans end at one cut.
    pub async fn end_at_cut(&mut self, topic: &Topic) {
        if !self.cuts.contains_key(&topic.id) {
            let (ends, notice) = super::view_cut(self.pipelines, topic).await;
            self.cuts.insert(topic.id, ends);
            self.notices.extend(notice);
        }
    }

    /// Opens all partitions of a topic, and returns the indexes of their cursors. Their ends include
    /// everything that was acknowledged before the call. Records outside of `range` may be skipped.
    pub async fn open(
        &mut self,
        topic: &Topic,
        start: &StartPosition,
        range: &ScanRange,
        is_bounded: bool,
    ) -> Result<Range<usize>, Error> {
        let (pipelines, account, name) = (self.pipelines, &self.account, Arc::<str>::from(&*topic.name));
        let cut = self.cuts.get(&topic.id).filter(|_| is_bounded);
        let seek = async |group: GroupId| -> Result<Fetch, Error> {
            if let Some(&end_offset) = cut.and_then(|ends| ends.get(group.partition.unsigned_abs() as usize)) {
                let seek = Seek::new(group.partition, start, range, end_offset, is_bounded);
                let fetch = replica::read_with_retry(pipelines, account, group, &seek).await?;
                // Unlike `until_offset`, this end grows if compaction removes a record in favor of a later one.
                return Ok(Fetch { end_offset, end_index: 0, ..fetch });
            }
            let end_offset = match pipelines.server.read_index_with_retry(group, Instant::now() + START_TIMEOUT).await {
                // A continuous query can start with what the local replica has.
                Err(_)
                    if !is_bounded
                        && *start != StartPosition::Latest
                        && pipelines.server.partition_of(group).is_some() =>
                {
                    0
                }
                end_offset => end_offset?,
            };
            let seek = Seek::new(group.partition, start, range, end_offset, is_bounded);
            replica::read_with_retry(pipelines, account, group, &seek).await
        };
        let open = async |partition: i32| -> Result<Cursor, Error> {
            let group = GroupId { topic_id: topic.id, partition };
            Ok(Cursor::new(group, name.clone(), seek(group).await.map_err(|error| cannot_read(&name, group, error))?))
        };
        let opened: Vec<Cursor> =
            stream::iter(0..topic.partition_count()).map(open).buffered(CONCURRENT_SEEKS_MAX).try_collect().await?;
        let indexes = self.cursors.len()..self.cursors.len() + opened.len();
        self.cursors.extend(opened);
        self.last_cursors.extend(indexes.clone().next_back().filter(|_| !is_bounded));
        Ok(indexes)
    }

    /// Makes cursors also return the watermarks that are addressed to the readers of a declaration,
    /// and those that a pipeline has recorded in their partitions.
    pub fn follow_watermarks(&mut self, indexes: Range<usize>, declaration: Option<u64>, writer: Option<u64>) {
        for cursor in &mut self.cursors[indexes] {
            (cursor.next.declaration, cursor.next.writer) = (declaration, writer.unwrap_or(0));
        }
    }

    /// Lets the replicas leave out records, for those of the cursors from `first_index` on that are bounded.
    pub fn prune(&mut self, first_index: usize, pruning: &ScanPruning) {
        let pruning = Pruning::new(pruning);
        for cursor in self.cursors[first_index..].iter_mut().filter(|cursor| cursor.next.is_bounded) {
            cursor.next.pruning.clone_from(&pruning);
        }
    }

    /// Appends a cursor at the start of a partition that was added to a topic, if there is one.
    /// Returns the index of the cursor of the partition before it.
    pub fn open_added_partition(&mut self) -> Option<usize> {
        let image = self.pipelines.server.image();
        let has_next = |group: GroupId| {
            image.topic_by_id(group.topic_id).is_some_and(|topic| topic.partition_count() > group.partition + 1)
        };
        let last = self.last_cursors.iter_mut().find(|last| has_next(self.cursors[**last].group))?;
        let previous = std::mem::replace(last, self.cursors.len());
        let Cursor { group, ref topic, ref next, .. } = self.cursors[previous];
        let fetch = Fetch {
            until_offset: i64::MAX,
            min_timestamp: next.min_timestamp,
            writer: next.writer,
            declaration: next.declaration,
            ..Fetch::default()
        };
        let cursor = Cursor::new(GroupId { partition: group.partition + 1, ..group }, topic.clone(), fetch);
        self.cursors.push(cursor);
        Some(previous)
    }

    /// Sets the size of a cursor's next reads. The caller reserves the memory for that.
    pub fn set_read_bytes(&mut self, index: usize, bytes: u32) {
        self.cursors[index].next.bytes_max = bytes;
    }

    /// If a cursor has to wait for another broker, reads the next partitions of its scan with it.
    async fn prefetch(&mut self, index: usize) {
        let (pipelines, first) = (self.pipelines, &self.cursors[index]);
        let is_eligible = |cursor: &Cursor| {
            let is_readable = !cursor.has_reached_end() && cursor.outage.is_none() && cursor.caught_up_at.is_none();
            cursor.next.is_bounded && is_readable && pipelines.server.partition_of(cursor.group).is_none()
        };
        self.prefetcher.release_if_memory_is_short(&self.account);
        // The first read may be all that the query needs.
        if !std::mem::replace(&mut self.has_read, true) || self.prefetcher.contains(index) || !is_eligible(first) {
            return;
        }
        // A scan that sets the size of its reads accepts any.
        let bytes_max = if first.next.bytes_max > 0 { prefetch::READ_BYTES } else { 0 };
        let reads = (self.cursors.iter().enumerate().skip(index).take(prefetch::PARTITIONS_MAX))
            .take_while(|(other, cursor)| *other == index || cursor.group.partition > 0)
            .filter(|(_, cursor)| is_eligible(cursor))
            .map(|(other, cursor)| (other, cursor.group, Fetch { bytes_max, ..cursor.next.clone() }));
        let memory_bytes = |it: &FetchResponse| (it.encoded_len() + size_of_val(&it.entries[..])) as u64;
        Box::pin(self.prefetcher.fetch(pipelines, &self.account, reads, memory_bytes)).await;
    }

    /// The next entries of a cursor, with their memory; `None` if there are none now.
    pub async fn read(&mut self, index: usize) -> Result<Option<(Vec<ScanInput>, Reservation)>, Error> {
        self.prefetch(index).await;
        let (cursor, now) = (&mut self.cursors[index], Instant::now());
        if cursor.next.is_done() || cursor.caught_up_at.is_some() || cursor.outage.is_some_and(|it| it.retry_at > now) {
            return Ok(None);
        }
        let (result, mut reservation) = match self.prefetcher.take(index) {
            Some((response, reservation)) => (Ok(response), reservation),
            None => {
                let reservation = replica::reserve(&self.account, cursor.watched.is_some()).await?;
                (replica::read(self.pipelines, &self.account, cursor.group, &cursor.next).await, reservation)
            }
        };
        let (FetchResponse { entries, next, tail, deleted_offsets, is_verified }, node) = match result {
            Ok(response) => response,
            Err(error) => {
                self.notices.extend(cursor.on_error(error)?);
                return Ok(None);
            }
        };
        if cursor.outage.take().is_some_and(|outage| outage.is_reported) {
            self.notices.push(Notice::new(Code::Detail, format!("The query continues with {}.", cursor.name())));
        }
        if deleted_offsets > 0 {
            let (first, last, name) = (cursor.next.offset, cursor.next.offset + deleted_offsets - 1, cursor.name());
            self.notices.push(Notice::new(
                Code::IncompleteResult,
                format!("Offsets {first} to {last} of {name} were deleted before the query read them."),
            ));
        }
        let tail = tail.filter(|_| !next.is_done());
        (cursor.watched, cursor.caught_up_at) = (tail.map(|tail| (node, tail)), tail.map(|_| now));
        if std::mem::replace(&mut cursor.next, next) == cursor.next {
            return Ok(None);
        }
        self.last_entry_at = now;
        reservation.set(entries.iter().map(|it| (size_of::<ScanInput>() + it.encoded_len()) as u64).sum());
        let is_verified = is_verified && node == self.pipelines.server.node_id;
        Ok(Some((entries.into_iter().map(|entry| entry.into_input(is_verified)).collect(), reservation)))
    }

    /// Learns which partitions have new entries, without waiting. Returns the notices for the client.
    pub fn poll(&mut self) -> Vec<Notice> {
        self.start_watches();
        while let Some(Some(outcome)) = self.watches.next().now_or_never() {
            self.on_watch(outcome);
        }
        std::mem::take(&mut self.notices)
    }

    /// Waits until a partition may have new entries or more idle time, or for about `timeout`.
    pub async fn wait(&mut self, timeout: Duration) {
        tokio::time::sleep(LINGER).await;
        self.start_watches();
        if self.cursors.iter().all(|cursor| cursor.caught_up_at.is_some() || cursor.next.is_done())
            && let Ok(Some(outcome)) = tokio::time::timeout(timeout, self.watches.next()).await
        {
            self.on_watch(outcome);
        }
    }

    fn start_watches(&mut self) {
        let mut by_node = BTreeMap::<i32, (Vec<usize>, Vec<WatchedPartition>)>::new();
        for (index, cursor) in self.cursors.iter().enumerate() {
            if let Some((node, tail)) = cursor.watched.filter(|(node, _)| !self.watched_nodes.contains(node)) {
                let (cursors, partitions) = by_node.entry(node).or_default();
                cursors.push(index);
                partitions.push(WatchedPartition { group: cursor.group.into(), tail: Some(tail) });
            }
        }
        let wait_ms = (self.last_entry_at.elapsed().as_millis() as u64 / WATCH_DIVISOR).max(WATCH_MS_MIN);
        for (node, (cursors, partitions)) in by_node {
            let (pipelines, watch) = (self.pipelines, Watch { partitions, wait_ms });
            self.watched_nodes.insert(node);
            self.watches.push(Box::pin(async move {
                let sent_at = Instant::now();
                WatchOutcome { node, cursors, sent_at, response: watch.send_to(&pipelines.server, node).await }
            }));
        }
    }

    fn on_watch(&mut self, WatchOutcome { node, cursors, sent_at, response }: WatchOutcome) {
        self.watched_nodes.remove(&node);
        let observed_at = sent_at + Duration::from_millis(response.wait_ms).min(sent_at.elapsed());
        for (position, index) in cursors.into_iter().enumerate() {
            let cursor = &mut self.cursors[index];
            let current = response.partitions.get(position).and_then(|it| it.tail).map(|tail| (node, tail));
            if current == cursor.watched {
                cursor.caught_up_at = cursor.caught_up_at.map(|at| at.max(observed_at));
            } else {
                (cursor.watched, cursor.caught_up_at, self.last_entry_at) = (current, None, Instant::now());
            }
        }
    }
}
