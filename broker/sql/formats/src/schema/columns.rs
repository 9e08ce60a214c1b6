//! Derives a schema from columns, and infers columns from a schema, in any encoding.

use leat_plan::{Conventions, Encoding, SchemaFormat};
use leat_schema::Schema;
use leat_values::logical::{LogicalType, data_types, logical_types};

use super::{SchemaError, avro, json, message_indexes, protobuf};

/// The schema for these fields. Those of ksqlDB and Flink have no logical types.
pub fn derive(
    format: SchemaFormat,
    fields: &[(String, LogicalType)],
    full_name: Option<&str>,
    is_unwrapped: bool,
) -> Result<String, SchemaError> {
    let derive = match format.encoding {
        Encoding::Avro => avro::derive,
        Encoding::Protobuf => protobuf::derive,
        Encoding::Json => json::derive,
    };
    let plain = (format.conventions != Conventions::Standard).then(|| logical_types(&data_types(fields)));
    derive(plain.as_deref().unwrap_or(fields), full_name, format.mapping(is_unwrapped, false))
        .map_err(SchemaError::Incompatible)
}

/// The paths, such as `$.span.start`, of the times that a schema encodes as a number of nanoseconds.
/// Long names are shortened.
pub fn nanosecond_fields(format: SchemaFormat, schema: &Schema) -> Vec<String> {
    if let Schema::Avro(schema) = schema {
        avro::nanosecond_fields(schema, format.mapping(false, false))
    } else {
        Vec::new()
    }
}

/// The type of the whole payload that a schema describes.
pub fn infer(format: SchemaFormat, schema: &Schema, full_name: Option<&str>) -> Result<LogicalType, SchemaError> {
    let mapping = format.mapping(false, false);
    let inferred = match (schema, format.encoding) {
        (Schema::Avro(schema), Encoding::Avro) => avro::infer(schema, mapping),
        (Schema::Protobuf(file), Encoding::Protobuf) => {
            protobuf::infer(file, &message_indexes(file, full_name)?, mapping)
        }
        (Schema::Json(schema), Encoding::Json) => json::infer(schema, mapping),
        _ => return Err(SchemaError::OtherType { found: schema.schema_type(), expected: format.schema_type() }),
    };
    inferred.map_err(SchemaError::Incompatible)
}
