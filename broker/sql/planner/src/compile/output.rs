//! The output of a plan: its formats, and its definition for downstream readers.

use super::catalog::{Definition, DefinitionColumn, Dialect, SourceKind};
use super::context::CompileContext;
use super::session::DialectRules;
use leat_plan::{ColumnOrigin, Field, Format, KeySource, Output, RecordSchemas, Unwrapped};
use leat_values::value::Type;

/// Builds an output with the formats of the source. Its name and topic are set later.
pub(super) fn output_of(
    source: &Definition,
    (key, value): (&[Field], &[Field]),
    windowed: bool,
    key_format: Format,
    rules: DialectRules,
    context: &CompileContext,
) -> Output {
    key.iter().chain(value).for_each(|field| super::postgresql::note_stored(field, context));
    let value_format = match source.value_format {
        Format::Kafka
            if !rules.corrections.preserves_records || value.len() != 1 || !fits_kafka_format(&value[0].data_type) =>
        {
            Format::Json
        }
        format => format,
    };
    Output {
        name: String::new(),
        topic: String::new(),
        partitions: None,
        is_table: false,
        key_format: if rules.has_ksql_records {
            key_format_in_ksql(source.key_format, key, windowed)
        } else {
            key_format
        },
        value_format,
        unwrapped: Unwrapped::default(),
        schemas: RecordSchemas::default(),
        key_source: if rules.corrections.preserves_records { KeySource::Row } else { KeySource::Legacy },
        keeps_headers: false,
        time: None,
        timestamps: source.timestamps,
        placement: leat_plan::Placement::Legacy,
        key_window: None,
    }
}

/// Whether ksqlDB's KAFKA format supports a type.
fn fits_kafka_format(data_type: &Type) -> bool {
    matches!(data_type, Type::Integer | Type::BigInt | Type::Double | Type::String | Type::Bytes)
}

/// The format of a result key in ksqlDB: that of the source's key, if it can hold the columns. A
/// windowed key is always JSON.
pub(super) fn key_format_in_ksql(source_format: Format, key: &[Field], windowed: bool) -> Format {
    let is_scalar = |data_type: &Type| !matches!(data_type, Type::Array(_) | Type::Map(..) | Type::Struct(_));
    match source_format {
        _ if windowed => Format::Json,
        Format::Kafka | Format::None => match key {
            [] => source_format,
            [field] if fits_kafka_format(&field.data_type) => Format::Kafka,
            _ => Format::Json,
        },
        Format::Delimited { .. } if !key.iter().all(|field| is_scalar(&field.data_type)) => Format::Json,
        format => format,
    }
}

/// The format of a result key that differs from the source's key.
pub(super) fn key_format_of(source: &Definition, key: &[Field]) -> Format {
    let is_single_primitive =
        matches!(key, [field] if field.data_type != Type::Timestamp && !field.data_type.is_micros());
    match source.key_format {
        Format::Kafka | Format::None if is_single_primitive => Format::Kafka,
        _ => Format::Json,
    }
}

/// The definition of an output's columns and formats, without anything about time.
pub(super) fn topic_definition(output: &Output, (key, value): (&[Field], &[Field]), dialect: Dialect) -> Definition {
    let column = |field: &Field, origin| DefinitionColumn::new(field.name.clone(), (&field.data_type).into(), origin);
    let keys = key.iter().enumerate().map(|(index, field)| column(field, ColumnOrigin::Key(index)));
    let values = value.iter().enumerate().map(|(index, field)| column(field, ColumnOrigin::Value(index)));
    Definition {
        kind: if output.is_table { SourceKind::Table } else { SourceKind::Stream },
        dialect,
        topic: output.topic.clone(),
        partitions: output.partitions,
        key_format: output.key_format,
        value_format: output.value_format,
        unwrapped: output.unwrapped,
        schemas: output.schemas.clone(),
        timestamps: output.timestamps,
        key_window: output.key_window,
        materialized: false,
        ..Definition::virtual_table(output.name.clone(), keys.chain(values).collect())
    }
}
