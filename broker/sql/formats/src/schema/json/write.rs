//! Writes rows as JSON in the form that a schema asks for, and validates them.

use leat_json::write_string;
use leat_plan::{Conventions, Mapping, TimestampFormat};
use leat_schema::InvalidPayload;
use leat_schema::json::Schema;
use leat_values::expr::time::split_micros;
use leat_values::logical::LogicalType;
use leat_values::value::{Type, Value};
use serde_json::value::RawValue;

use super::ADDITIONAL;
use super::infer::{ADDITIONAL_IN_PLACE, encoded_type};
use crate::encode::write_json;
use crate::{WarningCounter, WarningKind, Warnings};

#[derive(Debug)]
pub(crate) struct Writer {
    root: Form,
    is_unwrapped: bool,
}

#[derive(Debug)]
enum Form {
    Plain(Type),
    /// A time in ISO 8601, and whether it ends in `Z`.
    Iso(Type, bool),
    /// Microseconds as whole milliseconds.
    Millis(WarningCounter),
    /// A string with the text of an array or an object.
    Document,
    Array(Box<Form>),
    Map(Box<Form>),
    /// With the names that the schema has.
    Object(Vec<(String, Form)>),
}

impl Writer {
    /// Fails if the schema has no property for a column.
    pub(crate) fn new(
        schema: &Schema,
        fields: &[(String, Type)],
        mapping: Mapping,
        warnings: &Warnings,
    ) -> Result<Writer, String> {
        // A schema that has no SQL type can still validate documents.
        let declared = encoded_type(schema, mapping).unwrap_or(LogicalType::Null);
        // As in reading, a column that should be the whole payload can be a property of it.
        let is_property = |name: &str, data_type: &Type| {
            mapping.resolves
                && !matches!(data_type, Type::Struct(_) | Type::Map(..))
                && matches!(&declared, LogicalType::Struct(properties) if property(properties, name).is_some())
        };
        let (path, data_type, is_unwrapped) = match fields {
            [(name, data_type)] if mapping.is_unwrapped && !is_property(name, data_type) => {
                (name.as_str(), data_type.clone(), true)
            }
            _ => ("", Type::Struct(fields.to_vec()), false),
        };
        Ok(Writer { root: Form::new(&data_type, &declared, path, mapping, warnings)?, is_unwrapped })
    }

    pub(crate) fn write(
        &self,
        schema: &Schema,
        mut values: Vec<Value>,
        out: &mut Vec<u8>,
    ) -> Result<(), InvalidPayload> {
        let document = if self.is_unwrapped { values.pop().unwrap_or_default() } else { Value::Struct(values.into()) };
        let start = out.len();
        self.root.write(&document, true, out);
        schema.validate(&out[start..]).or_else(|_| {
            // A property that is optional need not be nullable.
            out.truncate(start);
            self.root.write(&document, false, out);
            schema.validate(&out[start..])
        })
    }
}

fn property<'a>(properties: &'a [(String, LogicalType)], name: &str) -> Option<&'a (String, LogicalType)> {
    let exact =
        properties.iter().find(|(other, _)| other == name || (name == ADDITIONAL && other == ADDITIONAL_IN_PLACE));
    exact.or_else(|| properties.iter().find(|(other, _)| other.eq_ignore_ascii_case(name)))
}

