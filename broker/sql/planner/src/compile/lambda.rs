//! Calls with a lambda: `TRANSFORM(numbers, x => x + 1)`.

use super::aggregate::is_aggregate;
use super::coerce::{cast_to, coerce, common_type};
use super::context::CompileContext;
use super::logical::Hint;
use super::logical::lineage::Lineage;
use super::nested::stored_key;
use super::scope::TypedExpr;
use super::session::DialectRules;
use super::typer::{Resolver, compile_expr, location_of};
use crate::optimize::encoded::reads_encoded_field;
use crate::optimize::expressions::columns_of;
use crate::sql::{Error, Identifier, to_identifier};
use leat_values::SqlState;
use leat_values::expr::function::{self, Eval, Semantics};
use leat_values::expr::{Expr, Lambda, LambdaOp};
use leat_values::value::{Type, Value};
use sqlparser::ast::{self, FunctionArg, FunctionArgExpr, FunctionArgOperator, FunctionArguments};
use sqlparser::tokenizer::Location;

/// Whether a function takes a lambda.
pub(super) fn takes_lambda(name: &str) -> bool {
    function::find(name, Semantics::All).first().is_some_and(|function| matches!(function.eval, Eval::Lambda))
}

/// A parsed lambda: its parameter names and its body.
struct LambdaSyntax<'a> {
    parameters: Vec<Identifier>,
    body: &'a ast::Expr,
}

