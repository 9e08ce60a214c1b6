//! `INSERT INTO ... VALUES`.

use leat_node::peers::AppendOutcome;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use leat_config::topic::TopicConfig;
use leat_metadata::quota::QuotaType;
use leat_planner::compile::NewRecord;
use leat_protocol::records::{BatchHeader, Builder, Compression};
use leat_protocol::{ErrorCode, partitioner};
use leat_storage::GroupId;

use super::topics::require;
use super::{Event, EventSender, Failure, ScriptError};
use leat_metadata::ErrorKind;
use leat_node::append::deliver;
use leat_node::clock::now_ms;
use leat_node::schema_validation::{CATCH_UP_TIMEOUT, RecordValidator, VALIDATION_TIMEOUT};
use leat_node::server::Server;

/// How long to wait for enough in-sync replicas. Those of a new topic take a moment to join.
const IN_SYNC_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

pub(super) async fn insert(
    server: &Arc<Server>,
    topic: &str,
    _partitions: Option<i32>,
    records: Vec<NewRecord>,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let image = server.image();
    let topic = require(&image, topic)?;
    let partition_count = usize::try_from(topic.partition_count()).unwrap_or(1).max(1);
    let oldest_record_age_ms =
        records.iter().filter_map(|record| u64::try_from(now_ms().checked_sub(record.timestamp?)?).ok()).max();
    let config = TopicConfig::resolve(&topic.configs, &server.config());
    let records = if config.validates_schemas() {
        validate(server, topic.name.to_string(), config, records).await?
    } else {
        records
    };
    let age_max_ms = config.age_max_ms();
    if let Some((name, ms)) = age_max_ms.filter(|ms| oldest_record_age_ms > Some(*ms)).map(|ms| (&topic.name, ms)) {
        out.send(Event::Notice(format!(
            "A ROWTIME is older than retention.ms={ms} of topic {name}, so the row may be deleted soon. \
             `leat topic alter {name} --config retention.ms=-1` keeps it."
        )))
        .await?;
    }
    let bytes = || records.iter().flat_map(|record| record.key.iter().chain(&record.value)).map(Vec::len).sum();
    out.throttle(out.meter.charge_bytes(QuotaType::BytesIn, bytes)).await?;
    let mut by_partition: BTreeMap<usize, Vec<NewRecord>> = BTreeMap::new();
    for (index, record) in records.into_iter().enumerate() {
        let target_partition =
            record.key.as_deref().map_or(index % partition_count, |key| partitioner::for_key(key, partition_count));
        by_partition.entry(target_partition).or_default().push(record);
    }
    let mut written = 0;
    for (partition, records) in by_partition {
        let partition = i32::try_from(partition).unwrap_or(0);
        let group = GroupId { topic_id: topic.id, partition };
        write(server, group, &records).await.map_err(|reason| {
            Failure::new(reason.kind(), format!("partition {partition} of {}: {reason}", topic.name))
        })?;
        written += records.len();
    }
    out.send(Event::Done(format!("{written} written to {}.", topic.name))).await
}

/// Applies the topic's schema validation to all records before any is written, as Produce would.
async fn validate(
    server: &Server,
    topic: String,
    config: TopicConfig,
    records: Vec<NewRecord>,
) -> Result<Vec<NewRecord>, Failure> {
    server.sync_image(CATCH_UP_TIMEOUT).await?;
    let image = server.image();
    let validated = server.schemas.compute(&server.pool, move |cache| {
        let mut validator = RecordValidator::new(image.schemas(), cache, &topic, &config);
        let started = Instant::now();
        for (row, record) in (1..).zip(&records) {
            if started.elapsed() > VALIDATION_TIMEOUT {
                let message =
                    format!("the rows take more than {VALIDATION_TIMEOUT:?} to validate: insert fewer at once");
                return Err(Failure::new(ErrorKind::Invalid, message));
            }
            if let Err(violation) = validator.check(record.key.as_deref(), record.value.as_deref(), std::iter::empty())
            {
                let message = format!("row {row} fails the schema validation of topic {topic}: {violation}");
                return Err(Failure::new(ErrorKind::Invalid, message));
            }
        }
        Ok(records)
    });
    validated.await.unwrap_or_else(|| Err(Failure::new(ErrorKind::Internal, "the rows could not be validated")))
}

/// Appends records to a partition.
pub(super) async fn write(server: &Arc<Server>, group: GroupId, records: &[NewRecord]) -> Result<(), Failure> {
    let mut builder = Builder::new(Compression::None, None);
    for record in records {
        let timestamp = record.timestamp.unwrap_or_else(now_ms);
        builder.push(timestamp, record.key.as_deref(), record.value.as_deref(), &[]);
    }
    append(server, group, builder).await
}

/// Appends one batch to a partition.
pub(super) async fn append(server: &Arc<Server>, group: GroupId, builder: Builder) -> Result<(), Failure> {
    let batch = builder.finish()?;
    let header = BatchHeader::parse(&batch)?;
    let deadline = Instant::now() + IN_SYNC_TIMEOUT;
    loop {
        match deliver(server, group, BytesMut::from(&batch[..]), header).await {
            AppendOutcome::Committed => return Ok(()),
            AppendOutcome::ExpectsSequence(_) => {
                return Err(Failure::new(ErrorKind::Internal, "the records were rejected"));
            }
            // The leader has appended nothing, so a retry cannot duplicate the records.
            AppendOutcome::Failed(error)
                if error.code == ErrorCode::NOT_ENOUGH_REPLICAS && Instant::now() < deadline =>
            {
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
            AppendOutcome::Failed(error) => return Err(error.into()),
        }
    }
}
