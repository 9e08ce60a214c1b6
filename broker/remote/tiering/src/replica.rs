//! The task of one replica of a tiered topic. Local retention runs beside the leader's work, so
//! that it continues while a request to the store hangs.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use leat_node::clock::now_ms;
use leat_node::partition::{Partition, State};
use leat_object_store::layout;
use leat_storage::RemoteLog;

use crate::error::Result;
use crate::policy::{self, SweepSchedule};
use crate::service::Service;
use crate::upload::Uploader;

/// Runs until the partition is removed from this node.
pub(crate) async fn run(service: Rc<Service>, partition: Arc<Partition>) {
    // Local retention would delete the entries before this index.
    let local_start_index = Cell::new(0);
    let lead_each_term = async {
        while !partition.is_removed() {
            if let Some(term) = established_term(&partition) {
                lead(&service, &partition, term, &local_start_index).await;
                partition.set_upload_progress(None);
            }
            tokio::time::sleep(service.poll_interval()).await;
        }
    };
    tokio::join!(retain_locally(&service, &partition, &local_start_index), lead_each_term);
}

/// The term in which this node leads, once it has applied all entries of earlier terms.
fn established_term(partition: &Partition) -> Option<u64> {
    let reader = partition.reader().filter(|_| partition.state() == State::Open)?;
    let epoch = partition.leader_epoch();
    let term =
        u64::try_from(epoch).ok().filter(|_| partition.is_ready_leader() && partition.leader_epoch() == epoch)?;
    let applied = partition.applied();
    // A single voter starts its term only with its first write.
    let is_idle_single_voter = !partition.is_replicated() && applied + 1 == reader.next_index();
    (is_idle_single_voter || reader.term_of(applied) == Some(term)).then_some(term)
}

/// Tells when a busy log needs a check before `remote.log.manager.task.interval.ms` has passed.
#[derive(Default)]
struct CheckTimer {
    last: Option<(Instant, u64)>,
}

impl CheckTimer {
    /// Whether the interval has passed, the disk is full, or `progress` has changed.
    fn is_due(&mut self, service: &Service, progress: u64) -> bool {
        let is_recent = |(at, seen): (Instant, u64)| seen == progress && at.elapsed() < service.check_interval();
        let is_due = !self.last.is_some_and(is_recent) || service.server.env.is_reserve_released();
        if is_due {
            self.last = Some((Instant::now(), progress));
        }
        is_due
    }
}

async fn retain_locally(service: &Service, partition: &Arc<Partition>, local_start_index: &Cell<u64>) {
    let mut timer = CheckTimer::default();
    while !partition.is_removed() {
        let remote_end = partition.remote().chunks().last().map_or(0, |chunk| chunk.next_index);
        if timer.is_due(service, remote_end) {
            match trim_local(service, partition).await {
                Ok(index) => local_start_index.set(index),
                Err(_) if partition.is_removed() => {}
                Err(error) => {
                    tracing::warn!(partition = %partition.dir_name(), %error, "could not check the local retention of a log");
                }
            }
        }
        tokio::time::sleep(service.poll_interval()).await;
    }
}

/// Deletes the segments that exceed `local.retention.*` and are uploaded. Returns the index at which
/// the local log would start if all were uploaded, or 0.
async fn trim_local(service: &Service, partition: &Arc<Partition>) -> Result<u64> {
    let (server, config) = (&service.server, partition.config());
    let shard = server.shard(partition);
    // A partition that was never written to has no directory, and nothing to upload.
    if partition.state() == State::Closed && server.directory.join(partition.dir_name()).exists() {
        shard.open(partition).await;
    }
    let is_tiered = config.remote_storage_enable && partition.state() == State::Open;
    let Some(reader) = partition.reader().filter(|_| is_tiered) else { return Ok(0) };
    let Some(results_end) = shard.pipeline_results_end(partition).await else { return Ok(0) };
    let (ms, mut bytes) = (config.local_retention_ms, config.local_retention_bytes);
    if server.env.is_reserve_released() {
        // The disk is full: every closed segment is better read from the store.
        bytes = Some(bytes.map_or(1, |bytes| bytes.min(1)));
    }
    let start = reader.local_retention_start(now_ms(), ms, bytes, partition.high_watermark(), results_end)?;
    let Some((index, offset)) = start else { return Ok(0) };
    if !partition.remote().is_empty() && !server.holds_local_segments(partition) {
        shard.trim_local(partition, offset).await;
    }
    Ok(index)
}

/// Uploads and sweeps while this node leads in `term`. The two alternate, so that a sweep never
/// sees a chunk whose proposal is still open.
async fn lead(service: &Service, partition: &Arc<Partition>, term: u64, local_start_index: &Cell<u64>) {
    let mut uploader = Uploader::new(service, partition, term);
    let (mut timer, mut schedule, mut listed) = (CheckTimer::default(), SweepSchedule::default(), partition.remote());
    let mut is_backlogged = false;
    while is_leading(partition, term) {
        let mut wait = service.poll_interval();
        let chunks_produced = partition.traffic.read()[0] / service.server.config().leat_remote_chunk_bytes.max(1);
        if timer.is_due(service, chunks_produced.wrapping_add(local_start_index.get())) || is_backlogged {
            let retry_after = uploader.step(local_start_index.get(), &mut schedule).await;
            (is_backlogged, wait) = (retry_after.is_some(), retry_after.unwrap_or(wait));
        }
        let remote = partition.remote();
        add_trimmed(service, &std::mem::replace(&mut listed, remote.clone()), &remote, &mut schedule);
        // A corrupt log may have lost part of its list.
        let is_intact = partition.reader().is_some_and(|reader| !reader.is_corrupt());
        // Uploads must not wait for the listings of other partitions.
        let can_sweep = service.sweeps.available_permits() > 0;
        if schedule.is_due(service.elapsed_ms()) && is_intact && can_sweep {
            let prefix = layout::partition(&service.server.cluster_id, partition.group);
            let select = |names: Vec<&str>| {
                let unreferenced = policy::unreferenced(names.into_iter(), &partition.remote(), term);
                if policy::is_any_beyond(&unreferenced, partition.high_watermark()) {
                    tracing::error!(
                        partition = %partition.dir_name(), prefix,
                        "the object store has chunks after the end of this log, so the log was lost; they are not \
                         deleted until the log grows past them: copy them, or restore the topic from a restore point"
                    );
                    return is_leading(partition, term).then(BTreeSet::new);
                }
                // Checked last: a log that is being replaced publishes an empty list.
                is_leading(partition, term).then_some(unreferenced)
            };
            service.sweep(&prefix, &mut schedule, select).await;
        }
        if wait == Duration::ZERO { tokio::task::yield_now().await } else { tokio::time::sleep(wait).await }
    }
}

pub(crate) fn is_leading(partition: &Partition, term: u64) -> bool {
    partition.state() == State::Open
        && partition.is_ready_leader()
        && u64::try_from(partition.leader_epoch()) == Ok(term)
}

/// Starts the deletion delay of the chunks that are in `before`, but not in `after`.
fn add_trimmed(service: &Service, before: &RemoteLog, after: &RemoteLog, schedule: &mut SweepSchedule) {
    for chunk in before.chunks().iter().take_while(|chunk| after.chunks().first() != Some(chunk)) {
        schedule.add_candidate(chunk.name(), service.elapsed_ms(), service.delete_delay_ms());
    }
}
