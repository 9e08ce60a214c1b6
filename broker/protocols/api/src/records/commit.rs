//! `POST /v1/groups/{group}/commit`: stores offsets for a group that has no members.

use leat_client::{ErrorCode, TopicPartition};
use leat_metadata::acl::{Operation, Resource};
use schemars::JsonSchema;
use serde::Deserialize;

use super::cursor::{Cursor, PARTITIONS_MAX};
use super::topic;
use crate::call::Call;
use crate::error::Error;
use crate::operation::Json;

const GROUP_BYTES_MAX: usize = 1024;

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Parameters {
    #[schemars(length(min = 1, max = GROUP_BYTES_MAX))]
    group: String,
}

/// Has either `cursor` or `offsets`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct CommitRequest {
    /// The cursor of a consume response.
    cursor: Option<String>,
    #[schemars(length(min = 1, max = PARTITIONS_MAX))]
    offsets: Option<Vec<CommitOffset>>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct CommitOffset {
    #[schemars(length(min = 1, max = 249))]
    topic: String,
    #[schemars(range(min = 0))]
    partition: i32,
    /// The offset of the next record to read.
    #[schemars(range(min = 0))]
    offset: i64,
}

pub(super) async fn handle(
    call: Call,
    parameters: Parameters,
    Json(request): Json<CommitRequest>,
) -> Result<(), Error> {
    let group = parameters.group;
    check_group(&group)?;
    let offsets = match (request.cursor, request.offsets) {
        (Some(cursor), None) => offsets_of(&call, &Cursor::parse(&cursor)?).await?,
        (None, Some(offsets)) if (1..=PARTITIONS_MAX).contains(&offsets.len()) => offsets,
        _ => return Err(Error::invalid(format!("pass either a cursor, or 1 to {PARTITIONS_MAX} offsets"))),
    };
    let mut commits = Vec::new();
    for CommitOffset { topic, partition, offset } in offsets {
        if offset < 0 {
            return Err(Error::invalid(format!("offset {offset} is negative; commit the next offset to read")));
        }
        // The coordinator would commit the other offsets of a request with an invalid one.
        topic::check_partition(&*topic::find(&call, &topic, Operation::Read).await?, partition)?;
        commits.push((TopicPartition::new(topic, partition), offset.into()));
    }
    let results = call.admin().await?.alter_group_offsets(&group, &commits).await?;
    match results.into_iter().find_map(Result::err) {
        None => Ok(()),
        Some(error) if error.code() == Some(ErrorCode::UNKNOWN_MEMBER_ID) => {
            Err(Error::new(409, format!("group {group} has members, which own its offsets; use another group")))
        }
        Some(error) => Err(error.into()),
    }
}

async fn offsets_of(call: &Call, cursor: &Cursor) -> Result<Vec<CommitOffset>, Error> {
    topic::sync(call).await;
    let image = call.server().image();
    let topic = image.topic_by_id(cursor.topic_id).ok_or_else(|| Error::new(409, "the cursor's topic was deleted"))?;
    // The caller has supplied only an id, so the error must not reveal the name.
    if !call.check(Operation::Read, Resource::Topic, &topic.name) {
        let principal = call.caller().principal();
        return Err(Error::forbidden(format!("{principal} is not authorized for Read on the cursor's topic")));
    }
    let offset = |&(partition, offset): &(i32, i64)| CommitOffset { topic: topic.name.to_string(), partition, offset };
    Ok(cursor.offsets.iter().map(offset).collect())
}

pub(super) fn check_group(group: &str) -> Result<(), Error> {
    match group.len() {
        1..=GROUP_BYTES_MAX => Ok(()),
        length => Err(Error::invalid(format!("a group id must have 1 to {GROUP_BYTES_MAX} bytes, not {length}"))),
    }
}
