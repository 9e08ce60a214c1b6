//! Subqueries in expressions, and `LATERAL`. All of them become joins.
//!
//! A simple subquery is joined [directly](direct). Any other is bound with references to its
//! [enclosing] queries, and then [decorrelated](super::decorrelate).

mod array;
mod attempt;
mod direct;
mod enclosing;
mod guard;
mod lateral;
mod on;
mod quantified;
mod syntax;
mod value;

pub(super) use self::attempt::Attempts;
pub(super) use self::enclosing::Enclosing;
pub(in crate::compile) use self::syntax::is_subquery;
pub(super) use self::value::checks_row_count;

use self::attempt::Shortcut;
use self::guard::{guards_of, subqueries};
use self::syntax::{Form, SubqueryExpr};
use self::value::Outer;
use super::check::expressions;
use super::decorrelate::Correlation;
use super::join::Condition;
use super::relation::{Relation, Selection};
use super::temporal_filter::follows_clock;
use super::{Binder, Context};
use crate::compile::catalog::SourceKind;
use crate::compile::scope::TypedExpr;
use crate::compile::typer::{RowResolver, condition};
use crate::optimize::conditions::{is_fallible, prefilter};
use crate::optimize::expressions::{depth, size_of};
use crate::sql::walk::contains;
use crate::sql::{Error, Query};
use leat_plan::graph::JoinKind;
use leat_values::SqlState;
use leat_values::expr::Expr;
use sqlparser::ast;
use std::sync::Arc;

/// A select list becomes part of the enclosing expression, whose evaluation is recursive.
const VALUE_DEPTH_MAX: usize = 1_000;

/// Each subquery repeats the conditions before it as its guards, so the plan grows quadratically.
const SUBQUERIES_MAX: usize = 128;

/// A subquery whose plan still has its outer references.
struct Subquery {
    selection: Selection,
    correlation: Correlation,
}

