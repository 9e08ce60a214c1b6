//! A pipeline that is migrated halfway has the results of one that runs without a change.

use std::collections::BTreeMap;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

use leat_operators::stage::{Barrier, Emission, Target};
use leat_pipeline::operator::{
    Advance, Control, Entry, History, NextAction, Operator, Pipeline, PipelineStart, Role, SavepointBarrier,
    SavepointRestore, StatePart, StatePosition, StateReader, Tick, inputs,
};
use leat_plan::Stage;
use leat_planner::compile::edition::{ENGINE_SETTING, GRAPH_ENGINE};
use leat_planner::optimize;
use leat_protocol::records::{self, Builder, Compression};
use leat_tests::tier;
use serde_json::{Map, Value as Json, json};

use crate::Harness;
use crate::schedule::Schedule;

const NOW_MS: i64 = 1_000_000;
const ROUNDS: usize = 50;

/// The sources, and then sections with one statement on each line.
const STATEMENTS: &str = include_str!("migrations.sql");

type Task = (Stage, i32);

fn statements(section: usize) -> impl Iterator<Item = &'static str> {
    STATEMENTS.split("\n\n").nth(section).unwrap().lines().skip(1)
}

fn compile(statement: &str, engine: Option<&str>, partitions: i32) -> Arc<Pipeline> {
    let mut harness = Harness::new(NOW_MS);
    // A rescaled pipeline gets its cuts with the second of three migrations.
    (harness.flush_rows, harness.lacks_cuts) = (1_000, matches!(partitions, 2 | 3));
    harness.session.set(ENGINE_SETTING, engine);
    [("left", 2), ("right", 2), ("table", 2), ("o", partitions)].iter().for_each(|it| harness.ensure_topic(it.0, it.1));
    harness.run(&format!("{} {statement}", String::from_iter(statements(0)))).unwrap();
    harness.running[0].pipeline.clone()
}

fn roles(pipeline: &Arc<Pipeline>) -> Vec<Role> {
    let role = |stage, partition| Role { pipeline: pipeline.clone(), stage, partition };
    let of_stage = |(stage, _)| (0..pipeline.partition_count(stage)).map(move |partition| role(stage, partition));
    inputs(&pipeline.topics).flat_map(of_stage).collect()
}

struct Run {
    pipeline: Arc<Pipeline>,
    operators: BTreeMap<Task, Operator>,
    saved: BTreeMap<Task, (StatePosition, Vec<StatePart>)>,
    results: Vec<Emission>,
}

impl Run {
    fn append(&mut self, task: Task, batch: Builder) {
        let mut batch = batch.finish().unwrap().to_vec();
        records::set_base_offset(&mut batch, self.operators[&task].next_offset());
        self.apply(task, &Entry::Batch(batch.into()));
    }

    fn sources(&self) -> Vec<Task> {
        self.operators.keys().copied().filter(|task| task.0 != Stage::Merge).collect()
    }

    fn control(&mut self, control: impl Fn(Stage) -> Control) {
        self.sources().into_iter().for_each(|task| self.apply(task, &Entry::Control(control(task.0))));
    }

    fn flush(&mut self) {
        let tick = Control::Tick(Tick { elapsed_ms: 1, wall_ms: NOW_MS, awaited_ms: 0 });
        self.control(|_| tick.clone());
        if let Some(role) = roles(&self.pipeline).into_iter().find(Role::is_sequencer) {
            self.apply((role.stage, role.partition), &Entry::Control(tick));
        }
    }

    fn set_clock(&mut self, wall_ms: i64) {
        for task in Vec::from_iter(self.operators.keys().copied()) {
            self.apply(task, &Entry::Control(Control::Tick(Tick { elapsed_ms: 0, wall_ms, awaited_ms: 0 })));
        }
    }

