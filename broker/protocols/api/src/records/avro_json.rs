//! Converts the JSON encoding of Avro's specification, which Confluent's REST proxy takes, to the
//! binary one. It differs from the JSON that Leat prints: a union names its branch, bytes are code
//! points up to 255, and logical types do not apply.

use leat_schema::avro::binary::{put_bytes, put_len, put_long};
use leat_schema::avro::{Kind, NodeId, Schema};
use serde_json::Value;

use super::delivery::check_encoded_bytes;

/// The JSON parser's nesting limit bounds the recursion.
pub(super) fn encode(schema: &Schema, id: NodeId, value: &Value, out: &mut Vec<u8>) -> Result<(), String> {
    let kind = &schema[id].kind;
    match (kind, value) {
        (Kind::Union(branches), _) => {
            let (name, value) = match value {
                Value::Null => Some(("null", value)),
                Value::Object(members) if members.len() == 1 => members.iter().next().map(|(k, v)| (k.as_str(), v)),
                _ => None,
            }
            .ok_or(r#"expected null or a union's branch, as in {"string": "a"}"#)?;
            let index = branches.iter().position(|id| branch_name(&schema[*id].kind) == name);
            let index = index.ok_or_else(|| format!("the union has no branch {name:.100}"))?;
            put_len(out, index);
            encode(schema, branches[index], value, out)
        }
        (Kind::Record(record), Value::Object(members)) => {
            if let Some(name) = members.keys().find(|name| record.field(name).is_none()) {
                return Err(format!("record {} has no field {name:.100}", record.name.full()));
            }
            record.fields.iter().try_for_each(|field| {
                let encoded = match members.get(&field.name) {
                    Some(value) => encode(schema, field.node, value, out),
                    None if field.default.is_none() => return Err(format!("field {} is missing", field.name)),
                    None => {
                        check_encoded_bytes(out.len()).map_err(|error| error.message)?;
                        schema.encode_missing(field, out).map_err(|error| error.to_string())
                    }
                };
                encoded.map_err(|reason| format!("{}: {reason}", field.name))
            })
        }
        (Kind::Array(item), Value::Array(items)) => {
            put_len(out, items.len());
            items.iter().try_for_each(|value| encode(schema, *item, value, out))?;
            out.extend((!items.is_empty()).then_some(0));
            Ok(())
        }
        (Kind::Map(item), Value::Object(members)) => {
            put_len(out, members.len());
            for (key, value) in members {
                put_bytes(out, key.as_bytes());
                encode(schema, *item, value, out)?;
            }
            out.extend((!members.is_empty()).then_some(0));
            Ok(())
        }
        _ => encode_scalar(kind, value, out).ok_or_else(|| format!("expected a valid {}", branch_name(kind))),
    }
}

fn encode_scalar(kind: &Kind, value: &Value, out: &mut Vec<u8>) -> Option<()> {
    let bytes = || value.as_str()?.chars().map(|char| u8::try_from(char).ok()).collect::<Option<Vec<u8>>>();
    match kind {
        Kind::Null => value.as_null()?,
        Kind::Boolean => out.push(value.as_bool()?.into()),
        Kind::Int => put_long(out, i32::try_from(value.as_i64()?).ok()?.into()),
        Kind::Long => put_long(out, value.as_i64()?),
        Kind::Float => out.extend(Some(value.as_f64()? as f32).filter(|it| it.is_finite())?.to_le_bytes()),
        Kind::Double => out.extend(value.as_f64()?.to_le_bytes()),
        Kind::String => put_bytes(out, value.as_str()?.as_bytes()),
        Kind::Bytes => put_bytes(out, &bytes()?),
        Kind::Fixed(fixed) => out.extend(bytes().filter(|bytes| bytes.len() == fixed.size)?),
        Kind::Enum(it) => put_len(out, it.symbols.iter().position(|symbol| value == symbol)?),
        Kind::Array(_) | Kind::Map(_) | Kind::Union(_) | Kind::Record(_) => return None,
    }
    Some(())
}

fn branch_name(kind: &Kind) -> &str {
    kind.name().map_or(kind.keyword(), |name| name.full())
}
