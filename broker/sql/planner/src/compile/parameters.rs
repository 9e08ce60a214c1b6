//! Compiles `$1`, and infers its type as PostgreSQL does: from its first conversion.
//!
//! A parameter without a type is a marked `NULL`. Conversions report the marks that they meet, and the
//! statement is compiled again with those types.

use leat_values::SqlState;
use leat_values::expr::Expr;
use leat_values::expr::time::{DAY_MICROS, Interval};
use leat_values::postgres::PgType;
use leat_values::value::{Type, Value};
use sqlparser::ast;
use sqlparser::tokenizer::Location;

use super::context::CompileContext;
use super::postgresql;
use super::scope::TypedExpr;
use crate::sql::{Binding, Error, Parameters, parameter_index};

/// How often a statement is compiled to infer its types, and then to find valid constants.
const ATTEMPTS_MAX: usize = 24;

/// What is known about the parameters of a statement.
#[derive(Debug, Default)]
pub(super) struct State {
    types: Vec<Option<PgType>>,
    binding: Binding,
    /// For each unbound parameter, which [`example`] stands for it.
    examples: Vec<usize>,
    /// The parameters that were compiled without a type.
    untyped: Vec<usize>,
}

impl State {
    pub(super) fn new(Parameters { types, binding, .. }: &Parameters) -> State {
        State { types: types.clone(), binding: binding.clone(), examples: vec![0; types.len()], untyped: Vec::new() }
    }

    /// Changes the constant of the first parameter from the position of an error that has another.
    fn try_next_example(&mut self, parameters: &Parameters, error: &Error) -> bool {
        let from = Location::new(error.line, error.column);
        let mut suspects = parameters.occurrences.iter().filter(|(at, _)| *at >= from).map(|(_, index)| *index);
        let next =
            suspects.find(|&index| self.types[index].and_then(|it| example(it, self.examples[index] + 1)).is_some());
        next.inspect(|&index| self.examples[index] += 1).is_some()
    }
}

/// The constants that stand for an unbound parameter. Some arguments, such as a unit, a time zone or
/// a step, are validated while they are compiled, and cannot be null.
fn example(pg_type: PgType, number: usize) -> Option<Value> {
    match (pg_type.logical_type().data_type(), number) {
        (_, 0) => Some(Value::Null),
        (Type::String, _) if pg_type.category() == 'S' => {
            ["day", "UTC", "i", "application_name"].get(number - 1).copied().map(Value::string)
        }
        (Type::Boolean, 1) => Some(Value::Bool(false)),
        (Type::Integer | Type::BigInt | Type::Date, 1) => Some(Value::Int(1)),
        (Type::Double, 1) => Some(Value::Double(1.0)),
        (Type::Decimal(..), 1) => Some(leat_values::decimal::Decimal::from_int(1).into()),
        (Type::TimestampMicros | Type::IntervalMicros, 1) => Some(Value::Int(DAY_MICROS)),
        _ => None,
    }
}

/// Compiles a statement once, or, if it is only described, until all its parameters have types. One
/// that is never converted is `text`.
pub(super) fn infer_types<T>(
    parameters: &Parameters,
    compile: impl Fn() -> Result<T, Error>,
    context: &CompileContext,
) -> Result<(T, Vec<PgType>), Error> {
    if !has_binding(&Binding::Unbound, context) {
        return Ok((compile()?, parameters.types.iter().flatten().copied().collect()));
    }
    *context.parameters() = State::new(parameters);
    let (mut first_error, mut attempts) = (None, 0);
    loop {
        attempts += 1;
        let result = compile();
        let mut state = context.parameters();
        let mut untyped = std::mem::take(&mut state.untyped);
        if !untyped.is_empty() {
            if attempts >= ATTEMPTS_MAX {
                untyped = (0..state.types.len()).collect();
            } else if untyped.iter().any(|&index| state.types[index].is_some()) {
                continue;
            }
            untyped.into_iter().for_each(|index| _ = state.types[index].get_or_insert(PgType::TEXT));
            continue;
        }
        match result {
            Ok(compiled) => return Ok((compiled, state.types.iter().map(|it| it.unwrap_or(PgType::TEXT)).collect())),
            Err(error) if error.state == Some(SqlState::UNDEFINED_COLUMN) => return Err(error),
            Err(error) if attempts < 2 * ATTEMPTS_MAX && state.try_next_example(parameters, &error) => {
                first_error.get_or_insert(error);
            }
            Err(error) => return Err(first_error.unwrap_or(error)),
        }
    }
}

