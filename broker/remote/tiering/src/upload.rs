//! A leader's uploads in one term. A chunk counts only once its entry is committed; until then the
//! object is an orphan, which a sweep deletes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use leat_node::clock::now_ms;
use leat_node::partition::{Partition, State, UploadProgress};
use leat_node::peers::PeerRequest;
use leat_object_store::layout;
use leat_protocol::records;
use leat_protocol::records::entry::{self, EntryKind};
use leat_replica::ProposalOutcome;
use leat_storage::{Chunk, LogReader, RemoteChange, UploadBacklog};

use crate::error::{Error, Result};
use crate::policy::{self, SweepSchedule, UploadTriggers};
use crate::replica::is_leading;
use crate::service::{Service, wait_for};
use crate::{disable, peers};

/// Bytes of control frames that one check searches for a pipeline's snapshot.
const SNAPSHOT_SEARCH_BYTES: u64 = 256 << 10;

pub(crate) struct Uploader<'a> {
    service: &'a Service,
    partition: &'a Arc<Partition>,
    term: u64,
    progress: UploadProgress,
    /// The entries before this index are uploaded, or are no snapshot of a pipeline.
    searched_until: u64,
}

impl<'a> Uploader<'a> {
    pub(crate) fn new(service: &'a Service, partition: &'a Arc<Partition>, term: u64) -> Self {
        Uploader { service, partition, term, progress: UploadProgress::default(), searched_until: 0 }
    }

    /// Changes the list once, if a change is due. Returns the wait before the next call; `None` if
    /// nothing was due.
    pub(crate) async fn step(&mut self, local_start_index: u64, schedule: &mut SweepSchedule) -> Option<Duration> {
        let result = self.change_list(local_start_index, schedule).await;
        let partition = self.partition;
        let wait = match result {
            Ok(has_changed) => {
                if self.progress.error.take().is_some() && self.progress.failures > 0 {
                    tracing::info!(partition = %partition.dir_name(), "uploads have recovered");
                }
                self.progress.failures = 0;
                has_changed.then_some(Duration::ZERO)
            }
            Err(_) if !is_leading(partition, self.term) => None,
            Err(wait @ Error::DisablingWaits(_)) => {
                let error = Some(wait.to_string());
                if self.progress.error != error {
                    tracing::warn!(partition = %partition.dir_name(), "{wait}");
                }
                self.progress = UploadProgress { error, ..UploadProgress::default() };
                Some(self.service.poll_interval())
            }
            Err(error) => {
                let failures = self.progress.failures.saturating_add(1);
                self.service.server.metrics.remote_uploads_failed.inc();
                if failures.is_power_of_two() {
                    tracing::warn!(partition = %partition.dir_name(), %error, failures, "could not upload a chunk; retrying");
                }
                (self.progress.failures, self.progress.error) = (failures, Some(error.to_string()));
                Some(Duration::from_millis(policy::backoff_ms(failures, rand::random())))
            }
        };
        partition.set_upload_progress(Some(self.progress.clone()));
        wait
    }

