//! The columns of a declaration, and the part of a record that each is read from.

use super::options::Options;
use crate::compile::catalog::{Definition, DefinitionColumn, SourceKind};
use crate::compile::context::CompileContext;
use crate::compile::logical::{self, lineage::Lineage};
use crate::compile::schemas::TYPE_METADATA;
use crate::compile::scope::Scope;
use crate::compile::session::Session;
use crate::compile::typer::{RowResolver, compile_expr};
use crate::sql::{self, Define, Error};
use leat_plan::ColumnOrigin;
use leat_values::SqlState;
use leat_values::value::Type;
use sqlparser::ast;
use sqlparser::tokenizer::Location;

pub(super) fn add_columns(
    define: &Define,
    options: &Options<'_>,
    definition: &mut Definition,
    session: &Session,
    context: &CompileContext,
) -> Result<(), Error> {
    let mut key_fields: Vec<&str> = options.get("key.fields").map_or(Vec::new(), |fields| fields.split(';').collect());
    let has_flink_layout = options.find("connector").is_some();
    if has_flink_layout && definition.kind == SourceKind::Table {
        for name in &define.primary_key {
            let column = define.columns.iter().find(|column| name.matches(&column.name.text));
            let unknown =
                || Error::of(SqlState::UNDEFINED_COLUMN, name.at, format!("there is no column '{}'", name.text));
            key_fields.push(column.ok_or_else(unknown)?.name.text.as_str());
        }
    }
    key_fields.extend(define.primary_key.iter().filter(|_| define.owns_topic).map(|name| name.text.as_str()));
    let except_key = options.get("value.fields-include") == Some("EXCEPT_KEY");
    let rules = session.declared_rules(definition.dialect);
    definition.key_in_value = rules.has_flink_records && has_flink_layout && !except_key;
    let (mut key_count, mut value_count) = (0, 0);
    for column in &define.columns {
        let name =
            if rules.corrections.has_dialect_names { session.name(&column.name) } else { column.name.text.clone() };
        if definition.columns.iter().any(|other| other.name == name) {
            return Err(Error::of(
                SqlState::DUPLICATE_COLUMN,
                column.name.at,
                format!("there are two columns '{name}'"),
            ));
        }
        let data_type = rules.resolve_type(&column.data_type, context);
        let origin = match &column.origin {
            sql::ColumnOrigin::Value if key_fields.contains(&column.name.text.as_str()) => {
                value_count += usize::from(!except_key);
                next_origin(&mut key_count, ColumnOrigin::Key)
            }
            sql::ColumnOrigin::Value => next_origin(&mut value_count, ColumnOrigin::Value),
            sql::ColumnOrigin::Key => next_origin(&mut key_count, ColumnOrigin::Key),
            sql::ColumnOrigin::Header(header) => ColumnOrigin::Header(header.clone()),
            sql::ColumnOrigin::Headers => ColumnOrigin::Headers,
            sql::ColumnOrigin::Metadata(metadata_key) => match metadata_key.to_ascii_lowercase().as_str() {
                "timestamp" => ColumnOrigin::RowTime,
                // Flink CDC's name for the commit time.
                "op_ts" if definition.schemas.has_native_events => ColumnOrigin::RowTime,
                key @ ("database_name" | "schema_name" | "table_name") if definition.schemas.has_native_events => {
                    envelope_metadata(
                        &format!("value.source.{}", key.trim_end_matches("_name")),
                        &data_type,
                        column.name.at,
                    )?
                }
                "partition" => ColumnOrigin::RowPartition,
                "offset" => ColumnOrigin::RowOffset,
                "headers" => ColumnOrigin::Headers,
                TYPE_METADATA if definition.has_record_types() => match data_type {
                    Type::String => ColumnOrigin::RowType,
                    _ => {
                        return Err(Error::at(column.name.at, format!("'{TYPE_METADATA}' is not a {data_type}"))
                            .expected("STRING"));
                    }
                },
                other if definition.is_changelog() && other.starts_with("value.") => {
                    envelope_metadata(other, &data_type.in_millis(), column.name.at)?
                }
                other => {
                    let error = Error::at(column.name.at, format!("there is no metadata '{other}'"));
                    return Err(error.expected(match definition.schemas.has_native_events {
                        true => "'database_name', 'schema_name', 'table_name', 'op_ts' or 'offset'",
                        false => "'timestamp', 'partition', 'offset' or 'headers'",
                    }));
                }
            },
            // `PROCTIME()` is the log append time, so that it is the same on every replica and on
            // every replay.
            sql::ColumnOrigin::Computed(_) if is_proctime(column) => ColumnOrigin::RowTime,
            // A placeholder origin that is never read: the column's expression is used instead.
            sql::ColumnOrigin::Computed(_) => ColumnOrigin::Value(usize::MAX),
        };
        // The timestamps of records and of change events have milliseconds.
        let is_metadata = matches!(column.origin, sql::ColumnOrigin::Metadata(_));
        let data_type = if is_metadata { data_type.in_millis() } else { data_type };
        let data_type = if is_proctime(column) { Type::Timestamp } else { data_type };
        let logical_type = logical::declared(&column.data_type, &data_type, rules);
        let pg_type = column.data_type.pg_type.map(|it| (it, column.data_type.length.map(|(length, _)| length)));
        let element = if let Type::Array(element) = &data_type { element } else { &data_type };
        let is_time = matches!(element.in_millis(), Type::Timestamp | Type::Time);
        let is_rounded = is_time && rules.has_postgres_times && rules.corrections.rounds_inserted_times;
        let time_digits = column.data_type.time_digits.filter(|digits| is_rounded && *digits < 6 && *digits != 3);
        let column = DefinitionColumn::new(name, logical_type, origin);
        definition.columns.push(DefinitionColumn { pg_type, time_digits, ..column });
    }
    if rules.corrections.orders_key_fields {
        // Flink writes a key's fields in the order of `PRIMARY KEY` or `key.fields`.
        let declared = |index: &usize| key_fields.iter().position(|name| *name == define.columns[*index].name.text);
        let mut keys = definition.key_columns();
        keys.sort_by_key(declared);
        for (position, index) in keys.into_iter().enumerate() {
            definition.columns[index].origin = ColumnOrigin::Key(position);
        }
    }
    // Expressions are compiled last, because they can use any column.
    for (index, column) in define.columns.iter().enumerate() {
        if let sql::ColumnOrigin::Computed(expr) = &column.origin
            && !is_proctime(column)
        {
            let typed = compile_expr(expr, &mut RowResolver(&Scope::new(definition, None, session, context)))?;
            definition.columns[index].logical_type =
                Lineage::of_definition(definition).expr(&typed.expr).refine(&typed.data_type);
            definition.columns[index].data_type = typed.data_type;
            definition.columns[index].computed = Some(typed.expr);
        }
    }
    Ok(())
}

