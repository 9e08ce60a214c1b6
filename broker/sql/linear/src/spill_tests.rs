//! A state that is mostly on disk gives the same results as one in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use proptest::prelude::*;

use super::join_tests::{self, Step, TABLES};
use super::over_tests::{frames, over};
use super::spill::{SliceState, SpillableSlices};
use super::tests::{Pipeline, Row, plan_with, rows};
use super::*;
use leat_plan::{AggregateCall, Emit, Window};
use leat_rows::codec::{CorruptState, Reader, put_int};

/// An in-memory spill store that can lose its data.
#[derive(Debug, Clone, Default)]
pub(super) struct MemorySpillStore(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    blobs: Mutex<BTreeMap<u64, Vec<u8>>>,
    puts: AtomicUsize,
    /// Bytes that were read.
    read: AtomicUsize,
}

impl MemorySpillStore {
    pub(super) fn is_empty(&self) -> bool {
        self.0.blobs.lock().unwrap().is_empty()
    }

    /// Loses everything.
    fn clear(&self) {
        self.0.blobs.lock().unwrap().clear();
    }
}

impl SpillStore for MemorySpillStore {
    fn put(&mut self, bytes: &[u8]) -> io::Result<u64> {
        let location = self.0.puts.fetch_add(1, Ordering::Relaxed) as u64;
        self.0.blobs.lock().unwrap().insert(location, bytes.to_vec());
        Ok(location)
    }

    fn read(&self, location: u64, len: usize) -> io::Result<Vec<u8>> {
        self.0.read.fetch_add(len, Ordering::Relaxed);
        let blobs = self.0.blobs.lock().unwrap().get(&location).cloned();
        blobs.filter(|bytes| bytes.len() == len).ok_or_else(|| io::Error::other("it is gone"))
    }

    fn free(&mut self, location: u64, len: usize) {
        assert_eq!(self.0.blobs.lock().unwrap().remove(&location).map(|bytes| bytes.len()), Some(len));
    }

    fn new_sibling(&self) -> Box<dyn SpillStore> {
        Box::new(self.clone())
    }
}

fn with_disk(pipeline: &mut Pipeline, disk: &MemorySpillStore) {
    pipeline.sources.iter_mut().for_each(|stage| stage.set_spill_store(Box::new(disk.clone())));
    pipeline.merges.iter_mut().for_each(|stage| stage.set_spill_store(Box::new(disk.clone())));
}

