//! Adds partitions to a topic, and deletes the oldest records of partitions.

use std::collections::HashSet;
use std::time::Duration;

use leat_admin::MutationOptions;
use leat_admin::records::HIGH_WATERMARK;
use leat_admin::topics::NewPartitions;
use leat_client::TopicPartition;
use leat_config::TopicConfig;
use leat_metadata::Topic;
use leat_metadata::acl::Operation;
use leat_protocol::ErrorCode;
use leat_storage::GroupId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::logs::PARTITIONS_MAX;
use super::lookup::{TopicParameters, find};
use crate::administration::{run_to_completion, single};
use crate::call::Call;
use crate::error::Error;
use crate::operation::Json;

/// How long a deletion waits for an election that is in progress.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PartitionCount {
    /// The new total, which must exceed the current one. Existing records stay where they are, so
    /// a key's new records may go to another partition than its old ones.
    #[schemars(range(min = 2, max = i32::MAX))]
    partition_count: i32,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RecordDeletion {
    #[schemars(length(min = 1, max = PARTITIONS_MAX))]
    partitions: Vec<PartitionRecordDeletion>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct PartitionRecordDeletion {
    #[schemars(range(min = 0, max = i32::MAX))]
    partition: i32,
    /// The first offset to keep, or -1 to delete all records.
    #[schemars(range(min = -1, max = i64::MAX))]
    before_offset: i64,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct RecordDeletionResult {
    /// In the order of the request.
    partitions: Vec<PartitionStartOffset>,
}

#[derive(Serialize, JsonSchema)]
struct PartitionStartOffset {
    partition: i32,
    start_offset: i64,
}

pub(super) async fn add(call: Call, parameters: TopicParameters, Json(new): Json<PartitionCount>) -> Result<(), Error> {
    run_to_completion(async move {
        let topics = [NewPartitions { topic: &parameters.topic, count: new.partition_count, assignments: None }];
        let created = call.admin_service().create_partitions(call.caller(), &topics, MutationOptions::default()).await;
        single(created.results.into_iter().map(|(_, result)| result))
    })
    .await
}

pub(super) async fn delete_records(
    call: Call,
    parameters: TopicParameters,
    Json(RecordDeletion { partitions }): Json<RecordDeletion>,
) -> Result<Json<RecordDeletionResult>, Error> {
    let topic = find(&call, Operation::Delete, &parameters.topic).await?;
    check_deletion(&call, &topic, &partitions)?;
    check_leaders(&call, &topic, &partitions).await?;
    let offsets = partitions.iter().map(|it| (TopicPartition::new(topic.name.clone(), it.partition), it.before_offset));
    let results = call.admin().await?.delete_records(&Vec::from_iter(offsets)).await;
    let (count, succeeded) = (results.len(), results.iter().filter(|result| result.is_ok()).count());
    let partitions = partitions.iter().zip(results).map(|(deletion, result)| match result {
        Ok(start_offset) => Ok(PartitionStartOffset { partition: deletion.partition, start_offset }),
        Err(error) => {
            let mut error = explain(deletion, error);
            if succeeded > 0 {
                error.message += &format!(" (the deletion succeeded in {succeeded} of {count} partitions)");
            }
            Err(error)
        }
    });
    Ok(Json(RecordDeletionResult { partitions: partitions.collect::<Result<_, _>>()? }))
}

/// Rejects what is known to fail before any partition loses records.
fn check_deletion(call: &Call, topic: &Topic, deletions: &[PartitionRecordDeletion]) -> Result<(), Error> {
    let name = &topic.name;
    if !(1..=PARTITIONS_MAX).contains(&deletions.len()) {
        return Err(Error::invalid(format!("partitions must have from 1 to {PARTITIONS_MAX} entries")));
    }
    let mut seen = HashSet::new();
    for &PartitionRecordDeletion { partition, before_offset } in deletions {
        if topic.partition(partition).is_none() {
            let last = topic.partition_count() - 1;
            return Err(Error::not_found(format!("topic {name} has no partition {partition}, only 0 to {last}")));
        }
        if !seen.insert(partition) {
            return Err(Error::invalid(format!("partition {partition} is named twice")));
        }
        if before_offset < HIGH_WATERMARK {
            return Err(Error::invalid(format!("before_offset={before_offset} is neither an offset nor -1")));
        }
    }
    if topic.is_internal() {
        return Err(Error::new(409, format!("topic {name} is internal, so its records cannot be deleted")));
    }
    if !TopicConfig::resolve(&topic.settings(), &call.server().config()).cleanup_policy.delete {
        return Err(Error::new(409, format!("topic {name} keeps its records; add delete to its cleanup.policy first")));
    }
    Ok(())
}

async fn check_leaders(call: &Call, topic: &Topic, deletions: &[PartitionRecordDeletion]) -> Result<(), Error> {
    call.server().wait_for_leaders(&topic.name, ELECTION_TIMEOUT).await;
    let has_leader = |partition| call.server().leader_of(GroupId { topic_id: topic.id, partition }).is_some();
    match deletions.iter().map(|deletion| deletion.partition).find(|partition| !has_leader(*partition)) {
        Some(partition) => Err(Error::unavailable(format!(
            "nothing was deleted, because partition {partition} has no leader; try again when it has one"
        ))),
        None => Ok(()),
    }
}

/// DeleteRecords responds with bare error codes.
fn explain(deletion: &PartitionRecordDeletion, error: leat_client::Error) -> Error {
    let PartitionRecordDeletion { partition, before_offset } = deletion;
    match error.code() {
        Some(ErrorCode::OFFSET_OUT_OF_RANGE) => Error::new(
            409,
            format!("before_offset={before_offset} is past the end of partition {partition}; -1 deletes all records"),
        ),
        Some(ErrorCode::POLICY_VIOLATION) => {
            Error::new(409, format!("a SQL pipeline still needs these records of partition {partition}"))
        }
        _ => error.into(),
    }
}
