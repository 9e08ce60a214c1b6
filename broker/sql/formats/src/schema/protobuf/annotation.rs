//! The parameters of the option `confluent.field_meta` that keep what Protobuf cannot express.

use leat_schema::protobuf::Field;
use leat_values::logical::LogicalType;

/// The name of the column, if Protobuf forbids it.
pub(in crate::schema) const NAME: &str = "leat.name";
/// The SQL type of a value, if another would be inferred.
pub(super) const TYPE: &str = "leat.type";
/// Marks the only field of a message that stands for a list or map within a list.
pub(super) const WRAPPED: &str = "leat.wrapped";

/// The scalar type that Leat or Kafka Connect has noted. It need not match the field's.
pub(super) fn logical_type(field: &Field) -> Option<LogicalType> {
    let is_scalar = |it: &LogicalType| {
        !matches!(it, LogicalType::Array(_) | LogicalType::Map(..) | LogicalType::Struct(_) | LogicalType::Null)
    };
    match field.parameter("connect.type") {
        Some("int8") => Some(LogicalType::TinyInt),
        Some("int16") => Some(LogicalType::SmallInt),
        _ => field.parameter(TYPE)?.parse().ok().filter(is_scalar),
    }
}

/// The options of a field with these parameters.
pub(super) fn options(parameters: &[(&str, String)]) -> String {
    let entry = |(key, value): &(&str, String)| {
        let escaped: Vec<String> = value.bytes().map(|byte| format!("\\{byte:03o}")).collect();
        format!("{{ key: '{key}', value: '{}' }}", escaped.concat())
    };
    match parameters.iter().map(entry).collect::<Vec<_>>().join(", ") {
        list if list.is_empty() => list,
        list => format!("[(confluent.field_meta) = {{ params: [{list}] }}]"),
    }
}
