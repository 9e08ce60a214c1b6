//! Checks whether a plan can resume from the state of another plan, when a pipeline is replaced or
//! started from a savepoint.

use leat_plan::{
    Aggregate, AggregateCall, Body, Column, Emit, Field, Join, Output, Over, PhysicalPlan, Placement, Plan,
};
use leat_values::expr::Expr;

/// A new plan cannot continue with the state of an old one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{what} would change")]
pub struct IncompatiblePlan {
    /// The first part of the plan that differs.
    pub what: &'static str,
}

/// Checks that `new` can resume with the state and the topics of `old`.
///
/// # Errors
/// Returns a description of the incompatible change.
pub fn check_compatible(old: &PhysicalPlan, new: &PhysicalPlan) -> Result<(), IncompatiblePlan> {
    check_state_compatible(old, new)?;
    let (old, new) = both_linear(old, new)?;
    let (old_output, new_output) = (&old.output, &new.output);
    let plans = PlanPair { old, new };
    plans.require_same(
        old_output.topic == new_output.topic && old_output.is_table == new_output.is_table,
        "the output's topic",
    )?;
    plans.require_same(old_output.key_encoding() == new_output.key_encoding(), "the format of the key")
}

/// Checks that `new` can resume with the state of `old`. Their outputs may differ.
///
/// # Errors
/// Returns a description of the incompatible change.
pub fn check_state_compatible(old: &PhysicalPlan, new: &PhysicalPlan) -> Result<(), IncompatiblePlan> {
    let (old, new) = both_linear(old, new)?;
    let plans = PlanPair { old, new };
    let (before, after) = (&old.source, &new.source);
    let both_read_join_output = before.upstream_watermark && after.upstream_watermark;
    plans.require_same(both_read_join_output || before.topic == after.topic, "the source's topic")?;
    plans.require_same(plans.optional_exprs_equal(&before.event_time, &after.event_time), "the event time")?;
    plans.require_same(before.out_of_orderness_ms == after.out_of_orderness_ms, "the watermark delay")?;
    plans.require_same(
        before.final_results_only == after.final_results_only,
        "the use of only the source's final results",
    )?;
    plans.require_same(plans.expr_lists_equal(&old.explode, &new.explode), "the array of EXPLODE or UNNEST")?;
    plans
        .require_same(before.idle_keeps_empty_windows == after.idle_keeps_empty_windows, "the version of the rules")?;
    match (&old.body, &new.body) {
        (Body::Project { key: before, .. }, Body::Project { key: after, .. }) => {
            plans.require_same(plans.fields_equal(before, after), "the key")
        }
        (Body::Aggregate(before), Body::Aggregate(after)) => plans.check_aggregates(before, after),
        (Body::Over(before), Body::Over(after)) => plans.check_overs(before, after),
        (Body::Join(before), Body::Join(after)) => plans.check_joins(before, after),
        _ => Err(IncompatiblePlan { what: "the kind of query" }),
    }
}

/// Two plans to compare. Columns are compared by definition, not by index, because each plan reads
/// only the columns that it uses.
struct PlanPair<'a> {
    old: &'a Plan,
    new: &'a Plan,
}

