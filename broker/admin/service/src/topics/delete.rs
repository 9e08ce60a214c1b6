//! Deletes topics. If the caller is not authorized to describe a topic, no result reveals whether
//! it exists.

use std::collections::BTreeSet;

use leat_authorizer::operation::{Delete, Describe};
use leat_authorizer::{Authorized, Authorizer, Caller, Cluster, HasAclResource, TopicName};
use leat_config::Config;
use leat_metadata::acl::{Operation, Resource};
use leat_metadata::{AUDIT_TOPIC, ApiError, CONNECTOR_STATE_TOPIC, Image, Topic, topics};
use leat_protocol::{ErrorCode, Str, Uuid};

use super::duplicate_name_error;
use crate::audit::Changes;
use crate::duplicates::distinct;
use crate::plan::Plan;
use crate::service::errors;
use crate::{Admin, Error, MutationOptions, MutationResults, Result};

/// A reference to a topic. A request sets exactly one field; a result has both if they are known.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicRef {
    pub name: Option<Str>,
    pub id: Option<Uuid>,
}

/// A topic to delete. If it was requested by id, `name` is what that id resolved to.
#[derive(Debug)]
pub(crate) struct Deletion {
    name: Str,
    id: Option<Uuid>,
}

impl HasAclResource for Deletion {
    fn resource(&self) -> (Resource, &str) {
        (Resource::Topic, &self.name)
    }
}

impl Deletion {
    fn find<'a>(&self, image: &'a Image) -> Result<&'a Topic> {
        let topic = match self.id {
            Some(id) => image.topic_by_id(id).ok_or(ErrorCode::UNKNOWN_TOPIC_ID),
            None => image.topic(&self.name).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        };
        Ok(topic?)
    }
}

type Entry = Result<Authorized<Delete, Deletion>>;

impl Admin<'_> {
    /// Deletes topics. Needs Delete on the cluster or the topic.
    pub async fn delete_topics(
        self,
        caller: &Caller,
        topics: &[TopicRef],
        options: MutationOptions,
    ) -> MutationResults<(TopicRef, Result<()>)> {
        // Authorization looks the topics up.
        self.sync_image().await;
        let (config, image) = (self.server.config(), self.server.image());
        let (references, mut entries) =
            self.with_authorizer(caller, |authorizer| authorize(authorizer, &image, &config, topics));
        let throttle_time = self.charge_mutations(caller, options, &mut entries, partition_count);
        let mut changes = Changes::default();
        let results = self
            .commit(&mut changes, |image| plan(image, &config, &entries).validate_only(options.validate_only))
            .await;
        let name = |topic: &TopicRef| match &topic.name {
            Some(name) => name.to_string(),
            None => topic.id.unwrap_or_default().to_string(),
        };
        self.audit(caller, "DeleteTopics", topics.iter().map(name), errors(&results), changes);
        MutationResults { results: resolve(references, results), throttle_time }
    }
}

fn partition_count(image: &Image, topic: &Authorized<Delete, Deletion>) -> i32 {
    topic.find(image).map_or(0, |topic| topic.partition_count())
}

/// The distinct topics of a request: the references for their results, and for each its
/// authorization or error.
pub(crate) fn authorize(
    authorizer: &Authorizer<'_>,
    image: &Image,
    config: &Config,
    topics: &[TopicRef],
) -> (Vec<TopicRef>, Vec<Entry>) {
    let cluster = authorizer.try_authorize::<Delete, _>(Cluster);
    let entry = |(topic, is_duplicate): (&TopicRef, bool)| {
        let entry = match &cluster {
            Some(cluster) => {
                let enabled = topics::check_deletion_enabled(config).map_err(Error::from);
                enabled.and_then(|()| resolve_deletion(image, topic)).map(|deletion| cluster.for_topic(deletion))
            }
            None => resolve_deletion(image, topic).and_then(|deletion| authorize_one(authorizer, image, deletion)),
        };
        let mut reference = topic.clone();
        if is_duplicate {
            let error =
                if topic.name.is_some() { duplicate_name_error() } else { Error::invalid("Duplicate topic id.") };
            return (reference, Err(error));
        }
        if let Err(Error::Denied(denial)) = &entry
            && authorizer.permits(Operation::Describe, Resource::Topic, &denial.name)
        {
            reference.name = Some(Str::from(&*denial.name));
        }
        (reference, entry)
    };
    let mut entries = distinct(topics, |topic| topic).into_iter().map(entry).collect();
    reject_name_and_id_duplicates(image, &mut entries);
    entries.into_iter().unzip()
}

