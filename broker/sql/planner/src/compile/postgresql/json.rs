//! The functions and operators of `json` and `jsonb`. Structs and maps are `jsonb` too.

use leat_plan::Field;
use leat_values::SqlState;
use leat_values::expr::function::postgresql::NUMERIC;
use leat_values::expr::{Comparison, Expr, Lambda, LambdaOp};
use leat_values::logical::LogicalType;
use leat_values::postgres::PgType;
use leat_values::value::{Type, Value};
use sqlparser::ast::BinaryOperator;
use sqlparser::tokenizer::Location;

use super::operand::{Operand, Scale};
use super::traced::{internal, is_unknown, logical_type, marked_as, parsed, pg_type, unmarked, with_type};
use crate::compile::call::value;
use crate::compile::coerce::coerce;
use crate::compile::context::CompileContext;
use crate::compile::lambda::with_values;
use crate::compile::parameters::infer;
use crate::compile::scope::TypedExpr;
use crate::compile::typer::Resolver;
use crate::sql::Error;

/// The functions with `JSON_` and with `JSONB_` before these names.
const SUFFIXES: [&str; 6] =
    ["BUILD_OBJECT", "BUILD_ARRAY", "TYPEOF", "ARRAY_LENGTH", "EXTRACT_PATH", "EXTRACT_PATH_TEXT"];

const OTHER_FUNCTIONS: [&str; 6] = ["TO_JSON", "TO_JSONB", "ROW_TO_JSON", "ARRAY_TO_JSON", "JSONB_EXISTS", "PG_TYPEOF"];

fn suffix(name: &str) -> Option<&str> {
    name.strip_prefix("JSON_").or_else(|| name.strip_prefix("JSONB_"))
}

/// The type that a function takes or returns.
pub(in crate::compile) fn type_in_name(name: &str) -> PgType {
    if name.contains("JSONB") { PgType::JSONB } else { PgType::JSON }
}

pub(in crate::compile) fn is_function(name: &str) -> bool {
    OTHER_FUNCTIONS.contains(&name) || suffix(name).is_some_and(|it| SUFFIXES.contains(&it))
}

/// Whether an operator is defined only for documents.
pub(super) fn is_operator(op: &BinaryOperator) -> bool {
    use BinaryOperator::{Custom, HashArrow, HashLongArrow, LongArrow, Question};
    matches!(op, LongArrow | HashArrow | HashLongArrow | Question) || matches!(op, Custom(symbol) if symbol == "->")
}

pub(in crate::compile) fn is_document(value: &TypedExpr, resolver: &dyn Resolver) -> bool {
    resolver.rules().has_postgres_types && matches!(pg_type(value, resolver), PgType::JSON | PgType::JSONB)
}

/// `to_json`, without its type.
fn text_of(value: TypedExpr, resolver: &dyn Resolver) -> Expr {
    match (logical_type(&value, resolver), Operand::from(value)) {
        (LogicalType::Postgres(PgType::JSONB, _), it) => unmarked(it.expr),
        (_, it) if it.scale == Scale::Varying => with_type("TO_JSON", it.expr, NUMERIC.into(), resolver.rules()),
        (from, it) => with_type("TO_JSON", it.expr, from, resolver.rules()),
    }
}

fn document(text: Expr, to: PgType) -> TypedExpr {
    marked_as(TypedExpr::new(if to == PgType::JSONB { internal("JSONB", [text]) } else { text }, Type::String), to)
}

/// `to_json` or `to_jsonb`.
pub(super) fn to_document(value: TypedExpr, to: PgType, resolver: &dyn Resolver) -> TypedExpr {
    if logical_type(&value, resolver) == to.exactly(None) { value } else { document(text_of(value, resolver), to) }
}

