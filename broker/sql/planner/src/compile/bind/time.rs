//! Time attributes: the columns that follow the watermark, and so can drive windows and joins.

use super::Binder;
use super::relation::{Relation, column_of};
use crate::compile::coerce::coerce;
use crate::compile::grouped::window_shape;
use crate::compile::scope::TypedExpr;
use crate::compile::session::Session;
use crate::sql::{Error, WindowClause};
use leat_plan::Window;
use leat_plan::graph::{NodeKind, WindowAssignment};
use leat_values::expr::Expr;
use leat_values::value::Type;

/// The time attributes of a relation.
#[derive(Debug, Clone, Default)]
pub(super) struct Time {
    /// The row's own time, which is one of `event`.
    pub(super) row: Option<usize>,
    /// An operator has held rows back, so the time of their change may be behind the watermark.
    pub(super) is_delayed: bool,
    /// All of these count milliseconds.
    pub(super) event: Vec<usize>,
    /// Columns with microseconds, each with the column of its millisecond. One is an event time for as
    /// long as the other is in `event`.
    pub(super) micros: Vec<(usize, usize)>,
    /// The columns of `PROCTIME()`.
    pub(super) processing: Vec<usize>,
    /// The scans whose watermark no operator uses yet, so that it can still follow processing time.
    pub(super) unused_scans: Vec<usize>,
    pub(super) windows: Vec<WindowColumns>,
}

/// The columns with the bounds of a row's window.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct WindowColumns {
    pub(super) start: usize,
    pub(super) end: usize,
    /// The last millisecond of the window, which is an event time.
    pub(super) time: usize,
}

impl Time {
    /// The attributes of rows that are emitted when their window closes.
    pub(super) fn of_window(window: WindowColumns) -> Time {
        Time { windows: vec![window], ..Time::of_row(window.time) }
    }

    pub(super) fn of_row(column: usize) -> Time {
        Time { row: Some(column), event: vec![column], ..Time::default() }
    }

    /// The window whose start and end are both among some expressions.
    pub(super) fn window_among<'a>(&self, exprs: impl Iterator<Item = &'a Expr> + Clone) -> Option<WindowColumns> {
        let has = |column: usize| exprs.clone().any(|expr| *expr == Expr::Column(column));
        self.windows.iter().copied().find(|window| has(window.start) && has(window.end))
    }

    pub(super) fn add_micros(&mut self, column: usize, millisecond: usize) {
        self.micros.push((column, millisecond));
        self.event.push(millisecond);
    }

    /// The column with the millisecond of a time attribute.
    pub(super) fn in_millis(&self, column: usize) -> usize {
        self.micros.iter().find(|(micros, _)| *micros == column).map_or(column, |(_, ms)| *ms)
    }

    /// The column with microseconds whose millisecond is in this one.
    pub(super) fn micros_of(&self, column: usize) -> Option<usize> {
        self.micros.iter().find(|(_, ms)| *ms == column).map(|(micros, _)| *micros)
    }

    pub(super) fn is_event_time(&self, expr: &Expr) -> bool {
        column_of(expr).is_some_and(|column| self.event.contains(&self.in_millis(column)))
    }

    pub(super) fn is_processing_time(&self, expr: &Expr) -> bool {
        column_of(expr).is_some_and(|column| self.processing.contains(&column))
    }
}

