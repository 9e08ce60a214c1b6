//! The schema that Connect's converter makes for columns: fields numbered from 1, and nested
//! messages named `ConnectDefault2` and so on, in the order of their first use. The standard
//! conventions add the types and names that Connect lacks.

use std::collections::BTreeSet;

use leat_plan::{Conventions, Mapping, ProtobufNulls};
use leat_schema::protobuf::{Message, Schema, check_identifier};
use leat_values::decimal::DIGITS_MAX;
use leat_values::logical::LogicalType;

use super::annotation;
use super::error::{MappingError, in_field};

const DEFAULT_NAME: &str = "ConnectDefault";

/// How much of a forbidden name its replacement keeps.
const REPLACED_CHARS_MAX: usize = 100;

type Parameters = Vec<(&'static str, String)>;

/// Whether the numbers of a message's fields are only the positions of columns, so that another
/// version can have other numbers for them.
pub(super) fn is_derived(message: &Message) -> bool {
    message.full_name.starts_with(DEFAULT_NAME)
}

/// The canonical text of the schema for these columns.
pub(crate) fn derive(
    fields: &[(String, LogicalType)],
    full_name: Option<&str>,
    mapping: Mapping,
) -> Result<String, String> {
    let fields = match fields {
        [(_, LogicalType::Struct(fields))] if mapping.is_unwrapped => fields,
        _ if mapping.is_unwrapped => {
            return Err("a Protobuf payload is a message, so only a STRUCT can be unwrapped".to_owned());
        }
        _ => fields,
    };
    let mut derivation = Derivation { mapping, imports: Vec::new(), name_count: 0, json_name_count: 0 };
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
    json_name_count: usize,
}

impl Derivation {
    fn next_name(&mut self) -> String {
        self.name_count += 1;
        format!("{DEFAULT_NAME}{}", self.name_count)
    }

    /// Release 0.3.0 had no fields for what is only JSON text. Their messages are numbered separately,
    /// so that the others keep their names.
    fn name_for(&mut self, content: &LogicalType) -> String {
        if !is_only_json(content) {
            return self.next_name();
        }
        self.json_name_count += 1;
        format!("{DEFAULT_NAME}Json{}", self.json_name_count)
    }

    fn is_standard(&self) -> bool {
        self.mapping.conventions == Conventions::Standard
    }

    fn message(&mut self, name: &str, fields: &[(String, LogicalType)]) -> Result<String, MappingError> {
        let mut text = format!("message {name} {{");
        let mut taken: BTreeSet<String> = fields.iter().map(|field| folded(&field.0)).collect();
        for ((column, data_type), number) in fields.iter().zip(1..) {
            let is_forbidden = check_identifier(column).is_err() || column.starts_with(DEFAULT_NAME);
            let (name, parameters) = match self.is_standard() && is_forbidden {
                true => (replacement(column, &mut taken), vec![(annotation::NAME, column.clone())]),
                false => (column.clone(), Vec::new()),
            };
            text += &self.field(&name, number, data_type, parameters).map_err(|error| in_field(column, error))?;
        }
        Ok(text + "}")
    }

    /// A field, after the message that is its type.
    fn field(
        &mut self,
        name: &str,
        number: usize,
        data_type: &LogicalType,
        mut parameters: Parameters,
    ) -> Result<String, MappingError> {
        check_identifier(name)?;
        let mut text = String::new();
        let (label, type_name) = match data_type {
            LogicalType::Array(item) => ("repeated", self.type_name(item, &mut text, &mut parameters)?),
            LogicalType::Map(key, value) => ("repeated", self.map_entry(key, value, &mut text)?),
            _ => {
                let label = if self.mapping.protobuf_nulls == ProtobufNulls::Optional { "optional" } else { "" };
                (label, self.type_name(data_type, &mut text, &mut parameters)?)
            }
        };
        // Connect leaves this import out, and protoc needs it.
        if self.is_standard() && !parameters.is_empty() {
            self.import("confluent/meta");
        }
        Ok(format!("{text} {label} {type_name} {name} = {number} {};", annotation::options(&parameters)))
    }

    /// The type of one value. Appends its message to `text`.
    fn type_name(
        &mut self,
        data_type: &LogicalType,
        text: &mut String,
        parameters: &mut Parameters,
    ) -> Result<String, MappingError> {
        use LogicalType as T;
        if self.is_standard() && needs_annotation(data_type) {
            parameters.push((annotation::TYPE, data_type.to_string()));
        }
        let (scalar, wrapper) = match data_type {
            T::Interval | T::IntervalMicros if self.is_standard() => {
                return Ok(self.imported("google/protobuf/duration", "google.protobuf.Duration"));
            }
            T::Boolean => ("bool", "Bool"),
            T::TinyInt | T::SmallInt | T::Integer | T::UnsignedTinyInt | T::UnsignedSmallInt => ("int32", "Int32"),
            T::BigInt | T::Interval | T::IntervalMicros => ("int64", "Int64"),
            T::UnsignedInteger => ("uint32", "UInt32"),
            T::UnsignedBigInt => ("uint64", "UInt64"),
            T::Float => ("float", "Float"),
            T::Double => ("double", "Double"),
            T::String | T::Uuid | T::Json | T::Null | T::Postgres(..) => ("string", "String"),
            T::Bytes | T::Binary(_) => ("bytes", "Bytes"),
            T::Decimal(precision, scale) => {
                parameters.push(("precision", DIGITS_MAX.min(*precision).to_string()));
                parameters.push(("scale", scale.to_string()));
                return Ok(self.imported("confluent/type/decimal", "confluent.type.Decimal"));
            }
            T::Timestamp | T::TimestampMicros | T::LocalTimestamp | T::LocalTimestampMicros => {
                return Ok(self.imported("google/protobuf/timestamp", "google.protobuf.Timestamp"));
            }
            T::Date => return Ok(self.imported("google/type/date", "google.type.Date")),
            T::Time | T::TimeMicros => return Ok(self.imported("google/type/timeofday", "google.type.TimeOfDay")),
            T::Struct(fields) => {
                let name = self.name_for(data_type);
                *text += &self.message(&name, fields)?;
                return Ok(name);
            }
            T::Array(_) | T::Map(..) if self.is_standard() => {
                let name = self.next_name();
                let items = self.field("items", 1, data_type, vec![(annotation::WRAPPED, "true".to_owned())])?;
                *text += &format!("message {name} {{ {items} }}");
                return Ok(name);
            }
            T::Array(_) | T::Map(..) => {
                return Err("Protobuf has no lists of lists or maps: put the inner one into a STRUCT".into());
            }
        };
        Ok(match self.mapping.protobuf_nulls {
            ProtobufNulls::Wrapper => {
                self.imported("google/protobuf/wrappers", &format!("google.protobuf.{wrapper}Value"))
            }
            ProtobufNulls::Default | ProtobufNulls::Optional => scalar.to_owned(),
        })
    }

    fn map_entry(&mut self, key: &LogicalType, value: &LogicalType, text: &mut String) -> Result<String, MappingError> {
        let is_native = matches!(key, LogicalType::Boolean | LogicalType::Integer | LogicalType::BigInt);
        let parameters = match self.mapping.conventions {
            _ if *key == LogicalType::String => Vec::new(),
            Conventions::Standard => vec![(annotation::TYPE, key.to_string())],
            Conventions::Flink if is_native => Vec::new(),
            Conventions::Flink => {
                return Err(format!("a Protobuf map cannot have keys of {key}: cast them to STRING").into());
            }
            Conventions::Ksql => return Err("PROTOBUF format only supports MAP types with STRING keys".into()),
        };
        let name = self.name_for(value) + "Entry";
        let key = self.field("key", 1, if is_native { key } else { &LogicalType::String }, parameters)?;
        let value = self.field("value", 2, value, Vec::new()).map_err(|error| in_field("value", error))?;
        *text += &format!("message {name} {{ {key} {value} }}");
        Ok(name)
    }

    fn import(&mut self, file: &'static str) {
        if !self.imports.contains(&file) {
            self.imports.push(file);
        }
    }

    fn imported(&mut self, file: &'static str, full_name: &str) -> String {
        self.import(file);
        format!(".{full_name}")
    }
}

fn is_only_json(data_type: &LogicalType) -> bool {
    match data_type {
        LogicalType::Array(item) | LogicalType::Map(_, item) => is_only_json(item),
        LogicalType::Struct(fields) => !fields.is_empty() && fields.iter().all(|field| is_only_json(&field.1)),
        scalar => *scalar == LogicalType::Json,
    }
}

/// Whether another type would be inferred from the Protobuf type of this one.
fn needs_annotation(data_type: &LogicalType) -> bool {
    use LogicalType as T;
    matches!(data_type, T::TinyInt | T::SmallInt | T::UnsignedTinyInt | T::UnsignedSmallInt)
        || matches!(data_type, T::Uuid | T::Json | T::Binary(_))
        || matches!(data_type, T::Timestamp | T::LocalTimestamp | T::LocalTimestampMicros | T::Time)
        || matches!(data_type, T::Interval | T::IntervalMicros)
}

/// Names that are equal in this form can have the same name in JSON, which protoc refuses.
fn folded(name: &str) -> String {
    name.replace('_', "").to_ascii_lowercase()
}

/// A valid name for a column, whose folded form is added to `taken`.
fn replacement(column: &str, taken: &mut BTreeSet<String>) -> String {
    let valid = |char: char| if char.is_ascii_alphanumeric() { char } else { '_' };
    let mut stem: String = column.chars().take(REPLACED_CHARS_MAX).map(valid).collect();
    if !stem.starts_with(|first: char| first.is_ascii_alphabetic()) || stem.starts_with(DEFAULT_NAME) {
        stem.insert_str(0, "f_");
    }
    let mut names = (1_usize..).map(|number| if number == 1 { stem.clone() } else { format!("{stem}_{number}") });
    names.find(|name| taken.insert(folded(name))).unwrap_or_default()
}
