//! Creating, deleting, listing and describing topics, and adding partitions.

use leat_protocol::messages::describe_topic_partitions::TopicRequest;
use leat_protocol::messages::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreatePartitionsAssignment,
    CreatePartitionsRequest, CreatePartitionsTopic, CreateTopicsRequest, DeleteTopicState, DeleteTopicsRequest,
    DescribeTopicPartitionsRequest, MetadataRequest, MetadataRequestTopic,
};
use leat_protocol::{ErrorCode, Str, Uuid};

use super::{Admin, Attempts, Target, check_controller, check_item, missing, no_objects};
use crate::Error;
use crate::baseline::abandoned_retry;

/// A topic to create.
///
/// ```
/// use leat_client::NewTopic;
///
/// let topic = NewTopic::new("flights").partitions(4).config("retention.ms", "-1");
/// ```
#[derive(Debug, Clone, PartialEq)]
pub struct NewTopic {
    pub name: Str,
    /// The partition count; -1 uses the broker's `num.partitions`.
    pub partitions: i32,
    /// The replication factor; -1 uses the broker's `default.replication.factor`.
    pub replication_factor: i16,
    /// The replicas of each partition, leader first. If not empty, `partitions` and
    /// `replication_factor` are ignored.
    pub assignment: Vec<Vec<i32>>,
    pub configs: Vec<(Str, Option<Str>)>,
}

impl NewTopic {
    /// Describes a topic with the broker's default partition count and replication factor.
    pub fn new(name: impl Into<Str>) -> Self {
        Self { name: name.into(), partitions: -1, replication_factor: -1, assignment: Vec::new(), configs: Vec::new() }
    }

    #[must_use]
    pub fn partitions(mut self, count: i32) -> Self {
        self.partitions = count;
        self
    }

    #[must_use]
    pub fn replication_factor(mut self, factor: i16) -> Self {
        self.replication_factor = factor;
        self
    }

    /// Assigns the next partition to these brokers, leader first.
    #[must_use]
    pub fn replicas(mut self, brokers: &[i32]) -> Self {
        self.assignment.push(brokers.to_vec());
        self
    }

    #[must_use]
    pub fn config(mut self, name: impl Into<Str>, value: impl Into<Str>) -> Self {
        self.configs.push((name.into(), Some(value.into())));
        self
    }

    fn to_wire(&self) -> CreatableTopic {
        let has_assignment = !self.assignment.is_empty();
        let assignment = self.assignment.iter().zip(0..);
        CreatableTopic {
            name: self.name.clone(),
            num_partitions: if has_assignment { -1 } else { self.partitions },
            replication_factor: if has_assignment { -1 } else { self.replication_factor },
            assignments: assignment
                .map(|(brokers, partition_index)| CreatableReplicaAssignment {
                    partition_index,
                    broker_ids: brokers.clone(),
                })
                .collect(),
            configs: self
                .configs
                .iter()
                .map(|(name, value)| CreatableTopicConfig { name: name.clone(), value: value.clone() })
                .collect(),
        }
    }
}

/// A created topic. The counts are -1 if the broker is too old to report them.
#[derive(Debug, Clone, PartialEq)]
pub struct CreatedTopic {
    pub name: Str,
    pub id: Uuid,
    pub partitions: i32,
    pub replication_factor: i16,
}

/// A request to add partitions to a topic.
#[derive(Debug, Clone, PartialEq)]
pub struct NewPartitions {
    pub topic: Str,
    /// The total partition count afterwards.
    pub total: i32,
    /// The replicas of each new partition, leader first. If empty, the broker assigns them.
    pub assignment: Vec<Vec<i32>>,
}

impl NewPartitions {
    pub fn increase_to(topic: impl Into<Str>, total: i32) -> Self {
        Self { topic: topic.into(), total, assignment: Vec::new() }
    }
}

/// A topic's name and id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicListing {
    pub name: Str,
    pub id: Uuid,
    pub internal: bool,
}

