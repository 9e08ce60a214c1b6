//! Zero-copy navigation in JSON strings.

use super::EvalError;
use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::borrow::Cow;

/// A JSON path: `$.a.b[0]`, `$['a b']`, `$.a[*].b`.
#[derive(Debug, Clone)]
pub struct JsonPath {
    steps: Vec<Step>,
    source: String,
}

impl PartialEq for JsonPath {
    fn eq(&self, other: &JsonPath) -> bool {
        self.steps == other.steps
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Step {
    Field(String),
    /// `None` for a negative index, which matches no element.
    Element(Option<usize>),
    /// All elements.
    Wildcard,
}

impl JsonPath {
    /// Parses a path, which may be prefixed with Flink's `lax` or `strict`.
    ///
    /// # Errors
    /// Fails if the path is invalid.
    pub fn new(text: &str) -> Result<JsonPath, EvalError> {
        let invalid = || EvalError::new(format!("'{text}' is not a JSON path like '$.a.b[0]'"));
        let path = text.strip_prefix("lax ").or_else(|| text.strip_prefix("strict ")).unwrap_or(text);
        let mut rest = path.strip_prefix('$').ok_or_else(invalid)?;
        let mut steps = Vec::new();
        while !rest.is_empty() {
            let field = rest.strip_prefix('.').filter(|field| !field.starts_with('['));
            let (step, after) = if let Some(field) = field {
                let end = field.find(['.', '[']).unwrap_or(field.len());
                (Step::Field(field[..end].to_owned()), &field[end..])
            } else {
                let bracket = rest.strip_prefix('.').unwrap_or(rest).strip_prefix('[');
                let (inner, after) = bracket.and_then(|rest| rest.split_once(']')).ok_or_else(invalid)?;
                (parse_subscript(inner).ok_or_else(invalid)?, after)
            };
            if step == Step::Field(String::new()) {
                return Err(invalid());
            }
            steps.push(step);
            rest = after;
        }
        Ok(JsonPath { steps, source: text.to_owned() })
    }

    /// The text that the path was parsed from.
    pub(super) fn source(&self) -> &str {
        &self.source
    }

    /// Whether the path can match several values.
    pub(super) fn has_wildcard(&self) -> bool {
        self.steps.contains(&Step::Wildcard)
    }

    /// Returns the matched values as raw JSON; none if the input is not JSON.
    pub(super) fn find<'a>(&self, text: &'a str) -> Vec<&'a str> {
        let mut matches: Vec<&str> = serde_json::from_str::<&RawValue>(text).map(RawValue::get).into_iter().collect();
        for step in &self.steps {
            matches = match step {
                Step::Field(name) => matches.into_iter().filter_map(|json| field(json, name)).collect(),
                Step::Element(index) => {
                    matches.into_iter().filter_map(|json| items(json)?.get((*index)?).copied()).collect()
                }
                Step::Wildcard => matches.into_iter().filter_map(items).flatten().collect(),
            };
        }
        matches
    }
}

fn parse_subscript(inner: &str) -> Option<Step> {
    let quoted = |quote| inner.strip_prefix(quote).and_then(|rest: &str| rest.strip_suffix(quote));
    match quoted('\'').or_else(|| quoted('"')) {
        Some(name) => Some(Step::Field(name.to_owned())),
        None if inner == "*" => Some(Step::Wildcard),
        None => inner.parse::<i64>().ok().map(|index| Step::Element(usize::try_from(index).ok())),
    }
}

/// The first JSON value in a string. ksqlDB ignores what follows it.
pub(super) fn first(text: &str) -> Option<&str> {
    serde_json::Deserializer::from_str(text).into_iter::<&RawValue>().next()?.ok().map(RawValue::get)
}

/// The elements of a JSON array.
pub(crate) fn items(json: &str) -> Option<Vec<&str>> {
    let items = serde_json::from_str::<Vec<&RawValue>>(json).ok()?;
    Some(items.into_iter().map(RawValue::get).collect())
}

/// The names and values of a JSON object, in document order.
pub(crate) fn entries(json: &str) -> Option<Vec<(Cow<'_, str>, &str)>> {
    let Entries(entries) = serde_json::from_str(json).ok()?;
    Some(entries.into_iter().map(|(Name(name), value)| (name, value.get())).collect())
}

/// The value of a field; the last one if the name is duplicated.
pub(super) fn field<'a>(json: &'a str, name: &str) -> Option<&'a str> {
    entries(json)?.into_iter().rev().find(|(other, _)| other == name).map(|(_, value)| value)
}

/// Decodes a JSON string.
pub(crate) fn string(json: &str) -> Option<String> {
    if json.starts_with('"') { serde_json::from_str(json).ok() } else { None }
}

#[derive(Deserialize)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

struct Entries<'a>(Vec<(Name<'a>, &'a RawValue)>);

impl<'de> Deserialize<'de> for Entries<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Entries<'de>, D::Error> {
        struct EntriesVisitor;
        impl<'de> Visitor<'de> for EntriesVisitor {
            type Value = Entries<'de>;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Entries<'de>, A::Error> {
                let mut entries = Vec::new();
                while let Some(entry) = map.next_entry()? {
                    entries.push(entry);
                }
                Ok(Entries(entries))
            }
        }
        deserializer.deserialize_map(EntriesVisitor)
    }
}
