//! Reads the parts of a change event in JSON. Each record may or may not carry its schema; one that
//! was seen before is recognized by its bytes, without parsing.

use std::ops::Range;

use leat_json::Scanner;
use leat_plan::{ColumnOrigin, Envelope, Source};
use leat_values::value::{Type, Value};
use serde::de::IgnoredAny;

use super::conversion::{Compiler, Fields};
use super::{Columns, Image, Metadata, SOURCE_FIELDS, invalid};
use crate::debezium::ConnectSchema;
use crate::{DecodeError, ReadOptions, Warnings, read_json_value};

/// The most schemas of keys, or of values, that are cached, and their total size beyond the latest.
const SCHEMAS_MAX: usize = 8;
const SCHEMAS_BYTES_MAX: usize = 256 << 10;

/// The length of the value that `json` starts with.
pub(super) fn value_len(json: &[u8]) -> Option<usize> {
    let mut scanner = Scanner { rest: json, unescaped: &mut Vec::new() };
    if scanner.skip().is_some() {
        return Some(json.len() - scanner.rest.len());
    }
    let mut values = serde_json::Deserializer::from_slice(json).into_iter::<IgnoredAny>();
    values.next()?.ok().map(|_| values.byte_offset())
}

/// Visits the members of the object that `json` starts with, and returns its length. `visit` gets a
/// name and the input from its value on, and returns the length of that value.
pub(super) fn members<'a>(json: &'a [u8], mut visit: impl FnMut(&[u8], &'a [u8]) -> Option<usize>) -> Option<usize> {
    let (mut unescaped, mut is_first) = (Vec::new(), true);
    let mut scanner = Scanner { rest: json, unescaped: &mut unescaped };
    scanner.expect(b'{')?;
    while scanner.next_item(std::mem::take(&mut is_first), b'}')? {
        scanner.peek()?;
        let start = scanner.rest;
        let len = scanner.string()?.len();
        let quoted = scanner.since(start);
        scanner.expect(b':')?;
        scanner.peek()?;
        let name = if quoted.len() == len + 2 { &quoted[1..=len] } else { &scanner.unescaped[..] };
        let len = visit(name, scanner.rest)?;
        scanner.rest = scanner.rest.get(len..)?;
    }
    Some(json.len() - scanner.rest.len())
}

/// An object from the value of a member on. Empty, which is no JSON, without that member.
fn from_member<'a>(object: &'a [u8], member: &str) -> &'a [u8] {
    let mut rest: &[u8] = &[];
    members(object, |name, json| {
        if name != member.as_bytes() {
            return value_len(json);
        }
        rest = json;
        None
    });
    rest
}

/// A change event from its `after` on; `None` if that is null.
pub(crate) fn from_after(event: &[u8]) -> Option<&[u8]> {
    let after = from_member(event, "after");
    (!after.starts_with(b"null")).then_some(after)
}

/// The string of a change event at a path such as `source.db`.
pub(crate) fn source_name(event: &[u8], path: &str) -> Option<Value> {
    let member = path.strip_prefix("source.")?;
    let json = from_member(from_member(event, "source"), member);
    let name: String = serde_json::from_slice(json.get(..value_len(json)?)?).ok()?;
    Some(Value::string(name.as_str()))
}

/// The `after` of a change event.
pub(crate) fn after_image(event: &[u8]) -> Option<&[u8]> {
    from_after(event).and_then(|json| json.get(..value_len(json)?))
}

/// The readers of all columns and of the key's, for the schemas that records had.
#[derive(Debug, Default)]
struct Readers(Vec<(Vec<u8>, [Fields; 2])>);

impl Readers {
    /// The schema that `json` starts with.
    fn schema_at<'a>(&self, json: &'a [u8]) -> Option<&'a [u8]> {
        let known = self.0.iter().map(|(text, _)| text).find(|text| text.ends_with(b"}") && json.starts_with(text));
        json.get(..known.map(Vec::len).or_else(|| value_len(json))?)
    }

    /// Moves the readers for a schema to the front. `field` is that of the row, if the schema is an envelope's.
    fn select(&mut self, text: &[u8], field: Option<&str>, source: &Source, compiler: &Compiler) {
        if let Some(index) = self.0.iter().position(|(other, _)| other == text) {
            return self.0.swap(0, index);
        }
        let schema: Option<ConnectSchema> = serde_json::from_slice(text).ok();
        let row = schema.as_ref().and_then(|schema| field.map_or(Some(schema), |name| schema.field(name, false)));
        let readers = [Columns::All, Columns::Key].map(|columns| {
            let columns = columns.of(source).map(|(at, column)| (at, column.name.as_str(), &column.data_type));
            compiler.fields(columns.collect(), row, "").with_placeholders(|at| {
                !compiler.has_native_events && matches!(source.columns[at].origin, ColumnOrigin::Value(_))
            })
        });
        while self.0.len() >= SCHEMAS_MAX
            || self.0.iter().map(|(text, _)| text.len()).sum::<usize>() > SCHEMAS_BYTES_MAX
        {
            self.0.pop();
        }
        self.0.insert(0, (text.to_vec(), readers));
    }
}

