//! Writes during a rolling upgrade from 0.4.0. A leader of that release validates the writer's records
//! like a client's. Those that it would refuse or change are appended as it does for its own
//! statements, without a transaction.

use std::sync::Arc;

use bytes::BytesMut;
use leat_client::ProducerRecord;
use leat_config::{TimestampType, TopicConfig};
use leat_metadata::INSERT_LEVEL;
use leat_node::append::deliver;
use leat_node::clock::timestamp_ms;
use leat_node::peers::AppendOutcome;
use leat_node::server::Server;
use leat_protocol::records::{BatchError, BatchHeader, Builder, Compression};

use super::{WriteError, WriteSet, fits_batch};

/// Allows for the leader's clock, and for retries.
const CLOCK_MARGIN_MS: i64 = 60_000;

pub(super) fn is_mixed(server: &Server) -> bool {
    let image = server.image();
    image.level() < INSERT_LEVEL && image.brokers().any(|broker| broker.levels.max_level < INSERT_LEVEL)
}

pub(super) fn needs_appends(server: &Server, records: &WriteSet) -> bool {
    is_mixed(server)
        && records.topics().any(|topic| topic.batches().flat_map(|it| it.1).any(|it| !is_accepted(it, &topic.config)))
}

fn is_accepted(record: &ProducerRecord, config: &TopicConfig) -> bool {
    let ahead_ms = record.timestamp.map_or(0, |timestamp| timestamp.saturating_sub(timestamp_ms()));
    let allowed_ms = match config.message_timestamp_type {
        TimestampType::LogAppendTime => -CLOCK_MARGIN_MS..=0,
        TimestampType::CreateTime => {
            CLOCK_MARGIN_MS - config.message_timestamp_before_max_ms
                ..=config.message_timestamp_after_max_ms - CLOCK_MARGIN_MS
        }
    };
    allowed_ms.contains(&ahead_ms)
        && (record.key.is_some() || !config.cleanup_policy.compact)
        && fits_batch(record.payload_len(), config.max_message_bytes as usize)
}

pub(super) async fn append(server: &Arc<Server>, records: &WriteSet) -> Result<(), WriteError> {
    records.wait_until_writable(server).await?;
    for topic in records.topics() {
        for (group, records) in topic.batches() {
            let incomplete = |reason: String| {
                WriteError::Incomplete(format!("partition {} of {}: {reason}", group.partition, topic.name))
            };
            let (header, batch) = encode(records).map_err(|error| incomplete(error.to_string()))?;
            // A batch without a producer has no sequence that could be refused.
            if let AppendOutcome::Failed(error) = deliver(server, group, batch, header).await {
                return Err(incomplete(error.to_string()));
            }
        }
    }
    Ok(())
}

fn encode(records: &[ProducerRecord]) -> Result<(BatchHeader, BytesMut), BatchError> {
    let mut builder = Builder::new(Compression::None, None);
    for record in records {
        builder.push(
            record.timestamp.unwrap_or_else(timestamp_ms),
            record.key.as_deref(),
            record.value.as_deref(),
            &[],
        );
    }
    let batch = builder.finish()?;
    Ok((BatchHeader::parse(&batch)?, batch.into()))
}
