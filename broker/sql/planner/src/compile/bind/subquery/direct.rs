//! Joins a subquery whose only outer references are in conjuncts of its `WHERE`, which become the
//! condition of the join. That needs no domain, and can be a lookup, an interval or a window join.
//!
//! With `decorrelates_subqueries`, an error here only means that the subquery is decorrelated instead.

use super::syntax::{SubqueryExpr, is_subquery};
use crate::compile::aggregate::is_set_list;
use crate::compile::bind::calc::{boolean, is_null, uses_column};
use crate::compile::bind::check::group_by;
use crate::compile::bind::decorrelate::has_failing_expr;
use crate::compile::bind::group_keys::without_constants;
use crate::compile::bind::join::{Condition, RIGHT};
use crate::compile::bind::over::has_frames;
use crate::compile::bind::relation::{Relation, field_of};
use crate::compile::bind::set_functions::selected_calls;
use crate::compile::bind::temporal_filter::follows_clock;
use crate::compile::bind::{Binder, Context};
use crate::compile::grouped::is_grouped;
use crate::compile::scope::TypedExpr;
use crate::compile::typer::{RowResolver, compile_expr, condition, location_of};
use crate::sql::walk::{contains, item_expr};
use crate::sql::{Error, Query};
use leat_plan::aggregate::Accumulator;
use leat_plan::graph::{JoinKind, NodeKind};
use leat_plan::{Field, Function};
use leat_values::SqlState;
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};
use sqlparser::ast;

/// A subquery as the right side of a join.
struct Subquery {
    relation: Relation,
    columns: Vec<Field>,
    /// The conjuncts of its `WHERE` that refer to the enclosing query.
    correlation: Condition,
    /// For an aggregation without `GROUP BY`: its first value if it has no input.
    empty_result: Option<Value>,
}

fn needs_decorrelation(query: &Query) -> Error {
    crate::compile::edition::needs_newer_release(query.at, "this subquery")
}

