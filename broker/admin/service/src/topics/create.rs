//! Creates topics.

use std::sync::Arc;
use std::time::Duration;

use leat_authorizer::operation::Create;
use leat_authorizer::{Authorized, Authorizer, Caller, Cluster};
use leat_config::{Config, Overrides};
use leat_metadata::Image;
use leat_metadata::acl::{Operation, Resource};
use leat_metadata::topics::{NewTopic, TopicPlanner, record};
use leat_node::cluster::LEADER_WAIT_TIMEOUT;
use leat_node::peers::LiveNodes;
use leat_protocol::{ErrorCode, Uuid};

use super::duplicate_name_error;
use crate::audit::Changes;
use crate::configs::{ConfigValue, describe};
use crate::duplicates::distinct;
use crate::plan::Plan;
use crate::service::errors;
use crate::{Admin, Error, MutationOptions, MutationResults, Result};

/// A topic that was created or, with `validate_only`, would have been.
#[derive(Debug)]
pub struct CreatedTopic {
    pub id: Uuid,
    /// `None` if the caller does not have DescribeConfigs on the topic.
    pub settings: Option<TopicSettings>,
}

/// The settings of a new topic, with defaults resolved.
#[derive(Debug)]
pub struct TopicSettings {
    pub partitions: i32,
    pub replication_factor: i16,
    overrides: Overrides,
    defaults: Arc<Config>,
}

impl TopicSettings {
    /// The value of every topic configuration key.
    pub fn configs(&self) -> Vec<ConfigValue> {
        describe::topic_values(&self.defaults, &self.overrides)
    }
}

pub(crate) type Entry<'a> = Result<Authorized<Create, &'a NewTopic<'a>>>;

impl<'a> Admin<'a> {
    /// Creates topics and waits briefly for their leaders. Needs Create on the cluster or the
    /// topic.
    pub async fn create_topics(
        self,
        caller: &'a Caller,
        topics: &'a [NewTopic<'a>],
        options: MutationOptions,
    ) -> MutationResults<(&'a str, Result<CreatedTopic>)> {
        self.create_and_wait(caller, topics, options, LEADER_WAIT_TIMEOUT).await
    }

    async fn create_and_wait(
        self,
        caller: &'a Caller,
        topics: &'a [NewTopic<'a>],
        options: MutationOptions,
        leader_timeout: Duration,
    ) -> MutationResults<(&'a str, Result<CreatedTopic>)> {
        let (names, mut entries) = self.with_authorizer(caller, |authorizer| authorize(authorizer, topics));
        let config = self.server.config();
        let throttle_time =
            self.charge_mutations(caller, options, &mut entries, |_, topic| partition_count(&config, topic));
        let validate_only = options.validate_only;
        let build_plan = |image: &_| plan(image, &self.server.peers.writable(), &config, &entries, &mut Uuid::new_v4);
        let mut changes = Changes::default();
        let mut results = self.commit(&mut changes, |image| build_plan(image).validate_only(validate_only)).await;
        for (name, result) in names.iter().zip(&mut results) {
            let Ok(created) = result else { continue };
            self.server.wait_for_leaders(name, leader_timeout).await;
            if !self.with_authorizer(caller, |authorizer| {
                authorizer.permits(Operation::DescribeConfigs, Resource::Topic, name)
            }) {
                created.settings = None;
            }
        }
        self.audit(caller, "CreateTopics", topics.iter().map(|topic| topic.name), errors(&results), changes);
        MutationResults { results: names.into_iter().zip(results).collect(), throttle_time }
    }

    /// Creates one topic, waits up to `leader_timeout` for its leaders, and returns its id. The
    /// mutation quota is charged, but not enforced.
    pub async fn create_topic(
        self,
        caller: &'a Caller,
        topic: &'a NewTopic<'a>,
        leader_timeout: Duration,
    ) -> Result<Uuid> {
        let mut created = self
            .create_and_wait(caller, std::slice::from_ref(topic), MutationOptions::PERMISSIVE, leader_timeout)
            .await;
        let id = created.results.remove(0).1?.id;
        match self.server.image().topic_by_id(id) {
            Some(_) => Ok(id),
            None => Err(Error::rejected(ErrorCode::UNKNOWN_TOPIC_ID, "it was deleted concurrently")),
        }
    }
}

/// The distinct topics of a request: their names, and for each its authorization or error.
pub(crate) fn authorize<'a>(authorizer: &Authorizer<'_>, topics: &'a [NewTopic<'a>]) -> (Vec<&'a str>, Vec<Entry<'a>>) {
    let cluster = authorizer.try_authorize::<Create, _>(Cluster);
    let entry = |(topic, is_duplicate): (&'a NewTopic<'a>, bool)| {
        let authorized = match &cluster {
            Some(cluster) => Ok(cluster.for_topic(topic)),
            None => authorizer.authorize(topic),
        };
        (topic.name, if is_duplicate { Err(duplicate_name_error()) } else { authorized.map_err(Error::from) })
    };
    distinct(topics, |topic| topic.name).into_iter().map(entry).unzip()
}

fn partition_count(config: &Config, topic: &NewTopic<'_>) -> i32 {
    match topic.partitions {
        -1 if topic.assignments.is_empty() => config.num_partitions,
        -1 => i32::try_from(topic.assignments.len()).unwrap_or(i32::MAX),
        count => count,
    }
}

/// Plans the creation of each authorized topic. The caller supplies `new_topic_id`, so that this
/// function stays pure.
pub(crate) fn plan(
    image: &Image,
    writable_brokers: &LiveNodes,
    config: &Arc<Config>,
    entries: &[Entry<'_>],
    new_topic_id: &mut dyn FnMut() -> Uuid,
) -> Plan<CreatedTopic> {
    let topics: Vec<NewTopic<'_>> = entries.iter().flatten().map(|topic| NewTopic::clone(topic)).collect();
    let mut planner = TopicPlanner::new(image, config, |node| writable_brokers.contains_key(&node), &topics);
    Plan::for_entries(entries, |topic| {
        let (created, id) = (planner.create(topic)?, new_topic_id());
        let replicas = created.partitions.first().map_or(0, |first| first.nodes.len());
        let settings = TopicSettings {
            partitions: i32::try_from(created.partitions.len()).unwrap_or(i32::MAX),
            replication_factor: i16::try_from(replicas).unwrap_or(i16::MAX),
            overrides: created.configs.clone(),
            defaults: config.clone(),
        };
        Ok((CreatedTopic { id, settings: Some(settings) }, vec![record(topic.name, id, created).into()]))
    })
}
