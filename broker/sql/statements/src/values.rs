//! `INSERT INTO ... VALUES`.

use std::time::Instant;

use leat_config::topic::TopicConfig;
use leat_metadata::ErrorKind;
use leat_metadata::quota::QuotaType;
use leat_node::clock::now_ms;
use leat_node::schema_validation::{CATCH_UP_TIMEOUT, RecordValidator, VALIDATION_TIMEOUT};
use leat_node::server::Server;
use leat_planner::compile::NewRecord;
use leat_planner::notice::{Code, Notice};
use leat_protocol::records::Header;
use leat_protocol::{Uuid, partitioner};
use leat_sql_runtime::Pipelines;
use leat_sql_runtime::budget::max_message_bytes;
use leat_sql_runtime::writer::{WriteError, WriteSet, fits_batch};
use leat_storage::GroupId;
use leat_values::SqlState;

use super::topics::require;
use super::{Event, EventSender, Failure, ScriptError};

/// Validated records that are not yet written.
#[derive(Debug, Clone, PartialEq)]
pub struct PendingWrites {
    pub(crate) topic: String,
    pub(crate) topic_id: Uuid,
    records: Vec<NewRecord>,
}

impl PendingWrites {
    pub fn rows(&self) -> usize {
        self.records.len()
    }

    /// Their memory.
    pub fn bytes(&self) -> usize {
        let payload: usize = self.records.iter().map(payload_bytes).sum();
        size_of::<Self>() + self.topic.len() + size_of_val(&self.records[..]) + payload
    }
}

fn payload_bytes(record: &NewRecord) -> usize {
    record.key.iter().chain(&record.value).map(Vec::len).sum()
}

/// Validates records, and writes them unless the client commits them itself.
pub(super) async fn insert(
    pipelines: &Pipelines,
    topic: &str,
    records: Vec<NewRecord>,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let (server, image) = (&pipelines.server, pipelines.server.image());
    let topic = require(&image, topic)?;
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
        out.send(Event::Notice(Notice::new(
            Code::Topic,
            format!(
                "A ROWTIME is older than retention.ms={ms} of topic {name}, so the row may be deleted soon. `leat \
                 topic alter {name} --config retention.ms=-1` keeps it."
            ),
        )))
        .await?;
    }
    out.throttle(out.meter.charge_bytes(QuotaType::BytesIn, || records.iter().map(payload_bytes).sum())).await?;
    let (count, largest) = (records.len(), records.iter().map(payload_bytes).max().unwrap_or(0));
    let writes = PendingWrites { topic: topic.name.to_string(), topic_id: topic.id, records };
    if out.client.is_none() {
        commit(pipelines, vec![writes]).await?;
        return out.send(Event::Done(format!("{count} written to {}.", topic.name))).await;
    }
    let bytes_max = max_message_bytes(server, topic.id);
    if !fits_batch(largest, bytes_max) {
        let message =
            format!("a row of {largest} bytes does not fit max.message.bytes={bytes_max} of topic {}", topic.name);
        return Err(Failure::of_state(SqlState::PROGRAM_LIMIT_EXCEEDED, message).into());
    }
    out.send(Event::Writes(writes)).await
}

/// Writes all rows or none, in their order within each partition.
pub(super) async fn commit(pipelines: &Pipelines, writes: Vec<PendingWrites>) -> Result<(), Failure> {
    let (image, mut all, mut total) = (pipelines.server.image(), WriteSet::default(), 0);
    for PendingWrites { topic: name, topic_id, records } in writes {
        let Some(topic) = image.topic_by_id(topic_id) else {
            let message = format!("topic '{name}' was deleted after the INSERT, so no row is written");
            return Err(Failure::new(ErrorKind::NotFound, message).with_state(SqlState::UNDEFINED_TABLE));
        };
        let count = topic.partitions.len().max(1);
        for record in records {
            let partition = record.key.as_deref().map_or(total % count, |key| partitioner::for_key(key, count));
            all.push(&pipelines.server, topic, i32::try_from(partition).unwrap_or(0), record, &[]);
            total += 1;
        }
    }
    write_all(pipelines, all).await
}

/// Writes records to one partition, whatever their keys.
pub(super) async fn write(
    pipelines: &Pipelines,
    group: GroupId,
    records: &[NewRecord],
    headers: &[Header],
) -> Result<(), Failure> {
    let (image, mut all) = (pipelines.server.image(), WriteSet::default());
    let topic =
        image.topic_by_id(group.topic_id).ok_or_else(|| Failure::new(ErrorKind::NotFound, "the topic was deleted"))?;
    for record in records {
        all.push(&pipelines.server, topic, group.partition, record.clone(), headers);
    }
    write_all(pipelines, all).await
}

async fn write_all(pipelines: &Pipelines, records: WriteSet) -> Result<(), Failure> {
    // Not retriable, because a retry could duplicate the rows.
    let unknown = |reason: &str, outcome: &str| {
        Failure::new(ErrorKind::Internal, reason.trim_end_matches('.'))
            .with_hint(&format!("{outcome}: check which before you repeat the statement."))
            .with_state(SqlState::STATEMENT_COMPLETION_UNKNOWN)
    };
    pipelines.writer.write(records).await.map_err(|error| match error {
        WriteError::NotWritten(kind, reason) => {
            Failure::new(kind, reason.trim_end_matches('.')).with_hint("No row is written.")
        }
        WriteError::UnknownOutcome(reason) => unknown(&reason, "Either all rows are written or none"),
        WriteError::Incomplete(reason) => unknown(&reason, "Some rows may be written"),
    })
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
