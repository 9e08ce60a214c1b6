//! Checks the chunks that are in the store: each one periodically, and at once those that a listing
//! lacks or a reader cannot download.
//! A damaged one is checked until it is repaired or leaves its list.

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;

use leat_metadata::record::{ChunksScrubbed, Kind};
use leat_node::clock::now_ms;
use leat_node::partition::{ChunkCheck, Partition};
use leat_node::server::Server;
use leat_storage::{Chunk, GroupId};

use crate::error::Result;
use crate::policy;
use crate::repair::is_listed;
use crate::replica::{CheckTimer, established_term};
use crate::service::{Service, wait_for};

/// A round ends after this many chunks that are still damaged, which bounds the requests for a
/// partition that has lost thousands.
const FAILURES_PER_ROUND_MAX: usize = 8;

/// A new leader repeats the checks of at most this period, unless one of them failed.
const SAVE_INTERVAL_MS: u64 = 6 * 3_600_000;

/// The most damaged chunks of a partition that the metadata lists.
const RECORDED_CHUNKS_MAX: usize = 64;

/// Why a chunk has failed its check.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Fault {
    /// It is missing, or has the wrong size or checksum.
    Damaged,
    /// Reading it fails with this error, although the store responds. It may be intact.
    Unreadable(String),
}

/// The chunks that await a check, with the fault that the last one found.
#[derive(Default)]
pub(crate) struct Suspects(RefCell<HashMap<GroupId, HashMap<Chunk, Option<Fault>>>>);

impl Suspects {
    pub(crate) fn add(&self, group: GroupId, chunk: Chunk) {
        self.0.borrow_mut().entry(group).or_default().entry(chunk).or_default();
    }

    /// Records a chunk's fault. Returns whether that is news.
    pub(crate) fn confirm(&self, group: GroupId, chunk: Chunk, fault: &Fault) -> bool {
        self.0.borrow_mut().entry(group).or_default().insert(chunk, Some(fault.clone())).flatten().as_ref()
            != Some(fault)
    }

    pub(crate) fn is_damaged(&self, group: GroupId, chunk: &Chunk) -> bool {
        self.0.borrow().get(&group).and_then(|chunks| chunks.get(chunk)).is_some_and(Option::is_some)
    }

    fn unchecked_count(&self, group: GroupId) -> u64 {
        self.0.borrow().get(&group).map_or(0, |chunks| chunks.values().filter(|fault| fault.is_none()).count() as u64)
    }

    pub(crate) fn retain(&self, group: GroupId, is_retained: impl Fn(&Chunk) -> bool) {
        let mut groups = self.0.borrow_mut();
        let Some(chunks) = groups.get_mut(&group) else { return };
        chunks.retain(|chunk, _| is_retained(chunk));
        if chunks.is_empty() {
            groups.remove(&group);
        }
    }

    pub(crate) fn damaged(&self) -> Vec<(GroupId, Chunk, Fault)> {
        let mut damaged = Vec::new();
        for (group, chunks) in self.0.borrow().iter() {
            damaged.extend(chunks.iter().filter_map(|(chunk, fault)| Some((*group, *chunk, fault.clone()?))));
        }
        damaged
    }

    /// The unchecked chunks of a partition, and then its damaged ones in random order.
    fn round(&self, group: GroupId) -> Vec<(Chunk, bool)> {
        let groups = self.0.borrow();
        let chunks = groups.get(&group).into_iter().flatten();
        let mut chunks = Vec::from_iter(chunks.map(|(chunk, fault)| (*chunk, fault.is_some())));
        chunks.sort_by_cached_key(|(_, is_damaged)| (*is_damaged, rand::random::<u32>()));
        chunks
    }
}

/// A leader's progress through the turns of its chunks. The metadata has a time before which no check
/// is open or has failed, so a restart neither skips a chunk nor forgets its damage.
#[derive(Default)]
struct Turns {
    /// The chunks whose turns came before this Unix time have become suspects.
    queued_ms: u64,
    is_unsaved: bool,
}

impl Turns {
    async fn advance(&mut self, service: &Service, partition: &Partition) {
        let (server, group, remote) = (&service.server, partition.group, partition.remote());
        if !partition.is_ready_leader() || remote.is_empty() {
            return;
        }
        let (image, now_ms) = (server.image(), now_ms().unsigned_abs());
        let saved_ms = image.chunks_scrubbed_ms(group.topic_id, group.partition);
        let is_clean = !service.suspects.0.borrow().contains_key(&group);
        if is_clean && self.is_unsaved && self.queued_ms.saturating_sub(saved_ms) >= SAVE_INTERVAL_MS {
            let record = ChunksScrubbed { until_ms: self.queued_ms, ..ChunksScrubbed::default() };
            self.is_unsaved = !commit(server, group, record).await;
        }
        let interval_ms = server.config().leat_remote_scrub_interval_ms;
        let earliest_ms = now_ms.saturating_sub(interval_ms).max(remote.chunks()[0].written_ms.unsigned_abs());
        let start_ms = saved_ms.max(self.queued_ms).max(earliest_ms);
        // A backlog is checked in parts, so that its progress is saved.
        let period_ms = start_ms..now_ms.min(start_ms.saturating_add(SAVE_INTERVAL_MS));
        for chunk in remote.chunks().iter().filter(|chunk| policy::is_scrub_due(chunk, &period_ms, interval_ms)) {
            service.suspects.add(group, *chunk);
            self.is_unsaved = true;
        }
        self.queued_ms = period_ms.end;
    }
}

