//! Reads one group from its coordinator.

use std::time::{Duration, Instant};

use leat_coordinator::groups::{Groups, OFFSETS_TOPIC, Request};
use leat_coordinator::partition_of;
use leat_metadata::acl::{Operation, Resource};
use leat_storage::GroupId;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::request::{authorize, is_topic_visible};
use super::snapshot::GroupSnapshot;
use crate::call::Call;
use crate::error::Error;
use crate::query::{self, Query};
use crate::services::Services;

/// How long to wait for a coordinator that is being elected or is loading, and how often to retry.
pub(super) const READY_TIMEOUT: Duration = Duration::from_secs(1);
pub(super) const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// How long to wait for a coordinator's shard.
const SHARD_TIMEOUT: Duration = Duration::from_secs(1);

/// Calls `read` in the coordinator of a partition of the offsets topic. Returns `None` unless this
/// broker is that coordinator and has loaded it.
pub(super) async fn inspect<R: Send + 'static>(
    services: &Services,
    partition: usize,
    read: impl FnOnce(&Groups) -> R + Send + 'static,
) -> Option<R> {
    let (reply, result) = oneshot::channel();
    // The caller may have timed out.
    let request = Request::Query(Box::new(move |groups| drop(reply.send(groups.ok().map(read)))));
    services.coordinators.groups.send_to(partition, request);
    tokio::time::timeout(SHARD_TIMEOUT, result).await.ok()?.ok()?
}

#[derive(Serialize, Deserialize)]
pub(crate) struct GroupQuery {
    partition: usize,
    group: String,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum GroupResponse {
    Group(GroupSnapshot),
    NotFound,
    NotCoordinator,
}

impl Query for GroupQuery {
    const NAME: &str = "group";
    type Response = GroupResponse;

    async fn run(&self, services: &Services) -> GroupResponse {
        let (name, image) = (self.group.clone(), services.server.image());
        let Some((topic, partition)) = image.topic(OFFSETS_TOPIC).zip(i32::try_from(self.partition).ok()) else {
            return GroupResponse::NotCoordinator;
        };
        // A reset computes its offsets from the response.
        if !services.server.confirm_coordinator(GroupId { topic_id: topic.id, partition }).await {
            return GroupResponse::NotCoordinator;
        }
        match inspect(services, self.partition, move |groups| GroupSnapshot::new(groups, &name, &image, true)).await {
            Some(Some(group)) => GroupResponse::Group(group),
            Some(None) => GroupResponse::NotFound,
            None => GroupResponse::NotCoordinator,
        }
    }
}

/// Authorizes the caller, and returns the group's coordinator and what the caller can see of it.
pub(super) async fn load(call: &Call, name: &str) -> Result<(i32, GroupSnapshot), Error> {
    authorize(call, Operation::Describe, Resource::Group, name)?;
    let not_found = || Error::not_found(format!("there is no group {name}"));
    let image = call.server().image();
    let topic = image.topic(OFFSETS_TOPIC).ok_or_else(not_found)?;
    let query = GroupQuery { partition: partition_of(name, topic.partitions.len()), group: name.to_owned() };
    let partition = GroupId { topic_id: topic.id, partition: i32::try_from(query.partition).unwrap_or(0) };
    let deadline = Instant::now() + READY_TIMEOUT;
    while Instant::now() < deadline {
        if let Some(report) = call.server().leader_of(partition) {
            match query::send(&call.services, report.leader, &query).await {
                Some(GroupResponse::Group(mut group)) => {
                    group.retain_topics(|topic| is_topic_visible(call, topic));
                    return Ok((report.leader, group));
                }
                Some(GroupResponse::NotFound) => return Err(not_found()),
                Some(GroupResponse::NotCoordinator) | None => {}
            }
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
    Err(Error::unavailable(format!("the coordinator of group {name} is down or loading: check the brokers and retry")))
}
