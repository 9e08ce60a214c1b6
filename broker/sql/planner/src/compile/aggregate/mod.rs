//! `GROUP BY`: aggregates, and expressions over groups. Such expressions are evaluated on a group
//! row: the group keys, the window start, the window end, then the result of each aggregate call.

mod basic;
mod call;
mod finalizer;
mod grouping_sets;
mod names;
mod ordered;
mod result;
mod statistic;
mod syntax;
mod whole_row;

pub(super) use call::aggregate_call;
pub(super) use grouping_sets::{GroupingSets, is_set_list};
pub use names::AGGREGATE_FUNCTIONS;
pub(super) use names::is_aggregate;
pub(super) use ordered::sortable_row;
pub(super) use result::is_never_retractable;
pub(super) use whole_row::{add_row_marker, counted_table};

use self::names::{Kind, kind_of};
use super::grouped::resolve_alias;
use super::query::Item;
use super::scope::{Scope, TypedExpr};
use super::session::DialectRules;
use super::typer::{Resolver, RowResolver, compile_expr, location_of};
use crate::compile::context::CompileContext;
use crate::compile::logical::Hint;
use crate::optimize::expressions::columns_of;
use crate::sql::Error;
use crate::sql::walk::called_name;
use leat_plan::{Aggregate, AggregateCall, Function, Window};
use leat_values::SqlState;
use leat_values::expr::{Comparison, Expr, NumericType, Operator};
use leat_values::value::{Type, Value};
use sqlparser::ast;
use sqlparser::tokenizer::Location;

/// The largest value allowed for the limit argument of an aggregate, such as the `k` of `TOPK`.
pub(super) const MAX_LIMIT_ARGUMENT: i64 = 100_000;
/// Default limit on the number of values that an aggregate such as `COLLECT_LIST` collects.
const DEFAULT_COLLECT_LIMIT: usize = MAX_LIMIT_ARGUMENT as usize;
/// Default limit in semantics version 1, and for HISTOGRAM.
const SHORT_COLLECT_LIMIT: usize = 1_000;

/// Whether an expression is a valid aggregate call, but not over rows that are updated.
pub(super) fn needs_final_rows(expr: &ast::Expr, scope: &Scope) -> bool {
    let ast::Expr::Function(call) = expr else { return false };
    let (name, at) = (called_name(call), location_of(expr));
    aggregate_call(scope, call, &name, at)
        .is_ok_and(|(call, _)| result::make_retractable(call, &name, scope.rules, at).is_err())
}

/// Resolves names in a grouped query: group keys, window bounds and aggregates.
pub(super) struct GroupResolver<'a> {
    pub(super) scope: &'a Scope,
    pub(super) window: &'a Window,
    /// The group keys, as expressions over the source row.
    pub(super) keys: Vec<TypedExpr>,
    /// With grouping sets, the number of the set is the last key.
    pub(super) sets: Option<&'a GroupingSets>,
    pub(super) items: &'a [Item<'a>],
    /// The aggregate calls. Their arguments are expressions over the source row.
    pub(super) calls: Vec<AggregateCall>,
    /// The input is an updating table.
    pub(super) is_updating: bool,
}

