//! Recognizes a change that succeeded although its retry was rejected, as happens when a broker
//! fails after applying it.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use leat_client::{Admin, Error};

/// How long a broker may take to learn of a change that another broker has applied.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The result of removing something. Unless it `existed` before, the first attempt was rejected too.
pub(crate) fn resolve_removal(result: Result<(), Error>, existed: bool) -> Result<(), Error> {
    match result {
        Err(error) if existed && error.may_have_been_applied() => Ok(()),
        result => result,
    }
}

/// The result of another change. A rejected retry counts as a success if `is_applied` confirms it.
pub(crate) async fn resolve<T>(result: Result<T, Error>, is_applied: impl AsyncFn() -> bool) -> Result<(), Error> {
    let error = match result {
        Err(error) if error.may_have_been_applied() => error,
        result => return result.map(drop),
    };
    let deadline = Instant::now() + PROPAGATION_TIMEOUT;
    while !is_applied().await {
        if Instant::now() >= deadline {
            return Err(error);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// The topics that the user can see. A request that names a topic would start the pipeline of a
/// view with that name, and would be audited if the user is not authorized to describe it.
pub(crate) async fn topic_names(admin: &Admin) -> Result<HashSet<String>, Error> {
    Ok(admin.list_topics().await?.iter().map(|topic| topic.name.to_string()).collect())
}

/// The partition count of a topic that is known to exist.
pub(crate) async fn partition_count(admin: &Admin, topic: &str) -> Option<i32> {
    let described = admin.describe_topics(&[topic]).await.ok()?.pop()?.ok()?;
    described.partitions.len().try_into().ok()
}