    /// Applies an entry, and what that sends to later stages. A task stops at a savepoint.
    fn apply(&mut self, task: Task, entry: &Entry) {
        let (operator, mut emissions) = (self.operators.get_mut(&task).unwrap(), Vec::new());
        let mut action = operator.apply(entry, &mut emissions).unwrap();
        while matches!(action, NextAction::Continue) && operator.is_paused() {
            action = operator.resume(&mut emissions).unwrap();
        }
        if let NextAction::Savepoint(number) = action {
            let ((position, mut writer), mut parts) = (operator.start_savepoint(number).unwrap().unwrap(), Vec::new());
            while !parts.last().is_some_and(StatePart::is_last) {
                parts.push(writer.next_part().unwrap());
            }
            self.saved.insert(task, (position, parts));
            self.operators.remove(&task);
        }
        let producer_id = Role { pipeline: self.pipeline.clone(), stage: task.0, partition: task.1 }.producer_id();
        for record in emissions {
            let Target::Merge(partition) = record.target else {
                self.results.push(record);
                continue;
            };
            let mut batch = Builder::new(Compression::None, None);
            batch.push(record.timestamp, record.key.as_deref(), record.value.as_deref(), &record.headers);
            batch.set_producer(producer_id, 0, 0);
            self.append((Stage::Merge, partition), batch);
        }
    }

    fn migrate(&mut self, successor: &Arc<Pipeline>, savepoint: u64) {
        let (old, new) = (self.pipeline.plan.graph(), successor.plan.graph().unwrap());
        let migration = old.map(|old| optimize::migration(old, new).unwrap());
        let barrier = Barrier { savepoint, inputs: if old.is_some() { 2 } else { self.sources().len() as u32 } };
        self.control(|_| Control::Barrier(SavepointBarrier { pipeline: successor.number, barrier }));
        assert!(self.operators.is_empty(), "every task has reached the savepoint");
        let saved = std::mem::take(&mut self.saved);
        let positions = saved.iter().map(|(task, (position, _))| (*task, *position)).collect();
        for role in roles(successor) {
            let mut restore = SavepointRestore::new(role.clone(), migration.as_ref(), &positions).unwrap().unwrap();
            while let Some(task) = restore.next_task() {
                let mut state = StateReader::new(successor.backend.clone());
                saved[&task].1.iter().for_each(|part| state.push(part).unwrap());
                restore.add(state).unwrap();
                while restore.step().unwrap() {}
            }
            let (operator, deferred) = restore.finish().unwrap().unwrap();
            self.operators.insert((role.stage, role.partition), operator);
            self.results.extend(deferred);
        }
        self.pipeline = successor.clone();
    }
}

/// Runs the first pipeline, and migrates to the others five rounds apart. Column `z` is null before.
fn run(pipelines: &[Arc<Pipeline>], seed: u64) -> Vec<Emission> {
    let (random, first, pipeline) = (&mut Schedule(seed), &pipelines[0], pipelines[0].number);
    let start = |role: Role| ((role.stage, role.partition), Operator::new(role, 0, NOW_MS, 1, 0).unwrap().unwrap());
    let operators = roles(first).into_iter().map(start).collect();
    let mut run = Run { pipeline: first.clone(), operators, saved: BTreeMap::new(), results: Vec::new() };
    let (start_round, migration_round) = (if seed % 3 == 2 { ROUNDS - 5 } else { 2 }, 15 + random.below(20));
    for round in 0..ROUNDS {
        if round == start_round {
            let start = |scan| PipelineStart {
                pipeline,
                offset: 0,
                wall_ms: NOW_MS,
                history: History::Whole,
                watermark: None,
                scan,
            };
            run.control(|stage| Control::Start(start(stage.scan_index())));
        }
        if let Some(index) = (1..pipelines.len()).find(|index| round == migration_round + 5 * (index - 1)) {
            run.migrate(&pipelines[index], round as u64);
        }
        for (index, task) in run.sources().into_iter().enumerate() {
            let is_table = run.pipeline.plan.sources().nth(index / 2).is_some_and(|source| source.topic == "table");
            // No two rows have the same time or the same `v`.
            let time = 10_000 + round * 401 + index * 50 - random.below(3) * 400 * usize::from(!is_table);
            let (id, k) = (format!("k{}", random.below(4) * 2 + index % 2), format!("k{}", random.below(8)));
            let (n, v, z) = (random.below(5), random.below(100) * 1_000 + round * 10 + index, 1 + random.below(4));
            let row =
                json!({"k": k, "n": n, "v": v, "t": time, "z": (round >= migration_round).then_some(z)}).to_string();
            let mut batch = Builder::new(Compression::None, None);
            batch.push(
                time as i64,
                Some(id.as_bytes()),
                (!is_table || !random.one_in(6)).then_some(row.as_bytes()),
                &[],
            );
            run.append(task, batch);
        }
        if first.plan.graph().is_some_and(|graph| graph.reads_clock()) {
            run.set_clock(NOW_MS + round as i64 * 400);
        }
        if random.one_in(3) {
            run.flush();
        }
    }
    run.control(|_| Control::Advance(Advance { pipeline, watermark: NOW_MS }));
    run.flush();
    run.results
}

