//! What Debezium sends for a large value that an update leaves unchanged, which PostgreSQL does not log.

use leat_values::value::{Type, Value};

pub(crate) const PLACEHOLDER: &str = "__debezium_unavailable_value";

/// Its forms as text: itself, `bytea` in base64 and in hex, `hstore`, and the element of a `uuid[]`.
const TEXTS: [&str; 5] = [
    PLACEHOLDER,
    "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==",
    "5f5f646562657a69756d5f756e617661696c61626c655f76616c7565",
    r#"{"__debezium_unavailable_value":"__debezium_unavailable_value"}"#,
    "b68a35a7-17ad-35b3-af2a-ae46edb4545a",
];

/// No placeholder is longer in JSON.
const JSON_BYTES_MAX: usize = 256;

pub(crate) fn is_placeholder(value: &Value) -> bool {
    match value {
        Value::String(text) => TEXTS.contains(&&**text),
        Value::Bytes(bytes) => **bytes == *PLACEHOLDER.as_bytes(),
        Value::Map(entries) => matches!(&entries[..], [(key, _)] if &**key == PLACEHOLDER),
        Value::Array(items) => match &items[..] {
            [item] => is_placeholder(item),
            items => items.iter().map(Value::as_int).eq(PLACEHOLDER.bytes().map(|byte| Some(i64::from(byte)))),
        },
        _ => false,
    }
}

/// Like [`is_placeholder`], before a conversion to the column's type has changed or rejected it.
pub(crate) fn is_json_placeholder(json: &[u8]) -> bool {
    let is_text = |json: &[u8]| matches!(json, [b'"', text @ .., b'"'] if TEXTS.iter().any(|it| it.as_bytes() == text));
    match json {
        _ if !(PLACEHOLDER.len()..=JSON_BYTES_MAX).contains(&json.len()) => false,
        [b'[', b'9', b'5', ..] => serde_json::from_slice::<Vec<u8>>(json).is_ok_and(|it| it == PLACEHOLDER.as_bytes()),
        [b'[', item @ .., b']'] => is_text(item.trim_ascii()),
        _ => is_text(json),
    }
}

/// Whether Debezium sends null instead for a column of this type.
pub fn lacks_placeholder(data_type: &Type) -> bool {
    let Type::Array(item) = data_type else { return false };
    !matches!(**item, Type::String | Type::Bytes | Type::Integer | Type::BigInt | Type::Date)
}
