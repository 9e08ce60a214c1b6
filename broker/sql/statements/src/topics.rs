//! Creates and deletes the topics of SQL statements through the admin service.
//!
//! A statement is authorized and audited as a whole before it runs, with different checks than
//! Kafka's requests: a pipeline's intermediate topics and a savepoint's topic need no separate
//! ACLs. So these calls bypass ACLs, but are charged to the client and audited.

use std::time::Duration;

use leat_admin::topics::{NewTopic, Transaction};
use leat_admin::{Admin, Caller, Meter};
use leat_metadata::record::TopicRole;
use leat_metadata::{ErrorKind, Image, Topic};
use leat_planner::compile::Action;

use leat_node::server::Server;
use leat_protocol::Uuid;

use super::Failure;

/// How long to wait for the leaders of a new topic.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// Builds the request for a topic that holds state, which only its pipeline or savepoint trims.
pub(super) fn state_topic(name: &str, partitions: i32, replication_factor: i16) -> NewTopic<'_> {
    let configs = [("retention.ms", "-1"), ("cleanup.policy", "delete")];
    NewTopic { role: TopicRole::State, ..new_topic(name, partitions, replication_factor, &configs) }
}

/// Builds the request for a topic with these settings.
pub(super) fn new_topic<'a>(
    name: &'a str,
    partitions: i32,
    replication_factor: i16,
    configs: &[(&'a str, &'a str)],
) -> NewTopic<'a> {
    let configs = configs.iter().map(|&(key, value)| (key, Some(value))).collect();
    NewTopic { name, partitions, replication_factor, configs, ..NewTopic::default() }
}

/// Looks up a topic, and fails if it does not exist.
pub(super) fn require<'a>(image: &'a Image, name: &str) -> Result<&'a Topic, Failure> {
    Ok(image.topic(name).ok_or_else(|| Failure::new(ErrorKind::NotFound, format!("there is no topic '{name}'")))?)
}

/// Rejects a statement that creates or deletes topics if the client has exceeded its mutation
/// quota. A statement that has started may exceed it, so that none fails halfway. Stopping a
/// pipeline is always possible, although that deletes its intermediate topics.
pub(super) fn check_mutation_quota(server: &Server, meter: &Meter, action: &Action) -> Result<(), Failure> {
    let changes_topics = match action {
        Action::Define { definition, already_exists, .. } => {
            !already_exists && server.image().topic(&definition.topic).is_none()
        }
        Action::Create { already_exists, .. } => !already_exists,
        Action::Drop { is_missing, delete_topic, .. } => !is_missing && *delete_topic,
        Action::Insert { .. } | Action::Upgrade(_) | Action::Savepoint { .. } | Action::DropSavepoint { .. } => true,
        _ => false,
    };
    if changes_topics && let Err(throttle_time) = meter.check_mutations() {
        let (user, seconds) = (meter.caller().user(), throttle_time.as_secs().saturating_add(1));
        let message = format!("{user} has exceeded the quota controller_mutation_rate: try again in {seconds} s");
        return Err(Failure::new(ErrorKind::Exhausted, message));
    }
    Ok(())
}

/// Commits all that `plan` adds to a transaction or nothing, and waits briefly for the leaders of its topics.
pub(super) async fn transact<T>(
    server: &Server,
    caller: &Caller,
    plan: impl FnMut(&mut Transaction<'_>) -> Result<T, Failure>,
) -> Result<T, Failure> {
    Admin::new(server).transact(&caller.for_authorized_statement(), LEADER_TIMEOUT, plan).await
}

/// Creates a topic that must not exist yet, because an existing one may hold someone else's
/// records. Returns its id.
pub(super) fn create(transaction: &mut Transaction<'_>, topic: &NewTopic<'_>) -> Result<Uuid, Failure> {
    let name = topic.name;
    if transaction.image().topic(name).is_some() {
        let message = format!(
            "topic '{name}' already exists, but a dedicated topic is needed: delete it, or choose another name"
        );
        return Err(Failure::new(ErrorKind::AlreadyExists, message));
    }
    transaction.create_topic(topic).map_err(|error| failure(name, &error))
}

/// Deletes those of these topics that exist, or none if one cannot be deleted.
pub(super) fn delete(transaction: &mut Transaction<'_>, ids: &[Uuid]) -> Result<(), Failure> {
    let names = Vec::from_iter(ids.iter().filter_map(|id| Some(transaction.image().topic_by_id(*id)?.name.clone())));
    transaction.delete_topics(&names).map_err(|(name, error)| failure(&name, &error))
}

/// Creates a deleted topic again, with its settings and its number of replicas.
pub(super) fn recreate(transaction: &mut Transaction<'_>, old: &Topic, partitions: i32) -> Result<(), Failure> {
    let configs = Vec::from_iter(old.configs.iter().map(|(key, value)| (key.as_str(), value.as_str())));
    let replicas = old.partition(0).and_then(|it| i16::try_from(it.replicas.len()).ok()).unwrap_or(-1);
    let request = new_topic(&old.name, partitions, replicas, &configs);
    create(transaction, &NewTopic { created_by: old.created_by.as_deref(), ..request }).map(drop)
}

fn failure(topic: &str, error: &leat_admin::Error) -> Failure {
    Failure::new(error.kind(), format!("topic '{topic}': {error}"))
}