/// A topic and the placement of its partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicDescription {
    pub name: Str,
    pub id: Uuid,
    pub internal: bool,
    /// The partitions, sorted by index.
    pub partitions: Vec<PartitionDescription>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionDescription {
    pub partition: i32,
    pub leader: Option<i32>,
    pub leader_epoch: i32,
    pub replicas: Vec<i32>,
    pub in_sync: Vec<i32>,
    pub offline: Vec<i32>,
}

impl Admin {
    /// Creates topics. With `validate_only`, the request is validated but not applied.
    ///
    /// # Errors
    /// No broker responded within `default.api.timeout.ms`. Each topic has its own result.
    pub async fn create_topics(
        &self,
        topics: &[NewTopic],
        validate_only: bool,
    ) -> Result<Vec<Result<CreatedTopic, Error>>, Error> {
        let request = CreateTopicsRequest {
            topics: topics.iter().map(NewTopic::to_wire).collect(),
            timeout_ms: self.timeout_ms(),
            validate_only,
        };
        let check = |response: &leat_protocol::messages::CreateTopicsResponse| {
            check_controller(response.topics.iter().map(|t| t.error_code))
        };
        let attempts = Attempts::default();
        let response = self.call_counted(&attempts, Target::Controller, &request, check).await?;
        let to_result = |topic: &NewTopic| {
            let Some(result) = response.topics.iter().find(|result| result.name == topic.name) else {
                return missing("CreateTopics", &topic.name);
            };
            let created =
                check_item(result.error_code, &result.error_message, || format!("create topic {}", topic.name));
            if validate_only { created } else { attempts.annotate(ErrorCode::TOPIC_ALREADY_EXISTS, created) }?;
            Ok(CreatedTopic {
                name: topic.name.clone(),
                id: result.topic_id,
                partitions: result.num_partitions,
                replication_factor: result.replication_factor,
            })
        };
        Ok(topics.iter().map(to_result).collect())
    }

    /// Creates one topic.
    ///
    /// ```no_run
    /// # use leat_client::*;
    /// # async fn guide(admin: Admin) -> Result<(), Error> {
    /// admin.create_topic(NewTopic::new("users").partitions(6).config("cleanup.policy", "compact")).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The request was rejected, or no broker responded within `default.api.timeout.ms`.
    pub async fn create_topic(&self, topic: NewTopic) -> Result<CreatedTopic, Error> {
        self.create_topics(&[topic], false).await?.pop().unwrap_or_else(|| missing("CreateTopics", "the topic"))
    }

    /// Deletes topics with all their records. A retry identifies the topics by the ids that they had
    /// at the start of the call, so it does not delete one that was recreated meanwhile. A topic
    /// that is too new to be listed is not retried. Brokers before Kafka 2.8 have no topic ids, so
    /// there a retry uses names.
    ///
    /// # Errors
    /// No broker responded within `default.api.timeout.ms`. Each topic has its own result.
    pub async fn delete_topics(&self, names: &[&str]) -> Result<Vec<Result<(), Error>>, Error> {
        let state = |name: &&str| DeleteTopicState { name: Some(Str::from(*name)), topic_id: Uuid::nil() };
        let supports_topic_ids = self.version::<DeleteTopicsRequest>(Target::Controller).await? >= 6;
        let request = DeleteTopicsRequest {
            topics: if supports_topic_ids { names.iter().map(state).collect() } else { Vec::new() },
            topic_names: if supports_topic_ids {
                Vec::new()
            } else {
                names.iter().map(|name| Str::from(*name)).collect()
            },
            timeout_ms: self.timeout_ms(),
        };
        // The first attempt uses names, because the listing may be stale. Metadata is not requested
        // by name, because that would start the pipeline of a view.
        let listed = if supports_topic_ids { self.list_topics().await? } else { Vec::new() };
        let id_of = |name: &str| {
            let index = listed.binary_search_by(|topic| (*topic.name).cmp(name)).ok()?;
            Some(listed[index].id).filter(|id| !id.is_nil())
        };
        let ids = names.iter().filter_map(|name| id_of(name));
        let topics = ids.map(|topic_id| DeleteTopicState { name: None, topic_id }).collect();
        let retry_request = DeleteTopicsRequest { topics, ..request.clone() };
        let check = |response: &leat_protocol::messages::DeleteTopicsResponse| {
            check_controller(response.responses.iter().map(|t| t.error_code))
        };
        let attempts = Attempts::default();
        let response = self
            .call_with_retry_request(&attempts, Target::Controller, [&request, &retry_request], no_objects, check)
            .await?;
        let is_skipped = |name: &&str| supports_topic_ids && attempts.count() > 1 && id_of(name).is_none();
        let remaining = if names.iter().any(is_skipped) { self.list_topics().await? } else { Vec::new() };
        let to_result = |name: &&str| {
            let (id, context) = (id_of(name), format!("delete topic {name}"));
            if is_skipped(name) {
                let code = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
                return match remaining.iter().any(|topic| *topic.name == **name) {
                    true => Err(abandoned_retry(&context, "the topic")),
                    false => attempts.annotate(code, check_item(code, &None, || context)),
                };
            }
            let result = response
                .responses
                .iter()
                .find(|result| result.name.as_deref() == Some(*name) || Some(result.topic_id) == id);
            let Some(result) = result else { return missing("DeleteTopics", name) };
            let code = match result.error_code {
                ErrorCode::UNKNOWN_TOPIC_ID => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                code => code,
            };
            let deleted = check_item(code, &result.error_message, || context);
            attempts.annotate(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, deleted)
        };
        Ok(names.iter().map(to_result).collect())
    }

