//! The names of the formats with a schema, and their options.

use super::Part;
use crate::compile::catalog::{Catalog, Definition};
use crate::compile::edition::needs_newer_rules;
use crate::compile::session::Session;
use crate::compile::source::{Options, timestamp_format};
use crate::notice::{Code, Notice};
use crate::sql::{Error, Setting, StatementKind};
use leat_plan::{Conventions, Encoding, Envelope, Format, ProtobufNulls, RecordSchemas, SchemaFormat, TimestampFormat};

const DEBEZIUM_JSON: &str = "debezium-json";
const DEBEZIUM_AVRO: &str = "debezium-avro-confluent";

const fn format(conventions: Conventions, encoding: Encoding, is_framed: bool) -> Format {
    Format::Schema(SchemaFormat {
        encoding,
        is_framed,
        conventions,
        protobuf_nulls: ProtobufNulls::Default,
        resolves: false,
    })
}

const KSQL_FORMATS: [(&str, Format); 4] = [
    ("AVRO", format(Conventions::Ksql, Encoding::Avro, true)),
    ("PROTOBUF", format(Conventions::Ksql, Encoding::Protobuf, true)),
    ("PROTOBUF_NOSR", format(Conventions::Ksql, Encoding::Protobuf, false)),
    ("JSON_SR", format(Conventions::Ksql, Encoding::Json, true)),
];

const FLINK_FORMATS: [(&str, Format); 5] = [
    ("avro", format(Conventions::Flink, Encoding::Avro, false)),
    ("avro-confluent", format(Conventions::Flink, Encoding::Avro, true)),
    ("protobuf", format(Conventions::Flink, Encoding::Protobuf, false)),
    (DEBEZIUM_JSON, Format::Json),
    (DEBEZIUM_AVRO, format(Conventions::Flink, Encoding::Avro, true)),
];

pub(in crate::compile) const KSQL_SCHEMA_OPTIONS: [&str; 7] = [
    "key_schema_id",
    "value_schema_id",
    "key_schema_full_name",
    "value_schema_full_name",
    "value_avro_schema_full_name",
    "key_protobuf_nullable_representation",
    "value_protobuf_nullable_representation",
];

/// Flink's options for the connection to a registry, by the start of their names.
const CONNECTION_OPTIONS: [&str; 5] = ["url", "basic-auth.", "bearer-auth.", "ssl.", "properties"];

/// The name of a format with a schema.
pub fn format_name(format: SchemaFormat) -> &'static str {
    let conventions = if format.conventions == Conventions::Flink { Conventions::Flink } else { Conventions::Ksql };
    let format = self::format(conventions, format.encoding, format.is_framed);
    KSQL_FORMATS.iter().chain(&FLINK_FORMATS).find(|(_, other)| *other == format).map_or("", |(name, _)| name)
}

/// Resolves the name of a format that is none of JSON, DELIMITED, KAFKA and NONE. The dialects give
/// `avro` and `protobuf` different meanings, so the spelling of the option decides, or else
/// `is_flink`.
pub(in crate::compile) fn named_format(setting: &Setting, is_flink: bool) -> Result<Format, Error> {
    let is_flink = if setting.name == "format" { is_flink } else { setting.name.contains('.') };
    let find = |formats: &[(&str, Format)]| {
        formats.iter().find(|(name, _)| name.eq_ignore_ascii_case(&setting.value)).map(|(_, format)| *format)
    };
    let (own, other, expected): (&[_], &[_], _) = match is_flink {
        true => (
            &FLINK_FORMATS,
            &KSQL_FORMATS,
            "json, csv, raw, avro, avro-confluent, protobuf, debezium-json or debezium-avro-confluent",
        ),
        false => {
            (&KSQL_FORMATS, &FLINK_FORMATS, "JSON, DELIMITED, KAFKA, NONE, AVRO, PROTOBUF, PROTOBUF_NOSR or JSON_SR")
        }
    };
    find(own).ok_or_else(|| {
        let message = match find(other) {
            Some(_) if is_flink => format!("'{}' is a format of ksqlDB", setting.value),
            Some(_) => format!(
                "'{0}' is a format of Flink, as in WITH ('connector'='kafka', 'topic'='...', 'format'='{0}')",
                setting.value
            ),
            None => format!("there is no format '{}'", setting.value.to_ascii_uppercase()),
        };
        Error::at(setting.value_location, message).expected(expected)
    })
}

/// Splits an option of one of Flink's formats into its part, the format's name and the rest.
fn split_flink_option(name: &str) -> Option<(Part, &str, &str)> {
    let (part, name) = match name.strip_prefix("key.") {
        Some(name) => (Part::Key, name),
        None => (Part::Value, name.strip_prefix("value.").unwrap_or(name)),
    };
    let (format, rest) = name.split_once('.')?;
    FLINK_FORMATS.iter().any(|(other, _)| *other == format).then_some((part, format, rest))
}

