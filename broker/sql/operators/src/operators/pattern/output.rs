//! Computes the measures of a match and emits its rows, reading one row at a time.

use std::ops::Range;

use leat_plan::aggregate::Accumulator;
use leat_plan::graph::pattern::analysis::selects;
use leat_plan::graph::pattern::program::Label;
use leat_plan::graph::{MatchRecognize, Reference, RowsPerMatch};
use leat_rows::NULL;
use leat_rows::codec::tag;

use super::call::{Call, MappedRow, classifiers, push_optional};
use super::labels::Run;
use super::rows::KeyRows;
use crate::operator::Context;
use crate::stage::StageError;

/// A complete match, or a partial one that has timed out.
#[derive(Debug, Clone, Copy)]
pub(super) struct Match<'a> {
    pub(super) start: u64,
    pub(super) end: u64,
    pub(super) runs: &'a [Run],
    /// `None` for a timeout.
    pub(super) number: Option<i64>,
    pub(super) deadline: Option<i64>,
}

impl Match<'_> {
    /// The rows of a run; none if it has another variable than these.
    fn rows_of(&self, run: usize, variables: &[usize]) -> Range<u64> {
        let Run { start, label, .. } = self.runs[run];
        let end = self.runs.get(run + 1).map_or(self.end, |next| next.start);
        start..if selects(variables, label.variable) { end } else { start }
    }

    /// The rows of these variables.
    pub(super) fn ranges(&self, variables: &[usize]) -> impl DoubleEndedIterator<Item = Range<u64>> {
        (0..self.runs.len()).map(move |run| self.rows_of(run, variables)).filter(|rows| !rows.is_empty())
    }

    fn label(&self, row: u64) -> Option<Label> {
        let run = self.runs.partition_point(|run| run.start <= row).checked_sub(1)?;
        (row < self.end).then(|| self.runs[run].label)
    }

    fn last_row(&self) -> u64 {
        self.end.saturating_sub(1).max(self.start)
    }
}

#[derive(Debug)]
struct Column {
    reference: Reference,
    is_final: bool,
    variables: Vec<usize>,
    aggregate: Option<(Call, Accumulator)>,
    /// How many rows of the variables it sees.
    count: u64,
    /// The run of the row that it has selected last, and the rows of the variables before that run.
    cursor: (usize, u64),
}

impl Column {
    /// The row that its navigation selects. From one output row to the next, that never moves back.
    fn navigate(&mut self, found: &Match<'_>, rows: &KeyRows) -> Option<u64> {
        let navigation = self.reference.navigation()?;
        let from_last = self.count.checked_sub(u64::from(navigation.offset) + 1)?;
        let index = if navigation.is_first { navigation.offset.into() } else { from_last };
        loop {
            let (run, preceding) = self.cursor;
            let Range { start, end } = found.rows_of(run, &self.variables);
            if index - preceding < end - start {
                return rows.shifted(start + (index - preceding), navigation.shift);
            }
            self.cursor = (run + 1, preceding + (end - start));
        }
    }
}

#[derive(Debug)]
pub(super) struct Output {
    mode: RowsPerMatch,
    columns: Vec<Column>,
    classifiers: Vec<Vec<u8>>,
    /// The next row for the final aggregates, and then for the running measures.
    next_final: u64,
    next_running: u64,
}

impl Output {
    pub(super) fn new(plan: &MatchRecognize) -> Output {
        let columns = plan.measures.iter().map(|measure| {
            let (variables, aggregate) = match &measure.reference {
                Reference::Aggregate(variables, call) => {
                    (variables.clone(), Some((Call::new(call), Accumulator::new(call))))
                }
                other => (other.navigation().map(|row| row.variables.clone()).unwrap_or_default(), None),
            };
            let is_final = measure.is_final || plan.rows == RowsPerMatch::One;
            Column { reference: measure.reference.clone(), is_final, variables, aggregate, count: 0, cursor: (0, 0) }
        });
        Output {
            mode: plan.rows,
            columns: columns.collect(),
            classifiers: classifiers(plan),
            next_final: 0,
            next_running: 0,
        }
    }

