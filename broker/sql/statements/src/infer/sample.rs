//! Samples the partitions of a topic at their leaders, and infers the schema on a compute thread.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use leat_formats::BATCH_BYTES_MAX;
use leat_formats::infer::{self, ValueProfile, ValueSchema};
use leat_metadata::{ErrorKind, Topic};
use leat_node::server::Server;
use leat_planner::compile::SchemaSample;
use leat_protocol::records::{self, BatchError, RecordIter};
use leat_schema::framing::{KEY_HEADER, VALUE_HEADER};
use leat_sql_runtime::sample_cache::SampleKey;
use leat_sql_runtime::{Error, PartitionSample, sample_from};
use leat_storage::GroupId;
use leat_values::value::Type;
use tokio::sync::oneshot;

use super::Context;
use crate::{Failure, ScriptError};

/// The size of a sample. Inferring its schema takes about 10 ms.
pub(super) const SAMPLE_BYTES: u32 = 2 << 20;

/// The least that a partition contributes, which limits the number of sampled partitions.
pub(super) const PARTITION_BYTES_MIN: u32 = 32 << 10;

/// A scan ends when it has met this many distinct fields, which bounds its memory.
const SCAN_FIELDS_MAX: usize = 100_000;

/// How long to wait for the leaders of the partitions.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// What a sample of a topic contains.
#[derive(Debug, Clone)]
pub(super) struct Schema {
    pub(super) values: ValueSchema,
    /// The type of the values in the KAFKA format.
    pub(super) primitive_value: Type,
    /// The type of the keys in the KAFKA format; `None` if no record has a key.
    pub(super) primitive_key: Option<Type>,
    /// The type of the keys, if they are JSON.
    pub(super) json_key: Option<Type>,
    pub(super) extent: Extent,
    /// The fields that cannot be the event time, because windows would reject the many rows without them.
    pub(super) rare_times: BTreeSet<String>,
    /// An estimate of the size of all records, which is too high if some have been deleted.
    pub(super) topic_bytes: u64,
    pub(super) profile: ValueProfile,
    /// The schemas that the keys and the values name.
    pub(super) registered: [SchemaSample; 2],
}

/// How much of a topic a sample covers. It is displayed as a phrase, such as "all 12 records".
#[derive(Debug, Clone, Copy)]
pub(super) struct Extent {
    pub(super) record_count: usize,
    pub(super) is_whole: bool,
}

impl fmt::Display for Extent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.record_count, self.is_whole) {
            (1, true) => f.write_str("the only record"),
            (1, false) => f.write_str("a sample of 1 record"),
            (count, true) => write!(f, "all {count} records"),
            (count, false) => write!(f, "a sample of {count} records"),
        }
    }
}

/// Infers the schema of a topic from about `bytes` of its records. `None` if the topic does not exist
/// or the client is not authorized to read it.
pub(super) async fn schema_of(cx: Context<'_>, name: &str, bytes: u32) -> Result<Option<Schema>, Failure> {
    let (server, image) = (cx.server(), cx.server().image());
    let Some(topic) = image.topic(name).filter(|_| cx.authorizer.can_read(name)) else { return Ok(None) };
    let end_offsets = end_offsets(server, topic).await?;
    let offset_count: u64 = end_offsets.iter().map(|(_, end)| end.unsigned_abs()).sum();
    let (cache, key) = (
        cx.pipelines.sample_cache.clone(),
        SampleKey::new(server, topic, format!("schema {bytes}"), offset_count).await,
    );
    if let Some(schema) = cache.get::<Schema>(&key) {
        return Ok(Some(schema));
    }
    let _memory = reserve(cx, bytes).await?;
    let (samples, is_whole) = sample_topic(server, topic, &end_offsets, bytes).await?;
    let work = move || infer_schema(&samples, is_whole, offset_count).inspect(|schema| cache.put(key, schema));
    Ok(Some(compute(cx, work).await?))
}

/// Like [`schema_of`], for what `infer` finds in the sampled records, which include the latest ones.
pub(super) async fn inspect<T: Send + 'static>(
    cx: Context<'_>,
    name: &str,
    infer: fn(Vec<records::RecordRef<'_>>) -> Option<T>,
) -> Result<Option<T>, Failure> {
    let (server, image) = (cx.server(), cx.server().image());
    let Some(topic) = image.topic(name).filter(|_| cx.authorizer.can_read(name)) else { return Ok(None) };
    let end_offsets = end_offsets(server, topic).await?;
    let _memory = reserve(cx, 2 * SAMPLE_BYTES).await?;
    let (mut samples, _) = sample_topic(server, topic, &end_offsets, SAMPLE_BYTES).await?;
    // The last offsets can be those of a tombstone and of a transaction's marker.
    let tails = end_offsets.iter().take((SAMPLE_BYTES / PARTITION_BYTES_MIN) as usize);
    let bytes = SAMPLE_BYTES / tails.len().max(1) as u32;
    let tails =
        tails.map(|&(partition, end)| sample_partition(server, topic, partition, Some((end - 3).max(0)), bytes));
    samples.extend(try_join_all(tails).await?);
    compute(cx, move || {
        let batches = parse(&samples)?;
        let records = batches.iter().flat_map(|batch| batch.refs()).collect::<Result<Vec<_>, _>>()?;
        Ok(infer(records))
    })
    .await
}

