//! On the metadata leader, copies what is not in partitions. Only this loop writes group offsets, so none is rewound.

use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::error::Result;
use crate::groups::GroupCopy;
use crate::link::Link;
use crate::status::{Part, Status};
use crate::topics::TopicCopy;

const INTERVAL: Duration = Duration::from_secs(2);
/// A record with a new id causes an import at once.
const SCHEMAS_INTERVAL: Duration = Duration::from_secs(30);

pub(crate) async fn run(link: &Link, status: &Status) {
    let (mut topics, mut groups) = (TopicCopy::default(), GroupCopy::default());
    tokio::join!(
        repeat(link, status, Part::Topics, INTERVAL, async |_| topics.copy(link).await),
        repeat(link, status, Part::Groups, INTERVAL, async |is_first| {
            if is_first {
                groups = GroupCopy::default();
            }
            groups.copy(link).await
        }),
        repeat(link, status, Part::Schemas, SCHEMAS_INTERVAL, async |_| match &link.schemas {
            Some(schemas) => schemas.import(link, false).await,
            None => Ok(()),
        }),
    );
}

/// `copy` gets whether another broker may have run it since its last time here.
async fn repeat(
    link: &Link,
    status: &Status,
    part: Part,
    interval: Duration,
    mut copy: impl AsyncFnMut(bool) -> Result<()>,
) {
    let (metadata, mut last_term) = (&link.server().metadata, None);
    loop {
        let (started_at, term) = (Instant::now(), metadata.is_local_leader().then(|| metadata.leader_epoch()));
        let result = if term.is_some() { copy(last_term != term).await } else { Ok(()) };
        status.report(&link.name, part, result.as_ref().err());
        last_term = term;
        // A large source is asked less often.
        sleep(if result.is_ok() && term.is_some() { interval.max(started_at.elapsed()) } else { INTERVAL }).await;
    }
}
