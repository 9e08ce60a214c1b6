use leat_state::Backend;

use super::*;

/// A source stage, and then stages with one partition each.
struct Run {
    sequencer: Sequencer,
    store: Store,
    offset: i64,
    step_bytes: u64,
    /// That of the barriers.
    clock_ms: Option<i64>,
}

fn step(stage: StageId, partition: usize, number: u64) -> Step {
    Step { sender: Task { stage, partition }, number }
}

impl Run {
    fn new(stage_count: usize, steps_max: u64) -> Run {
        Run {
            sequencer: Run::sequencer(stage_count, steps_max),
            store: Store::new(Backend::in_memory(1 << 20)),
            offset: 0,
            step_bytes: 0,
            clock_ms: None,
        }
    }

    fn sequencer(stage_count: usize, steps_max: u64) -> Sequencer {
        let stage = |id: StageId| Stage {
            id,
            partitions: id as i32 - 1..id as i32,
            slots: Vec::new(),
            senders: BTreeSet::from([id - 1]),
            reports: id < stage_count,
            reads_clock: true,
            is_lookup_table: false,
            next_cut: 1,
        };
        let (stages, alignment) = ((1..=stage_count).map(stage).collect(), Alignment::new(1, vec![0]));
        Sequencer { stages, open_cut: 1, steps_max, bytes_max: 100, alignment, ..Sequencer::default() }
    }

    /// Finishes an entry, and restarts from a snapshot. Returns the cuts that were sent.
    fn settle(&mut self) -> Vec<Cut> {
        let mut out = Vec::new();
        while self.sequencer.feed(&mut self.store, &mut out).unwrap() != Fed::Nothing {}
        self.sequencer.save(&mut self.store).unwrap();
        self.sequencer = Run::sequencer(self.sequencer.stages.len(), self.sequencer.steps_max);
        self.sequencer.restore(&mut self.store).unwrap();
        out.iter().map(|it| Cut::decode(it.value.as_ref().unwrap()).unwrap().unwrap()).collect()
    }

    fn report(&mut self, step: Step, cut: u64, targets: Vec<i32>, barrier: Option<u64>) -> Vec<Cut> {
        let cut_barrier = barrier.map(|id| CutBarrier { id, partitions: 2, clock_ms: self.clock_ms });
        let report =
            Report { step, cut, targets, bytes: self.step_bytes, broadcasts: Vec::new(), position: None, cut_barrier };
        self.sequencer.receive(self.offset, &report.encode(), &mut self.store).unwrap();
        self.offset += 1;
        self.settle()
    }

    /// Reports steps of the two source partitions, and returns the steps of each cut that was sent.
    fn sources(&mut self, steps: &[(usize, u64, Option<u64>)]) -> Vec<Vec<(usize, u64)>> {
        let cuts =
            steps.iter().flat_map(|&(partition, number, id)| self.report(step(0, partition, number), 0, vec![0], id));
        steps_of(cuts.collect())
    }

    fn release(&mut self, id: u64) -> Vec<Vec<(usize, u64)>> {
        self.sequencer.release(id);
        let mut cuts = self.settle();
        self.sequencer.push_tick(0);
        cuts.extend(self.settle());
        steps_of(cuts)
    }
}

fn steps_of(cuts: Vec<Cut>) -> Vec<Vec<(usize, u64)>> {
    cuts.iter().map(|cut| cut.steps.iter().map(|step| (step.sender.partition, step.number)).collect()).collect()
}

#[test]
fn a_step_between_two_cuts_goes_into_the_cut_that_its_task_applies_next() {
    let mut run = Run::new(2, 1);
    // A source's step, then one of its receiver, and then that receiver's report of the first cut.
    let reports = [(step(0, 0, 1), 0, vec![0]), (step(1, 0, 1), 0, vec![1]), (step(1, 0, 2), 1, Vec::new())];
    let cuts = reports.into_iter().flat_map(|(step, cut, targets)| run.report(step, cut, targets, None));
    assert_eq!(Vec::from_iter(cuts.map(|cut| (cut.number, cut.steps[0]))), [(1, step(0, 0, 1)), (1, step(1, 0, 1))]);
}

