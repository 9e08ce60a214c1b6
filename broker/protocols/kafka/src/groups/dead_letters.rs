//! The dead-letter queue (DLQ) of a share group (KIP-1191): a topic that receives the records that
//! a member rejected or that exceeded the delivery limit, with headers that give the cause. The
//! requirements on the topic and the record format match Apache Kafka 4.4.0.
//!
//! The share partition finishes with such a record only once it is in the DLQ, or once writing it
//! has failed permanently. If the leader fails before that, the next leader delivers it again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use leat_admin::{Admin, Caller};
use leat_config::topic::TopicConfig;
use leat_coordinator::share_partition::DeadLetterRange;
use leat_metadata::topics::NewTopic;
use leat_node::peers::AppendOutcome;
use leat_protocol::records::{self, BatchHeader, Builder, Compression, Header, Record};
use leat_protocol::{ErrorCode, Str};
use leat_storage::{FetchSlice, GroupId};
use tokio::time::Instant;

use leat_node::append::deliver;
use leat_node::clock::timestamp_ms;
use leat_node::coordinators::{Coordinators, SharePartitionHandle};
use leat_node::remote_read::{self, ReadError};
use leat_node::server::Server;

/// Limits on one read of original records from the source partition: the number of records, and of
/// bytes.
const READ_RECORDS_MAX: i64 = 500;
const READ_BYTES_MAX: u32 = 512 << 10;

/// How long to wait for original records in the object store, and the pause after it has failed.
const REMOTE_READ_TIMEOUT: Duration = Duration::from_secs(2);
const REMOTE_READ_BACKOFF: Duration = Duration::from_millis(250);

/// The config that a topic must enable to serve as a DLQ.
const DLQ_ENABLE_KEY: &str = "errors.deadletterqueue.group.enable";

/// The keys and values of a source batch that decompresses to more than this are not copied to the
/// DLQ.
const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;

/// Number of attempts to send a batch, and the initial backoff. The backoff doubles each time; in
/// total it outlasts the leader election after a broker failure.
const SEND_ATTEMPTS_MAX: u32 = 6;
const INITIAL_BACKOFF: Duration = Duration::from_millis(500);

/// Writes the group's dead letters to its DLQ. Returns once the share partition state that records
/// this is saved.
pub(super) async fn write_dead_letters(
    server: &Arc<Server>,
    coordinators: &Coordinators,
    share_partition: &Arc<SharePartitionHandle>,
) -> Result<(), ErrorCode> {
    let _guard = share_partition.dead_letter_lock.lock().await;
    loop {
        let dead = share_partition.share.lock().dead_letters();
        if dead.is_empty() {
            return coordinators.save(share_partition).await;
        }
        for dead in dead {
            if let Err(reason) = write_range(server, share_partition, dead).await {
                if matches!(reason, Error::StoreUnavailable(_)) {
                    // The records stay pending, and the next fetch tries again. Some of them may
                    // then be written twice, but none without its key and value.
                    remote_read::log_failure(&share_partition.partition, &reason);
                    tokio::time::sleep(REMOTE_READ_BACKOFF).await;
                    return coordinators.save(share_partition).await;
                }
                let (group, partition) = (&share_partition.key.0, share_partition.partition.dir_name());
                tracing::warn!(%group, %partition, first = dead.first_offset, last = dead.last_offset, %reason, "failed to write records to the dead-letter queue");
            }
            share_partition.share.lock().on_dead_lettered(dead);
        }
        share_partition.partition.wake();
    }
}

/// Why records did not reach the dead-letter queue, or reached it without their key and value.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("the group has no errors.deadletterqueue.topic.name")]
    NotConfigured,
    #[error("topic name {name} must start with {prefix} (errors.deadletterqueue.topic.name.prefix)")]
    MissingPrefix { name: String, prefix: String },
    #[error("there is no topic {0}: create it, or set errors.deadletterqueue.auto.create.topics.enable to true")]
    MissingTopic(String),
    #[error("topic '{0}': {1}")]
    CreationFailed(String, leat_admin::Error),
    #[error("topic {0} was deleted right after it was created")]
    Deleted(String),
    #[error("{DLQ_ENABLE_KEY} of topic {0} is not true")]
    NotEnabled(String),
    #[error("the partition is closed")]
    Closed,
    #[error(transparent)]
    StoreUnavailable(ReadError),
    #[error(transparent)]
    Read(BoxedError),
    #[error(transparent)]
    Batch(BoxedError),
    #[error(transparent)]
    Append(BoxedError),
}

