//! Formats values for display in query results.

use serde_json::{Map, Value as Json};

use leat_values::decimal::{DIGITS_MAX, Decimal};
use leat_values::value::{Type, Value};

/// A JSON number if a double represents all its digits, otherwise a string.
fn decimal(decimal: Decimal, data_type: &Type) -> Json {
    const DOUBLE_EXACT_DIGITS: u8 = 15;
    let double = decimal.to_double();
    let decimal = data_type.without_padding(decimal);
    let is_short = |it: Decimal| it.precision() <= DOUBLE_EXACT_DIGITS;
    // Optional places make a string only of a value that a double would change.
    let is_number = is_short(decimal)
        || (data_type.min_scale().and_then(|scale| decimal.fit(DIGITS_MAX, scale)).is_some_and(is_short)
            && Decimal::parse(&double.to_string()) == Some(decimal));
    match serde_json::Number::from_f64(double) {
        Some(number) if is_number => Json::Number(number),
        _ => Json::String(decimal.to_string()),
    }
}

/// Converts a value of the given type to JSON.
pub fn to_json(data_type: &Type, value: &Value) -> Json {
    match (value, data_type) {
        (Value::Null, _) => Json::Null,
        (Value::Bool(bool), _) => Json::Bool(*bool),
        (Value::Int(int), Type::Timestamp | Type::Date | Type::Time | Type::TimestampMicros | Type::TimeMicros) => {
            Json::String(leat_values::expr::format_value(&Value::Int(*int), data_type))
        }
        (Value::Int(micros), Type::IntervalMicros) if micros % 1_000 == 0 => Json::from(micros / 1_000),
        (Value::Int(micros), Type::IntervalMicros) => decimal(super::micros::to_number(*micros), data_type),
        (Value::Int(int), _) => Json::from(*int),
        (Value::Double(double), _) => serde_json::Number::from_f64(*double)
            .map_or_else(|| Json::String(leat_values::expr::format_double(*double)), Json::Number),
        (Value::Decimal(..), _) => value.as_decimal().map_or(Json::Null, |it| decimal(it, data_type)),
        (Value::String(text), _) => Json::String(text.to_string()),
        (Value::Bytes(bytes), _) => Json::String(bytes.iter().map(|byte| format!("{byte:02x}")).collect()),
        (Value::Array(values), Type::Array(data_type)) => {
            Json::Array(values.iter().map(|value| to_json(data_type, value)).collect())
        }
        (Value::Array(values), _) => Json::Array(values.iter().map(|value| to_json(&Type::Null, value)).collect()),
        (Value::Map(entries), data_type) => {
            let data_type = if let Type::Map(_, data_type) = data_type { data_type } else { &Type::Null };
            Json::Object(entries.iter().map(|(key, value)| (key.to_string(), to_json(data_type, value))).collect())
        }
        (Value::Struct(values), Type::Struct(fields)) => {
            let fields = fields.iter().zip(values);
            Json::Object(
                fields
                    .map(|((name, data_type), value)| (name.clone(), to_json(data_type, value)))
                    .collect::<Map<_, _>>(),
            )
        }
        (Value::Struct(values), _) => Json::Array(values.iter().map(|value| to_json(&Type::Null, value)).collect()),
    }
}