impl Form {
    /// `declared` is `Null` where the schema has no such type.
    fn new(
        data_type: &Type,
        declared: &LogicalType,
        path: &str,
        mapping: Mapping,
        warnings: &Warnings,
    ) -> Result<Form, String> {
        let nested =
            |item: &Type, declared: &LogicalType| Form::new(item, declared, path, mapping, warnings).map(Box::new);
        let may_be_text = mapping.conventions == Conventions::Standard || data_type.is_micros();
        Ok(match (data_type, declared) {
            (Type::Array(item), LogicalType::Array(declared)) => Form::Array(nested(item, declared)?),
            (Type::Array(item), _) => Form::Array(nested(item, &LogicalType::Null)?),
            (Type::Map(_, item), LogicalType::Map(_, declared)) => Form::Map(nested(item, declared)?),
            (Type::Map(_, item), _) => Form::Map(nested(item, &LogicalType::Null)?),
            (Type::Struct(fields), _) => {
                let mut members = Vec::new();
                for (name, data_type) in fields {
                    let undeclared = (name.clone(), LogicalType::Null);
                    let (spelling, declared) = match declared {
                        // A subject from release 0.3.0 lacks this property, but its objects are open.
                        LogicalType::Struct(all)
                            if name == ADDITIONAL && mapping.conventions == Conventions::Standard =>
                        {
                            property(all, name).unwrap_or(&undeclared)
                        }
                        LogicalType::Struct(all) => {
                            property(all, name).ok_or_else(|| format!("it has no property '{name}'"))?
                        }
                        _ => &undeclared,
                    };
                    let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                    members.push((spelling.clone(), Form::new(data_type, declared, &path, mapping, warnings)?));
                }
                Form::Object(members)
            }
            (
                Type::String,
                LogicalType::Json | LogicalType::Array(_) | LogicalType::Map(..) | LogicalType::Struct(_),
            ) if mapping.resolves => Form::Document,
            (_, LogicalType::String) if may_be_text => Form::Iso(data_type.clone(), data_type.is_timestamp()),
            (_, LogicalType::LocalTimestamp | LogicalType::LocalTimestampMicros) => Form::Iso(data_type.clone(), false),
            (
                _,
                LogicalType::Timestamp
                | LogicalType::Time
                | LogicalType::Interval
                | LogicalType::BigInt
                | LogicalType::Integer,
            ) if data_type.is_micros() => Form::Millis(warnings.counter(WarningKind::DroppedDigits, path)),
            _ => Form::Plain(data_type.clone()),
        })
    }

    /// Only the first attempt, which has the fields that are null, counts warnings.
    fn write(&self, value: &Value, has_nulls: bool, out: &mut Vec<u8>) {
        match (self, value) {
            (Form::Plain(data_type), _) => write_json(value, data_type, TimestampFormat::Number, out),
            (Form::Iso(data_type, is_utc), _) => {
                write_json(value, data_type, TimestampFormat::Iso, out);
                if *is_utc && !value.is_null() {
                    out.insert(out.len() - 1, b'Z');
                }
            }
            (Form::Millis(dropped), Value::Int(micros)) => {
                let (ms, rest) = split_micros(*micros);
                dropped.add(u64::from(has_nulls && rest != 0));
                write_json(&Value::Int(ms), &Type::BigInt, TimestampFormat::Number, out);
            }
            (Form::Document, Value::String(text)) => match serde_json::from_str::<&RawValue>(text) {
                Ok(json) if json.get().starts_with(['[', '{']) => out.extend_from_slice(json.get().as_bytes()),
                _ => write_string(text, out),
            },
            (Form::Array(item), Value::Array(items)) => {
                out.push(b'[');
                for (index, value) in items.iter().enumerate() {
                    out.extend((index > 0).then_some(b','));
                    item.write(value, has_nulls, out);
                }
                out.push(b']');
            }
            (Form::Map(_), Value::Map(_)) | (Form::Object(_), Value::Struct(_)) => {
                out.push(b'{');
                self.write_members(value, has_nulls, out);
                out.push(b'}');
            }
            _ => out.extend_from_slice(b"null"),
        }
    }

    fn write_members(&self, value: &Value, has_nulls: bool, out: &mut Vec<u8>) {
        match (self, value) {
            (Form::Map(item), Value::Map(entries)) => {
                entries.iter().for_each(|(name, value)| item.write_member(name, value, has_nulls, out));
            }
            (Form::Object(members), Value::Struct(values)) => {
                for ((name, form), value) in members.iter().zip(values) {
                    if name == ADDITIONAL_IN_PLACE && matches!(form, Form::Map(_)) {
                        form.write_members(value, has_nulls, out);
                    } else if has_nulls || !value.is_null() {
                        form.write_member(name, value, has_nulls, out);
                    }
                }
            }
            _ => {}
        }
    }

    fn write_member(&self, name: &str, value: &Value, has_nulls: bool, out: &mut Vec<u8>) {
        if out.last() != Some(&b'{') {
            out.push(b',');
        }
        write_string(name, out);
        out.push(b':');
        self.write(value, has_nulls, out);
    }
}
