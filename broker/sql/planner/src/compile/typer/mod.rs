//! Compiles the expressions of a statement to typed expressions.

mod location;
mod operators;
mod predicates;
mod resolver;

use self::location::UNKNOWN_LOCATION;
pub(super) use self::location::location_of;
pub(super) use self::operators::{apply_operator, compared, compared_with_type};
use self::operators::{binary, unary};
pub(super) use self::predicates::condition;
use self::predicates::predicate;
pub(super) use self::resolver::{ConstantResolver, Resolver, RowResolver};
use super::coerce::{cast_with, unify};
use super::coercion::{self, Usage};
use super::nested::{chain, compile_arrow, resolve_root};
use super::number::{literal, typed_string};
use super::scope::TypedExpr;
use super::session::DialectRules;
use super::{conventions, postgresql, strict, temporal, time};
use crate::optimize::expressions::size_of;
use crate::sql::{Error, parse_type_name};
use leat_values::SqlState;
use leat_values::expr::{Comparison, Expr};
use leat_values::value::{Type, Value};
use sqlparser::ast::{self, BinaryOperator};

/// The most operands and operators of a compiled expression.
const SIZE_MAX: usize = 250_000;

/// Compiles and type-checks an expression.
pub(super) fn compile_expr(expr: &ast::Expr, resolver: &mut dyn Resolver) -> Result<TypedExpr, Error> {
    let typed = compile_any_size(expr, resolver)?;
    check_size(size_of(&typed.expr), expr, resolver.rules())?;
    conventions::check_overflow(&typed.expr, resolver.rules(), &resolver.context());
    Ok(typed)
}

/// Some forms repeat an operand, so nesting them would take exponential memory.
fn check_size(size: usize, expr: &ast::Expr, rules: DialectRules) -> Result<(), Error> {
    if size <= SIZE_MAX || !rules.corrections.checks_query_size {
        return Ok(());
    }
    let error = Error::of(
        SqlState::STATEMENT_TOO_COMPLEX,
        location_of(expr),
        format!("this expression expands to more than {SIZE_MAX} operands"),
    );
    Err(error.expected("its inner parts as columns of a subquery in FROM"))
}

fn compile_any_size(expr: &ast::Expr, resolver: &mut dyn Resolver) -> Result<TypedExpr, Error> {
    super::call::check_edition(expr, resolver.rules().corrections)?;
    if let Some(whole) = resolver.compile_whole(expr)? {
        return Ok(whole);
    }
    match resolver.rules().has_coercible_columns.then(|| Usage::of(expr)).flatten() {
        Some(usage) => coercion::resolve_expr(usage, expr, resolver),
        None => compile_operation(expr, resolver),
    }
}

/// Compiles an expression with its operands as the resolver gives them.
pub(super) fn compile_operation(expr: &ast::Expr, resolver: &mut dyn Resolver) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    // First, so that a built-in function of a later release does not change a stored statement.
    if let Some(inlined) = super::user_function::compile_call(expr, resolver)? {
        return Ok(inlined);
    }
    if let Some(typed) = postgresql::compile(expr, resolver)? {
        return Ok(typed);
    }
    if let Some(expanded) = super::row_comparison::expand(expr, resolver.rules())? {
        return compile_expr(&expanded, resolver);
    }
    match expr {
        ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_) => resolver.resolve_name(expr),
        ast::Expr::Nested(operand) => compile_expr(operand, resolver),
        ast::Expr::Value(value) => literal(value, resolver.rules(), context),
        ast::Expr::TypedString(text) => typed_string(text, resolver.rules(), context),
        ast::Expr::Interval(interval) => time::interval_value(expr, interval, resolver),
        ast::Expr::UnaryOp { op, expr: operand } => unary(*op, operand, resolver),
        ast::Expr::BinaryOp { left, op: BinaryOperator::Arrow, right } => compile_arrow(left, right, resolver),
        ast::Expr::BinaryOp { left, op: BinaryOperator::Overlaps, right } => temporal::overlaps(left, right, resolver),
        ast::Expr::BinaryOp { .. } => {
            time::compare_with_months(expr, resolver).unwrap_or_else(|| binary(expr, resolver))
        }
        ast::Expr::AnyOp { left, compare_op, right, .. } | ast::Expr::AllOp { left, compare_op, right } => {
            super::quantifier::compile(
                [&**left, &**right],
                compare_op,
                matches!(expr, ast::Expr::AllOp { .. }),
                resolver,
            )
        }
        _ => compile_compound(expr, resolver),
    }
}