    async fn change_list(&mut self, local_start_index: u64, schedule: &mut SweepSchedule) -> Result<bool> {
        let (config, remote) = (self.partition.config(), self.partition.remote());
        let is_uploading = config.remote_storage_enable && !config.remote_log_copy_disable;
        // Retention leaves a chunk of control frames at the log start. Only pipelines could need it.
        let is_useless = |chunk: &Chunk| chunk.base_offset == chunk.end_offset && !chunk.has_pipeline_frames;
        let has_no_records = self.partition.log_start() == self.partition.high_watermark();
        // A trim to the end of such a list can delete the entries that would continue it.
        let is_detached = |last: &Chunk| {
            last.end_offset <= self.partition.log_start()
                && self.partition.reader().is_some_and(|reader| last.next_index < reader.first_index())
        };
        let is_obsolete = (has_no_records && remote.chunks().iter().all(is_useless))
            || remote.chunks().last().is_some_and(is_detached);
        if let Some(last) = remote.chunks().last().filter(|_| is_obsolete || disable::is_requested(self.partition)) {
            let (server, partition) = (&self.service.server, self.partition);
            let outcome = match is_obsolete {
                true => server.shard(partition).change_remote(partition, RemoteChange::Cleared, self.term).await,
                false => disable::step(server, partition, last, self.term).await?,
            };
            return committed(outcome).map(|()| true);
        }
        let reader = self.partition.reader().filter(|_| is_uploading && !has_no_records);
        let backlog = reader.as_ref().map(|reader| self.backlog(reader)).transpose()?.flatten();
        let (Some(reader), Some(backlog)) = (reader, backlog) else {
            (self.progress.pending_bytes, self.progress.pending_since_ms) = (0, None);
            return Ok(false);
        };
        self.progress.pending_bytes = backlog.bytes;
        if self.progress.pending_since_ms.is_none()
            && (!backlog.offsets.is_empty() || self.has_snapshot(&reader, &backlog)?)
        {
            self.progress.pending_since_ms = Some(backlog.written_ms.min(now_ms()));
        }
        self.partition.set_upload_progress(Some(self.progress.clone()));

        let broker = self.service.server.config();
        let age_ms = self.progress.pending_since_ms.map(|since_ms| u64::try_from(now_ms() - since_ms).unwrap_or(0));
        let is_overdue = age_ms.is_some_and(|age_ms| age_ms >= broker.leat_remote_upload_interval_ms);
        let chunk_bytes = broker.leat_remote_chunk_bytes;
        if !policy::is_upload_due(&backlog, UploadTriggers { chunk_bytes, is_overdue, local_start_index }) {
            return Ok(false);
        }
        if remote.is_empty() {
            self.check_first_chunk(&backlog).await?;
        }
        self.upload(&reader, &backlog, chunk_bytes, schedule).await.map(|()| true)
    }

    /// Fails if chunks would lack records, or have aborted ones that another replica has compacted.
    /// That replica may have forgotten their transactions, and would serve them as committed.
    async fn check_first_chunk(&self, backlog: &UploadBacklog) -> Result<()> {
        let (server, partition) = (&self.service.server, self.partition);
        if backlog.offsets.start > partition.log_start() {
            return Err(Error::NoEntriesAtLogStart(backlog.offsets.start));
        }
        let Some(first_abort) = partition.first_abort_offset() else { return Ok(()) };
        for node in peers::of(server, partition) {
            let response = server.peers.call(node, PeerRequest::CleanEnd(partition.group.into())).await;
            let clean_end = response.map_err(|error| Error::UnknownCleanEnd(node, error.message))?.cast_signed();
            if clean_end > first_abort {
                return Err(Error::NoEntriesAtLogStart(clean_end));
            }
        }
        Ok(())
    }

    fn backlog(&self, reader: &LogReader) -> Result<Option<UploadBacklog>> {
        let partition = self.partition;
        // Open transactions are published before their entries count as applied.
        let applied = partition.applied();
        Ok(reader.upload_backlog(
            &partition.remote(),
            partition.log_start(),
            applied,
            partition.first_unstable_offset(),
        )?)
    }

    /// Whether a backlog of control frames has a snapshot of a pipeline.
    fn has_snapshot(&mut self, reader: &LogReader, backlog: &UploadBacklog) -> Result<bool> {
        let first = self.searched_until.clamp(backlog.entries.start, backlog.entries.end);
        let frames = reader.read_entries(first, backlog.entries.end, SNAPSHOT_SEARCH_BYTES)?;
        let found = frames.iter().position(|frame| matches!(entry::parse(frame), Ok(Some((EntryKind::Base, _)))));
        self.searched_until = first + found.unwrap_or(frames.len()) as u64;
        Ok(found.is_some())
    }

