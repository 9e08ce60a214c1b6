//! The values of a push query's rows: as in a JSON record, except that a decimal is a string if a
//! client that reads numbers as doubles would lose digits.

use std::collections::BTreeMap;

use leat_plan::{Format, TimestampFormat};
use leat_values::decimal::Decimal;
use leat_values::value::{Type, Value};
use serde_json::Value as Json;
use serde_json::value::RawValue;

use super::encode_unwrapped;

/// Decimals with at most this many significant digits survive the conversion to a double.
const DOUBLE_EXACT_DIGITS: usize = 15;

/// Converts a value of the given type.
pub fn to_push_json(data_type: &Type, value: &Value, timestamps: TimestampFormat) -> Json {
    match (value, data_type) {
        (Value::Null, _) => Json::Null,
        (Value::Int(int), Type::Integer | Type::BigInt) => Json::from(*int),
        (Value::String(text), _) => Json::String(text.to_string()),
        _ => {
            let mut json = Vec::new();
            encode_unwrapped(&(String::new(), data_type.clone()), value, Format::Json, timestamps, &mut json);
            serde_json::from_slice(&json).map_or(Json::Null, |json| convert(json, data_type))
        }
    }
}

/// Converts the given fields of an encoded JSON object. A missing field is null.
fn object_to_push_json<'a>(object: &[u8], fields: impl Iterator<Item = (&'a str, &'a Type)>) -> Vec<Json> {
    let object: BTreeMap<String, &RawValue> = serde_json::from_slice(object).unwrap_or_default();
    fields.map(|(name, data_type)| object.get(name).map_or(Json::Null, |json| convert(json, data_type))).collect()
}

fn convert(json: &RawValue, data_type: &Type) -> Json {
    let text = json.get();
    let converted = match data_type {
        _ if text == "null" => None,
        _ if data_type.is_micros() && text.parse::<f64>().is_ok_and(|it| it.to_string() != text) => {
            Some(Json::String(text.to_owned()))
        }
        Type::Decimal(..) if loses_digits(text) => Some(Json::String(text.to_owned())),
        Type::Array(element) => {
            let elements = serde_json::from_str::<Vec<&RawValue>>(text).ok();
            elements.map(|elements| elements.into_iter().map(|json| convert(json, element)).collect())
        }
        Type::Map(_, value) => {
            let entries = serde_json::from_str::<BTreeMap<String, &RawValue>>(text).ok();
            entries.map(|entries| entries.into_iter().map(|(key, json)| (key, convert(json, value))).collect())
        }
        Type::Struct(fields) => {
            let values = object_to_push_json(text.as_bytes(), fields.iter().map(|(name, of)| (name.as_str(), of)));
            Some(fields.iter().map(|(name, _)| name.clone()).zip(values).collect())
        }
        _ => None,
    };
    converted.unwrap_or_else(|| serde_json::from_str(text).unwrap_or_default())
}

/// Whether a decimal is neither a 64-bit integer nor exact as a double.
fn loses_digits(text: &str) -> bool {
    let significant_digits = |decimal: Decimal| decimal.unscaled().unsigned_abs().to_string().trim_matches('0').len();
    text.parse::<i64>().is_err() && Decimal::parse(text).is_some_and(|it| significant_digits(it) > DOUBLE_EXACT_DIGITS)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_decimal_is_a_number_unless_that_loses_digits() {
        let decimal = Type::Decimal(38, 18);
        let nested = Type::Struct(vec![
            ("list".to_owned(), Type::Array(Box::new(decimal.clone()))),
            ("map".to_owned(), Type::string_keyed_map(decimal.clone())),
        ]);
        let object = br#"{"a":1.500000000000000000,"b":123456789012345678,"c":-123456789012345678.91,
            "d":{"list":[0.1234567890123456,null,2.5],"map":{"k":12345678901234567890123}}}"#;
        let fields = [("a", &decimal), ("b", &decimal), ("c", &decimal), ("d", &nested), ("e", &nested)];
        let nested = json!({"list": ["0.1234567890123456", null, 2.5], "map": {"k": "12345678901234567890123"}});
        assert_eq!(
            Json::from(object_to_push_json(object, fields.into_iter())),
            json!([1.5, 123_456_789_012_345_678_i64, "-123456789012345678.91", nested, null])
        );
    }
}
