//! `INSERT INTO ... VALUES`.

use std::borrow::Cow;

use super::catalog::{Catalog, Definition, DefinitionColumn};
use super::coerce::cast_with;
use super::context::CompileContext;
use super::postgresql::Assignment;
use super::schemas::Part;
use super::scope::{Scope, TypedExpr};
use super::session::{DialectRules, Session};
use super::typer::{RowResolver, compile_expr, location_of};
use super::{Action, NewRecord, TypeOrigin};
use crate::notice::{Code, Notice};
use crate::sql::{Binding, Error, Identifier};
use leat_formats::schema::{PayloadWriter, SchemaError, Schemas};
use leat_formats::{append_window, encode, encode_unwrapped, from_json};
use leat_plan::{ColumnOrigin, Format};
use leat_schema::InvalidPayload;
use leat_values::SqlState;
use leat_values::expr::{Expr, format_value};
use leat_values::postgres::PgType;
use leat_values::value::{Type, Value};
use sqlparser::ast;

/// Resolves a stream or table by name.
pub(super) fn resolve_source<'a>(name: &Identifier, catalog: &'a Catalog) -> Result<&'a Definition, Error> {
    catalog.find(name).ok_or_else(|| {
        let error =
            Error::of(SqlState::UNDEFINED_TABLE, name.at, format!("there is no stream or table '{}'", name.text));
        error.suggest(&name.text, catalog.iter().map(|definition| definition.name.as_str()))
    })
}

/// Resolves the target of an `INSERT`.
pub(super) fn resolve_target<'a>(name: &Identifier, catalog: &'a Catalog) -> Result<&'a Definition, Error> {
    let target = resolve_source(name, catalog)?;
    if target.view.is_some() || target.is_materialized_view {
        let error = Error::of(
            SqlState::WRONG_OBJECT_TYPE,
            name.at,
            format!("'{}' is a view, whose rows are those of its query", target.name),
        );
        return Err(error.expected("a stream or table"));
    }
    if let Some(kind) = target.connector_kind().filter(|kind| kind.is_source()) {
        let message = format!("'{}' is a source, which only its connector '{}' writes", target.name, kind.name);
        return Err(
            Error::of(SqlState::WRONG_OBJECT_TYPE, name.at, message).expected("a sink, or a table over a topic")
        );
    }
    if target.schemas.envelope.is_some_and(|envelope| envelope.includes_schema) {
        return Err(Error::unsupported(name.at, "'debezium-json.schema-include' is not supported for writing"));
    }
    Ok(target)
}