/// What the text of a document is compared by. Other values stay as they are.
pub(in crate::compile) fn sort_key(value: TypedExpr, resolver: &dyn Resolver) -> TypedExpr {
    if resolver.rules().has_postgres_types && matches!(value.data_type, Type::Array(_) | Type::Struct(_)) {
        note_text_equality(&logical_type(&value, resolver), &resolver.context());
    }
    if value.data_type != Type::String || !is_document(&value, resolver) {
        return value;
    }
    TypedExpr::new(internal("JSONB_SORT_KEY", [text_of(value, resolver)]), Type::Bytes)
}

/// A key of `GROUP BY`. A topic's document loses its own key order and spacing.
pub(in crate::compile) fn group_key(key: &Field, resolver: &dyn Resolver) -> Field {
    let mut value = TypedExpr::new(key.expr.clone(), key.data_type.clone());
    if resolver.rules().has_postgres_types && logical_type(&value, resolver) == LogicalType::Json {
        value = to_document(value, PgType::JSONB, resolver);
    }
    Field { name: key.name.clone(), data_type: value.data_type, expr: value.expr }
}

/// Gives a notice if values that are told apart without [`sort_key`] contain documents.
pub(in crate::compile) fn note_text_equality(logical_type: &LogicalType, context: &CompileContext) {
    if logical_type.contains(&|it| matches!(it, LogicalType::Json | LogicalType::Postgres(PgType::JSONB, _))) {
        super::note(
            "GROUP BY, DISTINCT, set operations, arrays and structs compare JSONB as text, so 1 is not 1.0, \
             and a topic's key order and spacing can count unless the column is cast with ::jsonb",
            context,
        );
    }
}

/// Compiles `NULLIF`, `GREATEST` or `LEAST` of two `jsonb` values, which do not compare like their texts.
pub(in crate::compile) fn choice(
    name: &str,
    arguments: &[TypedExpr],
    resolver: &dyn Resolver,
    at: Location,
) -> Result<Option<TypedExpr>, Error> {
    let field = |index: usize| Expr::Field(Expr::Column(0).into(), index);
    let either = || Expr::Coalesce(vec![field(0), field(1)]);
    let (comparison, then, otherwise) = match name {
        "NULLIF" => (Comparison::Eq, Expr::Literal(Value::Null), field(0)),
        "GREATEST" => (Comparison::Lt, field(1), either()),
        "LEAST" => (Comparison::Gt, field(1), either()),
        _ => return Ok(None),
    };
    if !arguments.iter().any(|it| it.data_type == Type::String && is_document(it, resolver)) {
        return Ok(None);
    }
    let [first, second] = arguments else {
        return Err(
            Error::unsupported(at, format!("{name} takes two values of JSON")).expected("nested calls for more")
        );
    };
    let text = |it: &TypedExpr| operand(it, PgType::JSONB, resolver, at).map(|it| it.0);
    let key = |index: usize| Box::new(internal("JSONB_SORT_KEY", [field(index)]));
    let chosen = Expr::Case(vec![(Expr::Compare(comparison, key(0), key(1)), then)], otherwise.into());
    Ok(Some(document(with_values(Expr::Struct(vec![text(first)?, text(second)?]), Vec::new(), chosen), PgType::JSONB)))
}

/// An operand that has to be a document, with its type.
fn operand(value: &TypedExpr, default: PgType, resolver: &dyn Resolver, at: Location) -> Result<(Expr, PgType), Error> {
    let context = &resolver.context();
    infer(&value.expr, || Some(default), context);
    match pg_type(value, resolver) {
        own @ (PgType::JSON | PgType::JSONB) => Ok((text_of(value.clone(), resolver), own)),
        _ if is_unknown(value) || value.data_type == Type::Null => {
            Ok((parsed(value.expr.clone(), default, resolver.rules(), at, context)?.expr, default))
        }
        other => Err(Error::of(SqlState::UNDEFINED_FUNCTION, at, format!("this is a {}, not JSON", other.sql_name()))
            .expected("x::jsonb for text, or to_jsonb(x)")),
    }
}

fn extracted(part: Expr, from: PgType, is_text: bool) -> TypedExpr {
    let part = document(part, from);
    if is_text { TypedExpr::new(internal("JSON_TEXT", [unmarked(part.expr)]), Type::String) } else { part }
}

