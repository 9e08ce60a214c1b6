//! Retention holds: finds the part of a partition's log that pipelines still need. For each stage
//! that reads the partition, that is the latest snapshot and the entries after it; for a savepoint,
//! the records after it. Retention and compaction leave this part untouched.
//!
//! Every replica finds the holds in its log and the metadata. `release` moves those in the way.

mod held_bytes;
mod release;

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use leat_metadata::{Image, Savepoint, SavepointPart};
use leat_pipeline::operator::{StatePosition, min_retained_offset};
use leat_plan::Stage;
use leat_storage::GroupId;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use self::release::{LogPosition, Release, Releases};
use super::{inputs, log};
use crate::Error;
use futures_util::future::BoxFuture;
use leat_disk::Pool;
use leat_node::holds::{Removal, RetentionHold};
use leat_node::partition::Partition;
use leat_node::remote_read;
use leat_node::server::Server;

/// How long the caller waits for a scan that needs the object store. The scan then continues, and
/// the whole log is retained until it ends.
const REMOTE_SCAN_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct RetentionHolds {
    /// Weak, because the server owns its holds.
    server: Weak<Server>,
    /// The results of earlier scans, so that the next scan reads only newer entries.
    scanned: Mutex<HashMap<GroupId, Vec<StageHold>>>,
    /// The partitions with a scan that waits for the object store.
    remote_scans: Mutex<HashSet<GroupId>>,
    releases: Mutex<HashMap<GroupId, Releases>>,
}

/// Keeps a partition in `remote_scans`.
struct RemoteScan(Arc<RetentionHolds>, Arc<Partition>);

impl Drop for RemoteScan {
    fn drop(&mut self) {
        self.0.remote_scans.lock().remove(&self.1.group);
    }
}

/// The cached scan result for one stage.
#[derive(Debug, Clone, Copy)]
struct StageHold {
    pipeline: u64,
    stage: Stage,
    /// The index of the last entry scanned.
    last_scanned_index: u64,
    /// Where the stage resumes after a restart; `None` if it has not started on this partition.
    position: Option<StatePosition>,
}

impl StageHold {
    /// The first offset to retain. A snapshot after `roll` does not need the record before it.
    fn first_offset(&self, roll: Option<LogPosition>) -> i64 {
        match (self.position, roll) {
            (Some(at), Some(roll)) if at.next_offset == roll.offset && at.last_index >= roll.index => roll.offset,
            (Some(at), _) => min_retained_offset(at.next_offset),
            (None, _) => 0,
        }
    }
}

impl RetentionHold for RetentionHolds {
    fn first_offset<'a>(
        self: Arc<Self>,
        image: &'a Image,
        pool: &'a Pool,
        partition: &'a Arc<Partition>,
    ) -> BoxFuture<'a, Option<i64>> {
        Box::pin(first_held_offset(self, image, pool, partition))
    }

    fn release<'a>(&'a self, partition: &'a Arc<Partition>, offset: i64, removal: Removal) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let Some(server) = self.server.upgrade() else { return false };
            Release { holds: self, server: &server, partition, offset, removal }.run().await
        })
    }

    fn release_entries<'a>(&'a self, partition: &'a Arc<Partition>, index: u64) -> BoxFuture<'a, u64> {
        Box::pin(async move {
            let Some(server) = self.server.upgrade() else { return 0 };
            let (offset, removal) = (partition.log_start(), Removal::Retention);
            Release { holds: self, server: &server, partition, offset, removal }.entries_before(index).await
        })
    }

    fn replay_offsets(&self, image: &Image, partition: &Partition) -> Vec<i64> {
        let holds = self.stage_holds(partition);
        let is_running = |hold: &&StageHold| image.statements().any(|it| it.number == hold.pipeline && !it.paused);
        holds.iter().filter(is_running).map(|hold| hold.first_offset(None)).collect()
    }
}

/// The first offset of a partition that pipelines still need; `i64::MAX` if none reads it.
async fn first_held_offset(
    holds: Arc<RetentionHolds>,
    image: &Image,
    pool: &Pool,
    partition: &Arc<Partition>,
) -> Option<i64> {
    let stages = reading_stages(image, partition.group);
    let savepoint_offset = savepoint_holds(image, partition.group).iter().map(|hold| hold.1).min().unwrap_or(i64::MAX);
    if stages.is_empty() {
        holds.scanned.lock().remove(&partition.group);
        return Some(savepoint_offset);
    }
    if holds.remote_scans.lock().contains(&partition.group) {
        return None;
    }
    let (reply, result) = oneshot::channel();
    let local = (holds.clone(), partition.clone(), stages.clone());
    // The caller may have stopped waiting.
    pool.spawn(move || drop(reply.send(local.0.scan(&local.1, &local.2))));
    let result = match result.await {
        Ok(Err(reason)) if reason.is_not_cached() => scan_remotely(holds, partition, stages).await,
        result => result.ok(),
    };
    match result {
        Some(Ok(offset)) => return Some(offset.min(savepoint_offset)),
        Some(Err(reason)) if reason.is_remote() => remote_read::log_failure(partition, &reason),
        Some(Err(reason)) => {
            tracing::warn!(partition = %partition.dir_name(), %reason, "could not compute the pipelines' retention hold; retaining the whole log");
        }
        None => {}
    }
    None
}