    /// Adds partitions to topics. With `validate_only`, the request is validated but not applied.
    ///
    /// # Errors
    /// No broker responded within `default.api.timeout.ms`. Each topic has its own result.
    pub async fn create_partitions(
        &self,
        topics: &[NewPartitions],
        validate_only: bool,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let to_wire = |topic: &NewPartitions| {
            let assignments =
                topic.assignment.iter().map(|brokers| CreatePartitionsAssignment { broker_ids: brokers.clone() });
            CreatePartitionsTopic {
                name: topic.topic.clone(),
                count: topic.total,
                assignments: (!topic.assignment.is_empty()).then(|| assignments.collect()),
            }
        };
        let request = CreatePartitionsRequest {
            topics: topics.iter().map(to_wire).collect(),
            timeout_ms: self.timeout_ms(),
            validate_only,
        };
        let check = |response: &leat_protocol::messages::CreatePartitionsResponse| {
            check_controller(response.results.iter().map(|t| t.error_code))
        };
        let attempts = Attempts::default();
        let names: Vec<&str> = topics.iter().map(|it| &*it.topic).collect();
        let affected = || self.listed_topics(&names);
        let response = self.call_guarded(&attempts, Target::Controller, &request, affected, check).await?;
        let to_result = |topic: &NewPartitions| {
            let Some(result) = response.results.iter().find(|result| result.name == topic.topic) else {
                return missing("CreatePartitions", &topic.topic);
            };
            let context = || format!("add partitions to topic {}", topic.topic);
            let added = check_item(result.error_code, &result.error_message, context);
            if validate_only { added } else { attempts.annotate(ErrorCode::INVALID_PARTITIONS, added) }
        };
        Ok(topics.iter().map(to_result).collect())
    }

    /// Lists all topics, sorted by name.
    ///
    /// # Errors
    /// No broker responded within `default.api.timeout.ms`.
    pub async fn list_topics(&self) -> Result<Vec<TopicListing>, Error> {
        let request = MetadataRequest { topics: None, allow_auto_topic_creation: false, ..Default::default() };
        let response = self.call(Target::Any, &request, |_| Ok(())).await?;
        let listing = |topic: leat_protocol::messages::MetadataResponseTopic| {
            Some(TopicListing { name: topic.name?, id: topic.topic_id, internal: topic.is_internal })
        };
        let mut topics: Vec<_> = response.topics.into_iter().filter_map(listing).collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(topics)
    }