/// Compiles an operator, if it is one of documents.
pub(in crate::compile) fn operator(
    op: &BinaryOperator,
    left: &TypedExpr,
    right: &TypedExpr,
    resolver: &dyn Resolver,
    at: Location,
) -> Result<Option<TypedExpr>, Error> {
    let context = &resolver.context();
    use BinaryOperator::{ArrowAt, AtArrow, HashArrow, HashLongArrow, LongArrow, Question, StringConcat};
    let is_jsonb = |it: &TypedExpr| pg_type(it, resolver) == PgType::JSONB;
    let fits = |it: &TypedExpr| is_unknown(it) || it.data_type == Type::Null || is_jsonb(it);
    let are_arrays = [left, right].iter().all(|it| matches!(it.data_type, Type::Array(_)));
    let applies = match op {
        _ if !resolver.rules().has_postgres_types => false,
        AtArrow | ArrowAt | StringConcat => {
            !are_arrays && fits(right) && fits(left) && (is_jsonb(left) || is_jsonb(right))
        }
        _ => is_operator(op),
    };
    if !applies {
        return Ok(None);
    }
    let (whole, from) = operand(left, PgType::JSONB, resolver, at)?;
    let other = || operand(right, PgType::JSONB, resolver, at).map(|it| it.0);
    let boolean = |expr| TypedExpr::new(expr, Type::Boolean);
    Ok(Some(match op {
        AtArrow => boolean(internal("JSONB_CONTAINS", [whole, other()?])),
        ArrowAt => boolean(internal("JSONB_CONTAINS", [other()?, whole])),
        Question => boolean(internal("JSONB_EXISTS", [whole, coerce(right.clone(), &Type::String, at, context)?])),
        StringConcat => marked_as(TypedExpr::new(internal("JSONB_CONCAT", [whole, other()?]), Type::String), from),
        HashArrow | HashLongArrow => {
            let path = match is_unknown(right) {
                true => parsed(right.expr.clone(), PgType::TEXT_ARRAY, resolver.rules(), at, context)?.expr,
                false => coerce(right.clone(), &Type::Array(Type::String.into()), at, context)?,
            };
            extracted(internal("JSON_EXTRACT_PATH", [whole, path]), from, *op == HashLongArrow)
        }
        _ => {
            let key = match right.data_type {
                Type::Integer | Type::BigInt => right.expr.clone(),
                _ => coerce(right.clone(), &Type::String, at, context)?,
            };
            extracted(internal("JSON_MEMBER", [whole, key]), from, *op == LongArrow)
        }
    }))
}

/// Compiles a call of a function of [`is_function`].
pub(in crate::compile) fn function(
    name: &str,
    arguments: &[TypedExpr],
    resolver: &dyn Resolver,
    at: Location,
) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    let to = type_in_name(name);
    let list = |values: &[TypedExpr]| Expr::Array(values.iter().map(|it| text_of(it.clone(), resolver)).collect());
    let text = |it: &TypedExpr| coerce(it.clone(), &Type::String, at, context);
    let json = |it: &TypedExpr| operand(it, to, resolver, at).map(|it| it.0);
    Ok(match (suffix(name).unwrap_or(name), arguments) {
        ("PG_TYPEOF", [it]) if is_unknown(it) || it.data_type == Type::Null => value("unknown"),
        ("PG_TYPEOF", [it]) => value(pg_type(it, resolver).sql_name()),
        ("TO_JSON" | "TO_JSONB" | "ROW_TO_JSON" | "ARRAY_TO_JSON", [it]) => to_document(it.clone(), to, resolver),
        ("BUILD_ARRAY", _) => document(internal("JSON_BUILD_ARRAY", [list(arguments)]), to),
        ("BUILD_OBJECT", _) if arguments.len().is_multiple_of(2) => {
            let pairs = Expr::Array(arguments.chunks(2).map(list).collect());
            document(internal("JSON_BUILD_OBJECT", [pairs, value("").expr]), to)
        }
        ("TYPEOF", [it]) => TypedExpr::new(internal("JSON_TYPEOF", [json(it)?]), Type::String),
        ("ARRAY_LENGTH", [it]) => TypedExpr::new(internal("JSON_ARRAY_LENGTH", [json(it)?]), Type::Integer),
        ("EXISTS", [it, key]) => TypedExpr::new(internal("JSONB_EXISTS", [json(it)?, text(key)?]), Type::Boolean),
        ("EXTRACT_PATH" | "EXTRACT_PATH_TEXT", [it, path @ ..]) => {
            let path = Expr::Array(path.iter().map(text).collect::<Result<_, _>>()?);
            extracted(internal("JSON_EXTRACT_PATH", [json(it)?, path]), to, name.ends_with("TEXT"))
        }
        _ => {
            return Err(Error::of(SqlState::UNDEFINED_FUNCTION, at, format!("invalid number of arguments for {name}")));
        }
    })
}

