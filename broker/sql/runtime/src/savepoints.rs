//! Stores the states of a savepoint as records in its topic. Each state is split into parts, since
//! it may be larger than a record.
//!
//! ```text
//! key    stage u32 | partition i32 | attempt u64 | part index u32 | part count u32, 0 if it is not known yet
//! value  the next bytes of the state
//! ```

use leat_formats::BATCH_BYTES_MAX;
use leat_node::peers::AppendOutcome;
use leat_pipeline::operator::StatePart;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, BytesMut};
use leat_metadata::{Savepoint, StagePartition};
use leat_protocol::records::{self, BatchHeader, Builder, Compression};
use leat_storage::GroupId;
use tokio::time::Instant;

use leat_node::append::deliver;
use leat_node::server::Server;

use crate::Error;

/// The backoff between attempts to write a part, and how long to keep retrying.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// The partition of the savepoint's topic that stores a stage's state.
pub(super) fn group(server: &Server, savepoint: &Savepoint, stage: StagePartition) -> Result<GroupId, Error> {
    let image = server.image();
    let topic = image.topic_by_id(savepoint.state_topic).ok_or(Error::SavepointTopicDeleted)?;
    Ok(GroupId { topic_id: topic.id, partition: stage.1.rem_euclid(topic.partition_count().max(1)) })
}

/// Identifies which part of which state a record holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct PartKey {
    stage: StagePartition,
    attempt: u64,
    part_index: u32,
    part_count: u32,
}

impl PartKey {
    fn encode(self) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_u32(self.stage.0);
        out.put_i32(self.stage.1);
        out.put_u64(self.attempt);
        out.put_u32(self.part_index);
        out.put_u32(self.part_count);
        out
    }

    fn decode(mut bytes: &[u8]) -> Option<PartKey> {
        let stage = (bytes.try_get_u32().ok()?, bytes.try_get_i32().ok()?);
        let attempt = bytes.try_get_u64().ok()?;
        Some(PartKey { stage, attempt, part_index: bytes.try_get_u32().ok()?, part_count: bytes.try_get_u32().ok()? })
    }
}

/// Writes the next part of a stage's state to the savepoint's topic. `attempt` is a random id that
/// distinguishes this state from others of the same stage.
pub(super) async fn write(
    server: &Arc<Server>,
    savepoint: &Savepoint,
    stage: StagePartition,
    attempt: u64,
    part: &StatePart,
) -> Result<(), Error> {
    let key = PartKey { stage, attempt, part_index: part.index, part_count: part.count }.encode();
    let mut batch = Builder::new(Compression::None, None);
    batch.push(savepoint.created_ms, Some(&key), Some(&part.bytes), &[]);
    let batch = batch.finish()?;
    let header = BatchHeader::parse(&batch)?;
    let deadline = Instant::now() + WRITE_TIMEOUT;
    // Writing a part twice is harmless.
    loop {
        match deliver(server, group(server, savepoint, stage)?, BytesMut::from(&batch[..]), header).await {
            AppendOutcome::Committed | AppendOutcome::ExpectsSequence(_) => return Ok(()),
            AppendOutcome::Failed(reason) if Instant::now() > deadline => return Err(reason.into()),
            AppendOutcome::Failed(_) => tokio::time::sleep(RETRY_BACKOFF).await,
        }
    }
}

/// Reads the next parts of the state that a stage wrote with the id `attempt`, and moves `offset`
/// past them. Parts are in order, but may be repeated. Fails at the end of the topic.
pub(super) async fn read(
    server: &Server,
    savepoint: &Savepoint,
    stage: StagePartition,
    attempt: u64,
    offset: &mut i64,
) -> Result<Vec<StatePart>, Error> {
    let read = super::records::read(server, group(server, savepoint, stage)?, *offset).await?;
    let (batches, next_offset) = read.ok_or(Error::SavepointIncomplete)?;
    let mut parts = Vec::new();
    for batch in batches {
        for record in records::records(&batch, BATCH_BYTES_MAX)? {
            let record = record?;
            let key = record.key.as_deref().and_then(PartKey::decode);
            if let Some(key) = key.filter(|key| (key.stage, key.attempt) == (stage, attempt)) {
                let bytes = record.value.unwrap_or_default();
                parts.push(StatePart { index: key.part_index, count: key.part_count, bytes });
            }
        }
    }
    *offset = next_offset;
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_round_trip_and_truncated_ones_are_rejected() {
        let key = PartKey { stage: (1, 2), attempt: 3, part_index: 4, part_count: 5 };
        let bytes = key.encode();
        assert_eq!(bytes, [0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 4, 0, 0, 0, 5]);
        assert_eq!(PartKey::decode(&bytes), Some(key));
        assert!((0..bytes.len()).all(|len| PartKey::decode(&bytes[..len]).is_none()));
    }
}
