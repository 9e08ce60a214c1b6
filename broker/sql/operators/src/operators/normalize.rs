//! Turns upserts into changes. The store has the current row of each key, after its version.

use leat_plan::graph::{Limits, Normalize};
use leat_rows::codec::Reader;
use leat_rows::{Batch, Meta};
use leat_state::Store;

use super::Built;
use super::failures::UpdateCheck;
use super::paging::{Budget, RowLoop};
use super::upsert_order::{Latest, UpsertOrder, Version, is_tie};
use crate::operator::{Context, Operator, Setup, Step, StepResult, Table};
use crate::side_outputs::Cause;
use crate::stage::StageError;

#[derive(Debug)]
struct NormalizeOperator {
    plan: Normalize,
    table: Table,
    rows: RowLoop,
    key: Vec<u8>,
    value: Vec<u8>,
    order: UpsertOrder,
    limits: Limits,
    check: UpdateCheck,
}

pub(super) fn build(plan: &Normalize, setup: &Setup) -> Built {
    let (plan, table, order) = (plan.clone(), setup.table(0), UpsertOrder::new(setup, 1));
    let rows = RowLoop::default().prefetching(&plan.key, &[table]);
    Ok(Box::new(NormalizeOperator {
        plan,
        table,
        rows,
        key: Vec::new(),
        value: Vec::new(),
        order,
        limits: setup.limits,
        check: UpdateCheck::new(&setup.failures),
    }))
}

impl Operator for NormalizeOperator {
    fn on_rows(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        self.rows.run(port, rows, cx, &mut Budget::default(), |input, cx, _| {
            let (row, meta) = (input.row, *input.meta);
            row.key(&self.plan.key, &mut self.key);
            let group = self.table.group(&self.key);
            let has_previous = cx.state.get(group, &[], &mut self.value)?;
            let mut previous = Reader::new(&self.value);
            let current = has_previous.then(|| Version::decode(&mut previous)).transpose()?;
            let time = self.plan.timestamp.and_then(|column| row.int(column)).unwrap_or(meta.time);
            let (version, is_added) = (Version::of(&Meta { time, ..meta }), !row.is_true(self.plan.deleted));
            let previous = previous.take(previous.remaining())?;
            let (current, upsert) =
                (current.map(|version| (version, previous)), (version, is_added.then(|| row.bytes())));
            cx.counts.ties += u64::from(is_tie(current, upsert));
            if has_previous
                && is_added
                && let Err(reason) = self.check.run(row)
            {
                cx.counts.rejected += 1;
                cx.side.push(port, row, &meta, Cause::Rejected(reason));
                return Ok(Step::Done);
            }
            let is_ordered = self.order.applies(cx.inputs[0]);
            let latest = if is_ordered {
                self.order.apply(cx.state, cx.inputs[0], &self.key, current, upsert)?
            } else {
                Latest::Upsert
            };
            let (version, row, is_added) = match &latest {
                Latest::Upsert => (version, row.bytes(), is_added),
                Latest::Other(version, row) => (*version, &row[..], true),
                Latest::Unchanged => {
                    cx.counts.freed[0] += meta.weight.unsigned_abs();
                    return Ok(Step::Done);
                }
            };
            if has_previous && !self.plan.keeps_upserts {
                cx.out.push_encoded(previous)?;
                cx.out.finish_row(Meta { weight: -1, ..meta })?;
            }
            let is_omitted = self.plan.keeps_upserts
                && match is_added {
                    true => self.limits.writes_only_changes && has_previous && previous == row,
                    false => self.limits.deletes_only_own_rows && !has_previous,
                };
            if !is_omitted && let Latest::Other(..) = latest {
                cx.out.push_encoded(row)?;
                cx.out.finish_row(Meta { weight: 1, time: version.time, ..meta })?;
            } else if !is_omitted && (is_added || self.plan.keeps_upserts) {
                cx.out.push_row(input.row, Meta { weight: 1, ..meta })?;
            }
            if is_added {
                self.value.clear();
                version.encode(&mut self.value);
                self.value.extend_from_slice(row);
                cx.state.put(group, &[], &self.value)?;
            } else if has_previous {
                cx.state.delete(group, &[])?;
            }
            cx.counts.kept[0] -= u64::from(has_previous);
            cx.counts.kept[0] += u64::from(is_added);
            cx.counts.freed[0] += u64::from(has_previous) + meta.weight.unsigned_abs() - u64::from(is_added);
            Ok(Step::Done)
        })
    }

