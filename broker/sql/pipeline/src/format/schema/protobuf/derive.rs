//! The schema that Connect's converter makes for columns: fields numbered from 1, and nested
//! messages named `ConnectDefault2` and so on, in the order of their first use.

use leat_schema::protobuf::{Schema, check_identifier};
use leat_values::decimal::DIGITS_MAX;
use leat_values::value::Type;

use super::members::in_field;
use crate::format::schema::{Conventions, Mapping, ProtobufNulls};

const DEFAULT_NAME: &str = "ConnectDefault";

/// The canonical text of the schema for these columns.
pub fn derive(fields: &[(String, Type)], full_name: Option<&str>, mapping: Mapping) -> Result<String, String> {
    let fields = match fields {
        [(_, Type::Struct(fields))] if mapping.is_unwrapped => fields,
        _ if mapping.is_unwrapped => {
            return Err("a Protobuf payload is a message, so only a STRUCT can be unwrapped".to_owned());
        }
        _ => fields,
    };
    let mut derivation = Derivation { mapping, imports: Vec::new(), name_count: 0 };
    // ksqlDB ignores such a name, which could be that of a nested message too.
    let full_name = full_name.map(str::trim).filter(|name| !name.is_empty() && !name.starts_with(DEFAULT_NAME));
    let full_name = full_name.map_or_else(|| derivation.next_name(), str::to_owned);
    full_name.split('.').try_for_each(check_identifier)?;
    let (package, name) = match full_name.rsplit_once('.') {
        Some((package, name)) => (format!("package {package};"), name),
        None => (String::new(), full_name.as_str()),
    };
    let message = derivation.message(name, fields)?;
    let imports: String = derivation.imports.iter().flat_map(|file| ["import \"", file, ".proto\";"]).collect();
    let schema = Schema::parse(&format!("syntax = \"proto3\"; {package} {imports} {message}"), &[]);
    schema.map(|schema| schema.canonical_text()).map_err(|error| error.to_string())
}

struct Derivation {
    mapping: Mapping,
    imports: Vec<&'static str>,
    name_count: usize,
}

impl Derivation {
    fn next_name(&mut self) -> String {
        self.name_count += 1;
        format!("{DEFAULT_NAME}{}", self.name_count)
    }

    fn message(&mut self, name: &str, fields: &[(String, Type)]) -> Result<String, String> {
        let mut text = format!("message {name} {{");
        for (index, (name, data_type)) in fields.iter().enumerate() {
            self.field(name, index + 1, data_type, &mut text).map_err(|error| in_field(name, &error))?;
        }
        Ok(text + "}")
    }

    /// Appends a field, and the message that is its type.
    fn field(&mut self, name: &str, number: usize, data_type: &Type, text: &mut String) -> Result<(), String> {
        check_identifier(name)?;
        let (label, data_type) = match data_type {
            Type::Array(item) if matches!(**item, Type::Array(_) | Type::Map(..)) => {
                return Err("Protobuf has no lists of lists or maps: put the inner one into a STRUCT".to_owned());
            }
            Type::Array(item) => ("repeated", &**item),
            Type::Map(..) => ("repeated", data_type),
            _ if self.mapping.protobuf_nulls == ProtobufNulls::Optional => ("optional", data_type),
            _ => ("", data_type),
        };
        let type_name = self.type_name(data_type, text)?;
        let options = match data_type {
            Type::Decimal(precision, scale) => format!(
                "[(confluent.field_meta) = {{ params: [{{ key: 'precision', value: '{}' }}, \
                 {{ key: 'scale', value: '{scale}' }}] }}]",
                DIGITS_MAX.min(*precision)
            ),
            _ => String::new(),
        };
        *text += &format!("{label} {type_name} {name} = {number} {options};");
        Ok(())
    }

    fn type_name(&mut self, data_type: &Type, text: &mut String) -> Result<String, String> {
        let (scalar, wrapper) = match data_type {
            Type::Boolean => ("bool", "Bool"),
            Type::Integer => ("int32", "Int32"),
            Type::BigInt | Type::Interval => ("int64", "Int64"),
            Type::Double => ("double", "Double"),
            Type::String | Type::Null => ("string", "String"),
            Type::Bytes => ("bytes", "Bytes"),
            Type::Decimal(..) => return Ok(self.imported("confluent/type/decimal", "confluent.type.Decimal")),
            Type::Timestamp | Type::TimestampMicros => {
                return Ok(self.imported("google/protobuf/timestamp", "google.protobuf.Timestamp"));
            }
            Type::Date => return Ok(self.imported("google/type/date", "google.type.Date")),
            Type::Time | Type::TimeMicros => return Ok(self.imported("google/type/timeofday", "google.type.TimeOfDay")),
            Type::Struct(fields) => {
                let name = self.next_name();
                *text += &self.message(&name, fields)?;
                return Ok(name);
            }
            Type::Map(key, value) => return self.map_entry(key, value, text),
            Type::Array(_) => return Err("Protobuf has no lists of lists".to_owned()),
        };
        Ok(match self.mapping.protobuf_nulls {
            ProtobufNulls::Wrapper => {
                self.imported("google/protobuf/wrappers", &format!("google.protobuf.{wrapper}Value"))
            }
            ProtobufNulls::Default | ProtobufNulls::Optional => scalar.to_owned(),
        })
    }

    fn map_entry(&mut self, key: &Type, value: &Type, text: &mut String) -> Result<String, String> {
        match (key, self.mapping.conventions) {
            (Type::String, _) | (Type::Boolean | Type::Integer | Type::BigInt, Conventions::Flink) => {}
            (_, Conventions::Ksql | Conventions::Standard) => {
                return Err("PROTOBUF format only supports MAP types with STRING keys".to_owned());
            }
            (_, Conventions::Flink) => {
                return Err(format!("a Protobuf map cannot have keys of {key}: cast them to STRING"));
            }
        }
        let name = self.next_name() + "Entry";
        *text += &self.message(&name, &[("key".to_owned(), key.clone()), ("value".to_owned(), value.clone())])?;
        Ok(name)
    }

    fn imported(&mut self, file: &'static str, full_name: &str) -> String {
        if !self.imports.contains(&file) {
            self.imports.push(file);
        }
        format!(".{full_name}")
    }
}