impl Binder<'_> {
    /// The column of a time attribute, for an operator that waits for the watermark to pass it. For
    /// a processing time, the scans below switch their watermark to it. `None` if the expression is
    /// no time attribute.
    pub(super) fn await_time(&mut self, time: &mut Time, expr: &Expr) -> Option<usize> {
        let column = time.in_millis(column_of(expr)?);
        let scans = std::mem::take(&mut time.unused_scans);
        if time.event.contains(&column) {
            return Some(column);
        }
        if !time.processing.contains(&column) || scans.is_empty() {
            return None;
        }
        for scan in scans {
            self.change_scan(scan, |site| site.follow_processing_time());
        }
        (time.row, time.event, time.windows) = (Some(column), time.processing.clone(), Vec::new());
        Some(column)
    }

    /// Prepares the input of a window, and returns the column of the time that assigns its rows.
    pub(super) fn window_time(&mut self, input: &mut Relation, clause: &WindowClause) -> Result<usize, Error> {
        self.require_append_only(input, "a window", clause.at)?;
        self.descriptor_time(input, clause)
    }

    fn descriptor_time(&mut self, input: &mut Relation, clause: &WindowClause) -> Result<usize, Error> {
        let context = self.context;
        let Some(descriptor) = &clause.descriptor else {
            if !input.time.micros.is_empty() && matches!(clause.shape, Window::Session { .. }) {
                crate::compile::time::note_session_precision(context);
            }
            let time = input.time.row.and_then(|row| self.await_time(&mut input.time, &Expr::Column(row)));
            let error = || Error::at(clause.at, "these rows have no event time, so they cannot be used with a window");
            return time.ok_or_else(|| error().expected("WITHIN or a time interval in the join"));
        };
        let column = match &clause.qualifier {
            Some(table) if input.scope.is_qualifier(table) => input.scope.qualified_column(table, descriptor)?,
            Some(table) => return Err(Error::at(table.at, format!("'{}' matches no source in FROM", table.text))),
            None => input.scope.column(descriptor)?,
        };
        if column.data_type.is_micros() && matches!(clause.shape, Window::Session { .. }) {
            crate::compile::time::note_session_precision(context);
        }
        if let Some(time) = self.await_time(&mut input.time, &column.expr) {
            return Ok(time);
        }
        if self.has_batch_results() {
            let time = match column.data_type {
                Type::BigInt => column.expr,
                _ => coerce(crate::compile::time::to_millis(column), &Type::Timestamp, descriptor.at, context)?,
            };
            return self.append_one(input, &descriptor.text, time, Type::Timestamp);
        }
        let mut declared = input.scope.declared_columns();
        Err(match declared.find(|(_, (_, typed))| input.time.is_event_time(&typed.expr)) {
            Some((_, (name, _))) => Error::at(descriptor.at, format!("'{}' is not the event time", descriptor.text))
                .expected(format!("'{name}', which WATERMARK FOR names")),
            None => Error::at(descriptor.at, format!("'{}' has no watermark", descriptor.text)).expected(
                "the column of WATERMARK FOR, window_time or PROCTIME(), unchanged by an expression or a regular join",
            ),
        })
    }

    /// A window function in `FROM`: repeats each row for its windows.
    pub(super) fn assign_windows(
        &mut self,
        mut input: Relation,
        clause: &WindowClause,
        session: &Session,
    ) -> Result<Relation, Error> {
        let window = window_shape(clause, input.scope.rules, self.context)?;
        let time = if self.is_materialized_view {
            input = self.normalize(input)?;
            self.descriptor_time(&mut input, clause)?
        } else {
            self.window_time(&mut input, clause)?
        };
        let (kind, holds_rows) = match window {
            Window::Session { gap_ms } => (self.sessions(&mut input, clause, time, gap_ms)?, true),
            window => (NodeKind::Window(WindowAssignment { window, time }), false),
        };
        let data_type = input.scope.rules.window_bound_type();
        let mut columns = self.columns(input.node).to_vec();
        let (start, end) = (columns.len(), columns.len() + 1);
        columns.extend(["window_start", "window_end"].map(|name| (name.to_owned(), data_type.clone())));
        input.node = self.add(kind, vec![input.node], columns)?;
        (input.open_rank, input.versions) = (None, None);
        (input.record.is_key_unique, input.record.is_windowed, input.record.is_final) = (false, false, None);
        let window = self.window_columns(&mut input, start, data_type.clone())?;
        input.time.event.push(window.time);
        // A materialized view treats the bounds like any other columns, so that no operator waits.
        input.time.windows.extend((!self.is_materialized_view).then_some(window));
        if holds_rows {
            let node = input.node;
            input = input.ordered_by_time(node, window.time);
        }
        let names = [("window_start", start), ("window_end", end), ("window_time", window.time)];
        let named =
            |(name, column)| (session.generated_name(name), TypedExpr::new(Expr::Column(column), data_type.clone()));
        input.scope.declare(names.map(named).into());
        Ok(input)
    }

    /// Appends the last millisecond of the window whose bounds are at `start` and after it.
    pub(super) fn window_columns(
        &mut self,
        relation: &mut Relation,
        start: usize,
        data_type: Type,
    ) -> Result<WindowColumns, Error> {
        let time = crate::compile::aggregate::window_time(start);
        Ok(WindowColumns { start, end: start + 1, time: self.append_one(relation, "window_time", time, data_type)? })
    }
}
