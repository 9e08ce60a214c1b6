//! `ORDER BY`, `LIMIT`, `OFFSET` and `FETCH`.

use super::rank::unlimited_rank;
use super::relation::{Selection, field_of};
use super::{Binder, Context};
use crate::compile::fields::ResultFields;
use crate::compile::postgresql;
use crate::compile::query::Item;
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::session::DialectRules;
use crate::compile::typer::{RowResolver, compile_expr, location_of};
use crate::sql::{Error, Identifier, Query, to_identifier};
use leat_plan::Field;
use leat_plan::graph::{JoinKind, NodeKind, Over, Rank, RankFunction, RankMode, SortKey};
use leat_values::SqlState;
use leat_values::expr::{Comparison, Expr};
use leat_values::value::Value;
use sqlparser::ast::{self, OrderBySort};

/// The default place of null depends on the dialect.
pub(in crate::compile) fn sort_key(
    order: &ast::OrderByExpr,
    column: usize,
    rules: DialectRules,
) -> Result<SortKey, Error> {
    let ast::OrderByExpr { expr, options: ast::OrderByOptions { sort, nulls_first }, with_fill } = order;
    if with_fill.is_some() || matches!(sort, Some(OrderBySort::Using(_))) {
        return Err(Error::unsupported(location_of(expr), "USING and WITH FILL are not supported in ORDER BY"));
    }
    let is_descending = *sort == Some(OrderBySort::Desc);
    Ok(SortKey {
        column,
        is_descending,
        nulls_first: nulls_first.unwrap_or(if is_descending {
            rules.nulls_descend_first
        } else {
            !rules.nulls_sort_last
        }),
    })
}

/// What a value is sorted by.
pub(super) fn sort_field(value: Field, scope: &Scope) -> Field {
    field_of(value.name, postgresql::sorted(TypedExpr::new(value.expr, value.data_type), &RowResolver(scope)))
}

/// The value to sort by: a result by its name or position, or an expression.
fn sort_value(expr: &ast::Expr, selection: &Selection) -> Result<Field, Error> {
    let selected = selection.fields.selected();
    let found = match expr {
        ast::Expr::Identifier(name) => selected.into_iter().find(|field| to_identifier(name).matches(&field.name)),
        ast::Expr::Value(position) if let Ok(position) = position.to_string().parse::<usize>() => {
            let field = position.checked_sub(1).and_then(|index| selected.into_iter().nth(index));
            Some(field.ok_or_else(|| {
                Error::of(
                    SqlState::INVALID_COLUMN_REFERENCE,
                    location_of(expr),
                    format!("there is no result column {position}"),
                )
            })?)
        }
        _ => None,
    };
    let compile = || compile_expr(expr, &mut RowResolver(&selection.scope_with_aliases()));
    found.map_or_else(|| Ok(field_of("order".to_owned(), compile()?)), Ok)
}