impl<'a> LambdaSyntax<'a> {
    fn parse(argument: &'a FunctionArg) -> Option<LambdaSyntax<'a>> {
        let FunctionArg::ExprNamed {
            name,
            arg: FunctionArgExpr::Expr(body),
            operator: FunctionArgOperator::RightArrow,
        } = argument
        else {
            return None;
        };
        let names = match name {
            ast::Expr::Tuple(names) => names.iter().collect(),
            ast::Expr::Nested(name) => vec![name.as_ref()],
            name => vec![name],
        };
        let name = |name: &ast::Expr| match name {
            ast::Expr::Identifier(ident) => Some(to_identifier(ident)),
            _ => None,
        };
        Some(LambdaSyntax { parameters: names.into_iter().map(name).collect::<Option<_>>()?, body })
    }
}

/// Compiles a call of `TRANSFORM`, `FILTER` or `REDUCE`.
pub(super) fn call(
    call: &ast::Function,
    name: &str,
    at: Location,
    resolver: &mut dyn Resolver,
) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    let usage = match name {
        "TRANSFORM" => "TRANSFORM(array, x => ...) or TRANSFORM(map, (k, v) => ..., (k, v) => ...)",
        "FILTER" => "FILTER(array, x => ...) or FILTER(map, (k, v) => ...)",
        _ => "REDUCE(array, state, (s, x) => ...) or REDUCE(map, state, (s, k, v) => ...)",
    };
    let invalid_arguments =
        || Error::of(SqlState::UNDEFINED_FUNCTION, at, format!("invalid arguments for {name}")).expected(usage);
    let FunctionArguments::List(list) = &call.args else { return Err(invalid_arguments()) };
    let (mut values, mut lambdas) = (Vec::new(), Vec::new());
    for argument in &list.args {
        match argument {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) if lambdas.is_empty() => {
                values.push(compile_expr(expr, resolver)?)
            }
            _ => lambdas.push(LambdaSyntax::parse(argument).ok_or_else(invalid_arguments)?),
        }
    }
    let mut values = values.into_iter();
    let (collection, state) = (values.next().ok_or_else(invalid_arguments)?, values.next());
    let element_types = match &collection.data_type {
        Type::Array(element) => vec![(**element).clone()],
        Type::Map(map_key_parameter, value) => vec![(**map_key_parameter).clone(), (**value).clone()],
        _ => return Err(invalid_arguments()),
    };
    let has_non_string_keys =
        matches!(&collection.data_type, Type::Map(map_key_parameter, _) if **map_key_parameter != Type::String);
    let mut captures = Vec::new();
    let mut compile_lambda_body = |lambda: &LambdaSyntax<'_>, types: &[Type]| {
        if lambda.parameters.len() != types.len() {
            return Err(invalid_arguments());
        }
        let parameters = lambda.parameters.iter().cloned().zip(types.iter().cloned()).collect();
        let map_key_parameter = has_non_string_keys.then(|| types.len().saturating_sub(2));
        let mut body = compile_expr(
            lambda.body,
            &mut LambdaResolver {
                outer: &mut *resolver,
                collection: &collection.expr,
                parameters,
                map_key_parameter,
                captures: &mut captures,
            },
        )?;
        // The optimizer counts the parameters of such a body back from its last capture.
        if name != "TRANSFORM" && reads_encoded_field(&body.expr) {
            let width = columns_of(&body.expr).into_iter().max().map_or(0, |last| last + 1);
            captures.truncate(width.saturating_sub(types.len()));
        }
        if resolver.rules().has_ksql_corrections() {
            fail_on_null_arithmetic(&mut body.expr);
        }
        Ok(body)
    };
    let (op, result) = match (name, &lambdas[..], state, &collection.data_type) {
        ("TRANSFORM", [mapper], None, Type::Array(_)) => {
            let mapper = compile_lambda_body(mapper, &element_types)?;
            (LambdaOp::Transform(mapper.expr), Type::Array(mapper.data_type.into()))
        }
        ("TRANSFORM", [map_key_parameter, mapper], None, Type::Map(..)) => {
            let (key_location, map_key_parameter) =
                (location_of(map_key_parameter.body), compile_lambda_body(map_key_parameter, &element_types)?);
            let mapper = compile_lambda_body(mapper, &element_types)?;
            let key_type = if map_key_parameter.data_type == Type::Null {
                Type::String
            } else {
                map_key_parameter.data_type.clone()
            };
            (
                LambdaOp::TransformMap(stored_key(map_key_parameter, key_location)?, mapper.expr),
                Type::Map(key_type.into(), mapper.data_type.into()),
            )
        }
        ("FILTER", [predicate], None, _) => {
            let (predicate_location, predicate) =
                (location_of(predicate.body), compile_lambda_body(predicate, &element_types)?);
            (
                LambdaOp::Filter(coerce(predicate, &Type::Boolean, predicate_location, context)?),
                collection.data_type.clone(),
            )
        }
        ("REDUCE", [reducer], Some(state), _) => {
            let types = |state: &Type| [vec![state.clone()], element_types.clone()].concat();
            // The state is widened to the lambda's result type: a sum that starts with an INTEGER 0
            // can be a BIGINT.
            let trial_state = compile_lambda_body(reducer, &types(&state.data_type))?;
            let state_type =
                common_type(&state.data_type, &trial_state.data_type).unwrap_or_else(|| state.data_type.clone());
            let next_state = if state_type == state.data_type {
                trial_state
            } else {
                compile_lambda_body(reducer, &types(&state_type))?
            };
            (
                LambdaOp::Reduce(
                    coerce(state, &state_type, at, context)?,
                    coerce(next_state, &state_type, location_of(reducer.body), context)?,
                ),
                state_type,
            )
        }
        _ => return Err(invalid_arguments()),
    };
    Ok(TypedExpr::new(Expr::Lambda(Box::new(Lambda { op, collection: collection.expr, captures })), result))
}

/// In ksqlDB, arithmetic on null fails the whole call that takes the lambda, which is then null.
/// Returns whether the expression has arithmetic.
fn fail_on_null_arithmetic(expr: &mut Expr) -> bool {
    let mut has_arithmetic = matches!(expr, Expr::Arithmetic(..) | Expr::Negate(..));
    expr.for_each_child_mut(&mut |child| has_arithmetic |= fail_on_null_arithmetic(child));
    *expr = match std::mem::replace(expr, Expr::Literal(Value::Null)) {
        Expr::OrNull(operand) if has_arithmetic => *operand,
        number @ (Expr::Arithmetic(..) | Expr::Negate(..)) => {
            Expr::Call(&function::ksql::CHECK_ARITHMETIC, vec![number], None)
        }
        other => other,
    };
    has_arithmetic
}

/// Resolves names inside a lambda: first its parameters, then the enclosing scope, whose values are
/// captured as columns of the lambda's row.
struct LambdaResolver<'a> {
    outer: &'a mut dyn Resolver,
    /// Its elements are the last parameter.
    collection: &'a Expr,
    parameters: Vec<(Identifier, Type)>,
    /// The index of the parameter that is a non-string map key. The map stores it as a string, so
    /// it has to be cast back.
    map_key_parameter: Option<usize>,
    captures: &'a mut Vec<Expr>,
}