/// Compiles `VALUES` to records.
pub(super) fn values(
    target: &Identifier,
    columns: &[Identifier],
    rows: &[Vec<ast::Expr>],
    catalog: &Catalog,
    session: &Session,
    context: &CompileContext,
) -> Result<Action, Error> {
    let definition = resolve_target(target, catalog)?;
    let rules = session.rules(definition.dialect);
    if definition.materialized {
        return Err(Error::of(
            SqlState::WRONG_OBJECT_TYPE,
            target.at,
            format!("'{}' is the output of a pipeline", definition.name),
        )
        .expected("a source"));
    }
    let mut column_indexes = resolve_columns(columns, definition)?;
    if let Some(first) = rows.first().filter(|_| rules.has_postgres_types && columns.is_empty()) {
        column_indexes.truncate(first.len());
    }
    let is_repeated =
        |index: &usize| rules.has_postgres_types && column_indexes[..*index].contains(&column_indexes[*index]);
    if let Some(name) = (0..columns.len()).find(is_repeated).map(|index| &columns[index]) {
        return Err(Error::of(
            SqlState::DUPLICATE_COLUMN,
            name.at,
            format!("the column '{}' is given twice", name.text),
        ));
    }
    let assignment = |column: &Option<usize>| {
        column.filter(|_| rules.has_postgres_types).map(|at| Assignment::to(&definition.columns[at]))
    };
    let assignments: Vec<_> = column_indexes.iter().map(assignment).collect();
    let can_widen = catalog.can_widen(&definition.name) == Some(true)
        && definition.can_be_lenient()
        && definition.type_origin == TypeOrigin::Statement
        && rules.corrections.coerces_inferred_columns;
    // PostgreSQL's users expect it to round to a declared type.
    let checks_losses = catalog.can_widen(&definition.name).is_some() || !rules.has_postgres_types;
    let (mut records, mut size) = (Vec::new(), leat_values::guard::SizeCounter::default());
    for row in rows {
        if row.len() != column_indexes.len() {
            let at = row.first().map_or(target.at, location_of);
            return Err(Error::of(
                SqlState::SYNTAX_ERROR,
                at,
                format!("there are {} values for {} columns", row.len(), column_indexes.len()),
            ));
        }
        let mut values = vec![Value::Null; definition.columns.len()];
        let (mut timestamp, mut outliers) = (None, Vec::new());
        for ((expr, column), assignment) in row.iter().zip(&column_indexes).zip(&assignments) {
            let data_type = column.map_or(&Type::BigInt, |at| &definition.columns[at].data_type);
            let assigned = assignment.as_ref().map(|it| it.apply(expr, rules, context)).transpose();
            let value = assigned.and_then(|it| eval_constant(it.as_ref().unwrap_or(expr), data_type, rules, context));
            let mut value = value.or_else(|error| {
                let outlier = column.and_then(|at| Some((at, outlier(expr, &definition.columns[at], rules, context)?)));
                let (at, (value, data_type)) = outlier.ok_or(error)?;
                outliers.push((at, data_type));
                Ok(value)
            })?;
            if let Some(at) = column.filter(|_| checks_losses && outliers.last().map(|it| it.0) != *column)
                && let Some((given, given_type)) = given_if_changed(expr, (&value, data_type), rules, context)
            {
                if can_widen && matches!(definition.columns[at].origin, ColumnOrigin::Value(_)) {
                    // As after a producer's record, the column gets a wider type.
                    value = given;
                    outliers.push((at, given_type));
                } else if catalog.can_widen(&definition.name).is_some()
                    || matches!(data_type, Type::Integer | Type::BigInt)
                {
                    let name = &definition.columns[at].name;
                    let message = format!(
                        "'{name}' is a {data_type}, so a value loses digits. Round it, or declare a wider type."
                    );
                    context.note(Notice::warning(Code::InexactValue, message));
                }
            }
            if let Some((_, Some(length))) = column.and_then(|at| definition.columns[at].pg_type)
                && let Some(text) = value.as_str()
                && let Some((end, _)) = text.char_indices().nth(length as usize)
            {
                if text[end..].bytes().any(|byte| byte != b' ') {
                    let message = format!("this value is too long for VARCHAR({length})");
                    return Err(Error::of(SqlState::STRING_DATA_RIGHT_TRUNCATION, location_of(expr), message));
                }
                value = Value::string(&text[..end]);
            }
            size.add(value.memory_bytes());
            match column {
                Some(at) if matches!(definition.columns[*at].origin, ColumnOrigin::Key(_)) => {
                    let key = super::strict::canonical(
                        Expr::Literal(value),
                        data_type,
                        session.declared_rules(definition.dialect),
                    );
                    values[*at] = key.eval(&[]).map_err(|error| Error::evaluating(target.at, error))?.into_owned();
                }
                Some(at) => values[*at] = value,
                None => timestamp = value.as_int(),
            }
        }
        if super::parameters::has_binding(&Binding::Unbound, context) {
            continue;
        }
        if let Some(bound) = super::windowed_source::missing_bound(definition, &values) {
            let error = Error::at(target.at, format!("'{}' is windowed, and {bound} is missing", definition.name));
            return Err(error.expected(format!("a value for {bound}")));
        }
        records.push(NewRow { values, timestamp, outliers });
    }
    definition.check_rows(records.iter().map(|row| &row.values[..]), target.at, context)?;
    let mut records = Box::new(NewRecords { target: definition.clone(), rows: records });
    session.apply_schema_ids(&mut records.target.schemas);
    Ok(Action::InsertValues { topic: definition.topic.clone(), partitions: definition.partitions, records })
}

/// A constant and its own type, if a column holds it only as another number or time.
fn given_if_changed(
    expr: &ast::Expr,
    (held, column): (&Value, &Type),
    rules: DialectRules,
    context: &CompileContext,
) -> Option<(Value, Type)> {
    let is_integer = matches!(expr, ast::Expr::Value(it) if matches!(&it.value, ast::Value::Number(text, _) if !text.contains(['.', 'e', 'E'])));
    if is_integer || matches!(column, Type::String | Type::Boolean | Type::Double | Type::Bytes) {
        return None;
    }
    let own = compile_expr(expr, &mut RowResolver(&Scope::empty(rules, context))).ok()?.data_type;
    let given = is_finer(&own, column).then(|| eval_constant(expr, &own, rules, context).ok())??;
    let held = TypedExpr::new(Expr::Literal(held.clone()), column.clone());
    let restored = cast_with(rules.casts, held, &own, false, location_of(expr)).ok()?;
    (*restored.expr.eval(&[]).ok()? != given).then_some((given, own))
}

