//! Composite values: their constructors, and access to their fields and elements.

use super::coerce::{cast_to, coerce, precision_and_scale, unify};
use super::context::CompileContext;
use super::scope::TypedExpr;
use super::session::DialectRules;
use super::typer::{Resolver, compile_expr, location_of};
use crate::notice::{Code, Notice};
use crate::sql::{Error, Identifier, to_identifier};
use leat_values::SqlState;
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};
use sqlparser::ast::{self, AccessExpr, BinaryOperator, FunctionArgExpr, Subscript};
use sqlparser::tokenizer::Location;

/// Compiles `STRUCT(a := x)`, `MAP('a' := x)`, `ROW(x, y)`, `MAP['a', x]`,
/// `OBJECT_OF('Class', 'a', x)` and `OBJECT_UPDATE(struct, 'a', x)`; returns `None` for any other
/// call.
pub(super) fn compile_constructor(
    call: &ast::Function,
    at: Location,
    resolver: &mut dyn Resolver,
) -> Result<Option<TypedExpr>, Error> {
    let [ast::ObjectNamePart::Identifier(name)] = call.name.0.as_slice() else { return Ok(None) };
    if name.quote_style.is_some() || call.over.is_some() {
        return Ok(None);
    }
    let build = match name.value.to_ascii_uppercase().as_str() {
        "STRUCT" => compile_struct,
        "ROW" => row,
        "MAP" => map,
        "OBJECT_OF" => object_of,
        "OBJECT_UPDATE" => object_update,
        _ => return Ok(None),
    };
    let ast::FunctionArguments::List(list) = &call.args else { return Ok(None) };
    let arguments: Option<Vec<Argument<'_>>> = list.args.iter().map(to_argument).collect();
    let arguments = arguments.ok_or_else(|| Error::at(at, "this is not a value").expected("STRUCT(name := value)"))?;
    build(&arguments, at, resolver).map(Some)
}

/// A constructor argument: the name or key before `:=`, if any, and the value.
type Argument<'a> = (Option<&'a ast::Expr>, &'a ast::Expr);

fn to_argument(argument: &ast::FunctionArg) -> Option<Argument<'_>> {
    match argument {
        ast::FunctionArg::ExprNamed { name, arg: FunctionArgExpr::Expr(value), .. } => Some((Some(name), value)),
        ast::FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some((None, value)),
        _ => None,
    }
}

