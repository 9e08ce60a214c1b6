//! Declares a topic by the schemas of its subjects, and by those that its records name.

use std::time::Duration;

use leat_metadata::ErrorKind;
use leat_plan::ColumnOrigin;
use leat_planner::compile::{Definition, RecordTypes, SchemaSample, Session, Subjects};
use leat_planner::sql::{self, Statement, StatementKind};
use leat_schema::SchemaType;
use leat_sql_runtime::Catalog;
use leat_values::value::Type;

use super::declaration::{self, key_column};
use super::sample::{self, SAMPLE_BYTES, Schema};
use super::{Context, undeclared};
use crate::schemas::{self, CallerSubjects};
use crate::{Failure, boxed};
use leat_values::logical::LogicalType;

/// How long a declaration with columns waits for a sample.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(2);

/// How many versions of a subject a sink follows at once.
const VERSIONS_MAX: usize = 100;

/// The record types of the topic that a statement declares. A topic that cannot be sampled has only
/// those of its subjects.
pub(crate) async fn record_types(cx: Context<'_>, statement: &Statement) -> RecordTypes {
    let source = RecordTypes::source_of(statement, &Session::from_settings(cx.settings.clone()));
    let (Some(source), StatementKind::Define(define)) = (source, &statement.kind) else {
        return RecordTypes::default();
    };
    let sample = sample::schema_of(cx, &source.topic, SAMPLE_BYTES);
    let sample = match define.columns.iter().any(|column| column.origin == sql::ColumnOrigin::Value) {
        true => tokio::time::timeout(SAMPLE_TIMEOUT, sample).await.unwrap_or(Ok(None)),
        false => sample.await,
    };
    let samples = sample.ok().flatten().map(|sample| sample.registered).unwrap_or_default();
    let subjects = CallerSubjects::open(cx.server(), cx.out.caller()).await;
    subjects.map(|subjects| RecordTypes::new(&source, &samples, &subjects)).unwrap_or_default()
}

/// The type of the newest schema that a sample names. With `is_key`, the subject must be named after
/// a record, because a binary number can look like a schema id.
fn sampled_format(
    subjects: &CallerSubjects<'_>,
    sample: &SchemaSample,
    is_key: bool,
) -> Result<Option<SchemaType>, Failure> {
    let mut refusal = None;
    for key in sample.keys().rev().filter(|_| sample.is_framed()) {
        match subjects.with_subjects(key) {
            Ok((_, names)) if is_key && names.iter().all(|it| it.ends_with("-key") || it.ends_with("-value")) => {}
            Ok((registered, _)) => return Ok(Some(registered.schema.schema_type())),
            Err(failure) if is_key || failure.kind() == ErrorKind::NotFound => {}
            Err(failure) => refusal = Some(failure),
        }
    }
    refusal.map_or(Ok(None), Err)
}

/// The `CREATE STREAM` for a topic whose values have schemas, and its record types. As for JSON, the
/// first timestamp, or else the first date, is the event time.
pub(super) async fn declare(
    cx: Context<'_>,
    topic: &str,
    sample: &Schema,
) -> Result<Option<(Statement, RecordTypes)>, Failure> {
    let subjects = CallerSubjects::open(cx.server(), cx.out.caller()).await?;
    let format = |part: &str, sample: &SchemaSample| {
        let schema_type = match subjects.latest(&format!("{topic}-{part}"))? {
            Some(latest) => Some(latest.schema.schema_type()),
            None => sampled_format(&subjects, sample, part == "key")?,
        };
        Ok::<_, Failure>(schema_type.map(|schema_type| match schema_type {
            SchemaType::Avro => "AVRO",
            SchemaType::Protobuf => "PROTOBUF",
            SchemaType::Json => "JSON_SR",
        }))
    };
    let [keys, values] = &sample.registered;
    let Some(value_format) = format("value", values)? else { return Ok(None) };
    let key_format = format("key", keys)?;
    let with_key =
        |key_format: &'static str| with_columns(cx, (topic, None), [key_format, value_format], sample, &subjects);
    let (statement, source, types) = match with_key(key_format.unwrap_or("KAFKA")).await {
        // The fields of the key may have the names of the value's.
        Err(_) if key_format.is_some() => with_key("NONE").await?,
        declared => declared?,
    };
    let StatementKind::Define(define) = &statement.kind else { return Ok(None) };
    let fields: Vec<_> =
        source.columns.iter().map(|column| (column.name.clone(), column.logical_type.clone())).collect();
    let mut all = fields.clone();
    for (name, data_type) in boxed(earlier_columns(cx, topic, value_format, sample, &subjects)).await? {
        add_field(&mut all, name, data_type);
    }
    let declared = all.iter().enumerate().map(|(index, (name, data_type))| {
        let role = match source.columns.get(index).map(|it| &it.origin) {
            Some(ColumnOrigin::Key(_)) => " KEY".to_owned(),
            Some(ColumnOrigin::RowType) => RecordTypes::column_role(),
            _ => String::new(),
        };
        format!("{}{role}", sql::column_text(name, data_type))
    });
    let columns: Vec<String> = key_column(&source, sample, &fields).into_iter().chain(declared).collect();
    let is_time = |it: Type| it.is_timestamp() || it == Type::Date;
    let fields =
        Vec::from_iter(fields.into_iter().filter(|it| is_time(it.1.data_type()) && !types.is_partial(&source, &it.0)));
    let first_of = |wanted: Type| fields.iter().find(|(_, data_type)| data_type.data_type().in_millis() == wanted);
    let event_time = [Type::Timestamp, Type::TimestampMicros, Type::Date].into_iter().find_map(first_of);
    let options = Vec::from_iter(event_time.map(|(name, _)| ("timestamp", name.as_str())));
    declaration::parse(&define.text_with(&columns, &options)).map(|statement| Some((statement, types)))
}

