//! Event-time edge cases: what holds windows open, what must not close them, and how each case
//! resolves.

use super::tests::{Pipeline, plan_with};
use super::*;
use leat_plan::{Emit, Source, Window};
use leat_rows::MIN_TIMESTAMP;

const TUMBLING_10_MS: Window = Window::Hopping { size_ms: 10, advance_ms: 10, offset_ms: 0 };

/// A pipeline with 10 ms windows, 5 ms of allowed disorder and an idle timeout of one second,
/// unless `change` overrides them.
fn pipeline(sources: usize, change: impl FnOnce(&mut Source)) -> Pipeline {
    Pipeline::new(plan_with(TUMBLING_10_MS, 0, Emit::Final, change), sources, 1)
}

fn watermarks(pipeline: &Pipeline) -> Vec<i64> {
    pipeline.sources.iter().map(SourceStage::watermark).collect()
}

/// Applies the advance that the leader of an idle partition commits. See
/// [`WatermarkGenerator::advance`](leat_operators::time::WatermarkGenerator::advance).
fn advance_partition(pipeline: &mut Pipeline, partition: usize, watermark: i64) {
    let mut out = Vec::new();
    pipeline.sources[partition].advance_watermark(watermark, &mut out).unwrap();
    pipeline.deliver(out);
}

#[test]
fn idle_partition_advances_by_ticks_and_is_not_late_when_it_resumes() {
    let mut pipeline = pipeline(2, |_| {});
    pipeline.row((0, 1, 1, 12));
    pipeline.row((1, 2, 1, 3));
    pipeline.row((0, 1, 1, 40));
    assert_eq!(
        (pipeline.final_results().len(), watermarks(&pipeline)),
        (0, vec![35, -2]),
        "partition 1 holds them open"
    );
    let TickDemand::AfterInactivity(ms) = pipeline.sources[1].tick_demand() else { panic!("a window waits for it") };
    pipeline.tick(1, ms);
    assert_eq!(watermarks(&pipeline), [35, 0]);
    // The idle timeout, plus the time remaining until the window ends.
    pipeline.tick(1, 10);
    assert_eq!((pipeline.final_results().len(), watermarks(&pipeline)), (1, vec![35, 10]));
    // When rows resume, the partition's own watermark determines lateness, not that of the others.
    pipeline.row((1, 2, 1, 11));
    pipeline.row((1, 2, 1, 4));
    assert_eq!((pipeline.counts().applied, pipeline.counts().late), (4, 1));
}

#[test]
fn the_watermark_of_an_empty_partition_moves_only_by_a_committed_advance() {
    let mut pipeline = pipeline(2, |_| {});
    pipeline.row((0, 1, 1, 3));
    pipeline.row((0, 1, 1, 40));
    pipeline.tick(1, 1_000_000_000);
    assert_eq!((pipeline.sources[1].tick_demand(), watermarks(&pipeline)), (TickDemand::None, vec![35, MIN_TIMESTAMP]));
    assert_eq!(pipeline.final_results().len(), 0);
    advance_partition(&mut pipeline, 1, 35);
    assert_eq!(pipeline.final_results().len(), 1);
    // A first row that is older than the advance is late, so that each replay agrees.
    pipeline.row((1, 2, 1, 9));
    assert_eq!(pipeline.counts().late, 1);
}

#[test]
fn when_all_partitions_are_idle_ticks_close_pending_windows_and_then_stop() {
    let mut pipeline = pipeline(3, |_| {});
    for partition in 0..3 {
        pipeline.row((partition, 1, 1, 3 + 10 * partition as i64));
    }
    for _ in 0..100 {
        for partition in 0..3 {
            if let TickDemand::AfterInactivity(ms) = pipeline.sources[partition].tick_demand() {
                pipeline.tick(partition, ms);
            }
        }
    }
    assert!(pipeline.sources.iter().all(|source| source.tick_demand() == TickDemand::None), "no tick is periodic");
    // Each partition has closed its own last window. Then the others follow the one with the
    // highest watermark.
    assert_eq!((watermarks(&pipeline), pipeline.final_results().len()), (vec![10, 20, 30], 1));
    advance_partition(&mut pipeline, 0, 30);
    advance_partition(&mut pipeline, 1, 30);
    assert_eq!(pipeline.final_results().len(), 3);
}

