//! Compiles a `SELECT` with `OVER`: the projection of each row (the values that the plan calls
//! "carried"), the frames, and expressions over both.

use super::ResultColumn;
use super::aggregate::{aggregate_call, is_aggregate};
use super::call::{arguments, integer_literal};
use super::context::CompileContext;
use super::fields::ResultFields;
use super::insert::eval_constant;
use super::named_window::{only_in_batch, window_spec};
use super::query::{Item, ItemValue, check_ungrouped};
use super::scope::{Scope, TypedExpr};
use super::session::{DialectRules, Session};
use super::typer::{Resolver, RowResolver, compile_expr, condition, location_of};
use crate::compile::coercion;
use crate::sql::{Error, Query};
use leat_plan::{AggregateCall, Field, Frame, FrameBound, Function, Lag, Over};
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};
use sqlparser::ast::{self, WindowFrameBound, WindowFrameUnits, WindowType};
use sqlparser::tokenizer::Location;

/// Maximum number of preceding rows for a `ROWS` frame or a `LAG`.
const PRECEDING_ROWS_MAX: i64 = 100_000;

/// Resolves expressions over rows and frames. During compilation a column below
/// [`FIRST_RESULT_COLUMN`] is a projected value and any other column is the result of an aggregate
/// or a `LAG`, because the final column numbers are not known yet.
struct OverResolver<'a> {
    query: &'a Query,
    scope: &'a Scope,
    event_times: &'a [Expr],
    session: &'a Session,
    /// `PARTITION BY` of the first `OVER`; all others must match it.
    partition_keys: Option<Vec<Field>>,
    projection: Vec<TypedExpr>,
    frames: Vec<Frame>,
    lags: Vec<Lag>,
    results: Vec<ResultSlot>,
}

const FIRST_RESULT_COLUMN: usize = usize::MAX / 2;

/// Identifies the result of a frame's aggregate call or of a `LAG`.
#[derive(Clone, Copy, PartialEq)]
enum ResultSlot {
    Call { frame: usize, call: usize },
    Lag(usize),
}

