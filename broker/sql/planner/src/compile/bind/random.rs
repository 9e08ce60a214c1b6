//! `RANDOM()` in a batch query.
//!
//! The rows are numbered, and a call is a hash of that number. So it is an ordinary expression,
//! which the optimizer can move and repeat without changing its value.

use super::relation::Relation;
use super::{Binder, Context};
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::typer::{Resolver, location_of};
use crate::sql::walk::{called_name, contains, find_all};
use crate::sql::{Error, plain_call};
use leat_plan::graph::{Analytic, NodeKind, WindowCall, WindowFunction};
use leat_values::expr::Expr;
use leat_values::expr::function::RANDOM;
use leat_values::value::{Type, Value};
use sqlparser::ast;
use sqlparser::tokenizer::Location;

pub(in crate::compile) fn is_call(call: &ast::Function) -> bool {
    matches!(&call.args, ast::FunctionArguments::List(list) if list.args.is_empty())
        && matches!(called_name(call).as_str(), "RANDOM" | "RAND")
}

/// Whether an expression is a call that has no value in `scope` yet.
pub(super) fn is_pending(expr: &ast::Expr, scope: &Scope) -> bool {
    matches!(expr, ast::Expr::Function(call) if is_call(call))
        && scope.find_computed(&site(location_of(expr))).is_none()
}

pub(super) fn has_pending(expr: &ast::Expr, scope: &Scope) -> bool {
    contains(expr, |it| is_pending(it, scope))
}

/// Identifies a call in a scope, in which expressions are otherwise equal wherever they are written.
fn site(at: Location) -> ast::Expr {
    plain_call(&format!("RANDOM {}:{}", at.line, at.column), &[], at)
}

/// The value that [`Binder::compute_random`] has given to the call at a position.
pub(in crate::compile) fn compile(at: Location, resolver: &mut dyn Resolver) -> Result<TypedExpr, Error> {
    resolver.compile_whole(&site(at)).ok().flatten().ok_or_else(|| {
        Error::unsupported(at, "RANDOM is not deterministic across replicas and replays, so it is not supported here")
            .expected("it in the select list, WHERE or ORDER BY of a batch query or its WITH tables, or a hash such as MD5(CAST(id AS VARCHAR))")
    })
}

impl Binder<'_> {
    /// Gives the calls in some expressions a value for each row, if the query runs only once.
    pub(super) fn compute_random(
        &mut self,
        mut input: Relation,
        exprs: &[&ast::Expr],
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        // Each repetition would start with the same numbers.
        let is_repeated = cx.is_in_expression
            || cx.enclosing.is_some()
            || std::iter::successors(cx.common_tables, |it| it.outer).any(|it| it.working_table.is_some());
        let Some(now) = input.scope.rules.now.filter(|_| self.is_batch && !is_repeated) else { return Ok(input) };
        let calls = find_all(exprs.iter().copied(), |it| is_pending(it, &input.scope));
        if calls.is_empty() {
            return Ok(input);
        }
        self.keep_final_rows(&mut input)?;
        let mut columns = self.columns(input.node).to_vec();
        for at in calls.into_iter().map(location_of) {
            let [time, position] = [self.context.read_time(now), ((at.line << 32) | at.column).cast_signed()]
                .map(|it| Expr::Literal(Value::Int(it)));
            let value = Expr::Call(&RANDOM, vec![time, position, Expr::Column(columns.len())], None);
            input.scope.add_computed(&site(at), TypedExpr::new(value, Type::Double));
        }
        columns.push(("row_number".to_owned(), Type::BigInt));
        let number =
            WindowCall { function: WindowFunction::RowNumber, arguments: Vec::new(), filter: None, frame: None };
        let plan = Analytic { partition: Vec::new(), order: Vec::new(), calls: vec![number], reach: None };
        let (node, time) =
            (self.add(NodeKind::Analytic(Box::new(plan)), vec![input.node], columns)?, input.time.clone());
        Ok(Relation { order: input.order.clone(), ..input.subset(node, time) })
    }
}
