//! Turns a query's emissions into events for its client, a bounded amount at a time.

use std::collections::VecDeque;

use leat_formats::Warning;
use leat_metadata::ErrorKind;
use leat_operators::stage::{Emission, Target, emission_bytes};
use leat_operators::{decode_result, query_failure};
use leat_plan::graph::FatalRows;
use leat_planner::compile::{ResultEncoder, ResultType};
use leat_planner::notice::Notice;
use leat_values::value::Value;

use super::dropped::DroppedRows;
use crate::event_sender::{BUFFERED_BYTES_MAX, event_bytes};
use crate::{Event, Failure};

/// How emissions become rows.
pub(crate) enum RowFormat {
    /// Weighted rows, from a graph.
    Changes { encoder: ResultEncoder, shows_retractions: bool },
    /// The rows of a pull query.
    Table(ResultEncoder),
    /// Those of `EXPLAIN ANALYZE`, which only count towards `LIMIT`.
    Discarded,
}

impl RowFormat {
    /// The name and type of each column.
    pub(crate) fn columns(&self) -> Vec<(String, ResultType)> {
        match self {
            RowFormat::Discarded => Vec::new(),
            RowFormat::Table(encoder) | RowFormat::Changes { encoder, .. } => encoder.columns.clone(),
        }
    }

    pub(super) fn has_retractions(&self) -> bool {
        matches!(self, RowFormat::Changes { shows_retractions: true, .. })
    }

    /// The weight and the values of a result, unless the client does not see it.
    fn row(&self, emission: &Emission) -> Result<Option<(i64, Vec<Value>)>, Failure> {
        let (weight, values) =
            decode_result(emission).ok_or_else(|| Failure::new(ErrorKind::Internal, "a result is corrupt"))?;
        let is_seen = weight > 0 || (weight < 0 && self.has_retractions()) || matches!(self, RowFormat::Discarded);
        Ok(is_seen.then_some((weight, values)))
    }
}

/// The results of a query on their way to the client.
pub(crate) struct Results {
    /// The client reads values instead of JSON.
    pub(super) is_typed: bool,
    format: RowFormat,
    dropped: DroppedRows,
    /// A query that does not end has no summary, so it reports its first dropped rows at once.
    is_bounded: bool,
    fatal_rows: FatalRows,
    /// How many more rows `LIMIT` allows. Retractions do not count.
    remaining: u64,
    /// What is not yet converted: further copies of a row, and then emissions.
    copies: Option<(i64, Vec<Value>)>,
    backlog: VecDeque<Emission>,
    events: Vec<Event>,
    event_bytes: usize,
}

impl Results {
    pub(crate) fn new(
        format: RowFormat,
        limit: Option<u64>,
        watermark_delay_ms: Option<i64>,
        is_bounded: bool,
        fatal_rows: FatalRows,
    ) -> Results {
        Results {
            is_typed: false,
            format,
            dropped: DroppedRows::new(watermark_delay_ms),
            is_bounded,
            fatal_rows,
            remaining: limit.unwrap_or(u64::MAX),
            copies: None,
            backlog: VecDeque::new(),
            events: Vec::new(),
            event_bytes: 0,
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.remaining == 0
    }

    pub(super) fn has_backlog(&self) -> bool {
        self.copies.is_some() || !self.backlog.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        self.event_bytes + self.backlog.iter().map(emission_bytes).sum::<usize>()
    }

    /// Takes results and side outputs.
    pub(super) fn extend(&mut self, emissions: impl Iterator<Item = Emission>) {
        self.backlog.extend(emissions);
    }

    /// Converts the backlog to events. Returns false if those have to be sent first.
    pub(super) fn convert(&mut self) -> Result<bool, Failure> {
        while self.event_bytes < BUFFERED_BYTES_MAX || self.is_complete() {
            if let Some((weight, row)) = self.copies.take().filter(|_| !self.is_complete()) {
                let (RowFormat::Table(encoder) | RowFormat::Changes { encoder, .. }) = &self.format else {
                    self.remaining = self.remaining.saturating_sub(weight.unsigned_abs());
                    continue;
                };
                self.copies = (weight.unsigned_abs() > 1).then(|| (weight - weight.signum(), row.clone()));
                self.remaining -= u64::from(weight > 0);
                let event = Event::of_row(encoder, row, weight < 0, self.is_typed);
                self.event_bytes += event_bytes(&event);
                self.events.push(event);
                continue;
            }
            let Some(emission) = self.backlog.pop_front() else { return Ok(true) };
            let notice = match emission.target {
                Target::Merge(_) | Target::Output(_) if self.is_complete() => None,
                Target::Merge(_) | Target::Output(_) => {
                    self.copies = self.format.row(&emission)?;
                    None
                }
                // The result does not need the rows after its last one.
                _ if self.fatal_rows == FatalRows::All && self.is_complete() => None,
                _ if !self.is_complete()
                    && let Some(message) = query_failure(self.fatal_rows, &emission) =>
                {
                    return Err(Failure::of_state(leat_operators::side_state(&emission), message));
                }
                Target::Late => self.dropped.add_late(&emission),
                Target::Rejected => self.dropped.add_rejected(&emission),
            };
            self.events.extend(notice.filter(|_| !self.is_bounded).map(Event::Notice));
        }
        Ok(false)
    }

    /// Takes the events. It is called after each slice, and several times a second while idle.
    pub(super) fn flush(&mut self) -> Vec<Event> {
        self.event_bytes = 0;
        std::mem::take(&mut self.events)
    }

    /// The periodic notices of a continuous query.
    pub(super) fn updates(&mut self, warnings: impl FnOnce() -> Vec<Warning>) -> Vec<Notice> {
        if self.is_bounded { Vec::new() } else { self.dropped.update(warnings) }
    }

    /// The notices at the end of the query.
    pub(super) fn summary(&self, warnings: &[Warning]) -> Vec<Notice> {
        self.dropped.summary(warnings)
    }
}
