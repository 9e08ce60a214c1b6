//! A group's progress: its committed offsets and its lag.

use std::collections::BTreeMap;

use leat_client::cluster_api::offsets::lag;
use leat_client::{
    Admin, CommittedOffset, Consumer, Error as ClientError, ErrorCode, GroupDescription, TopicPartition,
};

use crate::terminal::error::{Error, Result};
use crate::terminal::report;

/// A group and its partitions: those with a committed offset or assigned to a member.
pub(super) struct Progress {
    pub(super) group: GroupDescription,
    pub(super) partitions: BTreeMap<TopicPartition, PartitionProgress>,
}

/// A group's progress in one partition.
#[derive(Debug, Default)]
pub(super) struct PartitionProgress {
    pub(super) committed: Option<CommittedOffset>,
    /// False after the deletion of its topic.
    pub(super) exists: bool,
    /// The log end offset; `None` if the partition no longer exists, or has no leader.
    pub(super) end_offset: Option<i64>,
    /// Indexes of the assigned members in the description: at most one, except in share groups.
    pub(super) member_indexes: Vec<usize>,
    /// The lag that the broker reports for a share group, where later records may already be
    /// processed.
    reported_lag: Option<i64>,
}

impl PartitionProgress {
    /// The lag. It is unknown without a committed offset, since the consumer's starting point is
    /// unknown.
    pub(super) fn lag(&self) -> Option<i64> {
        if self.reported_lag.is_some() {
            return self.reported_lag;
        }
        Some(lag(self.committed.as_ref()?.offset, self.end_offset?, 0))
    }
}

impl Progress {
    pub(super) async fn load(admin: &Admin, consumer: &Consumer, group_id: &str) -> Result<Self> {
        let group = describe(admin, group_id).await?;
        let mut partitions: BTreeMap<TopicPartition, PartitionProgress> = BTreeMap::new();
        if is_share_group(&group) {
            for (partition, share_offset) in admin.list_share_group_offsets(group_id).await? {
                let progress = partitions.entry(partition).or_default();
                (progress.committed, progress.reported_lag) = (Some(share_offset.start.into()), share_offset.lag);
            }
        } else {
            for (partition, committed) in admin.list_group_offsets(group_id).await? {
                partitions.entry(partition).or_default().committed = Some(committed);
            }
        }
        for (member_index, member) in group.members.iter().enumerate() {
            for partition in &member.assignment {
                partitions.entry(partition.clone()).or_default().member_indexes.push(member_index);
            }
        }
        if group.state == "Dead" && partitions.is_empty() {
            return Err(Error::NotFound(format!("there is no group {group_id}: `leat group list` shows all groups")));
        }
        let (leaders, mut online) = (leaders(admin, partitions.keys()).await?, Vec::new());
        for (partition, progress) in &mut partitions {
            progress.exists = leaders.contains_key(partition);
            match leaders.get(partition) {
                Some(Some(_)) => online.push(partition.clone()),
                Some(None) => report!("Warning: {partition} has no leader, so its end offset is unknown."),
                None => {}
            }
        }
        for (partition, end) in consumer.end_offsets(&online).await? {
            partitions.entry(partition).or_default().end_offset = Some(end);
        }
        Ok(Self { group, partitions })
    }
}

/// Whether the group is a share group (KIP-932), whose members read the same partitions
/// concurrently.
pub(super) fn is_share_group(group: &GroupDescription) -> bool {
    &*group.protocol_type == "share"
}

async fn describe(admin: &Admin, name: &str) -> Result<GroupDescription> {
    let described = admin.describe_groups(&[name]).await.pop();
    Ok(described.ok_or_else(|| Error::Failed(format!("the broker returned no description of group {name}")))??)
}

/// The leader of each existing partition of these partitions' topics.
async fn leaders(
    admin: &Admin,
    partitions: impl Iterator<Item = &TopicPartition>,
) -> Result<BTreeMap<TopicPartition, Option<i32>>> {
    let mut names: Vec<&str> = partitions.map(|partition| &*partition.topic).collect();
    names.dedup();
    let mut leaders = BTreeMap::new();
    if names.is_empty() {
        return Ok(leaders);
    }
    for described in admin.describe_topics(&names).await? {
        match described {
            Ok(topic) => leaders.extend(
                topic.partitions.iter().map(|it| (TopicPartition::new(topic.name.clone(), it.partition), it.leader)),
            ),
            Err(error) if is_unknown_topic(&error) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(leaders)
}

fn is_unknown_topic(error: &ClientError) -> bool {
    matches!(error, ClientError::UnknownTopic(_)) || error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
}