/// Compiles `OVER` for the rows of a scope. They must be ordered by one of `event_times`.
pub(super) fn compile_over(
    query: &Query,
    scope: &Scope,
    event_times: &[Expr],
    items: &[Item<'_>],
    session: &Session,
) -> Result<(Over, Vec<ResultColumn>), Error> {
    check_supported(query)?;
    let (partition_keys, projection) = (None, Vec::new());
    let mut resolver = OverResolver {
        query,
        scope,
        event_times,
        session,
        partition_keys,
        projection,
        frames: Vec::new(),
        lags: Vec::new(),
        results: Vec::new(),
    };
    let mut values = Vec::new();
    for item in items {
        let typed = match &item.value {
            ItemValue::Expr(expr) => compile_expr(expr, &mut resolver)?,
            ItemValue::Column(_, typed) => resolver.project(typed.clone()),
        };
        values.push((item.name.clone(), typed));
    }
    let qualify = query.select.qualify.as_ref().map(|typed| condition(typed, &mut resolver)).transpose()?;
    let OverResolver { partition_keys, projection, frames, lags, results, .. } = resolver;
    let partition_keys =
        partition_keys.ok_or_else(|| Error::at(query.at, "no aggregate of this SELECT has an OVER"))?;
    // A projected value that is also a partition key refers to the key column instead of being
    // stored twice.
    let key_index_of = |typed: &TypedExpr| partition_keys.iter().position(|key| key.expr == typed.expr);
    let mut positions = Vec::new();
    let mut input_column_count = partition_keys.len();
    for typed in &projection {
        positions.push(key_index_of(typed).unwrap_or(input_column_count));
        input_column_count += usize::from(key_index_of(typed).is_none());
    }
    let frame_start_columns: Vec<usize> = frames
        .iter()
        .scan(input_column_count, |next, frame| Some(std::mem::replace(next, *next + frame.calls.len())))
        .collect();
    let first_lag_column = input_column_count + frames.iter().map(|frame| frame.calls.len()).sum::<usize>();
    let final_position = |index: usize| match index.checked_sub(FIRST_RESULT_COLUMN).map(|result| results[result]) {
        None => positions[index],
        Some(ResultSlot::Call { frame, call }) => frame_start_columns[frame] + call,
        Some(ResultSlot::Lag(lag)) => first_lag_column + lag,
    };
    let key_field = |(index, field): (usize, &Field)| Field { expr: Expr::Column(index), ..field.clone() };
    let mut fields = ResultFields::new(partition_keys.iter().enumerate().map(key_field).collect());
    for (name, mut typed) in values {
        typed.expr.map_columns(&final_position);
        fields.add(&name, typed, true);
    }
    let ResultFields { key, value, columns, .. } = fields;
    let qualify = qualify.map(|mut expr| {
        expr.map_columns(&final_position);
        expr
    });
    let projection =
        projection.iter().filter(|typed| key_index_of(typed).is_none()).map(|typed| typed.expr.clone()).collect();
    let grace_ms = query.grace_ms.unwrap_or(0);
    Ok((Over { keys: partition_keys, grace_ms, projection, frames, lags, qualify, key, value }, columns))
}

/// Rejects clauses that cannot be combined with `OVER`.
fn check_supported(query: &Query) -> Result<(), Error> {
    if let Some(window) = &query.window {
        return Err(Error::at(window.at, "a window cannot be combined with OVER").expected("OVER (...), or GROUP BY"));
    }
    check_ungrouped(query, "QUALIFY")?;
    if let Some(by) = query.partition_by.first() {
        let error = Error::at(location_of(by), "a query-level PARTITION BY cannot be combined with OVER");
        return Err(error.expected("PARTITION BY inside OVER, which also partitions the results"));
    }
    Ok(())
}

/// Compiles the `PARTITION BY` of an `OVER`.
pub(super) fn partition_keys(exprs: &[ast::Expr], scope: &Scope, session: &Session) -> Result<Vec<Field>, Error> {
    let mut keys: Vec<Field> = Vec::new();
    for expr in exprs {
        let typed = compile_expr(expr, &mut RowResolver(scope))?;
        if matches!(typed.data_type, Type::Map(..) | Type::Null) {
            return Err(Error::at(location_of(expr), format!("rows can't be partitioned by a {}", typed.data_type)));
        }
        let own_type = typed.data_type.clone();
        let typed = super::postgresql::json::sort_key(typed, &RowResolver(scope));
        let name = match expr {
            ast::Expr::Identifier(ident) if typed.data_type == own_type => {
                session.name(&crate::sql::to_identifier(ident))
            }
            _ => session.generated_name(&format!("key_{}", keys.len())),
        };
        if !keys.iter().any(|key| key.expr == typed.expr) {
            keys.push(Field { name, data_type: typed.data_type, expr: typed.expr });
        }
    }
    Ok(keys)
}

impl OverResolver<'_> {
    fn project(&mut self, typed: TypedExpr) -> TypedExpr {
        let existing = self.projection.iter().position(|other| *other == typed);
        let index = existing.unwrap_or_else(|| {
            self.projection.push(typed.clone());
            self.projection.len() - 1
        });
        TypedExpr::new(Expr::Column(index), typed.data_type)
    }

    fn result_column(&mut self, slot: ResultSlot, data_type: Type) -> TypedExpr {
        let existing = self.results.iter().position(|other| *other == slot);
        let index = existing.unwrap_or_else(|| {
            self.results.push(slot);
            self.results.len() - 1
        });
        TypedExpr::new(Expr::Column(FIRST_RESULT_COLUMN + index), data_type)
    }

    /// Returns the start bound of an `OVER` frame. Fails if its keys differ from those of the other
    /// frames, or if it is not ordered by event time.
    fn bound(&mut self, over: &WindowType, at: Location) -> Result<FrameBound, Error> {
        let spec = window_spec(self.query, over, self.session.corrections().chains_named_windows)?;
        let (order_exprs, frame) = (&spec.order_by, spec.window_frame.as_ref());
        let keys = partition_keys(&spec.partition_by, self.scope, self.session)?;
        if self.partition_keys.get_or_insert_with(|| keys.clone()) != &keys {
            return Err(Error::at(at, "every OVER of a SELECT must have the same PARTITION BY"));
        }
        let time_type = self.check_order(order_exprs, at)?;
        let Some(frame) = frame else { return Ok(FrameBound::Range(None)) };
        if !matches!(frame.end_bound, None | Some(WindowFrameBound::CurrentRow)) {
            return Err(
                Error::at(at, "a frame must end at the current row").expected("AND CURRENT ROW, or a batch query")
            );
        }
        let preceding = match &frame.start_bound {
            WindowFrameBound::CurrentRow => Some(0),
            WindowFrameBound::Preceding(None) => None,
            WindowFrameBound::Preceding(Some(expr)) => Some(self.preceding_offset(expr, frame.units, &time_type)?),
            WindowFrameBound::Following(_) => {
                return Err(
                    Error::at(at, "a frame cannot start after the current row").expected("PRECEDING, or a batch query")
                );
            }
        };
        match frame.units {
            WindowFrameUnits::Range => Ok(FrameBound::Range(preceding)),
            // The number of rows is at most `PRECEDING_ROWS_MAX`.
            WindowFrameUnits::Rows => {
                Ok(FrameBound::Rows(preceding.map(|rows| u32::try_from(rows).unwrap_or(u32::MAX))))
            }
            WindowFrameUnits::Groups => Err(Error::unsupported(at, "frames by GROUPS are not supported")
                .expected("ROWS or RANGE, or a batch query")),
        }
    }

    /// Checks that rows are ordered by event time, and returns the event time's type.
    fn check_order(&self, order_exprs: &[ast::OrderByExpr], at: Location) -> Result<Type, Error> {
        let invalid = |at| Error::at(at, "OVER must be ordered by event time, ascending");
        let [order_expr] = order_exprs else {
            return Err(invalid(at).expected("ORDER BY and the event time, or CREATE MATERIALIZED VIEW"));
        };
        let typed = compile_expr(&order_expr.expr, &mut RowResolver(self.scope))?;
        let ast::OrderByOptions { sort, nulls_first } = &order_expr.options;
        let ascending = matches!(sort, None | Some(ast::OrderBySort::Asc)) && nulls_first.is_none();
        if !self.event_times.contains(&typed.expr) || !ascending {
            let error = invalid(location_of(&order_expr.expr));
            return Err(error.expected("ROWTIME, or the column of timestamp= or WATERMARK FOR, without DESC"));
        }
        Ok(typed.data_type)
    }

    /// Evaluates the `PRECEDING` offset of a frame.
    fn preceding_offset(&self, expr: &ast::Expr, units: WindowFrameUnits, time_type: &Type) -> Result<i64, Error> {
        let typed = compile_expr(expr, &mut RowResolver(self.scope))?;
        let (at, is_interval) = (location_of(expr), typed.data_type == Type::Interval);
        let is_number = matches!(typed.data_type, Type::Integer | Type::BigInt);
        let amount = integer_literal(typed).filter(|amount| *amount >= 0);
        match (units, amount) {
            (WindowFrameUnits::Rows, Some(rows)) if is_number && rows <= PRECEDING_ROWS_MAX => Ok(rows),
            (WindowFrameUnits::Rows, _) => Err(Error::at(at, "invalid number of rows")
                .expected(format!("a number up to {PRECEDING_ROWS_MAX}, or UNBOUNDED PRECEDING"))),
            // A plain number means milliseconds, if the event time is a number of milliseconds.
            (_, Some(ms)) if is_interval || (is_number && *time_type == Type::BigInt) => Ok(ms),
            _ => Err(Error::at(at, "invalid duration").expected("INTERVAL '5' MINUTE")),
        }
    }

    fn add_frame_call(&mut self, bound: FrameBound, call: AggregateCall) -> TypedExpr {
        let result_type = call.result_type.clone();
        let frame = self.frames.iter().position(|frame| frame.bound == bound).unwrap_or_else(|| {
            self.frames.push(Frame { bound, calls: Vec::new() });
            self.frames.len() - 1
        });
        let calls = &mut self.frames[frame].calls;
        let call = calls.iter().position(|other| *other == call).unwrap_or_else(|| {
            calls.push(call);
            calls.len() - 1
        });
        self.result_column(ResultSlot::Call { frame, call }, result_type)
    }

    /// Compiles `LAG(x[, n[, default]])`.
    fn lag(&mut self, call: &ast::Function, at: Location) -> Result<TypedExpr, Error> {
        let context = &self.context();
        let invalid = || Error::at(at, "invalid arguments for LAG");
        let usage = "LAG(value[, rows[, default]]), where rows and default are constants";
        let raw_arguments = arguments(call, at, context)?;
        let (Some(first), true) = (raw_arguments.first(), raw_arguments.len() <= 3) else {
            return Err(invalid().expected(usage));
        };
        let row = &mut RowResolver(self.scope);
        let mut typed = coercion::Usage::Computation.preferred(compile_expr(first, row)?, row);
        if row.rules().has_coercible_columns
            && let Some(default) = raw_arguments.get(2)
        {
            [typed, _] = coercion::align_default([typed, compile_expr(default, row)?], row);
        }
        let offset =
            raw_arguments.get(1).map(|offset| compile_expr(offset, &mut RowResolver(self.scope))).transpose()?;
        let offset = match offset {
            None => 1,
            Some(offset) => integer_literal(offset)
                .filter(|offset| (0..=PRECEDING_ROWS_MAX).contains(offset))
                .and_then(|offset| u32::try_from(offset).ok())
                .ok_or_else(|| invalid().expected(usage))?,
        };
        let default = raw_arguments
            .get(2)
            .map_or(Ok(Value::Null), |default| eval_constant(default, &typed.data_type, self.scope.rules, context))?;
        super::postgresql::note_widened(&typed.expr, "in a continuous LAG", context);
        let lag = Lag { argument: typed.expr, offset, default };
        let existing = self.lags.iter().position(|other| *other == lag);
        let at = existing.unwrap_or_else(|| {
            self.lags.push(lag);
            self.lags.len() - 1
        });
        Ok(self.result_column(ResultSlot::Lag(at), typed.data_type))
    }
}