/// All emissions, and the final states.
fn run(
    plan: &Arc<leat_plan::Plan>,
    rows: &[Row],
    restarts: &BTreeSet<usize>,
    disk: Option<&MemorySpillStore>,
) -> (Vec<Emission>, Vec<Vec<u8>>) {
    let mut pipeline = Pipeline::new(plan.clone(), 3, 2);
    disk.inspect(|disk| with_disk(&mut pipeline, disk));
    for (at, row) in rows.iter().enumerate() {
        if restarts.contains(&at) {
            pipeline.restart();
            disk.inspect(|disk| {
                // Spilled state is gone with the stages that spilled it.
                disk.clear();
                with_disk(&mut pipeline, disk);
            });
        }
        pipeline.row(*row);
        if at % 7 == 0 {
            pipeline.tick(at % 3, 400);
        }
        pipeline.sources.iter_mut().for_each(|stage| stage.spill(0));
        pipeline.merges.iter_mut().for_each(|stage| stage.spill(0));
    }
    let mut states = vec![Vec::new(); 5];
    let (sources, merges) = states.split_at_mut(3);
    pipeline.sources.iter().zip(sources).for_each(|(stage, state)| stage.save(state).unwrap());
    pipeline.merges.iter_mut().zip(merges).for_each(|(stage, state)| stage.save(state).unwrap());
    pipeline.advance_all(1_000_000);
    (pipeline.output, states)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(leat_tests::tier::cases(256)))]

    #[test]
    fn zero_budget_changes_neither_results_nor_state(
        rows in rows(),
        window in prop_oneof![
            (1i64..40, 1i64..40).prop_map(|(size_ms, advance_ms)| Window::Hopping { size_ms, advance_ms, offset_ms: 0 }),
            (1i64..40).prop_map(|gap_ms| Window::Session { gap_ms }),
        ],
        grace in 0i64..60,
        emit in prop_oneof![Just(Emit::Final), Just(Emit::Changes), Just(Emit::OnTime)],
        restarts in prop::collection::btree_set(0usize..80, 0..4),
    ) {
        let (plan, disk) = (plan_with(window, grace, emit, |_| {}), MemorySpillStore::default());
        prop_assert_eq!(run(&plan, &rows, &restarts, Some(&disk)), run(&plan, &rows, &restarts, None));
        prop_assert!(disk.is_empty(), "closed windows take no space");
    }

    #[test]
    fn zero_budget_does_not_change_over_results(
        rows in rows(),
        rows_before in 0u32..6,
        range in 0i64..40,
        grace in 0i64..20,
        expires in any::<bool>(),
        restarts in prop::collection::btree_set(0usize..80, 0..4),
    ) {
        let mut frames = frames(rows_before, range);
        if expires {
            // Only the `RANGE` frame.
            frames = vec![frames.remove(1)];
        }
        let (plan, disk) = (over(frames, (!expires).then_some(2), grace), MemorySpillStore::default());
        prop_assert_eq!(run(&plan, &rows, &restarts, Some(&disk)), run(&plan, &rows, &restarts, None));
        prop_assert!(!expires || disk.is_empty(), "unreachable history takes no space");
    }

    #[test]
    fn zero_budget_does_not_change_join_results(
        steps in join_tests::steps(),
        outer in any::<bool>(),
        wait in prop::option::of(0i64..60),
        versions in prop::option::of(0i64..60),
        restarts in prop::collection::btree_set(0usize..60, 0..4),
    ) {
        let run = |disk: Option<&MemorySpillStore>| {
            let mut pipeline = join_tests::Pipeline::new(join_tests::plan_of(outer, wait, versions));
            let spill_to = |merge: &mut MergeStage| {
                disk.inspect(|disk| merge.set_spill_store(Box::new((*disk).clone())));
            };
            spill_to(&mut pipeline.merge);
            for (at, step) in steps.iter().copied().chain((0..TABLES).map(Step::TableStart)).enumerate() {
                if restarts.contains(&at) {
                    pipeline.restart();
                    disk.inspect(|disk| disk.clear());
                    spill_to(&mut pipeline.merge);
                }
                pipeline.timestamp = at as i64 * 2;
                pipeline.step(step);
                if at % 5 == 0 {
                    pipeline.advance(at as i64);
                }
                pipeline.merge.spill(0);
            }
            let mut state = Vec::new();
            pipeline.merge.save(&mut state).unwrap();
            pipeline.advance(1_000);
            (pipeline.out, state, pipeline.merge.open_windows())
        };
        prop_assert_eq!(run(Some(&MemorySpillStore::default())), run(None));
    }
}

fn plan() -> Arc<leat_plan::Plan> {
    plan_with(Window::Hopping { size_ms: 10, advance_ms: 10, offset_ms: 0 }, 1_000, Emit::Final, |_| {})
}

#[test]
fn only_untouched_slices_spill_until_the_rest_fits() {
    let (mut pipeline, disk) = (Pipeline::new(plan(), 1, 1), MemorySpillStore::default());
    with_disk(&mut pipeline, &disk);
    for time in [5, 15, 25, 35] {
        pipeline.row((0, 1, 1, time));
    }
    let stage = &mut pipeline.sources[0];
    let all = stage.bytes();
    stage.spill(0);
    assert_eq!((stage.bytes(), stage.spilled_bytes()), (all, 0), "all were touched since the last call");
    stage.spill(all * 3 / 4);
    assert!(stage.spilled_bytes() > 0 && stage.bytes() == all * 3 / 4, "one of four is enough");
    stage.spill(0);
    assert_eq!(stage.bytes(), all / 4, "the one that closes next stays");
    pipeline.row((0, 1, 1, 26));
    assert_eq!(pipeline.sources[0].bytes(), all / 2, "the slice was loaded again");
}

#[test]
fn unreadable_spill_stops_the_pipeline() {
    let (mut pipeline, disk) = (Pipeline::new(plan(), 1, 1), MemorySpillStore::default());
    with_disk(&mut pipeline, &disk);
    (0..9).for_each(|at| pipeline.row((0, 1, 1, at * 10)));
    (0..2).for_each(|_| pipeline.sources[0].spill(0));
    disk.clear();
    let error = Err(StageError::SpillUnreadable("it is gone".to_owned()));
    assert_eq!(pipeline.sources[0].save(&mut Vec::new()), error);
    assert_eq!(pipeline.sources[0].advance_watermark(1_000_000, &mut Vec::new()), error);
}

const KEYS: usize = 20_000;