#[test]
fn the_last_stage_stays_at_the_cut_of_a_barrier_until_its_release() {
    let mut run = Run::new(1, STEPS_MAX);
    assert_eq!(run.sources(&[(0, 1, Some(7)), (0, 2, None), (1, 1, None)]), [[]; 0]);
    assert_eq!((run.sequencer.cut_barriers().reached, run.sequencer.pending_offset()), (None, Some(1)));
    assert_eq!(run.sources(&[(1, 2, Some(7)), (1, 3, None)]), [[(0, 1), (1, 1), (1, 2)]]);
    assert_eq!(run.release(6), [[]; 0]);
    assert_eq!((run.sequencer.cut_barriers().reached, run.sequencer.pending_offset()), (Some(7), Some(1)));
    assert_eq!(run.release(7), [[(0, 2), (1, 3)]]);
    assert_eq!((run.sequencer.cut_barriers().pending, run.sequencer.pending_offset()), (Vec::new(), None));
}

#[test]
fn of_two_barriers_that_cross_the_lower_one_is_a_cut() {
    let (first, second) = ([(0, 1, Some(7)), (0, 2, Some(8))], [(1, 1, Some(8)), (1, 2, Some(7))]);
    for order in [[first, second], [second, first], [[first[0], second[0]], [second[1], first[1]]]] {
        let mut run = Run::new(1, STEPS_MAX);
        let mut cuts = run.sources(order.as_flattened());
        cuts[0].sort_unstable();
        assert_eq!(cuts, [[(0, 1), (1, 1), (1, 2)]]);
        let barriers = run.sequencer.cut_barriers();
        assert_eq!((barriers.reached, barriers.pending, barriers.ended), (Some(7), vec![7], [8].into()));
        assert_eq!(run.release(7), [[(0, 2)]]);
    }
}

#[test]
fn a_release_ends_the_wait_for_a_barrier_that_a_partition_lacks() {
    let mut run = Run::new(1, STEPS_MAX);
    assert_eq!(run.sources(&[(0, 1, Some(7)), (0, 2, None)]), [[]; 0]);
    assert_eq!(run.release(7), [[(0, 1), (0, 2)]]);
    assert_eq!(run.sources(&[(1, 1, Some(7)), (1, 2, None)]), [[]; 0]);
    assert_eq!(run.release(0), [[(1, 1), (1, 2)]]);
}

#[test]
fn the_pending_offset_advances_while_a_partition_stays_a_barrier_behind() {
    let mut run = Run::new(1, STEPS_MAX);
    run.sources(&[(0, 1, Some(1))]);
    for id in 1..5 {
        let offset = run.offset;
        run.sources(&[(0, 2 * id, Some(id + 1)), (0, 2 * id + 1, None), (1, id, Some(id))]);
        run.release(id);
        assert_eq!(run.sequencer.pending_offset(), Some(offset + 1));
    }
}

#[test]
fn the_cut_of_a_barrier_has_its_clock_unless_a_tick_has_passed_that() {
    for is_held in [true, false] {
        let mut run = Run { clock_ms: Some(1_000), ..Run::new(1, STEPS_MAX) };
        is_held.then(|| run.sequencer.hold_clock(7));
        run.sources(&[(0, 1, Some(7))]);
        run.sequencer.push_tick(2_000);
        let cuts = [run.settle(), run.report(step(0, 1, 1), 0, vec![0], Some(7))].concat();
        let (clocks, barriers) = (Vec::from_iter(cuts.iter().map(|it| it.clock_ms)), run.sequencer.cut_barriers());
        let expected = if is_held { (vec![None, Some(1_000)], Some(7)) } else { (vec![Some(2_000)], None) };
        assert_eq!((clocks, barriers.reached), expected);
        assert_eq!(barriers.ended.contains(&7), !is_held);
    }
}

#[test]
fn a_later_clock_gives_way_to_a_savepoint_that_holds_it() {
    let (mut run, other) = (Run { clock_ms: Some(1_200), ..Run::new(1, STEPS_MAX) }, CutBarrier::FIRST_REQUEST_ID);
    run.sequencer.hold_clock(7);
    run.sources(&[(0, 1, Some(other)), (1, 1, Some(other))]);
    run.clock_ms = Some(1_000);
    run.sources(&[(0, 2, Some(7)), (1, 2, Some(7))]);
    let barriers = run.sequencer.cut_barriers();
    assert_eq!((barriers.reached, barriers.clock_ms, barriers.ended), (Some(7), 1_000, [other].into()));
}

#[test]
fn a_cut_ends_once_its_rows_are_large() {
    let mut run = Run { step_bytes: 60, ..Run::new(1, STEPS_MAX) };
    let cuts = run.sources(&[(0, 1, None), (1, 1, None), (0, 2, None), (0, 3, None), (1, 2, None)]);
    assert_eq!(cuts, [[(0, 1), (1, 1)], [(0, 2), (0, 3)]]);
}