    async fn upload(
        &mut self,
        reader: &LogReader,
        backlog: &UploadBacklog,
        chunk_bytes: u64,
        schedule: &mut SweepSchedule,
    ) -> Result<()> {
        let (service, partition) = (self.service, self.partition);
        service.check_store().await?;
        let nonce = crate::owner::new_nonce(service).await?;
        let permit = service.reserve_memory(backlog.bytes).await;
        wait_for(&service.throttle, || service.server.config().remote_log_manager_copy_max_bytes_per_second).await;
        if !is_leading(partition, self.term) {
            return Err(not_leader());
        }
        let entries = &backlog.entries;
        let (mut chunk, bytes) = match reader.build_chunk(entries.start, entries.end, chunk_bytes, self.term, nonce) {
            // Retention has passed the entries meanwhile.
            Err(_) if reader.first_index() > entries.start && partition.log_start() > backlog.offsets.start => {
                return Ok(());
            }
            built => built?,
        };
        if let Some((newest, control_bytes)) = control_frames(&bytes, service.parse_frame) {
            (chunk.newest_pipeline, chunk.control_bytes) = (chunk.has_pipeline_frames.then_some(newest), control_bytes);
        }
        service.throttle.borrow_mut().record(chunk.len.into());
        let name = layout::chunk(&service.server.store_prefix(), partition.group, &chunk);
        let stored = service.store.put(&name, bytes).await;
        drop(permit);
        if partition.state() == State::Deleted {
            // The metadata leader may have purged the topic already.
            crate::delete(&service.server, &service.store, vec![name]).await?;
            return Err(not_leader());
        }
        let outcome = match stored {
            Ok(()) => Ok(service
                .server
                .shard(partition)
                .change_remote(partition, RemoteChange::ChunkAdded(chunk), self.term)
                .await),
            Err(error) => Err(Error::Store(error)),
        };
        if let Ok(ProposalOutcome::Appended { .. }) = outcome {
            service.server.metrics.remote_uploads.inc();
            service.server.metrics.remote_upload_bytes.inc_by(chunk.len.into());
            self.progress.pending_bytes = backlog.bytes.saturating_sub(chunk.len.into());
            self.progress.pending_since_ms = None;
        }
        // Retention can also remove the chunk before the task has seen it in the list.
        if partition.remote().chunks().last() != Some(&chunk) {
            schedule.add_candidate(chunk.name(), service.elapsed_ms(), service.delete_delay_ms());
        }
        match outcome? {
            // The log start has moved, so the next chunk starts elsewhere.
            ProposalOutcome::Rejected(..) if partition.log_start() >= chunk.end_offset => Ok(()),
            outcome => committed(outcome),
        }
    }
}

/// Returns the number of the pipeline whose start or snapshot a frame holds: 0 for any other frame,
/// and `None` for a malformed one.
pub type FrameParser = fn(Bytes) -> Option<u64>;

/// The highest number of a pipeline that has its start or a snapshot in a chunk's object, or 0, and
/// the size of all control frames. That includes the footer, since snapshots cause further chunks.
fn control_frames(object: &Bytes, parse_frame: FrameParser) -> Option<(u64, u32)> {
    records::split(object).try_fold((0_u64, 0_u32), |(newest, bytes), frame| {
        let (header, frame) = frame.ok()?;
        let control_bytes = if header.is_entry() { u32::try_from(frame.len()).ok()? } else { 0 };
        Some((newest.max(parse_frame(frame)?), bytes.checked_add(control_bytes)?))
    })
}

fn committed(outcome: ProposalOutcome) -> Result<()> {
    match outcome {
        ProposalOutcome::Appended { .. } | ProposalOutcome::Duplicate { .. } => Ok(()),
        ProposalOutcome::NotLeader => Err(not_leader()),
        ProposalOutcome::Rejected(_, reason) => Err(Error::NotCommitted(reason)),
    }
}

fn not_leader() -> Error {
    Error::NotCommitted("this replica does not lead, or awaits repair".to_owned())
}