fn compile_struct(arguments: &[Argument<'_>], at: Location, resolver: &mut dyn Resolver) -> Result<TypedExpr, Error> {
    let (mut fields, mut values) = (Vec::<(String, Type)>::new(), Vec::new());
    for (name, value) in arguments {
        let Some(ast::Expr::Identifier(name)) = name else {
            return Err(Error::at(at, "a field of the STRUCT has no name").expected("STRUCT(name := value)"));
        };
        let name = resolver.rules().normalize_field_name(&to_identifier(name));
        if fields.iter().any(|(other, _)| *other == name) {
            return Err(Error::at(location_of(value), format!("the STRUCT has two fields '{name}'")));
        }
        let value = compile_expr(value, resolver)?;
        fields.push((name, value.data_type));
        values.push(value.expr);
    }
    Ok(TypedExpr::new(Expr::Struct(values), Type::Struct(fields)))
}

/// Compiles `ROW(x, y)`. As in Flink, the fields are named by their positions.
fn row(arguments: &[Argument<'_>], _index: Location, resolver: &mut dyn Resolver) -> Result<TypedExpr, Error> {
    let (mut fields, mut values) = (Vec::new(), Vec::new());
    for (index, (_, value)) in arguments.iter().enumerate() {
        let value = compile_expr(value, resolver)?;
        fields.push((format!("EXPR${index}"), value.data_type));
        values.push(value.expr);
    }
    Ok(TypedExpr::new(Expr::Struct(values), Type::Struct(fields)))
}

/// Flink's structured types are treated as structs; the class name is ignored.
fn object_of(arguments: &[Argument<'_>], at: Location, resolver: &mut dyn Resolver) -> Result<TypedExpr, Error> {
    let usage = "OBJECT_OF('ClassName', 'name', value, ...)";
    let Some(((None, class), fields)) = arguments.split_first() else {
        return Err(Error::at(at, "the object has no class").expected(usage));
    };
    string_literal(class, usage)?;
    let (mut types, mut values) = (Vec::<(String, Type)>::new(), Vec::new());
    for (name, value) in named_values(fields, at, usage)? {
        if types.iter().any(|(other, _)| *other == name) {
            return Err(Error::at(location_of(value), format!("the object has two fields '{name}'")));
        }
        let value = compile_expr(value, resolver)?;
        types.push((name, value.data_type));
        values.push(value.expr);
    }
    Ok(TypedExpr::new(Expr::Struct(values), Type::Struct(types)))
}

/// Compiles `OBJECT_UPDATE`: a copy of a struct with some fields replaced.
fn object_update(arguments: &[Argument<'_>], at: Location, resolver: &mut dyn Resolver) -> Result<TypedExpr, Error> {
    let usage = "OBJECT_UPDATE(object, 'name', value, ...)";
    let Some(((None, object), updated)) = arguments.split_first() else {
        return Err(Error::at(at, "the object argument is missing").expected(usage));
    };
    let object = compile_expr(object, resolver)?;
    let mut fields = fields(&object, at)?;
    for (name, value) in named_values(updated, at, usage)? {
        let Some((_, field)) = fields.iter_mut().find(|(field_name, _)| *field_name == name) else {
            let error =
                Error::of(SqlState::UNDEFINED_COLUMN, location_of(value), format!("the object has no field '{name}'"));
            return Err(error.suggest(&name, fields.iter().map(|(field_name, _)| field_name.as_str())));
        };
        *field = compile_expr(value, resolver)?;
    }
    let (types, values) = fields.into_iter().map(|(name, field)| ((name, field.data_type), field.expr)).unzip();
    let updated = TypedExpr::new(Expr::Struct(values), Type::Struct(types));
    // Updating a null object yields null.
    let is_not_null = Expr::Not(Expr::IsNull(object.expr.into()).into());
    Ok(TypedExpr::new(
        Expr::Case(vec![(is_not_null, updated.expr)], Expr::Literal(Value::Null).into()),
        updated.data_type,
    ))
}

/// Parses arguments of the form `'name', value, ...` into pairs.
fn named_values<'a>(
    arguments: &[Argument<'a>],
    at: Location,
    usage: &str,
) -> Result<Vec<(String, &'a ast::Expr)>, Error> {
    let parse_pair = |pair: &[Argument<'a>]| match pair {
        [(None, name), (None, value)] => Ok((string_literal(name, usage)?, *value)),
        _ => Err(Error::at(at, "a field has no value").expected(usage)),
    };
    arguments.chunks(2).map(parse_pair).collect()
}

/// The value of a string literal.
fn string_literal(expr: &ast::Expr, usage: &str) -> Result<String, Error> {
    match expr {
        ast::Expr::Value(ast::ValueWithSpan { value: ast::Value::SingleQuotedString(text), .. }) => Ok(text.clone()),
        _ => Err(Error::at(location_of(expr), "this is not a quoted name").expected(usage)),
    }
}

fn map(arguments: &[Argument<'_>], at: Location, resolver: &mut dyn Resolver) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    let invalid = |message: &str| Error::at(at, message).expected("MAP('key' := value), or MAP['key', value]");
    let pairs: Option<Vec<_>> = match arguments.first() {
        None => return Err(invalid("a MAP needs an entry")),
        Some((Some(_), _)) => arguments.iter().map(|(key, value)| Some(((*key)?, *value))).collect(),
        Some(_) if arguments.len().is_multiple_of(2) => {
            Some(arguments.chunks(2).map(|pair| (pair[0].1, pair[1].1)).collect())
        }
        Some(_) => None,
    };
    let pairs = pairs.ok_or_else(|| invalid("an entry of the MAP has no key"))?;
    let (mut keys, mut values) = (Vec::new(), Vec::new());
    if !resolver.rules().corrections.has_typed_map_keys {
        // A placeholder string key makes `unify` convert the keys to strings.
        keys.push(TypedExpr::new(Expr::Literal(Value::string("")), Type::String));
    }
    let placeholder_count = keys.len();
    for (key, value) in pairs {
        keys.push(compile_expr(key, resolver)?);
        values.push(compile_expr(value, resolver)?);
    }
    let (keys, key_type) = unify(keys, at, context).map_err(|_| invalid("the keys of a MAP are of different types"))?;
    if matches!(key_type, Type::Array(_) | Type::Map(..) | Type::Struct(_) | Type::Bytes) {
        return Err(invalid(&format!("a {key_type} can't be the key of a MAP")));
    }
    let key_type = if key_type == Type::Null { Type::String } else { key_type };
    let (values, value_type) = unify(values, at, context)?;
    let keys =
        keys.into_iter().skip(placeholder_count).map(|key| stored_key(TypedExpr::new(key, key_type.clone()), at));
    let mut entries = Vec::new();
    for (key, value) in keys.zip(values) {
        entries.extend([key?, value]);
    }
    Ok(TypedExpr::new(Expr::Map(entries), Type::Map(Box::new(key_type), Box::new(value_type))))
}

/// Converts a map key to its stored form, a string.
pub(super) fn stored_key(key: TypedExpr, at: Location) -> Result<Expr, Error> {
    Ok(if key.data_type == Type::String { key.expr } else { cast_to(key, &Type::String, false, at)?.expr })
}

/// Compiles `struct->field`; `a->b[1]` is `(a->b)[1]`.
pub(super) fn compile_arrow(
    left: &ast::Expr,
    right: &ast::Expr,
    resolver: &mut dyn Resolver,
) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    let left = compile_expr(left, resolver)?;
    if left.data_type == Type::String && super::postgresql::json::is_document(&left, resolver) {
        let (op, key) = (BinaryOperator::Custom("->".to_owned()), compile_expr(right, resolver)?);
        if let Some(member) = super::postgresql::json::operator(&op, &left, &key, resolver, location_of(right))? {
            return Ok(member);
        }
    }
    match right {
        ast::Expr::Identifier(ident) => field(left, &to_identifier(ident), resolver.rules(), context),
        ast::Expr::CompoundFieldAccess { root, access_chain } => match root.as_ref() {
            ast::Expr::Identifier(ident) => {
                let root = field(left, &to_identifier(ident), resolver.rules(), context)?;
                chain(root, access_chain, location_of(right), resolver)
            }
            _ => Err(Error::at(location_of(right), "this is not a field").expected("a field's name")),
        },
        _ => Err(Error::at(location_of(right), "this is not a field").expected("a field's name")),
    }
}

/// The struct operand of `struct->*`.
pub(super) fn wildcard_operand(expr: &ast::Expr) -> Option<&ast::Expr> {
    match expr {
        ast::Expr::BinaryOp { left, op: BinaryOperator::Arrow, right } => match right.as_ref() {
            ast::Expr::Identifier(star) if star.value == "*" && star.quote_style.is_none() => Some(left),
            _ => None,
        },
        _ => None,
    }
}

/// The name and an access expression for each field of a struct.
pub(super) fn fields(operand: &TypedExpr, at: Location) -> Result<Vec<(String, TypedExpr)>, Error> {
    let Type::Struct(fields) = &operand.data_type else {
        return Err(Error::at(at, format!("a {} has no fields", operand.data_type)).expected("a STRUCT"));
    };
    let field_access = |(at, (name, field)): (usize, &(String, Type))| {
        (name.clone(), TypedExpr::new(Expr::Field(operand.expr.clone().into(), at), field.clone()))
    };
    Ok(fields.iter().enumerate().map(field_access).collect())
}

/// Compiles access to a field of a struct, or to an entry of a map.
pub(super) fn field(
    operand: TypedExpr,
    name: &Identifier,
    rules: DialectRules,
    context: &CompileContext,
) -> Result<TypedExpr, Error> {
    // Release 0.3.0 loaded the maps of a Parquet file as structs.
    if let Type::Map(_, value) = &operand.data_type
        && rules.is_strict
    {
        context.note(Notice::new(
            Code::Semantics,
            format!("'{}' is read as a key of a map, so its case must match.", name.text),
        ));
        let key = Expr::Literal(Value::string(&name.text));
        return Ok(TypedExpr::new(Expr::Entry(operand.expr.into(), key.into()), Type::clone(value)));
    }
    let Type::Struct(fields) = &operand.data_type else {
        let expected = match operand.data_type {
            Type::String => format!("a STRUCT, or for JSON text JSON_VALUE(..., '$.{}')", name.text),
            _ => "a STRUCT".to_owned(),
        };
        return Err(Error::at(name.at, format!("a {} has no fields", operand.data_type)).expected(expected));
    };
    let position = |text: &str| fields.iter().position(|(other, _)| other == text);
    let exact_match = position(&super::postgresql::folded(name, rules)).or_else(|| position(&name.text));
    let Some(index) = exact_match.or_else(|| fields.iter().position(|(other, _)| name.matches(other))) else {
        let error = Error::of(SqlState::UNDEFINED_COLUMN, name.at, format!("there is no field '{}'", name.text));
        return Err(error.suggest(&name.text, fields.iter().map(|(name, _)| name.as_str())));
    };
    let field_type = fields[index].1.clone();
    Ok(TypedExpr::new(Expr::Field(operand.expr.into(), index), field_type))
}

/// Splits `a.b[1]` into its root and the remaining accesses. `a` may be a table and `b` its column,
/// or `a` a struct and `b` its field.
pub(super) fn resolve_root<'a>(
    root: &ast::Expr,
    chain: &'a [AccessExpr],
    resolver: &mut dyn Resolver,
) -> Result<(TypedExpr, &'a [AccessExpr]), Error> {
    let mut parts: Vec<ast::Ident> = Vec::new();
    if let ast::Expr::Identifier(first) = root {
        parts.push(first.clone());
        parts.extend(chain.iter().map_while(|access| match access {
            AccessExpr::Dot(ast::Expr::Identifier(ident)) => Some(ident.clone()),
            _ => None,
        }));
    }
    if parts.len() < 2 {
        return Ok((compile_expr(root, resolver)?, chain));
    }
    let rest = &chain[parts.len() - 1..];
    match resolver.resolve_name(&ast::Expr::CompoundIdentifier(parts)) {
        Ok(typed) => Ok((typed, rest)),
        Err(error) => compile_expr(root, resolver).map(|root| (root, chain)).map_err(|_| error),
    }
}

/// Compiles a chain of field and element accesses: `a.b[1]['c']`.
pub(super) fn chain(
    root: TypedExpr,
    chain: &[AccessExpr],
    at: Location,
    resolver: &mut dyn Resolver,
) -> Result<TypedExpr, Error> {
    let mut operand = root;
    for access in chain {
        operand = match access {
            AccessExpr::Dot(ast::Expr::Identifier(ident)) => {
                field(operand, &to_identifier(ident), resolver.rules(), &resolver.context())?
            }
            AccessExpr::Subscript(subscript)
                if resolver.rules().has_postgres_types && matches!(operand.data_type, Type::Array(_)) =>
            {
                super::postgresql::subscript(operand, subscript, at, resolver)?
            }
            AccessExpr::Subscript(Subscript::Index { index }) => element(operand, index, at, resolver)?,
            _ => return Err(Error::unsupported(at, "this is not supported").expected("a field or an element")),
        };
    }
    Ok(operand)
}

fn element(
    operand: TypedExpr,
    index: &ast::Expr,
    at: Location,
    resolver: &mut dyn Resolver,
) -> Result<TypedExpr, Error> {
    let context = &resolver.context();
    let key = compile_expr(index, resolver)?;
    match operand.data_type {
        Type::Array(element) => {
            let key = coerce(key, &Type::BigInt, location_of(index), context)?;
            Ok(TypedExpr::new(Expr::Element(operand.expr.into(), key.into()), *element))
        }
        Type::Map(key_type, value) => {
            let key = match precision_and_scale(&key.data_type) {
                // A map decoded from JSON can have numbers as string keys.
                Some(_) if *key_type == Type::String => key,
                _ => TypedExpr::new(coerce(key, &key_type, location_of(index), context)?, *key_type),
            };
            let key = stored_key(key, location_of(index))?;
            Ok(TypedExpr::new(Expr::Entry(operand.expr.into(), key.into()), *value))
        }
        other => Err(Error::of(SqlState::DATATYPE_MISMATCH, at, format!("a {other} has no elements"))
            .expected("an ARRAY or MAP")),
    }
}