/// Whether [`FormatOptions::apply`] checks this option of the Flink dialect.
pub(in crate::compile) fn is_flink_format_option(name: &str) -> bool {
    split_flink_option(name).is_some()
}

/// The formats of a topic, with everything that their options can change.
#[derive(Debug, Default)]
pub(in crate::compile) struct FormatOptions {
    pub(in crate::compile) schemas: RecordSchemas,
    pub(in crate::compile) timestamps: Option<TimestampFormat>,
    pub(in crate::compile) ignores_parse_errors: bool,
    /// The options for the connection to another registry.
    pub(in crate::compile) unused: Vec<String>,
}

impl FormatOptions {
    /// Applies the options of the key's and the value's format, and refuses those of other formats.
    pub(in crate::compile) fn apply(
        &mut self,
        options: &Options<'_>,
        formats: &mut [Format; 2],
        session: &Session,
    ) -> Result<(), Error> {
        let first_of = |names: &[&str]| names.iter().find_map(|name| options.find(name));
        let key = first_of(&["key_format", "key.format"]);
        let value = first_of(&["value_format", "value.format", "format"]);
        let has_envelope = |it: &&Setting| [DEBEZIUM_JSON, DEBEZIUM_AVRO].contains(&&*it.value.to_ascii_lowercase());
        if let Some(key) = key.filter(has_envelope) {
            return Err(Error::at(key.value_location, format!("'{}' is a format of values, not of keys", key.value)));
        }
        let key_or_both = key.or(options.find("format").filter(|_| formats[0].schema_format().is_some()));
        for (setting, format) in [key_or_both, value].into_iter().zip(*formats) {
            let setting = setting.filter(|it| format.schema_format().is_some() || has_envelope(it));
            if let Some(setting) = setting.filter(|_| !session.corrections().has_schema_formats) {
                return Err(needs_newer_rules(setting.value_location, &format!("the format {}", setting.value)));
            }
        }
        let envelope = Envelope { has_primary_key: false, includes_schema: false, has_database_types: false };
        self.schemas.envelope = value.filter(has_envelope).map(|_| envelope);
        for setting in options.0 {
            if let Some((part, format, option)) = split_flink_option(&setting.name) {
                if ![key, value][part as usize].is_some_and(|named| named.value.eq_ignore_ascii_case(format)) {
                    let message = format!("'{}' needs the format {format} for the {}", setting.name, part.name());
                    return Err(Error::at(setting.at, message));
                }
                self.apply_flink_option(setting, part, format, option)?;
            } else if KSQL_SCHEMA_OPTIONS.contains(&setting.name.as_str()) {
                let part = if setting.name.starts_with("key") { Part::Key } else { Part::Value };
                self.apply_ksql_option(options, setting, part, &mut formats[part as usize])?;
            }
        }
        Ok(())
    }

    fn apply_ksql_option(
        &mut self,
        options: &Options<'_>,
        setting: &Setting,
        part: Part,
        format: &mut Format,
    ) -> Result<(), Error> {
        let (name, schema) = (setting.name.as_str(), part.of_mut(&mut self.schemas));
        let needs = |formats: &str| {
            let error = Error::at(setting.at, format!("the format of the {} has no option {name}", part.name()));
            Err(error.expected(format!("{}_format={formats}", part.name())))
        };
        let invalid = |expected: &str| {
            Error::at(setting.value_location, format!("invalid value '{}'", setting.value)).expected(expected)
        };
        match format {
            Format::Schema(format) if name.ends_with("_id") && format.is_framed => schema.id = options.number(name)?,
            _ if name.ends_with("_id") => return needs("'AVRO', 'PROTOBUF' or 'JSON_SR'"),
            Format::Schema(_) if name.ends_with("_full_name") => {
                if name.contains("avro") && options.find("value_schema_full_name").is_some() {
                    return Err(Error::at(setting.at, format!("{name} is another name for value_schema_full_name")));
                }
                let full_name = Some(setting.value.trim()).filter(|name| !name.is_empty());
                schema.full_name =
                    Some(full_name.ok_or_else(|| invalid("the name of a record or message"))?.to_owned());
            }
            _ if name.ends_with("_full_name") => return needs("'AVRO', 'PROTOBUF', 'PROTOBUF_NOSR' or 'JSON_SR'"),
            Format::Schema(format) if format.encoding == Encoding::Protobuf => {
                format.protobuf_nulls = match setting.value.to_ascii_uppercase().as_str() {
                    "OPTIONAL" => ProtobufNulls::Optional,
                    "WRAPPER" => ProtobufNulls::Wrapper,
                    _ => return Err(invalid("'OPTIONAL' or 'WRAPPER'")),
                };
            }
            _ => return needs("'PROTOBUF' or 'PROTOBUF_NOSR'"),
        }
        Ok(())
    }

