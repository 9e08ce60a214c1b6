//! Deletes records by advancing the log start offset of partitions that this broker leads.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use leat_authorizer::operation::Delete;
use leat_authorizer::{Authorized, Caller, TopicName};
use leat_metadata::is_internal;
use leat_node::holds::Removal;
use leat_protocol::ErrorCode;
use leat_replica::ProposalOutcome;
use serde_json::json;

use crate::audit::Changes;
use crate::service::{errors, fail_all};
use crate::{Admin, Result};

/// The offset that stands for the high watermark.
pub const HIGH_WATERMARK: i64 = -1;

/// How long a deletion waits for running pipelines to process and release the records.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// The records to delete from one topic.
#[derive(Debug, Clone)]
pub struct RecordDeletion<'a> {
    pub topic: &'a str,
    /// Each partition with its new log start offset; the records before it are deleted.
    pub offsets: Vec<(i32, i64)>,
}

impl Admin<'_> {
    /// Returns the new log start offset of each partition, once it is committed. All partitions
    /// proceed concurrently, so that one fsync covers many. Needs Delete on the topic.
    pub async fn delete_records(self, caller: &Caller, topics: &[RecordDeletion<'_>]) -> Vec<Vec<Result<i64>>> {
        let results = join_all(topics.iter().map(async |RecordDeletion { topic, offsets }| {
            match self.with_authorizer(caller, |authorizer| authorizer.authorize(TopicName(topic))) {
                Ok(topic) => {
                    join_all(offsets.iter().map(|&(index, offset)| self.delete_records_before(&topic, index, offset)))
                        .await
                }
                Err(denial) => fail_all(offsets.len(), &denial.into()),
            }
        }));
        let results = results.await;
        let changes = topics.iter().zip(&results).flat_map(|(RecordDeletion { topic, offsets }, results)| {
            offsets.iter().zip(results).filter_map(move |((partition, _), result)| {
                let offset = result.as_ref().ok()?;
                Some(json!({ "action": "delete_records", "topic": topic, "partition": partition, "before": offset }))
            })
        });
        let changes = Changes(changes.collect());
        let errors = results.iter().flat_map(|partitions| errors(partitions));
        self.audit(caller, "DeleteRecords", topics.iter().map(|deletion| deletion.topic), errors, changes);
        results
    }

    async fn delete_records_before(
        &self,
        topic: &Authorized<Delete, TopicName<'_>>,
        index: i32,
        offset: i64,
    ) -> Result<i64> {
        let server = self.server;
        let partition =
            server.replica(server.image().topic(topic.0).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?, index)?;
        server.open_for_request(&partition).await?;
        partition.check_leader()?;
        if is_internal(&partition.topic) {
            return Err(ErrorCode::INVALID_TOPIC_EXCEPTION.into());
        }
        if !partition.config().cleanup_policy.delete {
            return Err(ErrorCode::POLICY_VIOLATION.into());
        }
        let high_watermark = partition.high_watermark();
        let offset = if offset == HIGH_WATERMARK { high_watermark } else { offset };
        if !(0..=high_watermark).contains(&offset) {
            return Err(ErrorCode::OFFSET_OUT_OF_RANGE.into());
        }
        if offset <= partition.log_start() {
            return Ok(partition.log_start());
        }
        server.release_records(&partition, offset, Removal::DeleteRecords, Instant::now() + RELEASE_TIMEOUT).await;
        let limit = server.trim_limit(&partition).await;
        // A SQL pipeline still needs these records, as its input or its state.
        if offset > limit.offset.ok_or(ErrorCode::KAFKA_STORAGE_ERROR)? {
            return Err(ErrorCode::POLICY_VIOLATION.into());
        }
        match server.shard(&partition).trim(&partition, offset).await {
            ProposalOutcome::Appended { .. } => Ok(partition.log_start()),
            ProposalOutcome::Rejected(code, _) => Err(code.into()),
            ProposalOutcome::Duplicate { .. } | ProposalOutcome::NotLeader => {
                Err(ErrorCode::NOT_LEADER_OR_FOLLOWER.into())
            }
        }
    }
}
