//! Inlines calls. A body is compiled over a row of its parameters, so it sees no name of its caller,
//! and the compiled arguments then replace the columns of that row.

use super::UserFunction;
use super::conversion::Conversion;
use super::expansion::{self, OPERAND_BYTES};
use crate::compile::aggregate::is_aggregate;
use crate::compile::context::CompileContext;
use crate::compile::scope::TypedExpr;
use crate::compile::session::DialectRules;
use crate::compile::typer::ConstantResolver;
use crate::compile::typer::{Resolver, compile_expr, location_of};
use crate::compile::{call, nested, postgresql};
use crate::optimize::expressions::substitute;
use crate::sql::{Error, Identifier, Schema, parameter_index, to_identifier};
use leat_values::SqlState;
use leat_values::expr::{Expr, LambdaOp};
use leat_values::value::{Type, Value};
use sqlparser::ast::{self, FunctionArguments};
use sqlparser::tokenizer::Location;

/// The depth of an inlined call, which bounds the evaluator's stack.
const DEPTH_MAX: usize = 500;

/// Compiles a call of a user-defined function; `None` for any other expression.
pub(in crate::compile) fn compile_call(
    expr: &ast::Expr,
    caller: &mut dyn Resolver,
) -> Result<Option<TypedExpr>, Error> {
    let context = &caller.context();
    let ast::Expr::Function(written @ ast::Function { args: FunctionArguments::List(list), .. }) = expr else {
        return Ok(None);
    };
    let parts: Vec<_> = written.name.0.iter().filter_map(ast::ObjectNamePart::as_ident).collect();
    let function = match parts[..] {
        [name] => expansion::find(&name.value, context),
        [schema, name] if Schema::of(&to_identifier(schema)) == Some(Schema::Public) => {
            expansion::find(&name.value, context)
        }
        _ => None,
    };
    let (Some(function), at) = (function, location_of(expr)) else { return Ok(None) };
    let (name, count) = (function.name(), function.syntax.parameters.len());
    if written.over.is_some()
        || written.filter.is_some()
        || written.null_treatment.is_some()
        || !written.within_group.is_empty()
        || list.duplicate_treatment.is_some()
    {
        return Err(Error::of(
            SqlState::WRONG_OBJECT_TYPE,
            at,
            format!("{name} is not an aggregate or a window function"),
        ));
    }
    let arguments = call::arguments(written, at, context)?;
    if arguments.len() != count || list.args.len() != count {
        let error = Error::of(SqlState::UNDEFINED_FUNCTION, at, format!("wrong number of arguments for {name}"));
        return Err(error.expected(function.signature()));
    }
    let mut values = Vec::new();
    for argument in arguments {
        values.push(compile_expr(argument, caller)?);
    }
    inline(&function, values, caller, at).map(Some)
}

fn inline(
    function: &UserFunction,
    values: Vec<TypedExpr>,
    caller: &dyn Resolver,
    at: Location,
) -> Result<TypedExpr, Error> {
    let context = &caller.context();
    let (name, rules) = (function.name(), DialectRules { now: caller.rules().now, ..function.rules() });
    let (mut arguments, mut parameters) = (Vec::new(), Vec::new());
    for ((parameter, to), value) in function.syntax.parameters.iter().zip(values) {
        let conversion = Conversion { to, rules, origin: caller, at };
        let argument = conversion.argument(value).map_err(|error| Error {
            message: format!("invalid argument '{}' of {name}: {}", parameter.text, error.message),
            ..error
        })?;
        let (column, argument) = conversion.split(argument, arguments.len());
        parameters.push((parameter, column));
        arguments.push(argument);
    }
    // The body's notices were for its author, and its locations are in another statement.
    let mut result =
        context.muted(|| body(function, ParameterResolver { rules, parameters, context })).map_err(|error| {
            let message = match error.state {
                Some(SqlState::STATEMENT_TOO_COMPLEX | SqlState::INVALID_RECURSION) => error.message.clone(),
                _ => format!("in the function '{name}': {}", error.message),
            };
            Error { line: at.line, column: at.column, message, ..error }
        })?;
    let size = Size::of(&result.expr, &Vec::from_iter(arguments.iter().map(|argument| Size::of(argument, &[]))));
    if size.depth > DEPTH_MAX {
        return Err(expansion::too_complex(
            at,
            format!("this call expands to more than {DEPTH_MAX} levels of operators"),
        ));
    }
    expansion::reserve(size.operands, at, context)?;
    substitute(&mut result.expr, &arguments);
    if caller.rules().errors_are_null && size.depth > 1 {
        result.expr = Expr::OrNull(result.expr.into());
    }
    Ok(result)
}