#[test]
fn stalled_backfill_without_idle_timeout_loses_nothing_and_ends_by_an_advance() {
    let rows = |pipeline: &mut Pipeline| {
        pipeline.row((0, 1, 1, 3));
        pipeline.tick(0, 600_000);
        pipeline.row((0, 1, 1, 4));
        pipeline.row((0, 1, 1, 17));
    };
    let mut stalled = pipeline(1, |_| {});
    rows(&mut stalled);
    assert_eq!(stalled.counts().late, 2, "event time advanced by ten minutes");
    let mut backfill = pipeline(1, |source| source.idle_timeout_ms = None);
    rows(&mut backfill);
    assert_eq!((backfill.counts().late, watermarks(&backfill)), (0, vec![12]));
    assert_eq!(backfill.sources[0].tick_demand(), TickDemand::None, "no tick would move it");
    backfill.advance_all(1_000);
    let finals: Vec<_> = backfill.final_results().into_values().collect();
    assert_eq!(finals, [(2, 2), (1, 1)]);
}

#[test]
fn a_far_future_row_is_rejected_and_closes_no_window() {
    const HOUR: i64 = 3_600_000;
    let year_2099 = 4_070_908_800_000;
    let mut pipeline = pipeline(1, |source| source.max_future_ms = Some(HOUR));
    pipeline.row((0, 1, 1, 3));
    pipeline.row((0, 1, 1, year_2099));
    // The wall clock in the log is 0, so a row may be at most an hour ahead.
    pipeline.row((0, 1, 1, HOUR + 1));
    assert_eq!((watermarks(&pipeline), pipeline.counts().rejected), (vec![-2], 2));
    pipeline.row((0, 1, 1, 4));
    assert_eq!((pipeline.counts().applied, pipeline.counts().late), (2, 0));
    // Without that limit, one row closes every window.
    let mut unchecked = self::pipeline(1, |_| {});
    unchecked.row((0, 1, 1, year_2099));
    unchecked.row((0, 1, 1, 4));
    assert_eq!(unchecked.counts().late, 1);
}

#[test]
fn clock_set_back_neither_lowers_the_watermark_nor_rejects_rows() {
    let mut pipeline = pipeline(1, |source| source.max_future_ms = Some(100));
    let mut out = Vec::new();
    pipeline.row((0, 1, 1, 90));
    pipeline.sources[0].tick(1_020, 5_000, &mut out).unwrap();
    assert_eq!(watermarks(&pipeline), [105]);
    // Another leader, whose clock is behind, and which measured a negative time.
    pipeline.sources[0].tick(-7, 1_000, &mut out).unwrap();
    pipeline.deliver(out);
    assert_eq!((watermarks(&pipeline), pipeline.sources[0].wall_ms()), (vec![105], 5_000));
    pipeline.row((0, 1, 1, 5_100));
    assert_eq!((pipeline.counts().rejected, watermarks(&pipeline)), (0, vec![5_095]));
}

#[test]
fn lateness_is_decided_by_a_rows_own_partition_and_grace() {
    let mut pipeline = Pipeline::new(plan_with(TUMBLING_10_MS, 20, Emit::Final, |_| {}), 2, 1);
    pipeline.row((0, 1, 1, 34));
    pipeline.row((0, 1, 1, 3));
    assert_eq!(pipeline.counts().late, 0, "29 is not 10 + 20 yet");
    pipeline.row((0, 1, 1, 35));
    pipeline.row((0, 1, 1, 3));
    assert_eq!(pipeline.counts().late, 1);
    pipeline.row((1, 1, 1, 3));
    assert_eq!(pipeline.counts().late, 1, "each partition has its own watermark");
}
