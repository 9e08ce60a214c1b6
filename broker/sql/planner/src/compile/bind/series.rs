//! `GENERATE_SERIES(start, stop[, step])` as rows: each value is `start + index * step`.

use super::calc::NULL;
use super::relation::Relation;
use super::values::evaluate;
use super::{Binder, Context};
use crate::compile::call;
use crate::compile::coerce::{coerce, common_type};
use crate::compile::coercion;
use crate::compile::context::CompileContext;
use crate::compile::grouped::is_grouped;
use crate::compile::postgresql;
use crate::compile::scope::{Scope, TypedExpr};
use crate::compile::session::DialectRules;
use crate::compile::typer::ConstantResolver;
use crate::compile::typer::{RowResolver, compile_expr};
use crate::sql::walk::{function_name, operands};
use crate::sql::{Error, Query, TableKind, TableReference};
use leat_plan::graph::Values;
use leat_values::SqlState;
use leat_values::expr::{Comparison, Expr, NumericType, Operator};
use leat_values::postgres::PgType;
use leat_values::value::{Type, Value};
use sqlparser::ast;
use sqlparser::tokenizer::Location;
use std::cmp::Ordering;

/// The most values of a series that is stored in the plan.
const LISTED_VALUES_MAX: usize = 100_000;
/// The most values in a continuous query, whose first source waits while they are emitted.
const CONTINUOUS_VALUES_MAX: u64 = 1 << 20;

const USAGE: &str = "GENERATE_SERIES(start, stop[, step]) of numbers, or of timestamps with an interval";

fn int(value: i64) -> Expr {
    Expr::Literal(Value::Int(value))
}

fn arithmetic(operator: Operator, left: Expr, right: Expr) -> Expr {
    Expr::Arithmetic(operator, NumericType::BigInt, left.into(), right.into())
}

/// Writes the steps `'1 day'` and `'1 day'::interval` as `INTERVAL '1 day'`.
fn with_interval_literal(step: &ast::Expr) -> ast::Expr {
    let value = match step {
        ast::Expr::Cast { expr, data_type, .. } if data_type.to_string().trim().eq_ignore_ascii_case("INTERVAL") => {
            &**expr
        }
        _ => step,
    };
    match value {
        ast::Expr::Value(ast::ValueWithSpan { value: ast::Value::SingleQuotedString(text), .. })
            if text.parse::<f64>().is_err() =>
        {
            ast::Expr::Interval(ast::Interval {
                value: value.clone().into(),
                leading_field: None,
                leading_precision: None,
                last_field: None,
                fractional_seconds_precision: None,
            })
        }
        _ => step.clone(),
    }
}

/// The arguments of a series.
pub(super) struct Series {
    start: Expr,
    stop: Expr,
    /// `None` unless it is an integer, or an interval of a fixed length.
    step: Option<Expr>,
    data_type: Type,
    /// The values are instants.
    is_zoned: bool,
    /// Their zone is UTC, unless the steps are days or months of the calendar in the zone of the session.
    rules: DialectRules,
    at: Location,
}