impl LambdaResolver<'_> {
    fn capture(&mut self, typed: TypedExpr) -> TypedExpr {
        if typed.expr.is_constant() {
            return typed;
        }
        let index = self.captures.iter().position(|other| *other == typed.expr).unwrap_or_else(|| {
            self.captures.push(typed.expr.clone());
            self.captures.len() - 1
        });
        let copy = TypedExpr::new(Expr::Column(self.parameters.len() + index), typed.data_type);
        super::postgresql::marked_like(copy, &typed.expr, &*self.outer)
    }

    /// Whether an SQL fragment mentions a parameter.
    fn uses_parameter(&self, text: &str) -> bool {
        let mut words = text.split(|char: char| !char.is_alphanumeric() && char != '_');
        words.any(|word| self.parameters.iter().any(|(name, _)| name.text.eq_ignore_ascii_case(word)))
    }
}

impl Resolver for LambdaResolver<'_> {
    fn hint(&self, expr: &Expr) -> Hint {
        let mut row = Lineage::default();
        if self.rules().has_coercible_columns {
            row.0.resize(self.parameters.len() - 1, Hint::Plain);
            row.0.push(self.outer.hint(self.collection).element());
            row.0.extend(self.captures.iter().map(|capture| self.outer.hint(capture)));
        }
        row.expr(expr)
    }

    fn rules(&self) -> DialectRules {
        self.outer.rules()
    }

    fn context(&self) -> CompileContext {
        self.outer.context()
    }

    fn compile_whole(&mut self, expr: &ast::Expr) -> Result<Option<TypedExpr>, Error> {
        if self.uses_parameter(&expr.to_string()) {
            return Ok(None);
        }
        Ok(self.outer.compile_whole(expr)?.map(|typed| self.capture(typed)))
    }

    fn resolve_name(&mut self, expr: &ast::Expr) -> Result<TypedExpr, Error> {
        let parts: &[ast::Ident] = match expr {
            ast::Expr::Identifier(ident) => std::slice::from_ref(ident),
            ast::Expr::CompoundIdentifier(parts) => parts,
            _ => &[],
        };
        let mut parts = parts.iter().map(to_identifier);
        let first = parts.next();
        let index =
            self.parameters.iter().position(|(name, _)| first.as_ref().is_some_and(|first| first.matches(&name.text)));
        match index {
            Some(position) => {
                let operand = self.parameters[position].1.clone();
                let parameter = match self.map_key_parameter {
                    Some(key) if key == position => cast_to(
                        TypedExpr::new(Expr::Column(position), Type::String),
                        &operand,
                        false,
                        location_of(expr),
                    )?,
                    _ => TypedExpr::new(Expr::Column(position), operand),
                };
                parts.try_fold(parameter, |operand, name| {
                    super::nested::field(operand, &name, self.rules(), &self.context())
                })
            }
            None => self.outer.resolve_name(expr).map(|operand| self.capture(operand)),
        }
    }

    fn compile_call(&mut self, call: &ast::Function, name: &str, at: Location) -> Result<Option<TypedExpr>, Error> {
        if !self.uses_parameter(&call.to_string()) {
            return Ok(self.outer.compile_call(call, name, at)?.map(|typed| self.capture(typed)));
        }
        if is_aggregate(name) || matches!(name, "EXPLODE" | "UNNEST" | "CUBE_EXPLODE") {
            return Err(Error::at(at, format!("{name} cannot use a lambda parameter")));
        }
        Ok(None)
    }
}

/// Evaluates some values once, and then `body` with them as its columns.
pub(super) fn with_values(first: Expr, others: Vec<Expr>, body: Expr) -> Expr {
    let lambda = Lambda { op: LambdaOp::Transform(body), collection: Expr::Array(vec![first]), captures: others };
    Expr::Element(Expr::Lambda(lambda.into()).into(), Expr::Literal(Value::Int(1)).into())
}

/// Applies a conversion that gives null if it fails. An error of the operand remains an error.
pub(super) fn try_convert(operand: Expr, convert: impl FnOnce(Expr) -> Expr) -> Expr {
    if matches!(operand, Expr::Column(_) | Expr::Literal(_)) {
        return Expr::OrNull(convert(operand).into());
    }
    with_values(operand, Vec::new(), Expr::OrNull(convert(Expr::Column(0)).into()))
}