/// Checks the types and the body of a function.
pub(super) fn check(function: &UserFunction, context: &CompileContext) -> Result<(), Error> {
    // Each caller decides whether it can read the clock.
    let (rules, mut parameters) =
        (DialectRules { now: Some(crate::compile::StatementTime::from_millis(0)), ..function.rules() }, Vec::new());
    for (column, (name, to)) in function.syntax.parameters.iter().enumerate() {
        let conversion = Conversion { to, rules, origin: &ConstantResolver(rules, context), at: name.at };
        parameters.push((name, conversion.split(conversion.null()?, column).0));
    }
    body(function, ParameterResolver { rules, parameters, context }).map(drop)
}

fn body(function: &UserFunction, mut resolver: ParameterResolver<'_>) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    let (syntax, at) = (&function.syntax, location_of(&function.syntax.body));
    let mut value = expansion::descend(function, at, || compile_expr(&syntax.body, &mut resolver), context)?;
    let conversion = Conversion { to: &syntax.result, rules: resolver.rules, origin: &resolver, at };
    value = conversion.result(value).map_err(|error| Error {
        message: format!("invalid result of {}: {}", function.name(), error.message),
        ..error
    })?;
    if !syntax.is_strict || syntax.parameters.is_empty() {
        return Ok(value);
    }
    let is_null = (0..syntax.parameters.len()).map(|column| Expr::IsNull(Expr::Column(column).into()));
    let null = Expr::Literal(Value::Null);
    if resolver.rules.has_postgres_types {
        let nulls = syntax.parameters.iter().map(|_| TypedExpr::new(null.clone(), Type::Null));
        return postgresql::case(is_null.collect(), nulls.chain([value]).collect(), resolver.rules, at, context);
    }
    Ok(TypedExpr::new(Expr::Case(is_null.map(|it| (it, null.clone())).collect(), value.expr.into()), value.data_type))
}

struct ParameterResolver<'a> {
    context: &'a CompileContext,
    rules: DialectRules,
    parameters: Vec<(&'a Identifier, TypedExpr)>,
}

impl Resolver for ParameterResolver<'_> {
    fn rules(&self) -> DialectRules {
        self.rules
    }

    fn context(&self) -> CompileContext {
        self.context.clone()
    }

    fn resolve_name(&mut self, expr: &ast::Expr) -> Result<TypedExpr, Error> {
        let (first, fields) = match expr {
            ast::Expr::Identifier(name) => (name, &[][..]),
            ast::Expr::CompoundIdentifier(parts) if !parts.is_empty() => (&parts[0], &parts[1..]),
            _ => return ConstantResolver(self.rules, self.context).resolve_name(expr),
        };
        let named = self.parameters.iter().find(|(name, _)| name.text.eq_ignore_ascii_case(&first.value));
        let Some((_, value)) = named.or_else(|| self.parameters.get(parameter_index(&first.value)?)) else {
            let error = Error::of(
                SqlState::UNDEFINED_COLUMN,
                location_of(expr),
                format!("there is no parameter '{}'", first.value),
            );
            return Err(error.suggest(&first.value, self.parameters.iter().map(|(name, _)| name.text.as_str())));
        };
        fields.iter().try_fold(value.clone(), |value, name| {
            nested::field(value, &to_identifier(name), self.rules, &self.context())
        })
    }

    fn compile_call(&mut self, _: &ast::Function, name: &str, at: Location) -> Result<Option<TypedExpr>, Error> {
        if is_aggregate(name) || matches!(name, "EXPLODE" | "UNNEST" | "CUBE_EXPLODE") {
            return Err(not_scalar(name, at));
        }
        Ok(None)
    }

    fn compile_over(
        &mut self,
        _: &ast::Function,
        _: &ast::WindowType,
        name: &str,
        at: Location,
    ) -> Result<TypedExpr, Error> {
        Err(not_scalar(name, at))
    }
}

fn not_scalar(name: &str, at: Location) -> Error {
    Error::unsupported(at, format!("a function cannot contain {name}, or any aggregate, window or table function"))
        .expected("its result as an argument")
}

#[derive(Clone, Copy)]
struct Size {
    operands: usize,
    depth: usize,
}

impl Size {
    /// The size of an expression once its columns are replaced by expressions of these sizes.
    fn of(expr: &Expr, columns: &[Size]) -> Size {
        let mut size = Size { operands: 1, depth: 1 };
        match expr {
            Expr::Column(column) => size = columns.get(*column).copied().unwrap_or(size),
            Expr::Literal(value) => {
                size.operands += value.memory_bytes().saturating_sub(size_of::<Value>()) / OPERAND_BYTES
            }
            Expr::Lambda(lambda) => match &lambda.op {
                LambdaOp::Transform(body) | LambdaOp::Filter(body) | LambdaOp::Reduce(_, body) => {
                    size.include(body, &[])
                }
                LambdaOp::TransformMap(key, value) => [key, value].into_iter().for_each(|body| size.include(body, &[])),
            },
            _ => {}
        }
        expr.for_each_child(&mut |child| size.include(child, columns));
        size
    }

    fn include(&mut self, operand: &Expr, columns: &[Size]) {
        let operand = Size::of(operand, columns);
        self.operands += operand.operands;
        self.depth = self.depth.max(operand.depth + 1);
    }
}
