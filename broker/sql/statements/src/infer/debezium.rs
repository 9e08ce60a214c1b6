//! Infers a table from Debezium's events in JSON, and recognizes them in an undeclared topic.

use leat_formats::debezium::{self, InferredTable};
use leat_metadata::ErrorKind;
use leat_plan::Format;
use leat_planner::compile::{ChangelogInference, Definition, Session};
use leat_planner::notice::{Code, Notice};
use leat_planner::sql::{self, Define, Statement};
use leat_sql_runtime::Catalog;

use super::{Context, sample};
use crate::{Failure, ScriptError};

const NO_SCHEMA_NOTICE: Notice = Notice::constant(
    Code::InferredColumns,
    "The events have no schema, so dates and times are inferred as the numbers that Debezium writes, and decimals as \
     text in base64. To convert them, declare the database's types: SHOW CREATE prints the statement to edit.",
);

/// The declaration with its columns; `None` unless it is in `debezium-json` and has none.
pub(super) async fn add_columns(
    cx: Context<'_>,
    catalog: &Catalog,
    (statement, define): (&Statement, &Define),
) -> Result<Option<Statement>, ScriptError> {
    let exists = !define.or_replace
        && catalog.definitions.find(&define.name).is_some_and(|it| !catalog.definitions.is_orphaned(&it.name));
    let inference = ChangelogInference::of(statement, &Session::from_settings(cx.settings.clone()));
    let Some(inference) = inference.filter(|it| it.definition.value_format == Format::Json && !exists) else {
        return Ok(None);
    };
    let topic = &inference.definition.topic;
    let inferred = sample::inspect(cx, topic, debezium::infer).await?;
    let Some(InferredTable { columns, key, has_schema, with_defaults }) = inferred else { return Ok(None) };
    let (text, mut notices) = inference.declare(&columns, &key).map_err(Failure::from)?;
    notices.extend((!has_schema).then_some(NO_SCHEMA_NOTICE));
    if !with_defaults.is_empty() {
        notices.push(Notice::new(Code::Semantics, format!(
            "Unless the connector has value.converter.replace.null.with.default=false, its events have the default in \
             place of NULL for these columns: {}.",
            with_defaults.join(", ")
        )));
    }
    let statement = sql::parse_with(&text, catalog.definitions.types()).map_err(Failure::from)?.pop();
    let statement = statement.ok_or_else(|| Failure::new(ErrorKind::Internal, "the inferred statement is empty"))?;
    cx.out.send_notices(notices).await.map(|()| Some(statement))
}

/// Says how to read an undeclared topic as a table, if it has change events.
pub(super) fn table_notice(stream: &Definition) -> Option<Notice> {
    let format = match stream.value_format {
        Format::Json => "debezium-json",
        Format::Schema(format) if format.schema_type() == leat_schema::SchemaType::Avro => "debezium-avro-confluent",
        _ => return None,
    };
    let (topic, fields) = (&stream.topic, stream.columns.iter().map(|it| (it.name.clone(), it.data_type.clone())));
    debezium::is_envelope(&Vec::from_iter(fields)).then(|| {
        let name = topic.rsplit_once('.').map_or_else(|| format!("{topic}_table"), |(_, table)| table.to_owned());
        Notice::new(
            Code::InferredColumns,
            format!(
                "Topic {topic} has change events of Debezium, and each is a row here. To read the database's table: \
             CREATE TABLE {} WITH ('connector'='kafka', 'topic'='{topic}', 'format'='{format}');",
                sql::quote_identifier(&name)
            ),
        )
    })
}
