//! Compares the log with an in-memory model: after any sequence of steps and power losses, all
//! synced entries are present and nothing else is ever read. Compaction either retains the latest
//! record of each key at its offset, or has no effect.

use std::collections::{BTreeMap, HashMap};

use leat_protocol::records::{BatchHeader, Compression, Record, records};
use proptest::collection::vec;
use proptest::prelude::*;

use super::testing::{compact, *};
use super::*;
use crate::checkpoint::Checkpoint;
use crate::compact::Config;
use crate::error::Error;
use crate::fs::FaultFs;

#[derive(Debug, Clone)]
enum Step {
    /// Appends one batch per number, with that many records; a control frame for 0.
    Append(Vec<u8>, u8),
    /// Rolls a new segment.
    Roll,
    Sync,
    /// Syncs and saves a checkpoint of the last entry.
    Checkpoint,
    /// Simulates a power loss.
    Crash,
    /// Kills the process; the page cache survives.
    Kill,
    Close,
    Truncate(u8),
    Trim(u8),
    /// Compacts what the checkpoint covers, with the given offset map capacity and after the given
    /// delay.
    Compact(u8, u8),
    /// Compacts, but after the given number of disk calls the process is killed, or the power fails
    /// if true.
    CompactAndCrash(u8, bool),
    NewTerm,
    Read(u8, u16),
    Search(u8),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (vec(0u8..6, 1..12), 0u8..5).prop_map(|(counts, codec)| Step::Append(counts, codec)),
        1 => Just(Step::Roll),
        3 => Just(Step::Sync),
        1 => Just(Step::Checkpoint),
        2 => Just(Step::Crash),
        1 => Just(Step::Kill),
        1 => Just(Step::Close),
        1 => any::<u8>().prop_map(Step::Truncate),
        1 => any::<u8>().prop_map(Step::Trim),
        2 => (1u8..20, any::<u8>()).prop_map(|(keys, delay)| Step::Compact(keys, delay)),
        1 => (0u8..60, any::<bool>()).prop_map(|(calls, power_loss)| Step::CompactAndCrash(calls, power_loss)),
        1 => Just(Step::NewTerm),
        3 => (any::<u8>(), any::<u16>()).prop_map(|(at, max)| Step::Read(at, max)),
        3 => any::<u8>().prop_map(Step::Search),
    ]
}

/// A record below the first Raft entry, in a cleaned batch or a neighboring one.
#[derive(Debug, Clone, PartialEq)]
struct ModelRecord {
    record: Record,
    /// First and last offset of its batch.
    batch: (i64, i64),
}

struct Model {
    env: Env,
    fs: FaultFs,
    directory: PathBuf,
    log: Option<Log>,
    /// Entries that are in the log, by index.
    entries: BTreeMap<u64, Bytes>,
    /// Every frame that was ever appended at an index.
    history: BTreeMap<u64, Vec<Bytes>>,
    /// Entries below this index survive any fault.
    durable_index: u64,
    checkpoint: Option<Checkpoint>,
    log_start: i64,
    /// Records retained below the first Raft entry. Those below the log start may be missing from
    /// the log.
    compacted: Vec<ModelRecord>,
    /// Delete horizons, by base offset of the batch.
    horizons: HashMap<i64, i64>,
    term: i32,
    clock: i64,
    now_ms: i64,
}

/// Segments of a few batches, so that there is something to clean.
fn tiny_segments_config() -> LogConfig {
    LogConfig { segment_bytes: 1500, ..small_segments_config() }
}

fn header(frame: &Bytes) -> BatchHeader {
    BatchHeader::parse(frame).unwrap()
}

impl Model {
    fn new(root: &Path, seed: u64) -> Self {
        let (env, fs) = fault_env(root, seed);
        let directory = root.join("t-0");
        let mut log = create(&env, &directory);
        log.set_config(tiny_segments_config());
        let log = Some(log);
        Self {
            env,
            fs,
            directory,
            log,
            entries: BTreeMap::new(),
            history: BTreeMap::new(),
            durable_index: 1,
            checkpoint: None,
            log_start: 0,
            compacted: Vec::new(),
            horizons: HashMap::new(),
            term: 1,
            clock: 0,
            now_ms: NOW,
        }
    }

