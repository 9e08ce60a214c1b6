//! Finds the topic of a request in this broker's metadata. No topic is created.

use std::sync::Arc;
use std::time::Duration;

use leat_metadata::Topic;
use leat_metadata::acl::{Operation, Resource};

use crate::call::Call;
use crate::error::Error;

/// Without a metadata quorum, a request continues with the local metadata after this time.
const SYNC_TIMEOUT: Duration = Duration::from_secs(1);

/// Authorizes first, so that the response does not reveal which topics exist.
pub(super) async fn find(call: &Call, name: &str, operation: Operation) -> Result<Arc<Topic>, Error> {
    if !call.check(operation, Resource::Topic, name) {
        let principal = call.caller().principal();
        return Err(Error::forbidden(format!("{principal} is not authorized for {operation:?} on topic {name}")));
    }
    if call.server().image().topic(name).is_none() {
        sync(call).await;
    }
    let missing = || Error::not_found(format!("topic {name} does not exist; create it with POST /v1/topics"));
    call.server().image().topic(name).cloned().ok_or_else(missing)
}

/// Waits for the changes that other brokers have acknowledged.
pub(crate) async fn sync(call: &Call) {
    let _ = call.server().sync_image(SYNC_TIMEOUT).await;
}

pub(super) fn check_partition(topic: &Topic, partition: i32) -> Result<(), Error> {
    let (name, last) = (&topic.name, topic.partition_count() - 1);
    let missing = || Error::not_found(format!("topic {name} has no partition {partition}; it has 0 to {last}"));
    topic.partition(partition).map(drop).ok_or_else(missing)
}

/// The partitions that have no leader, in ascending order.
pub(super) async fn leaderless_partitions(call: &Call, name: &str) -> Result<Vec<i32>, Error> {
    let described = call.admin().await?.describe_topics(&[name]).await?.pop().transpose()?;
    let partitions = described.into_iter().flat_map(|topic| topic.partitions);
    Ok(partitions.filter(|it| it.leader.is_none()).map(|it| it.partition).collect())
}
