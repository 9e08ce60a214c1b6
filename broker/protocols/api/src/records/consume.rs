//! `GET /v1/topics/{topic}/records`: validates the request and resolves its positions. Whatever
//! fails here has an HTTP status; later errors are lines of the response.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use leat_client::{Consumer, IsolationLevel, OffsetReset, OffsetSpec, TopicPartition};
use leat_metadata::Topic;
use leat_metadata::acl::Operation;
use schemars::JsonSchema;
use serde::Deserialize;

use super::cursor::{Cursor, PARTITIONS_MAX};
use super::output::{self, ConsumedPartition, RecordStream};
use super::position::{Bounds, Position};
use super::print::{Printer, RecordFormat};
use super::reader::{Reader, Subscription};
use super::sample::Range;
use super::schemas::Schemas;
use super::search::Search;
use super::{commit, topic};
use crate::call::Call;
use crate::error::Error;

const SAMPLE_MAX: u32 = 10_000;

/// Long enough for an election.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(8);

/// The size of a fetch response, and of the consumer's buffer. One fetch per broker is in flight.
const FETCH_BYTES: i32 = 1 << 20;

/// A partition that is resumed has to wait for the fetch that is in flight.
const SAMPLE_FETCH_WAIT: Duration = Duration::from_millis(100);

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Parameters {
    topic: String,
    /// Such as `0,3`; by default all. A request reads at most 1,000.
    #[schemars(pattern(r"^[0-9]+(,[0-9]+)*$"))]
    partitions: Option<String>,
    /// Where to start in each partition: `earliest` (the default), `latest` (the default with
    /// `sample`), an offset, `-10` for the last ten records, `-1h`, `2013-01-15`,
    /// `2013-01-15T13:00Z`, `@` and epoch milliseconds, or partitions with offsets: `0:12,3:40`.
    from: Option<String>,
    /// The position before which to stop, resolved when the request starts. Without `follow` it is
    /// at most `latest`.
    until: Option<String>,
    /// Starts at this group's committed offsets, and at `from` where it has none. Commits nothing.
    group: Option<String>,
    /// Resumes an earlier response, of any broker. Overrides `partitions`, `from` and `group`, and
    /// is overridden by the header `Last-Event-ID`.
    cursor: Option<String>,
    /// Returns only records that match all of up to 16 terms: `TEXT` anywhere and `value:TEXT`, both
    /// ignoring case; `key:KEY`; `header:NAME` or `header:NAME=VALUE`; `field:PATH=VALUE`. Double
    /// quotes enclose spaces. With `decode`, the decoded key and value are searched.
    search: Option<String>,
    /// The number of records, over all partitions, after which the response ends.
    limit: Option<u64>,
    /// Waits for new records.
    #[serde(default)]
    follow: bool,
    /// Follows the newest records at no more than this many per second, and skips the others.
    #[schemars(range(min = 1, max = SAMPLE_MAX))]
    sample: Option<u32>,
    /// By default `read_committed`.
    isolation: Option<ConsumeIsolation>,
    /// Converts keys and values that name a registered schema to JSON.
    #[serde(default)]
    decode: bool,
    /// With `json`, the default, a JSON object or array on one line appears as it is, and other text
    /// as a string. With `text`, all text is a string. Bytes that are not text are base64, and with
    /// `base64` all are.
    format: Option<RecordFormat>,
}

#[derive(Debug, Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum ConsumeIsolation {
    ReadCommitted,
    ReadUncommitted,
}

