//! Log compaction: retains the latest record of each key, at its original offset. docs/internals/disk.md
//! ("Compaction") describes the on-disk changes and their order. Each batch is reduced to what
//! Kafka's cleaner would leave.
//!
//! ```text
//!   log start        clean end                    limit
//!      |  [ clean       |  [ dirty      ]  [ dirty  ] |  [ active ]
//!      |                |   1. map: key -> latest offset, until the map is full
//!      |  2. rewrite ---+--------------------------->    each group of adjacent segments into one; then
//!      |                                    clean end = end of the mapped range
//! ```
//!
//! A [`Compaction`] is one pass. Each [`Compaction::step`] does a bounded amount of work, so that
//! the caller can throttle. The pass returns each cleaned segment as a [`Swap`], which the log's
//! writer thread swaps in. It never modifies the log itself, and cleans only what a saved
//! checkpoint covers.

mod cleanable;
mod filter;
mod frames;
mod offset_map;
mod offset_set;
mod pacer;
mod spans;
#[cfg(test)]
mod tests;
mod transactions;
#[cfg(test)]
mod transactions_tests;
mod writer;

use std::collections::{HashMap, VecDeque};
use std::path::Path;
use std::sync::Arc;

use leat_protocol::records::{BatchError, BatchHeader};

use crate::env::Env;
use crate::error::{Error, Result};
use crate::log::manifest::{Manifest, SwapRange};
use crate::log::{LogConfig, LogIdentity, Swap};
use crate::reader::LogReader;
use crate::segment::header::{CleanedEnd, SegmentHeader};
use crate::segment::index::{OFFSET_INDEX_ENTRY_LEN, TIME_INDEX_ENTRY_LEN};
use crate::segment::name::FileKind;

use self::cleanable::SourceSegment;
use self::filter::{BatchAction, Filter};
use self::frames::FrameReader;
use self::offset_map::OffsetMap;
use self::pacer::Pacer;
use self::spans::Spans;
use self::transactions::OngoingTransactions;
use self::writer::CleanedSegmentWriter;

pub use self::cleanable::DirtyStats;
pub use self::transactions::AbortedTransactions;

/// Compaction settings, each documented with its Kafka name.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Config {
    /// `min.compaction.lag.ms`: newer segments are not cleaned.
    pub min_lag_ms: u64,
    /// `max.compaction.lag.ms`: older records are cleaned regardless of the dirty ratio.
    pub max_lag_ms: u64,
    /// `min.cleanable.dirty.ratio`: the log is cleaned only if its dirty ratio is higher.
    pub min_dirty_ratio: f64,
    /// `delete.retention.ms`: how long a tombstone is retained.
    pub delete_retention_ms: u64,
    /// `log.cleaner.dedupe.buffer.size`: size of the offset map. If the keys do not all fit, the
    /// log needs several passes.
    pub map_bytes_max: usize,
    /// `log.cleaner.io.buffer.load.factor`: maximum load factor of the offset map.
    pub map_load_factor: f64,
}

/// Upper bound of the cleanable part of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limit {
    /// The applied index of the saved checkpoint.
    pub applied: u64,
    /// The last stable offset.
    pub last_stable_offset: i64,
}

/// The inputs of a pass other than its configuration.
#[derive(Debug, Clone)]
pub struct CompactionRequest {
    pub limit: Limit,
    pub now_ms: i64,
    /// Maps each producer id in the broker's producer state to that producer's last offset.
    pub producers: HashMap<i64, i64>,
    /// Every aborted transaction below the last stable offset.
    pub aborted: AbortedTransactions,
    /// Secret key of the offset map's hash function; differs for each pass (see `offset_map`).
    pub hash_key: [u8; 16],
}

/// The result of a step.
#[derive(Debug)]
pub enum Step {
    /// This many bytes were read and written; more work remains.
    More { bytes: u64 },
    /// A cleaned segment: swap it in ([`Log::swap_in`](crate::Log::swap_in)) before the next step.
    Swap(Box<Swap>),
    /// The pass has finished.
    Done(Outcome),
}

/// Statistics of a pass.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Outcome {
    pub bytes_read: u64,
    pub bytes_before: u64,
    pub bytes_after: u64,
    pub segments_before: usize,
    pub segments_after: usize,
    /// Below this offset no key has two records.
    pub clean_end: i64,
    /// Not all keys fit in the offset map, so there is more to clean.
    pub is_partial: bool,
}