    fn log(&mut self) -> &mut Log {
        self.log.as_mut().unwrap()
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Append(counts, codec) => self.append(&counts, codec),
            Step::Roll => self.log().roll_segment(NOW).unwrap(),
            Step::Sync => self.sync(),
            Step::Checkpoint => self.save_checkpoint(),
            Step::Crash => {
                self.fs.crash().unwrap();
                self.reopen(false);
            }
            Step::Kill => {
                self.fs.kill();
                self.durable_index = self.log().next_index();
                self.reopen(true);
            }
            Step::Close => {
                self.log.take().unwrap().close().unwrap();
                let next = self.entries.last_key_value().map_or(self.durable_index, |(index, _)| index + 1);
                self.durable_index = next.max(self.durable_index);
                self.reopen(true);
            }
            Step::Truncate(at) => self.truncate(at),
            Step::Trim(at) => self.trim(at),
            Step::Compact(keys, delay) => self.compact(keys, delay),
            Step::CompactAndCrash(calls, power_loss) => self.compact_and_crash(calls, power_loss),
            Step::NewTerm => self.term += 1,
            Step::Read(at, max) => self.read(at, max),
            Step::Search(at) => self.search(at),
        }
    }

    fn append(&mut self, counts: &[u8], codec: u8) {
        let codec = [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd]
            [codec as usize];
        let (mut offset, term) = (self.log().end_offset(), self.term);
        let (mut frames, mut index) = (Vec::new(), self.log().next_index());
        for count in counts {
            let frame = self.frame(offset, term, codec, *count);
            offset += i64::from(*count);
            self.entries.insert(index, frame.clone());
            self.history.entry(index).or_default().push(frame.clone());
            frames.push(frame);
            index += 1;
        }
        self.log().append(&frames, NOW).unwrap();
        assert_eq!((self.log().next_index(), self.log().end_offset()), (index, offset));
    }

    /// A batch of records with a few keys, some of them tombstones; a control frame for a count of
    /// 0.
    fn frame(&mut self, offset: i64, term: i32, codec: Compression, count: u8) -> Bytes {
        self.clock += 1;
        if count == 0 {
            return control(offset, term);
        }
        let random = |n: i64| (self.clock * 7919 + n * 104_729).unsigned_abs();
        let keys: Vec<_> = (0..i64::from(count)).map(|n| format!("key {}", random(n) / 3 % 11)).collect();
        let values: Vec<_> = (0..i64::from(count)).map(|n| format!("record {}", offset + n)).collect();
        let rows: Vec<Row<'_>> = (0..usize::from(count))
            .map(|n| {
                let random = random(n as i64);
                let value = (random % 5 != 0).then_some(&*values[n]);
                ((random % 5000) as i64, Some(&*keys[n]), value)
            })
            .collect();
        keyed_batch(offset, term, codec, None, &rows)
    }

    fn sync(&mut self) {
        self.log().sync().unwrap();
        self.durable_index = self.log().next_index();
        assert_eq!(self.log().synced_index(), self.durable_index);
    }

    fn save_checkpoint(&mut self) {
        self.sync();
        self.log().sync_indexes().unwrap();
        let (applied, term) = self.log().last_entry();
        if applied == 0 {
            return;
        }
        let checkpoint = Checkpoint {
            applied,
            commit: applied,
            term_at_applied: term,
            end_offset_at_applied: self.log().end_offset(),
            log_start_offset: self.log_start,
            epochs: self.log().reader().epochs(),
            ..Checkpoint::default()
        };
        checkpoint.save(&self.env, &self.directory).unwrap();
        self.checkpoint = Some(checkpoint);
    }

    fn reopen(&mut self, same_boot: bool) {
        self.log = None;
        let checkpoint = Checkpoint::load(&self.env, &self.directory).unwrap();
        assert_eq!(checkpoint, self.checkpoint);
        let applied = checkpoint.as_ref().map_or(0, |checkpoint| checkpoint.applied);
        let mut replayed_entries = BTreeMap::new();
        let hint = OpenHint { checkpoint, same_boot };
        let log =
            Log::open(&self.env, &self.directory, identity(), small_segments_config(), hint, &mut |index, _, frame| {
                assert_eq!(replayed_entries.insert(index, Bytes::copy_from_slice(frame)), None);
            });
        let mut log = log.unwrap();
        log.set_config(tiny_segments_config());
        let reader = log.reader();
        assert_eq!(log.report().quarantined, []);
        assert!(
            log.next_index() >= self.durable_index,
            "entries {}..{} are lost",
            log.next_index(),
            self.durable_index
        );
        assert!(log.reader().log_start_offset() <= self.log_start.max(0) || log.end_offset() < self.log_start);
        let first = reader.first_index();
        let frames = reader.read_entries(first, u64::MAX, u64::MAX).unwrap();
        assert_eq!(first + frames.len() as u64, log.next_index());
        let recovered_entries: BTreeMap<_, _> = (first..).zip(frames).collect();
        for (index, frame) in &recovered_entries {
            if *index < self.durable_index
                && let Some(expected) = self.entries.get(index)
            {
                assert_eq!(frame, expected, "entry {index}");
            }
            assert!(self.history[index].contains(frame), "entry {index} was never appended");
            if *index > applied {
                assert_eq!(replayed_entries.get(index), Some(frame));
            }
        }
        self.entries = recovered_entries;
        self.durable_index = self.durable_index.min(log.next_index());
        self.log_start = reader.log_start_offset();
        self.term = self.term.max(log.last_entry().1 as i32);
        self.log = Some(log);
        self.log().sync().unwrap();
        self.durable_index = self.log().next_index();
        self.check();
    }

    fn truncate(&mut self, at: u8) {
        let reader = self.log().reader();
        let lowest = self.checkpoint.as_ref().map_or(0, |checkpoint| checkpoint.applied + 1).max(reader.first_index());
        // Raft never truncates below the log start either, since only committed entries advance it.
        let lowest = self
            .entries
            .range(lowest..)
            .find(|(_, frame)| header(frame).base_offset >= self.log_start)
            .map(|(index, _)| *index);
        let Some(lowest) = lowest else { return };
        let index = lowest + (self.log().next_index() - lowest) * u64::from(at) / 255;
        self.log().truncate_from(index).unwrap();
        self.entries.retain(|known, _| *known < index);
        self.durable_index = self.durable_index.min(index);
        self.check();
    }

    fn trim(&mut self, at: u8) {
        // Committed entries move the log start, so everything below it is synced.
        self.sync();
        let end = self.log().end_offset();
        let offset = self.log_start + (end - self.log_start) * i64::from(at) / 255;
        self.log().trim_to(offset).unwrap();
        self.log_start = offset;
        let first = self.log().reader().first_index();
        self.entries.retain(|index, _| *index >= first);
        self.check();
    }

    /// Builds a compaction request up to the last checkpoint, or up to a new one.
    fn compaction_request(&mut self, new: bool) -> Option<crate::compact::CompactionRequest> {
        if new {
            self.save_checkpoint();
        }
        Some(compaction_request(self.checkpoint.as_ref()?.applied, self.now_ms))
    }

    fn compact(&mut self, keys: u8, delay: u8) {
        self.now_ms += i64::from(delay) * 10;
        let Some(request) = self.compaction_request(!delay.is_multiple_of(4)) else { return };
        let dirty = self.log().reader().clean_end().max(self.log_start);
        let config = Config { map_bytes_max: usize::from(keys) * 24, ..eager_compaction_config() };
        if compact(self.log(), &config, request).unwrap().is_none() {
            return;
        }
        let (first, until) = (self.log().reader().first_index(), self.log().reader().clean_end());
        self.clean(first, dirty, until);
        self.check();
    }

    /// Applies a pass whose map covers the offsets from `dirty` to `until`.
    fn clean(&mut self, first: u64, dirty: i64, until: i64) {
        let entries = self.entries.split_off(&first);
        for frame in std::mem::replace(&mut self.entries, entries).values() {
            self.compacted.extend(decode(frame));
        }
        let mapped = self.compacted.iter().filter(|compacted| (dirty..until).contains(&compacted.record.offset));
        let latest: HashMap<_, _> =
            mapped.map(|compacted| (compacted.record.key.clone(), compacted.record.offset)).collect();
        let (horizons, now_ms) = (&self.horizons, self.now_ms);
        self.compacted.retain(|ModelRecord { record, batch }| {
            let is_expired = horizons.get(&batch.0).is_some_and(|horizon| *horizon <= now_ms);
            record.offset >= until
                || latest.get(&record.key).is_none_or(|latest| record.offset >= *latest)
                    && (record.value.is_some() || !is_expired)
        });
        for ModelRecord { record, batch } in &self.compacted {
            if record.value.is_none() && batch.0 < until {
                self.horizons.entry(batch.0).or_insert(now_ms + 1000);
            }
        }
    }

    /// Kills the process or cuts the power during a pass: no key's latest record is lost, and no
    /// new record appears.
    fn compact_and_crash(&mut self, calls: u8, power_loss: bool) {
        let Some(request) = self.compaction_request(!calls.is_multiple_of(4)) else { return };
        self.sync();
        let end_offset = self.log().end_offset();
        self.fs.halt_after(calls.into());
        // The pass fails unless it finishes before the fault.
        let _ = compact(self.log(), &eager_compaction_config(), request);
        self.log = None;
        if power_loss {
            self.fs.crash().unwrap()
        } else {
            self.fs.kill()
        }
        let before = self.records();
        let hint = OpenHint { checkpoint: self.checkpoint.clone(), same_boot: !power_loss };
        let (log, _) = open(&self.env, &self.directory, hint).unwrap();
        let first = log.reader().first_index();
        self.entries.retain(|index, _| *index >= first);
        let limit = self.entries.values().next().map_or(end_offset, |frame| header(frame).base_offset);
        // Take the remaining records, and the contents of their batches, from the log itself.
        self.compacted.clear();
        for frame in frames(&log) {
            if header(&frame).base_offset < limit {
                self.compacted.extend(decode(&frame));
                let horizon = header(&frame).delete_horizon_ms();
                self.horizons.extend(horizon.map(|horizon| (header(&frame).base_offset, horizon)));
            }
        }
        let start = log.reader().log_start_offset();
        let retained: Vec<_> =
            self.records().into_iter().filter(|record| record.offset >= start.max(self.log_start)).collect();
        assert!(retained.iter().all(|record| before.contains(record)));
        let latest: HashMap<_, _> = before.iter().map(|record| (record.key.clone(), record)).collect();
        let now_ms = self.now_ms;
        assert!(latest.values().filter(|record| record.offset >= self.log_start).all(|record| {
            retained.contains(record)
                || record.value.is_none() && self.horizons.values().any(|horizon| *horizon <= now_ms)
        }));
        drop(log);
        self.reopen(!power_loss);
    }

    /// Every record at or past the log start, as consumers must get them.
    fn records(&self) -> Vec<Record> {
        let uncompacted = self.entries.values().flat_map(decode);
        let all = self.compacted.iter().cloned().chain(uncompacted).map(|compacted| compacted.record);
        all.filter(|record| record.offset >= self.log_start).collect()
    }

    fn read(&mut self, at: u8, max: u16) {
        let reader = self.log().reader();
        let (start, end) = (self.log_start, reader.end_offset());
        let from = start + (end - start) * i64::from(at) / 255;
        let until = from + (end - from) * i64::from(max % 7) / 6;
        let slice = reader.read(from, until, max.into(), true).unwrap();
        let mut bytes = Vec::new();
        for range in &slice.ranges {
            bytes.extend_from_slice(&range.read_to_bytes().unwrap());
        }
        assert_eq!(bytes.len() as u64, slice.len);
        let batches = split(bytes.clone().into());
        assert!(batches.iter().all(|batch| header(batch).last_offset() < until && header(batch).last_offset() >= from));
        let actual: Vec<_> =
            batches.iter().flat_map(decode).map(|compacted| compacted.record).filter(|r| r.offset >= from).collect();
        let expected: Vec<_> =
            self.records().into_iter().filter(|r| (from..slice.next_offset).contains(&r.offset)).collect();
        assert_eq!(actual, expected);
        // Batches that were never cleaned are sent byte for byte.
        for batch in &batches {
            let same =
                |frame: &&Bytes| header(frame).base_offset == header(batch).base_offset && !header(frame).is_entry();
            assert!(self.entries.values().find(same).is_none_or(|frame| frame == batch));
        }
        let uncompacted = self.entries.values().flat_map(decode);
        let next = self.compacted.iter().cloned().chain(uncompacted).find(|compacted| compacted.record.offset >= from);
        let fits = next.is_some_and(|compacted| compacted.batch.1 < until);
        assert!(!bytes.is_empty() || !fits);
        // The offsets of a cleaned batch can continue after its last record.
        let cleaned = self.entries.values().next().is_none_or(|frame| from < header(frame).base_offset);
        assert!(bytes.is_empty() || fits || cleaned);
        for outside in [start - 1, end + 1] {
            assert!(matches!(reader.read(outside, end, 1, true), Err(Error::OffsetOutOfRange { .. })));
        }
    }

    fn search(&mut self, at: u8) {
        let reader = self.log().reader();
        let until = self.log_start + (reader.end_offset() - self.log_start) * i64::from(at % 16) / 15;
        let target = i64::from(at) * 20;
        let records = self.records().into_iter().filter(|record| record.offset < until);
        let records: Vec<_> = records.map(|record| (record.offset, record.timestamp)).collect();
        let lookup =
            reader.offset_for_timestamp(target, 0, until).unwrap().map(|lookup| (lookup.offset, lookup.timestamp));
        assert_eq!(lookup, records.iter().copied().find(|(_, time)| *time >= target));
        let max = records.iter().map(|(_, time)| *time).max();
        let first = max.and_then(|max| records.iter().copied().find(|(_, time)| *time == max));
        assert_eq!(reader.max_timestamp(0, until).unwrap().map(|lookup| (lookup.offset, lookup.timestamp)), first);
    }

    /// Checks the entries, epochs and end positions against the model.
    fn check(&mut self) {
        let log = self.log.as_ref().unwrap();
        let reader = log.reader();
        let first = reader.first_index();
        let frames = reader.read_entries(first, u64::MAX, u64::MAX).unwrap();
        assert!(frames.iter().eq(self.entries.values()));
        for (index, frame) in &self.entries {
            assert_eq!(reader.term_of(*index), Some(header(frame).partition_leader_epoch as u64));
        }
        if let Some((index, frame)) = self.entries.last_key_value() {
            assert_eq!((log.next_index(), log.end_offset()), (index + 1, header(frame).next_offset()));
        }
        assert_eq!(reader.log_start_offset(), self.log_start);
        assert_eq!(reader.last_entry(), log.last_entry());
        assert_eq!(consume(log), self.records());
    }
}