/// Compiles field and element accesses, `CASE`, `CAST` and array constructors.
fn compile_compound(expr: &ast::Expr, resolver: &mut dyn Resolver) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    match expr {
        ast::Expr::CompoundFieldAccess { root, access_chain } => {
            let (root, access_chain) = resolve_root(root, access_chain, resolver)?;
            chain(root, access_chain, location_of(expr), resolver)
        }
        ast::Expr::Case { operand, conditions, else_result, .. } => {
            case(operand.as_deref(), conditions, else_result.as_deref(), resolver)
        }
        ast::Expr::Cast { kind, expr: inner, data_type, .. }
            if resolver.rules().has_postgres_types
                && let Some(cast) = postgresql::Cast::new(inner, &data_type.to_string()) =>
        {
            let operand = compile_expr(inner, resolver)?;
            match kind {
                ast::CastKind::Cast | ast::CastKind::DoubleColon => cast.apply(operand, resolver),
                _ => cast.try_apply(operand, resolver),
            }
        }
        ast::Expr::Cast { kind, expr: inner, data_type, .. }
            if let Some(to) =
                postgresql::parse_target(&data_type.to_string(), resolver.rules(), location_of(inner), context)? =>
        {
            let lenient = !matches!(kind, ast::CastKind::Cast | ast::CastKind::DoubleColon);
            let mut operand = compile_expr(inner, resolver)?;
            if to.data_type == Type::String {
                operand = postgresql::to_text(inner, operand, resolver)?;
            }
            postgresql::cast(operand, &to, lenient, resolver.rules(), location_of(inner), context)
        }
        ast::Expr::Cast { kind, expr: inner, data_type, .. } => {
            let rules = resolver.rules();
            let type_name = parse_type_name(&data_type.to_string(), location_of(inner))?;
            let operand = compile_expr(inner, resolver)?;
            let target_type = strict::cast_target(&operand, &type_name, rules, context);
            let target_type = time::cast_target(&operand, data_type, target_type, rules, context);
            conventions::check_cast(&operand, &target_type, rules, context);
            // In ksqlDB a CAST that fails returns null.
            let lenient = rules.errors_are_null || !matches!(kind, ast::CastKind::Cast | ast::CastKind::DoubleColon);
            let operand = time::cast(inner, operand, data_type, &target_type, lenient, rules, context)?;
            let cast = cast_with(rules.casts, operand, &target_type, lenient, location_of(inner))?;
            let with_logical_type = |cast| super::logical::cast(cast, &type_name, lenient, rules);
            if let Some(precision) =
                type_name.precision.filter(|_| rules.casts_apply_length && rules.corrections.casts_apply_precision)
            {
                return super::temporal::truncate(cast, precision, rules, location_of(inner), context)
                    .map(with_logical_type);
            }
            match type_name.length.filter(|_| rules.casts_apply_length) {
                // Flink truncates a string to the type's length, and pads a CHAR with spaces.
                Some((length, is_padded)) => {
                    let length = TypedExpr::new(Expr::Literal(Value::Int(length)), Type::BigInt);
                    super::call::function(
                        if is_padded { "RPAD" } else { "LEFT" },
                        rules,
                        vec![cast, length],
                        location_of(inner),
                        context,
                    )
                }
                None => Ok(with_logical_type(cast)),
            }
        }
        ast::Expr::Array(array) if resolver.rules().has_postgres_types => {
            let mut elements = array.elem.iter().map(|it| compile_expr(it, resolver)).collect::<Result<Vec<_>, _>>()?;
            postgresql::align(&mut elements, resolver, location_of(expr))?;
            postgresql::narrow_array(elements, resolver, location_of(expr))
        }
        ast::Expr::Array(array) => list(&array.elem, resolver)
            .map(|(elements, inner)| TypedExpr::new(Expr::Array(elements), Type::Array(Box::new(inner)))),
        _ => predicate(expr, resolver),
    }
}