/// Scans on a thread that can wait for the object store; `None` if there is no result yet.
async fn scan_remotely(
    holds: Arc<RetentionHolds>,
    partition: &Arc<Partition>,
    stages: Vec<(u64, Stage)>,
) -> Option<Result<i64, Error>> {
    let is_first = holds.remote_scans.lock().insert(partition.group);
    let remote_scan = is_first.then(|| RemoteScan(holds, partition.clone()))?;
    let scan = remote_read::on_own_thread(move || {
        let RemoteScan(holds, partition) = &remote_scan;
        holds.scan(partition, &stages)
    });
    tokio::time::timeout(REMOTE_SCAN_TIMEOUT, scan).await.ok()?.ok()
}

/// The pipeline number and stage of every stage that reads a partition.
fn reading_stages(image: &Image, group: GroupId) -> Vec<(u64, Stage)> {
    let statements = image.statements().filter(|statement| !statement.is_hold_revoked);
    let pipelines = statements.filter_map(|statement| Some((statement.number, statement.topics.as_ref()?)));
    let reading_stages =
        pipelines.flat_map(|(number, topics)| inputs(topics).map(move |(stage, topic)| (number, stage, topic)));
    reading_stages.filter(|(.., topic)| *topic == group.topic_id).map(|(number, stage, _)| (number, stage)).collect()
}

/// The parts of a savepoint that continue in a partition.
fn savepoint_parts(savepoint: &Savepoint, group: GroupId) -> impl Iterator<Item = &SavepointPart> {
    // A savepoint already includes the data in flight between the stages.
    let sources = savepoint.pipeline.topics.iter().flat_map(inputs).filter(|(stage, _)| *stage != Stage::Merge);
    let parts = (sources.filter(move |(_, topic)| *topic == group.topic_id))
        .filter_map(move |(stage, _)| savepoint.parts.get(&(stage.to_disk().into(), group.partition)));
    parts.filter(|part| part.entry > 0)
}

/// The savepoints that need records of a partition, each with the first offset.
fn savepoint_holds(image: &Image, group: GroupId) -> Vec<(Arc<Savepoint>, i64)> {
    let holds = image.savepoints().filter_map(|savepoint| {
        let offset = savepoint_parts(savepoint, group).map(|part| min_retained_offset(part.next_offset)).min()?;
        Some((savepoint.clone(), offset))
    });
    holds.collect()
}

impl RetentionHolds {
    pub(crate) fn new(server: &Arc<Server>) -> RetentionHolds {
        RetentionHolds { server: Arc::downgrade(server), ..RetentionHolds::default() }
    }

    /// Forgets the partitions that were deleted or have moved away.
    pub(crate) fn retain_partitions(&self, is_local: impl Fn(&GroupId) -> bool) {
        self.scanned.lock().retain(|group, _| is_local(group));
        self.releases.lock().retain(|group, _| is_local(group));
    }

    /// The results of the last scan.
    fn stage_holds(&self, partition: &Partition) -> Vec<StageHold> {
        self.scanned.lock().get(&partition.group).cloned().unwrap_or_default()
    }

    fn scan(&self, partition: &Partition, stages: &[(u64, Stage)]) -> Result<i64, Error> {
        let previous = self.stage_holds(partition);
        let mut holds = Vec::with_capacity(stages.len());
        for &(pipeline, stage) in stages {
            let cached = previous.iter().find(|cached| (cached.pipeline, cached.stage) == (pipeline, stage));
            let (previous_scanned_index, cached) =
                cached.map_or((0, None), |cached| (cached.last_scanned_index, cached.position));
            let last_scanned_index = partition.applied();
            let position = log::restart_position(partition, pipeline, stage, previous_scanned_index, cached)?;
            holds.push(StageHold { pipeline, stage, last_scanned_index, position });
        }
        let roll = self.roll(partition);
        let min_offset = holds.iter().map(|hold| hold.first_offset(roll)).min();
        self.scanned.lock().insert(partition.group, holds);
        Ok(min_offset.unwrap_or(i64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_removed_partitions_are_forgotten() {
        let holds = RetentionHolds::default();
        let [local, removed] = [1, 2].map(|partition| GroupId { partition, ..GroupId::METADATA });
        for group in [local, removed] {
            holds.scanned.lock().insert(group, Vec::new());
            holds.releases.lock().insert(group, Releases::default());
        }
        holds.retain_partitions(|group| *group == local);
        assert_eq!(holds.scanned.lock().keys().collect::<Vec<_>>(), [&local]);
        assert_eq!(holds.releases.lock().keys().collect::<Vec<_>>(), [&local]);
    }
}
