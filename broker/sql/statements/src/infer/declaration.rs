//! Writes inferred columns into a `CREATE STREAM` or `CREATE TABLE` that has none.

use leat_formats::infer::ValueSchema;
use leat_metadata::ErrorKind;
use leat_plan::{ColumnOrigin, Format};
use leat_planner::compile::{Action, Definition, Dialect, LENIENT_OPTION, RecordTypes, SourceKind};
use leat_planner::notice::{Code, Notice};
use leat_planner::sql::{self, COLUMNS_MAX, Define, Statement, StatementKind};
use leat_sql_runtime::Catalog;
use leat_values::logical::LogicalType;
use leat_values::value::Type;

use super::Context;
use super::outliers::Outliers;
use super::sample::Schema;
use super::usage::{InferredSchema, Usage};
use crate::{Event, Failure, ScriptError, schemas, settings};

/// The column of the record's key. `_` is appended while a field of the value has this name.
const KEY_COLUMN: &str = "ROWKEY";

/// The only column of values that are not JSON objects.
pub(super) const VALUE_COLUMN: &str = "value";

/// The maximum size of the column list, which is stored in the metadata.
const COLUMNS_BYTES_MAX: usize = 256 << 10;

/// A larger column is declared as a string, which holds its JSON text.
const COLUMN_BYTES_MAX: usize = COLUMNS_BYTES_MAX / 4;

const DIALECT_HINT: &str = " Its dialect is ksqlDB's, in which a continuous GROUP BY drops rows with a null key: \
                            dialect='standard' in WITH keeps them.";

/// A statement with inferred columns.
pub(super) struct Declaration {
    pub(super) statement: Statement,
    /// Says that some fields have no column.
    pub(super) notice: Option<Notice>,
    pub(super) outliers: Outliers,
}

impl Declaration {
    /// Adds columns to `define`, which compiles to `source` without them. With `finds_event_time`,
    /// the first timestamp, or else the first date, is the event time. `None` if the values have no
    /// columns in their format.
    pub(super) fn new(
        cx: Context<'_>,
        define: &Define,
        source: &Definition,
        schema: &Schema,
        finds_event_time: bool,
    ) -> Result<Option<Declaration>, Failure> {
        let option = |name: &str| define.settings.iter().find(|it| it.name == name).map(|it| it.value.as_str());
        let has_format = ["value_format", "value.format", "format"].into_iter().any(|name| option(name).is_some());
        let mut options = Vec::new();
        let mut fields = match (&schema.values, source.value_format) {
            (ValueSchema::Objects(fields), Format::Json)
                if option("wrap_single_value").is_none() || fields.len() > 1 =>
            {
                let typed = |(name, guessed): &(String, Type)| match schema.profile.declared_type(name) {
                    Some(declared) if source.dialect.is_standard() => (name.clone(), declared),
                    Some(declared) => (name.clone(), declared.replacing(&Type::Integer, &LogicalType::BigInt)),
                    // This dialect writes times as integers, which have no room for microseconds.
                    None if source.dialect == Dialect::Ksql => {
                        let in_millis = |scalar: &LogicalType| LogicalType::from(scalar.data_type().in_millis());
                        (name.clone(), LogicalType::from(guessed).map_scalars(&in_millis))
                    }
                    None => (name.clone(), guessed.into()),
                };
                fields.iter().map(typed).collect::<Vec<_>>()
            }
            (ValueSchema::Text | ValueSchema::Empty, Format::Json)
                if !has_format && source.dialect != Dialect::Flink =>
            {
                options.push(("value_format", "KAFKA"));
                vec![(VALUE_COLUMN.to_owned(), LogicalType::String)]
            }
            (_, Format::Kafka) => vec![(VALUE_COLUMN.to_owned(), LogicalType::from(&schema.primitive_value))],
            _ => return Ok(None),
        };
        let outliers = Outliers::retype(cx, source, schema, &mut fields);
        // A pattern parses a string.
        let parsed_column = option("timestamp").filter(|_| option("timestamp_format").is_some());
        for (name, data_type) in &mut fields {
            if parsed_column.is_some_and(|column| column.eq_ignore_ascii_case(name)) {
                *data_type = LogicalType::String;
            }
        }
        let mut columns: Vec<String> = key_column(source, schema, &fields).into_iter().collect();
        let (declared, omitted) = fields.split_at(push_columns(&fields, &mut columns));
        let first_of = |wanted: Type| {
            declared
                .iter()
                .filter(|(name, _)| !schema.rare_times.contains(name))
                .find(|(_, data_type)| data_type.data_type().in_millis() == wanted)
        };
        let event_time = first_of(Type::Timestamp).or_else(|| first_of(Type::Date)).filter(|_| finds_event_time);
        options.extend(event_time.map(|(name, _)| ("timestamp", name.as_str())));
        // A column that is too large is declared as a string.
        let typed = declared.iter().filter(|(name, it)| sql::column_text(name, it).len() <= COLUMN_BYTES_MAX);
        let lenient = Vec::from_iter(typed.flat_map(|(name, _)| outliers.lenient_names(name)));
        let names = lenient.join(";");
        options.extend(lenient.first().map(|_| (LENIENT_OPTION, names.as_str())));
        let notice = omitted.first().map(|(name, _)| {
            Notice::new(
                Code::InferredColumns,
                format!(
                    "The records of topic {} have {} fields, and only the {} before '{}' are columns. To read others, \
                     declare them with CREATE STREAM.",
                    source.topic,
                    fields.len(),
                    declared.len(),
                    leat_values::expr::shorten(name),
                ),
            )
        });
        if declared.is_empty() {
            return Ok(None);
        }
        Ok(Some(Declaration { statement: parse(&define.text_with(&columns, &options))?, notice, outliers }))
    }
}

