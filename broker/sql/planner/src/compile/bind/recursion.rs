//! `WITH RECURSIVE`. The recursive term is bound in place, so that it is decorrelated like any other query.

use super::relation::Relation;
use super::set::{coerce_columns, convert_literals, declared, dominant_type, unify, with_names};
use super::{Binder, CommonTables, Context};
use crate::compile::coercion;
use crate::compile::postgresql::{self, WIDE_SCALE};
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::strict;
use crate::compile::typer::RowResolver;
use crate::sql::{CommonTable, Error, Query, SetOperator, TableKind};
use leat_plan::Field;
use leat_plan::graph::{NodeKind, Recursion};
use leat_values::SqlState;
use leat_values::decimal::DIGITS_MAX;
use leat_values::postgres::PgType;
use leat_values::value::Type;
use sqlparser::tokenizer::Location;

/// How often the recursive term is bound until the types of the working table hold its results.
const ATTEMPTS_MAX: usize = 3;

fn invalid(table: &CommonTable, rule: &str) -> Error {
    Error::of(SqlState::INVALID_RECURSION, table.name.at, format!("the recursive query '{}' {rule}", table.name.text))
}

/// The non-recursive term, the recursive one, and whether duplicates are removed.
fn terms(table: &CommonTable) -> Result<(Query, &Query, bool), Error> {
    let query = &*table.query;
    let wrong_form = || invalid(table, "must be a non-recursive term, UNION [ALL], and a term that reads it once");
    let Some(TableKind::SetOperations(_, operations)) = query.from.as_ref().map(|from| &from.first.kind) else {
        return Err(wrong_form());
    };
    let last = operations.last().ok_or_else(wrong_form)?;
    let count = |query: &Query| query.source_names().iter().filter(|name| table.is_named(name)).count();
    if !matches!(last.operator, SetOperator::Union | SetOperator::UnionAll)
        || (count(query), count(&last.query)) != (1, 1)
    {
        return Err(wrong_form());
    }
    if !query.order_by.is_empty() || query.limit.or(query.fetch).is_some() || query.offset > 0 {
        return Err(invalid(table, "cannot have ORDER BY, LIMIT or OFFSET").expected("them in the query that reads it"));
    }
    let mut initial = query.clone();
    if let Some(TableKind::SetOperations(_, operations)) = initial.from.as_mut().map(|from| &mut from.first.kind) {
        operations.pop();
    }
    Ok((initial, &last.query, last.operator == SetOperator::Union))
}

/// A decimal that has grown would grow again in each iteration.
fn widened(from: &Type, to: Type) -> Type {
    match (from, to) {
        (Type::Decimal(_, old), Type::Decimal(_, new)) if new > *old => Type::Decimal(DIGITS_MAX, WIDE_SCALE),
        (_, Type::Decimal(_, scale)) => Type::Decimal(DIGITS_MAX, scale),
        (_, to) => to,
    }
}

/// For each column of timestamps, whether the operands share `timestamp` or `timestamptz`.
fn time_types(operands: &[(Relation, Location)], width: usize) -> Vec<Option<PgType>> {
    (0..width).map(|column| dominant_type(operands, column).filter(|it| it.category() == 'D')).collect()
}

