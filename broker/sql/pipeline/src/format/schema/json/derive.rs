//! The JSON Schema of SQL columns.

use leat_values::decimal::DIGITS_MAX;
use leat_values::value::Type;
use serde_json::{Map, Value};

use super::{DATE, DECIMAL, PRECISION, TIME, TIMESTAMP};
use crate::format::schema::Mapping;

/// The text of the schema that describes these columns as JSON. `full_name` becomes the title of
/// the outermost object.
///
/// It is ksqlDB's schema, except that a map is an object, as the JSON writer writes it, and not an
/// array of entries. Kafka Connect reads both as a map.
///
/// # Errors
/// Fails, naming the column, if JSON has no form for a type.
pub fn derive(fields: &[(String, Type)], full_name: Option<&str>, mapping: Mapping) -> Result<String, String> {
    let schema = match fields {
        _ if !mapping.is_unwrapped => object(fields, full_name)?,
        [(_, Type::Struct(fields))] => nullable(object(fields, full_name)?, None),
        [(name, data_type)] => nullable(of_type(data_type).map_err(|why| format!("{name}: {why}"))?, None),
        _ => return Err(format!("an unwrapped payload has one column, not {}", fields.len())),
    };
    Ok(schema.to_string())
}

fn object(fields: &[(String, Type)], title: Option<&str>) -> Result<Value, String> {
    let mut properties = Map::new();
    for (index, (name, data_type)) in fields.iter().enumerate() {
        let schema = of_type(data_type).map_err(|why| format!("{name}: {why}"))?;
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

fn of_type(data_type: &Type) -> Result<Value, String> {
    Ok(match data_type {
        Type::Boolean => typed("boolean"),
        Type::String => typed("string"),
        Type::Integer => connect_typed("integer", "int32", None),
        Type::BigInt | Type::Interval | Type::IntervalMicros => connect_typed("integer", "int64", None),
        Type::Double => connect_typed("number", "float64", None),
        Type::Bytes => connect_typed("string", "bytes", None),
        Type::TimestampMicros | Type::TimeMicros => typed("number"),
        Type::Date => connect_typed("integer", "int32", Some(DATE)),
        Type::Time => connect_typed("integer", "int32", Some(TIME)),
        Type::Timestamp => connect_typed("integer", "int64", Some(TIMESTAMP)),
        Type::Decimal(precision, scale) => {
            let mut schema = connect_typed("number", "bytes", Some(DECIMAL));
            schema["connect.parameters"]["scale"] = scale.to_string().into();
            schema["connect.parameters"][PRECISION] = DIGITS_MAX.min(*precision).to_string().into();
            schema
        }
        Type::Array(element) => {
            let mut schema = typed("array");
            schema["items"] = nullable(of_type(element)?, None);
            schema
        }
        Type::Map(key, value) if **key == Type::String => {
            let mut schema = connect_typed("object", "map", None);
            schema["additionalProperties"] = nullable(of_type(value)?, None);
            schema
        }
        Type::Struct(fields) => object(fields, None)?,
        Type::Map(..) => return Err("JSON Schema supports only MAP types with STRING keys".to_owned()),
        Type::Null => return Err(format!("JSON Schema has no type for {data_type}: use a CAST")),
    })
}

fn typed(json_type: &str) -> Value {
    let mut schema = Value::Null;
    schema["type"] = json_type.into();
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