#[derive(Debug)]
pub(super) struct JsonEvents {
    source: Source,
    compiler: Compiler,
    values: Readers,
    keys: Readers,
    /// Where `before` and `after` are in the current value; empty if absent.
    images: [Range<usize>; 2],
    /// The current event has a `source`, which those that Leat and Flink write do not.
    is_from_connector: bool,
}

impl JsonEvents {
    pub(super) fn new(source: &Source, envelope: Envelope, warnings: &Warnings) -> JsonEvents {
        let compiler = Compiler {
            options: ReadOptions::new(source),
            ignores_case: source.case_insensitive_fields,
            ignores_errors: source.null_on_error,
            has_database_types: envelope.has_database_types,
            has_native_events: source.schemas.has_native_events,
            warnings: warnings.clone(),
        };
        let (values, keys) = (Readers::default(), Readers::default());
        JsonEvents { source: source.clone(), compiler, values, keys, images: [0..0, 0..0], is_from_connector: false }
    }

    /// `None` for the null that some converters write as a tombstone.
    pub(super) fn open(&mut self, value: &[u8]) -> Result<Option<Metadata>, DecodeError> {
        let (mut metadata, mut schema, mut is_null) = (Metadata::default(), &value[..0], value.trim_ascii() == b"null");
        (self.images, self.is_from_connector) = ([0..0, 0..0], false);
        let len = members(value, |name, json| match name {
            b"schema" => {
                schema = self.values.schema_at(json)?;
                Some(schema.len())
            }
            b"payload" if json.starts_with(b"{") => {
                members(json, |name, json| self.read_member(name, json, value.len(), &mut metadata))
            }
            _ => {
                is_null |= name == b"payload" && json.starts_with(b"null");
                self.read_member(name, json, value.len(), &mut metadata)
            }
        });
        if is_null && metadata.operation == Value::Null {
            return Ok(None);
        }
        if len.is_none_or(|len| !value[len..].trim_ascii().is_empty()) {
            let error = serde_json::from_slice::<IgnoredAny>(value).err();
            return Err(invalid(&error.map_or("it is no JSON object".to_owned(), |error| error.to_string())));
        }
        self.values.select(schema, Some("after"), &self.source, &self.compiler);
        Ok(Some(metadata))
    }

    fn read_member(&mut self, name: &[u8], json: &[u8], value_end: usize, metadata: &mut Metadata) -> Option<usize> {
        let (options, ignores_case) = (self.compiler.options, self.compiler.ignores_case);
        let is =
            |other: &str| name == other.as_bytes() || (ignores_case && name.eq_ignore_ascii_case(other.as_bytes()));
        let read =
            |json: &[u8], data_type: &Type| read_json_value(json, data_type, options, false, None).unwrap_or_default();
        if is("source") && json.starts_with(b"{") {
            self.is_from_connector = true;
            return members(json, |name, json| {
                let len = value_len(json)?;
                if let Some(index) = SOURCE_FIELDS.iter().position(|(other, _)| other.as_bytes() == name) {
                    metadata.source[index] = read(&json[..len], &SOURCE_FIELDS[index].1);
                }
                Some(len)
            });
        }
        let (start, len) = (value_end - json.len(), value_len(json)?);
        if is("op") {
            metadata.operation = read(&json[..len], &Type::String);
        } else if is("ts_ms") {
            metadata.time = read(&json[..len], &Type::BigInt);
        } else if let Some(image) = ["before", "after"].into_iter().position(is) {
            self.images[image] = start..start + len;
        }
        Some(len)
    }

    /// An image of the value that was opened last.
    pub(super) fn image(
        &self,
        value: &[u8],
        blank: &[Value],
        image: Image,
        columns: Columns,
    ) -> Result<Option<Vec<Value>>, DecodeError> {
        let json = &value[self.images[image as usize].clone()];
        let Some((_, readers)) = self.values.0.first().filter(|_| !matches!(json, b"" | b"null")) else {
            return Ok(None);
        };
        if !json.starts_with(b"{") {
            return Err(invalid(&format!("'{}' is no object", ["before", "after"][image as usize])));
        }
        let (reader, mut row) = (&readers[columns as usize], blank.to_vec());
        let count = reader.read(json, &self.compiler, self.is_from_connector, &mut row)?;
        if matches!(image, Image::After) {
            reader.warn_of_absent(json, count, &self.compiler);
        }
        Ok(Some(row))
    }

    /// The key columns of a record's key; `None` unless it is an object that fits them.
    pub(super) fn key(&mut self, key: &[u8], blank: &[Value]) -> Option<Vec<Value>> {
        let (mut schema, mut payload) = (None, None);
        members(key, |name, json| {
            if name == b"schema" {
                schema = self.keys.schema_at(json);
                return schema.map(<[u8]>::len);
            }
            payload = payload.or((name == b"payload" && json.starts_with(b"{")).then_some(json));
            value_len(json)
        })?;
        let (schema, payload) = schema.zip(payload).unwrap_or((&key[..0], key));
        self.keys.select(schema, None, &self.source, &self.compiler);
        let mut row = blank.to_vec();
        self.keys.0.first()?.1[Columns::Key as usize].read(payload, &self.compiler, true, &mut row).ok()?;
        Some(row)
    }
}
