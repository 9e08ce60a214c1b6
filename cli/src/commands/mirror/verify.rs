//! `leat mirror verify`: reads both sides as an ordinary consumer, and compares their committed records.

use std::collections::{HashMap, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::time::{Duration, Instant};

use leat_client::cluster_api::MirrorRequest;
use leat_client::{ConfigResource, Consumer, ConsumerRecord, IsolationLevel, OffsetReset, Start, TopicPartition};

use super::properties::SourceOptions;
use crate::operation_error;
use crate::session::{Connection, WithConsumer};
use crate::terminal::error::{Context, Error, Result};
use crate::terminal::output::{Out, format_count};
use crate::terminal::report;

const POLL_TIMEOUT: Duration = Duration::from_millis(50);
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Compare the records of both sides, as far as they are copied. This command connects to the source itself
#[derive(Debug, clap::Args)]
#[group(id = "VerifyArgs")]
#[command(after_help = "Example:\n  leat mirror verify old --source-config kafka.properties")]
pub(crate) struct Args {
    /// The name of the mirror
    name: String,

    /// Only the topics whose whole names match this regular expression. Can be repeated
    #[arg(long, value_name = "PATTERN")]
    topics: Vec<String>,

    #[command(flatten)]
    source: SourceOptions,

    #[command(flatten)]
    connection: Connection<WithConsumer>,
}

pub(super) async fn run(args: Args) -> Result<()> {
    let patterns = regex::RegexSet::new(args.topics.iter().map(|it| format!("^(?:{it})$")));
    let patterns = patterns.map_err(|error| Error::Usage(format!("--topics needs a regular expression: {error}")))?;
    let (admin, (address, properties)) = (args.connection.admin().await?, args.source.read()?);
    let described = admin.mirror(&MirrorRequest::Describe { name: Some(args.name) }).await;
    let mirror = described.map_err(operation_error::convert)?.pop().unwrap_or_default();
    let mut config =
        Consumer::builder().bootstrap(address.unwrap_or(mirror.source)).set("allow.auto.create.topics", "false")?;
    for (key, value) in properties.0.iter().filter(|(key, _)| !key.starts_with("schema.registry.")) {
        config = config.set(key, value)?;
    }
    let config = config.isolation_level(IsolationLevel::ReadCommitted).auto_offset_reset(OffsetReset::Earliest);
    // A fetch that waits at the end of one partition would delay the next.
    let (key, value) = ("fetch.max.wait.ms", "1");
    let source = config.set(key, value)?.build().await.context("the source")?;
    let copy = args.connection.consumer_with(&[("auto.offset.reset", "none"), ("group.id", ""), (key, value)]).await?;
    let (mut out, mut differences) = (Out::stdout(), 0);
    let is_selected = |name: &str| patterns.is_empty() || patterns.is_match(name);
    let topics = Vec::from_iter(mirror.topics.iter().filter(|it| is_selected(&it.name)));
    let missing = Vec::from_iter(mirror.missing_topics.iter().map(String::as_str).filter(|it| is_selected(it)));
    if topics.is_empty() && missing.is_empty() {
        return Err(Error::NotFound(format!("the mirror {} has no such topic", mirror.name)));
    }
    for topic in topics {
        // The broker has no lag for a topic that the source has deleted or replaced.
        if topic.lag.is_none() && (mirror.errors.is_empty() || !topic.stop_reasons.is_empty()) {
            report!("{} is no longer at the source", topic.name);
            differences += u64::from(topic.partitions.unsigned_abs());
            continue;
        }
        let configs = admin
            .describe_configs(&[ConfigResource::topic(topic.name.as_str())])
            .await?
            .into_iter()
            .flatten()
            .flatten();
        let is_compacted = configs
            .filter(|it| &*it.name == "cleanup.policy")
            .any(|it| it.value.is_some_and(|it| it.contains("compact")));
        let (mut count, known_differences) = (0, differences);
        for index in 0..topic.partitions {
            let partition = TopicPartition::new(topic.name.as_str(), index);
            let sides = [&source, &copy];
            let comparison = compare(sides, &partition, is_compacted, topic.state == "promoted").await;
            match (comparison.context(&partition)?, topic.stop_reasons.get(&index)) {
                (Ok(equal), None) => {
                    count += equal;
                    continue;
                }
                (Ok(_), Some(reason)) => report!("{partition} has stopped: {reason}"),
                (Err(offset), _) => report!("{partition} differs from the source at offset {offset}"),
            }
            differences += 1;
        }
        if differences == known_differences {
            let (count, lag) =
                (format_count(count, if is_compacted { "key" } else { "record" }), topic.lag.unwrap_or(0));
            out.line(format_args!("{}: {count} equal, with a lag of {lag}", topic.name))?;
        }
    }
    out.flush()?;
    if !missing.is_empty() {
        let (names, name) = (missing.join(", "), &mirror.name);
        Err(Error::Failed(format!("these topics are not copied: {names}. `leat mirror describe {name}` shows why")))
    } else if differences == 0 {
        Ok(())
    } else {
        Err(Error::Failed(format!("the copy differs in {}", format_count(differences, "partition"))))
    }
}

/// The number of equal records or keys, or the offset of a difference.
type Comparison = std::result::Result<u64, i64>;

async fn compare(
    sides: [&Consumer; 2],
    partition: &TopicPartition,
    is_compacted: bool,
    is_promoted: bool,
) -> Result<Comparison> {
    let comparison =
        if is_compacted { compare_keys(sides, partition).await? } else { compare_records(sides, partition).await? };
    // In this order, the copy is ahead only if the source has lost records.
    let partitions = std::slice::from_ref(partition);
    let copy_end = sides[1].end_offsets(partitions).await?[partition];
    let source_end = sides[0].end_offsets(partitions).await?[partition];
    Ok(comparison.and_then(|count| if copy_end > source_end && !is_promoted { Err(source_end) } else { Ok(count) }))
}

/// The offsets that both sides have.
async fn common_range(sides: [&Consumer; 2], partition: &TopicPartition) -> Result<Range<i64>> {
    let (partitions, mut range) = (std::slice::from_ref(partition), 0..i64::MAX);
    for side in sides {
        range.start = range.start.max(side.beginning_offsets(partitions).await?[partition]);
        range.end = range.end.min(side.end_offsets(partitions).await?[partition]);
    }
    Ok(range)
}

async fn compare_records(sides: [&Consumer; 2], partition: &TopicPartition) -> Result<Comparison> {
    let (range, mut count) = (common_range(sides, partition).await?, 0);
    let (mut source, mut copy) =
        (Reader::new(sides[0], partition, range.clone()).await?, Reader::new(sides[1], partition, range).await?);
    loop {
        match [source.next().await?, copy.next().await?].map(|record| record.map(|it| (it.offset, digest(&it)))) {
            [None, None] => return Ok(Ok(count)),
            [one, other] if one == other => count += 1,
            records => return Ok(Err(records.into_iter().flatten().map(|it| it.0).min().unwrap_or_default())),
        }
    }
}

/// Each side compacts at its own pace, so only the last record of each key counts.
async fn compare_keys(sides: [&Consumer; 2], partition: &TopicPartition) -> Result<Comparison> {
    let range = common_range(sides, partition).await?;
    let copy = last_records(sides[1], partition, range.clone()).await?;
    // Later records show which of the copied ones either side may have removed.
    let source_end = sides[0].end_offsets(std::slice::from_ref(partition)).await?[partition];
    let source = last_records(sides[0], partition, range.start..source_end).await?;
    let range = common_range(sides, partition).await?.start..range.end;
    let is_settled = |key: &u64| source.get(key).is_none_or(|it| it.offset < range.end);
    let differs = |(key, last): &(&u64, &Last)| {
        is_settled(key)
            && range.contains(&last.offset)
            && source.get(key).filter(|it| it.exists) != copy.get(key).filter(|it| it.exists)
    };
    let difference = source.iter().chain(&copy).filter(differs).map(|(_, last)| last.offset).min();
    Ok(difference
        .map_or_else(|| Ok(copy.iter().filter(|(key, last)| last.exists && is_settled(key)).count() as u64), Err))
}

#[derive(PartialEq)]
struct Last {
    offset: i64,
    digest: u64,
    exists: bool,
}

/// By the hash of their keys.
async fn last_records(
    consumer: &Consumer,
    partition: &TopicPartition,
    range: Range<i64>,
) -> Result<HashMap<u64, Last>> {
    let (mut reader, mut last) = (Reader::new(consumer, partition, range).await?, HashMap::new());
    while let Some(record) = reader.next().await? {
        if record.key.is_some() {
            last.insert(
                hash(&record.key),
                Last { offset: record.offset, digest: digest(&record), exists: record.value.is_some() },
            );
        }
    }
    Ok(last)
}

fn digest(record: &ConsumerRecord) -> u64 {
    let headers = Vec::from_iter(record.headers.iter().map(|it| (&*it.key, &it.value)));
    hash(&(record.timestamp, &record.key, &record.value, headers))
}

fn hash(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

struct Reader<'a> {
    consumer: &'a Consumer,
    partition: &'a TopicPartition,
    range: Range<i64>,
    records: VecDeque<ConsumerRecord>,
}

impl<'a> Reader<'a> {
    async fn new(consumer: &'a Consumer, partition: &'a TopicPartition, range: Range<i64>) -> Result<Reader<'a>> {
        consumer.assign(std::slice::from_ref(partition)).await?;
        consumer.seek(partition, Start::Offset(range.start)).await?;
        Ok(Reader { consumer, partition, range, records: VecDeque::new() })
    }

    async fn next(&mut self) -> Result<Option<ConsumerRecord>> {
        let started_at = Instant::now();
        while self.records.is_empty() && self.consumer.position(self.partition).await? < self.range.end {
            if started_at.elapsed() > STALL_TIMEOUT {
                return Err(Error::Unavailable(format!("no record arrived for {} s", STALL_TIMEOUT.as_secs())));
            }
            self.records.extend(self.consumer.poll(POLL_TIMEOUT).await?);
        }
        Ok(self.records.pop_front().filter(|it| it.offset < self.range.end))
    }
}
