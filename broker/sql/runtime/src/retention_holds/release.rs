//! Moves the holds that keep records from being removed. A running stage saves a snapshot. Any other
//! hold stays, is measured, and is revoked beyond `leat.pipeline.held.bytes.max`, or if it fills the
//! disk.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use leat_metadata::record::{PipelinePaused, SavepointDropped, TopicDeleted};
use leat_metadata::{INTEGRITY_LEVEL, Kind, Savepoint, Statement};
use leat_node::disk_headroom::DiskHeadroom;
use leat_node::holds::Removal;
use leat_node::partition::Partition;
use leat_node::server::Server;
use leat_pipeline::operator::{Control, Stage};
use leat_pipeline::plan::JOINED_SUFFIX;
use leat_protocol::records::entry::EntryKind;
use leat_replica::ProposalOutcome;
use leat_storage::log::ROLL_FRAME;

use super::{RetentionHolds, StageHold, savepoint_holds};
use crate::log;

/// For this long after a request, or after the hold last moved, a snapshot is worth waiting for.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// After this long without a snapshot, the stage counts as stopped.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// A partition that cannot commit must not delay the retention of the others for longer.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// What this broker has done about the holds on one partition, in one leader epoch.
#[derive(Debug, Default)]
pub(super) struct Releases {
    leader_epoch: i32,
    /// The latest entry that started a segment.
    roll: Option<LogPosition>,
    requests: HashMap<(u64, Stage), Request>,
    measurements: Vec<Measurement>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct LogPosition {
    pub(super) index: u64,
    pub(super) offset: i64,
}

/// A request for a snapshot.
#[derive(Debug, Clone, Copy)]
struct Request {
    index: u64,
    /// Where the stage's hold is, and since when.
    held_offset: i64,
    since: Instant,
}

/// What a pipeline or savepoint has kept one kind of removal from freeing.
#[derive(Debug, Clone, Copy)]
struct Measurement {
    holder: u64,
    removal: Removal,
    bytes: u64,
    at: Instant,
}

impl RetentionHolds {
    fn with_releases<R>(&self, partition: &Partition, access: impl FnOnce(&mut Releases) -> R) -> R {
        let (mut all, leader_epoch) = (self.releases.lock(), partition.leader_epoch());
        let releases = all.entry(partition.group).or_default();
        if releases.leader_epoch != leader_epoch {
            *releases = Releases { leader_epoch, ..Releases::default() };
        }
        access(releases)
    }

    /// An entry that shares no segment and no chunk with the records before it.
    pub(super) fn roll(&self, partition: &Partition) -> Option<LogPosition> {
        let roll = self.with_releases(partition, |releases| releases.roll)?;
        partition
            .remote()
            .chunk_of_entry(roll.index)
            .is_none_or(|chunk| chunk.base_offset == roll.offset)
            .then_some(roll)
    }

    /// What a pipeline or savepoint holds back in the partitions that this broker leads.
    pub(crate) fn held_bytes(&self, server: &Server, holder: u64) -> u64 {
        let config = server.config();
        // Nothing is measured once retention no longer wants the records.
        let interval = Duration::from_millis(config.log_retention_check_interval_ms.max(config.log_cleaner_backoff_ms));
        let is_current =
            |it: &&Measurement| it.holder == holder && it.at.elapsed() / 3 < interval.max(RESPONSE_TIMEOUT);
        let all = self.releases.lock();
        let by_partition = all.iter().filter_map(|(group, releases)| {
            let bytes = releases.measurements.iter().filter(is_current).map(|it| it.bytes).max()?;
            server.partition_of(*group)?.is_local_leader().then_some(bytes)
        });
        by_partition.sum()
    }
}

/// One attempt to have the records of a partition before `offset` released.
pub(super) struct Release<'a> {
    pub(super) holds: &'a RetentionHolds,
    pub(super) server: &'a Server,
    pub(super) partition: &'a Arc<Partition>,
    pub(super) offset: i64,
    pub(super) removal: Removal,
}

