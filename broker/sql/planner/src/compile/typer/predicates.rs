//! Compiles conditions and predicates, such as `IN`, `BETWEEN` and `LIKE`.

use super::location::location_of;
use super::operators::compared;
use super::resolver::Resolver;
use super::{compile_expr, constant_string};
use crate::compile::coerce::{cast_nested_constant, coerce, coerce_lenient, coerce_pair, common_type, unify};
use crate::compile::nested::compile_constructor;
use crate::compile::number::or_null;
use crate::compile::scope::TypedExpr;
use crate::compile::{conventions, postgresql, strict, time};
use crate::sql::Error;
use leat_values::expr::function::LIKE;
use leat_values::expr::{Expr, Pattern};
use leat_values::value::{Type, Value};
use sqlparser::ast;

/// Compiles predicates and all remaining expressions.
pub(super) fn predicate(expr: &ast::Expr, resolver: &mut dyn Resolver) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    let rules = resolver.rules();
    let boolean = |expr| Ok(TypedExpr::new(expr, Type::Boolean));
    let false_if_null = |expr| if rules.null_comparison_is_false { null_to_false(expr) } else { expr };
    let negate_if = |expr: Expr, negated: bool| if negated { Expr::Not(Box::new(expr)) } else { expr };
    match expr {
        ast::Expr::IsNull(operand) | ast::Expr::IsNotNull(operand) => {
            let operand = time::tolerate_mismatch(operand, compile_expr(operand, resolver)?, rules);
            boolean(negate_if(Expr::IsNull(operand.expr.into()), matches!(expr, ast::Expr::IsNotNull(_))))
        }
        ast::Expr::IsUnknown(operand) | ast::Expr::IsNotUnknown(operand) => {
            let operand = coerce(compile_expr(operand, resolver)?, &Type::Boolean, location_of(operand), context)?;
            boolean(negate_if(Expr::IsNull(operand.into()), matches!(expr, ast::Expr::IsNotUnknown(_))))
        }
        ast::Expr::IsTrue(operand)
        | ast::Expr::IsFalse(operand)
        | ast::Expr::IsNotTrue(operand)
        | ast::Expr::IsNotFalse(operand) => {
            let is_true = matches!(expr, ast::Expr::IsTrue(_) | ast::Expr::IsNotTrue(_));
            let negated = matches!(expr, ast::Expr::IsNotTrue(_) | ast::Expr::IsNotFalse(_));
            let expected = Expr::Literal(Value::Bool(is_true));
            boolean(negate_if(Expr::Distinct(condition(operand, resolver)?.into(), expected.into()), !negated))
        }
        ast::Expr::IsDistinctFrom(left, right) | ast::Expr::IsNotDistinctFrom(left, right) => {
            let operands = [compile_expr(left, resolver)?, compile_expr(right, resolver)?];
            let [left, right] = compared(
                postgresql::align_compared(operands, resolver, location_of(expr))?,
                rules,
                location_of(expr),
                context,
            )?;
            let negated = matches!(expr, ast::Expr::IsNotDistinctFrom(..));
            boolean(negate_if(Expr::Distinct(left.into(), right.into()), negated))
        }
        ast::Expr::Between { expr: operand, negated, low, high } => {
            let value = compile_expr(operand, resolver)?;
            let mut operands = [value, compile_expr(low, resolver)?, compile_expr(high, resolver)?];
            let sources = [&**operand, &**low, &**high];
            operands = postgresql::align_compared(operands, resolver, location_of(expr))?;
            postgresql::infer_alike(&operands, context);
            if postgresql::applies(rules, &operands) {
                let [value, low, high] =
                    postgresql::compared(operands, rules, location_of(expr), context)?.map(Box::new);
                return boolean(negate_if(Expr::Between(value, low, high), *negated));
            }
            time::align_operands(sources.into_iter().zip(&mut operands), rules, context)?;
            strict::align_compared(&mut operands, rules, context);
            let [value, low, high] = operands;
            let at = location_of(expr);
            let (_, _, low_type) = coerce_pair(value.clone(), low.clone(), at, context)?;
            let (_, _, high_type) = coerce_pair(value.clone(), high.clone(), at, context)?;
            let common = common_type(&low_type, &high_type).unwrap_or(low_type);
            let [value, low, high] = [value, low, high].map(|part| {
                coerce_lenient(part, &common, at, context).map(|it| strict::comparable(it, &common, rules))
            });
            boolean(negate_if(false_if_null(Expr::Between(value?.into(), low?.into(), high?.into())), *negated))
        }
        ast::Expr::InList { expr: operand, list: values, negated } => {
            let mut operands = vec![compile_expr(operand, resolver)?];
            for value in values {
                let typed = compile_expr(value, resolver)?;
                let (to, at) = (&operands[0].data_type, location_of(value));
                operands.push(if rules.in_casts_nested_constants {
                    cast_nested_constant(typed, to, at)?
                } else {
                    typed
                });
            }
            let sources = || std::iter::once(&**operand).chain(values);
            operands = postgresql::align_compared(operands, resolver, location_of(expr))?;
            postgresql::infer_alike(&operands, context);
            time::align_operands(sources().zip(&mut operands), rules, context)?;
            if postgresql::applies(rules, &operands) {
                let mut list = postgresql::listed(operands, rules, location_of(operand), context)?;
                return boolean(negate_if(Expr::In(list.remove(0).into(), list), *negated));
            }
            conventions::check_in(&operands, rules, context);
            strict::align(&mut operands, rules, context);
            let (operands, common) = unify(operands, location_of(operand), context)?;
            let mut operands: Vec<Expr> =
                operands.into_iter().map(|it| strict::comparable(it, &common, rules)).collect();
            let first = operands.remove(0);
            boolean(negate_if(false_if_null(Expr::In(first.into(), operands)), *negated))
        }
        ast::Expr::Like { negated, expr: operand, pattern, escape_char, any: false }
        | ast::Expr::ILike { negated, expr: operand, pattern, escape_char, any: false } => {
            let ignore_case = matches!(expr, ast::Expr::ILike { .. });
            let escape = match escape_char {
                Some(escape) => constant_string(escape, resolver)?.chars().next(),
                None => None,
            };
            let text = coerce(compile_expr(operand, resolver)?, &Type::String, location_of(operand), context)?;
            let operand = compile_expr(pattern, resolver)?;
            if !operand.expr.is_constant() {
                let escape = Value::string(&escape.map_or(String::new(), String::from));
                let flags = [escape, Value::Bool(ignore_case)].map(Expr::Literal);
                let pattern = coerce(operand, &Type::String, location_of(pattern), context)?;
                let call = Expr::Call(&LIKE, [text, pattern].into_iter().chain(flags).collect(), None);
                return boolean(negate_if(
                    false_if_null(if rules.errors_are_null { Expr::OrNull(call.into()) } else { call }),
                    *negated,
                ));
            }
            let like_pattern = Pattern::like(&constant_string(pattern, resolver)?, escape, ignore_case);
            let like_pattern = like_pattern.map_err(|error| Error::evaluating(location_of(pattern), error))?;
            boolean(negate_if(false_if_null(Expr::Matches(text.into(), like_pattern)), *negated))
        }
        ast::Expr::SimilarTo { negated, expr: operand, pattern, escape_char } => {
            let escape = escape_char.as_ref().map(|escape| constant_string(escape, resolver)).transpose()?;
            let text = coerce(compile_expr(operand, resolver)?, &Type::String, location_of(operand), context)?;
            let similar = crate::compile::similar::pattern(&constant_string(pattern, resolver)?, escape.as_deref());
            let similar = similar.map_err(|reason| Error::at(location_of(pattern), reason))?;
            boolean(negate_if(false_if_null(Expr::Matches(text.into(), similar)), *negated))
        }
        ast::Expr::Function(call) => match compile_constructor(call, location_of(expr), resolver)? {
            Some(constructed) => Ok(constructed),
            None => crate::compile::call::compile_call(expr, resolver)
                .map(|operand| if rules.errors_are_null { or_null(operand) } else { operand }),
        },
        _ => crate::compile::call::compile_call(expr, resolver)
            .map(|operand| if rules.errors_are_null { or_null(operand) } else { operand }),
    }
}

/// In ksqlDB a comparison with null is false.
pub(super) fn null_to_false(expr: Expr) -> Expr {
    Expr::Coalesce(vec![expr, Expr::Literal(Value::Bool(false))])
}

/// Strips [`null_to_false`] from a condition, since null and false are equivalent where only truth
/// matters.
fn strip_null_to_false(expr: Expr) -> Expr {
    match expr {
        Expr::And(left, right) => Expr::And(strip_null_to_false(*left).into(), strip_null_to_false(*right).into()),
        Expr::Or(left, right) => Expr::Or(strip_null_to_false(*left).into(), strip_null_to_false(*right).into()),
        Expr::Coalesce(mut list) if matches!(list[..], [_, Expr::Literal(Value::Bool(false))]) => {
            strip_null_to_false(list.remove(0))
        }
        other => other,
    }
}

/// Compiles a condition.
pub(in crate::compile) fn condition(expr: &ast::Expr, resolver: &mut dyn Resolver) -> Result<Expr, Error> {
    let typed = compile_expr(expr, resolver)?;
    coerce(typed, &Type::Boolean, location_of(expr), &resolver.context()).map(strip_null_to_false)
}