/// Whether a type has fractions of the numbers or times of another.
fn is_finer(own: &Type, column: &Type) -> bool {
    match (own, column) {
        (Type::Double | Type::Decimal(_, 1..), Type::Integer | Type::BigInt) => true,
        (_, Type::Date | Type::Timestamp) => own.is_timestamp() && own != column,
        (Type::Array(own), Type::Array(column)) | (Type::Map(_, own), Type::Map(_, column)) => is_finer(own, column),
        (Type::Struct(own), Type::Struct(column)) => own.iter().any(|(name, own)| {
            column.iter().any(|(other, column)| name.eq_ignore_ascii_case(other) && is_finer(own, column))
        }),
        _ => false,
    }
}

/// A constant with text where a lenient column has another type, and the type to write it as.
fn outlier(
    expr: &ast::Expr,
    column: &DefinitionColumn,
    rules: DialectRules,
    context: &CompileContext,
) -> Option<(Value, Type)> {
    let typed = compile_expr(expr, &mut RowResolver(&Scope::empty(rules, context))).ok()?;
    let data_type = Some(column.written_type(&typed.data_type)).filter(|it| *it != column.data_type)?;
    let value = eval_constant(expr, &data_type, rules, context).ok()?;
    let message = format!("'{}' is a {}, so text in it is read as null.", column.name, column.data_type);
    context.note(Notice::warning(Code::InexactValue, message));
    Some((value, data_type))
}

/// Resolves the column list to column indexes; `None` stands for `ROWTIME`, the record's timestamp.
/// An empty list means all writable columns.
pub(super) fn resolve_columns(names: &[Identifier], definition: &Definition) -> Result<Vec<Option<usize>>, Error> {
    let is_writable = |column: &DefinitionColumn| {
        column.computed.is_none() && matches!(column.origin, ColumnOrigin::Key(_) | ColumnOrigin::Value(_))
    };
    if names.is_empty() {
        let writable_columns = definition.columns.iter().enumerate().filter(|(_, column)| is_writable(column));
        return Ok(writable_columns.map(|(index, _)| Some(index)).collect());
    }
    let resolve_column = |name: &Identifier| {
        let index = definition.columns.iter().position(|column| name.matches(&column.name) && is_writable(column));
        if index.is_none() && !name.text.eq_ignore_ascii_case("ROWTIME") {
            let error =
                Error::of(SqlState::UNDEFINED_COLUMN, name.at, format!("there is no column '{}' to write", name.text));
            let writable = definition.columns.iter().filter(|column| is_writable(column));
            return Err(error.suggest(&name.text, writable.map(|column| column.name.as_str())));
        }
        Ok(index)
    };
    names.iter().map(resolve_column).collect()
}

/// Evaluates a constant expression and converts the result to `target_type`.
pub(super) fn eval_constant(
    expr: &ast::Expr,
    target_type: &Type,
    rules: DialectRules,
    context: &CompileContext,
) -> Result<Value, Error> {
    let at = location_of(expr);
    let mut typed = compile_expr(expr, &mut RowResolver(&Scope::empty(rules, context)))?;
    if typed.data_type == Type::Double {
        // A `real` is stored with its own digits.
        typed.expr = super::postgresql::displayed(typed.expr);
    }
    let value = |expr: &Expr| expr.eval(&[]).map(Cow::into_owned).map_err(|error| Error::evaluating(at, error));
    let original = value(&typed.expr)?;
    // PostgreSQL's clients see structs and maps as `jsonb`.
    if rules.has_postgres_types && typed.data_type == Type::String && PgType::of(&target_type.into()) == PgType::JSONB {
        let invalid =
            || Error::of(SqlState::INVALID_TEXT_REPRESENTATION, at, format!("this is not the JSON of a {target_type}"));
        return original
            .as_str()
            .map_or(Ok(Value::Null), |text| from_json(text, target_type, rules.decoding).ok_or_else(invalid));
    }
    let original_text = format_value(&original, &typed.data_type);
    let expr = match super::strict::coerce(typed.clone(), target_type, rules, at, context) {
        Ok(expr) => expr,
        Err(_)
            if typed.data_type != typed.data_type.in_millis()
                && let Ok(expr) = super::coerce::coerce_narrowing(typed.clone(), target_type, at, context) =>
        {
            expr
        }
        Err(_) if rules.casts.can_cast(&typed.data_type, target_type) && typed.data_type != Type::String => {
            cast_with(rules.casts, typed, target_type, false, at)?.expr
        }
        Err(error) => return Err(error),
    };
    match value(&expr)? {
        Value::Null if !original.is_null() => Err(Error::of(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            at,
            format!("{original_text} is out of range for {target_type}"),
        )),
        value => Ok(value),
    }
}