/// Whether the statement is compiled with this binding.
pub(super) fn has_binding(binding: &Binding, context: &CompileContext) -> bool {
    let state = context.parameters();
    !state.types.is_empty() && state.binding == *binding
}

/// Compiles a placeholder.
pub(super) fn compile(name: &str, at: Location, context: &CompileContext) -> Result<TypedExpr, Error> {
    let found = parameter_index(name).and_then(|index| {
        let mut state = context.parameters();
        let Some(pg_type) = *state.types.get(index)? else {
            state.untyped.push(index);
            return Some((Expr::Field(Expr::Literal(Value::Null).into(), index), None));
        };
        let expr = match &state.binding {
            Binding::Unbound => Expr::Literal(example(pg_type, state.examples[index])?),
            Binding::Values(values) => Expr::Literal(values.get(index)?.clone()),
            Binding::Generic => Expr::Outer { level: usize::MAX, column: index },
        };
        Some((expr, Some(pg_type)))
    });
    match found {
        Some((expr, Some(pg_type))) => postgresql::parameter(expr, pg_type, at),
        Some((mark, None)) => Ok(TypedExpr::new(mark, Type::Null)),
        None => Err(Error::of(SqlState::UNDEFINED_PARAMETER, at, format!("there is no parameter {name}"))),
    }
}

/// The index of the parameter that an expression consists of.
pub(super) fn index_of(expr: &ast::Expr) -> Option<usize> {
    match expr {
        ast::Expr::Nested(inner) => index_of(inner),
        ast::Expr::Value(ast::ValueWithSpan { value: ast::Value::Placeholder(name), .. }) => parameter_index(name),
        _ => None,
    }
}

/// The value of a parameter that is an interval with months, which is bound as text.
pub(super) fn month_interval(expr: &ast::Expr, context: &CompileContext) -> Option<Interval> {
    let index = index_of(expr)?;
    let state = Some(context.parameters()).filter(|it| it.types.get(index) == Some(&Some(PgType::INTERVAL)))?;
    let Binding::Values(values) = &state.binding else { return None };
    Interval::parse(values.get(index)?.as_str()?)
}

/// If an expression consists of a parameter without a type, gives it this one.
pub(super) fn declare(expr: &ast::Expr, pg_type: impl FnOnce() -> Option<PgType>, context: &CompileContext) {
    if let Some(index) = index_of(expr) {
        set_type(index, pg_type(), context);
    }
}

/// Like [`declare`], for a compiled expression.
pub(super) fn infer(expr: &Expr, pg_type: impl FnOnce() -> Option<PgType>, context: &CompileContext) {
    if let Expr::Field(operand, index) = expr
        && **operand == Expr::Literal(Value::Null)
    {
        set_type(*index, pg_type(), context);
    }
}

/// Like [`infer`], where an expression is converted to the type of a plan.
pub(super) fn infer_as(expr: &Expr, to: &Type, context: &CompileContext) {
    infer(expr, || (*to != Type::Null).then(|| PgType::of(&to.into())), context);
}

fn set_type(index: usize, pg_type: Option<PgType>, context: &CompileContext) {
    // Only the compiler can resolve the name in a `regclass`.
    let pg_type = pg_type.map(|it| if it.name().starts_with("reg") { PgType::TEXT } else { it });
    if let Some(known) = context.parameters().types.get_mut(index) {
        *known = known.or(pg_type);
    }
}