    fn latest_upsert(&mut self, state: &mut Store, key: &[u8]) -> Result<Option<Version>, StageError> {
        let has_row = state.get(self.table.group(key), &[], &mut self.value)?;
        let current = has_row.then(|| Version::decode(&mut Reader::new(&self.value))).transpose()?;
        self.order.latest(state, key, current)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use leat_values::value::{Type, Value};

    use super::*;
    use crate::operator::Progress;
    use crate::operators::model::{Replicas, for_seeds};
    use crate::testing::Driver;
    use leat_plan::graph::NodeKind;

    #[test]
    fn an_upsert_retracts_the_previous_row_of_its_key() {
        for_seeds(32, |random| {
            let mut run = Replicas::new(
                NodeKind::Normalize(Normalize { key: vec![0], deleted: 2, ..Normalize::default() }),
                &[(3, false)],
                3,
            );
            let mut table = BTreeMap::new();
            for time in 0..60 {
                let is_deleted = random.one_in(4);
                let row = vec![random.value(4), random.value(2), Value::Bool(is_deleted)];
                let mut expected = Vec::from_iter(table.remove(&row[0]).map(|old| (old, Meta::new(-1, time))));
                if !is_deleted {
                    table.insert(row[0].clone(), row.clone());
                    expected.push((row.clone(), Meta::new(1, time)));
                }
                assert_eq!(run.row(0, row, random.pick(&[1, 2]), time), expected);
                assert_eq!(run.leader.counts.kept[0], table.len() as u64);
                run.end_entry(random);
            }
        });
    }

    #[test]
    fn only_different_rows_with_one_time_in_two_partitions_are_a_tie() {
        let types = [Type::BigInt, Type::BigInt, Type::Boolean];
        for (second, ties) in [
            ((1, 5, 2, false), 1),
            ((0, 5, 2, false), 0),
            ((1, 6, 2, false), 0),
            ((1, 5, 1, false), 0),
            ((1, 5, 2, true), 0),
        ] {
            let kind = NodeKind::Normalize(Normalize { key: vec![0], deleted: 2, ..Normalize::default() });
            let mut driver = Driver::new(kind, &[(&types, false)], &types);
            for (partition, time, value, is_deleted) in [(0, 5, 1, false), second] {
                let mut meta = Meta::new(1, time);
                meta.arrival.position.partition = partition;
                driver.rows(0, &[(vec![Value::Int(0), Value::Int(value), Value::Bool(is_deleted)], meta)]);
            }
            assert_eq!(driver.counts.ties, ties, "{second:?}");
        }
    }

    /// The rows that are left after upserts of one key, each as partition, time and value.
    fn last_rows(upserts: &[(i32, i64, Option<i64>)], is_loaded: bool) -> Vec<Value> {
        let types = [Type::BigInt, Type::BigInt, Type::Boolean];
        let kind = NodeKind::Normalize(Normalize { key: vec![0], deleted: 2, ..Normalize::default() });
        let (mut driver, mut rows) = (Driver::new(kind, &[(&types, false)], &types), Vec::new());
        driver.progress(0, Progress { is_loaded, ..Progress::START });
        for &(partition, time, value) in upserts {
            let mut meta = Meta::new(1, time);
            meta.arrival.position.partition = partition;
            let row = vec![Value::Int(0), value.map_or(Value::Null, Value::Int), Value::Bool(value.is_none())];
            for (row, meta) in driver.rows(0, &[(row, meta)]) {
                if meta.weight > 0 { rows.push(row[1].clone()) } else { assert_eq!(rows.pop().as_ref(), Some(&row[1])) }
            }
            driver.restart();
        }
        rows
    }

    #[test]
    fn the_later_time_wins_between_the_initial_contents_of_partitions() {
        for (older, newer) in [
            ((0, 1, Some(1)), (1, 2, Some(2))),
            ((0, 1, Some(1)), (1, 2, None)),
            ((0, 1, None), (1, 2, Some(2))),
            ((0, 1, None), (1, 1, Some(2))),
        ] {
            let expected = Vec::from_iter(newer.2.map(Value::Int));
            assert_eq!(last_rows(&[older, newer], false), expected);
            assert_eq!(last_rows(&[newer, older], false), expected);
        }
        assert_eq!(last_rows(&[(0, 2, Some(1)), (0, 1, Some(2))], false), [Value::Int(2)], "one partition");
        assert_eq!(last_rows(&[(1, 2, Some(1)), (0, 1, Some(2))], true), [Value::Int(2)], "live upserts");
    }
}