/// The records of a frame.
fn decode(frame: &Bytes) -> Vec<ModelRecord> {
    let batch = (header(frame).base_offset, header(frame).last_offset());
    let all = records(frame, 1 << 20).unwrap();
    all.map(|record| ModelRecord { record: record.unwrap(), batch }).collect()
}

fn split(mut bytes: Bytes) -> Vec<Bytes> {
    let mut batches = Vec::new();
    while !bytes.is_empty() {
        batches.push(bytes.split_to(header(&bytes).size()));
    }
    batches
}

/// Every data batch that a consumer gets.
fn frames(log: &Log) -> Vec<Bytes> {
    split(fetch_all(log).into())
}

/// A truncation that no append follows is not synced after a restart, so a power loss can undo it,
/// which Raft allows. Those entries must not be taken for compacted records.
#[test]
fn a_power_loss_during_compaction_can_undo_a_truncation() {
    for seed in 0..16 {
        let temp = tempfile::tempdir().unwrap();
        let mut model = Model::new(temp.path(), seed);
        let empty_log = [Step::Append(vec![2], 0), Step::Checkpoint, Step::Trim(255)];
        let truncation = [Step::Append(vec![2], 0), Step::Sync, Step::Truncate(0), Step::Kill];
        for step in empty_log.into_iter().chain(truncation).chain([Step::CompactAndCrash(0, true)]) {
            model.step(step);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: leat_tests::tier::cases(256),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn the_log_holds_what_was_synced_and_reads_what_was_appended(seed in any::<u64>(), steps in vec(step(), 1..40)) {
        let temp = tempfile::tempdir().unwrap();
        let mut model = Model::new(temp.path(), seed);
        for step in steps {
            model.step(step);
        }
        model.check();
        model.log.take().unwrap().close().unwrap();
        if model.directory.exists() {
            prop_assert_eq!(crate::dump::verify(&model.env, &model.directory).unwrap().problems, vec![]);
        }
    }
}