/// One compaction pass over a log.
#[derive(Debug)]
pub struct Compaction {
    env: Env,
    directory: Arc<Path>,
    identity: LogIdentity,
    config: LogConfig,
    log_start: i64,
    first_dirty_offset: i64,
    sources: Vec<SourceSegment>,
    filter: Filter,
    spans: Spans,
    pacer: Pacer,
    phase: Phase,
    manifest: Manifest,
    outcome: Outcome,
}

#[derive(Debug)]
enum Phase {
    /// Adding the keys of the source at `source_index` to the offset map.
    Map {
        source_index: usize,
        frames: Option<FrameReader>,
    },
    /// Writing the cleaned segments: `group` is in progress, and `groups` are still to be written.
    Write {
        groups: VecDeque<Vec<SourceSegment>>,
        group: Option<Box<SegmentGroup>>,
    },
    Done,
}

/// Adjacent segments that are merged into one.
#[derive(Debug)]
struct SegmentGroup {
    sources: Vec<SourceSegment>,
    source_index: usize,
    frames: Option<FrameReader>,
    writer: CleanedSegmentWriter,
}

impl Compaction {
    /// Starts a pass over the currently cleanable segments; `None` if there are none. A log can
    /// have only one pass at a time.
    pub fn start(
        reader: &LogReader,
        log_config: LogConfig,
        config: &Config,
        request: CompactionRequest,
    ) -> Result<Option<Self>> {
        let log_start = reader.log_start_offset();
        let (first_dirty_offset, sources, mut manifest) = reader.with_view(|view| {
            let first_dirty = cleanable::first_dirty_offset(view, log_start);
            Ok((
                first_dirty,
                reader.cleanable_segments(view, first_dirty, config, request.limit, request.now_ms)?,
                Manifest::from_view(view),
            ))
        })?;
        let Some(last) = sources.last().filter(|last| last.end_offset > first_dirty_offset) else { return Ok(None) };
        let (env, directory, identity) = last.segment.location();
        clear_previous_swap(&env, &directory, &identity, &mut manifest)?;
        let cleanable_end = last.end_offset;
        let dirty_sources = sources.iter().filter(|source| source.end_offset > first_dirty_offset);
        let dirty_bytes = dirty_sources.map(|source| source.segment.log_len()).sum::<Result<u64>>()?;
        let dirty_offsets = first_dirty_offset..cleanable_end;
        let offset_map = OffsetMap::new(dirty_offsets, config.map_bytes_max, config.map_load_factor, request.hash_key);
        let filter = Filter {
            offset_map,
            mapped_until: first_dirty_offset,
            cleanable_end,
            first_dirty_offset,
            aborted: request.aborted,
            ongoing_transactions: OngoingTransactions::default(),
            producer_last_offsets: request.producers,
            now_ms: request.now_ms,
            new_delete_horizon_ms: request.now_ms.saturating_add_unsigned(config.delete_retention_ms),
        };
        let phase = Phase::Map { source_index: 0, frames: None };
        let outcome = Outcome::default();
        let config = log_config;
        let pacer = Pacer::new(env.append_syncs());
        let pass = Self {
            env,
            directory,
            identity,
            config,
            log_start,
            first_dirty_offset,
            sources,
            filter,
            spans: Spans::new(dirty_bytes),
            pacer,
            phase,
            manifest,
            outcome,
        };
        Ok(Some(pass))
    }

    /// Reads and writes about `bytes_max` bytes, then returns. An error ends the pass and leaves
    /// the log unchanged.
    pub fn step(&mut self, bytes_max: u64) -> Result<Step> {
        match self.phase {
            Phase::Map { .. } => self.map(bytes_max),
            Phase::Write { .. } => self.write(bytes_max),
            Phase::Done => Ok(Step::Done(self.outcome)),
        }
    }

