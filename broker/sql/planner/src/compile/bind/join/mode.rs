//! Chooses how a join keeps its rows, and prepares its sides for that.

use super::interval::find_bounds;
use super::{Joining, Reader};
use crate::compile::bind::calc::{is_null, not};
use crate::compile::bind::decorrelate::{is_correlated, reads_outer_row};
use crate::compile::bind::materialized_view::not_maintainable;
use crate::compile::bind::relation::{Relation, WindowResults, column_of};
use crate::compile::bind::{Binder, Changes, Context};
use crate::compile::catalog::SourceKind;
use crate::compile::typer::{RowResolver, compile_expr, location_of};
use crate::notice::{Code, Notice};
use crate::sql::walk::function_name;
use crate::sql::{AsOf, Error, Within};
use leat_plan::graph::{Expiry, Interval, JoinKind, JoinMode, Lookup, Temporal, Wait};
use leat_values::expr::Expr;
use leat_values::value::Type;

/// Without `GRACE PERIOD`, ksqlDB accepts a row until its window is this old.
const DEFAULT_WITHIN_RETENTION_MS: i64 = 86_400_000;

impl Binder<'_> {
    /// The sides of a regular join are not normalized yet, and it has no expiry yet.
    pub(super) fn join_mode(&mut self, join: &mut Joining<'_>, cx: Context<'_>) -> Result<JoinMode, Error> {
        let (as_of, within, wait_ms) = match join.reader {
            Reader::From(clause) => (clause.as_of.as_ref(), clause.within, clause.wait_ms),
            Reader::Subquery => (None, None, None),
        };
        if within.is_some() && (as_of.is_some() || wait_ms.is_some()) {
            return Err(Error::at(join.at, "WITHIN cannot be combined with WAIT or FOR SYSTEM_TIME AS OF"));
        }
        if self.is_materialized_view && (within.is_some() || wait_ms.is_some()) {
            let error = not_maintainable(join.at, if within.is_some() { "WITHIN" } else { "WAIT" });
            return Err(error.expected("a plain join, with any bounds on the times in ON"));
        }
        if let Some(within) = within {
            return self.within(join, within);
        }
        if let Some(as_of) = as_of {
            let is_now = function_name(&as_of.time).is_some_and(|name| name == "PROCTIME");
            let time =
                (!is_now).then(|| compile_expr(&as_of.time, &mut RowResolver(&join.sides[0].scope))).transpose()?;
            return match time.filter(|time| !join.sides[0].time.is_processing_time(&time.expr)) {
                Some(_) if self.is_materialized_view => Err(not_maintainable(join.at, "FOR SYSTEM_TIME AS OF")),
                None if self.is_materialized_view => Ok(JoinMode::Regular(Expiry::default())),
                Some(time) => self.temporal(join, as_of, &time.expr, wait_ms),
                None => self.lookup(join, wait_ms),
            };
        }
        if self.is_materialized_view || (wait_ms.is_none() && (cx.has_regular_joins || self.is_correlated_join(join))) {
            return Ok(JoinMode::Regular(Expiry::default()));
        }
        if wait_ms.is_some() || self.is_lookup(join, cx) {
            return self.lookup(join, wait_ms);
        }
        Ok(self.interval(join)?.unwrap_or(JoinMode::Regular(Expiry::default())))
    }

    /// Only a regular join can be decorrelated.
    fn is_correlated_join(&mut self, join: &Joining<'_>) -> bool {
        let keys = join.condition.equalities.iter().flat_map(|equality| &equality.exprs);
        keys.chain(&join.condition.others).any(is_correlated)
            || join.sides.iter().any(|side| reads_outer_row(&mut self.graph, side.node))
    }

    /// Whether a join without `AS OF` looks the rows of a stream up in a table. ksqlDB's always do.
    /// Flink's are regular joins, which Leat follows where the results change anyway.
    pub(super) fn is_lookup(&self, join: &Joining<'_>, cx: Context<'_>) -> bool {
        let [left, right] = &join.sides;
        let is_ksql = left.scope.rules.has_ksql_joins || right.scope.rules.has_ksql_joins;
        if self.has_batch_results() && !is_ksql {
            return false;
        }
        // Constant rows never change, so a lookup has the results of a regular join, and keeps no stream.
        if self.is_constant(right) {
            return !self.is_batch
                && !join.kind.emits_unmatched(1)
                && !self.is_constant(left)
                && join.sides.iter().all(|side| self.is_append_only(side));
        }
        let is_stream_and_table = self.is_append_only(left)
            && !self.is_append_only(right)
            && !matches!(join.kind, JoinKind::Right | JoinKind::Full);
        is_stream_and_table
            && match join.reader {
                Reader::Subquery => is_ksql && self.source(right).kind == SourceKind::Table,
                Reader::From(_) if is_ksql => true,
                Reader::From(clause) => {
                    let is_named = matches!(&clause.table.kind, crate::sql::TableKind::Named(name, _) if cx.find_common_table(name).is_none());
                    is_named
                        && cx.changes != Changes::Expected
                        && right.window_results.is_none()
                        && join.condition.compares_key(right)
                }
            }
    }

    fn stream_side(
        &mut self,
        join: &mut Joining<'_>,
        clause: &str,
        wait_ms: Option<i64>,
    ) -> Result<Option<Wait>, Error> {
        if matches!(join.kind, JoinKind::Right | JoinKind::Full) {
            let error = Error::at(join.at, format!("a RIGHT or FULL JOIN cannot have {clause}"));
            return Err(error.expected("JOIN or LEFT JOIN"));
        }
        let left = &mut join.sides[0];
        self.require_append_only(left, clause, join.at)?;
        let Some(timeout_ms) = wait_ms else { return Ok(None) };
        let time = self.row_time(left, "WAIT", join.at)?;
        Ok(Some(Wait { time, timeout_ms, record: left.record.source_record.filter(|_| join.kind == JoinKind::Inner) }))
    }

    fn row_time(
        &mut self,
        side: &mut Relation,
        clause: &str,
        at: sqlparser::tokenizer::Location,
    ) -> Result<usize, Error> {
        let time = side.time.row.and_then(|row| self.await_time(&mut side.time, &Expr::Column(row)));
        time.ok_or_else(|| {
            Error::at(at, format!("{clause} needs rows with an event time, which a regular join removes"))
        })
    }

    fn lookup(&mut self, join: &mut Joining<'_>, wait_ms: Option<i64>) -> Result<JoinMode, Error> {
        let wait = self.stream_side(join, if wait_ms.is_some() { "WAIT" } else { "FOR SYSTEM_TIME AS OF" }, wait_ms)?;
        let right = &join.sides[1];
        self.load_whole(right);
        if right.upsert_key.is_some() {
            self.change_scan(right.scan, |site| site.ignore_event_time());
        }
        let key = right.unique_key().filter(|_| join.condition.covers_key(right));
        // 0.0 and -0.0 are two rows of the table, and match the same values.
        let has_double = join.condition.equalities.iter().any(|equality| equality.data_type == Type::Double);
        let deleted = right.deleted.filter(|_| key.is_some() && !has_double);
        if let Some(key) = key {
            join.condition.limit_to_key(&key);
        }
        if deleted.is_none() {
            join.sides[1] = self.normalize(join.sides[1].clone())?;
        }
        Ok(JoinMode::Lookup(Lookup { deleted, wait }))
    }

    fn temporal(
        &mut self,
        join: &mut Joining<'_>,
        as_of: &AsOf,
        time: &Expr,
        wait_ms: Option<i64>,
    ) -> Result<JoinMode, Error> {
        let wait = self.stream_side(join, "FOR SYSTEM_TIME AS OF", wait_ms)?;
        let [left, right] = &mut join.sides;
        let Some(left_time) = self.await_time(&mut left.time, time) else {
            let error = Error::at(location_of(&as_of.time), "FOR SYSTEM_TIME AS OF must name the stream's event time");
            return Err(error.expected("ROWTIME, the column of timestamp= or WATERMARK FOR, or a PROCTIME()"));
        };
        let right_time = match &right.versions {
            Some(versions) => {
                self.keep_all_versions(versions);
                Some(versions.time)
            }
            None => right.time.row.filter(|_| right.upsert_key.is_some()),
        };
        let (Some(right_time), Some(key)) = (right_time, right.unique_key()) else {
            let error = Error::at(join.at, "this table has no versions by event time");
            return Err(
                error.expected("a table with a PRIMARY KEY, or a view of the last row of each key by event time")
            );
        };
        if !join.condition.covers_key(right) {
            if join.condition.compares_key(right) {
                let error = Error::at(join.at, "a temporal join cannot convert the table's key to another type");
                return Err(error.expected("the type of the key on the other side of '='; use CAST"));
            }
            let is_key = |typed: &Expr| column_of(typed).is_some() && key.contains(typed);
            let names = right.scope.declared_columns().filter(|(_, (_, typed))| is_key(&typed.expr));
            let names: Vec<&str> = names.map(|(_, (name, _))| name.as_str()).collect();
            let error = Error::at(join.at, "a temporal join needs an equality for each column of the table's key");
            return Err(error.expected(names.join(", ")));
        }
        join.condition.limit_to_key(&key);
        self.load_whole(right);
        let right_micros = match &right.versions {
            Some(versions) => versions.micros_time,
            None => right.time.micros.first().map(|(micros, _)| *micros),
        };
        Ok(JoinMode::Temporal(Temporal {
            times: [left_time, right_time],
            micros_times: [left.time.micros_of(left_time), right_micros],
            deleted: right.deleted,
            waits_for_table: self.scans[right.scan].declares_watermark(),
            wait,
            retention_ms: as_of.version_retention_ms,
        }))
    }

    fn within(&mut self, join: &mut Joining<'_>, within: Within) -> Result<JoinMode, Error> {
        let mut times = [0; 2];
        for (index, (side, time)) in join.sides.iter_mut().zip(&mut times).enumerate() {
            self.require_append_only(side, "WITHIN", join.at)?;
            *time = self.row_time(side, "WITHIN", join.at)?;
            if join.kind.emits_unmatched(index) {
                // A copy, because it becomes null in a late row.
                *time = self.append_one(side, "join_time", Expr::Coalesce(vec![Expr::Column(*time)]), Type::BigInt)?;
            }
        }
        let Within { before_ms, after_ms, grace_ms } = within;
        let emits_unmatched_eagerly = grace_ms.is_none() && !self.is_batch;
        if emits_unmatched_eagerly && (0..2).any(|side| join.kind.emits_unmatched(side)) {
            self.context.note(Notice::warning(
                Code::Semantics,
                "an outer join without GRACE PERIOD emits a row with nulls if it reads the row before its match, and \
                 the order in which it reads two topics varies. Add GRACE PERIOD after WITHIN to wait for the match.",
            ));
        }
        let default_grace_ms = (DEFAULT_WITHIN_RETENTION_MS - before_ms).saturating_sub(after_ms).max(0);
        Ok(JoinMode::Interval(Interval {
            times,
            lower_ms: -before_ms,
            upper_ms: after_ms,
            grace_ms: grace_ms.unwrap_or(default_grace_ms),
            emits_unmatched_eagerly,
            is_within: true,
            joins_late_rows: false,
            allowed_lateness_ms: 0,
        }))
    }

    /// An interval or window join, if the condition allows one.
    fn interval(&mut self, join: &mut Joining<'_>) -> Result<Option<JoinMode>, Error> {
        let has_final_results = |side: &Relation| matches!(side.window_results, Some(WindowResults::Table(_)));
        let is_stream = |side: &Relation| self.is_append_only(side) || (has_final_results(side) && !self.is_batch);
        let bounds = find_bounds(&join.condition, [&join.sides[0].time, &join.sides[1].time]);
        let Some(bounds) = bounds.filter(|_| join.sides.iter().all(is_stream)) else { return Ok(None) };
        // In the standard dialect a time column may be inferred, and its rows in any order.
        let is_undeclared = |side: &Relation| !side.scope.rules.infers_interval_joins && side.time.windows.is_empty();
        if !self.is_batch && join.sides.iter().any(is_undeclared) {
            return Ok(None);
        }
        // In a batch query a time can be null, and only a regular join emits such a row as unmatched.
        let emits_unmatched = (0..2).any(|side| join.kind.emits_unmatched(side));
        if self.is_batch && (emits_unmatched || bounds.lower_ms == bounds.upper_ms) {
            return Ok(None);
        }
        let is_by_window = join.sides[0].time.windows.iter().any(|window| window.time == bounds.times[0]);
        for (side, time) in join.sides.iter_mut().zip(bounds.times) {
            self.read_final_results(side)?;
            if self.is_batch {
                self.filter(side, vec![not(is_null(Expr::Column(time)))])?;
            }
            self.await_time(&mut side.time, &Expr::Column(time));
        }
        // Flink matches a row while it keeps a partner, which is for at most the length of the interval. To keep all
        // partners that long makes the result independent of timing, and a later row goes whole to the late topic.
        let allows_lateness =
            !emits_unmatched && !is_by_window && !self.is_batch && self.session.corrections().inner_joins_late_rows;
        Ok(Some(JoinMode::Interval(Interval {
            times: bounds.times,
            lower_ms: bounds.lower_ms,
            upper_ms: bounds.upper_ms,
            grace_ms: 0,
            emits_unmatched_eagerly: false,
            is_within: false,
            joins_late_rows: emits_unmatched
                && join.kind.has_right_columns()
                && !is_by_window
                && self.session.corrections().joins_late_rows,
            allowed_lateness_ms: if allows_lateness {
                bounds.upper_ms.saturating_sub(bounds.lower_ms).max(0)
            } else {
                0
            },
        })))
    }
}
