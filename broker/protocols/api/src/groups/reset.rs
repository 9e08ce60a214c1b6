//! Resets a group's offsets. A position such as `latest` moves, so a preview is applied as the list
//! of its offsets, which are never adjusted.

use std::collections::{BTreeMap, BTreeSet};

use leat_client::{IsolationLevel, OffsetSpec, TopicPartition};
use leat_cluster_api::offsets::{PartitionOffsets, Reset};
use leat_metadata::acl::{Operation, Resource};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

use super::bounds::{self, ClosedLogs};
use super::coordinator;
use super::request::{GroupParameters, authorize, require_empty};
use super::snapshot::{GroupSnapshot, GroupType};
use crate::call::Call;
use crate::error::Error;
use crate::operation::Json;

const PARTITIONS_MAX: usize = 10_000;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ResetRequest {
    to: ResetPosition,
    /// The timestamp, the offset, or the number of records to shift by, which can be negative.
    /// `earliest` and `latest` take none.
    value: Option<i64>,
    /// Resets all partitions of this topic. The default is every partition with a committed offset.
    topic: Option<String>,
    /// Resets only these partitions of `topic`.
    #[schemars(length(min = 1, max = PARTITIONS_MAX))]
    partitions: Option<Vec<i32>>,
    /// Changes nothing. The group can have members.
    #[serde(default)]
    dry_run: bool,
}

/// A position outside the log is moved to its nearest end. `timestamp` selects the first record at
/// or after a time. `shift` skips partitions without a committed offset.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum ResetPosition {
    Earliest,
    Latest,
    Timestamp,
    Offset,
    Shift,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct ResetResponse {
    applied: bool,
    offsets: Vec<OffsetChange>,
}

#[derive(Serialize, JsonSchema)]
struct OffsetChange {
    topic: String,
    partition: i32,
    /// The committed offset before the reset.
    committed: Option<i64>,
    /// The new offset.
    offset: i64,
    /// The log start offset.
    start: i64,
    /// The high watermark.
    end: i64,
}

/// Other fields are ignored, so that the response of a dry run is a valid request.
#[derive(Deserialize, JsonSchema)]
pub(super) struct SetOffsetsRequest {
    #[schemars(length(min = 1, max = PARTITIONS_MAX))]
    offsets: Vec<RequestedOffset>,
}

#[derive(Deserialize, JsonSchema)]
struct RequestedOffset {
    topic: String,
    partition: i32,
    /// The request fails with 409 if this is outside the log.
    offset: i64,
    /// If it is given, the request fails with 409 unless it is still the committed offset. Null
    /// stands for none.
    #[serde(default, deserialize_with = "present")]
    committed: Option<Option<i64>>,
}

/// Distinguishes null from a missing field.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Option<i64>>, D::Error> {
    Option::deserialize(deserializer).map(Some)
}

pub(super) async fn post(
    call: Call,
    parameters: GroupParameters,
    Json(request): Json<ResetRequest>,
) -> Result<Json<ResetResponse>, Error> {
    let reset = validate(&request)?;
    let group = load(&call, &parameters.group, request.dry_run).await?;
    let partitions = current(&call, &group, select(&call, &group, &request)?).await?;
    let by_time = match reset {
        Reset::Timestamp(timestamp) => search(&call, &partitions, timestamp).await?,
        _ => Vec::new(),
    };
    let changes = partitions.into_iter().enumerate().filter_map(|(index, change)| {
        let OffsetChange { start, end, committed, .. } = change;
        let at_timestamp = by_time.get(index).copied().flatten();
        let offset = reset.resolve(PartitionOffsets { start, end, committed, at_timestamp })?;
        Some(OffsetChange { offset, ..change })
    });
    let changes: Vec<_> = changes.collect();
    if changes.is_empty() {
        let message = "the group has no committed offsets there: name a topic, and a position other than `shift`";
        return Err(Error::new(409, message));
    }
    if !request.dry_run {
        apply(&call, &group, &changes).await?;
    }
    Ok(Json(ResetResponse { applied: !request.dry_run, offsets: changes }))
}

pub(super) async fn put(
    call: Call,
    parameters: GroupParameters,
    Json(SetOffsetsRequest { offsets }): Json<SetOffsetsRequest>,
) -> Result<Json<ResetResponse>, Error> {
    let requested: BTreeMap<_, _> = offsets.iter().map(|it| ((it.topic.as_str(), it.partition), it)).collect();
    if requested.is_empty() || requested.len() < offsets.len() {
        return Err(Error::invalid("`offsets` must name at least one partition, and none twice"));
    }
    let group = load(&call, &parameters.group, false).await?;
    let mut changes = current(&call, &group, requested.keys().copied().collect()).await?;
    for (change, requested) in changes.iter_mut().zip(requested.values()) {
        let OffsetChange { topic, partition, committed, start, end, .. } = &*change;
        let conflict =
            |cause: String| Error::new(409, format!("{topic}-{partition}: {cause}; preview the reset again"));
        if requested.committed.is_some_and(|expected| expected != *committed) {
            return Err(conflict("the committed offset has changed".to_owned()));
        }
        if !(*start..=*end).contains(&requested.offset) {
            return Err(conflict(format!("offset {} is outside the log ({start} to {end})", requested.offset)));
        }
        change.offset = requested.offset;
    }
    apply(&call, &group, &changes).await?;
    Ok(Json(ResetResponse { applied: true, offsets: changes }))
}