impl Release<'_> {
    /// Returns whether a hold is about to move.
    pub(super) async fn run(self) -> bool {
        let (holds, partition, image) = (self.holds, self.partition, self.server.image());
        let (mut measurements, mut is_pending) = (Vec::new(), false);
        if !partition.is_ready_leader() {
            return false;
        }
        for (savepoint, held_offset) in savepoint_holds(&image, partition.group) {
            // The savepoint of a migration is the only state of its pipeline.
            if self.exceeds_limit(savepoint.number, held_offset, &mut measurements).await
                && savepoint.coordinator.is_none()
            {
                self.drop_savepoint(&savepoint).await;
            }
        }
        for hold in holds.stage_holds(partition) {
            let held_offset = hold.first_offset(holds.roll(partition)).max(partition.log_start());
            // A stage trims the internal topic itself.
            if held_offset >= self.offset || hold.stage == Stage::Merge {
                continue;
            }
            let Some(statement) = image.statements().find(|it| it.number == hold.pipeline) else { continue };
            let exceeds_limit = self.exceeds_limit(hold.pipeline, held_offset, &mut measurements).await;
            if image.level() < INTEGRITY_LEVEL {
                continue;
            }
            let waited =
                if statement.paused { Some(Duration::MAX) } else { self.request_snapshot(hold, held_offset).await };
            is_pending |= waited.is_some_and(|waited| waited < RESPONSE_TIMEOUT);
            if waited.is_some_and(|waited| waited >= STOP_TIMEOUT)
                && let Some(excess) = self.excess(statement, exceeds_limit)
            {
                self.revoke(statement, &excess).await;
            }
        }
        if !measurements.is_empty() || holds.releases.lock().contains_key(&partition.group) {
            holds.with_releases(partition, |releases| {
                releases.measurements.retain(|it| it.removal != self.removal);
                releases.measurements.extend(measurements);
            });
        }
        is_pending
    }

    /// What a pipeline that makes no progress holds back, if that is too much.
    fn excess(&self, statement: &Statement, exceeds_limit: bool) -> Option<String> {
        let (server, limit) = (self.server, self.server.config().leat_pipeline_held_bytes_max);
        if exceeds_limit {
            return Some(format!("more than leat.pipeline.held.bytes.max={limit} of {}", self.partition.dir_name()));
        }
        // A pipeline that waits for disk space would otherwise keep retention from ever freeing any.
        let disk = server.disk_headroom().filter(|_| limit < 0 && !statement.paused)?;
        let bytes = self.holds.held_bytes(server, statement.number);
        fills_disk(disk, bytes).then(|| {
            format!("{bytes} bytes while producers were running out of disk space on broker {}", server.node_id)
        })
    }

    /// Measures what a hold keeps from being removed.
    async fn exceeds_limit(&self, holder: u64, held_offset: i64, measurements: &mut Vec<Measurement>) -> bool {
        let (Some(reader), removal, end) = (self.partition.reader(), self.removal, self.offset) else { return false };
        let start = match removal {
            Removal::Retention => held_offset,
            Removal::Compaction => held_offset.max(reader.clean_end()),
            // The client gets an error instead.
            Removal::DeleteRecords => return false,
        };
        if start >= end {
            return false;
        }
        let Ok(bytes) = log::on_pool(&self.server.pool, move || Ok(reader.size_bytes_of(start..end)?)).await else {
            return false;
        };
        measurements.push(Measurement { holder, removal, bytes, at: Instant::now() });
        u64::try_from(self.server.config().leat_pipeline_held_bytes_max).is_ok_and(|limit| bytes > limit)
    }

    /// Requests a snapshot, unless the stage has yet to reach an earlier request. Returns for how long
    /// its hold has not moved since then; `None` if the request cannot be committed.
    async fn request_snapshot(&self, hold: StageHold, held_offset: i64) -> Option<Duration> {
        let (holds, partition, key) = (self.holds, self.partition, (hold.pipeline, hold.stage));
        let last_index = hold.position.map_or(0, |position| position.last_index);
        let waited = holds.with_releases(partition, |releases| {
            let request = releases.requests.get_mut(&key).filter(|request| request.index > last_index)?;
            if request.held_offset != held_offset {
                (request.held_offset, request.since) = (held_offset, Instant::now());
            }
            Some(request.since.elapsed())
        });
        if waited.is_some() {
            return waited;
        }
        // The snapshot would otherwise be deleted with the last record. One that is not committed yet
        // counts, since a roll after it would end its segment early.
        let end_offset = partition.reader()?.end_offset();
        if self.offset >= end_offset && holds.roll(partition).is_none_or(|it| it.offset < self.offset) {
            let roll = self.commit((ROLL_FRAME.0, Bytes::from_static(ROLL_FRAME.1))).await?;
            holds.with_releases(partition, |releases| releases.roll = Some(roll));
        }
        let index = self.commit(Control::SnapshotRequest { pipeline: hold.pipeline }.encode()).await?.index;
        let request = Request { index, held_offset, since: Instant::now() };
        holds.with_releases(partition, |releases| releases.requests.insert(key, request));
        Some(Duration::ZERO)
    }

    async fn commit(&self, (kind, payload): (EntryKind, Bytes)) -> Option<LogPosition> {
        let proposal = self.server.shard(self.partition).propose(self.partition, kind, payload);
        match tokio::time::timeout(COMMIT_TIMEOUT, proposal).await {
            Ok(Ok(ProposalOutcome::Appended { base_offset, index })) => {
                Some(LogPosition { index, offset: base_offset })
            }
            _ => None,
        }
    }

    /// Drops a savepoint, with that of its upstream or downstream pipeline, unless one is being restored.
    async fn drop_savepoint(&self, savepoint: &Savepoint) {
        let (image, name) = (self.server.image(), savepoint.name.trim_end_matches(JOINED_SUFFIX));
        for name in [name.to_owned(), format!("{name}{JOINED_SUFFIX}")] {
            let Some(savepoint) = image.savepoint(&name) else { continue };
            let dropped = SavepointDropped { name: name.clone(), number: savepoint.number };
            if !self.commit_record(Kind::SavepointDropped(dropped)).await {
                return;
            }
            tracing::error!(
                savepoint = name, partition = %self.partition.dir_name(),
                "dropped a savepoint that held back more than leat.pipeline.held.bytes.max"
            );
            let topic_id = savepoint.state_topic.as_bytes().to_vec();
            if !self.commit_record(Kind::TopicDeleted(TopicDeleted { topic_id })).await {
                tracing::warn!(savepoint = name, "could not delete the topic of a dropped savepoint");
            }
        }
    }

    /// Returns whether the metadata has applied the record.
    async fn commit_record(&self, kind: Kind) -> bool {
        self.server.commit_records(vec![kind.into()]).await.is_ok_and(|outcomes| outcomes.iter().all(Result::is_ok))
    }

    /// Stops a pipeline for good. Its holds end only once the metadata says so, because it could not
    /// tell later that its start and its snapshots were deleted.
    async fn revoke(&self, statement: &Statement, excess: &str) {
        let reason = format!(
            "it held back {excess}, so its sources no longer retain what it needs: drop the pipeline and create it again"
        );
        let record = PipelinePaused {
            name: statement.name.clone(),
            number: statement.number,
            paused: true,
            reason: Some(reason.clone()),
            revokes_hold: true,
            ..PipelinePaused::default()
        };
        // After a failure, the next check tries again.
        if self.commit_record(Kind::PipelinePaused(record)).await {
            tracing::error!(pipeline = statement.name, reason, "a pipeline has stopped");
        }
    }
}

/// Whether producers have used half of the space that SQL leaves them, and a hold has as much.
fn fills_disk(disk: DiskHeadroom, held_bytes: u64) -> bool {
    let half_bytes = disk.floor_bytes / 2;
    disk.free_bytes < half_bytes && held_bytes >= half_bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hold_is_revoked_only_if_producers_need_its_space() {
        let disk = |free_bytes, floor_bytes| DiskHeadroom { free_bytes, floor_bytes };
        assert!(fills_disk(disk(49, 100), 50));
        assert!(!fills_disk(disk(90, 100), 5_000), "only SQL has run out of space");
        assert!(!fills_disk(disk(0, 100), 10), "something else has filled the disk");
        assert!(!fills_disk(disk(0, 0), 5_000), "no space is left to producers");
    }
}