    pub(super) fn start(&mut self, found: &Match<'_>) {
        (self.next_final, self.next_running) = (found.end, found.start);
        for column in &mut self.columns {
            (column.count, column.cursor) = (0, (0, 0));
            if column.is_final && column.aggregate.is_some() {
                self.next_final = found.start;
            } else if column.is_final {
                column.count = found.ranges(&column.variables).map(|rows| rows.end - rows.start).sum();
            }
        }
    }

    /// Handles one row, and returns whether more follow. An aggregate that fails ends the output.
    pub(super) fn step(
        &mut self,
        found: &Match<'_>,
        rows: &mut KeyRows,
        cx: &mut Context<'_>,
    ) -> Result<bool, StageError> {
        let has_more = if self.next_final < found.end {
            self.next_final += 1;
            self.add(self.next_final - 1, true, found, rows, cx)?
        } else if let RowsPerMatch::All { shows_empty, .. } = self.mode {
            let row = self.next_running;
            self.next_running += 1;
            let is_added = self.add(row, false, found, rows, cx)?;
            if is_added && found.label(row).map_or(shows_empty, |label| !label.is_excluded) {
                cx.out.push_fields(rows.get(cx.state, row)?);
                self.push_measures(found, rows, cx)?;
                cx.out.finish_row(rows.meta(cx.state, row, None)?)?;
            }
            is_added && self.next_running < found.end
        } else {
            cx.out.push_encoded(&rows.key)?;
            self.push_measures(found, rows, cx)?;
            cx.out.finish_row(rows.meta(cx.state, found.last_row(), found.deadline)?)?;
            false
        };
        if !has_more {
            let aggregates = self.columns.iter_mut().filter_map(|column| column.aggregate.as_mut());
            aggregates.for_each(|(call, accumulator)| *accumulator = Accumulator::new(&call.plan));
        }
        Ok(has_more)
    }

    /// Adds a row to the final or to the running measures. Returns false if it is rejected.
    fn add(
        &mut self,
        number: u64,
        is_final: bool,
        found: &Match<'_>,
        rows: &mut KeyRows,
        cx: &mut Context<'_>,
    ) -> Result<bool, StageError> {
        let Some(Label { variable, .. }) = found.label(number) else { return Ok(true) };
        let row = MappedRow { number, classifier: &self.classifiers[variable], match_number: found.number };
        for column in self.columns.iter_mut().filter(|it| it.is_final == is_final && selects(&it.variables, variable)) {
            column.count += u64::from(!is_final);
            if let Some((call, accumulator)) = &mut column.aggregate
                && !call.add(accumulator, row, rows, cx)?
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn push_measures(&mut self, found: &Match<'_>, rows: &mut KeyRows, cx: &mut Context<'_>) -> Result<(), StageError> {
        for column in &mut self.columns {
            match (column.navigate(found, rows), &column.reference) {
                (Some(row), Reference::Column(_, at)) => cx.out.push_field(rows.get(cx.state, row)?.field(*at)),
                (Some(_), Reference::Exists(_)) => cx.out.push_field(&[tag::TRUE]),
                (Some(row), Reference::Classifier(_)) => {
                    cx.out.push_field(found.label(row).map_or(NULL, |label| &self.classifiers[label.variable]));
                }
                (_, Reference::MatchNumber) => push_optional(cx.out, found.number),
                (_, Reference::Time) => {
                    push_optional(cx.out, found.deadline.or(rows.time(cx.state, found.last_row())?))
                }
                (_, Reference::IsTimeout) => {
                    cx.out.push_field(&[if found.number.is_none() { tag::TRUE } else { tag::FALSE }])
                }
                _ => match &column.aggregate {
                    Some((call, accumulator)) => cx.out.push_value(&accumulator.result(&call.plan)),
                    None => cx.out.push_field(NULL),
                },
            }
            cx.out.check_size();
        }
        Ok(())
    }

    /// Emits a row that belongs to no match, if the plan shows those.
    pub(super) fn add_unmatched(&self, row: u64, rows: &mut KeyRows, cx: &mut Context<'_>) -> Result<(), StageError> {
        if let RowsPerMatch::All { shows_unmatched: true, .. } = self.mode {
            cx.out.push_fields(rows.get(cx.state, row)?);
            cx.out.push_nulls(self.columns.len());
            cx.out.finish_row(rows.meta(cx.state, row, None)?)?;
        }
        Ok(())
    }
}
