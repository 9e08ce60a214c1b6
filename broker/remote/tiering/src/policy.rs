//! When to upload and what to delete. Nothing here reads a clock, a disk or the store.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use leat_replica::{TERMS_SKIPPED_PER_LOSS, is_rollback};
use leat_storage::{Chunk, RemoteLog, UploadBacklog};

/// The bounds of the time between two sweeps of a prefix.
const SWEEP_INTERVAL_MS_MIN: u64 = 100;
const SWEEP_INTERVAL_MS_MAX: u64 = 24 * 3_600_000;

/// The longest time between sweeps while chunks are pinned, in multiples of the delay.
const PINNED_SWEEP_DELAYS: u64 = 6;

/// See docs/internals/disk.md, "Chunks".
const CHUNK_HEADER_BYTES: u32 = 156;

const BACKOFF_MS_MIN: u64 = 100;
const BACKOFF_MS_MAX: u64 = 30_000;

/// What can make an upload due.
#[derive(Debug, Clone, Copy)]
pub struct UploadTriggers {
    pub chunk_bytes: u64,
    /// Whether records or a pipeline's snapshot have waited for `leat.remote.upload.interval.ms`.
    /// Other control frames do not count: each upload appends one, so uploads would never end.
    pub is_overdue: bool,
    /// Local retention would delete the entries before this index.
    pub local_start_index: u64,
}

pub fn is_upload_due(backlog: &UploadBacklog, triggers: UploadTriggers) -> bool {
    backlog.bytes >= triggers.chunk_bytes || triggers.is_overdue || backlog.entries.start < triggers.local_start_index
}

/// The wait after consecutive failures. `random` spreads it over its upper half.
pub fn backoff_ms(failures: u32, random: u64) -> u64 {
    let half = (BACKOFF_MS_MIN << failures.saturating_sub(1).min(16)).min(BACKOFF_MS_MAX) / 2;
    half + random % (half + 1)
}

/// The names that are chunks, are not in `remote`, and were uploaded in `term` or before.
///
/// The caller must lead in `term`, have applied all entries of earlier terms, and have no upload or
/// proposal in progress. Then no such chunk can be added to the list any more. A chunk of a later
/// term belongs to a leader that the caller has not heard of yet.
pub fn unreferenced<'a>(names: impl Iterator<Item = &'a str>, remote: &RemoteLog, term: u64) -> BTreeSet<String> {
    let listed: BTreeSet<String> = remote.chunks().iter().map(Chunk::name).collect();
    let is_resolved = |name: &&str| Chunk::term_of_name(name).is_some_and(|uploaded_in| uploaded_in <= term);
    names.filter(is_resolved).filter(|name| !listed.contains(*name)).map(str::to_owned).collect()
}

/// Whether a log with `offsets`, which is led in `term`, has no use for an [`unreferenced`] chunk:
/// retention has passed it, or listed chunks have replaced it. Any other may be the only copy of
/// records that the log has lost in a restore or a forced recovery.
pub fn is_superseded(name: &str, size: u64, remote: &RemoteLog, offsets: &Range<i64>, term: u64) -> bool {
    let Some(Chunk { base_offset, term: uploaded_in, .. }) = Chunk::from_name(name) else { return false };
    if base_offset < offsets.start {
        return true;
    }
    // After a loss, offsets are reused.
    if is_rollback(uploaded_in, term) {
        return false;
    }
    let replacements = replacements(base_offset, size, remote);
    // A log without records drops its last chunks, which have only control frames.
    *offsets == (base_offset..base_offset) || replacements.map(|chunk| u64::from(chunk.len)).sum::<u64>() >= size
}

/// The listed chunks that have the records of an orphan: those that it starts in or with, and the
/// following ones up to its size.
pub fn replacements(base_offset: i64, size: u64, remote: &RemoteLog) -> impl Iterator<Item = &Chunk> {
    let later = remote.chunks().iter().filter(move |it| it.base_offset >= base_offset || it.end_offset > base_offset);
    let mut frame_bytes = 0;
    later.take_while(move |chunk| {
        let is_needed = frame_bytes < size;
        if chunk.base_offset >= base_offset {
            frame_bytes += u64::from(chunk.len.saturating_sub(chunk.footer_len).saturating_sub(CHUNK_HEADER_BYTES));
        }
        is_needed
    })
}

/// Removes the chunks that a copy of the cluster has uploaded. The cluster's own have one of `tags`, or
/// precede the first that has: they are from feature level 4, or from a restore point.
pub fn without_foreign(mut chunks: Vec<Chunk>, tags: &[u32]) -> Vec<Chunk> {
    let is_tagged = |chunk: &Chunk| tags.contains(&(chunk.nonce as u32));
    if let Some((term, offset)) = chunks.iter().filter(|it| is_tagged(it)).map(|it| (it.term, it.base_offset)).min() {
        chunks
            .retain(|it| is_tagged(it) || is_rollback(it.term, term) || (it.term <= term && it.base_offset <= offset));
    }
    chunks
}

