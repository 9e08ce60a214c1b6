//! Conditions on `NOW()` in a continuous statement.

use super::calc::and_all;
use super::relation::Relation;
use super::time::Time;
use super::{Binder, Changes, Context};
use crate::compile::context::CompileContext;
use crate::compile::logical::Hint;
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::session::DialectRules;
use crate::compile::time::CLOCK;
use crate::compile::time::{CLOCK_USAGE, clock_comparisons, current_time, is_clock_call};
use crate::compile::typer::{Resolver, RowResolver, condition, location_of};
use crate::sql::walk::{contains, function_name};
use crate::sql::{Error, Query};
use leat_plan::graph::{JoinKind, NodeKind, TemporalFilter};
use leat_values::expr::Expr;
use sqlparser::ast;
use sqlparser::tokenizer::Location;

struct ClockResolver<'a>(RowResolver<'a>);

impl Resolver for ClockResolver<'_> {
    fn hint(&self, expr: &Expr) -> Hint {
        self.0.hint(expr)
    }

    fn rules(&self) -> DialectRules {
        self.0.rules()
    }

    fn context(&self) -> CompileContext {
        self.0.context()
    }

    fn compile_whole(&mut self, expr: &ast::Expr) -> Result<Option<TypedExpr>, Error> {
        match function_name(expr).filter(|_| is_clock_call(expr)) {
            Some(name) => Ok(current_time(&name, Expr::Column(CLOCK), self.rules(), &self.context())),
            None => self.0.compile_whole(expr),
        }
    }

    fn resolve_name(&mut self, expr: &ast::Expr) -> Result<TypedExpr, Error> {
        self.0.resolve_name(expr)
    }

    fn compile_call(&mut self, call: &ast::Function, name: &str, at: Location) -> Result<Option<TypedExpr>, Error> {
        self.0.compile_call(call, name, at)
    }
}

/// Compiles a condition in which the current time is the column [`CLOCK`].
fn clock_condition(expr: &ast::Expr, scope: &Scope) -> Result<Expr, Error> {
    condition(expr, &mut ClockResolver(RowResolver(scope)))
}

/// Whether `WHERE` reads the current time.
pub(super) fn filters_by_clock(query: &Query) -> bool {
    query.select.selection.as_ref().is_some_and(|selection| contains(selection, is_clock_call))
}

/// Whether an expression reads a current time that is not a constant.
pub(super) fn follows_clock(expr: &ast::Expr, rules: DialectRules) -> bool {
    rules.corrections.has_temporal_filters && rules.now.is_none() && contains(expr, is_clock_call)
}

/// The clock, and then the other columns of a condition.
fn columns_of(condition: &Expr) -> Vec<usize> {
    let mut columns = vec![CLOCK];
    condition.for_each_column(&mut |column| {
        if !columns.contains(&column) {
            columns.push(column);
        }
    });
    columns
}

impl Binder<'_> {
    /// Keeps each row for as long as all conjuncts are true. Those on different columns get an
    /// operator each, since they may belong to different sides of a join.
    pub(super) fn filter_by_clock(
        &mut self,
        mut input: Relation,
        conjuncts: &[&ast::Expr],
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        let conditions = conjuncts.iter().map(|conjunct| clock_condition(conjunct, &input.scope));
        let conditions: Vec<Expr> = conditions.collect::<Result<_, _>>()?;
        for condition in
            conditions.chunk_by(|a, b| columns_of(a) == columns_of(b)).filter_map(|group| and_all(group.to_vec()))
        {
            input = self.add_temporal_filter(input, condition, location_of(conjuncts[0]), cx)?;
        }
        Ok(input)
    }

    /// Applies a conjunct of an outer join's `ON` to the side whose unmatched rows are dropped.
    pub(super) fn filter_side_by_clock(
        &mut self,
        sides: &mut [Relation; 2],
        kind: JoinKind,
        conjunct: &ast::Expr,
        scope: &Scope,
        cx: Context<'_>,
    ) -> Result<(), Error> {
        // Unknown and ambiguous names are reported in the scope of both sides.
        clock_condition(conjunct, scope)?;
        let Some(side) =
            (0..2).find(|&it| !kind.emits_unmatched(it) && clock_condition(conjunct, &sides[it].scope).is_ok())
        else {
            let message = "the ON of an outer join can compare the current time only with its optional side";
            return Err(Error::at(location_of(conjunct), message).expected(CLOCK_USAGE));
        };
        sides[side] = self.filter_by_clock(sides[side].clone(), &[conjunct], cx)?;
        Ok(())
    }

    fn add_temporal_filter(
        &mut self,
        input: Relation,
        mut condition: Expr,
        at: Location,
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        if self.is_batch {
            return Err(Error::at(at, "the current time is not available in this statement"));
        }
        if cx.changes == Changes::Refused {
            let message = "a condition on the current time retracts rows, so it cannot feed a STREAM, a window or OVER";
            return Err(Error::at(at, message)
                .expected("CREATE MATERIALIZED VIEW, with GROUP BY TIME_BUCKET(INTERVAL '1' MINUTE, t) for windows"));
        }
        let mut columns = columns_of(&condition);
        condition.map_columns(&|column| columns.iter().position(|other| *other == column).unwrap_or(0));
        let Some(comparisons) = clock_comparisons(&mut condition) else {
            let message =
                "a continuous statement needs the current time on one side, without columns, and never decreasing";
            return Err(Error::at(at, message).expected(CLOCK_USAGE));
        };
        let input = self.normalize(input)?;
        let filter = TemporalFilter { columns: columns.split_off(1), condition, comparisons, key: Vec::new() };
        let node =
            self.add(NodeKind::TemporalFilter(Box::new(filter)), vec![input.node], self.columns(input.node).to_vec())?;
        self.is_flat = false;
        // Without key columns, only the bytes of the record key identify a row of a table.
        let source_key = input.record.source_key.filter(|_| input.record.is_key_unique && input.record.key.is_empty());
        let mut output = input.subset(node, Time::default());
        (output.record.source_key, output.record.is_final) = (source_key, None);
        Ok(output)
    }
}
