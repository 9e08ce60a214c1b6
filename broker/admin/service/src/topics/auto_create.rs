//! Creates topics on first use. This is not charged to a quota.

use std::collections::BTreeSet;

use leat_authorizer::operation::Create;
use leat_authorizer::{Authorized, Authorizer, Caller, Cluster, TopicName, is_reserved_for_view};
use leat_config::Config;
use leat_metadata::Image;
use leat_metadata::topics::{NewTopic, TopicPlanner, name, record};
use leat_node::coordinators;
use leat_node::peers::LiveNodes;
use leat_protocol::Uuid;

use crate::audit::Changes;
use crate::plan::Plan;
use crate::service::errors;
use crate::{Admin, Result};

/// Maximum number of topics that one request auto-creates. The rest are reported as unknown.
const AUTO_CREATE_TOPICS_MAX: usize = 1_000;

type Entry<'a> = Authorized<Create, TopicName<'a>>;

impl<'a> Admin<'a> {
    /// Creates the missing topics among `names` that the caller is authorized to create, with
    /// default settings, if `auto.create.topics.enable` is set. Errors are not returned: look the
    /// topics up in the metadata image afterwards.
    pub async fn auto_create_topics(self, caller: &'a Caller, names: &'a [&'a str]) {
        let config = self.server.config();
        let entries = self.with_authorizer(caller, |authorizer| authorize(authorizer, &config, names));
        let build_plan = |image: &_| plan(image, &self.server.peers.writable(), &config, &entries, &mut Uuid::new_v4);
        // Skip the commit if there is nothing to create: clients poll for topics that cannot be
        // created, and must not wait behind other metadata changes.
        if !build_plan(&self.server.image()).records.is_empty() {
            let mut changes = Changes::default();
            let results = self.commit(&mut changes, build_plan).await;
            self.audit(caller, "AutoCreateTopics", entries.iter().map(|topic| topic.0), errors(&results), changes);
        }
    }

    /// Creates `__consumer_offsets` or `__transaction_state`, unless it exists.
    pub async fn create_coordinator_topic(self, caller: &'a Caller, name: &'a str) -> Result<()> {
        let topic: Entry<'_> = self.with_authorizer(caller, |authorizer| authorizer.authorize(TopicName(name)))?;
        let config = self.server.config();
        let build_plan = |image: &Image| {
            let writable_brokers = self.server.peers.writable();
            let record = coordinators::create_topic(topic.0, image, &writable_brokers, &config, Uuid::new_v4);
            let record = record.filter(|_| image.topic(topic.0).is_none()).transpose()?;
            Ok(((), record.into_iter().map(Into::into).collect()))
        };
        // Clients poll for a topic that cannot be created, and get the reason without a wait.
        build_plan(&self.server.image())?;
        self.commit_one(&mut Changes::default(), build_plan).await
    }
}

/// The distinct valid names that the caller is authorized to create.
pub(crate) fn authorize<'a>(authorizer: &Authorizer<'_>, config: &Config, names: &[&'a str]) -> Vec<Entry<'a>> {
    if !config.auto_create_topics_enable {
        return Vec::new();
    }
    let cluster = authorizer.try_authorize::<Create, _>(Cluster);
    let names: BTreeSet<&str> = names.iter().copied().collect();
    let valid = names.into_iter().filter(|name| name::check(name).is_ok() && *name != name::METADATA_TOPIC_NAME);
    let authorize = |topic| match &cluster {
        Some(cluster) => Some(cluster.for_topic(topic)),
        None => authorizer.try_authorize(topic),
    };
    valid.map(TopicName).filter_map(authorize).collect()
}

pub(crate) fn plan(
    image: &Image,
    writable_brokers: &LiveNodes,
    config: &Config,
    entries: &[Entry<'_>],
    new_topic_id: &mut dyn FnMut() -> Uuid,
) -> Plan<()> {
    // The planner is created lazily: it counts every broker's replicas, which is only worthwhile if
    // a topic is missing.
    let mut planner = None;
    let is_missing = |name: &&str| image.topic(name).is_none() && !is_reserved_for_view(config, image, name);
    let missing = entries.iter().map(|topic| topic.0).filter(is_missing);
    Plan::from_changes(missing.take(AUTO_CREATE_TOPICS_MAX).map(|name| {
        if let Some(record) = coordinators::create_topic(name, image, writable_brokers, config, &mut *new_topic_id) {
            return Ok(((), vec![record?.into()]));
        }
        let planner = planner
            .get_or_insert_with(|| TopicPlanner::new(image, config, |node| writable_brokers.contains_key(&node), &[]));
        let created = planner.create(&NewTopic::with_defaults(name))?;
        Ok(((), vec![record(name, new_topic_id(), created).into()]))
    }))
}