/// The unlisted chunks that may continue a recovered log after `end_offset`, in the order in which to
/// try them. `recovery_term` is the term in which a forced recovery started the log, or 0 after
/// `leat broker recover`. `term` is the current one.
pub fn history(
    mut chunks: Vec<Chunk>,
    remote: &RemoteLog,
    end_offset: i64,
    recovery_term: u64,
    term: u64,
) -> Vec<Chunk> {
    // Later chunks are those of the new log, or of a copy of the cluster.
    let lost_term = recovery_term.saturating_sub(TERMS_SKIPPED_PER_LOSS);
    let is_too_late = |chunk: &Chunk| lost_term > 0 && is_rollback(lost_term, chunk.term);
    // Earlier ones belong to a log that an earlier restore has abandoned.
    let last = remote
        .chunks()
        .iter()
        .rfind(|chunk| if recovery_term == 0 { is_rollback(chunk.term, term) } else { chunk.term < recovery_term });
    let is_too_early = |chunk: &Chunk| last.is_some_and(|last| is_rollback(chunk.term, last.term));
    let listed: BTreeSet<String> = remote.chunks().iter().map(Chunk::name).collect();
    chunks.retain(|chunk| !listed.contains(&chunk.name()) && !is_too_late(chunk) && !is_too_early(chunk));
    // Of one leader's chunks that start within the log, only the last can pass its end.
    chunks.sort_by_key(|chunk| chunk.base_offset);
    let mut starts = BTreeMap::new();
    starts.extend(chunks.iter().filter(|it| it.base_offset <= end_offset).map(|it| (it.term, it.base_offset)));
    chunks.retain(|chunk| starts.get(&chunk.term).is_none_or(|start: &i64| chunk.base_offset >= *start));
    chunks.sort_by_key(|chunk| (chunk.base_offset.max(end_offset), Reverse(chunk.term)));
    chunks
}

/// Whether a chunk's turn to be verified is in this period of Unix time. Its nonce fixes its place in
/// each interval, so the work is spread evenly, and one time records the progress.
pub fn is_scrub_due(chunk: &Chunk, period_ms: &Range<u64>, interval_ms: u64) -> bool {
    let turns_until = |ms: u64| ms.saturating_add(chunk.nonce % interval_ms) / interval_ms;
    interval_ms > 0 && turns_until(period_ms.end) > turns_until(period_ms.start.max(chunk.written_ms.unsigned_abs()))
}

/// Times the sweeps of one prefix. After anything that can leave an object behind, the interval
/// starts at the deletion delay and doubles up to a day, which also finds a PUT that completes
/// long after its timeout. Times are milliseconds of a monotonic clock.
#[derive(Debug, Default)]
pub struct SweepSchedule {
    /// The unreferenced chunks, and when each was first seen to be so.
    candidates: BTreeMap<String, u64>,
    interval_ms: u64,
    next_ms: u64,
}

impl SweepSchedule {
    pub fn is_due(&self, now_ms: u64) -> bool {
        now_ms >= self.next_ms
    }

    /// Notes a chunk that was trimmed, or whose upload failed.
    pub fn add_candidate(&mut self, name: String, now_ms: u64, delay_ms: u64) {
        // Bounds the candidates while the store is down. The next listing finds any that is missing.
        const CANDIDATES_MAX: usize = 4096;
        if self.candidates.len() < CANDIDATES_MAX {
            self.candidates.entry(name).or_insert(now_ms);
        }
        self.interval_ms = 0;
        self.next_ms = self.next_ms.min(now_ms.saturating_add(delay_ms));
    }

    /// Records the result of a listing that ran from `started_ms` to `now_ms`. Returns the chunks
    /// that had been unreferenced for `delay_ms` when it started: a restore point that has one of
    /// them has written its pin by then.
    pub fn on_listing(
        &mut self,
        unreferenced: BTreeSet<String>,
        started_ms: u64,
        now_ms: u64,
        delay_ms: u64,
    ) -> BTreeSet<String> {
        let known = std::mem::take(&mut self.candidates);
        let mut expired = BTreeSet::new();
        for name in unreferenced {
            let since_ms = known.get(&name).copied();
            if since_ms.is_some_and(|since_ms| since_ms.saturating_add(delay_ms) <= started_ms) {
                expired.insert(name.clone());
            }
            self.candidates.insert(name, since_ms.unwrap_or(now_ms));
        }
        let interval_ms_min = delay_ms.max(SWEEP_INTERVAL_MS_MIN);
        let is_any_waiting = self.candidates.len() > expired.len();
        let doubled = self.interval_ms.saturating_mul(2).min(SWEEP_INTERVAL_MS_MAX);
        self.interval_ms = if is_any_waiting { interval_ms_min } else { doubled.max(interval_ms_min) };
        self.next_ms = now_ms.saturating_add(self.interval_ms);
        expired
    }

