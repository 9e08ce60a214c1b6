//! Written casts, which depend on the [traced](super::traced) type of their operand.

use leat_values::SqlState;
use leat_values::expr::{Expr, Lambda, LambdaOp};
use leat_values::postgres::PgType;
use leat_values::value::Type;
use sqlparser::ast;

use super::cast::{cast, parse_target};
use super::parameter::type_of_kind;
use super::traced::{
    ensure_type, internal, logical_type, marked_as, marked_like, parsed, pg_type, unmarked, with_type,
};
use super::{displayed, json};
use crate::compile::call::value;
use crate::compile::coerce::cast_with;
use crate::compile::lambda::with_values;
use crate::compile::logical::conform;
use crate::compile::scope::TypedExpr;
use crate::compile::time::{self, is_temporal};
use crate::compile::typer::ConstantResolver;
use crate::compile::typer::{Resolver, location_of};
use crate::sql::{Error, parse_type_name};

/// A cast to one of PostgreSQL's types of data.
pub(in crate::compile) struct Cast<'a> {
    source: &'a ast::Expr,
    /// The type as written, in lower case.
    name: String,
    pub(super) to: PgType,
}

/// Whether a plan has the type and its arrays.
fn is_basic(pg_type: PgType) -> bool {
    use PgType as T;
    matches!(pg_type, T::BOOL | T::BYTEA | T::INT4 | T::INT8 | T::NUMERIC | T::FLOAT8 | T::TEXT)
}

/// Converts a value whose text depends on more than the type of its plan. Others stay as they are.
pub(in crate::compile) fn to_text(
    source: &ast::Expr,
    value: TypedExpr,
    resolver: &dyn Resolver,
) -> Result<TypedExpr, Error> {
    let rules = resolver.rules();
    if !rules.has_postgres_types {
        return Ok(value);
    }
    let (from, is_array) = (logical_type(&value, resolver), matches!(value.data_type, Type::Array(_)));
    Ok(match PgType::of(&from) {
        own if matches!(own, PgType::TIMESTAMP | PgType::TIMESTAMPTZ | PgType::JSONB)
            || (is_array && own.element().is_some_and(|it| !is_basic(it))) =>
        {
            TypedExpr::new(with_type("TO_TEXT", value.expr, from, rules), Type::String)
        }
        _ if is_temporal(&value.data_type) => {
            let text =
                time::cast(source, value, &ast::DataType::Text, &Type::String, false, rules, &resolver.context())?;
            cast_with(rules.casts, text, &Type::String, false, location_of(source))?
        }
        _ => value,
    })
}

