//! The output of a plan: its formats, and its definition for downstream readers.

use super::catalog::{Definition, DefinitionColumn, Dialect, SourceKind};
use super::query::PlannedQuery;
use super::session::DialectRules;
use leat_plan::{
    Body, ColumnOrigin, Field, Format, KeySource, Output, Plan, RecordSchemas, TombstonePolicy, Unwrapped, Window,
};
use leat_values::expr::Expr;
use leat_values::value::Type;

/// Builds an output with the formats of the source. Its name and topic are set later.
pub(super) fn output_of(
    source: &Definition,
    (key, value): (&[Field], &[Field]),
    windowed: bool,
    key_format: Format,
    rules: DialectRules,
) -> Output {
    key.iter().chain(value).for_each(super::postgresql::note_stored);
    let value_format = match source.value_format {
        Format::Kafka if rules.is_v1() || value.len() != 1 || !fits_kafka_format(&value[0].data_type) => Format::Json,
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
        key_source: if rules.is_v1() { KeySource::Legacy } else { KeySource::Row },
        keeps_headers: false,
        time: None,
        timestamps: source.timestamps,
        placement: leat_plan::Placement::Legacy,
        key_window: None,
    }
}

/// Whether the result key contains a window.
pub(super) fn has_window(body: &Body) -> bool {
    matches!(body, Body::Aggregate(aggregate) if aggregate.window != Window::None)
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

/// The definition of a plan's output.
pub(super) fn output_definition(planned: &PlannedQuery, dialect: Dialect, replicas: Option<i16>) -> Definition {
    let output = &planned.plan.output;
    let plan = &planned.plan;
    // Projections and joins preserve the out-of-orderness of their input. Results of windows and of
    // OVER are in order.
    let out_of_orderness_ms = match plan.body {
        Body::Project { .. } | Body::Join(_) => plan.source.out_of_orderness_ms,
        Body::Aggregate(_) | Body::Over(_) => 0,
    };
    Definition {
        replicas,
        // If the rows are shuffled, readers take the event time from the output's time expression.
        // They receive no upstream watermark, because it refers to a different event time.
        event_time: output.time.clone().filter(|_| plan.body.is_shuffled()),
        time_column: time_column(plan),
        out_of_orderness_ms,
        idle_timeout_ms: plan.source.idle_timeout_ms,
        max_future_ms: planned.max_future_ms,
        windowed: planned.windowed,
        materialized: matches!(plan.body, Body::Aggregate(_)) || plan.source.tombstones == TombstonePolicy::Delete,
        ..topic_definition(output, plan.body.fields(), dialect)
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

/// The result column that equals the record's timestamp: the event time, or the last millisecond of
/// the window.
fn time_column(plan: &Plan) -> Option<usize> {
    let (key, value) = plan.body.fields();
    let time = match &plan.body {
        Body::Project { .. } => plan.source.event_time.clone(),
        Body::Over(over) => carried_time(plan, over.keys.len(), &over.projection),
        Body::Join(join) => carried_time(plan, join.stream_keys.len(), &join.stream_projection),
        Body::Aggregate(aggregate) => Some(super::aggregate::window_time(aggregate.keys.len())),
    };
    time.and_then(|time| key.iter().chain(value).position(|field| field.expr == time))
}

/// The event time's column in the row of a join or `OVER`, if it is among the `carried` values
/// projected from the input. These follow the key columns.
fn carried_time(plan: &Plan, key_count: usize, carried: &[Expr]) -> Option<Expr> {
    let index = carried.iter().position(|expr| Some(expr) == plan.source.event_time.as_ref())?;
    Some(Expr::Column(key_count + index))
}