/// Waits for the memory of a sample, and of the batches that it is taken from.
async fn reserve(cx: Context<'_>, bytes: u32) -> Result<leat_sql_runtime::account::Reservation, Failure> {
    let account = cx.pipelines.memory.script();
    account.reserve(2 * u64::from(bytes)).await.map_err(|reason| Failure::new(ErrorKind::Exhausted, reason.0))
}

/// Adds the values of a topic to a schema that [`schema_of`] has returned: all of them, or the
/// oldest `bytes_max`. Stops when the client disconnects.
pub(super) async fn scan(
    cx: Context<'_>,
    name: &str,
    mut schema: Schema,
    bytes_max: u64,
) -> Result<Schema, ScriptError> {
    let (server, image) = (cx.server(), cx.server().image());
    let Some(topic) = image.topic(name) else { return Ok(schema) };
    let end_offsets = end_offsets(server, topic).await?;
    let offset_count = end_offsets.iter().map(|(_, end)| end.unsigned_abs()).sum();
    let key = SampleKey::new(server, topic, format!("scan {bytes_max}"), offset_count).await;
    let cache = cx.pipelines.sample_cache.clone();
    if let Some(schema) = cache.get::<Schema>(&key) {
        return Ok(schema);
    }
    // The partitions take turns, so that a scan that ends early has seen as many as possible.
    let mut positions: VecDeque<(i32, i64)> = end_offsets.into_iter().map(|(partition, _)| (partition, 0)).collect();
    let (mut profile, mut record_count, mut bytes) = (schema.profile.clone(), 0, 0);
    let mut registered = schema.registered;
    while bytes < bytes_max && profile.size() < SCAN_FIELDS_MAX {
        let Some((partition, offset)) = positions.pop_front() else { break };
        let _memory = reserve(cx, SAMPLE_BYTES).await?;
        let run = tokio::select! {
            run = sample_partition(server, topic, partition, Some(offset), SAMPLE_BYTES) => run?,
            () = cx.out.closed() => return Err(ScriptError::Disconnected),
        };
        positions.extend(run.first_skipped_offset.map(|offset| (partition, offset)));
        // A run that was cut short has used up its budget, even if on aborted records.
        let budget = if run.first_skipped_offset.is_some() { SAMPLE_BYTES } else { 0 };
        bytes += (run.batch.len() as u64).max(budget.into());
        let count;
        (profile, registered, count) = compute(cx, move || {
            let count = observe(&mut profile, &mut registered, &parse(&[run])?)?.1.len();
            Ok((profile, registered, count))
        })
        .await?;
        record_count += count;
    }
    let is_whole = positions.is_empty();
    if is_whole {
        profile.subtract_counts(&schema.profile);
    }
    let record_count = if is_whole { record_count } else { record_count.max(schema.extent.record_count) };
    (schema.values, schema.extent) = (profile.schema(), Extent { record_count, is_whole });
    schema.profile = profile;
    schema.registered = registered;
    let work = move || {
        cache.put(key, &schema);
        Ok(schema)
    };
    Ok(compute(cx, work).await?)
}

/// Runs `work` off the shard, at the client's expense.
async fn compute<T: Send + 'static>(
    cx: Context<'_>,
    work: impl FnOnce() -> Result<T, BatchError> + Send + 'static,
) -> Result<T, Failure> {
    let ((reply, computed), meter) = (oneshot::channel(), cx.out.meter.clone());
    cx.server().pool.compute(move || {
        let started = Instant::now();
        let result = work();
        // The client is throttled at its next row or statement.
        meter.charge_time(started.elapsed());
        // The client may have disconnected.
        let _ = reply.send(result);
    });
    Ok(computed.await.map_err(|_| Error::Stopping)??)
}

/// The partitions that have ever had a record, each with its end offset.
async fn end_offsets(server: &Server, topic: &Topic) -> Result<Vec<(i32, i64)>, Failure> {
    let deadline = Instant::now() + LEADER_TIMEOUT;
    let end_offsets = (0..topic.partition_count()).map(|partition| async move {
        let end = server.read_index_with_retry(GroupId { topic_id: topic.id, partition }, deadline).await;
        end.map_err(|error| failure(topic, partition, &error.into()))
    });
    Ok((0..).zip(try_join_all(end_offsets).await?).filter(|(_, end)| *end > 0).collect())
}

