//! Compares random aggregations of random changes with brute force.

use leat_plan::CivilUnit;
use leat_plan::window::{GLOBAL_WINDOW, Slicer, Span};
use leat_values::expr::Comparison;

use super::*;
use crate::operators::model::for_seeds;

/// The rows of each key and window. Those that are closed stay.
#[derive(Default)]
struct Windows(Vec<(Value, Span, Vec<Change>)>);

impl Windows {
    fn rows(&mut self, key: &Value, span: Span) -> &mut Vec<Change> {
        let index = self.0.iter().position(|(other, window, _)| (other, *window) == (key, span)).unwrap_or_else(|| {
            self.0.push((key.clone(), span, Vec::new()));
            self.0.len() - 1
        });
        &mut self.0[index].2
    }

    /// Returns false if the row is late.
    fn add_to_session(&mut self, row: &Change, alone: Span, is_closed: impl Fn(Span) -> bool) -> bool {
        let key = &row.0[KEY];
        let touches = |span: Span| span.start <= alone.end && alone.start <= span.end && !is_closed(span);
        let (mut merged, mut rows) = (alone, vec![row.clone()]);
        for (_, span, more) in self.0.extract_if(.., |(other, span, _)| other == key && touches(*span)) {
            merged = Span { start: merged.start.min(span.start), end: merged.end.max(span.end) };
            rows.extend(more);
        }
        if !is_closed(merged) {
            self.0.push((key.clone(), merged, rows));
        }
        !is_closed(merged)
    }
}

struct Model {
    plan: Aggregate,
    groups: Windows,
    /// The sessions that each partition's own rows form.
    sessions: [Windows; 2],
    assigned: u64,
    late: u64,
}

impl Model {
    fn grace_ms(&self) -> i64 {
        let is_extended =
            |it: &AggregateWindow| it.kafka_streams_windows && matches!(it.window, Window::Session { .. });
        self.plan.window.as_ref().map_or(0, |window| window.grace_ms + i64::from(is_extended(window)))
    }

    fn add(&mut self, row: &Change, partition: usize, phases: &Phases) {
        let (key, time, grace_ms) = (&row.0[KEY], row.1.time, self.grace_ms());
        let Some(window) = &self.plan.window else { return self.groups.rows(key, GLOBAL_WINDOW).push(row.clone()) };
        let is_missed = |span: Span| span.end + grace_ms <= phases.watermarks[partition];
        let mut count = |is_applied: bool| {
            self.assigned += row.1.weight.unsigned_abs();
            self.late += if is_applied { 0 } else { row.1.weight.unsigned_abs() };
            is_applied
        };
        if let Window::Session { gap_ms } = window.window {
            let alone = Span { start: time, end: time + gap_ms };
            if count(self.sessions[partition].add_to_session(row, alone, is_missed)) {
                assert!(self.groups.add_to_session(row, alone, |span| span.end + grace_ms <= phases.watermark()));
            }
            return;
        }
        let slicer = Slicer::for_window(&window.window, window.kafka_streams_windows).unwrap().unwrap();
        for span in slicer.windows(slicer.slice(time)).filter(|&span| count(!is_missed(span))) {
            self.groups.rows(key, span).push(row.clone());
        }
    }

    /// Removes the earliest copy of a row.
    fn retract(&mut self, row: &[Value]) {
        let rows = self.groups.rows(&row[KEY], GLOBAL_WINDOW);
        let index = rows.iter().position(|(other, _)| other == row).unwrap();
        rows[index].1.weight -= 1;
        rows.retain(|(_, meta)| meta.weight > 0);
    }

