//! Reads the schema that `leat schema register` and `leat schema check` send.

use std::path::{Path, PathBuf};

use crate::records::input::text;
use crate::records::produce::input::Input;
use leat_client::schema_registry::{Deleted, SchemaDefinition, SchemaRegistry, SchemaType, Version};
use leat_schema::limits::SCHEMA_BYTES_MAX;
use serde_json::Value;

use crate::terminal::error::{Context, Error, Result};

/// A schema in a file.
#[derive(Debug, clap::Args)]
pub(super) struct SchemaFile {
    /// The schema's file, or - for standard input
    file: PathBuf,

    /// The format: avro, protobuf or json [default: from the file's name or contents]
    #[arg(short = 't', long = "type", value_name = "TYPE", value_parser = schema_type)]
    schema_type: Option<SchemaType>,

    /// A schema that this one uses, by default in its latest version. NAME is an Avro full name,
    /// the path of a Protobuf import, or the target of a $ref. Can be repeated
    #[arg(short, long = "reference", value_name = "NAME=SUBJECT[:VERSION]", value_parser = reference)]
    references: Vec<(String, String, Version)>,
}

impl SchemaFile {
    /// Reads the file. The references are added by [`SchemaFile::resolve`].
    pub(super) fn read(&self) -> Result<SchemaDefinition> {
        let input = Input::open(Some(&self.file))?;
        let text = text::read(input.read(false)?.0, SCHEMA_BYTES_MAX as u64);
        let text = text.map_err(|error| Error::file(&input.name, &error))?;
        let schema_type = self.schema_type.or_else(|| detect(&self.file, &text)).ok_or_else(|| {
            Error::Usage(format!(
                "{}: cannot detect the schema's format: specify --type avro, protobuf or json",
                input.name
            ))
        })?;
        Ok(SchemaDefinition::new(schema_type, text))
    }

    pub(super) async fn resolve(
        &self,
        mut schema: SchemaDefinition,
        registry: &SchemaRegistry,
    ) -> Result<SchemaDefinition> {
        for (name, subject, version) in &self.references {
            let found = registry.version(subject, *version, Deleted::Exclude).await;
            schema = schema.reference(name, subject, found.context(format_args!("--reference {name}"))?.version);
        }
        Ok(schema)
    }
}

fn schema_type(text: &str) -> Result<SchemaType, String> {
    match text.to_ascii_lowercase().as_str() {
        "avro" => Ok(SchemaType::Avro),
        "protobuf" | "proto" => Ok(SchemaType::Protobuf),
        "json" => Ok(SchemaType::Json),
        _ => Err("must be avro, protobuf or json".into()),
    }
}

fn reference(text: &str) -> Result<(String, String, Version), String> {
    let (name, target) = text.rsplit_once('=').ok_or("must be NAME=SUBJECT or NAME=SUBJECT:VERSION")?;
    let versioned =
        target.rsplit_once(':').and_then(|(subject, version)| Some((subject, super::version(version).ok()?)));
    let (subject, version) = versioned.unwrap_or((target, Version::Latest));
    Ok((name.to_owned(), subject.to_owned(), version))
}

/// `None` if the text is valid in two formats, as `{"type": "string"}` is. Both Avro and JSON
/// Schema are commonly named `.json`.
fn detect(path: &Path, text: &str) -> Option<SchemaType> {
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("avsc") => return Some(SchemaType::Avro),
        Some("proto") => return Some(SchemaType::Protobuf),
        _ if path.to_string_lossy().ends_with(".schema.json") => return Some(SchemaType::Json),
        _ => {}
    }
    let Ok(schema) = serde_json::from_str::<Value>(text) else {
        let is_protobuf = !text.trim_start().starts_with(['{', '[', '"']) && text.contains([';', '{']);
        return is_protobuf.then_some(SchemaType::Protobuf);
    };
    let has_any = |keys: &[&str]| keys.iter().any(|key| schema.get(key).is_some());
    match schema["type"].as_str() {
        _ if schema.is_string() || schema.is_array() => Some(SchemaType::Avro),
        Some("record" | "enum" | "fixed" | "map" | "int" | "long" | "float" | "double" | "bytes") => {
            Some(SchemaType::Avro)
        }
        Some("object" | "number" | "integer") => Some(SchemaType::Json),
        _ if has_any(&["$schema", "$id", "$ref", "properties", "oneOf", "anyOf", "allOf", "enum"]) => {
            Some(SchemaType::Json)
        }
        _ if has_any(&["logicalType"]) || schema["items"].is_string() => Some(SchemaType::Avro),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_is_detected_unless_it_is_ambiguous() {
        for (name, text, expected) in [
            ("a.avsc", r#"{"type":"string"}"#, Some(SchemaType::Avro)),
            ("a.schema.json", r#"{"type":"string"}"#, Some(SchemaType::Json)),
            ("a.json", r#"{"type":"string"}"#, None),
            ("a.json", r#"{"type":"record","name":"A","fields":[]}"#, Some(SchemaType::Avro)),
            ("a.json", r#"{"properties":{}}"#, Some(SchemaType::Json)),
            ("-", r#""long""#, Some(SchemaType::Avro)),
            ("-", "// orders\nmessage A {}", Some(SchemaType::Protobuf)),
            ("-", r#"{"type":"#, None),
            ("-", "", None),
        ] {
            assert_eq!(detect(Path::new(name), text), expected, "{name}: {text}");
        }
    }
}
