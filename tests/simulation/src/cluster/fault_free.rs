//! At the end of a run, compares a pipeline's output with a fault-free replay of the same logs.

use std::collections::BTreeMap;

use bytes::Bytes;
use leat_operators::stage::{Emission, FINAL_HEADER, Target};
use leat_pipeline::operator::{Control, DeliveryOutcome, Entry, Operator, Outbox, Role, SnapshotPart, parse};
use leat_protocol::records::{BatchHeader, Record, records};
use leat_storage::GroupId;

use super::super::disk::BATCH_BYTES_MAX;
use super::pipeline::SimPipeline;
use super::world::World;

/// A stage's emissions, by target.
type StageOutput = BTreeMap<Target, Vec<Emission>>;

/// A result row: key, value and timestamp.
type ResultRow = (Option<Vec<u8>>, Option<Vec<u8>>, i64);

impl World {
    /// Replays each log from its first entry to its last through a fault-free stage. Checks that
    /// each emission is in its target log exactly once and byte for byte, that every state snapshot
    /// matches the replayed state, and that the counts add up.
    pub(super) fn check_pipeline(&mut self) -> Result<(), String> {
        let Some(pipeline) = &self.pipeline else { return Ok(()) };
        if pipeline.pipeline.plan.graph().is_some() {
            self.summary.results += self.check_graph(pipeline)?;
            return Ok(());
        }
        let (mut source_outputs, mut results) = (Vec::new(), Vec::new());
        let (mut unmerged_rows, mut unmerged_assignments) = (0, 0);
        for group in pipeline.sources() {
            let (operator, emissions) = self.replay_stage(pipeline, group)?;
            let counts = operator.source_counts();
            let written_rows: u64 =
                self.committed_batches(group).map(|(header, _)| u64::from(header.records_count.unsigned_abs())).sum();
            let accounted_rows = counts.applied + counts.late + counts.filtered + counts.rejected;
            if counts.rows != accounted_rows || counts.rows != written_rows {
                return Err(format!("{group:?}: {written_rows} rows were written, but the counts are {counts:?}"));
            }
            self.summary.late_rows += counts.window_late;
            unmerged_rows += counts.applied;
            unmerged_assignments += counts.assigned - counts.window_late;
            source_outputs.push(emissions);
        }
        for group in pipeline.merges() {
            let (operator, mut emissions) = self.replay_stage(pipeline, group)?;
            let counts = operator.merge_counts();
            (unmerged_rows, unmerged_assignments) =
                (unmerged_rows - counts.rows, unmerged_assignments - counts.aggregated);
            if counts.aggregated != counts.closed || operator.open_windows() > 0 {
                return Err(format!("{group:?}: all windows should be closed, but the counts are {counts:?}"));
            }
            let role = pipeline.role(group).ok_or("no stage")?;
            let actual = final_results(emissions.remove(&Target::Output(group.partition)).unwrap_or_default());
            if actual != fault_free_results(role, &source_outputs)? {
                return Err(format!("{group:?}: the results differ from merging the sources one after the other"));
            }
            results.extend(actual);
        }
        if (unmerged_rows, unmerged_assignments) != (0, 0) {
            return Err(format!("{unmerged_rows} rows, in {unmerged_assignments} windows, were sent to no merge"));
        }
        self.summary.results += results.len() as u64;
        Ok(())
    }