/// The origin of a metadata column of Debezium's formats.
fn envelope_metadata(key: &str, data_type: &Type, at: Location) -> Result<ColumnOrigin, Error> {
    let known = [
        ("value.ingestion-timestamp", "ts_ms", Type::Timestamp),
        ("value.source.timestamp", "source.ts_ms", Type::Timestamp),
        ("value.source.database", "source.db", Type::String),
        ("value.source.schema", "source.schema", Type::String),
        ("value.source.table", "source.table", Type::String),
    ];
    match known.iter().find(|(name, ..)| *name == key) {
        Some((_, field, expected)) if expected == data_type => Ok(ColumnOrigin::Envelope((*field).to_owned())),
        Some((.., expected)) => {
            Err(Error::at(at, format!("'{key}' is not a {data_type}")).expected(expected.to_string()))
        }
        None => {
            let error = Error::unsupported(at, format!("the metadata '{key}' is not supported"));
            Err(error.expected(known.map(|(name, ..)| name).join(", ")))
        }
    }
}

/// Whether a column is `name AS PROCTIME()`.
pub(super) fn is_proctime(column: &sql::ColumnDef) -> bool {
    let sql::ColumnOrigin::Computed(expr) = &column.origin else { return false };
    matches!(expr.as_ref(), ast::Expr::Function(call) if call.name.to_string().eq_ignore_ascii_case("PROCTIME"))
}

fn next_origin(counter: &mut usize, origin: fn(usize) -> ColumnOrigin) -> ColumnOrigin {
    *counter += 1;
    origin(*counter - 1)
}