fn validate(request: &ResetRequest) -> Result<Reset, Error> {
    if request.partitions.as_ref().is_some_and(|partitions| partitions.is_empty() || request.topic.is_none()) {
        return Err(Error::invalid("`partitions` needs a `topic` and at least one partition"));
    }
    match (request.to, request.value) {
        (ResetPosition::Earliest, None) => Ok(Reset::Earliest),
        (ResetPosition::Latest, None) => Ok(Reset::Latest),
        (ResetPosition::Earliest | ResetPosition::Latest, Some(_)) => {
            Err(Error::invalid("`earliest` and `latest` take no `value`"))
        }
        (_, None) => Err(Error::invalid("`timestamp`, `offset` and `shift` need a `value`")),
        (ResetPosition::Shift, Some(value)) => Ok(Reset::Shift(value)),
        (ResetPosition::Offset, Some(value @ 0..)) => Ok(Reset::Offset(value)),
        (ResetPosition::Timestamp, Some(value @ 0..)) => Ok(Reset::Timestamp(value)),
        (_, Some(value)) => Err(Error::invalid(format!("value={value} is negative, which only `shift` allows"))),
    }
}

async fn load(call: &Call, name: &str, is_dry_run: bool) -> Result<GroupSnapshot, Error> {
    authorize(call, Operation::Read, Resource::Group, name)?;
    let (_, group) = coordinator::load(call, name).await?;
    if !is_dry_run {
        require_empty(&group, "resetting its offsets")?;
    }
    Ok(group)
}

fn select<'a>(
    call: &Call,
    group: &'a GroupSnapshot,
    request: &'a ResetRequest,
) -> Result<BTreeSet<(&'a str, i32)>, Error> {
    let Some(topic) = request.topic.as_deref() else {
        return Ok(group.partitions().map(|(topic, position)| (topic, position.partition)).collect());
    };
    let all = 0..partition_count(call, topic)?;
    Ok(request.partitions.clone().unwrap_or_else(|| all.collect()).into_iter().map(|index| (topic, index)).collect())
}

/// Also authorizes the topic, so that a reset is not applied to only some of its topics.
fn partition_count(call: &Call, topic: &str) -> Result<i32, Error> {
    authorize(call, Operation::Read, Resource::Topic, topic)?;
    let count = call.server().image().topic(topic).map(|topic| topic.partition_count());
    count.ok_or_else(|| Error::not_found(format!("there is no topic {topic}")))
}

/// The current state of each partition, in order. The new offsets are still to be set.
async fn current(
    call: &Call,
    group: &GroupSnapshot,
    partitions: BTreeSet<(&str, i32)>,
) -> Result<Vec<OffsetChange>, Error> {
    if partitions.len() > PARTITIONS_MAX {
        return Err(Error::invalid(format!("a reset takes at most {PARTITIONS_MAX} partitions: select fewer")));
    }
    for &(topic, partition) in &partitions {
        let count = partition_count(call, topic)?;
        if !(0..count).contains(&partition) {
            return Err(Error::not_found(format!(
                "topic {topic} has no partition {partition}; the last is {}",
                count - 1
            )));
        }
    }
    let committed: BTreeMap<_, _> = group.partitions().map(|(topic, it)| ((topic, it.partition), it.offset)).collect();
    let bounds = bounds::fetch(&call.services, partitions.iter().copied(), ClosedLogs::Open).await;
    let changes = partitions.iter().map(|key @ &(topic, partition)| {
        let unavailable =
            || Error::unavailable(format!("{topic}-{partition} has no leader: check the brokers and retry"));
        let bounds::Bounds { start, end } = *bounds.get(key).ok_or_else(unavailable)?;
        let committed = committed.get(key).copied();
        Ok(OffsetChange { topic: topic.to_owned(), partition, committed, offset: start, start, end })
    });
    changes.collect()
}

/// The offset of the first record at or after `timestamp` in each partition, if there is one.
async fn search(call: &Call, changes: &[OffsetChange], timestamp: i64) -> Result<Vec<Option<i64>>, Error> {
    let specs: Vec<_> = changes.iter().map(|it| (it.topic_partition(), OffsetSpec::Timestamp(timestamp))).collect();
    let listed = call.admin().await?.list_offsets(&specs, IsolationLevel::ReadUncommitted).await?;
    Ok(listed.into_iter().map(|listed| listed.offset).collect())
}

async fn apply(call: &Call, group: &GroupSnapshot, changes: &[OffsetChange]) -> Result<(), Error> {
    let (admin, offsets) = (call.admin().await?, changes.iter().map(|it| (it.topic_partition(), it.offset)));
    let results = if group.group_type == GroupType::Share {
        admin.alter_share_group_offsets(&group.name, &offsets.collect::<Vec<_>>()).await?
    } else {
        let offsets: Vec<_> = offsets.map(|(partition, offset)| (partition, offset.into())).collect();
        admin.alter_group_offsets(&group.name, &offsets).await?
    };
    let applied = results.iter().filter(|result| result.is_ok()).count();
    let Some(error) = results.into_iter().find_map(Result::err).map(Error::from) else { return Ok(()) };
    Err(Error::new(error.status, format!("{applied} of {} partitions were reset: {error}", changes.len())))
}

impl OffsetChange {
    fn topic_partition(&self) -> TopicPartition {
        TopicPartition::new(self.topic.as_str(), self.partition)
    }
}
