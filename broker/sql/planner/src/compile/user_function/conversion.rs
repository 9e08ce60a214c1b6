//! Converts the arguments and the result of a function to their declared types.

use crate::compile::coerce::{coerce_narrowing, precision_and_scale};
use crate::compile::context::CompileContext;
use crate::compile::logical::Hint;
use crate::compile::scope::TypedExpr;
use crate::compile::session::DialectRules;
use crate::compile::typer::ConstantResolver;
use crate::compile::typer::{Resolver, compile_expr};
use crate::compile::{parameters, postgresql, time};
use crate::sql::Error;
use leat_values::SqlState;
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};
use sqlparser::ast;
use sqlparser::tokenizer::{Location, Span};

/// A conversion by the rules of a function.
pub(super) struct Conversion<'a> {
    pub(super) to: &'a ast::DataType,
    pub(super) rules: DialectRules,
    /// Has compiled the value.
    pub(super) origin: &'a dyn Resolver,
    pub(super) at: Location,
}

/// Resolves the operand of a cast.
struct OperandResolver<'a>(&'a Conversion<'a>, &'a TypedExpr);

impl Resolver for OperandResolver<'_> {
    fn rules(&self) -> DialectRules {
        self.0.rules
    }

    fn context(&self) -> CompileContext {
        self.0.origin.context()
    }

    fn hint(&self, expr: &Expr) -> Hint {
        self.0.origin.hint(expr)
    }

    fn resolve_name(&mut self, _: &ast::Expr) -> Result<TypedExpr, Error> {
        Ok(self.1.clone())
    }
}

fn is_number(data_type: &Type) -> bool {
    *data_type == Type::Double || precision_and_scale(data_type).is_some()
}

impl Conversion<'_> {
    /// The null of the declared type.
    pub(super) fn null(&self) -> Result<TypedExpr, Error> {
        self.cast(&TypedExpr::new(Expr::Literal(Value::Null), Type::Null))
    }

    /// An argument must convert implicitly, so that a call with the wrong column is an error.
    pub(super) fn argument(&self, value: TypedExpr) -> Result<TypedExpr, Error> {
        let context = &self.origin.context();
        let declared = self.null()?;
        parameters::infer(
            &value.expr,
            || Some(postgresql::pg_type(&declared, &ConstantResolver(self.rules, context))),
            context,
        );
        if value.data_type == Type::String && matches!(value.expr, Expr::Literal(_)) {
            let parsed = self.cast(&value)?;
            parsed.expr.eval(&[]).map_err(|error| Error::evaluating(self.at, error))?;
            return Ok(parsed);
        }
        let to = declared.data_type;
        // PostgreSQL's NUMERIC takes its precision from the value, so that of its null is no limit.
        if self.rules.has_postgres_types && matches!(to, Type::Decimal(..)) && is_number(&value.data_type) {
            return self.cast(&value);
        }
        if self.rules.has_postgres_types {
            // Likewise a time keeps its microseconds.
            context.muted(|| coerce_narrowing(value.clone(), &to, self.at, context))?;
            return self.cast(&value);
        }
        let coerced = coerce_narrowing(value.clone(), &to, self.at, context)?;
        // A cast can match the fields of structs by position.
        let is_nested = matches!(to, Type::Array(_) | Type::Map(..) | Type::Struct(_));
        self.cast(&if is_nested { TypedExpr::new(coerced, to) } else { value })
    }

    /// A result also converts to a string, and among numbers, times or structs.
    pub(super) fn result(&self, value: TypedExpr) -> Result<TypedExpr, Error> {
        let to = self.null()?.data_type;
        let are_both = |is_kind: fn(&Type) -> bool| is_kind(&value.data_type) && is_kind(&to);
        let is_assignable = to == Type::String
            || are_both(is_number)
            || are_both(time::is_temporal)
            || are_both(|it| matches!(it, Type::Array(_) | Type::Map(..) | Type::Struct(_)));
        match self.argument(value.clone()) {
            Err(error) if is_assignable && error.state == Some(SqlState::DATATYPE_MISMATCH) => self.cast(&value),
            converted => converted,
        }
    }

    /// The column that stands for a converted argument in the body, and what later replaces it.
    pub(super) fn split(&self, mut argument: TypedExpr, column: usize) -> (TypedExpr, Expr) {
        if let Some(original) = postgresql::wrapped_mut(&mut argument.expr).filter(|_| self.rules.has_postgres_types) {
            let original = std::mem::replace(original, Expr::Column(column));
            return (argument, original);
        }
        let column = TypedExpr::new(Expr::Column(column), argument.data_type.clone());
        let column = postgresql::marked_like(column, &argument.expr, &OperandResolver(self, &argument));
        (column, argument.expr)
    }

    /// PostgreSQL ignores the sizes in a signature, so a call neither truncates nor rounds.
    fn target(&self) -> ast::DataType {
        let text = self.to.to_string().replace(' ', "").to_uppercase();
        let name = text.strip_suffix(')').and_then(|it| it.split_once('(')).map_or(text.as_str(), |it| it.0);
        let named = |name: &str| ast::DataType::Custom(ast::Ident::new(name).into(), Vec::new());
        match name {
            "NUMERIC" | "DECIMAL" | "DEC" if self.rules.has_postgres_types => named("NUMERIC"),
            "VARCHAR" | "CHARACTERVARYING" if self.rules.has_postgres_types => named("VARCHAR"),
            "CHAR" | "CHARACTER" | "BPCHAR" if self.rules.has_postgres_types => named("BPCHAR"),
            _ => self.to.clone(),
        }
    }

    fn cast(&self, value: &TypedExpr) -> Result<TypedExpr, Error> {
        let context = &self.origin.context();
        let operand = ast::Expr::Identifier(ast::Ident::with_span(Span::new(self.at, self.at), "value"));
        let cast =
            ast::Expr::Cast { kind: ast::CastKind::Cast, expr: operand.into(), data_type: self.target(), format: None };
        let TypedExpr { expr, data_type } = context.muted(|| compile_expr(&cast, &mut OperandResolver(self, value)))?;
        // Only a cast tells `real` from `double precision`, and `timestamp` from `timestamptz`.
        let pg_type = |expr: &Expr| postgresql::pg_type(&TypedExpr::new(expr.clone(), data_type.clone()), self.origin);
        if (self.rules.has_postgres_types || self.origin.rules().has_postgres_types)
            && matches!(&expr, Expr::Cast { operand, .. } if pg_type(operand) != pg_type(&expr))
        {
            return Ok(TypedExpr::new(expr, data_type));
        }
        // The optimizer recognizes only bare columns and literals.
        let expr = match expr {
            Expr::Cast { operand, from, to, .. } if from == to || (from == Type::Integer && to == Type::BigInt) => {
                *operand
            }
            cast @ Expr::Cast { .. } if matches!(value.expr, Expr::Literal(_)) => {
                let constant = cast.eval(&[]).map(std::borrow::Cow::into_owned);
                constant.map_or(cast, Expr::Literal)
            }
            other => other,
        };
        Ok(TypedExpr::new(expr, data_type))
    }
}
