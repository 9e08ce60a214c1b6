//! Declares a topic by the latest schemas of its subjects.

use leat_pipeline::plan::ColumnOrigin;
use leat_planner::compile::{Definition, Subjects};
use leat_planner::sql::{self, Statement, StatementKind};
use leat_schema::SchemaType;
use leat_sql_runtime::Catalog;
use leat_values::value::Type;

use super::declaration::{self, key_column};
use super::sample::Schema;
use super::{Context, undeclared};
use crate::Failure;
use crate::schemas::{self, CallerSubjects};

/// The `CREATE STREAM` for a topic whose values have a subject. As for JSON, the first timestamp, or
/// else the first date, is the event time.
pub(super) async fn declare(cx: Context<'_>, topic: &str, sample: &Schema) -> Result<Option<Statement>, Failure> {
    let subjects = CallerSubjects::open(cx.server(), cx.out.caller()).await?;
    let format = |part: &str| {
        let latest = subjects.latest(&format!("{topic}-{part}"))?;
        Ok::<_, Failure>(latest.map(|latest| match latest.schema.schema_type() {
            SchemaType::Avro => "AVRO",
            SchemaType::Protobuf => "PROTOBUF",
            SchemaType::Json => "JSON_SR",
        }))
    };
    let Some(value_format) = format("value")? else { return Ok(None) };
    let key_format = format("key")?;
    let (statement, source) = match with_columns(cx, topic, key_format.unwrap_or("KAFKA"), value_format).await {
        // The fields of the key may have the names of the value's.
        Err(_) if key_format.is_some() => with_columns(cx, topic, "NONE", value_format).await?,
        declared => declared?,
    };
    let StatementKind::Define(define) = &statement.kind else { return Ok(None) };
    let fields: Vec<_> =
        source.columns.iter().map(|column| (column.name.clone(), column.logical_type.clone())).collect();
    let declared = source.columns.iter().map(|column| {
        let role = if matches!(column.origin, ColumnOrigin::Key(_)) { " KEY" } else { "" };
        format!("{}{role}", sql::column_text(&column.name, &column.logical_type))
    });
    let columns: Vec<String> = key_column(&source, sample, &fields).into_iter().chain(declared).collect();
    let first_of = |wanted: Type| fields.iter().find(|(_, data_type)| data_type.data_type().in_millis() == wanted);
    let event_time = [Type::Timestamp, Type::TimestampMicros, Type::Date].into_iter().find_map(first_of);
    let options = Vec::from_iter(event_time.map(|(name, _)| ("timestamp", name.as_str())));
    declaration::parse(&define.text_with(&columns, &options)).map(Some)
}

async fn with_columns(
    cx: Context<'_>,
    topic: &str,
    key_format: &str,
    value_format: &str,
) -> Result<(Statement, Definition), Failure> {
    let bare = declaration::parse(&format!(
        "CREATE STREAM {} WITH (kafka_topic='{topic}', dialect='standard', key_format='{key_format}', \
         value_format='{value_format}')",
        sql::quote_identifier(topic)
    ))?;
    let inferred = schemas::add_columns(cx.server(), cx.out.caller(), &Catalog::default(), &bare, cx.settings).await?;
    let statement = inferred.map_or(bare, |(statement, _)| statement);
    undeclared::compile(cx, &statement).map(|definition| (statement, definition))
}