pub(super) async fn handle(call: Call, parameters: Parameters, (): ()) -> Result<RecordStream, Error> {
    let (from, until) = parameters.positions()?;
    let search = parameters.search.as_deref().map(Search::parse).transpose()?;
    let last_event_id = Some(call.header("last-event-id")).filter(|id| !id.is_empty());
    let cursor = last_event_id.or(parameters.cursor.as_deref()).map(Cursor::parse).transpose()?;
    // A cursor may come from a broker that has seen more changes.
    topic::sync(&call).await;
    let topic = topic::find(&call, &parameters.topic, Operation::Read).await?;
    let (indexes, has_all_partitions) = select_partitions(&topic, &parameters, &from, cursor.as_ref())?;
    if let Some(Position::Offsets(offsets)) = &until {
        offsets.keys().try_for_each(|partition| topic::check_partition(&topic, *partition))?;
    }
    let partitions: Vec<_> = indexes.iter().map(|index| TopicPartition::new(topic.name.clone(), *index)).collect();
    let consumer = build_consumer(&call, &parameters).await?;
    let bounds = match list_bounds(&consumer, &partitions).await {
        Ok(bounds) => bounds,
        Err(error) => return Err(explain(&call, &topic, &indexes, error).await),
    };
    let mut starts = match (&cursor, &from) {
        // A partition that was added since is read from its beginning.
        (Some(cursor), _) => indexes.iter().map(|index| (*index, 0)).chain(cursor.offsets.iter().copied()).collect(),
        // As an end, `-N` counts offsets, so the start must do the same.
        (None, Position::Last(count)) if !matches!(until, Some(Position::Last(_))) => {
            let ends = bounds.iter().map(|(partition, (_, latest))| (partition.clone(), *latest)).collect();
            let search = build_consumer(&call, &parameters).await?.find_last_records(&ends, count.unsigned_abs());
            Box::pin(search).await?.into_iter().map(|(partition, offset)| (partition.partition, offset)).collect()
        }
        (None, _) => from.resolve(&consumer, &bounds).await?,
    };
    if let (Position::Offset(offset), None) = (&from, &cursor)
        && bounds.values().any(|(_, latest)| offset <= latest)
    {
        starts = bounds.iter().map(|(partition, (_, latest))| (partition.partition, *offset.min(latest))).collect();
    }
    if let (Some(group), None) = (&parameters.group, &cursor) {
        commit::check_group(group)?;
        let committed = call.admin().await?.list_group_offsets(group).await?;
        let committed = committed.into_iter().filter(|(partition, _)| bounds.contains_key(partition));
        starts.extend(committed.map(|(partition, committed)| (partition.partition, committed.offset)));
    }
    let ends = match &until {
        Some(until) => until.resolve(&consumer, &bounds).await?,
        None => Default::default(),
    };

    let is_following = parameters.follow || parameters.sample.is_some();
    let (mut ranges, mut described) = (BTreeMap::new(), Vec::new());
    for partition in &partitions {
        let (index, (earliest, latest)) = (partition.partition, bounds[partition]);
        let from = starts.get(&index).copied().unwrap_or(earliest);
        if from > latest {
            check_start(&call, partition, from, parameters.group.as_deref().filter(|_| cursor.is_none())).await?;
        }
        let end = ends.get(&index).copied().unwrap_or(i64::MAX);
        ranges.insert(index, Range { position: from, end: if is_following { end } else { end.min(latest) } });
        described.push(ConsumedPartition { partition: index, earliest, latest, from });
    }
    let schemas = parameters.decode.then(|| Schemas::new(&call));
    let printer = Printer { format: parameters.format.unwrap_or_default(), schemas };
    let (writer, stream) = output::channel(call.header("accept"));
    let subscription = Subscription {
        topic,
        has_all_partitions,
        is_following,
        has_end: !is_following || until.is_some(),
        limit: parameters.limit.unwrap_or(u64::MAX),
        sample: parameters.sample,
        search,
    };
    tokio::task::spawn_local(Reader::new(call, consumer, subscription, ranges, printer, writer).run(described));
    Ok(stream)
}

impl Parameters {
    fn positions(&self) -> Result<(Position, Option<Position>), Error> {
        match self.sample {
            Some(rate) if !(1..=SAMPLE_MAX).contains(&rate) => {
                return Err(Error::invalid(format!("sample={rate} must be 1 to {SAMPLE_MAX} records per second")));
            }
            Some(_) if self.until.is_some() => return Err(Error::invalid("sample and until are mutually exclusive")),
            Some(_) if self.search.is_some() => return Err(Error::invalid("sample and search are mutually exclusive")),
            _ => {}
        }
        let from = self.from.as_deref().unwrap_or(if self.sample.is_some() { "latest" } else { "earliest" });
        let until = self.until.as_deref().map(|until| Position::parse("until", until)).transpose()?;
        Ok((Position::parse("from", from)?, until))
    }
}