    /// Schedules another sweep soon, because this one failed or found pinned chunks.
    pub fn on_incomplete(&mut self, now_ms: u64, delay_ms: u64) {
        let interval_ms_min = delay_ms.max(SWEEP_INTERVAL_MS_MIN);
        self.interval_ms = self.interval_ms.clamp(interval_ms_min, interval_ms_min.saturating_mul(PINNED_SWEEP_DELAYS));
        self.next_ms = now_ms.saturating_add(self.interval_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chunk(term: u64, nonce: u64) -> Chunk {
        Chunk { first_index: 1, next_index: 2, end_offset: 1, term, nonce, ..Chunk::default() }
    }

    #[test]
    fn only_unlisted_chunks_up_to_the_own_term_are_unreferenced() {
        let mut remote = RemoteLog::default();
        assert!(remote.add(chunk(2, 1), 0));
        let names = [chunk(2, 1), chunk(2, 2), chunk(3, 3), chunk(4, 4)].map(|chunk| chunk.name());
        let all = names.iter().map(String::as_str).chain(["notes.txt", "0-1-2.chunk", "a.pin"]);
        assert_eq!(unreferenced(all, &remote, 3), BTreeSet::from([names[1].clone(), names[2].clone()]));
    }

    #[test]
    fn a_chunk_that_may_have_lost_records_stays_until_the_log_start_passes_it() {
        let mut remote = RemoteLog::default();
        assert!(remote.add(Chunk { end_offset: 70, len: 700, ..chunk(1, 1) }, 0));
        let check = |base_offset, size, offsets: Range<i64>, term| {
            is_superseded(&Chunk { base_offset, ..chunk(1, 2) }.name(), size, &remote, &offsets, term)
        };
        assert!(check(0, 700, 0..70, 2), "a failed upload");
        assert!(!check(0, 701, 0..70, 2) && !check(70, 10, 0..70, 2), "an undetected rollback");
        assert!(!check(0, 10, 0..70, TERMS_SKIPPED_PER_LOSS) && check(0, 10, 1..70, TERMS_SKIPPED_PER_LOSS));
    }

    #[test]
    fn a_recovered_log_continues_with_neither_an_abandoned_log_nor_that_of_a_copy() {
        let (mut remote, skip) = (RemoteLog::default(), TERMS_SKIPPED_PER_LOSS);
        assert!(remote.add(chunk(skip, 1), 0));
        let chunks = [(1, skip), (5, skip), (9, skip + 1), (9, 2), (9, 2 * skip)]
            .map(|(base_offset, term)| Chunk { base_offset, ..chunk(term, 2) });
        assert_eq!(history(chunks.to_vec(), &remote, 7, 2 * skip + 1, 2 * skip + 1), chunks[1..3]);

        let uploaded_again =
            Chunk { first_index: 2, next_index: 3, base_offset: 1, end_offset: 7, ..chunk(2 * skip, 3) };
        assert!(remote.add(uploaded_again, 0));
        assert_eq!(history(chunks[..4].to_vec(), &remote, 7, 0, 2 * skip + 1), chunks[1..3], "a survivor resumes");
    }

    #[test]
    fn untagged_chunks_are_foreign_unless_they_precede_the_tagged_ones() {
        let skip = TERMS_SKIPPED_PER_LOSS;
        let chunks = [(9, 1, 1), (0, skip, 2), (5, skip, (3 << 32) | 7), (9, skip, 4), (0, 2 * skip, 5)]
            .map(|(base_offset, term, nonce)| Chunk { base_offset, ..chunk(term, nonce) });
        assert_eq!(without_foreign(chunks.to_vec(), &[7]), chunks[..3]);
        assert_eq!(without_foreign(chunks.to_vec(), &[8]), chunks);
    }

    #[test]
    fn a_chunk_is_scrubbed_once_in_each_interval() {
        for (nonce, interval_ms, expected) in [(0, 1000, 3), (u64::MAX, 1000, 3), (5, 0, 0)] {
            let periods = (0..3000).step_by(30).map(|start| start..start + 30);
            assert_eq!(periods.filter(|it| is_scrub_due(&chunk(1, nonce), it, interval_ms)).count(), expected);
        }
    }

    #[test]
    fn a_chunk_expires_only_in_a_listing_that_starts_after_the_delay() {
        let (mut schedule, names) = (SweepSchedule::default(), BTreeSet::from([chunk(1, 1).name()]));
        assert!(schedule.on_listing(names.clone(), 0, 50, 1000).is_empty());
        assert!(!schedule.is_due(1049) && schedule.is_due(1050));
        assert!(schedule.on_listing(names.clone(), 1049, 2000, 1000).is_empty());
        assert_eq!(schedule.on_listing(names.clone(), 3000, 3001, 1000), names);
    }

    #[test]
    fn an_idle_prefix_is_listed_once_a_day() {
        let (mut schedule, day) = (SweepSchedule::default(), SWEEP_INTERVAL_MS_MAX);
        let mut listings = Vec::new();
        for now in (0..10 * day).step_by(60_000) {
            if schedule.is_due(now) {
                schedule.on_listing(BTreeSet::new(), now, now, 600_000);
                listings.push(now);
            }
        }
        assert_eq!(listings.iter().filter(|at| **at < day).count(), 8);
        assert_eq!(listings.iter().filter(|at| **at >= 5 * day).count(), 5);
    }
}
