//! Uploads the partitions that this broker captured: first their pins, then their pieces.

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use leat_cluster_api::Omission;
use leat_node::partition::Partition;
use leat_node::server::Server;
use leat_node::shard::Capture;
use leat_object_store::{Store, pin};
use leat_storage::snapshot::LostSegment;
use leat_storage::{Chunk, GroupId, Snapshot};

use crate::retention::{PendingLogs, Phase};
use crate::split::{Reusable, Split, Splitter};
use crate::wire::Progress;
use crate::writer::{KnownPieces, PieceWriter, by_hash};
use crate::{Error, Manifest, Part, PartitionEntry, PartitionSnapshot, Piece, PointId, Result, layout};

/// Partitions that are uploaded at a time, and pieces of each. Their product bounds the memory.
const PARTITIONS_IN_FLIGHT: usize = 4;
const PIECES_IN_FLIGHT: usize = 2;

/// Requests for small objects at a time.
pub(crate) const SMALL_REQUESTS_IN_FLIGHT: usize = 8;

const LOST_SEGMENTS: &str = "segments of its only replica are missing or unreadable";

/// A log's segments, and substitutes for those that a partial backup leaves out.
type Segments = (Snapshot, Vec<LostSegment>);

pub(crate) struct Upload<'a> {
    pub(crate) server: &'a Server,
    pub(crate) store: &'a Store,
    pub(crate) pending_logs: &'a PendingLogs,
    pub(crate) point: PointId,
    pub(crate) base: Option<PointId>,
    pub(crate) cut: u64,
    pub(crate) skips_lost: bool,
    pub(crate) progress: &'a RefCell<Progress>,
}

struct Source {
    capture: Arc<Capture>,
    /// Set if the segments were opened right after the cut.
    snapshot: Option<Segments>,
}

impl Source {
    /// An estimate, unless the segments are open. Blocking.
    fn bytes(&self) -> u64 {
        match &self.snapshot {
            Some((snapshot, _)) => snapshot.parts.iter().map(|part| u64::from(part.len)).sum(),
            None => self.capture.log_bytes(),
        }
    }
}