pub(in crate::compile) fn is_set_function(name: &str) -> bool {
    matches!(suffix(name), Some("ARRAY_ELEMENTS" | "ARRAY_ELEMENTS_TEXT" | "EACH" | "EACH_TEXT" | "OBJECT_KEYS"))
}

/// The rows of a function of [`is_set_function`], as an array.
pub(in crate::compile) fn rows(
    name: &str,
    json: &TypedExpr,
    resolver: &dyn Resolver,
    at: Location,
) -> Result<TypedExpr, Error> {
    let to = type_in_name(name);
    let whole = document(operand(json, to, resolver, at)?.0, to).expr;
    let part = |expr| extracted(expr, to, name.ends_with("TEXT")).expr;
    let field = |index| Expr::Field(Expr::Column(0).into(), index);
    let (operation, row, row_type) = match suffix(name) {
        Some("OBJECT_KEYS") => ("JSON_EACH", field(0), Type::String),
        Some("EACH" | "EACH_TEXT") => {
            let fields = ["key", "value"].map(|name| (name.to_owned(), Type::String));
            ("JSON_EACH", Expr::Struct(vec![field(0), part(field(1))]), Type::Struct(fields.into()))
        }
        _ => ("JSON_ARRAY_ELEMENTS", part(Expr::Column(0)), Type::String),
    };
    Ok(TypedExpr::new(transformed(internal(operation, [whole]), row), Type::Array(row_type.into())))
}

/// Turns the array that an aggregate has collected into a document.
#[derive(Debug)]
pub(in crate::compile) struct Aggregation {
    /// The text of an element, or the texts of a key and a value.
    element: Expr,
    to: PgType,
}

impl Aggregation {
    /// Two arguments are collected as a struct, and become an object.
    pub(in crate::compile) fn new(name: &str, arguments: &[TypedExpr], resolver: &dyn Resolver) -> Aggregation {
        let text = |it: &TypedExpr, copy| with_type("TO_JSON", copy, logical_type(it, resolver), resolver.rules());
        let field = |(index, it)| text(it, Expr::Field(Expr::Column(0).into(), index));
        let element = match arguments {
            [only] => text(only, Expr::Column(0)),
            _ => Expr::Array(arguments.iter().enumerate().map(field).collect()),
        };
        Aggregation { element, to: type_in_name(name) }
    }

    pub(in crate::compile) fn apply(&self, collection: Expr) -> TypedExpr {
        let texts = transformed(collection, self.element.clone());
        match self.element {
            Expr::Array(_) => document(internal("JSON_BUILD_OBJECT", [texts, value(" ").expr]), self.to),
            _ => document(internal("JSON_BUILD_ARRAY", [texts]), self.to),
        }
    }
}

pub(super) fn transformed(collection: Expr, element: Expr) -> Expr {
    Expr::Lambda(Box::new(Lambda { op: LambdaOp::Transform(element), collection, captures: Vec::new() }))
}