    fn map(&mut self, bytes_max: u64) -> Result<Step> {
        let Phase::Map { source_index, frames } = &mut self.phase else { return Ok(Step::More { bytes: 0 }) };
        let mut bytes = 0;
        let all_keys_fit = loop {
            if bytes >= bytes_max {
                self.outcome.bytes_read += bytes;
                return Ok(Step::More { bytes });
            }
            let Some(source) = self.sources.get(*source_index) else { break true };
            if source.end_offset <= self.first_dirty_offset {
                *source_index += 1;
                continue;
            }
            let frame_reader = match frames {
                Some(frame_reader) => frame_reader,
                None => frames.insert(FrameReader::open(source)?),
            };
            let Some((header, batch)) = frame_reader.next(source)? else {
                (*source_index, *frames) = (*source_index + 1, None);
                self.filter.mapped_until = source.end_offset;
                self.spans.interrupt();
                continue;
            };
            bytes += batch.len() as u64;
            match self.filter.map_keys(&header, &batch, self.first_dirty_offset) {
                Ok(true) if self.filter.is_skippable(&header) => self.spans.extend(source, frame_reader, &header),
                Ok(true) => self.spans.interrupt(),
                Ok(false) => break false,
                // The batch's keys are unknown, so it is retained.
                Err(error) => {
                    warn_unreadable(source, &header, &error);
                    self.spans.interrupt();
                }
            }
        };
        self.outcome.bytes_read += bytes;
        self.outcome.is_partial = !all_keys_fit;
        self.outcome.clean_end = self.filter.mapped_until;
        let mapped_until = self.filter.mapped_until;
        self.sources.retain(|source| source.segment.base_offset < mapped_until);
        let groups = group_segments(&self.sources, &self.config)?;
        self.phase = Phase::Write { groups, group: None };
        Ok(Step::More { bytes })
    }

    fn write(&mut self, bytes_max: u64) -> Result<Step> {
        let Phase::Write { groups, group } = &mut self.phase else { return Ok(Step::More { bytes: 0 }) };
        let current_group = match group {
            Some(current_group) => current_group,
            None => match groups.pop_front() {
                None => {
                    self.phase = Phase::Done;
                    return Ok(Step::Done(self.outcome));
                }
                Some(sources) => {
                    let header = cleaned_header(&sources, self.identity, self.log_start)?;
                    let writer = CleanedSegmentWriter::create(
                        &self.env,
                        &self.directory,
                        header,
                        self.config.index_interval_bytes,
                    )?;
                    group.insert(Box::new(SegmentGroup { sources, source_index: 0, frames: None, writer }))
                }
            },
        };
        let mut bytes = 0;
        while bytes < bytes_max {
            match current_group.step(&mut self.filter, &mut self.spans, &mut self.pacer)? {
                Some(step_bytes) => bytes += step_bytes,
                None => {
                    let is_last_group = groups.is_empty();
                    let Some(finished_group) = group.take() else { break };
                    self.outcome.bytes_read += bytes;
                    return self.commit(*finished_group, is_last_group).map(|swap| Step::Swap(Box::new(swap)));
                }
            }
        }
        self.outcome.bytes_read += bytes;
        Ok(Step::More { bytes })
    }

    /// Commits a group: from here on, its cleaned segment supersedes the sources.
    fn commit(&mut self, group: SegmentGroup, is_last_group: bool) -> Result<Swap> {
        let SegmentGroup { sources, writer, .. } = group;
        let (Some(first), Some(last)) = (sources.first(), sources.last()) else {
            return Err(Error::InvalidFrame { what: "a group without a segment".into() });
        };
        let range = SwapRange { base_offset: first.segment.base_offset, end_offset: last.end_offset };
        if last.next_index > self.manifest.first_index {
            (self.manifest.first_index, self.manifest.previous_term) = (last.next_index, last.last_term);
        }
        if is_last_group {
            self.manifest.clean_end = self.manifest.clean_end.max(self.filter.mapped_until);
        }
        self.manifest.swap = Some(range);
        // This also syncs the directory entries, including those of the previous swap.
        let finished = writer.finish(&mut self.pacer)?;
        // Even if saving fails, the manifest on disk may refer to the files, so do not remove them.
        let segment = finished.persist();
        self.manifest.save(&self.env, &self.directory, &self.identity)?;
        let mut source_bytes = 0;
        for source in &sources {
            source_bytes += source.segment.log_len()?;
        }
        self.outcome.bytes_before += source_bytes;
        self.outcome.bytes_after += segment.log_len()?;
        self.outcome.segments_before += sources.len();
        self.outcome.segments_after += 1;
        let sources = sources.into_iter().map(|source| source.segment).collect();
        Ok(Swap { segment, sources, range, manifest: self.manifest })
    }
}