type BoxedError = Box<dyn std::error::Error + Send + Sync>;

impl Error {
    fn read(error: impl Into<BoxedError>) -> Self {
        Error::Read(error.into())
    }

    fn batch(error: impl Into<BoxedError>) -> Self {
        Error::Batch(error.into())
    }
}

/// The DLQ partition to write to, and its batch size limit.
struct DlqTarget {
    destination: GroupId,
    batch_bytes_max: usize,
}

/// Resolves the group's DLQ partition for one source partition. Creates a missing topic if the
/// cluster allows it.
async fn resolve_target(server: &Arc<Server>, share_partition: &SharePartitionHandle) -> Result<DlqTarget, Error> {
    let (mut image, config) = (server.image(), server.config());
    let name = image.group_configs(&share_partition.key.0).get("errors.deadletterqueue.topic.name").cloned();
    let name = name.ok_or(Error::NotConfigured)?;
    let prefix = &config.errors_deadletterqueue_topic_name_prefix;
    if !name.starts_with(prefix) {
        return Err(Error::MissingPrefix { name, prefix: prefix.clone() });
    }
    if image.topic(&name).is_none() {
        if !config.errors_deadletterqueue_auto_create_topics_enable {
            return Err(Error::MissingTopic(name));
        }
        let configs = vec![(DLQ_ENABLE_KEY, Some("true")), ("message.timestamp.type", Some("CreateTime"))];
        let topic = NewTopic { configs, ..NewTopic::with_defaults(&name) };
        let created =
            Admin::new(server).create_topic(&Caller::internal(), &topic, leat_node::cluster::LEADER_WAIT_TIMEOUT).await;
        image = server.image();
        if let Err(reason) = created
            && image.topic(&name).is_none()
        {
            return Err(Error::CreationFailed(name, reason));
        }
    }
    let topic = image.topic(&name).ok_or_else(|| Error::Deleted(name.clone()))?;
    let topic_config = TopicConfig::resolve(&topic.configs, &config);
    if !topic_config.dead_letters {
        return Err(Error::NotEnabled(name));
    }
    let partition = share_partition.key.1.partition % topic.partition_count().max(1);
    Ok(DlqTarget {
        destination: GroupId { topic_id: topic.id, partition },
        batch_bytes_max: topic_config.max_message_bytes as usize,
    })
}

async fn write_range(
    server: &Arc<Server>,
    share_partition: &SharePartitionHandle,
    range: DeadLetterRange,
) -> Result<(), Error> {
    let DlqTarget { destination, batch_bytes_max } = resolve_target(server, share_partition).await?;
    let ((group, source), image) = (&share_partition.key, server.image());
    let copy_records = image.group_configs(group).get("errors.deadletterqueue.copy.record.enable");
    let copy_records = copy_records.is_some_and(|value| value == "true");
    let source_name = image.topic_by_id(source.topic_id).map(|topic| topic.name.clone()).unwrap_or_default();
    let cause = match range.is_rejected {
        true => "Offset rejected by client.",
        false => "Offset delivery count exceeded the threshold.",
    };
    let header = |name, value: String| Header { key: Str::from_static(name), value: Some(Bytes::from(value)) };
    // The original records at offsets below `read_until`.
    let (mut originals, mut read_until) = (BTreeMap::new(), range.first_offset);
    let mut builder = Builder::new(Compression::None, None);
    for offset in range.first_offset..=range.last_offset {
        if copy_records && offset >= read_until {
            (read_until, originals) =
                read_originals(server, share_partition, (offset, range.last_offset.min(offset + READ_RECORDS_MAX - 1)))
                    .await?;
        }
        let headers = [
            header("__dlq.errors.topic", source_name.to_string()),
            header("__dlq.errors.partition", source.partition.to_string()),
            header("__dlq.errors.offset", offset.to_string()),
            header("__dlq.errors.group", group.to_string()),
            header("__dlq.errors.delivery.count", range.delivery_count.to_string()),
            header("__dlq.errors.message", cause.to_owned()),
        ];
        let original: Option<Record> = originals.remove(&offset);
        let (key, value) = original.as_ref().map_or((None, None), |it| (it.key.as_deref(), it.value.as_deref()));
        let size = builder.estimated_size() + Builder::record_size(key, value, &headers);
        if !builder.is_empty() && size > batch_bytes_max {
            send(server, destination, std::mem::replace(&mut builder, Builder::new(Compression::None, None))).await?;
        }
        builder.push(timestamp_ms(), key, value, &headers);
    }
    send(server, destination, builder).await
}