/// Spills a stage that has state for each of [`KEYS`] keys and gets no rows. Returns the memory
/// that it still takes.
fn spill_idle_state(merge: &mut MergeStage, disk: &MemorySpillStore) -> usize {
    merge.set_spill_store(Box::new(disk.clone()));
    let all = merge.bytes();
    merge.spill(all / 2);
    assert_eq!(merge.spilled_bytes(), 0, "all were touched since the last call");
    merge.spill(all / 2);
    assert!((all / 3..all * 11 / 20).contains(&merge.bytes()), "half of {all}, not {}", merge.bytes());
    merge.spill(0);
    assert!(merge.bytes() < all / 8, "{} of {all}", merge.bytes());
    assert!(
        merge.spilled_bytes() > merge.bytes(),
        "{} bytes spilled, {} in memory",
        merge.spilled_bytes(),
        merge.bytes()
    );
    merge.bytes()
}

/// `touch` uses a key whose state was spilled. Checks that this reads only little from disk.
fn assert_small_read(disk: &MemorySpillStore, touch: impl FnOnce()) {
    let before = disk.0.read.load(Ordering::Relaxed);
    touch();
    let read = disk.0.read.load(Ordering::Relaxed) - before;
    assert!((1..40_000).contains(&read), "{read} bytes");
}

#[test]
fn idle_over_keys_take_little_memory() {
    let (mut pipeline, disk) = (Pipeline::new(over(frames(3, 10), Some(2), 0), 1, 1), MemorySpillStore::default());
    let row = |pipeline: &mut Pipeline, key: usize, time: i64| {
        pipeline.record(0, Some(format!(r#"{{"k":"user-{key}","v":{key},"t":{time}}}"#).as_bytes()));
    };
    (0..KEYS).for_each(|key| row(&mut pipeline, key, 0));
    pipeline.advance_all(1_000);
    assert_eq!(pipeline.output.len(), KEYS);
    let bytes = spill_idle_state(&mut pipeline.merges[0], &disk);
    assert_small_read(&disk, || {
        row(&mut pipeline, 77, 2_000);
        pipeline.advance_all(3_000);
    });
    assert!(pipeline.merges[0].bytes() < bytes + 10_000);
    let last = String::from_utf8(pipeline.output[KEYS].value.clone().unwrap()).unwrap();
    assert!(last.contains(r#""r0":2,"#), "the second of its key: {last}");
}

#[test]
fn unused_table_rows_take_little_memory() {
    let (mut pipeline, disk) =
        (join_tests::Pipeline::new(join_tests::plan_of(false, None, None)), MemorySpillStore::default());
    for user in 0..KEYS {
        let mut out = Vec::new();
        pipeline.record(2, Some(&format!(r#"{{"id":"user-{user}"}}"#)), Some(r#"{"city":7}"#), &mut out);
        pipeline.deliver(out);
    }
    (0..TABLES).for_each(|table| pipeline.step(Step::TableStart(table)));
    let bytes = spill_idle_state(&mut pipeline.merge, &disk);
    assert_small_read(&disk, || {
        let mut out = Vec::new();
        pipeline.record(0, None, Some(r#"{"k":"user-77","v":1,"t":5}"#), &mut out);
        pipeline.deliver(out);
    });
    assert!(pipeline.merge.bytes() < bytes + 10_000);
    assert_eq!(pipeline.out.len(), 1, "the row found its match");
}

/// Numbers, each of which takes a byte.
#[derive(Debug, PartialEq)]
struct Numbers(Vec<i64>);

impl SliceState for Numbers {
    fn bytes(&self) -> usize {
        self.0.len()
    }

    fn encode(&self, out: &mut Vec<u8>) {
        self.0.iter().for_each(|&number| put_int(out, number));
    }

    fn decode(_: &[AggregateCall], reader: &mut Reader<'_>) -> Result<Numbers, CorruptState> {
        let mut numbers = Vec::new();
        while !reader.is_empty() {
            numbers.push(reader.int()?);
        }
        Ok(Numbers(numbers))
    }
}

#[test]
fn corruption_in_restored_state_surfaces_only_on_access() {
    let mut slices = SpillableSlices::new();
    slices.restore(1, &[2, 4]);
    slices.restore(2, &[0x80]);
    assert_eq!(slices.get_or_insert_with(1, &[], || Numbers(Vec::new())), Ok(&mut Numbers(vec![1, 2])));
    assert!(matches!(slices.get_or_insert_with(2, &[], || Numbers(Vec::new())), Err(StageError::Corrupt(_))));
    assert_eq!((slices.len(), slices.first_key()), (2, Some(1)));
}
