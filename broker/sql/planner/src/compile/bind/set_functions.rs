//! PostgreSQL's set-returning functions, in a select list and in `FROM`. Each call unnests an array.
//!
//! `PG_SLEEP` needs an operator too, so it is bound like a function that returns one row.

use super::calc::{NULL, is_null};
use super::check::group_by;
use super::relation::Relation;
use super::series::Series;
use super::{Binder, Context};
use crate::compile::context::CompileContext;
use crate::compile::grouped::{is_grouped, resolve_alias};
use crate::compile::query::Item;
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::session::DialectRules;
use crate::compile::typer::{RowResolver, compile_expr, location_of};
use crate::compile::{call, postgresql};
use crate::sql::walk::{contains, find_all, function_name, item_expr, operands};
use crate::sql::{Error, Query, plain_call};
use leat_plan::graph::{NodeKind, SortKey};
use leat_values::SqlState;
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};
use sqlparser::ast;

pub(in crate::compile) const SET_FUNCTIONS: [&str; 8] = [
    "GENERATE_SERIES",
    "GENERATE_SUBSCRIPTS",
    "PG_PARTITION_ANCESTORS",
    "PG_SLEEP",
    "REGEXP_SPLIT_TO_TABLE",
    "STRING_TO_TABLE",
    "UNNEST",
    "_PG_EXPANDARRAY",
];

pub(super) fn is_set_call(expr: &ast::Expr, rules: DialectRules) -> bool {
    rules.has_postgres_types
        && function_name(expr)
            .is_some_and(|name| SET_FUNCTIONS.contains(&name.as_str()) || postgresql::json::is_set_function(&name))
}

/// Whether an expression is such a call whose rows have not been added yet.
pub(super) fn is_pending(expr: &ast::Expr, scope: &Scope) -> bool {
    is_set_call(expr, scope.rules) && scope.find_computed(expr).is_none()
}

pub(super) fn selected_calls(query: &Query, rules: DialectRules) -> Vec<&ast::Expr> {
    find_all(query.select.projection.iter().filter_map(item_expr), |expr| is_set_call(expr, rules))
}

/// How the elements of its array become the results of a call.
pub(super) enum Results {
    Elements,
    /// The elements are indexes.
    Series(Box<Series>),
    /// A struct of the element `x` and its position `n`, up to this length.
    Numbered(Expr),
    /// The one element is the value of this expression.
    Scalar(Expr),
}

impl Results {
    pub(super) fn value(
        self,
        element: TypedExpr,
        position: &TypedExpr,
        context: &CompileContext,
    ) -> Result<TypedExpr, Error> {
        Ok(match self {
            Results::Elements => element,
            Results::Series(series) => series.value_at(element.expr, context)?,
            Results::Numbered(length) => {
                let exists =
                    Expr::Compare(leat_values::expr::Comparison::LtEq, position.expr.clone().into(), length.into());
                let row =
                    Expr::Case(vec![(exists, Expr::Struct(vec![element.expr, position.expr.clone()]))], NULL.into());
                TypedExpr::new(
                    row,
                    Type::Struct(vec![("x".to_owned(), element.data_type), ("n".to_owned(), Type::Integer)]),
                )
            }
            Results::Scalar(original) => {
                TypedExpr::new(postgresql::retyped(&original, element.expr, context), element.data_type)
            }
        })
    }
}