/// Reads the original records, and returns the offset at which to continue. An unreadable record is
/// written to the DLQ without its key and value.
async fn read_originals(
    server: &Arc<Server>,
    share_partition: &SharePartitionHandle,
    (first_offset, last_offset): (i64, i64),
) -> Result<(i64, BTreeMap<i64, Record>), Error> {
    let (reader, high_watermark) = (share_partition.partition.reader(), share_partition.partition.high_watermark());
    let read = move || {
        let Some(reader) = &reader else { return Ok(Err(Error::Closed)) };
        let slice = reader.read(first_offset, high_watermark, READ_BYTES_MAX, true)?;
        Ok(decode_records(&slice, (first_offset, last_offset)))
    };
    let read = match remote_read::on_pool(&server.pool, Instant::now() + REMOTE_READ_TIMEOUT, read).await {
        Ok(read) => read,
        Err(ReadError::Storage(error)) if !remote_read::is_remote(&error) => Err(Error::read(error)),
        Err(error) => return Err(Error::StoreUnavailable(error)),
    };
    Ok(match read {
        Ok((next, originals)) => (next.clamp(first_offset + 1, last_offset + 1), originals),
        Err(reason) => {
            let (group, partition) = (&share_partition.key.0, share_partition.partition.dir_name());
            tracing::warn!(%group, %partition, first_offset, last_offset, %reason, "failed to read the original records; dead letters will have no key or value");
            (last_offset + 1, BTreeMap::new())
        }
    })
}

/// Reads a slice's records in this offset range, and returns the offset at which to continue.
fn decode_records(
    slice: &FetchSlice,
    (first_offset, last_offset): (i64, i64),
) -> Result<(i64, BTreeMap<i64, Record>), Error> {
    let mut originals = BTreeMap::new();
    for range in &slice.ranges {
        let bytes = range.read_to_bytes().map_err(Error::read)?;
        for batch in records::split(&bytes) {
            let (_, batch) = batch.map_err(Error::batch)?;
            for record in records::records(&batch, DECOMPRESSED_BYTES_MAX).map_err(Error::batch)? {
                let record = record.map_err(Error::batch)?;
                if (first_offset..=last_offset).contains(&record.offset) {
                    originals.insert(record.offset, record);
                }
            }
        }
    }
    Ok((slice.next_offset, originals))
}

async fn send(server: &Arc<Server>, destination: GroupId, builder: Builder) -> Result<(), Error> {
    let batch = builder.finish().map_err(Error::batch)?;
    let header = BatchHeader::parse(&batch).map_err(Error::batch)?;
    let mut last_error = Ok(());
    for attempt in 0..SEND_ATTEMPTS_MAX {
        if attempt > 0 {
            tokio::time::sleep(INITIAL_BACKOFF * (1 << (attempt - 1))).await;
        }
        match deliver(server, destination, BytesMut::from(&batch[..]), header).await {
            AppendOutcome::Failed(reason) => last_error = Err(Error::Append(reason.into())),
            AppendOutcome::Committed | AppendOutcome::ExpectsSequence(_) => return Ok(()),
        }
    }
    last_error
}