    /// Returns the partitions, leaders and replicas of these topics.
    ///
    /// # Errors
    /// No broker responded within `default.api.timeout.ms`. Each topic has its own result.
    pub async fn describe_topics(&self, names: &[&str]) -> Result<Vec<Result<TopicDescription, Error>>, Error> {
        match self.describe_paged(names).await {
            // Brokers before 3.7 don't have DescribeTopicPartitions.
            Err(Error::Unsupported(_)) => self.describe_by_metadata(names).await,
            result => result,
        }
    }

    /// Describes topics with the paginated DescribeTopicPartitions API (KIP-966).
    async fn describe_paged(&self, names: &[&str]) -> Result<Vec<Result<TopicDescription, Error>>, Error> {
        let mut described: Vec<(Str, Result<TopicDescription, Error>)> = Vec::new();
        let mut cursor = None;
        loop {
            let topics = names.iter().map(|name| TopicRequest { name: Str::from(*name) }).collect();
            let request = DescribeTopicPartitionsRequest { topics, cursor, ..Default::default() };
            let response = self.call(Target::Any, &request, |_| Ok(())).await?;
            for topic in response.topics {
                let Some(name) = topic.name else { continue };
                if topic.error_code.is_err() {
                    described.push((name.clone(), Err(topic_error(topic.error_code, &name))));
                    continue;
                }
                let descriptions = topic.partitions.into_iter().map(|partition| PartitionDescription {
                    partition: partition.partition_index,
                    leader: (partition.leader_id >= 0).then_some(partition.leader_id),
                    leader_epoch: partition.leader_epoch,
                    replicas: partition.replica_nodes,
                    in_sync: partition.isr_nodes,
                    offline: partition.offline_replicas,
                });
                // A page may end within a topic, which the next page continues.
                if let Some((_, Ok(existing))) = described.iter_mut().find(|(existing, _)| *existing == name) {
                    existing.partitions.extend(descriptions);
                } else {
                    let (id, internal, partitions) = (topic.topic_id, topic.is_internal, descriptions.collect());
                    described.push((name.clone(), Ok(TopicDescription { name, id, internal, partitions })));
                }
            }
            match response.next_cursor {
                Some(next) => cursor = Some(next),
                None => return Ok(in_request_order(names, described)),
            }
        }
    }

    async fn describe_by_metadata(&self, names: &[&str]) -> Result<Vec<Result<TopicDescription, Error>>, Error> {
        let topics =
            names.iter().map(|name| MetadataRequestTopic { name: Some(Str::from(*name)), ..Default::default() });
        let request =
            MetadataRequest { topics: Some(topics.collect()), allow_auto_topic_creation: false, ..Default::default() };
        let response = self.call(Target::Any, &request, |_| Ok(())).await?;
        let described = response.topics.into_iter().filter_map(|topic| {
            let name = topic.name?;
            if topic.error_code.is_err() {
                return Some((name.clone(), Err(topic_error(topic.error_code, &name))));
            }
            let descriptions = topic.partitions.into_iter().map(|partition| PartitionDescription {
                partition: partition.partition_index,
                leader: (partition.leader_id >= 0).then_some(partition.leader_id),
                leader_epoch: partition.leader_epoch,
                replicas: partition.replica_nodes,
                in_sync: partition.isr_nodes,
                offline: partition.offline_replicas,
            });
            let (id, internal, partitions) = (topic.topic_id, topic.is_internal, descriptions.collect());
            Some((name.clone(), Ok(TopicDescription { name, id, internal, partitions })))
        });
        Ok(in_request_order(names, described.collect()))
    }
}

fn topic_error(code: ErrorCode, name: &Str) -> Error {
    if code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
        Error::UnknownTopic(name.to_string())
    } else {
        Error::broker(code, None, format!("topic {name}"))
    }
}

fn in_request_order(
    names: &[&str],
    described: Vec<(Str, Result<TopicDescription, Error>)>,
) -> Vec<Result<TopicDescription, Error>> {
    let to_result = |name: &&str| {
        let index = described.iter().position(|(existing, _)| *existing == **name);
        let mut result = index.map_or_else(|| missing("the description", name), |index| described[index].1.clone());
        if let Ok(topic) = &mut result {
            topic.partitions.sort_by_key(|partition| partition.partition);
        }
        result
    };
    names.iter().map(to_result).collect()
}