/// Returns the samples of the partitions, and whether they are all of the topic.
async fn sample_topic(
    server: &Server,
    topic: &Topic,
    end_offsets: &[(i32, i64)],
    bytes: u32,
) -> Result<(Vec<PartitionSample>, bool), Failure> {
    // Each round takes evenly spaced partitions. Another one follows only if they had no records.
    let round_count = end_offsets.len().div_ceil((bytes / PARTITION_BYTES_MIN).max(1) as usize);
    let mut is_whole = true;
    for round in 0..round_count {
        let partitions = end_offsets.iter().skip(round).step_by(round_count);
        let total_offsets: f64 = partitions.clone().map(|(_, end)| *end as f64).sum();
        let share = |end: i64| ((f64::from(bytes) * end as f64 / total_offsets) as u32).max(PARTITION_BYTES_MIN);
        let samples = partitions.map(|&(index, end)| sample_partition(server, topic, index, None, share(end)));
        let mut samples = try_join_all(samples).await?;
        is_whole &= samples.iter().all(|sample| sample.first_skipped_offset.is_none());
        samples.retain(|sample| !sample.batch.is_empty());
        if !samples.is_empty() {
            return Ok((samples, is_whole && round + 1 == round_count));
        }
    }
    Ok((Vec::new(), is_whole))
}

/// Retries while the leadership moves, or retention deletes what is being read.
async fn sample_partition(
    server: &Server,
    topic: &Topic,
    partition: i32,
    from_offset: Option<i64>,
    bytes: u32,
) -> Result<PartitionSample, Failure> {
    let deadline = Instant::now() + LEADER_TIMEOUT;
    loop {
        match sample_from(server, GroupId { topic_id: topic.id, partition }, from_offset, bytes).await {
            Err(error) if error.kind() == ErrorKind::Retriable && Instant::now() < deadline => {
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
            result => return result.map_err(|error| failure(topic, partition, &error)),
        }
    }
}

fn failure(topic: &Topic, partition: i32, error: &Error) -> Failure {
    let name = &topic.name;
    let reason = match error {
        Error::Api(_) if error.kind() == ErrorKind::Retriable => format!(
            "partition {partition} is offline: no leader has responded for {} s. `leat topic describe {name}` shows \
             the brokers that have its replicas",
            LEADER_TIMEOUT.as_secs()
        ),
        _ => format!("partition {partition}: {error}"),
    };
    Failure::new(error.kind(), format!("cannot sample topic {name}: {reason}"))
}

fn parse(samples: &[PartitionSample]) -> Result<Vec<RecordIter>, BatchError> {
    let batches = samples.iter().map(|sample| &sample.batch).filter(|batch| !batch.is_empty());
    batches.map(|batch| records::records(batch, BATCH_BYTES_MAX)).collect()
}

type KeysAndValues<'a> = (Vec<&'a [u8]>, Vec<&'a [u8]>);

/// Adds the headers and then the values of sampled records to a profile.
fn observe<'a>(
    profile: &mut ValueProfile,
    registered: &mut [SchemaSample; 2],
    batches: &'a [RecordIter],
) -> Result<KeysAndValues<'a>, BatchError> {
    let (mut keys, mut values) = (Vec::new(), Vec::new());
    for record in batches.iter().flat_map(|batch| batch.refs()) {
        let record = record?;
        for (sample, (name, bytes)) in
            registered.iter_mut().zip([(KEY_HEADER, record.key), (VALUE_HEADER, record.value)])
        {
            let header = record.headers.filter(|header| header.key == name.as_bytes()).last().and_then(|it| it.value);
            bytes.into_iter().for_each(|bytes| sample.observe(header, bytes));
        }
        keys.extend(record.key);
        values.extend(record.value);
        for header in record.headers.filter_map(|header| header.value) {
            profile.observe_header(header, record.value.unwrap_or_default());
        }
    }
    for value in &values {
        profile.observe(value);
    }
    Ok((keys, values))
}

fn infer_schema(samples: &[PartitionSample], is_whole: bool, offset_count: u64) -> Result<Schema, BatchError> {
    let (batches, mut profile) = (parse(samples)?, ValueProfile::default());
    let mut registered = <[SchemaSample; 2]>::default();
    let (keys, values) = observe(&mut profile, &mut registered, &batches)?;
    // Whatever adds the header does so to its first record, which can be in any partition.
    profile.starts_without_header = batches.iter().filter_map(|batch| batch.refs().next()?.ok()).all(|first| {
        let (offset, mut headers) = (first.timestamp, first.headers);
        offset == 0 && !headers.any(|header| header.key == infer::COLUMNS_HEADER.as_bytes())
    });
    let record_bytes = samples.iter().map(|sample| sample.batch.len()).sum::<usize>() / values.len().max(1);
    Ok(Schema {
        values: profile.schema(),
        primitive_value: infer::primitive_type(&values),
        primitive_key: (!keys.is_empty()).then(|| infer::primitive_type(&keys)),
        json_key: infer::json_type(&keys).filter(|_| !keys.is_empty()),
        extent: Extent { record_count: values.len(), is_whole },
        rare_times: BTreeSet::new(),
        topic_bytes: offset_count.saturating_mul(record_bytes as u64),
        profile,
        registered,
    })
}