impl<'a> Cast<'a> {
    /// `None` for the types of Leat and of the catalog.
    pub(in crate::compile) fn new(source: &'a ast::Expr, name: &str) -> Option<Cast<'a>> {
        use PgType as T;
        let name = name.to_lowercase().replace(" . ", ".").replace("pg_catalog.", "").replace("[ ]", "[]");
        let name = name.trim().replace(" [", "[");
        let bare = name.split(['(', ')']).step_by(2).flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ");
        let to = T::from_name(&bare.replace(" [", "["))?;
        let scalar = to.element().filter(|_| name.ends_with("[]")).unwrap_or(to);
        let is_data = is_basic(scalar)
            || matches!(scalar.category(), 'D' | 'T')
            || matches!(scalar, T::INT2 | T::FLOAT4 | T::VARCHAR | T::BPCHAR | T::UUID | T::JSON | T::JSONB);
        (is_data && to != T::BPCHAR_ARRAY).then_some(Cast { source, name, to })
    }

    /// `TRY_CAST`. An error of the operand is not one of the cast.
    pub(in crate::compile) fn try_apply(
        &self,
        operand: TypedExpr,
        resolver: &dyn Resolver,
    ) -> Result<TypedExpr, Error> {
        let context = &resolver.context();
        let (rules, at) = (resolver.rules(), location_of(self.source));
        if matches!(self.to.category(), 'N' | 'S')
            && !json::is_document(&operand, resolver)
            && let Some(to) = parse_target(&self.name, rules, at, context)?
        {
            let operand = if to.data_type == Type::String { to_text(self.source, operand, resolver)? } else { operand };
            return cast(operand, &to, true, rules, at, context);
        }
        let copy = marked_like(TypedExpr::new(Expr::Column(0), operand.data_type), &operand.expr, resolver);
        let TypedExpr { expr, data_type } = self.apply(copy, &ConstantResolver(rules, context))?;
        let result = TypedExpr::new(with_values(operand.expr, Vec::new(), Expr::OrNull(expr.into())), data_type);
        Ok(ensure_type(result, self.to, resolver))
    }

    pub(in crate::compile) fn apply(&self, operand: TypedExpr, resolver: &dyn Resolver) -> Result<TypedExpr, Error> {
        let context = &resolver.context();
        let (rules, at, from) = (resolver.rules(), location_of(self.source), pg_type(&operand, resolver));
        let is_document = matches!(from, PgType::JSON | PgType::JSONB);
        match self.to {
            to if to.element().is_some() && crate::compile::system::Marker::of(&operand.expr).is_some() => {
                let to = to.logical_type().data_type();
                crate::compile::system::cast_from(
                    operand,
                    &to,
                    rules,
                    at,
                    &|plain| self.apply(plain, resolver),
                    context,
                )
            }
            to if let Some(element) = to.element() => self.to_array(operand, element, resolver),
            PgType::JSON | PgType::JSONB if is_document => Ok(json::to_document(operand, self.to, resolver)),
            PgType::UUID if from == self.to => Ok(operand),
            PgType::JSON | PgType::JSONB | PgType::UUID => match operand.data_type {
                Type::String | Type::Null => parsed(unmarked(operand.expr), self.to, rules, at, context),
                _ => Err(self.impossible(from)),
            },
            to if matches!(to.category(), 'D' | 'T') => self.to_time(operand, resolver),
            to if is_document && matches!(to.category(), 'N' | 'B') => {
                let (kind, through) = if to == PgType::BOOL { ("boolean", "boolean") } else { ("number", "numeric") };
                let scalar =
                    internal("JSON_SCALAR", [json::to_document(operand, from, resolver).expr, value(kind).expr]);
                let through = parse_target(through, rules, at, context)?.ok_or_else(|| self.impossible(from))?;
                self.to_basic(
                    cast(TypedExpr::new(scalar, Type::String), &through, false, rules, at, context)?,
                    resolver,
                )
            }
            to if to.category() == 'S' => self.to_basic(to_text(self.source, operand, resolver)?, resolver),
            _ => self.to_basic(operand, resolver),
        }
    }

    fn impossible(&self, from: PgType) -> Error {
        let message = format!("a {} can't be cast to {}", from.sql_name(), self.to.sql_name());
        Error::of(SqlState::CANNOT_COERCE, location_of(self.source), message)
    }

    fn to_basic(&self, operand: TypedExpr, resolver: &dyn Resolver) -> Result<TypedExpr, Error> {
        let context = &resolver.context();
        let (rules, at) = (resolver.rules(), location_of(self.source));
        let target = parse_target(&self.name, rules, at, context)?
            .ok_or_else(|| self.impossible(pg_type(&operand, resolver)))?;
        let operand = if operand.data_type == Type::Double { super::narrowed(operand, resolver) } else { operand };
        let result = cast(operand, &target, false, rules, at, context)?;
        Ok(match (self.to, type_of_kind(target.kind, &target.data_type)) {
            (PgType::VARCHAR, _) => TypedExpr::new(conform(result.expr, self.to.exactly(target.length)), Type::String),
            (PgType::BPCHAR, _) | (_, None) => result,
            (_, Some(to)) => ensure_type(result, to, resolver),
        })
    }

    fn to_time(&self, operand: TypedExpr, resolver: &dyn Resolver) -> Result<TypedExpr, Error> {
        let context = &resolver.context();
        let (rules, at) = (resolver.rules(), location_of(self.source));
        let operand = match self.to {
            PgType::INTERVAL => operand,
            to if operand.data_type == Type::String => parsed(unmarked(operand.expr), to, rules, at, context)?,
            PgType::TIMESTAMPTZ => time::to_instant(operand, resolver),
            _ => time::wall_clock(operand, resolver),
        };
        let operand = TypedExpr::new(unmarked(operand.expr), operand.data_type);
        let text = self.name.replace("without time zone", "");
        let declared = rules.resolve_type(&parse_type_name(&text, at)?, context);
        let name = ast::DataType::Custom(ast::ObjectName::from(ast::Ident::new(text)), Vec::new());
        let to = time::cast_target(&operand, &name, declared, rules, context);
        let result = cast_with(
            rules.casts,
            time::cast(self.source, operand, &name, &to, false, rules, context)?,
            &to,
            false,
            at,
        )?;
        Ok(ensure_type(result, self.to, resolver))
    }

    fn to_array(&self, operand: TypedExpr, element: PgType, resolver: &dyn Resolver) -> Result<TypedExpr, Error> {
        let context = &resolver.context();
        let (rules, at, from) = (resolver.rules(), location_of(self.source), pg_type(&operand, resolver));
        let needs_text = element == PgType::TEXT && from.element().is_some_and(|it| !is_basic(it));
        let (array, item) = match operand.data_type.clone() {
            _ if is_basic(element) && !needs_text => return self.to_basic(operand, resolver),
            Type::String | Type::Null => {
                (parsed(operand.expr, PgType::TEXT_ARRAY, rules, at, context)?.expr, Type::String)
            }
            Type::Array(item) => (operand.expr, *item),
            _ => return Err(self.impossible(from)),
        };
        let scalar = Cast { source: self.source, name: self.name.trim_end_matches("[]").to_owned(), to: element };
        let converted = scalar.apply(element_of(&array, item, 0, resolver), &ConstantResolver(rules, context))?;
        let op = LambdaOp::Transform(displayed(converted.expr));
        let lambda = Expr::Lambda(Box::new(Lambda { op, collection: array, captures: Vec::new() }));
        Ok(marked_as(TypedExpr::new(lambda, Type::Array(converted.data_type.into())), self.to))
    }
}

/// The column of a lambda that has the elements of an array.
pub(in crate::compile) fn element_of(array: &Expr, item: Type, column: usize, resolver: &dyn Resolver) -> TypedExpr {
    let any = Expr::Element(array.clone().into(), super::operand::integer(1).expr.into());
    marked_like(TypedExpr::new(Expr::Column(column), item), &any, resolver)
}
