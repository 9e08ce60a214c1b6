//! Aggregates over whole partitions in a materialized view, such as `SUM(x) OVER (PARTITION BY k)`:
//! each row is joined with the result of its group.

use super::join::Condition;
use super::materialized_view::not_maintainable;
use super::relation::Relation;
use super::{Binder, Context};
use crate::compile::aggregate::{GroupResolver, is_aggregate};
use crate::compile::over::partition_keys;
use crate::compile::scope::TypedExpr;
use crate::compile::typer::location_of;
use crate::sql::Error;
use crate::sql::walk::function_name;
use leat_plan::Window;
use leat_plan::graph::{Aggregate, JoinKind, Phase};
use sqlparser::ast::{self, WindowSpec};

impl Binder<'_> {
    pub(super) fn join_partition_totals(
        &mut self,
        mut input: Relation,
        mut calls: Vec<(&ast::Expr, WindowSpec)>,
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        while let Some(spec) = calls.first().map(|(_, spec)| spec.clone()) {
            let same: Vec<&ast::Expr> =
                calls.extract_if(.., |(_, other)| *other == spec).map(|(call, _)| call).collect();
            input = self.join_totals(input, &same, &spec, cx)?;
        }
        Ok(input)
    }

    fn join_totals(
        &mut self,
        input: Relation,
        calls: &[&ast::Expr],
        spec: &WindowSpec,
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        let mut input = self.normalize(input)?;
        input.scope.rules.is_in_materialized_view = true;
        let (keys, is_updating) =
            (partition_keys(&spec.partition_by, &input.scope, cx.session)?, !self.is_append_only(&input));
        let key_columns = self.append(&mut input, &keys)?;
        input.scope.lineage = self.lineage(input.node);
        let mut resolver = GroupResolver {
            scope: &input.scope,
            window: &Window::None,
            keys: keys.iter().map(|key| TypedExpr::new(key.expr.clone(), key.data_type.clone())).collect(),
            sets: None,
            items: &[],
            calls: Vec::new(),
            is_updating,
        };
        let totals: Vec<TypedExpr> =
            calls.iter().map(|call| total(call, spec, &mut resolver)).collect::<Result<_, _>>()?;
        let row_keys = key_columns.iter().map(|&column| self.field(&input, column)).collect();
        let aggregate = Aggregate {
            keys: key_columns,
            calls: resolver.calls,
            window: None,
            having: None,
            has_changing_input: is_updating,
            keeps_empty_groups: false,
            emits_empty_result: false,
            ttl_ms: None,
            is_batch: false,
            phase: Phase::Complete,
        };
        // A limit on an earlier rank would also remove rows from the totals.
        input.open_rank = None;
        let groups = self.add_aggregate(input.clone(), aggregate, &keys, None)?;
        let condition =
            Condition::not_distinct(row_keys, (0..keys.len()).map(|key| self.field(&groups, key)).collect());
        let (mut joined, first_right) = self.join_subquery(input, groups, JoinKind::Inner, condition, cx)?;
        joined.lenient_from = joined.lenient_from.or(Some(first_right));
        for (call, mut total) in calls.iter().zip(totals) {
            total.expr.map_columns(&|column| first_right + column);
            joined.scope.add_computed(call, total);
        }
        Ok(joined)
    }
}

/// The result of a call, as an expression over the group row.
fn total(call: &ast::Expr, spec: &WindowSpec, resolver: &mut GroupResolver<'_>) -> Result<TypedExpr, Error> {
    let (name, at) = (function_name(call).unwrap_or_default(), location_of(call));
    match call {
        ast::Expr::Function(call) if is_aggregate(&name) && !matches!(name.as_str(), "FIRST_VALUE" | "LAST_VALUE") => {
            if spec.window_frame.is_some() {
                return Err(not_maintainable(at, &format!("{name} with a frame but no ORDER BY in OVER")));
            }
            resolver.aggregate(call, &name, at)
        }
        _ => Err(not_maintainable(at, &format!("{name} with OVER"))),
    }
}