/// Returns whether the record is committed. Each caller tries again in a later round.
async fn commit(server: &Server, group: GroupId, record: ChunksScrubbed) -> bool {
    let record = ChunksScrubbed { topic_id: group.topic_id.as_bytes().to_vec(), partition: group.partition, ..record };
    server.commit_records(vec![Kind::ChunksScrubbed(record).into()]).await.is_ok()
}

/// Saves the outcome of a check in the metadata, for backups and for the partition's next leader.
pub(crate) async fn save_damage(server: &Server, group: GroupId, chunk: &Chunk, fault: Option<&Fault>) {
    let (recorded, mut record) =
        (server.image().damaged_chunks(group.topic_id, group.partition), ChunksScrubbed::default());
    let can_add = recorded.len() < RECORDED_CHUNKS_MAX;
    match (fault, recorded.contains(&chunk.nonce)) {
        (Some(Fault::Damaged), false) if can_add => record.damaged.push(chunk.nonce),
        (None, true) => record.resolved.push(chunk.nonce),
        _ => return,
    }
    commit(server, group, record).await;
}

/// Makes a leader check the chunks that are saved as damaged.
async fn load_damage(service: &Service, partition: &Partition) {
    let (server, group, mut resolved) = (&service.server, partition.group, Vec::new());
    let (recorded, term) =
        (server.image().damaged_chunks(group.topic_id, group.partition), established_term(partition));
    let remote = partition.remote();
    for nonce in recorded.into_iter().filter(|_| term.is_some() && established_term(partition) == term) {
        match remote.chunks().iter().find(|chunk| chunk.nonce == nonce) {
            Some(chunk) => service.suspects.add(group, *chunk),
            None => resolved.push(nonce),
        }
    }
    if !resolved.is_empty() {
        commit(server, group, ChunksScrubbed { resolved, ..ChunksScrubbed::default() }).await;
    }
}

/// Runs until the partition is removed from this node.
pub(crate) async fn run(service: &Service, partition: &Arc<Partition>) {
    let (mut timer, mut turns) = (CheckTimer::default(), Turns::default());
    while !partition.is_removed() {
        tokio::time::sleep(service.poll_interval()).await;
        if let Some(check) = partition.pending_chunk_check() {
            let are_intact = run_check(service, partition, &check).await.inspect_err(|error| {
                tracing::warn!(partition = %partition.dir_name(), %error, "could not verify the chunks of a log");
            });
            check.are_intact.get_or_init(|| are_intact.unwrap_or(false));
        }
        // A new leader starts at once.
        let progress =
            service.suspects.unchecked_count(partition.group) * 2 + u64::from(partition.upload_progress().is_some());
        if !timer.is_due(service, progress) {
            continue;
        }
        load_damage(service, partition).await;
        turns.advance(service, partition).await;
        if let Err(error) = check_suspects(service, partition).await {
            tracing::warn!(partition = %partition.dir_name(), %error, "could not verify a chunk; retrying later");
        }
    }
}

async fn run_check(service: &Service, partition: &Arc<Partition>, check: &Arc<ChunkCheck>) -> Result<bool> {
    // `check_suspects` retries these, so a waiting move does not download the others again.
    if check.chunks.iter().any(|chunk| service.suspects.is_damaged(partition.group, chunk)) {
        return Ok(false);
    }
    let mut are_intact = true;
    for chunk in &check.chunks {
        if Arc::strong_count(check) == 1 {
            return Ok(false);
        }
        service.check_store().await?;
        are_intact &= service.verify_or_repair(partition, *chunk).await?;
    }
    Ok(are_intact)
}

async fn check_suspects(service: &Service, partition: &Arc<Partition>) -> Result<()> {
    service.suspects.retain(partition.group, |chunk| is_listed(partition, chunk));
    let mut failures = 0;
    for (chunk, was_damaged) in service.suspects.round(partition.group) {
        if failures == FAILURES_PER_ROUND_MAX || partition.is_removed() || partition.pending_chunk_check().is_some() {
            break;
        }
        wait_for(&service.scrub_throttle, || service.server.config().leat_remote_scrub_bytes_per_second).await;
        service.scrub_throttle.borrow_mut().record(chunk.len.into());
        failures += usize::from(!service.verify_or_repair(partition, chunk).await? && was_damaged);
    }
    Ok(())
}