impl Binder<'_> {
    /// Keeps the rows for which all conjuncts are true. Those without a subquery come first.
    pub(super) fn filter_by(
        &mut self,
        query: &Query,
        mut input: Relation,
        conjuncts: Vec<&ast::Expr>,
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        self.trace(&mut input);
        let (timed, conjuncts): (Vec<_>, Vec<_>) =
            conjuncts.into_iter().partition(|it| follows_clock(it, input.scope.rules));
        let (late, timed): (Vec<_>, Vec<_>) = timed.into_iter().partition(|it| contains(it, is_subquery));
        let leading_count = conjuncts.iter().take_while(|it| !contains(it, is_subquery)).count();
        let (nested, plain): (Vec<_>, Vec<_>) = conjuncts.into_iter().partition(|it| contains(it, is_subquery));
        let plain = plain.into_iter().map(|conjunct| condition(conjunct, &mut RowResolver(&input.scope)));
        let (mut plain, mut deferred) = (plain.collect::<Result<Vec<Expr>, _>>()?, Vec::new());
        // A condition must not fail for the rows that a subquery before it removes.
        if input.scope.rules.is_strict && !cx.is_in_expression {
            for condition in plain.iter_mut().skip(leading_count).filter(|it| is_fallible(it)) {
                let early = prefilter(condition);
                deferred.push(std::mem::replace(condition, early));
            }
        }
        self.filter(&mut input, plain)?;
        input = self.filter_by_clock(input, &timed, cx)?;
        for conjunct in nested {
            if let Some(test) =
                SubqueryExpr::membership(conjunct).filter(|_| contains(conjunct, |it| input.scope.lacks_subquery(it)))
            {
                input = self.compute_subqueries(query, input, &Vec::from_iter(test.operands()), cx)?;
                if let Some(joined) = self.filter_by_join(test.query(query)?, &input, test, cx)? {
                    input = joined;
                    continue;
                }
            }
            input = self.compute_subqueries(query, input, &[conjunct], cx)?;
            let condition = condition(conjunct, &mut RowResolver(&input.scope))?;
            self.filter(&mut input, vec![condition])?;
        }
        self.filter(&mut input, deferred)?;
        input = self.compute_subqueries(query, input, &late, cx)?;
        self.filter_by_clock(input, &late, cx)
    }

    /// A semi or anti join, unless the rules for null need the value of `NOT IN`.
    fn filter_by_join(
        &mut self,
        query: &Arc<Query>,
        input: &Relation,
        test: SubqueryExpr<'_>,
        cx: Context<'_>,
    ) -> Result<Option<Relation>, Error> {
        let direct =
            self.attempt(query, Shortcut::Direct, |it| it.direct_membership(query, input.clone(), test, cx))?;
        if direct.is_some() || (test.is_negated && !matches!(test.form, Form::Exists)) {
            return Ok(direct);
        }
        let mut input = input.clone();
        let mut subquery = self.bind_subquery(query, &mut input, cx)?;
        test.check(query, &subquery.selection)?;
        let operands = self.compared_columns(&input, &mut subquery, test.operands())?;
        let mut outer = Outer { relation: &mut input, scan: subquery.selection.relation.scan, cx };
        let rows = self.subquery_rows(&mut outer, &subquery, false)?;
        let mut condition = Condition::identical(&rows.outer_keys, rows.keys);
        for (value, column) in operands {
            let sides =
                [value.expr, Expr::Column(column)].map(|it| (None, TypedExpr::new(it, value.data_type.clone())));
            condition.add_equality(sides, false, outer.relation.scope.rules, query.at, self.context)?;
        }
        self.join_outer(
            &mut outer,
            rows.node,
            if test.is_negated { JoinKind::Anti } else { JoinKind::Semi },
            condition,
        )?;
        Ok(Some(input))
    }

    /// Adds the values of the subqueries in some expressions to the scope.
    pub(super) fn compute_subqueries(
        &mut self,
        query: &Query,
        mut input: Relation,
        exprs: &[&ast::Expr],
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        if self.session.corrections().checks_query_size
            && exprs.iter().any(|&expr| subqueries([expr]).len() > SUBQUERIES_MAX)
        {
            let message = format!("an expression has more than {SUBQUERIES_MAX} subqueries");
            return Err(Error::of(SqlState::STATEMENT_TOO_COMPLEX, query.at, message)
                .expected("a join, or a common subquery in FROM"));
        }
        self.trace(&mut input);
        for expr in subqueries(exprs.iter().copied()) {
            let (Some(syntax), None) = (SubqueryExpr::of(expr), input.scope.find_computed(expr)) else { continue };
            let inner = syntax.query(query)?;
            let direct = match syntax.form {
                Form::Scalar if !self.has_batch_results() || !self.session.corrections().decorrelates_subqueries => {
                    self.attempt(inner, Shortcut::Direct, |it| it.direct_scalar(inner, input.clone(), cx))?
                }
                _ => None,
            };
            let value;
            if let Some(direct) = direct {
                (input, value) = direct;
            } else {
                let mut subquery = self.bind_subquery(inner, &mut input, cx)?;
                syntax.check(inner, &subquery.selection)?;
                let guards = guards_of(expr, exprs.iter().copied()).pop().unwrap_or_default();
                if !guards.is_empty() && has_one_branch(query, expr) {
                    subquery.correlation.guards = guards.iter().filter_map(|it| it.compile(&input.scope)).collect();
                }
                let mut outer = Outer { relation: &mut input, scan: subquery.selection.relation.scan, cx };
                value = self.subquery_value(&mut outer, subquery, syntax)?;
                if depth(&value.expr) > VALUE_DEPTH_MAX {
                    let message = format!("with its subqueries, this value is nested more than {VALUE_DEPTH_MAX} deep");
                    return Err(Error::at(inner.at, message).expected("the inner subqueries in FROM"));
                }
            }
            self.size += if self.session.corrections().checks_query_size { size_of(&value.expr) } else { 0 };
            input.scope.add_computed(expr, value);
            self.trace(&mut input);
        }
        Ok(input)
    }

    /// Like [`Binder::compute_subqueries`], for the places that have none without decorrelation.
    pub(super) fn compute_operand_subqueries(
        &mut self,
        query: &Query,
        input: Relation,
        exprs: &[&ast::Expr],
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        if self.session.corrections().decorrelates_subqueries {
            self.compute_subqueries(query, input, exprs, cx)
        } else {
            Ok(input)
        }
    }

    /// Binds a query that can refer to the rows of `outer`.
    fn bind_subquery(&mut self, query: &Arc<Query>, outer: &mut Relation, cx: Context<'_>) -> Result<Subquery, Error> {
        self.session.corrections().require_extended_syntax("this subquery", query.at)?;
        *outer = self.normalize_for(outer.clone(), cx.changes)?;
        self.trace(outer);
        let enclosing = Enclosing::new(&outer.scope, query, cx);
        let inner_cx =
            Context { enclosing: Some(&enclosing), is_in_expression: true, has_regular_joins: !self.is_batch, ..cx };
        let mut selection = self.query(query, inner_cx)?;
        if self.is_append_only(outer) && self.source(&selection.relation).kind == SourceKind::Table {
            self.load_whole(&selection.relation);
        }
        selection.relation = self.normalize_for(selection.relation, cx.changes)?;
        let correlation = Correlation { outer: outer.node, level: cx.depth, guards: Vec::new(), at: query.at };
        Ok(Subquery { selection, correlation })
    }
}

/// Whether all copies of a subquery, such as that of `GROUP BY 1`, have the same guards.
fn has_one_branch(query: &Query, subquery: &ast::Expr) -> bool {
    guards_of(subquery, expressions(query)).windows(2).all(|pair| pair[0] == pair[1])
}