impl PlanPair<'_> {
    fn require_same(&self, is_same: bool, what: &'static str) -> Result<(), IncompatiblePlan> {
        if is_same { Ok(()) } else { Err(IncompatiblePlan { what }) }
    }

    /// Maps an index into `columns` to an index that is the same for equal columns of both plans;
    /// `usize::MAX` for an exploded array element.
    fn column_position(&self, columns: &[Column], index: usize) -> usize {
        let all_columns = || self.old.source.columns.iter().chain(&self.new.source.columns);
        columns.get(index).and_then(|column| all_columns().position(|other| other == column)).unwrap_or(usize::MAX)
    }

    fn exprs_equal(&self, old: &Expr, new: &Expr) -> bool {
        let (mut old, mut new) = (old.clone(), new.clone());
        old.map_columns(&|index| self.column_position(&self.old.source.columns, index));
        new.map_columns(&|index| self.column_position(&self.new.source.columns, index));
        old == new
    }

    fn optional_exprs_equal(&self, old: &Option<Expr>, new: &Option<Expr>) -> bool {
        match (old, new) {
            (None, None) => true,
            (Some(old), Some(new)) => self.exprs_equal(old, new),
            _ => false,
        }
    }

    /// Whether two lists of fields, computed from the source row, are equal.
    fn fields_equal(&self, old: &[Field], new: &[Field]) -> bool {
        let is_same_field = |(a, b): (&Field, &Field)| {
            a.name == b.name && a.data_type == b.data_type && self.exprs_equal(&a.expr, &b.expr)
        };
        old.len() == new.len() && old.iter().zip(new).all(is_same_field)
    }

    fn calls_equal(&self, old: &[AggregateCall], new: &[AggregateCall]) -> bool {
        let is_same_call = |(a, b): (&AggregateCall, &AggregateCall)| {
            let is_same_signature =
                (a.function, &a.argument_type, &a.result_type) == (b.function, &b.argument_type, &b.result_type);
            let is_same_signature = is_same_signature && a.empty_result == b.empty_result && a.retracts == b.retracts;
            is_same_signature
                && self.optional_exprs_equal(&a.argument, &b.argument)
                && self.optional_exprs_equal(&a.filter, &b.filter)
        };
        old.len() == new.len() && old.iter().zip(new).all(is_same_call)
    }

    fn check_aggregates(&self, old: &Aggregate, new: &Aggregate) -> Result<(), IncompatiblePlan> {
        self.require_same(self.fields_equal(&old.keys, &new.keys) && old.key == new.key, "the key")?;
        self.check_placement()?;
        self.require_same(old.window == new.window && old.grace_ms == new.grace_ms, "the window")?;
        self.require_same(self.calls_equal(&old.calls, &new.calls), "an aggregate")?;
        self.require_same(old.emit == new.emit, "EMIT")?;
        self.require_same(old.is_over_table == new.is_over_table, "the kind of the source")?;
        // Only with RETENTION does the state track which results are to be deleted.
        self.require_same(old.retention_ms.is_some() == new.retention_ms.is_some(), "whether there is a RETENTION")?;
        // The state holds the emitted results only if there is a HAVING, which may retract them.
        let is_having_compatible = old.emit == Emit::Final || old.having.is_some() == new.having.is_some();
        self.require_same(
            is_having_compatible,
            "the presence of HAVING, for results emitted before their window closes,",
        )
    }

    /// Checks that each group stays in the merge partition that has its state.
    fn check_placement(&self) -> Result<(), IncompatiblePlan> {
        let hashed_key = |output: &Output| {
            let encoding = (output.key_encoding(), output.key_source, output.timestamps);
            (output.placement == Placement::GroupKey).then_some(encoding)
        };
        match (hashed_key(&self.old.output), hashed_key(&self.new.output)) {
            (Some(old), Some(new)) => self.require_same(old == new, "the format of the key"),
            (old, new) => self.require_same(old == new, "the partitioning of the groups"),
        }
    }

    fn check_buffered_columns(&self, old: &[Expr], new: &[Expr]) -> Result<(), IncompatiblePlan> {
        self.require_same(self.expr_lists_equal(old, new), "the set of columns stored for buffered rows")
    }

    fn expr_lists_equal(&self, old: &[Expr], new: &[Expr]) -> bool {
        old.len() == new.len() && old.iter().zip(new).all(|(old, new)| self.exprs_equal(old, new))
    }

    fn check_joins(&self, old: &Join, new: &Join) -> Result<(), IncompatiblePlan> {
        self.require_same(self.fields_equal(&old.stream_keys, &new.stream_keys) && old.key == new.key, "the key")?;
        let is_same_kind = (old.is_left_join, old.grace_ms, old.version_retention_ms)
            == (new.is_left_join, new.grace_ms, new.version_retention_ms);
        self.require_same(is_same_kind, "the join type, WAIT or RETENTION")?;
        self.check_buffered_columns(&old.stream_projection, &new.stream_projection)?;
        let is_same_table = old.table == new.table && old.table_keys == new.table_keys;
        self.require_same(
            is_same_table && old.table_projection == new.table_projection,
            "the set of columns stored for the table",
        )
    }

    fn check_overs(&self, old: &Over, new: &Over) -> Result<(), IncompatiblePlan> {
        self.require_same(self.fields_equal(&old.keys, &new.keys) && old.key == new.key, "the key")?;
        self.require_same(old.grace_ms == new.grace_ms, "the grace period")?;
        self.check_buffered_columns(&old.projection, &new.projection)?;
        let frames_equal = old.frames.len() == new.frames.len();
        let mut pairs = old.frames.iter().zip(&new.frames);
        let frames_equal =
            frames_equal && pairs.all(|(a, b)| a.bound == b.bound && self.calls_equal(&a.calls, &b.calls));
        self.require_same(frames_equal, "a frame or an aggregate")?;
        let lags_equal = old.lags.len() == new.lags.len();
        let mut pairs = old.lags.iter().zip(&new.lags);
        let lags_equal = lags_equal
            && pairs.all(|(a, b)| {
                (a.offset, &a.default) == (b.offset, &b.default) && self.exprs_equal(&a.argument, &b.argument)
            });
        self.require_same(lags_equal, "a LAG")
    }
}

fn both_linear<'a>(old: &'a PhysicalPlan, new: &'a PhysicalPlan) -> Result<(&'a Plan, &'a Plan), IncompatiblePlan> {
    let (old, new) = old.linear().zip(new.linear()).ok_or(IncompatiblePlan { what: "the kind of query" })?;
    Ok((old, new))
}