impl Series {
    pub(super) fn new(arguments: &[&ast::Expr], scope: &Scope, at: Location) -> Result<Series, Error> {
        let context = &scope.context;
        let invalid =
            || Error::of(SqlState::UNDEFINED_FUNCTION, at, "invalid arguments for GENERATE_SERIES").expected(USAGE);
        let ([start, stop] | [start, stop, _]) = *arguments else { return Err(invalid()) };
        let compile = |expr: &ast::Expr| {
            let row = &mut RowResolver(scope);
            compile_expr(expr, row).map(|value| coercion::signed(value, row))
        };
        let (start, stop) = (compile(start)?, compile(stop)?);
        if let Some(step) = arguments.get(2) {
            let step_type =
                || postgresql::type_next_to(&start).map(|it| if it.category() == 'D' { PgType::INTERVAL } else { it });
            crate::compile::parameters::declare(step, step_type, context);
        }
        let written_step = arguments.get(2).map(|step| with_interval_literal(step));
        let step = match &written_step {
            None => Some(TypedExpr::new(int(1), Type::Integer)),
            // Months are no value of their own.
            Some(step @ ast::Expr::Interval(_)) => compile(step).ok(),
            Some(step) => Some(compile(step)?),
        };
        let is_time =
            |bound: &TypedExpr| matches!(bound.data_type.in_millis(), Type::Date | Type::Timestamp | Type::String);
        let data_type = match &step {
            _ if arguments.len() == 3 && (is_time(&start) || is_time(&stop)) => Some(Type::Timestamp),
            Some(step) => {
                common_type(&start.data_type, &stop.data_type).and_then(|it| common_type(&it, &step.data_type))
            }
            None => None,
        };
        let (row, mut rules) = (RowResolver(scope), scope.rules);
        let to = postgresql::common_dominant([&start, &stop].map(|it| postgresql::dominant_type(it, &row)));
        let to = to.or((rules.has_postgres_times && data_type == Some(Type::Timestamp)).then_some(PgType::TIMESTAMPTZ));
        let is_zoned = to == Some(PgType::TIMESTAMPTZ);
        if !is_zoned
            || rules.zone.is_utc()
            || !arguments.get(2).is_some_and(|step| crate::compile::time::counts_days(step, context))
        {
            rules.zone = Default::default();
        }
        let local = |it| if rules.zone.is_utc() { it } else { crate::compile::time::wall_clock(it, &row) };
        let (start, stop) =
            (local(postgresql::converted(start, to, &row, at)?), local(postgresql::converted(stop, to, &row, at)?));
        let has_micros =
            [&start, &stop].into_iter().chain(&step).any(|it| crate::compile::time::has_micros(it, scope.rules));
        let (data_type, step) = match data_type.ok_or_else(invalid)? {
            Type::Timestamp if has_micros => (
                Type::TimestampMicros,
                step.filter(|step| step.data_type.is_interval()).map(crate::compile::time::to_micros),
            ),
            Type::Timestamp => (Type::Timestamp, step.filter(|step| step.data_type == Type::Interval)),
            integer @ (Type::Integer | Type::BigInt) => (integer, step),
            fraction @ (Type::Decimal(..) | Type::Double) => (fraction, None),
            _ => return Err(invalid()),
        };
        let bound = |value| {
            coerce(
                crate::compile::time::round_literal(value, &data_type, scope.rules, at, context)?,
                &data_type,
                at,
                context,
            )
        };
        let (start, stop) = (bound(start)?, bound(stop)?);
        Ok(Series { start, stop, step: step.map(|step| step.expr), data_type, is_zoned, rules, at })
    }

    fn fixed_step(&self) -> Result<Expr, Error> {
        self.step.clone().ok_or_else(|| {
            let error =
                Error::at(self.at, "a series of fractions or months needs constant arguments, and must be in FROM");
            error.expected("a series of integers, and an expression over it")
        })
    }

    /// The index of the last value; null if there is none.
    fn last_index(&self) -> Result<Expr, Error> {
        let step = self.fixed_step()?;
        let distance = arithmetic(Operator::Subtract, self.stop.clone(), self.start.clone());
        let compared =
            |comparison, expr: &Expr| Box::new(Expr::Compare(comparison, expr.clone().into(), int(0).into()));
        let both = |comparison| Box::new(Expr::And(compared(comparison, &distance), compared(comparison, &step)));
        let has_values = Expr::Or(both(Comparison::GtEq), both(Comparison::LtEq));
        Ok(Expr::Case(vec![(has_values, arithmetic(Operator::Divide, distance, step))], NULL.into()))
    }

    /// The array of all indexes.
    pub(super) fn indexes(&self, rules: DialectRules, context: &CompileContext) -> Result<TypedExpr, Error> {
        let arguments = [int(0), self.last_index()?, int(1)].map(|expr| TypedExpr::new(expr, Type::Integer));
        call::function("GENERATE_SERIES", rules, arguments.into(), self.at, context)
    }

    pub(super) fn value_at(&self, index: Expr, context: &CompileContext) -> Result<TypedExpr, Error> {
        let distance = arithmetic(Operator::Multiply, index, self.fixed_step()?);
        Ok(self.typed(arithmetic(Operator::Add, self.start.clone(), distance), context))
    }

    fn typed(&self, value: Expr, context: &CompileContext) -> TypedExpr {
        let value = TypedExpr::new(value, self.data_type.clone());
        match self.is_zoned {
            true => crate::compile::time::from_wall_clock(value, &ConstantResolver(self.rules, context)),
            false => crate::compile::time::with_zone(value, false, &ConstantResolver(self.rules, context)),
        }
    }

    fn zero_step_error(&self) -> Error {
        Error::of(SqlState::INVALID_PARAMETER_VALUE, self.at, "the step of GENERATE_SERIES is 0")
    }

    fn length_error(&self, max: u64) -> Error {
        Error::at(self.at, format!("this series has more than {max} values")).expected("a shorter series")
    }