    /// Replays every stage of the graph, and compares its final counts with those of a join by
    /// nested loops. Returns the number of results.
    fn check_graph(&self, pipeline: &SimPipeline) -> Result<u64, String> {
        let mut actual = BTreeMap::new();
        for group in pipeline.sources().into_iter().chain(pipeline.merges()) {
            let (_, mut emissions) = self.replay_stage(pipeline, group)?;
            actual.extend(emissions.remove(&Target::Output(0)).into_iter().flatten().map(|it| (it.key, it.value)));
        }
        let (mut left, mut right) = (Vec::new(), Vec::new());
        for group in pipeline.sources() {
            let rows = if group.topic_id == pipeline.pipeline.topics.source { &mut left } else { &mut right };
            for (_, batch) in self.committed_batches(group) {
                let records = records(batch, BATCH_BYTES_MAX).and_then(Iterator::collect::<Result<Vec<Record>, _>>);
                rows.extend(records.map_err(|error| error.to_string())?);
            }
        }
        let mut counts = BTreeMap::<Option<Vec<u8>>, i64>::new();
        // A stream's record without a value is no row.
        for row in right.iter().filter(|row| row.key.is_some() && row.value.is_some()) {
            for _ in left.iter().filter(|other| other.key == row.key && other.value.is_some()) {
                let value = String::from_utf8_lossy(row.value.as_deref().unwrap_or_default());
                *counts.entry(Some(format!(r#"{{"v":"{value}"}}"#).into_bytes())).or_default() += 1;
            }
        }
        let expected: BTreeMap<_, _> =
            counts.into_iter().map(|(key, n)| (key, Some(n.to_be_bytes().to_vec()))).collect();
        if actual != expected {
            return Err(format!("the graph's results are {actual:?}, and should be {expected:?}"));
        }
        Ok(actual.len() as u64)
    }

    /// Replays a stage's whole log without faults.
    fn replay_stage(&self, pipeline: &SimPipeline, group: GroupId) -> Result<(Operator, StageOutput), String> {
        let role = pipeline.role(group).ok_or("no stage")?;
        let history = pipeline.history.get(&group).ok_or("no node has applied this log")?;
        let (mut started_ms, mut snapshots) = (role.pipeline.created_ms, BTreeMap::<u64, Vec<SnapshotPart>>::new());
        for frame in history.values().rev() {
            match parse(frame.clone()).map_err(|error| error.to_string())? {
                Entry::Control(Control::Start(start)) => started_ms = start.wall_ms,
                Entry::Control(Control::Snapshot(snapshot)) => {
                    snapshots.entry(snapshot.last_index).or_default().push(snapshot)
                }
                _ => {}
            }
        }
        let operator = Operator::new(role.clone(), 0, started_ms, 1, 0).map_err(|error| error.to_string())?;
        let (mut operator, mut out) = (operator.ok_or("no plan")?, Vec::new());
        for (index, frame) in history {
            if *index != operator.next_index() {
                return Err(format!("no node has applied entry {} of {group:?}", operator.next_index()));
            }
            operator.apply_to_end(&parse(frame.clone()).map_err(|error| error.to_string())?, &mut out)?;
            for snapshot in snapshots.remove(index).unwrap_or_default() {
                let parts = operator.snapshot(&[])?;
                if !parts.contains(&Control::Snapshot(snapshot)) {
                    return Err(format!(
                        "{group:?}: the state snapshot after entry {index} differs from the replayed state"
                    ));
                }
            }
        }
        let mut by_target = StageOutput::new();
        out.into_iter().for_each(|emission| by_target.entry(emission.target).or_default().push(emission));
        for (target, expected) in &by_target {
            self.check_exactly_once(&role, *target, expected)?;
        }
        Ok((operator, by_target))
    }

    /// Checks that the target's log has exactly the expected emissions of a stage.
    fn check_exactly_once(&self, role: &Role, target: Target, expected: &[Emission]) -> Result<(), String> {
        let group = role.destination(target).map(GroupId::from).ok_or("a target without a topic")?;
        let mut actual = Vec::new();
        for (header, batch) in self.committed_batches(group) {
            if header.producer_id == role.producer_id() {
                for record in records(batch, BATCH_BYTES_MAX).map_err(|error| error.to_string())? {
                    actual.push(emission(target, record.map_err(|error| error.to_string())?));
                }
            }
        }
        if actual == expected {
            return Ok(());
        }
        let first_mismatch = actual.iter().zip(expected).take_while(|(actual, expected)| actual == expected).count();
        let (actual, expected) =
            ((actual.len(), actual.get(first_mismatch)), (expected.len(), expected.get(first_mismatch)));
        Err(format!("{group:?}: record {first_mismatch} of {:?} is {actual:?}, and should be {expected:?}", role.id()))
    }

    /// Returns a group's committed record batches.
    fn committed_batches(&self, group: GroupId) -> impl Iterator<Item = (BatchHeader, &Bytes)> {
        let batches =
            self.histories.get(&group).into_iter().flat_map(|history| history.ledger.committed_between(0, i64::MAX));
        batches.filter_map(|batch| Some((BatchHeader::parse(batch).ok()?, batch)))
    }
}

/// Returns the final results of a merge stage that receives each source's complete output in turn.
fn fault_free_results(role: Role, source_outputs: &[StageOutput]) -> Result<Vec<ResultRow>, String> {
    let (target, output) = (Target::Merge(role.partition), Target::Output(role.partition));
    let mut merge = Operator::new(role, 0, 0, 1, 0).map_err(|error| error.to_string())?.ok_or("no plan")?;
    let mut out = Vec::new();
    for source in source_outputs {
        let mut outbox = Outbox::new(0);
        source.get(&target).into_iter().flatten().for_each(|emission| outbox.push(emission.clone()));
        while let Some((batch, header)) = outbox.batch(0).map_err(|error| error.to_string())? {
            merge.apply(&Entry::Batch(batch.freeze()), &mut out)?;
            outbox.on_delivery(header.records_count, &DeliveryOutcome::Committed);
        }
    }
    out.retain(|emission| emission.target == output);
    Ok(final_results(out))
}

/// Returns the final values of the windows, sorted.
fn final_results(mut out: Vec<Emission>) -> Vec<ResultRow> {
    out.retain(|emission| emission.headers.iter().any(|header| &*header.key == FINAL_HEADER));
    let mut final_results: Vec<_> =
        out.into_iter().map(|emission| (emission.key, emission.value, emission.timestamp)).collect();
    final_results.sort();
    final_results
}

fn emission(target: Target, record: Record) -> Emission {
    let (key, value) = (record.key.map(Vec::from), record.value.map(Vec::from));
    Emission { target, timestamp: record.timestamp, key, value, headers: record.headers }
}