/// The partitions to read, and whether those that are added later are read too.
fn select_partitions(
    topic: &Topic,
    parameters: &Parameters,
    from: &Position,
    cursor: Option<&Cursor>,
) -> Result<(BTreeSet<i32>, bool), Error> {
    let name = &topic.name;
    let (mut indexes, is_all) = match (cursor, &parameters.partitions, from) {
        (Some(cursor), ..) if cursor.topic_id != topic.id => {
            let message = format!("the cursor is of another topic, or {name} was recreated; start again with from");
            return Err(Error::new(409, message));
        }
        (Some(cursor), ..) => (cursor.offsets.iter().map(|(index, _)| *index).collect(), cursor.has_all_partitions),
        (None, Some(list), _) => {
            let invalid = |_| Error::invalid(format!("partitions={list:.100} is not a list such as 0,3"));
            (list.split(',').map(str::parse).collect::<Result<_, _>>().map_err(invalid)?, false)
        }
        (None, None, Position::Offsets(offsets)) => (offsets.keys().copied().collect(), false),
        (None, None, _) => (BTreeSet::new(), true),
    };
    indexes.iter().try_for_each(|index| topic::check_partition(topic, *index))?;
    if is_all {
        indexes.extend(0..topic.partition_count());
    }
    if let (Position::Offsets(offsets), None) = (from, cursor)
        && let Some(index) = indexes.iter().find(|index| !offsets.contains_key(index))
    {
        return Err(Error::invalid(format!("from has no offset for partition {index}")));
    }
    if indexes.len() > PARTITIONS_MAX {
        let count = indexes.len();
        let message =
            format!("a request reads at most {PARTITIONS_MAX} partitions, not {count}; choose with partitions");
        return Err(Error::invalid(message));
    }
    Ok((indexes, is_all))
}

async fn build_consumer(call: &Call, parameters: &Parameters) -> Result<Consumer, Error> {
    let isolation = match parameters.isolation {
        Some(ConsumeIsolation::ReadUncommitted) => IsolationLevel::ReadUncommitted,
        Some(ConsumeIsolation::ReadCommitted) | None => IsolationLevel::ReadCommitted,
    };
    let config = call
        .configure(Consumer::builder())
        .default_api_timeout(LOOKUP_TIMEOUT)
        .isolation_level(isolation)
        .allow_auto_create_topics(false)
        .auto_offset_reset(OffsetReset::None)
        .fetch_max_bytes(FETCH_BYTES)
        .max_partition_fetch_bytes(FETCH_BYTES / 4)
        .queued_max_kbytes(FETCH_BYTES as u32 >> 10);
    let config = if parameters.sample.is_some() { config.fetch_max_wait(SAMPLE_FETCH_WAIT) } else { config };
    Ok(config.build().await?)
}

async fn list_bounds(consumer: &Consumer, partitions: &[TopicPartition]) -> Result<Bounds, Error> {
    let earliest = consumer.beginning_offsets(partitions).await?;
    let latest = consumer.end_offsets(partitions).await?;
    let bounds = |it: &TopicPartition| Some((it.clone(), (*earliest.get(it)?, *latest.get(it)?)));
    let missing = || Error::unavailable("a leader has not listed its offsets; try again");
    partitions.iter().map(bounds).collect::<Option<_>>().ok_or_else(missing)
}

/// Names the partitions without a leader, if they are why offsets could not be listed.
async fn explain(call: &Call, topic: &Topic, indexes: &BTreeSet<i32>, error: Error) -> Error {
    let mut leaderless = topic::leaderless_partitions(call, &topic.name).await.unwrap_or_default();
    leaderless.retain(|index| indexes.contains(index));
    if error.status != 503 || leaderless.is_empty() {
        return error;
    }
    Error::unavailable(format!("partitions {leaderless:?} have no leader; try again, or read others with partitions"))
}

/// A start behind the last stable offset is valid up to the high watermark.
async fn check_start(call: &Call, partition: &TopicPartition, from: i64, group: Option<&str>) -> Result<(), Error> {
    let remedy = group
        .map_or_else(|| "start at an earlier one".to_owned(), |group| format!("reset the offsets of group {group}"));
    let query = [(partition.clone(), OffsetSpec::Latest)];
    let listed = call.admin().await?.list_offsets(&query, IsolationLevel::ReadUncommitted).await?;
    match listed.first().and_then(|listed| listed.offset) {
        Some(end) if from > end => {
            Err(Error::invalid(format!("offset {from} is past the end of {partition}, which is {end}; {remedy}")))
        }
        _ => Ok(()),
    }
}