/// Adds a field, or else its members to the one of that name.
fn add_field(fields: &mut Vec<(String, LogicalType)>, name: String, data_type: LogicalType) {
    match fields.iter_mut().find(|it| it.0.eq_ignore_ascii_case(&name)) {
        Some((_, existing)) => add_members(existing, data_type),
        None => fields.push((name, data_type)),
    }
}

fn add_members(target: &mut LogicalType, other: LogicalType) {
    match (target, other) {
        (LogicalType::Struct(fields), LogicalType::Struct(others)) => {
            others.into_iter().for_each(|(name, data_type)| add_field(fields, name, data_type));
        }
        (LogicalType::Array(item), LogicalType::Array(other))
        | (LogicalType::Map(_, item), LogicalType::Map(_, other)) => add_members(item, *other),
        _ => {}
    }
}

/// For a sink that follows the registry: the fields of the versions since its own, and its own. Its unread records can
/// have those, although the latest version lacks them.
async fn earlier_columns(
    cx: Context<'_>,
    topic: &str,
    value_format: &str,
    sample: &Schema,
    subjects: &CallerSubjects<'_>,
) -> Result<Vec<(String, LogicalType)>, Failure> {
    let (image, mut columns) = (cx.server().image(), Vec::new());
    let catalog = cx.pipelines.catalog(&image);
    let sink = cx.out.evolved.as_ref().and_then(|it| catalog.definitions.get(&it.connector.name));
    let Some(input) = sink.and_then(Definition::sink_input).map(|it| &it.source) else { return Ok(columns) };
    let own = input.schemas.value.reader.as_ref().and_then(|it| it.id);
    let versions = image.schemas().subject(&format!("{topic}-value")).map_or(&[][..], |it| &it.versions[..]);
    for version in versions.iter().rev().take_while(|it| Some(it.id) != own).take(VERSIONS_MAX) {
        let (_, source, _) =
            with_columns(cx, (topic, Some(version.id)), ["NONE", value_format], sample, subjects).await?;
        columns.extend(source.columns.into_iter().map(|it| (it.name, it.logical_type)));
    }
    let is_value =
        |name: &str| input.columns.iter().any(|it| it.name == name && matches!(it.origin, ColumnOrigin::Value(_)));
    columns.extend(sink.iter().flat_map(|it| it.physical_columns().0).filter(|it| is_value(&it.0)));
    Ok(columns)
}

/// The columns are those of the value's schema with this id, or else of the latest.
async fn with_columns(
    cx: Context<'_>,
    (topic, schema_id): (&str, Option<i32>),
    [key_format, value_format]: [&str; 2],
    sample: &Schema,
    subjects: &CallerSubjects<'_>,
) -> Result<(Statement, Definition, RecordTypes), Failure> {
    let bare = declaration::parse(&format!(
        "CREATE STREAM {} WITH (kafka_topic='{topic}', dialect='standard', key_format='{key_format}', \
         value_format='{value_format}'{})",
        sql::quote_identifier(topic),
        schema_id.map_or_else(String::new, |id| format!(", value_schema_id={id}"))
    ))?;
    let source = RecordTypes::source_of(&bare, &Session::from_settings(cx.settings.clone()));
    let types = source.map(|source| RecordTypes::new(&source, &sample.registered, subjects)).unwrap_or_default();
    let inferred =
        schemas::add_columns(cx.server(), cx.out.caller(), &Catalog::default(), &bare, cx.settings, &types).await?;
    let statement = inferred.map_or(bare, |(statement, _)| statement);
    undeclared::compile(cx, &statement).map(|definition| (statement, definition, types))
}