impl Upload<'_> {
    pub(crate) async fn run(&self, captures: Vec<Capture>) -> Result<Vec<PartitionEntry>> {
        // Leaves most of the file limit to the logs, since an open snapshot cannot be evicted.
        let segments_max = self.server.env.open_files.max() / 4;
        let skips_lost = self.skips_lost;
        let sources = run_blocking(move || open_early(captures, segments_max, skips_lost)).await?;
        let unopened = sources.iter().filter(|source| source.snapshot.is_none()).map(|source| &*source.capture);
        let offsets = unopened.map(|capture| (capture.partition.group, capture.checkpoint.log_start_offset));
        let retention_hold = self.pending_logs.hold(Phase::Upload, offsets);
        let pins = stream::iter(&sources).map(|source| self.write_pin(&source.capture));
        pins.buffer_unordered(SMALL_REQUESTS_IN_FLIGHT).try_collect::<()>().await?;

        let (bytes_total, sources) =
            run_blocking(move || Ok((sources.iter().map(Source::bytes).sum(), sources))).await?;
        self.progress.borrow_mut().bytes_total = bytes_total;
        let writer = PieceWriter::new(self.server, self.store, self.point).await?;
        let base = match self.base {
            Some(base) => ignore_damage(crate::load(self.store, &self.server.store_prefix(), base).await)?,
            None => None,
        };
        let base_entries: HashMap<GroupId, &PartitionEntry> =
            base.iter().flat_map(|base| &base.partitions).map(|entry| (entry.group, entry)).collect();
        let upload = async |Source { capture, snapshot }| {
            let snapshot = match snapshot {
                Some(snapshot) => Some(snapshot),
                None => {
                    let capture = capture.clone();
                    run_blocking(move || open(&capture, skips_lost)).await?
                }
            };
            let group = capture.partition.group;
            retention_hold.release(group);
            let base = base.as_ref().zip(base_entries.get(&group).copied());
            self.upload_partition(&writer, &capture, snapshot, base)
                .await
                .map_err(|error| in_partition(&capture, error))
        };
        let entries = stream::iter(sources).map(upload).buffer_unordered(PARTITIONS_IN_FLIGHT).try_collect().await?;
        self.progress.borrow_mut().uploaded_bytes = writer.uploaded_bytes.get();
        Ok(entries)
    }

    async fn write_pin(&self, capture: &Capture) -> Result<()> {
        let chunks = capture.checkpoint.remote.chunks();
        if !chunks.is_empty() {
            let name = layout::pin(&self.server.store_prefix(), capture.partition.group, self.point, self.cut);
            self.store.put(&name, Bytes::from(pin::encode(chunks.iter().map(Chunk::name)))).await?;
        }
        Ok(())
    }

    async fn upload_partition(
        &self,
        writer: &PieceWriter<'_>,
        capture: &Capture,
        snapshot: Option<Segments>,
        base: Option<(&Manifest, &PartitionEntry)>,
    ) -> Result<PartitionEntry> {
        let mut checkpoint = capture.checkpoint.clone();
        let mut entry = PartitionEntry {
            group: capture.partition.group,
            topic: capture.partition.topic.to_string(),
            log_start_offset: checkpoint.log_start_offset,
            end_offset: checkpoint.end_offset_at_applied,
            piece_bytes: 0,
            chunk_bytes: checkpoint.remote.bytes(),
            snapshot: Vec::new(),
        };
        let Some((Snapshot { meta, parts: segments }, lost)) = snapshot else {
            if entry.log_start_offset < entry.end_offset && self.skips_lost {
                self.omit(entry.omission(None, LOST_SEGMENTS));
            }
            return Ok(entry);
        };
        let earlier = match base {
            Some((manifest, entry)) => ignore_damage(manifest.read_snapshot(self.store, entry).await)?.flatten(),
            None => None,
        };
        let earlier_parts = earlier.as_ref().map_or(&[][..], |earlier| &earlier.parts);
        let reusable = Arc::new(Reusable::new(earlier_parts, |piece| writer.stored.contains(piece)));
        // If the earlier snapshot was unreadable, its own pieces are the damaged ones.
        let intact = earlier.iter().zip(base).flat_map(|(earlier, (_, entry))| earlier.pieces().chain(&entry.snapshot));
        let known = by_hash(intact);
        let mut parts = Vec::with_capacity(segments.len());
        for segment in segments {
            let salvages = salvages(capture, self.skips_lost);
            let splitter = run_blocking(move || Splitter::new(segment, salvages)).await?;
            parts.push(self.upload_segment(writer, &entry, splitter, &reusable, &known).await?);
        }
        for LostSegment { header, offsets, indexes } in lost {
            parts.push(Part { base_offset: offsets.start, header, pieces: vec![Piece::lost(indexes)] });
            self.omit(entry.omission(Some(offsets), LOST_SEGMENTS));
        }
        parts.sort_by_key(|part| part.base_offset);
        let start = parts.first().filter(|_| checkpoint.remote.is_empty()).map_or(0, |first| first.base_offset);
        if start > entry.log_start_offset {
            self.omit(entry.omission(Some(entry.log_start_offset..start), LOST_SEGMENTS));
            (entry.log_start_offset, checkpoint.log_start_offset) = (start, start);
        }
        let snapshot = PartitionSnapshot { checkpoint, meta, parts };
        entry.piece_bytes = snapshot.pieces().map(|piece| u64::from(piece.len)).sum();
        entry.snapshot = writer.write_value(snapshot.encode(), &known).await?;
        Ok(entry)
    }

    fn omit(&self, omission: Omission) {
        self.progress.borrow_mut().omissions.push(omission.into());
    }

    async fn upload_segment(
        &self,
        writer: &PieceWriter<'_>,
        entry: &PartitionEntry,
        splitter: Splitter,
        reusable: &Arc<Reusable>,
        known: &KnownPieces<'_>,
    ) -> Result<Part> {
        let (base_offset, len) = (splitter.part.base_offset, splitter.part.len);
        let header = splitter.header.clone();
        if let Some(pieces) = splitter.unchanged_pieces(reusable) {
            self.progress.borrow_mut().bytes_done += u64::from(len);
            return Ok(Part { base_offset, header, pieces });
        }
        let splits = stream::try_unfold(splitter, |mut splitter| {
            let reusable = reusable.clone();
            run_blocking(move || Ok(splitter.next(&reusable)?.map(|split| (split, splitter))))
        });
        let store = async |split| {
            let piece = match split {
                Split::Reused(piece) => piece,
                Split::Read(piece, bytes) => writer.write(piece, bytes, known).await?,
                Split::Lost(piece, offsets, cause) => {
                    self.omit(entry.omission(Some(offsets), cause));
                    piece
                }
            };
            self.progress.borrow_mut().bytes_done += u64::from(piece.len);
            Ok(piece)
        };
        let pieces = splits.map_ok(store).try_buffered(PIECES_IN_FLIGHT).try_collect().await?;
        Ok(Part { base_offset, header, pieces })
    }
}

