//! Listing and deleting groups, and managing their committed offsets.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use leat_protocol::messages::{
    DeleteGroupsRequest, ListGroupsRequest, ListGroupsResponse, ListedGroup, OffsetDeleteRequest,
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use leat_protocol::{ErrorCode, Str};

use super::shares::start_offsets;
use super::topic_ids::named_topics;
use super::{Admin, Attempts, Target, by_topic, missing};
use crate::baseline::{Baseline, Objects, or_empty};
use crate::committed::{self, ConsumerGroupMetadata};
use crate::net::Connection;
use crate::{CommittedOffset, Error, TopicPartition};

/// A group, as its coordinator lists it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupListing {
    pub group: Str,
    /// `consumer`, `connect`, ...; empty if only offsets were committed.
    pub protocol_type: Str,
    /// `None` if the broker is too old to report it.
    pub state: Option<Str>,
    /// `classic`, `consumer`, ...; `None` if the broker is too old to report it.
    pub group_type: Option<Str>,
}

impl Admin {
    /// Lists the groups on all brokers, sorted by name.
    ///
    /// # Errors
    /// A broker did not respond within `default.api.timeout.ms`.
    pub async fn list_groups(&self) -> Result<Vec<GroupListing>, Error> {
        let brokers = self.describe_cluster().await?.brokers;
        let results = join_all(brokers.iter().map(|broker| self.list_groups_at(broker.id))).await;
        let mut groups = BTreeMap::new();
        for result in results {
            groups.extend(result?.into_iter().map(|group| (group.group.clone(), group)));
        }
        Ok(groups.into_values().collect())
    }

    async fn list_groups_at(&self, node: i32) -> Result<Vec<GroupListing>, Error> {
        let check = |response: &ListGroupsResponse| {
            Error::check(response.error_code, None, || format!("groups of broker {node}"))
        };
        let response = self.call(Target::Node(node), &ListGroupsRequest::default(), check).await?;
        let non_empty = |text: Str| (!text.is_empty()).then_some(text);
        let listing = |group: ListedGroup| GroupListing {
            group: group.group_id,
            protocol_type: group.protocol_type,
            state: non_empty(group.group_state),
            group_type: non_empty(group.group_type),
        };
        Ok(response.groups.into_iter().map(listing).collect())
    }

    /// Returns all offsets that a group has committed.
    ///
    /// ```no_run
    /// # use leat_client::*;
    /// # async fn guide(admin: Admin) -> Result<(), Error> {
    /// for (partition, committed) in admin.list_group_offsets("billing").await? {
    ///     println!("{partition}: {}", committed.offset);
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The offsets could not be fetched within `default.api.timeout.ms`.
    pub async fn list_group_offsets(&self, group: &str) -> Result<BTreeMap<TopicPartition, CommittedOffset>, Error> {
        let coordinator = self.coordinator(group);
        let (api_timeout, timeout) = self.timeouts();
        let attempt = |connection: Arc<Connection>| {
            let group = coordinator.group();
            async move {
                let results = committed::fetch(&connection, timeout, group, None, false).await?;
                committed::check_retryable(&results)?;
                Ok(results)
            }
        };
        let results = coordinator.call("the offsets", api_timeout, attempt).await?;
        let offsets = results.into_iter().map(|(partition, result)| Ok((partition, result?)));
        let offsets: Vec<_> = offsets.collect::<Result<_, Error>>()?;
        Ok(offsets.into_iter().filter_map(|(partition, offset)| Some((partition, offset?))).collect())
    }

    /// Sets the committed offsets of an empty group. Results are in input order, and are errors if
    /// the group has members. For a replay, use [`reset_group`](Self::reset_group).
    ///
    /// # Errors
    /// The coordinator did not respond within `default.api.timeout.ms`.
    pub async fn alter_group_offsets(
        &self,
        group: &str,
        offsets: &[(TopicPartition, CommittedOffset)],
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let coordinator = self.coordinator(group);
        let (api_timeout, timeout) = self.timeouts();
        let by_partition: HashMap<_, _> = offsets.iter().cloned().collect();
        let intended: &HashMap<_, _> = &offsets.iter().map(|(key, it)| (key.clone(), it.offset)).collect();
        let (partitions, baseline) = (&Vec::from_iter(intended.keys().cloned()), &Baseline::default());
        let attempt = |connection: Arc<Connection>| {
            let (group, by_partition) = (coordinator.group(), &by_partition);
            async move {
                let mut current =
                    current_offsets(&connection, timeout, group, Some(partitions.as_slice()), intended).await?;
                current.extend(topics_of(&connection, timeout, intended).await?);
                baseline.check("OffsetCommit", &current)?;
                let results = committed::commit(
                    &connection,
                    timeout,
                    group,
                    &ConsumerGroupMetadata::default(),
                    by_partition,
                    &HashMap::new(),
                )
                .await?;
                // If a topic does not exist, a retry does not help.
                let is_unknown_topic = |error: &Error| error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
                match committed::check_retryable(&results) {
                    Err(error) if !is_unknown_topic(&error) => Err(error),
                    _ => Ok(results),
                }
            }
        };
        let results = coordinator.call("the change of offsets", api_timeout, attempt).await?;
        let to_result =
            |partition| results.get(partition).cloned().unwrap_or_else(|| missing("OffsetCommit", partition));
        Ok(offsets.iter().map(|(partition, _)| to_result(partition)).collect())
    }