/// Compiles values and coerces them to a common type.
pub(super) fn list(values: &[ast::Expr], resolver: &mut dyn Resolver) -> Result<(Vec<Expr>, Type), Error> {
    let context = &resolver.context();
    let at = values.first().map_or(UNKNOWN_LOCATION, location_of);
    let mut values: Vec<TypedExpr> =
        values.iter().map(|value| compile_expr(value, resolver)).collect::<Result<_, _>>()?;
    strict::align(&mut values, resolver.rules(), context);
    unify(values, at, context)
}

/// The condition of a branch of `CASE`.
pub(super) fn when(operand: Option<&TypedExpr>, test: &ast::Expr, resolver: &mut dyn Resolver) -> Result<Expr, Error> {
    let Some(operand) = operand else { return condition(test, resolver) };
    let operands =
        postgresql::align_compared([operand.clone(), compile_expr(test, resolver)?], resolver, location_of(test))?;
    let [left, right] = compared(operands, resolver.rules(), location_of(test), &resolver.context())?;
    Ok(Expr::Compare(Comparison::Eq, left.into(), right.into()))
}

fn case(
    operand: Option<&ast::Expr>,
    branches: &[ast::CaseWhen],
    otherwise: Option<&ast::Expr>,
    resolver: &mut dyn Resolver,
) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    let operand = operand.map(|operand| compile_expr(operand, resolver)).transpose()?;
    if let Some((operand, first)) = operand.as_ref().zip(branches.first()) {
        check_size(size_of(&operand.expr) * branches.len(), &first.condition, resolver.rules())?;
    }
    let mut conditions = Vec::new();
    let mut values = Vec::new();
    for branch in branches {
        conditions.push(when(operand.as_ref(), &branch.condition, resolver)?);
        values.push(compile_expr(&branch.result, resolver)?);
    }
    values.push(match otherwise {
        Some(otherwise) => compile_expr(otherwise, resolver)?,
        None => TypedExpr::new(Expr::Literal(Value::Null), Type::Null),
    });
    let at = branches.first().map_or(UNKNOWN_LOCATION, |branch| location_of(&branch.result));
    if resolver.rules().has_postgres_types {
        postgresql::align(&mut values, resolver, at)?;
        return postgresql::case(conditions, values, resolver.rules(), at, context);
    }
    strict::align(&mut values, resolver.rules(), context);
    let (mut values, data_type) = unify(values, at, context)?;
    let otherwise = values.pop().unwrap_or(Expr::Literal(Value::Null));
    Ok(TypedExpr::new(Expr::Case(conditions.into_iter().zip(values).collect(), otherwise.into()), data_type))
}

/// Evaluates a constant string expression.
pub(super) fn constant_string(expr: &ast::Expr, resolver: &mut dyn Resolver) -> Result<String, Error> {
    let typed = compile_expr(expr, resolver)?;
    let value =
        if typed.expr.is_constant() { typed.expr.eval(&[]).ok().map(std::borrow::Cow::into_owned) } else { None };
    match value.as_ref().and_then(Value::as_str) {
        Some(text) => Ok(text.to_owned()),
        None => Err(Error::at(location_of(expr), "this must be a constant").expected("a string literal")),
    }
}