impl Resolver for OverResolver<'_> {
    fn rules(&self) -> DialectRules {
        self.scope.rules
    }

    fn context(&self) -> CompileContext {
        self.scope.context.clone()
    }

    /// An expression without `OVER` becomes one value of the projection: the source stage evaluates
    /// it, and rejects a row for which it fails.
    fn compile_whole(&mut self, expr: &ast::Expr) -> Result<Option<TypedExpr>, Error> {
        match compile_expr(expr, &mut RowResolver(self.scope)) {
            Ok(typed) if typed.expr.is_constant() => Ok(Some(typed)),
            Ok(typed) => Ok(Some(self.project(typed))),
            // The expression contains `OVER` or is invalid. Compiling its subexpressions reports
            // any error.
            Err(_) => Ok(None),
        }
    }

    fn resolve_name(&mut self, expr: &ast::Expr) -> Result<TypedExpr, Error> {
        let typed = compile_expr(expr, &mut RowResolver(self.scope))?;
        Ok(self.project(typed))
    }

    fn compile_call(&mut self, call: &ast::Function, name: &str, at: Location) -> Result<Option<TypedExpr>, Error> {
        RowResolver(self.scope).compile_call(call, name, at)
    }

    fn compile_over(
        &mut self,
        call: &ast::Function,
        over: &WindowType,
        name: &str,
        at: Location,
    ) -> Result<TypedExpr, Error> {
        let bound = self.bound(over, at)?;
        match name {
            "LAG"
                if call.null_treatment == Some(ast::NullTreatment::IgnoreNulls)
                    && self.session.corrections().reads_call_clauses =>
            {
                Err(only_in_batch(at, "LAG with IGNORE NULLS"))
            }
            "LAG" => self.lag(call, at),
            "ROW_NUMBER" => {
                let (function, argument_type) = (Function::Count, Type::Null);
                let (result_type, empty_result) = (Type::BigInt, Value::Null);
                let count = AggregateCall {
                    function,
                    argument: None,
                    argument_type,
                    filter: None,
                    result_type,
                    empty_result,
                    retracts: false,
                };
                Ok(self.add_frame_call(FrameBound::Rows(None), count))
            }
            "LEAD" => {
                Err(Error::unsupported(at, "LEAD is not supported, because it needs a row that has not arrived yet")
                    .expected("LAG, or a batch query"))
            }
            name if is_aggregate(name) => {
                let (aggregate, finalizer) = aggregate_call(self.scope, call, name, at)?;
                let result = self.add_frame_call(bound, aggregate);
                finalizer.apply(result, at, &self.context())
            }
            name => Err(Error::unsupported(at, format!("{name} OVER is not supported"))
                .expected("an aggregate, LAG or ROW_NUMBER, or a batch query")),
        }
    }
}