/// Opens up to `segments_max` segments, so that nothing can delete or replace them. The logs that
/// are most likely to change come first, and the opened ones are first in the result.
fn open_early(mut captures: Vec<Capture>, mut segments_max: usize, skips_lost: bool) -> Result<Vec<Source>> {
    captures.sort_by_cached_key(|capture| {
        let (partition, checkpoint) = (&capture.partition, &capture.checkpoint);
        let is_trimmed = checkpoint.log_start_offset > 0 || !checkpoint.remote.is_empty();
        (!is_trimmed && !partition.config().cleanup_policy.compact, capture.segment_count())
    });
    let mut sources = Vec::with_capacity(captures.len());
    for capture in captures {
        let remaining = segments_max.checked_sub(capture.segment_count());
        let snapshot = if remaining.is_some() { open(&capture, skips_lost)? } else { None };
        segments_max = remaining.unwrap_or(segments_max);
        sources.push(Source { capture: Arc::new(capture), snapshot });
    }
    sources.sort_by_key(|source| source.snapshot.is_none());
    Ok(sources)
}

/// A damaged log is not salvaged while another replica may be intact: that one leads in the next attempt.
fn salvages(capture: &Capture, skips_lost: bool) -> bool {
    skips_lost && !capture.partition.may_have_better_copy()
}

pub(crate) fn is_corrupt(partition: &Partition) -> bool {
    partition.reader().is_some_and(|reader| reader.is_corrupt())
}

fn open(capture: &Capture, skips_lost: bool) -> Result<Option<Segments>> {
    capture.open(salvages(capture, skips_lost)).map_err(|reason| in_partition(capture, reason))
}

fn in_partition(capture: &Capture, reason: impl std::fmt::Display) -> Error {
    let remedy = if is_corrupt(&capture.partition) { "; --skip-lost leaves out what no replica has" } else { "" };
    Error::Failed(format!("partition {}: {reason}{remedy}", capture.partition.dir_name()))
}

/// A damaged or deleted base only makes the backup larger.
pub(crate) fn ignore_damage<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error @ Error::Store(_)) => Err(error),
        Err(Error::Omitted { .. }) => Ok(None),
        result => Ok(result.inspect_err(|error| tracing::warn!(%error, "cannot share data with a restore point")).ok()),
    }
}

/// Reads and hashes on the backup runtime's own threads, not on the disk pool that clients wait for.
async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(|error| Error::Failed(error.to_string()))?
}
