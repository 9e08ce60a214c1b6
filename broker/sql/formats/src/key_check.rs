//! Counts the fields of a table's keys that no column reads. Without them, different keys are equal.

use std::borrow::Cow;
use std::fmt;

use leat_plan::{ColumnOrigin, Source};
use leat_values::value::Type;
use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::schema::json::ADDITIONAL;
use super::schema::{PayloadReader, path_of};
use super::{WarningKind, Warnings};

/// Compares keys with the key columns of a source, of which none may be pruned.
#[derive(Debug)]
pub(crate) struct KeyCheck {
    /// The type of a whole key.
    data_type: Type,
    ignores_case: bool,
    warnings: Warnings,
}

impl KeyCheck {
    pub(crate) fn new(source: &Source, warnings: &Warnings) -> KeyCheck {
        let columns = source.columns.iter().filter(|it| matches!(it.origin, ColumnOrigin::Key(_)));
        let columns: Vec<_> = columns.map(|it| (it.name.clone(), it.data_type.clone())).collect();
        let data_type = match &columns[..] {
            [(_, whole @ (Type::Struct(_) | Type::Map(..) | Type::Array(_)))] if source.unwrapped.key => whole.clone(),
            _ => Type::Struct(columns),
        };
        KeyCheck { data_type, ignores_case: source.case_insensitive_fields, warnings: warnings.clone() }
    }

    /// Checks the key in Avro or Protobuf that `reader` has read last.
    pub(crate) fn check_payload(&self, reader: &PayloadReader) {
        reader.unread_fields().iter().for_each(|path| self.count(path));
    }

    pub(crate) fn check_json(&self, key: &[u8]) {
        self.check_value(key, &self.data_type, "");
    }

    /// Like [`KeyCheck::check_json`], for a key that may carry its schema, as Kafka Connect writes it.
    pub(crate) fn check_connect_json(&self, key: &[u8]) {
        let (mut has_schema, mut payload) = (false, None);
        for_each_member(key, |name, json| {
            has_schema |= name == "schema";
            payload = payload.or((name == "payload" && json.starts_with(b"{")).then_some(json));
        });
        self.check_json(payload.filter(|_| has_schema).unwrap_or(key));
    }

    fn check_value(&self, json: &[u8], data_type: &Type, path: &str) {
        match data_type {
            Type::Struct(fields) => for_each_member(json, |name, json| {
                let similar = || fields.iter().find(|it| self.ignores_case && it.0.eq_ignore_ascii_case(name));
                match fields.iter().find(|it| it.0 == name).or_else(similar) {
                    Some((_, nested @ (Type::Struct(_) | Type::Map(..) | Type::Array(_)))) => {
                        self.check_value(json, nested, &path_of(path, name));
                    }
                    None if json != b"null" && fields.iter().all(|it| it.0 != ADDITIONAL) => {
                        self.count(&path_of(path, name));
                    }
                    _ => {}
                }
            }),
            Type::Map(_, item) => for_each_member(json, |_, json| self.check_value(json, item, path)),
            Type::Array(item) => {
                for json in serde_json::from_slice::<Vec<&RawValue>>(json).unwrap_or_default() {
                    self.check_value(json.get().as_bytes(), item, path);
                }
            }
            _ => {}
        }
    }

    fn count(&self, path: &str) {
        self.warnings.counter(WarningKind::UnreadKeyField, path).raise();
    }
}

/// Visits nothing unless `json` is an object. Its decoder has reported any errors.
fn for_each_member<'a>(json: &'a [u8], visit: impl FnMut(&str, &'a [u8])) {
    if json.trim_ascii_start().starts_with(b"{") {
        _ = serde_json::Deserializer::from_slice(json).deserialize_map(Members(visit));
    }
}

struct Members<F>(F);

#[derive(Deserialize)]
struct MemberName<'a>(#[serde(borrow)] Cow<'a, str>);

impl<'de, F: FnMut(&str, &'de [u8])> Visitor<'de> for Members<F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<(), A::Error> {
        while let Some((MemberName(name), value)) = map.next_entry::<MemberName<'de>, &'de RawValue>()? {
            (self.0)(&name, value.get().as_bytes());
        }
        Ok(())
    }
}