/// Rejects a topic that is requested both by name and by id. As in Kafka, the two entries have one
/// result, and the topic is not deleted.
fn reject_name_and_id_duplicates(image: &Image, entries: &mut Vec<(TopicRef, Entry)>) {
    let by_id = |topic: &TopicRef| topic.id.filter(|_| topic.name.is_none());
    let ids: BTreeSet<Uuid> = entries.iter().filter_map(|(topic, _)| by_id(topic)).collect();
    let mut aliased = BTreeSet::new();
    for (topic, entry) in entries.iter_mut().filter(|(topic, _)| topic.id.is_none()) {
        let id = entry.as_ref().ok().and_then(|deletion| deletion.find(image).ok()).map(|topic| topic.id);
        if let Some(id) = id.filter(|id| ids.contains(id)) {
            aliased.insert(id);
            topic.id = Some(id);
            *entry = Err(Error::invalid("The provided topic name maps to an ID that was already supplied."));
        }
    }
    entries.retain(|(topic, entry)| entry.is_err() || !by_id(topic).is_some_and(|id| aliased.contains(&id)));
}

/// Resolves an id to its name, which is what ACLs match.
fn resolve_deletion(image: &Image, topic: &TopicRef) -> Result<Deletion> {
    match (&topic.name, topic.id) {
        (None, None) => Err(Error::invalid("Neither topic name nor id were specified.")),
        (Some(_), Some(_)) => Err(Error::invalid("You may not specify both topic name and topic id.")),
        (Some(name), None) => Ok(Deletion { name: name.clone(), id: None }),
        (None, Some(id)) => {
            let topic = image.topic_by_id(id).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?;
            Ok(Deletion { name: topic.name.clone(), id: Some(id) })
        }
    }
}

fn authorize_one(authorizer: &Authorizer<'_>, image: &Image, deletion: Deletion) -> Entry {
    if deletion.id.is_none() {
        // As in Kafka, deleting by name also needs Describe, which an ACL can deny to a caller that
        // is authorized to delete.
        authorizer.authorize::<Describe, _>(TopicName(&deletion.name))?;
        deletion.find(image)?;
    }
    Ok(authorizer.authorize(deletion)?)
}

pub(crate) fn plan(image: &Image, config: &Config, entries: &[Entry]) -> Plan<TopicRef> {
    let plan = Plan::for_entries(entries, |deletion| {
        topics::check_deletion_enabled(config)?;
        let topic = deletion.find(image)?;
        if config.leat_audit_topic_enable && &*topic.name == AUDIT_TOPIC {
            let message = "The audit log cannot be deleted while leat.audit.topic.enable is set.";
            return Err(ApiError::new(ErrorCode::POLICY_VIOLATION, message).into());
        }
        if &*topic.name == CONNECTOR_STATE_TOPIC && image.live_connectors().next().is_some() {
            let message = "The topic has the positions of connectors; drop their tables first.";
            return Err(ApiError::new(ErrorCode::POLICY_VIOLATION, message).into());
        }
        let record = topics::delete(image, topic)?;
        Ok((TopicRef { name: Some(topic.name.clone()), id: Some(topic.id) }, vec![record.into()]))
    });
    // UNKNOWN_TOPIC_ID counts as success: the topic existed when the plan was built, and is gone as
    // requested. This same request may have deleted it, if the first response was lost between
    // brokers.
    plan.with_tolerated_error(ErrorCode::UNKNOWN_TOPIC_ID)
}

/// Pairs each result with its topic: the name and id of a deleted topic, otherwise the reference
/// from the request.
pub(crate) fn resolve(requested: Vec<TopicRef>, results: Vec<Result<TopicRef>>) -> Vec<(TopicRef, Result<()>)> {
    let pair = |(requested, result): (TopicRef, Result<TopicRef>)| match result {
        Ok(deleted) => (deleted, Ok(())),
        Err(error) => (requested, Err(error)),
    };
    requested.into_iter().zip(results).map(pair).collect()
}