/// The rows of an `INSERT INTO ... VALUES`.
#[derive(Debug, Clone, PartialEq)]
pub struct NewRecords {
    pub(super) target: Definition,
    rows: Vec<NewRow>,
}

#[derive(Debug, Clone, PartialEq)]
struct NewRow {
    /// One for each column of the target.
    values: Vec<Value>,
    /// `ROWTIME`, if it was given.
    timestamp: Option<i64>,
    /// The columns whose values have another type, with that type.
    outliers: Vec<(usize, Type)>,
}

/// Why the rows of an `INSERT` cannot be encoded. `part` is `key` or `value`.
#[derive(Debug, thiserror::Error)]
pub enum InsertError {
    #[error("the schema of the {part} cannot be used: {reason}")]
    Schema { part: &'static str, reason: SchemaError },
    #[error("the schema cannot hold the {part} of row {number}: {reason}")]
    Row { part: &'static str, number: usize, reason: InvalidPayload },
}

impl NewRecords {
    /// Encodes the rows in the formats of their target.
    ///
    /// # Errors
    /// A schema cannot hold a row.
    pub fn encode(&self, schemas: &Schemas) -> Result<Vec<NewRecord>, InsertError> {
        let (keys, values) = (self.encode_part(Part::Key, schemas)?, self.encode_part(Part::Value, schemas)?);
        let record = |((key, value), row): (_, &NewRow)| NewRecord { key, value, timestamp: row.timestamp };
        Ok(keys.into_iter().zip(values).zip(&self.rows).map(record).collect())
    }

    fn encode_part(&self, part: Part, schemas: &Schemas) -> Result<Vec<Option<Vec<u8>>>, InsertError> {
        let target = &self.target;
        let (name, format, is_unwrapped, window) = match part {
            Part::Key => ("key", target.key_format, target.unwrapped.key, target.key_window),
            Part::Value => ("value", target.value_format, target.unwrapped.value, None),
        };
        let (columns, fields) = (target.payload_columns(part), target.payload_fields(part));
        // A row that consists of its key needs a value, or it would be a tombstone.
        if fields.is_empty() && part == Part::Value && target.owns_topic {
            return Ok(vec![Some(b"{}".to_vec()); self.rows.len()]);
        }
        if fields.is_empty() || format == Format::None {
            return Ok(vec![None; self.rows.len()]);
        }
        let new_writer = |format| PayloadWriter::new(format, part.of(&target.schemas), &fields, is_unwrapped, schemas);
        let writer = format.schema_format().map(new_writer).transpose();
        let mut writer = writer.map_err(|reason| InsertError::Schema { part: name, reason })?;
        let bounds = if window.is_some() { target.key_columns().split_off(columns.len()) } else { Vec::new() };
        let mut encoded = Vec::new();
        for (number, NewRow { values: row, outliers, .. }) in (1..).zip(&self.rows) {
            let mut fields = Cow::Borrowed(&fields[..]);
            for (column, data_type) in outliers {
                if let Some(index) = columns.iter().position(|it| it == column) {
                    fields.to_mut()[index].1.clone_from(data_type);
                }
            }
            let select = |columns: &[usize]| columns.iter().map(|&index| row[index].clone()).collect::<Vec<_>>();
            let (mut values, mut out) = (select(&columns), Vec::new());
            if values.iter().all(Value::is_null) && (format == Format::Kafka || is_unwrapped) {
                encoded.push(None);
                continue;
            }
            if part == Part::Value && target.is_changelog() {
                values = vec![Value::Null, Value::Struct(values.into()), Value::string("c")];
            }
            match &mut writer {
                Some(writer) => writer.write_values(&values, &mut out).map_err(|reason| InsertError::Row {
                    part: name,
                    number,
                    reason,
                })?,
                None if is_unwrapped => encode_unwrapped(&fields[0], &values[0], format, target.timestamps, &mut out),
                None => encode(&fields, &values, format, target.timestamps, &mut out),
            }
            if let Some(window) = window {
                append_window(&select(&bounds), window, &mut out);
            }
            encoded.push(Some(out));
        }
        Ok(encoded)
    }
}
