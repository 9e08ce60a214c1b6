//! Describing and removing group members.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use leat_protocol::consumer_protocol::{self, ConsumerProtocolAssignment, ConsumerProtocolTopicPartitions};
use leat_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupMember, ConsumerGroupTopicPartitions, DescribeGroupsRequest,
    DescribedConsumerGroup, DescribedGroup, DescribedGroupMember, DescribedShareGroup, LeaveGroupRequest,
    MemberIdentity, ShareGroupDescribeRequest, ShareGroupMember, ShareGroupTopicPartitions,
};
use leat_protocol::{ErrorCode, Str};

use super::{Admin, Node, missing};
use crate::net::Connection;
use crate::{Error, TopicPartition};

/// A group and its members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupDescription {
    pub group: Str,
    /// `Stable`, `Empty`, or `Dead` if the group does not exist. During a rebalance,
    /// `PreparingRebalance` or `CompletingRebalance`; with the consumer protocol (KIP-848),
    /// `Assigning` or `Reconciling`.
    pub state: Str,
    /// `consumer`, `share`, ...; empty if only offsets were committed.
    pub protocol_type: Str,
    /// The assignor that the members agreed on.
    pub assignor: Str,
    pub coordinator: Node,
    /// The members, sorted by id.
    pub members: Vec<GroupMember>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMember {
    pub id: Str,
    /// The `group.instance.id` of a static member.
    pub instance: Option<Str>,
    pub client_id: Str,
    pub host: Str,
    /// Empty while the group rebalances, and for members that are not consumers.
    pub assignment: Vec<TopicPartition>,
}

/// Identifies a member of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MemberName {
    /// A member, by its [id](GroupMember::id).
    Id(Str),
    /// A static member, by its `group.instance.id`.
    Instance(Str),
}

impl Admin {
    /// Describes groups and their members, in input order. A group that does not exist has the
    /// state `Dead`.
    ///
    /// # Errors
    /// Each group has its own result.
    pub async fn describe_groups(&self, groups: &[&str]) -> Vec<Result<GroupDescription, Error>> {
        join_all(groups.iter().map(|group| self.describe_group(group))).await
    }

    pub(super) async fn describe_group(&self, group: &str) -> Result<GroupDescription, Error> {
        let coordinator = self.coordinator(group);
        let (api_timeout, timeout) = self.timeouts();
        let attempt = |connection: Arc<Connection>| {
            let coordinator = &coordinator;
            async move {
                let mut description = GroupDescription {
                    group: group.into(),
                    state: Str::from_static("Dead"),
                    protocol_type: Str::default(),
                    assignor: Str::default(),
                    coordinator: coordinator.node().await?,
                    members: Vec::new(),
                };
                if let Some(described) = describe_classic_group(&connection, timeout, group).await? {
                    description.state = described.group_state;
                    description.protocol_type = described.protocol_type;
                    description.assignor = described.protocol_data;
                    description.members = described.members.into_iter().map(classic_member).collect();
                } else if let Some(described) = describe_consumer_group(&connection, timeout, group).await? {
                    description.state = described.group_state;
                    description.protocol_type = Str::from_static("consumer");
                    description.assignor = described.assignor_name;
                    description.members = described.members.into_iter().map(consumer_member).collect();
                } else if let Some(described) = describe_share_group(&connection, timeout, group).await? {
                    description.state = described.group_state;
                    description.protocol_type = Str::from_static("share");
                    description.assignor = described.assignor_name;
                    description.members = described.members.into_iter().map(share_member).collect();
                }
                description.members.sort_by(|a, b| a.id.cmp(&b.id));
                Ok(description)
            }
        };
        coordinator.call("the description", api_timeout, attempt).await
    }

    /// Removes members from a group, so that other members take over their partitions immediately.
    /// A removed consumer that is still running rejoins. `reason` is written to the broker's log.
    /// Results are in input order.
    ///
    /// ```no_run
    /// # use leat_client::{Admin, Error, MemberName};
    /// # async fn guide(admin: Admin) -> Result<(), Error> {
    /// let members = admin.describe_groups(&["report"]).await.remove(0)?.members;
    /// let all: Vec<_> = members.into_iter().map(|member| MemberName::Id(member.id)).collect();
    /// for removed in admin.remove_group_members("report", &all, "its machine is gone").await? {
    ///     removed?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The coordinator did not respond within `default.api.timeout.ms`. Each member has its own
    /// result: `UNKNOWN_MEMBER_ID` if it is not in the group.
    pub async fn remove_group_members(
        &self,
        group: &str,
        members: &[MemberName],
        reason: &str,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let identity = |member: &MemberName| {
            let (member_id, group_instance_id) = match member {
                MemberName::Id(id) => (id.clone(), None),
                MemberName::Instance(name) => (Str::default(), Some(name.clone())),
            };
            MemberIdentity { member_id, group_instance_id, reason: Some(reason.into()) }
        };
        let coordinator = self.coordinator(group);
        let request = LeaveGroupRequest {
            group_id: group.into(),
            members: members.iter().map(identity).collect(),
            ..Default::default()
        };
        let (api_timeout, timeout) = self.timeouts();
        let attempt = |connection: Arc<Connection>| {
            let request = &request;
            async move {
                let response = connection.call(request, timeout).await?;
                Error::check(response.error_code, None, || format!("members of group {group}"))?;
                Ok(response)
            }
        };
        let response = coordinator.call("the removal of members", api_timeout, attempt).await?;
        let to_result = |requested: &MemberIdentity| {
            let display_id = requested.group_instance_id.as_ref().unwrap_or(&requested.member_id);
            let member_response = response.members.iter().find(|member_response| match &requested.group_instance_id {
                Some(name) => member_response.group_instance_id.as_ref() == Some(name),
                None => member_response.member_id == requested.member_id,
            });
            let Some(member_response) = member_response else { return missing("LeaveGroup", display_id) };
            Error::check(member_response.error_code, None, || format!("member {display_id} of group {group}"))
        };
        Ok(request.members.iter().map(to_result).collect())
    }
}