/// The rows of a table, or all records of a stream, without the fields that are null or 0.
fn contents(records: &[Emission], is_table: bool, with_partitions: bool) -> Vec<String> {
    let mut rows = BTreeMap::new();
    for (index, Emission { target, key, value, headers, .. }) in records.iter().enumerate() {
        let key = String::from_utf8_lossy(key.as_deref().unwrap_or_default());
        let key = format!("{:?} {key}", with_partitions.then_some(target));
        let row = value.as_ref().map(|value| {
            let mut fields: Map<String, Json> = serde_json::from_slice(value).unwrap();
            fields.retain(|_, value| !value.is_null() && *value != 0);
            format!("{key} {}", Json::from(fields))
        });
        // A final result must not be repeated either.
        rows.extend((!is_table || !headers.is_empty()).then(|| (index.to_string(), row.clone())));
        rows.extend(is_table.then_some((key, row)));
    }
    let mut rows = Vec::from_iter(rows.into_values().flatten());
    rows.sort();
    rows
}

/// Checks each statement of a section. `plan` returns the reference, and the pipelines to go through.
fn check(section: usize, plan: impl Fn(&str) -> (Arc<Pipeline>, Vec<Arc<Pipeline>>) + RefUnwindSafe) {
    let compare = |statement: &str| {
        let (reference, pipelines) = plan(statement);
        let (is_table, is_linear) = (reference.plan.output().is_table, reference.plan.linear().is_some());
        for seed in 0..tier::pick(3, 40) {
            let [expected, actual] =
                [std::slice::from_ref(&reference), &pipelines].map(|it| contents(&run(it, seed), is_table, is_linear));
            let only =
                |of: &[String], other: &[String]| Vec::from_iter(of.iter().filter(|it| !other.contains(it)).cloned());
            let (missing, surplus) = (only(&expected, &actual), only(&actual, &expected));
            assert!(expected == actual, "seed {seed}: {statement}\nmissing {missing:?}\nsurplus {surplus:?}");
            assert!(seed > 0 || !expected.is_empty(), "no results: {statement}");
        }
    };
    let failed = Vec::from_iter(statements(section).filter(|it| std::panic::catch_unwind(|| compare(it)).is_err()));
    assert!(failed.is_empty(), "{failed:#?}");
}

#[test]
fn every_operator_keeps_its_state_with_more_or_fewer_partitions() {
    check(1, |statement| {
        let pipelines = [2, 3, 6, 1].map(|partitions| compile(statement, Some(GRAPH_ENGINE), partitions));
        (pipelines[0].clone(), pipelines.to_vec())
    });
}

#[test]
fn added_aggregates_and_columns_leave_the_others_intact() {
    check(2, |statement| {
        let old = String::from_iter(statement.split(['{', '}']).step_by(2));
        let new = compile(&statement.replace(['{', '}'], ""), Some(GRAPH_ENGINE), 3);
        (new.clone(), vec![compile(&old, Some(GRAPH_ENGINE), 2), new])
    });
}

#[test]
fn an_upgraded_pipeline_keeps_its_keys_values_and_partitions() {
    check(3, |statement| {
        let linear = compile(statement, None, 3);
        assert!(linear.plan.linear().is_some());
        (linear.clone(), vec![linear, compile(statement, Some(GRAPH_ENGINE), 3)])
    });
}
