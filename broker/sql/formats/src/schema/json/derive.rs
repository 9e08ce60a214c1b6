//! The JSON Schema of SQL columns.

use leat_plan::{Conventions, Mapping};
use leat_values::decimal::DIGITS_MAX;
use leat_values::logical::LogicalType;
use serde_json::{Map, Value};

use super::{DATE, DECIMAL, PRECISION, SQL_TYPE, TIME, TIMESTAMP};

/// The text of the schema that describes these columns as JSON. `full_name` becomes the title of
/// the outermost object.
///
/// It is ksqlDB's schema, except that a map is an object, as the JSON writer writes it, and not an
/// array of entries. Kafka Connect reads both as a map.
///
/// # Errors
/// Fails, naming the column, if JSON has no form for a type.
pub(crate) fn derive(
    fields: &[(String, LogicalType)],
    full_name: Option<&str>,
    mapping: Mapping,
) -> Result<String, String> {
    let is_standard = mapping.conventions == Conventions::Standard;
    let schema = match fields {
        _ if !mapping.is_unwrapped => object(fields, full_name, is_standard)?,
        [(_, LogicalType::Struct(fields))] => nullable(object(fields, full_name, is_standard)?, None),
        [(name, data_type)] => nullable(of_type(data_type, is_standard).map_err(|why| format!("{name}: {why}"))?, None),
        _ => return Err(format!("an unwrapped payload has one column, not {}", fields.len())),
    };
    Ok(schema.to_string())
}

fn object(fields: &[(String, LogicalType)], title: Option<&str>, is_standard: bool) -> Result<Value, String> {
    let mut properties = Map::new();
    for (index, (name, data_type)) in fields.iter().enumerate() {
        let schema = of_type(data_type, is_standard).map_err(|why| format!("{name}: {why}"))?;
        properties.insert(name.clone(), nullable(schema, Some(index)));
    }
    let mut schema = typed("object");
    if let Some(title) = title {
        schema["title"] = title.into();
    }
    if !properties.is_empty() {
        schema["properties"] = properties.into();
    }
    Ok(schema)
}

fn of_type(data_type: &LogicalType, is_standard: bool) -> Result<Value, String> {
    Ok(match data_type {
        LogicalType::Boolean => typed("boolean"),
        LogicalType::String => typed("string"),
        LogicalType::Integer => connect_typed("integer", "int32", None),
        LogicalType::TinyInt => connect_typed("integer", "int8", None),
        LogicalType::SmallInt => connect_typed("integer", "int16", None),
        LogicalType::Float => connect_typed("number", "float32", None),
        LogicalType::Uuid => formatted("uuid"),
        LogicalType::UnsignedTinyInt
        | LogicalType::UnsignedSmallInt
        | LogicalType::UnsignedInteger
        | LogicalType::UnsignedBigInt
        | LogicalType::Json
        | LogicalType::Postgres(..)
        | LogicalType::Binary(_) => annotated(of_type(&data_type.data_type().into(), is_standard)?, data_type),
        LogicalType::IntervalMicros => annotated(typed("number"), data_type),
        LogicalType::Interval if is_standard => annotated(connect_typed("integer", "int64", None), data_type),
        LogicalType::BigInt | LogicalType::Interval => connect_typed("integer", "int64", None),
        LogicalType::Double => connect_typed("number", "float64", None),
        LogicalType::Bytes => connect_typed("string", "bytes", None),
        LogicalType::TimestampMicros => formatted("date-time"),
        // The formats `time` and `date-time` need an offset.
        LogicalType::TimeMicros | LogicalType::LocalTimestamp | LogicalType::LocalTimestampMicros => {
            annotated(typed("string"), data_type)
        }
        LogicalType::Date if is_standard => formatted("date"),
        LogicalType::Date => connect_typed("integer", "int32", Some(DATE)),
        LogicalType::Time => connect_typed("integer", "int32", Some(TIME)),
        LogicalType::Timestamp => connect_typed("integer", "int64", Some(TIMESTAMP)),
        LogicalType::Decimal(precision, scale) => {
            let mut schema = connect_typed("number", "bytes", Some(DECIMAL));
            schema["connect.parameters"]["scale"] = scale.to_string().into();
            schema["connect.parameters"][PRECISION] = DIGITS_MAX.min(*precision).to_string().into();
            schema
        }
        LogicalType::Array(element) => {
            let mut schema = typed("array");
            schema["items"] = nullable(of_type(element, is_standard)?, None);
            schema
        }
        LogicalType::Map(key, value) if **key == LogicalType::String || is_standard => {
            let mut schema = connect_typed("object", "map", None);
            schema["additionalProperties"] = nullable(of_type(value, is_standard)?, None);
            if **key == LogicalType::String { schema } else { annotated(schema, key) }
        }
        LogicalType::Struct(fields) => object(fields, None, is_standard)?,
        LogicalType::Map(..) => return Err("JSON Schema supports only MAP types with STRING keys".to_owned()),
        LogicalType::Null if is_standard => typed("string"),
        LogicalType::Null => return Err(format!("JSON Schema has no type for {data_type}: use a CAST")),
    })
}

fn typed(json_type: &str) -> Value {
    let mut schema = Value::Null;
    schema["type"] = json_type.into();
    schema
}

fn formatted(format: &str) -> Value {
    let mut schema = typed("string");
    schema["format"] = format.into();
    schema
}

fn annotated(mut schema: Value, data_type: &LogicalType) -> Value {
    schema["connect.parameters"][SQL_TYPE] = data_type.to_string().into();
    schema
}

fn connect_typed(json_type: &str, connect_type: &str, logical_type: Option<&str>) -> Value {
    let mut schema = typed(json_type);
    if let Some(title) = logical_type {
        (schema["title"], schema["connect.version"]) = (title.into(), 1.into());
    }
    schema["connect.type"] = connect_type.into();
    schema
}

/// `index` is the position of a property, since JSON does not order them.
fn nullable(schema: Value, index: Option<usize>) -> Value {
    let mut union = Value::Null;
    if let Some(index) = index {
        union["connect.index"] = index.into();
    }
    union["oneOf"] = Value::Array(vec![typed("null"), schema]);
    union
}
