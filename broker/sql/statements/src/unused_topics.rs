//! Deletes the state topics that a crash has left behind. That of a savepoint is created before
//! its record, and deleted after it. Release 0.4.0 did the same for a pipeline.

use std::collections::BTreeSet;
use std::time::Duration;

use leat_admin::Caller;
use leat_protocol::Uuid;
use leat_sql_runtime::Pipelines;

use super::{boxed, topics};

/// A topic must be unused at two checks in a row. A statement that takes longer to use it fails.
const CHECK_INTERVAL: Duration = Duration::from_secs(300);

/// Runs on every broker, and acts on the metadata leader.
pub(super) async fn delete_periodically(pipelines: &Pipelines) {
    let (server, caller) = (&pipelines.server, Caller::internal());
    let mut unused = BTreeSet::<Uuid>::new();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let (image, previous) = (server.image(), std::mem::take(&mut unused));
        if !server.metadata.is_local_leader() || !server.config().delete_topic_enable {
            continue;
        }
        unused.extend(image.topics().filter(|topic| image.is_unused_state(topic)).map(|topic| topic.id));
        for id in unused.intersection(&previous) {
            let Some(name) = server.image().topic_by_id(*id).map(|topic| topic.name.clone()) else { continue };
            let deleted = boxed(topics::transact(server, &caller, |it| topics::delete(it, &[*id]))).await;
            match deleted {
                Ok(()) => tracing::info!(topic = %name, "deleted a state topic that no pipeline or savepoint uses"),
                Err(reason) => tracing::warn!(%reason, "could not delete an unused state topic"),
            }
        }
    }
}