impl Binder<'_> {
    /// The array whose elements are the rows of a call. A scalar function has one row.
    pub(super) fn rows_of_call(
        &mut self,
        expr: &ast::Expr,
        input: &mut Relation,
    ) -> Result<(TypedExpr, Results), Error> {
        let context = self.context;
        let (scope, at, name) = (&input.scope, location_of(expr), function_name(expr).unwrap_or_default());
        let arguments = match expr {
            ast::Expr::Function(call) if call.over.is_none() && call.filter.is_none() => {
                call::arguments(call, at, context)?
            }
            _ => Vec::new(),
        };
        let compile = |expr: &ast::Expr| compile_expr(expr, &mut RowResolver(scope));
        let renamed = |name: &str| plain_call(name, &arguments, at);
        let series = |arguments: &[&ast::Expr]| -> Result<(TypedExpr, Results), Error> {
            let series = Series::new(arguments, scope, at)?;
            Ok((series.indexes(scope.rules, context)?, Results::Series(Box::new(series))))
        };
        let value = match (name.as_str(), &arguments[..]) {
            ("GENERATE_SERIES", _) => return series(&arguments),
            ("GENERATE_SUBSCRIPTS", [_, _]) => return series(&[&renamed("ARRAY_LOWER"), &renamed("ARRAY_UPPER")]),
            ("UNNEST", [array]) => return Ok((super::unnest::array_of(array, scope)?, Results::Elements)),
            ("_PG_EXPANDARRAY", [array]) => {
                let length = compile(&renamed("CARDINALITY"))?.expr;
                return Ok((super::unnest::array_of(array, scope)?, Results::Numbered(length)));
            }
            // No table is a partition of another.
            ("PG_PARTITION_ANCESTORS", [table]) if self.is_batch => {
                let none = TypedExpr::new(Expr::Array(Vec::new()), Type::Array(Type::Null.into()));
                return compile(table).map(|_| (none, Results::Elements));
            }
            ("REGEXP_SPLIT_TO_TABLE" | "STRING_TO_TABLE", _) => {
                return Ok((compile(&renamed(&name.replace("TABLE", "ARRAY")))?, Results::Elements));
            }
            (name, [json]) if postgresql::json::is_set_function(name) => {
                return Ok((
                    postgresql::json::rows(name, &compile(json)?, &RowResolver(scope), at)?,
                    Results::Elements,
                ));
            }
            ("PG_SLEEP", _) if !self.is_batch => {
                return Err(Error::unsupported(at, "PG_SLEEP is not supported in a continuous query"));
            }
            ("PG_SLEEP", [seconds]) => {
                let seconds =
                    postgresql::cast(compile(seconds)?, &Type::Double.into(), false, scope.rules, at, context)?;
                self.sleep(input, seconds.expr)?
            }
            _ if is_set_call(expr, scope.rules) => {
                return Err(Error::of(SqlState::UNDEFINED_FUNCTION, at, format!("invalid arguments for {name}")));
            }
            _ => compile(expr)?,
        };
        let array = TypedExpr::new(Expr::Array(vec![value.expr.clone()]), Type::Array(value.data_type.into()));
        Ok((array, Results::Scalar(value.expr)))
    }

    /// Delays each row, and returns the text of `void`.
    fn sleep(&mut self, input: &mut Relation, seconds: Expr) -> Result<TypedExpr, Error> {
        self.keep_final_rows(input)?;
        let seconds = self.append_one(input, "seconds", seconds, Type::Double)?;
        input.node = self.add(NodeKind::Sleep { seconds }, vec![input.node], self.columns(input.node).to_vec())?;
        let void = Expr::Case(vec![(is_null(Expr::Column(seconds)), NULL)], Expr::Literal(Value::string("")).into());
        Ok(TypedExpr::new(void, Type::String))
    }

    /// Adds the rows of the calls in `GROUP BY`. All other calls follow the aggregates and windows.
    pub(super) fn expand_keys(
        &mut self,
        query: &Query,
        input: Relation,
        items: &[Item<'_>],
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        let keys = group_by(query).iter().map(|key| resolve_alias(key, &input.scope, items).unwrap_or(key));
        let keys: Vec<&ast::Expr> = keys.collect();
        self.expand_calls(query, input, &keys, cx)
    }

    /// Repeats each row for the results of the calls in some expressions. The results are zipped.
    pub(super) fn expand_calls(
        &mut self,
        query: &Query,
        input: Relation,
        exprs: &[&ast::Expr],
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        let has_call = |expr: &ast::Expr| contains(expr, |it| is_pending(it, &input.scope));
        let is_innermost = |it: &ast::Expr| is_pending(it, &input.scope) && !operands(it).into_iter().any(has_call);
        let is_computed = |it: &ast::Expr| input.scope.find_computed(it).is_some();
        let mut calls = find_all(exprs.iter().copied(), |it| is_computed(it) || is_innermost(it));
        calls.retain(|it| !is_computed(it));
        let Some(first) = calls.first() else { return Ok(input) };
        let is_conditional = |it: &ast::Expr| {
            matches!(it, ast::Expr::Case { .. }) || function_name(it).is_some_and(|name| name == "COALESCE")
        };
        let is_late = query.has_over || (is_grouped(query) && input.lenient_from == Some(0));
        let is_supported = self.is_batch || (self.is_materialized_view && !is_late);
        if !is_supported || find_all(exprs.iter().copied(), is_conditional).into_iter().any(has_call) {
            let place = if is_supported { "CASE or COALESCE" } else { "this select list" };
            let message = format!("{} is not supported in {place}", function_name(first).unwrap_or_default());
            return Err(Error::unsupported(location_of(first), message).expected("it in FROM"));
        }
        let mut input = self.compute_operand_subqueries(query, input, &calls, cx)?;
        let rows = calls.iter().map(|call| self.rows_of_call(call, &mut input));
        let (arrays, results): (Vec<TypedExpr>, Vec<Results>) = rows.collect::<Result<_, _>>()?;
        let (mut relation, mut elements) = self.add_unnest(input, arrays, false)?;
        let position = elements.remove(calls.len());
        if query.from.is_none() {
            let column = self.width(relation.node) - 1;
            self.order_by_position(&mut relation, column, cx);
        }
        for ((call, results), element) in calls.into_iter().zip(results).zip(elements) {
            let value = if let Results::Scalar(value) = results {
                TypedExpr::new(value, element.data_type)
            } else {
                results.value(element, &position, self.context)?
            };
            relation.scope.add_computed(call, value);
        }
        self.trace(&mut relation);
        self.expand_calls(query, relation, exprs, cx)
    }

    /// `ARRAY(SELECT ... FROM UNNEST(...))` keeps the order of the elements, whose position is in `column`.
    pub(super) fn order_by_position(&self, relation: &mut Relation, column: usize, cx: Context<'_>) {
        if cx.is_in_expression && self.has_batch_results() && relation.scope.rules.has_postgres_types {
            relation.order.push(SortKey::ascending(column));
        }
    }
}