/// Whether the inferred columns of JSON values have a type that only a header can have declared.
pub(crate) fn has_header_types(inferred: &Definition) -> bool {
    let is_declared = |it: &LogicalType| matches!(it.data_type(), Type::Integer | Type::Bytes);
    let mut values = inferred.columns.iter().filter(|column| matches!(column.origin, ColumnOrigin::Value(_)));
    inferred.value_format == Format::Json
        && !inferred.is_changelog()
        && values.any(|column| column.logical_type.contains(&is_declared))
}

/// Parses a generated statement.
pub(super) fn parse(text: &str) -> Result<Statement, Failure> {
    sql::parse(text)?.pop().ok_or_else(|| Failure::new(ErrorKind::Internal, "the inferred statement is empty"))
}

pub(super) fn key_column(source: &Definition, schema: &Schema, fields: &[(String, LogicalType)]) -> Option<String> {
    let data_type = match (source.key_format, source.dialect) {
        // Flink's options name the key columns, and a window hides the type of the key before it.
        (_, Dialect::Flink) => None,
        _ if source.key_window.is_some() => None,
        (Format::Kafka, _) => schema.primitive_key.as_ref(),
        // Only in ksqlDB's dialect is a single column the whole JSON key.
        (Format::Json, Dialect::Ksql) => schema.json_key.as_ref(),
        _ => None,
    }?;
    let mut name = KEY_COLUMN.to_owned();
    while fields.iter().any(|(field, _)| field.eq_ignore_ascii_case(&name)) {
        name.push('_');
    }
    let role = if source.kind == SourceKind::Table { "PRIMARY KEY" } else { "KEY" };
    Some(format!("{} {role}", column_text(&name, &data_type.into())))
}

/// Appends the leading fields that fit the limits, and returns their number.
fn push_columns(fields: &[(String, LogicalType)], columns: &mut Vec<String>) -> usize {
    let mut bytes = 0;
    for (index, (name, data_type)) in fields.iter().enumerate() {
        let column = column_text(name, data_type);
        bytes += column.len();
        if columns.len() == COLUMNS_MAX || bytes > COLUMNS_BYTES_MAX {
            return index;
        }
        columns.push(column);
    }
    fields.len()
}

fn column_text(name: &str, data_type: &LogicalType) -> String {
    let text = sql::column_text(name, data_type);
    if text.len() <= COLUMN_BYTES_MAX { text } else { sql::column_text(name, &LogicalType::String) }
}

/// Infers the columns of a `CREATE STREAM` or `CREATE TABLE` that has none, and returns the statement
/// with them. `None` for any other statement, and, after a notice, if there is nothing to infer.
pub(crate) async fn add_columns(
    cx: Context<'_>,
    catalog: &Catalog,
    statement: &Statement,
    types: &RecordTypes,
) -> Result<Option<Statement>, ScriptError> {
    let StatementKind::Define(define) = &statement.kind else { return Ok(None) };
    if define.connector_kind().is_some() {
        return Ok(None);
    }
    let registered = schemas::add_columns(cx.server(), cx.out.caller(), catalog, statement, cx.settings, types).await?;
    if let Some((statement, notices)) = registered {
        return cx.out.send_notices(notices).await.map(|()| Some(statement));
    }
    if let Some(statement) = super::debezium::add_columns(cx, catalog, (statement, define)).await? {
        return Ok(Some(statement));
    }
    if !define.columns.is_empty() || define.watermark.is_some() || !define.primary_key.is_empty() {
        return Ok(None);
    }
    // The event time can only be compiled once there are columns.
    let mut timeless = define.clone();
    timeless.settings.retain(|setting| setting.name != "timestamp");
    let timeless = Statement { kind: StatementKind::Define(timeless), ..statement.clone() };
    let compiled = settings::compile(cx.server(), catalog, &timeless, cx.settings, false)?;
    let Action::Define { definition: source, already_exists: false, .. } = compiled.action else { return Ok(None) };
    let (name, topic) = (&source.name, &source.topic);
    let usage = Usage::Declaration { text: String::new(), has_wildcard: false };
    let inferred = if cx.can_infer() { usage.schema_of(cx, topic).await? } else { None };
    let reason = match inferred.filter(|inferred| inferred.schema.values != ValueSchema::Empty) {
        None if !cx.can_infer() => "inferring them needs rules version 3".to_owned(),
        None => match cx.authorizer.missing_read_permission(topic) {
            Some(missing) => format!("they cannot be inferred, because {missing}"),
            None => format!("there are no readable records in topic {topic} to infer them from"),
        },
        Some(InferredSchema { schema, mut notices }) => match Declaration::new(cx, define, &source, &schema, false)? {
            None => format!("they cannot be inferred from the format of the values in topic {topic}"),
            Some(Declaration { statement, notice, outliers }) => {
                notices.extend(outliers.warnings(topic, &usage));
                let has_dialect = define.settings.iter().any(|setting| setting.name == "dialect");
                let hint = if source.dialect == Dialect::Ksql && !has_dialect { DIALECT_HINT } else { "" };
                let origin =
                    format!("The columns of {name} are inferred from {} of topic {topic}.{hint}", schema.extent);
                cx.out.add_outcome(origin);
                for notice in notice.into_iter().chain(notices) {
                    cx.out.send(Event::Notice(notice)).await?;
                }
                return Ok(Some(statement));
            }
        },
    };
    let notice = Notice::new(
        Code::InferredColumns,
        format!("{name} has no columns: {reason}. List them in parentheses after the name."),
    );
    cx.out.send(Event::Notice(notice)).await.map(|()| None)
}