impl GroupResolver<'_> {
    fn key_index(&self, typed: &TypedExpr) -> Option<usize> {
        let written = &self.keys[..self.keys.len() - usize::from(self.sets.is_some())];
        written.iter().position(|key| key.expr == typed.expr)
    }

    pub(super) fn find_key_column(&self, typed: &TypedExpr) -> Option<TypedExpr> {
        let Some(index) = self.key_index(typed) else {
            // A value of an enclosing query is the same in all rows.
            let is_outer = !typed.expr.is_constant() && columns_of(&typed.expr).is_empty();
            return is_outer.then(|| typed.clone());
        };
        Some(TypedExpr::new(
            super::postgresql::retyped(&typed.expr, Expr::Column(index), &self.context()),
            self.keys[index].data_type.clone(),
        ))
    }

    /// Registers an aggregate call, unless an equal one exists, and returns the column of the group
    /// row that holds its result.
    fn result_column(&mut self, call: AggregateCall) -> TypedExpr {
        let result_type = call.result_type.clone();
        let position = self.calls.iter().position(|other| *other == call).unwrap_or_else(|| {
            self.calls.push(call);
            self.calls.len() - 1
        });
        TypedExpr::new(Expr::Column(self.keys.len() + 2 + position), result_type)
    }

    pub(super) fn aggregate(&mut self, call: &ast::Function, name: &str, at: Location) -> Result<TypedExpr, Error> {
        let (mut aggregate, finalizer) = aggregate_call(self.scope, call, name, at)?;
        if self.is_updating {
            aggregate = result::make_retractable(aggregate, name, self.scope.rules, at)?;
        }
        finalizer.apply(self.result_column(aggregate), at, &self.context())
    }

    /// `GROUPING(a, b, ...)` has a bit for each argument, which is 1 if the row's set lacks that key.
    fn grouping(&self, call: &ast::Function, name: &str, at: Location) -> Result<TypedExpr, Error> {
        let context = &self.context();
        self.scope.rules.corrections.require_extended_syntax(name, at)?;
        let arguments = super::call::arguments(call, at, context)?;
        if !(1..32).contains(&arguments.len()) || call.filter.is_some() {
            return Err(Error::of(SqlState::UNDEFINED_FUNCTION, at, format!("invalid arguments for {name}"))
                .expected("1 to 31 keys of GROUP BY"));
        }
        let mut keys = Vec::new();
        for argument in arguments {
            let expr = resolve_alias(argument, self.scope, self.items).unwrap_or(argument);
            let value = compile_expr(expr, &mut RowResolver(self.scope))?;
            let error = || {
                Error::of(
                    SqlState::GROUPING_ERROR,
                    location_of(argument),
                    format!("'{argument}' in {name} is not in GROUP BY"),
                )
            };
            keys.push(self.key_index(&value).ok_or_else(error)?);
        }
        Ok(match self.sets {
            Some(sets) => sets.grouping(&keys, self.keys.len() - 1),
            None => TypedExpr::new(Expr::Literal(Value::Int(0)), Type::Integer),
        })
    }

    /// Resolves a window bound, such as `WINDOWSTART` or `window_end`.
    pub(super) fn window_bound(&self, name: &str) -> Option<TypedExpr> {
        let window_start_column = self.keys.len();
        let data_type = self.rules().window_bound_type();
        // The group row stores a session's end as the time of its last row plus the gap. ksqlDB
        // reports the time of the last row.
        let end = match (self.rules().has_ksql_window_bounds, self.window) {
            (true, Window::Session { gap_ms }) => minus_ms(Expr::Column(window_start_column + 1), *gap_ms),
            _ => Expr::Column(window_start_column + 1),
        };
        let expr = match name.to_ascii_uppercase().as_str() {
            _ if *self.window == Window::None => return None,
            "WINDOWSTART" | "WINDOW_START" => Expr::Column(window_start_column),
            "WINDOWEND" | "WINDOW_END" => end,
            // The last millisecond of the window.
            "WINDOW_TIME" => minus_ms(end, 1),
            _ => return None,
        };
        Some(TypedExpr::new(expr, data_type))
    }
}

/// A predicate that is true while a group over a table still has rows.
pub(super) fn has_rows(aggregate: &mut Aggregate) -> Expr {
    let count = AggregateCall {
        function: Function::Count,
        argument: None,
        argument_type: Type::Null,
        filter: None,
        result_type: Type::BigInt,
        empty_result: Value::Null,
        retracts: true,
    };
    let position = aggregate.calls.iter().position(|other| *other == count).unwrap_or_else(|| {
        aggregate.calls.push(count);
        aggregate.calls.len() - 1
    });
    let count = Expr::Column(aggregate.keys.len() + 2 + position);
    Expr::Compare(Comparison::Gt, count.into(), Expr::Literal(Value::Int(0)).into())
}

/// An expression over the group row for the last millisecond of the window.
pub(super) fn window_time(key_count: usize) -> Expr {
    minus_ms(Expr::Column(key_count + 1), 1)
}

pub(super) fn minus_ms(time: Expr, ms: i64) -> Expr {
    Expr::Arithmetic(Operator::Subtract, NumericType::BigInt, time.into(), Expr::Literal(Value::Int(ms)).into())
}