    fn table(&self, watermark: i64) -> Vec<Vec<Value>> {
        let mut table = Vec::new();
        for (key, span, rows) in &self.groups.0 {
            let (mut bounds, mut is_final) = ([Value::Null, Value::Null], false);
            let mut is_shown = !rows.is_empty() || self.plan.keeps_empty_groups;
            if let Some(window) = &self.plan.window {
                (bounds, is_final) = ([span.start, span.end].map(Value::Int), span.end + self.grace_ms() <= watermark);
                let has_expired = is_final && window.retention_ms.is_some_and(|ms| span.start + ms <= watermark);
                let is_due = window.emit == Emit::Changes || window.emit == Emit::OnTime && span.end <= watermark;
                is_shown = (is_final || is_due) && !has_expired;
            }
            let results = brute_force(&self.plan.calls, rows);
            let row = [std::slice::from_ref(key), &bounds, &results, &[Value::Bool(is_final)]].concat();
            let passes = |having: &Expr| *having.eval(&row).unwrap() == Value::Bool(true);
            if is_shown && self.plan.having.as_ref().is_none_or(passes) {
                table.push(row);
            }
        }
        table.sort();
        table
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Input {
    AppendOnly,
    Changing,
    Slices,
    Sessions,
}

fn random_plan(random: &mut Random, input: Input) -> Aggregate {
    let (short, long, offset_ms) = (1 + random.below(8), 1 + random.below(24), random.below(5));
    let shapes = [
        Window::Hopping { size_ms: short, advance_ms: short, offset_ms },
        Window::Hopping { size_ms: long, advance_ms: short, offset_ms },
        Window::Hopping { size_ms: short * 3, advance_ms: short, offset_ms: 0 },
        Window::Cumulate { size_ms: short * (1 + long % 5), step_ms: short, offset_ms },
        Window::Cumulate { size_ms: short * 4, step_ms: short, offset_ms: 0 },
        Window::Civil { unit: CivilUnit::Day, count: 1, zone: "UTC".to_owned() },
    ];
    let shape = if input == Input::Sessions { Window::Session { gap_ms: short } } else { random.pick(&shapes) };
    let windows = matches!(input, Input::Slices | Input::Sessions).then(|| AggregateWindow {
        grace_ms: random.pick(&[0, 0, 3, 20]),
        retention_ms: random.one_in(4).then_some(50),
        kafka_streams_windows: random.one_in(2),
        ..window(shape, random.pick(&[Emit::Changes, Emit::OnTime, Emit::Final]))
    });
    let has_changing_input = input == Input::Changing;
    let mut plan = Aggregate { has_changing_input, ..plan(Vec::new(), windows) };
    if !random.one_in(8) {
        plan.calls = random.calls(has_changing_input);
        plan.keeps_empty_groups = has_changing_input && random.one_in(2);
        if random.one_in(3) {
            plan.calls.insert(0, AggregateCall { retracts: has_changing_input, ..call(Function::Sum, Some(INT)) });
            plan.having =
                Some(Expr::Compare(Comparison::Gt, Expr::Column(3).into(), Expr::Literal(Value::Int(0)).into()));
        }
    }
    plan
}

/// Returns everything that the operators have emitted and saved.
fn run(mut random: Random, input: Input, restarts: bool) -> impl PartialEq {
    let plan = random_plan(&mut random, input);
    let is_append_only = match &plan.window {
        Some(window) => window.emit == Emit::Final && window.retention_ms.is_none(),
        None => plan.calls.is_empty() && !plan.has_changing_input,
    };
    let (mut phases, mut snapshots, mut live) = (Phases::new(&plan), Vec::new(), Vec::<(usize, Vec<Value>)>::new());
    let mut model = Model { plan, groups: Windows::default(), sessions: Default::default(), assigned: 0, late: 0 };
    let mut now = -20;
    for offset in 0..160 {
        let (output_start, output_watermark) = (phases.output.len(), phases.last.output_progress().watermark);
        let partition = random.below(2) as usize;
        now += random.below(2);
        match random.below(16) {
            0..=2 => phases.advance(partition, phases.watermarks[partition].max(now - random.below(6))),
            3 => {
                phases.flush(Flush::Entry);
                for driver in phases.partials.iter_mut().chain([&mut phases.last]) {
                    snapshots.push(driver.snapshot());
                    if restarts {
                        driver.restart();
                    }
                }
                assert!(phases.partials.iter_mut().all(|partial| partial.snapshot().1.is_empty()));
            }
            4 => {
                phases.flush(Flush::All);
                assert_eq!(phases.table.values().cloned().collect::<Vec<_>>(), model.table(phases.watermark()));
            }
            5..=11 if input == Input::Changing && !live.is_empty() => {
                let (partition, row) = live.swap_remove(random.below(live.len() as i64) as usize);
                let copy = live.iter().position(|(_, other)| *other == row).map(|index| live.swap_remove(index));
                let weight = 1 + i64::from(copy.is_some());
                (0..weight).for_each(|_| model.retract(&row));
                phases.rows(partition, &[change(row, -weight, offset)]);
            }
            _ => {
                let time = now - random.pick(&[0, 0, 1, 4, 9, 30]);
                let repeated = (!live.is_empty() && random.one_in(4)).then(|| random.pick(&live));
                let (partition, row) = repeated.unwrap_or_else(|| (partition, random.row(time)));
                let row = change(row, random.pick(&[1, 1, 1, 2, 5]), offset);
                if input == Input::Changing {
                    live.extend((0..row.1.weight).map(|_| (partition, row.0.clone())));
                }
                model.add(&row, partition, &phases);
                phases.rows(partition, &[row]);
                // A row behind its partition's watermark must reach its session before the other
                // partition closes that, so the entry ends here.
                if input == Input::Sessions {
                    let partials = phases.partials[partition].flush(Flush::Entry);
                    phases.send(partials);
                }
            }
        }
        for (row, meta) in &phases.output[output_start..] {
            assert!(meta.weight > 0 || !is_append_only);
            if let Some(end) = row[2].as_int() {
                assert!(meta.time == end - 1 && (meta.weight < 0 || meta.time >= output_watermark));
            }
        }
    }
    for (offset, (partition, row)) in (1_000..).zip(live) {
        model.retract(&row);
        phases.rows(partition, &[change(row, -1, offset)]);
    }
    phases.advance_all(i64::MAX);
    assert_eq!(phases.table.values().cloned().collect::<Vec<_>>(), model.table(i64::MAX));
    check_end(&mut phases, &model, input, is_append_only);
    (phases.sent, phases.output, snapshots)
}

fn check_end(phases: &mut Phases, model: &Model, input: Input, is_append_only: bool) {
    let (counts, [a, b]) = (phases.last.counts, phases.partials.each_ref().map(|partial| partial.counts));
    if model.plan.window.is_some() {
        assert_eq!((a.assigned + b.assigned, a.late[1] + b.late[1]), (model.assigned, model.late));
        let aggregated = model.assigned - model.late;
        assert_eq!((counts.assigned, counts.freed[0], counts.late), (aggregated, aggregated, [0, 0]));
        assert_eq!(model.late > 0, phases.partials.iter().any(|partial| !partial.side.rows.is_empty()));
        assert!(!is_append_only || phases.output.is_sorted_by_key(|(_, meta)| meta.time));
    }
    if input == Input::AppendOnly {
        assert_eq!(counts.kept[0], model.groups.0.len() as u64);
    } else if model.plan.keeps_empty_groups {
        assert_eq!(counts.kept[0], phases.table.len() as u64);
    } else {
        assert_eq!((counts.kept[0], phases.last.snapshot().1), (0, Vec::new()));
    }
}

fn check(input: Input, seeds: u32) {
    for_seeds(seeds, |random| {
        assert!(run(random.clone(), input, false) == run(random.clone(), input, true), "restarts have an effect");
    });
}

#[test]
fn groups_of_a_stream_match_brute_force() {
    check(Input::AppendOnly, 160);
}

#[test]
fn groups_of_a_changing_input_match_brute_force() {
    check(Input::Changing, 320);
}

#[test]
fn windows_match_brute_force() {
    check(Input::Slices, 480);
}

#[test]
fn sessions_match_brute_force() {
    check(Input::Sessions, 320);
}