impl SegmentGroup {
    /// Processes the next batch or skips the next span. Returns how many bytes it read and wrote;
    /// `None` at the end.
    fn step(&mut self, filter: &mut Filter, spans: &mut Spans, pacer: &mut Pacer) -> Result<Option<u64>> {
        let Some(source) = self.sources.get(self.source_index) else { return Ok(None) };
        let frames = match &mut self.frames {
            Some(open) => open,
            None => self.frames.insert(FrameReader::open(source)?),
        };
        if let Some(span) = spans.take(source, frames)
            && filter.offset_map.are_all_superseded(span.offsets)
        {
            frames.seek(span.end);
            return Ok(Some(0));
        }
        let Some((header, batch)) = frames.next(source)? else {
            (self.source_index, self.frames) = (self.source_index + 1, None);
            return Ok(Some(0));
        };
        let action = filter.filter_batch(&header, &batch).unwrap_or_else(|error| {
            warn_unreadable(source, &header, &error);
            BatchAction::Keep
        });
        let written = match action {
            BatchAction::Keep => {
                self.writer.append(&header, &batch, pacer)?;
                batch.len()
            }
            BatchAction::Replace(retained) => {
                let header = BatchHeader::parse(&retained).map_err(|e| Error::InvalidFrame { what: e.to_string() })?;
                self.writer.append(&header, &retained, pacer)?;
                retained.len()
            }
            BatchAction::Drop => 0,
        };
        Ok(Some((batch.len() + written) as u64))
    }
}

/// Removes an earlier swap, completed or abandoned, from the manifest so that it is not mistaken
/// for one of this pass.
fn clear_previous_swap(env: &Env, directory: &Path, identity: &LogIdentity, manifest: &mut Manifest) -> Result<()> {
    let saved = match Manifest::load(env, directory, identity) {
        // The pass replaces it.
        Err(Error::Corrupt { .. }) => None,
        saved => saved?,
    };
    if saved.is_some_and(|saved| saved.swap.is_some()) {
        env.fs.sync_dir(directory).map_err(|e| Error::io("sync", directory, e))?;
        manifest.save(env, directory, identity)?;
    }
    Ok(())
}

/// Groups adjacent segments; each group becomes one segment. As in Kafka, grouping uses the size
/// before cleaning.
fn group_segments(sources: &[SourceSegment], config: &LogConfig) -> Result<VecDeque<Vec<SourceSegment>>> {
    let mut groups: VecDeque<Vec<SourceSegment>> = VecDeque::new();
    let mut sizes = [0; 3];
    for source in sources {
        source.segment.open()?;
        let extent = source.segment.extent();
        let source_size = [
            u64::from(extent.log_len),
            (extent.index * OFFSET_INDEX_ENTRY_LEN) as u64,
            (extent.timeindex * TIME_INDEX_ENTRY_LEN) as u64,
        ];
        let max = [config.segment_bytes, config.segment_index_bytes, config.segment_index_bytes].map(u64::from);
        let fits = sizes.iter().zip(source_size).zip(max).all(|((size, source_size), max)| size + source_size <= max);
        match groups.back_mut() {
            Some(group_segments)
                if fits && i32::try_from(source.end_offset - group_segments[0].segment.base_offset).is_ok() =>
            {
                group_segments.push(source.clone());
                sizes.iter_mut().zip(source_size).for_each(|(size, source_size)| *size += source_size);
            }
            _ => {
                groups.push_back(vec![source.clone()]);
                sizes = source_size;
            }
        }
    }
    Ok(groups)
}

/// The header of a cleaned segment.
fn cleaned_header(sources: &[SourceSegment], identity: LogIdentity, log_start_offset: i64) -> Result<SegmentHeader> {
    let (Some(first), Some(last)) = (sources.first(), sources.last()) else {
        return Err(Error::InvalidFrame { what: "a group without a segment".into() });
    };
    let (first_header, last_header) = (first.segment.header()?, last.segment.header()?);
    Ok(SegmentHeader {
        identity,
        log_start_offset,
        created_ms: last_header.created_ms,
        producers_checksum: 0,
        membership_index: last_header.membership_index,
        membership: last_header.membership.clone(),
        cleaned: Some(CleanedEnd {
            next_index: last.next_index,
            end_offset: last.end_offset,
            last_term: last.last_term,
        }),
        ..first_header.clone()
    })
}

fn warn_unreadable(source: &SourceSegment, header: &BatchHeader, error: &BatchError) {
    let (log, offset) = (source.segment.path(FileKind::Log), header.base_offset);
    tracing::warn!(log = %log.display(), offset, %error, "keeping a batch whose records can't be read");
}