impl Resolver for GroupResolver<'_> {
    fn hint(&self, expr: &Expr) -> Hint {
        let groups = self.scope.lineage.of_groups(&self.keys, &self.calls);
        if self.scope.rules.has_coercible_columns { self.scope.hint_over(&groups, expr) } else { groups.expr(expr) }
    }

    fn rules(&self) -> DialectRules {
        self.scope.rules
    }

    fn context(&self) -> CompileContext {
        self.scope.context.clone()
    }

    fn compile_whole(&mut self, expr: &ast::Expr) -> Result<Option<TypedExpr>, Error> {
        // In ksqlDB GROUP BY 1 groups by the constant, so SELECT 1 refers to the key.
        let is_constant = matches!(expr, ast::Expr::Value(_)) && !self.rules().selects_constant_keys;
        if is_constant || matches!(expr, ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_)) {
            return Ok(None);
        }
        // If a group key is an expression, an equal expression refers to it. An expression that is
        // not valid over a row cannot be a group key.
        let keys_are_columns = self.keys.iter().all(|key| matches!(key.expr, Expr::Column(_)));
        if keys_are_columns
            && (!self.rules().corrections.decorrelates_subqueries || self.scope.find_computed(expr).is_none())
        {
            return Ok(None);
        }
        Ok(compile_expr(expr, &mut RowResolver(self.scope)).ok().and_then(|typed| self.find_key_column(&typed)))
    }

    fn resolve_name(&mut self, expr: &ast::Expr) -> Result<TypedExpr, Error> {
        let unqualified_name = match expr {
            ast::Expr::Identifier(ident) => Some(ident),
            ast::Expr::CompoundIdentifier(parts) => parts.last(),
            _ => None,
        };
        if let Some(window_bound) = unqualified_name.and_then(|ident| self.window_bound(&ident.value)) {
            return Ok(window_bound);
        }
        if crate::compile::system::is_keyword(expr)
            && self.rules().has_postgres_types
            && resolve_alias(expr, self.scope, self.items).is_none()
        {
            RowResolver(self.scope).resolve_name(expr)?;
        }
        let typed = compile_expr(expr, &mut RowResolver(self.scope));
        if typed.is_err()
            && self.rules().corrections.has_extended_aliases
            && let Some(aliased) = resolve_alias(expr, self.scope, self.items)
        {
            // An alias within it is not resolved, so there can be no cycle.
            let items = std::mem::take(&mut self.items);
            let value = compile_expr(aliased, self);
            self.items = items;
            let value = value?;
            let is_constant_in_sets = self.sets.is_some() && value.expr.is_constant();
            return Ok(self.find_key_column(&value).filter(|_| is_constant_in_sets).unwrap_or(value));
        }
        let typed = typed?;
        self.find_key_column(&typed).ok_or_else(|| {
            let error = Error::of(
                SqlState::GROUPING_ERROR,
                location_of(expr),
                format!("'{expr}' is neither in GROUP BY nor in an aggregate"),
            );
            error.expected(format!("'{expr}' in GROUP BY, or an aggregate of it"))
        })
    }

    fn compile_call(&mut self, call: &ast::Function, name: &str, at: Location) -> Result<Option<TypedExpr>, Error> {
        if name == "EXPLODE" || name == "UNNEST" {
            return Err(Error::at(
                at,
                format!("{name} cannot be used in a grouped query; use it in a preceding statement"),
            ));
        }
        if !is_aggregate(name) {
            // `TUMBLE_START(...)` used with `GROUP BY TUMBLE(...)`.
            let window_and_suffix =
                name.split_once('_').filter(|(window, _)| ["TUMBLE", "HOP", "SESSION"].contains(window));
            return Ok(match window_and_suffix {
                Some((_, "START")) => self.window_bound("window_start"),
                Some((_, "END")) => self.window_bound("window_end"),
                Some((_, "ROWTIME" | "PROCTIME")) => self.window_bound("window_time"),
                _ => None,
            });
        }
        match kind_of(name) {
            Some(Kind::Grouping) => self.grouping(call, name, at),
            Some(Kind::Percentile { .. }) if let Some(calls) = syntax::split_fractions(call) => {
                let results = calls.iter().map(|call| self.aggregate(call, name, at)).collect::<Result<_, _>>()?;
                let (results, data_type) = super::coerce::unify(results, at, &self.context())?;
                let first = results.first().cloned().ok_or_else(|| Error::at(at, format!("{name} has no fraction")))?;
                let without_rows = (Expr::IsNull(first.into()), Expr::Literal(Value::Null));
                let array = Expr::Case(vec![without_rows], Expr::Array(results).into());
                Ok(TypedExpr::new(array, Type::Array(Box::new(data_type))))
            }
            _ => self.aggregate(call, name, at),
        }
        .map(Some)
    }
}