/// Returns `None` if there is no such classic group.
async fn describe_classic_group(
    connection: &Connection,
    timeout: Duration,
    group: &str,
) -> Result<Option<DescribedGroup>, Error> {
    let request = DescribeGroupsRequest { groups: vec![group.into()], ..Default::default() };
    let mut response = connection.call(&request, timeout).await?;
    let Some(described) = response.groups.pop() else { return missing("DescribeGroups", group) };
    if described.error_code == ErrorCode::GROUP_ID_NOT_FOUND {
        return Ok(None);
    }
    Error::check(described.error_code, described.error_message.as_deref(), || format!("group {group}"))?;
    // Older brokers report a missing group as `Dead`, without an error.
    Ok(Some(described).filter(|described| described.group_state != "Dead"))
}

/// Returns `None` if there is no such consumer group (KIP-848), or the broker does not support that
/// protocol.
async fn describe_consumer_group(
    connection: &Connection,
    timeout: Duration,
    group: &str,
) -> Result<Option<DescribedConsumerGroup>, Error> {
    let request = ConsumerGroupDescribeRequest { group_ids: vec![group.into()], ..Default::default() };
    let mut response = match connection.call(&request, timeout).await {
        Err(Error::Unsupported(_)) => return Ok(None),
        result => result?,
    };
    let Some(described) = response.groups.pop() else { return missing("ConsumerGroupDescribe", group) };
    if described.error_code == ErrorCode::GROUP_ID_NOT_FOUND {
        return Ok(None);
    }
    Error::check(described.error_code, described.error_message.as_deref(), || format!("group {group}"))?;
    Ok(Some(described))
}

/// Returns `None` if there is no such share group (KIP-932), or the broker does not support share
/// groups.
async fn describe_share_group(
    connection: &Connection,
    timeout: Duration,
    group: &str,
) -> Result<Option<DescribedShareGroup>, Error> {
    let request = ShareGroupDescribeRequest { group_ids: vec![group.into()], ..Default::default() };
    let mut response = match connection.call(&request, timeout).await {
        Err(Error::Unsupported(_)) => return Ok(None),
        result => result?,
    };
    let Some(described) = response.groups.pop() else { return missing("ShareGroupDescribe", group) };
    if described.error_code == ErrorCode::GROUP_ID_NOT_FOUND {
        return Ok(None);
    }
    Error::check(described.error_code, described.error_message.as_deref(), || format!("group {group}"))?;
    Ok(Some(described))
}

fn classic_member(member: DescribedGroupMember) -> GroupMember {
    // An assignment that is not in the consumer protocol's format is reported as empty.
    let assignment = consumer_protocol::read::<ConsumerProtocolAssignment>(member.member_assignment);
    let topics = assignment.map(|assignment| assignment.assigned_partitions).unwrap_or_default();
    let partitions_of = |topic: ConsumerProtocolTopicPartitions| {
        topic.partitions.into_iter().map(move |partition| TopicPartition { topic: topic.topic.clone(), partition })
    };
    let mut assignment: Vec<_> = topics.into_iter().flat_map(partitions_of).collect();
    assignment.sort();
    GroupMember {
        id: member.member_id,
        instance: member.group_instance_id,
        client_id: member.client_id,
        host: member.client_host,
        assignment,
    }
}

fn consumer_member(member: ConsumerGroupMember) -> GroupMember {
    let partitions_of = |topic: ConsumerGroupTopicPartitions| {
        topic.partitions.into_iter().map(move |partition| TopicPartition { topic: topic.topic_name.clone(), partition })
    };
    let mut assignment: Vec<_> = member.assignment.topic_partitions.into_iter().flat_map(partitions_of).collect();
    assignment.sort();
    GroupMember {
        id: member.member_id,
        instance: member.instance_id,
        client_id: member.client_id,
        host: member.client_host,
        assignment,
    }
}

fn share_member(member: ShareGroupMember) -> GroupMember {
    let partitions_of = |topic: ShareGroupTopicPartitions| {
        topic.partitions.into_iter().map(move |partition| TopicPartition { topic: topic.topic_name.clone(), partition })
    };
    let mut assignment: Vec<_> = member.assignment.topic_partitions.into_iter().flat_map(partitions_of).collect();
    assignment.sort();
    GroupMember {
        id: member.member_id,
        instance: None,
        client_id: member.client_id,
        host: member.client_host,
        assignment,
    }
}
