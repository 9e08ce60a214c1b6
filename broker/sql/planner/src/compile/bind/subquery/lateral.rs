//! `LATERAL`: a subquery in `FROM` that refers to the tables before it.

use super::Subquery;
use crate::compile::aggregate::add_row_marker;
use crate::compile::bind::decorrelate::replace_outer;
use crate::compile::bind::from::JoinInputs;
use crate::compile::bind::join::Condition;
use crate::compile::bind::relation::Relation;
use crate::compile::bind::{Binder, Context};
use crate::compile::catalog::SourceKind;
use crate::compile::postgresql;
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::typer::{RowResolver, condition};
use crate::optimize::conditions::is_fallible;
use crate::sql::{Error, Join, Query};
use leat_plan::graph::{JoinKind, NodeKind};
use leat_values::expr::Expr;
use std::sync::Arc;

impl Binder<'_> {
    pub(in crate::compile::bind) fn join_lateral(
        &mut self,
        mut left: Relation,
        query: &Arc<Query>,
        join: &Join,
        inputs: &mut JoinInputs<'_>,
        may_filter: bool,
        mut cx: Context<'_>,
    ) -> Result<Relation, Error> {
        if join.as_of.is_some() || join.within.is_some() || join.wait_ms.is_some() {
            return Err(Error::at(join.table.at, "LATERAL cannot have WITHIN, WAIT or FOR SYSTEM_TIME AS OF"));
        }
        if may_filter && !join.kind.emits_unmatched(1) {
            self.filter_early(&mut left, inputs)?;
        }
        cx.enclose(&mut left.scope);
        let subquery = self.bind_subquery(query, &mut left, cx)?;
        left.scope.set_outer(None);
        let first_node = &self.graph.nodes[subquery.selection.relation.node].kind;
        let is_one_row = query.from.is_none() && matches!(first_node, NodeKind::Values(_));
        let matches_all = join.using.is_empty()
            && !join.is_natural()
            && join.on.iter().all(|on| on.to_string().eq_ignore_ascii_case("TRUE"));
        if is_one_row && matches_all && !join.kind.emits_unmatched(1) {
            return self.append_select_list(left, &subquery, join, cx);
        }
        let Subquery { selection, correlation } = subquery;
        let mut right = self.relation_of(selection)?;
        let mut condition = Condition::default();
        if !self.dependent_nodes(right.node, &correlation).0.is_empty() {
            if join.kind.emits_unmatched(1) {
                let error =
                    Error::at(join.table.at, "the subquery of a RIGHT or FULL JOIN cannot refer to its left side");
                return Err(error.expected("JOIN LATERAL or LEFT JOIN LATERAL"));
            }
            let rows = self.decorrelate(right.node, &correlation, false)?;
            right = Relation::new(rows.node, right.scope, right.scan);
            // ksqlDB would look up any changing result, also one that derives from the same stream.
            cx.has_regular_joins |= rows.reads_outer || self.source(&right).kind == SourceKind::Stream;
            condition = Condition::identical(&rows.outer_keys, rows.keys);
        }
        right.scope = self.name_table(right.scope, &join.table, None, cx)?;
        add_row_marker(inputs.query, &mut right.scope);
        self.join_on([left, right], condition, join, inputs, may_filter && join.kind == JoinKind::Inner, cx)
    }

    /// Applies the conjuncts of `WHERE` that need only these rows, so that the subquery is computed
    /// for no others. They also stay in `WHERE`, which detects ambiguous names.
    fn filter_early(&mut self, left: &mut Relation, inputs: &JoinInputs<'_>) -> Result<(), Error> {
        let compiled = inputs.conjuncts.iter().filter_map(|it| condition(it, &mut RowResolver(&left.scope)).ok());
        let conditions = compiled.filter(|it| !is_fallible(it)).collect();
        self.filter(left, conditions)
    }

    /// A subquery that only names expressions over the left row needs no join.
    fn append_select_list(
        &mut self,
        mut left: Relation,
        subquery: &Subquery,
        join: &Join,
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        let mut fields = subquery.selection.fields.selected();
        fields.iter_mut().for_each(|it| replace_outer(&mut it.expr, subquery.correlation.level, &|column| column));
        let columns = self.append(&mut left, &fields)?.into_iter().map(Expr::Column);
        let named = fields.into_iter().zip(columns).map(|(it, column)| {
            (it.name, TypedExpr::new(postgresql::retyped(&it.expr, column, self.context), it.data_type))
        });
        let scope = Scope::of_columns(left.scope.rules, named.collect(), Vec::new(), None, self.context);
        left.scope = Scope::joined(left.scope, self.name_table(scope, &join.table, None, cx)?, Vec::new());
        Ok(left)
    }
}