/// The query with the positions of all results in place of `ORDER BY ALL`, unless that is a name.
pub(super) fn with_order_by_all(query: &Query, items: &[Item<'_>], scope: &Scope) -> Option<Box<Query>> {
    let order @ ast::OrderByExpr { expr: ast::Expr::Identifier(name), .. } = query.order_by.first()? else {
        return None;
    };
    let name = to_identifier(name);
    let is_name = name.quoted || scope.find(&name).is_some() || items.iter().any(|item| name.matches(&item.name));
    if is_name || !name.matches("ALL") || !scope.rules.corrections.has_by_all {
        return None;
    }
    let positions = (1..=items.len()).map(|position| ast::Expr::value(ast::Value::Number(position.to_string(), false)));
    let all = positions.map(|expr| ast::OrderByExpr { expr, ..order.clone() });
    Some(Box::new(Query { order_by: all.chain(query.order_by[1..].iter().cloned()).collect(), ..query.clone() }))
}

/// The query with its names in `ORDER BY` resolved as in PostgreSQL, if a result has one of them in
/// another case. For `month`, a result or a column of that name precedes the result `"Month"`.
pub(super) fn with_exact_names(query: &Query, items: &[Item<'_>], scope: &Scope) -> Option<Box<Query>> {
    let mut resolved: Option<Box<Query>> = None;
    for (index, order) in query.order_by.iter().enumerate() {
        let ast::Expr::Identifier(ident) = &order.expr else { continue };
        let name = to_identifier(ident);
        let text = postgresql::folded(&name, scope.rules);
        if !scope.rules.has_postgres_types || !items.iter().any(|item| name.matches(&item.name) && item.name != text) {
            continue;
        }
        let expr = if let Some(position) = items.iter().position(|item| item.name == text) {
            ast::Expr::value(ast::Value::Number((position + 1).to_string(), false))
        } else if scope.has_declared(&Identifier { text, quoted: true, ..name }) {
            // Within an expression, a column precedes a result.
            ast::Expr::Nested(Box::new(order.expr.clone()))
        } else {
            continue;
        };
        resolved.get_or_insert_with(|| Box::new(query.clone())).order_by[index].expr = expr;
    }
    resolved
}

impl Binder<'_> {
    /// Computes the columns to sort by.
    pub(super) fn sort(&mut self, query: &Query, selection: &mut Selection) -> Result<(), Error> {
        let values = query.order_by.iter().map(|order| sort_value(&order.expr, selection));
        let rules = selection.relation.scope.rules;
        let mut values: Vec<Field> = values.collect::<Result<_, _>>()?;
        // `DISTINCT` keeps only the selected columns, and computes the keys after that.
        if query.select.distinct != Some(ast::Distinct::Distinct) {
            values = values.into_iter().map(|it| sort_field(it, &selection.relation.scope)).collect();
        }
        let columns = self.append(&mut selection.relation, &values)?;
        for ((order, value), column) in query.order_by.iter().zip(values).zip(columns) {
            let fields = selection.fields.key.iter_mut().chain(&mut selection.fields.value);
            fields
                .filter(|field| field.expr == value.expr)
                .filter(|field| {
                    query.select.distinct.is_some() || postgresql::exact_digits(&field.expr, rules).is_none()
                })
                .for_each(|field| field.expr = postgresql::retyped(&value.expr, Expr::Column(column), self.context));
            selection.order_by.push(sort_key(order, column, selection.relation.scope.rules)?);
        }
        Ok(())
    }

    /// Applies `OFFSET`, `LIMIT` and `FETCH`.
    pub(super) fn limit(
        &mut self,
        query: &Query,
        mut selection: Selection,
        cx: Context<'_>,
    ) -> Result<Selection, Error> {
        let count = query.limit.or(query.fetch);
        if query.with_ties || (count.is_none() && query.offset > 0) {
            self.session.corrections().require_extended_syntax(
                if query.with_ties { "WITH TIES" } else { "OFFSET without LIMIT" },
                query.at,
            )?;
        }
        match count {
            Some(count @ 1..) if query.with_ties => {
                selection = self.keep_ranks(selection, RankFunction::Rank, 0, count.saturating_add(query.offset))?;
            }
            Some(count) => return self.keep_ranks(selection, RankFunction::RowNumber, query.offset, count),
            None => {}
        }
        if query.offset == 0 {
            Ok(selection)
        } else if self.is_batch || (selection.order_by.is_empty() && self.is_append_only(&selection.relation)) {
            self.keep_ranks(selection, RankFunction::RowNumber, query.offset, u64::MAX)
        } else {
            self.subtract_first_rows(selection, query.offset, cx)
        }
    }

    /// A maintained `OFFSET`. With a rank of all rows, each change would renumber all later ones.
    fn subtract_first_rows(&mut self, selection: Selection, count: u64, cx: Context<'_>) -> Result<Selection, Error> {
        let (all, selected) = (self.normalize(selection.relation)?, selection.fields.selected());
        let rank = Rank { limit: count, ..unlimited_rank(Vec::new(), selection.order_by, RankFunction::RowNumber) };
        let (first, _) = self.add_rank(all.clone(), rank, Vec::new())?;
        let relation =
            self.match_copies(vec![(all, selected.clone()), (first, selected.clone())], JoinKind::Anti, cx)?;
        let mut fields = ResultFields::new(Vec::new());
        for (column, field) in selected.into_iter().enumerate() {
            let expr = postgresql::retyped(&field.expr, Expr::Column(column), self.context);
            fields.add_to_value(&field.name, TypedExpr::new(expr, field.data_type));
        }
        Ok(Selection { is_limited: true, ..Selection::new(relation, fields) })
    }

    /// Keeps `count` ranks of the whole result, after the first `offset`.
    fn keep_ranks(
        &mut self,
        selection: Selection,
        function: RankFunction,
        offset: u64,
        count: u64,
    ) -> Result<Selection, Error> {
        let Selection { relation, mut fields, order_by, .. } = selection;
        let input = self.normalize(relation)?;
        let is_by_arrival = order_by.is_empty() && self.is_append_only(&input);
        let rank = Rank {
            limit: count.saturating_add(offset).max(1),
            mode: if is_by_arrival { RankMode::OnArrival } else { RankMode::Changes },
            ..unlimited_rank(Vec::new(), order_by.clone(), function)
        };
        let (mut relation, column) = self.add_rank(input, rank, Vec::new())?;
        if !relation.record.is_key_unique {
            fields = fields.with_key(Vec::new());
        }
        let skipped = if count == 0 { i64::MAX } else { i64::try_from(offset).unwrap_or(i64::MAX) };
        let is_kept =
            Expr::Compare(Comparison::Gt, Expr::Column(column).into(), Expr::Literal(Value::Int(skipped)).into());
        self.filter(&mut relation, (skipped > 0).then_some(is_kept).into_iter().collect())?;
        Ok(Selection { relation, fields, order_by, is_limited: true })
    }

    /// Applies the `ORDER BY` of an unbounded statement that has no limit.
    pub(super) fn sort_unbounded(&mut self, query: &Query, selection: Selection) -> Result<Selection, Error> {
        let Some(first) = query.order_by.first().filter(|_| !selection.is_limited) else { return Ok(selection) };
        let Selection { mut relation, fields, order_by, .. } = selection;
        let time = match order_by[..] {
            [key] if !key.is_descending && self.is_append_only(&relation) => {
                self.await_time(&mut relation.time, &Expr::Column(key.column))
            }
            _ => None,
        };
        let Some(time) = time else {
            let error = Error::unsupported(
                location_of(&first.expr),
                "an unbounded result can only be ordered by its event time",
            );
            return Err(error.expected("ORDER BY with LIMIT, or by the event time alone, ascending"));
        };
        let over = Over {
            keys: Vec::new(),
            time,
            micros_time: relation.time.micros_of(time),
            grace_ms: 0,
            frames: Vec::new(),
            lags: Vec::new(),
            session_gap_ms: None,
            ttl_ms: None,
        };
        let columns = self.columns(relation.node).to_vec();
        let node = self.add(NodeKind::Over(Box::new(over)), vec![relation.node], columns)?;
        Ok(Selection::new(relation.ordered_by_time(node, time), fields))
    }
}