    /// Deletes empty groups and their offsets. Results are in input order. The deletions complete
    /// even if this future is dropped. A deletion is not retried if the group has committed other
    /// offsets meanwhile.
    ///
    /// # Errors
    /// Each group has its own result.
    pub async fn delete_groups(&self, groups: &[&str]) -> Vec<Result<(), Error>> {
        let (admin, names) = (self.clone(), groups.iter().map(|group| Str::from(*group)).collect::<Vec<_>>());
        let deletions = async move { join_all(names.iter().map(|group| admin.delete_group(group))).await };
        self.cluster.run_to_completion(deletions).await.unwrap_or_else(|error| vec![Err(error); groups.len()])
    }

    async fn delete_group(&self, group: &str) -> Result<(), Error> {
        let coordinator = self.coordinator(group);
        let request = DeleteGroupsRequest { groups_names: vec![group.into()] };
        let (api_timeout, timeout) = self.timeouts();
        let (attempts, baseline) = (Attempts::default(), Baseline::default());
        let attempt = |connection: Arc<Connection>| {
            let (request, attempts, baseline) = (&request, &attempts, &baseline);
            async move {
                let mut current = current_offsets(&connection, timeout, group, None, &HashMap::new()).await?;
                if current.is_empty() {
                    let offsets = start_offsets(&connection, timeout, group).await?;
                    current = offset_objects(offsets.into_iter(), &HashMap::new());
                }
                baseline.check("DeleteGroups", &current)?;
                let response = attempts.send(&connection, request, timeout).await?;
                let Some(result) = response.results.first() else { return missing("DeleteGroups", group) };
                Error::check(result.error_code, None, || format!("deletion of group {group}"))
            }
        };
        attempts.annotate(ErrorCode::GROUP_ID_NOT_FOUND, coordinator.call("the deletion", api_timeout, attempt).await)
    }

    /// Deletes a group's committed offsets for partitions of topics that no member subscribes to.
    /// Results are in input order. The deletion is not retried if one of the offsets has changed.
    ///
    /// # Errors
    /// The group does not exist, or its coordinator did not respond within
    /// `default.api.timeout.ms`.
    pub async fn delete_group_offsets(
        &self,
        group: &str,
        partitions: &[TopicPartition],
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let coordinator = self.coordinator(group);
        let entry = |partition_index| OffsetDeleteRequestPartition { partition_index };
        let topic = |(name, partitions): (_, Vec<i32>)| OffsetDeleteRequestTopic {
            name,
            partitions: partitions.into_iter().map(entry).collect(),
        };
        let request = OffsetDeleteRequest { group_id: group.into(), topics: by_topic(partitions).map(topic).collect() };
        let (api_timeout, timeout) = self.timeouts();
        let baseline = Baseline::default();
        let attempt = |connection: Arc<Connection>| {
            let (request, baseline) = (&request, &baseline);
            async move {
                let current = current_offsets(&connection, timeout, group, Some(partitions), &HashMap::new()).await?;
                baseline.check("OffsetDelete", &current)?;
                let response = connection.call(request, timeout).await?;
                Error::check(response.error_code, None, || format!("offsets of group {group}"))?;
                Ok(response)
            }
        };
        let response = coordinator.call("the deletion of offsets", api_timeout, attempt).await?;
        let to_result = |partition: &TopicPartition| {
            let topic_responses = response.topics.iter().filter(|topic| topic.name == partition.topic);
            let entry = topic_responses
                .flat_map(|topic| &topic.partitions)
                .find(|entry| entry.partition_index == partition.partition);
            let Some(entry) = entry else { return missing("OffsetDelete", partition) };
            Error::check(entry.error_code, None, || format!("offset of {partition} of group {group}"))
        };
        Ok(partitions.iter().map(to_result).collect())
    }
}

/// Groups have no ids, so their offsets identify them. Omits those that the change itself sets.
pub(super) fn offset_objects(
    offsets: impl Iterator<Item = (TopicPartition, i64)>,
    intended: &HashMap<TopicPartition, i64>,
) -> Objects {
    let others = offsets.filter(|(partition, offset)| intended.get(partition) != Some(offset));
    others.map(|(partition, offset)| format!("the group's offset {offset} in {partition}")).collect()
}

async fn current_offsets(
    connection: &Connection,
    timeout: Duration,
    group: &str,
    partitions: Option<&[TopicPartition]>,
    intended: &HashMap<TopicPartition, i64>,
) -> Result<Objects, Error> {
    let results = or_empty(committed::fetch(connection, timeout, &group.into(), partitions, false).await)?;
    Ok(offset_objects(results.into_iter().filter_map(|(key, result)| Some((key, result.ok()??.offset))), intended))
}

/// The topics in which offsets are to be set.
pub(super) async fn topics_of(
    connection: &Connection,
    timeout: Duration,
    intended: &HashMap<TopicPartition, i64>,
) -> Result<Objects, Error> {
    let names = intended.keys().map(|it| it.topic.clone()).collect();
    let topics = named_topics(connection, timeout, names).await?;
    Ok(topics.into_iter().filter_map(|(_, topic)| topic.ok()).collect())
}