impl Binder<'_> {
    pub(super) fn direct_membership(
        &mut self,
        query: &Query,
        input: Relation,
        test: SubqueryExpr<'_>,
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        let Subquery { mut relation, columns, mut correlation, empty_result } = self.subquery(query, &input, cx)?;
        self.trace(&mut relation);
        let values = test.operands();
        if empty_result.is_some() && (values.is_empty() || !correlation.is_empty()) {
            let error = Error::unsupported(query.at, "an aggregate without GROUP BY is not supported in this subquery");
            return Err(error.expected("a comparison with it, as a scalar subquery"));
        }
        let kind = if test.is_negated { JoinKind::Anti } else { JoinKind::Semi };
        if values.is_empty() {
            return Ok(self.join_subquery(input, relation, kind, correlation, cx)?.0);
        }
        if values.len() != columns.len() {
            let message = format!("the subquery has {} columns for {} values", columns.len(), values.len());
            return Err(Error::of(SqlState::SYNTAX_ERROR, query.at, message));
        }
        let mut equal = Condition::default();
        for (value, column) in values.iter().zip(columns) {
            let (at, value) = (location_of(value), compile_expr(value, &mut RowResolver(&input.scope))?);
            let operands = [value, TypedExpr::new(column.expr, column.data_type)];
            let operands = crate::compile::postgresql::align_across(
                operands,
                [&RowResolver(&input.scope), &RowResolver(&relation.scope)],
                at,
            )?;
            equal.add_equality(operands.map(|it| (None, it)), false, input.scope.rules, at, self.context)?;
        }
        if !test.is_negated {
            correlation.equalities.append(&mut equal.equalities);
        } else if correlation.is_empty() && values.len() == 1 {
            return self.not_in(input, relation, equal, cx);
        } else if correlation.equalities.is_empty() && values.len() > 1 && self.has_batch_results() {
            // This join would have no key.
            return Err(needs_decorrelation(query));
        } else {
            // `NOT IN` is true only if every row certainly differs.
            correlation.others.extend(equal.equalities.iter().map(|equality| equality.is_not_false()));
        }
        Ok(self.join_subquery(input, relation, kind, correlation, cx)?.0)
    }

    /// `NOT IN` with one value and no correlation. The rules for null need a join without a key, so
    /// they get a second join, whose right side has at most two rows.
    fn not_in(
        &mut self,
        input: Relation,
        list: Relation,
        equal: Condition,
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        let [value, element] = equal.equalities[0].exprs.clone();
        let list = self.normalize(list)?;
        let is_null_element = field_of("is_null".to_owned(), TypedExpr::new(is_null(element), Type::Boolean));
        let nulls = self.distinct(list.clone(), &[is_null_element])?;
        let (unmatched, _) = self.join_subquery(input, list, JoinKind::Anti, equal, cx)?;
        let is_unknown = Expr::Or(is_null(value).into(), Expr::Column(RIGHT).into());
        let condition = Condition { equalities: Vec::new(), others: vec![is_unknown] };
        Ok(self.join_subquery(unmatched, nulls, JoinKind::Anti, condition, cx)?.0)
    }

    /// Returns the joined rows, and the value of the subquery in them.
    pub(super) fn direct_scalar(
        &mut self,
        inner: &Query,
        input: Relation,
        cx: Context<'_>,
    ) -> Result<(Relation, TypedExpr), Error> {
        let Subquery { mut relation, columns, correlation, empty_result } = self.subquery(inner, &input, cx)?;
        let [Field { data_type, expr: mut value, .. }] = <[Field; 1]>::try_from(columns).map_err(|columns| {
            Error::of(SqlState::SYNTAX_ERROR, inner.at, format!("a scalar subquery has {} columns", columns.len()))
        })?;
        let has_one_row = inner.limit.or(inner.fetch) == Some(1) || correlation.covers_key(&relation);
        if empty_result.is_none() && !has_one_row {
            let error = Error::at(inner.at, "this scalar subquery could have several rows");
            return Err(error.expected("an aggregate without GROUP BY, LIMIT 1, or a condition on a whole key"));
        }
        let is_matched = self.append_one(&mut relation, "is_matched", boolean(true), Type::Boolean)?;
        if let Some(empty_result) = empty_result.filter(|value| !value.is_null()) {
            value = Expr::Case(vec![(Expr::Column(is_matched), value)], Expr::Literal(empty_result).into());
        }
        let (joined, first_right) = self.join_subquery(input, relation, JoinKind::Left, correlation, cx)?;
        value.map_columns(&|column| first_right + column);
        Ok((joined, TypedExpr::new(value, data_type)))
    }

    /// Binds a subquery whose `WHERE` may refer to the rows of `outer`.
    fn subquery(&mut self, query: &Query, outer: &Relation, cx: Context<'_>) -> Result<Subquery, Error> {
        let has_sets = group_by(query).iter().any(|it| is_set_list(it) || *it == ast::Expr::Tuple(Vec::new()));
        let has_bare_offset = query.offset > 0 && query.limit.or(query.fetch).is_none();
        if has_sets || has_bare_offset || query.with_ties || matches!(query.select.distinct, Some(ast::Distinct::On(_)))
        {
            return Err(needs_decorrelation(query));
        }
        let omits_constants = self.omits_constant_keys(query);
        let first_name = self.fallback_names.len();
        self.within_query(query, Context { is_in_expression: true, enclosing: None, ..cx }, |binder, query, cx| {
            let (input, conjuncts) = binder.bind_from(query, cx)?;
            if binder.has_batch_results() && !selected_calls(query, input.scope.rules).is_empty() {
                return Err(needs_decorrelation(query));
            }
            let total = if omits_constants { without_constants(query, &input.scope) } else { None };
            let query = total.as_deref().unwrap_or(query);
            let is_local = |it: &&ast::Expr| {
                contains(it, is_subquery)
                    || follows_clock(it, input.scope.rules)
                    || condition(it, &mut RowResolver(&input.scope)).is_ok()
            };
            let (local, correlated): (Vec<_>, Vec<_>) = conjuncts.into_iter().partition(is_local);
            let mut scope = input.scope.clone().shifted(RIGHT).within(outer.scope.for_subquery());
            scope.right_lineage = Some((RIGHT, std::mem::replace(&mut scope.lineage, outer.scope.lineage.clone())));
            let first_node = binder.graph.nodes.len();
            let mut correlation = Condition::default();
            let mut inner = query.clone();
            for conjunct in correlated {
                let inner_operand = correlation.add(conjunct, &scope, &[], cx.session)?;
                pull_up(&mut inner, inner_operand, conjunct)?;
            }
            let added_count = inner.select.projection.len() - query.select.projection.len();
            let selection = binder.select_from(&inner, input, local, cx)?;
            // The queries within this one have not seen the outer names that they hide in another case.
            if binder.fallback_names[first_name..].iter().any(|name| outer.scope.has_exact_name(name)) {
                return Err(needs_decorrelation(query));
            }
            let is_total = is_grouped(query) && group_by(query).is_empty() && query.window.is_none();
            let empty_result = is_total.then(|| binder.empty_result(query, &selection.fields.selected()[0].expr));
            let empty_result = empty_result.transpose()?;
            let relation = binder.relation_of(selection)?;
            // These nodes also see the rows that no outer row matches, and their failures would not
            // reach the outer row. Only a window join is worth that, since it keeps results final.
            let is_exact = outer.scope.rules.is_strict && (outer.time.windows.is_empty() || binder.has_batch_results());
            if is_exact && binder.graph.nodes[first_node..].iter_mut().any(|node| has_failing_expr(&mut node.kind)) {
                return Err(needs_decorrelation(query));
            }
            let columns = relation.scope.declared_columns();
            let mut columns: Vec<Field> =
                columns.map(|(_, (name, typed))| field_of(name.clone(), typed.clone())).collect();
            let keys = columns.split_off(columns.len() - added_count);
            correlation.move_right_operands(keys, scope.rules, query.at, self.context)?;
            Ok(Subquery { relation, columns, correlation, empty_result })
        })
    }

    /// The value of an expression over the group row of the last aggregation, if that has no input.
    /// A missing row stands for that value, so nothing else may remove the row.
    fn empty_result(&self, query: &Query, expr: &Expr) -> Result<Value, Error> {
        let error = |clause: &str| {
            let message = format!("in a subquery, an aggregate without GROUP BY is not supported with {clause}");
            Error::at(query.at, message).expected("that part in the enclosing query")
        };
        let select = &query.select;
        let mut exprs = select.projection.iter().filter_map(item_expr).chain(&select.having);
        if query.has_over || has_frames(query) || exprs.any(|expr| contains(expr, is_subquery)) {
            return Err(error("OVER, or a subquery in its result or HAVING"));
        }
        let has_order = !query.order_by.is_empty() || query.offset > 0 || query.limit.or(query.fetch) == Some(0);
        if has_order || select.qualify.is_some() || select.distinct == Some(ast::Distinct::Distinct) {
            return Err(error("DISTINCT, QUALIFY, ORDER BY, OFFSET or LIMIT 0"));
        }
        let mut aggregates = self.graph.nodes.iter().rev();
        let found = aggregates.find_map(|node| if let NodeKind::Aggregate(it) = &node.kind { Some(it) } else { None });
        let Some(aggregate) = found else { return Ok(Value::Null) };
        let mut row = vec![Value::Null; aggregate.keys.len() + 2];
        row.extend(aggregate.calls.iter().map(|call| match call.function {
            Function::Count | Function::CountDistinct | Function::ApproxCountDistinct => Value::Int(0),
            _ if self.session.corrections().aggregates_empty_subqueries => Accumulator::new(call).result(call),
            _ => call.empty_result.clone(),
        }));
        let eval = |expr: &Expr| match uses_column(expr, |column| column >= row.len()) {
            true => Value::Null,
            false => expr.eval(&row).map_or(Value::Null, std::borrow::Cow::into_owned),
        };
        let value = eval(expr);
        match aggregate.having.as_ref().map(eval) {
            None => Ok(value),
            Some(Value::Bool(true)) if !value.is_null() => Err(error("a HAVING that holds for an empty input")),
            Some(_) => Ok(Value::Null),
        }
    }
}

/// Changes a subquery so that a conjunct that refers to the enclosing query can be evaluated on its
/// results. `inner_operand` is the subquery's side if the conjunct is an equality.
fn pull_up(query: &mut Query, inner_operand: Option<&ast::Expr>, conjunct: &ast::Expr) -> Result<(), Error> {
    let error = |clause: &str| {
        let error =
            Error::unsupported(location_of(conjunct), format!("this correlation is not supported with {clause}"));
        Err(error.expected("a join"))
    };
    if query.has_over || has_frames(query) || query.limit.or(query.fetch).is_some() {
        return error("OVER, LIMIT or FETCH");
    }
    // Duplicates change neither `IN` nor `EXISTS`.
    query.select.distinct = None;
    if !is_grouped(query) {
        return Ok(());
    }
    let (Some(operand), ast::GroupByExpr::Expressions(keys, _)) = (inner_operand, &mut query.select.group_by) else {
        return error("an aggregation, unless it is an equality");
    };
    keys.push(operand.clone());
    let alias = ast::Ident::with_quote('"', format!("correlation${}", keys.len()));
    query.select.projection.push(ast::SelectItem::ExprWithAlias { expr: operand.clone(), alias });
    Ok(())
}