    fn apply_flink_option(&mut self, setting: &Setting, part: Part, format: &str, option: &str) -> Result<(), Error> {
        let only = |supported: &str| match setting.value.eq_ignore_ascii_case(supported) {
            true => Ok(()),
            false => {
                let message = format!("'{}' = '{}' is not supported", setting.name, setting.value);
                Err(Error::at(setting.value_location, message).expected(format!("'{supported}'")))
            }
        };
        let boolean = || {
            let error = |_| Error::at(setting.value_location, format!("'{}' is neither true nor false", setting.value));
            setting.value.to_ascii_lowercase().parse::<bool>().map_err(error)
        };
        let (schema, value) = (part.of_mut(&mut self.schemas), Some(setting.value.clone()));
        let has_registry = format.ends_with("-confluent");
        // Flink has renamed these options, and still accepts the earlier names.
        match (format, option.strip_prefix("schema-registry.").filter(|_| has_registry).unwrap_or(option)) {
            (_, option) if has_registry && CONNECTION_OPTIONS.iter().any(|start| option.starts_with(start)) => {
                self.unused.push(setting.name.clone());
            }
            (_, "subject") if has_registry => schema.subject = value,
            (_, "schema") if has_registry => schema.text = value,
            ("avro", "encoding") => only("binary")?,
            ("avro", "timestamp_mapping.legacy") => only("true")?,
            ("protobuf", "message-class-name") => schema.full_name = value,
            ("protobuf", "read-default-values") => only("false")?,
            ("protobuf", "write-null-string-literal") => only("")?,
            ("protobuf", "ignore-parse-errors") => only("false")?,
            (DEBEZIUM_JSON, "ignore-parse-errors") => self.ignores_parse_errors = boolean()?,
            (DEBEZIUM_JSON, "timestamp-format.standard") => self.timestamps = Some(timestamp_format(setting)?),
            (DEBEZIUM_JSON, "database-types") => {
                let has_database_types = boolean()?;
                self.schemas.envelope = self.schemas.envelope.map(|it| Envelope { has_database_types, ..it });
            }
            (DEBEZIUM_JSON, "schema-include") => {
                let includes_schema = boolean()?;
                self.schemas.envelope = self.schemas.envelope.map(|it| Envelope { includes_schema, ..it });
            }
            _ => return Err(Error::at(setting.at, format!("the option '{}' is not supported", setting.name))),
        }
        Ok(())
    }
}

/// A notice about [`FormatOptions::unused`].
pub(in crate::compile) fn unused_notice(names: &[String]) -> Option<Notice> {
    let list = Some(names.join(", ")).filter(|list| !list.is_empty())?;
    Some(Notice::new(
        Code::NoEffect,
        format!("The broker is the schema registry, so these options have no effect: {list}."),
    ))
}

/// The options that declare the schemas of a pipeline's output in the ksqlDB or standard dialect.
pub(in crate::compile) fn schema_options(definition: &Definition) -> Vec<(&'static str, String)> {
    let mut options = Vec::new();
    for (part, format) in Part::ALL.into_iter().zip([definition.key_format, definition.value_format]) {
        let (Format::Schema(format), schema) = (format, part.of(&definition.schemas)) else { continue };
        let nulls = match format.protobuf_nulls {
            ProtobufNulls::Default => None,
            ProtobufNulls::Optional => Some("OPTIONAL".to_owned()),
            ProtobufNulls::Wrapper => Some("WRAPPER".to_owned()),
        };
        let values = [(0, schema.id.map(|id| id.to_string())), (2, schema.full_name.clone()), (5, nulls)];
        let option =
            |(first, value): (usize, Option<String>)| Some((KSQL_SCHEMA_OPTIONS[first + part as usize], value?));
        options.extend(values.into_iter().filter_map(option));
    }
    if definition.unwrapped.value && definition.value_format.schema_format().is_some() {
        options.push(("wrap_single_value", "false".to_owned()));
    }
    options
}

/// Refuses to read or write formats with a schema under rules that do not have them.
pub(in crate::compile) fn check_rules(kind: &StatementKind, catalog: &Catalog, session: &Session) -> Result<(), Error> {
    let target = match kind {
        _ if session.corrections().has_schema_formats => return Ok(()),
        StatementKind::InsertSelect { into, .. } | StatementKind::InsertValues { into, .. } => Some(into),
        StatementKind::Select(_) | StatementKind::CreateAs(_) | StatementKind::AssertRow(_) => None,
        _ => return Ok(()),
    };
    let mut names = kind.source_names().into_iter().chain(target);
    match names.find(|name| catalog.find(name).is_some_and(|it| it.has_schemas() || it.connector.is_some())) {
        Some(name) => Err(needs_newer_rules(name.at, &format!("the format of '{}'", name.text))),
        None => Ok(()),
    }
}