    /// The rows of index and value, by adding a step of fractions or months again and again.
    fn list(&self, step: ast::Expr, rules: DialectRules, context: &CompileContext) -> Result<Vec<Vec<Value>>, Error> {
        let rules = DialectRules { zone: Default::default(), ..rules };
        let previous = ("previous".to_owned(), TypedExpr::new(Expr::Column(0), self.data_type.clone()));
        let left = Box::new(ast::Expr::Identifier(ast::Ident::new("previous")));
        let sum = ast::Expr::BinaryOp { left, op: ast::BinaryOperator::Plus, right: step.into() };
        let sum =
            compile_expr(&sum, &mut RowResolver(&Scope::of_columns(rules, vec![previous], Vec::new(), None, context)))?;
        let (mut value, stop) = (evaluate(&self.start, &[], self.at)?, evaluate(&self.stop, &[], self.at)?);
        let mut rows: Vec<Vec<Value>> = Vec::new();
        loop {
            let next = evaluate(&sum.expr, std::slice::from_ref(&value), self.at)?;
            match next.cmp(&value) {
                _ if next.is_null() || stop.is_null() => return Ok(rows),
                Ordering::Equal => return Err(self.zero_step_error()),
                direction if value.cmp(&stop) == direction => return Ok(rows),
                _ if rows.len() == LISTED_VALUES_MAX => return Err(self.length_error(LISTED_VALUES_MAX as u64)),
                _ => rows.push(vec![Value::Int(rows.len() as i64), std::mem::replace(&mut value, next)]),
            }
        }
    }
}

impl Binder<'_> {
    /// Reads `SELECT GENERATE_SERIES(constants)` like a series in `FROM`, which needs no array.
    pub(super) fn select_series(&mut self, query: &Query, input: Relation, cx: Context<'_>) -> Result<Relation, Error> {
        let (rules, at) = (input.scope.rules, query.at);
        let calls = super::set_functions::selected_calls(query, rules);
        let is_constant = query.from.is_none() && query.subqueries.is_empty() && !cx.is_in_expression;
        if let [call] = calls[..]
            && is_constant
            && self.has_batch_results()
            && !is_grouped(query)
            && !query.has_over
            && function_name(call).is_some_and(|name| name == "GENERATE_SERIES")
            && crate::sql::walk::find_all(operands(call), |it| super::set_functions::is_set_call(it, rules)).is_empty()
            && query.select.selection.is_none()
        {
            let arguments: Vec<ast::Expr> = operands(call).into_iter().cloned().collect();
            let kind = TableKind::Series { arguments: arguments.clone(), with_ordinality: false };
            let table = TableReference { kind, alias: None, columns: Vec::new(), at };
            let mut relation = self.series(&table, &arguments, false, cx)?;
            let columns = std::mem::replace(&mut relation.scope, Scope::empty(rules, self.context));
            columns.declared_columns().for_each(|(_, (_, value))| relation.scope.add_computed(call, value.clone()));
            return Ok(relation);
        }
        Ok(input)
    }

    /// A series with constant arguments. As in PostgreSQL, its column is named like its table.
    pub(super) fn series(
        &mut self,
        table: &TableReference,
        arguments: &[ast::Expr],
        with_ordinality: bool,
        cx: Context<'_>,
    ) -> Result<Relation, Error> {
        let context = self.context;
        let rules = cx.constant_rules();
        let series = Series::new(&Vec::from_iter(arguments), &Scope::empty(rules, context), table.at)?;
        let name =
            table.alias.as_ref().map_or_else(String::new, |alias| crate::compile::postgresql::folded(alias, rules));
        let mut columns = vec![("index".to_owned(), Type::BigInt)];
        let (values, value) = match &series.step {
            Some(step) if evaluate(step, &[], table.at)? == Value::Int(0) => return Err(series.zero_step_error()),
            Some(_) => {
                let last_index = evaluate(&series.last_index()?, &[], table.at)?.as_int();
                let count = last_index.map_or(0, |last| last.unsigned_abs() + 1);
                (Values::Range(count), series.value_at(Expr::Column(0), context)?)
            }
            None => {
                let one = || ast::Expr::value(ast::Value::Number("1".to_owned(), false));
                let rows = series.list(arguments.get(2).map_or_else(one, with_interval_literal), rules, context)?;
                columns.push((name.clone(), series.data_type.clone()));
                (Values::Rows(rows), series.typed(Expr::Column(1), context))
            }
        };
        if !self.is_batch && values.row_count() > CONTINUOUS_VALUES_MAX {
            return Err(series.length_error(CONTINUOUS_VALUES_MAX));
        }
        let mut relation = self.add_values(values, columns, rules)?;
        self.order_by_position(&mut relation, 0, cx);
        let ordinality = TypedExpr::new(arithmetic(Operator::Add, Expr::Column(0), int(1)), Type::BigInt);
        let mut named = vec![(name, value)];
        named.extend(with_ordinality.then(|| ("ordinality".to_owned(), ordinality)));
        relation.scope = Scope::of_columns(rules, named, Vec::new(), None, context);
        self.compute_scope(&mut relation)?;
        Ok(relation)
    }
}