impl Binder<'_> {
    /// Binds a reference to a recursive table, which sees the `visible` ones.
    pub(super) fn recursive_table(
        &mut self,
        table: &CommonTable,
        visible: CommonTables<'_>,
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        if let Some(working_table) = visible.working_table {
            let is_in_subquery = cx.is_in_expression != working_table.is_in_expression
                || cx.enclosing.map(|it| std::ptr::from_ref(it).addr())
                    != visible.enclosing.map(|it| std::ptr::from_ref(it).addr());
            if is_in_subquery {
                return Err(invalid(table, "cannot read itself in a subquery of an expression, or in LATERAL"));
            }
            return Ok(working_table.relation.clone());
        }
        if !self.is_batch {
            let error = Error::unsupported(table.name.at, "WITH RECURSIVE is not supported in a continuous query");
            return Err(error.expected("a SELECT that reads the existing rows and ends"));
        }
        let cx = Context { common_tables: Some(&visible), enclosing: visible.enclosing, ..cx };
        let (initial, term, is_distinct) = terms(table)?;
        let initial = self.subquery_table(&initial, &table.columns, cx)?;
        let mut initial = self.normalize(initial)?;
        self.trace(&mut initial);
        self.within_query(&table.query, cx, |binder, _, cx| binder.recursion(table, &initial, term, is_distinct, cx))
    }

    fn recursion(
        &mut self,
        table: &CommonTable,
        initial: &Relation,
        term: &Query,
        is_distinct: bool,
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        let context = self.context;
        let rules = initial.scope.rules;
        let converted = |relation: &Relation, types: &[Type], times: &[Option<PgType>]| -> Result<Vec<Field>, Error> {
            let mut fields = declared(relation);
            for ((field, to), time) in fields.iter_mut().zip(types).zip(times) {
                let from = std::mem::replace(&mut field.data_type, to.clone());
                let mut value = TypedExpr::new(field.expr.clone(), from);
                if relation.scope.rules.has_coercible_columns {
                    value = coercion::assigned(value, &relation.scope.hint(&field.expr), to);
                }
                let value = postgresql::converted(value, *time, &RowResolver(&relation.scope), term.at)?;
                field.expr = if value.data_type == *to {
                    value.expr
                } else {
                    strict::coerce(value, to, rules, term.at, context)?
                };
            }
            if is_distinct {
                strict::canonicalize_key(&mut fields, rules);
            }
            Ok(fields)
        };
        let mut types: Vec<Type> = declared(initial).into_iter().map(|field| field.data_type).collect();
        let mut times = time_types(&[(initial.clone(), term.at)], types.len());
        for _ in 0..ATTEMPTS_MAX {
            let fields = converted(initial, &types, &times)?;
            let named =
                |node| with_names(Relation::new(node, Scope::empty(rules, context), initial.scan), &fields, context);
            let first = self.project(initial.clone(), &fields)?;
            let columns = self.columns(first).to_vec();
            let node = self.add(NodeKind::Recursion(Recursion::WorkingTable), vec![first], columns.clone())?;
            let mut operands = [(named(node), table.query.at), (self.term(table, term, named(node), cx)?, term.at)];
            for (operand, _) in &mut operands {
                self.trace(operand);
            }
            convert_literals(&mut operands, 1, term, context)?;
            coerce_columns(&mut operands);
            let common = unify(&operands, context)?.swap_remove(0);
            let needed: Vec<Type> = types.iter().zip(common).map(|(from, to)| widened(from, to.data_type)).collect();
            let needed_times = time_types(&operands, types.len());
            if needed == types && needed_times == times {
                let next = self.project(operands[1].0.clone(), &converted(&operands[1].0, &types, &times)?)?;
                return self
                    .add(
                        NodeKind::Recursion(Recursion::Union {
                            distinct_columns: is_distinct.then_some(columns.len()),
                        }),
                        vec![node, next],
                        columns,
                    )
                    .map(named);
            }
            (types, times) = (needed, needed_times);
        }
        Err(invalid(table, "has other types in each iteration").expected("casts to the same types in both terms"))
    }

    fn term(
        &mut self,
        table: &CommonTable,
        term: &Query,
        relation: Relation,
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        let working_table = WorkingTable { relation, is_in_expression: cx.is_in_expression };
        let tables = CommonTables {
            tables: std::slice::from_ref(table),
            outer: cx.common_tables,
            enclosing: cx.enclosing,
            working_table: Some(&working_table),
        };
        let rows =
            self.subquery_table(term, &[], Context { common_tables: Some(&tables), has_regular_joins: true, ..cx })?;
        self.normalize(rows)
    }
}

/// What the name of a recursive table refers to in its recursive term.
pub(super) struct WorkingTable {
    relation: Relation,
    is_in_expression: bool,
}
