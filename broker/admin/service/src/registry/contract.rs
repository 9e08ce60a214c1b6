//! The `metadata` and `ruleSet` of a schema, which Confluent calls its data contract.
//!
//! Both are kept as canonical JSON: known fields only, in a fixed order, with sorted sets and maps
//! and without empty values. Equal contracts therefore have equal texts.

use std::collections::{BTreeMap, BTreeSet};

use md5::{Digest as _, Md5};
use serde_json::{Map, Value};

use super::{Error, Result};

/// The metadata property that has the number of the version.
pub(super) const VERSION_PROPERTY: &str = "confluent:version";

/// The type of a field.
#[derive(Clone, Copy)]
enum Shape {
    Text,
    Flag,
    TextSet,
    TextMap,
    TextSetMap,
    /// One of these names, with a default.
    Choice(&'static [&'static str], Option<&'static str>),
    /// Rules with one of these modes.
    Rules(&'static [&'static str]),
}

/// The fields of an object, in the order in which the GUID covers them.
type Fields = &'static [(&'static str, Shape)];

const MODES: &[&str] = &["UPGRADE", "DOWNGRADE", "UPDOWN", "WRITE", "READ", "WRITEREAD"];

const METADATA: Fields = &[("tags", Shape::TextSetMap), ("properties", Shape::TextMap), ("sensitive", Shape::TextSet)];

const RULE_SET: Fields = &[
    ("migrationRules", Shape::Rules(MODES.split_at(3).0)),
    ("domainRules", Shape::Rules(MODES.split_at(3).1)),
    ("encodingRules", Shape::Rules(MODES.split_at(3).1)),
    ("enableAt", Shape::Choice(&["ALL", "CLIENT", "GATEWAY", "SERVER", "NONE"], None)),
];

const RULE: Fields = &[
    ("name", Shape::Text),
    ("doc", Shape::Text),
    ("kind", Shape::Choice(&["TRANSFORM", "CONDITION"], Some("TRANSFORM"))),
    ("mode", Shape::Choice(MODES, Some("WRITEREAD"))),
    ("type", Shape::Text),
    ("tags", Shape::TextSet),
    ("params", Shape::TextMap),
    ("expr", Shape::Text),
    ("onSuccess", Shape::Text),
    ("onFailure", Shape::Text),
    ("disabled", Shape::Flag),
];

pub(super) fn canonical_metadata(metadata: &Value) -> Result<String> {
    let canonical = canonical_object(metadata, METADATA);
    canonical.map(|it| it.to_string()).map_err(|reason| Error::InvalidSchema(format!("metadata: {reason}")))
}

pub(super) fn canonical_rule_set(rule_set: &Value) -> Result<String> {
    canonical_object(rule_set, RULE_SET).map(|it| it.to_string()).map_err(Error::InvalidRuleSet)
}

fn canonical_object(object: &Value, fields: Fields) -> std::result::Result<Value, String> {
    if !object.is_object() {
        return Err("expected an object".to_owned());
    }
    let mut canonical = Map::new();
    for (name, shape) in fields {
        let value = canonical_value(&object[*name], *shape).map_err(|reason| format!("{name}: {reason}"))?;
        let is_empty = value.as_array().is_some_and(Vec::is_empty) || value.as_object().is_some_and(Map::is_empty);
        if !(is_empty || value.is_null() || value == "") {
            canonical.insert((*name).to_owned(), value);
        }
    }
    Ok(canonical.into())
}

fn canonical_value(value: &Value, shape: Shape) -> std::result::Result<Value, String> {
    match (shape, value) {
        (Shape::Flag, Value::Null) => Ok(false.into()),
        (Shape::Choice(_, default), Value::Null) => Ok(default.into()),
        (_, Value::Null) | (Shape::Flag, Value::Bool(_)) => Ok(value.clone()),
        (Shape::Text, _) => text(value).map(Value::from),
        (Shape::TextSet, Value::Array(items)) => {
            Ok(items.iter().map(text).collect::<std::result::Result<BTreeSet<_>, _>>()?.into_iter().collect())
        }
        (Shape::TextMap | Shape::TextSetMap, Value::Object(entries)) => {
            let shape = if matches!(shape, Shape::TextMap) { Shape::Text } else { Shape::TextSet };
            let sorted: BTreeMap<_, _> = entries.iter().filter(|(_, value)| !value.is_null()).collect();
            let mut canonical = Map::new();
            for (key, value) in sorted {
                canonical.insert(key.clone(), canonical_value(value, shape)?);
            }
            Ok(canonical.into())
        }
        (Shape::Choice(names, _), _) if names.iter().any(|name| value == name) => Ok(value.clone()),
        (Shape::Choice(names, _), _) => Err(format!("expected one of {}", names.join(", "))),
        (Shape::Rules(modes), Value::Array(rules)) => canonical_rules(rules, modes),
        (Shape::Flag, _) => Err("expected true or false".to_owned()),
        (Shape::TextSet | Shape::Rules(_), _) => Err("expected an array".to_owned()),
        (Shape::TextMap | Shape::TextSetMap, _) => Err("expected an object".to_owned()),
    }
}

fn canonical_rules(rules: &[Value], modes: &[&str]) -> std::result::Result<Value, String> {
    let (mut canonical, mut names) = (Vec::new(), BTreeSet::new());
    for rule in rules {
        let rule = canonical_object(rule, RULE)?;
        let (Some(name), Some(_)) = (rule["name"].as_str(), rule["type"].as_str()) else {
            return Err("a rule needs a name and a type".to_owned());
        };
        if !names.insert(name.to_owned()) {
            return Err(format!("found rule with duplicate name '{name}'"));
        }
        if !modes.iter().any(|mode| rule["mode"] == *mode) {
            return Err(format!("the mode of rule '{name}' must be one of {}", modes.join(", ")));
        }
        canonical.push(rule);
    }
    Ok(canonical.into())
}

fn text(value: &Value) -> std::result::Result<String, String> {
    match value {
        Value::String(text) => Ok(text.clone()),
        Value::Bool(_) | Value::Number(_) => Ok(value.to_string()),
        _ => Err("expected a string".to_owned()),
    }
}

fn parse(canonical: Option<&str>) -> Value {
    canonical.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_else(|| Map::new().into())
}

/// The value of a property in canonical metadata.
pub(super) fn property(metadata: Option<&str>, name: &str) -> Option<String> {
    parse(metadata)["properties"][name].as_str().map(str::to_owned)
}

/// Whether canonical metadata has all these properties.
pub(super) fn has_properties(metadata: &str, properties: &[(&str, &str)]) -> bool {
    let metadata = parse(Some(metadata));
    properties.iter().all(|(name, value)| metadata["properties"][*name] == *value)
}

/// The value of [`VERSION_PROPERTY`], and the canonical metadata without it.
pub(super) type SplitMetadata = (Option<String>, Result<String>);

pub(super) fn split_version(metadata: Option<&str>) -> SplitMetadata {
    let mut metadata = parse(metadata);
    let version = metadata["properties"][VERSION_PROPERTY].take();
    (version.as_str().map(str::to_owned), canonical_metadata(&metadata))
}

pub(super) fn has_rule_of_type(rule_set: Option<&str>, rule_type: &str) -> bool {
    let rule_set = parse(rule_set);
    RULE_SET.iter().filter_map(|(name, _)| rule_set[*name].as_array()).flatten().any(|rule| rule["type"] == rule_type)
}

/// The metadata with [`VERSION_PROPERTY`] set.
pub(super) fn with_version(metadata: Option<&str>, version: i32) -> Result<String> {
    let mut metadata = parse(metadata);
    metadata["properties"][VERSION_PROPERTY] = version.into();
    canonical_metadata(&metadata)
}

/// Adds a canonical contract to a GUID, as Confluent's registry does.
pub(super) fn hash(digest: &mut Md5, metadata: Option<&str>, rule_set: Option<&str>) {
    for (object, fields) in [(metadata, METADATA), (rule_set, RULE_SET)] {
        if object.is_some() {
            digest.update([1]);
            hash_object(digest, &parse(object), fields);
        }
    }
}

fn hash_object(digest: &mut Md5, object: &Value, fields: Fields) {
    for (name, shape) in fields {
        match (shape, &object[*name]) {
            (Shape::Rules(_), Value::Array(rules)) => rules.iter().for_each(|rule| hash_object(digest, rule, RULE)),
            (_, value) => hash_value(digest, value),
        }
    }
}

fn hash_value(digest: &mut Md5, value: &Value) {
    match value {
        Value::String(text) => digest.update(text),
        Value::Bool(true) => digest.update([1]),
        Value::Array(items) => items.iter().for_each(|item| hash_value(digest, item)),
        Value::Object(entries) => entries.iter().for_each(|(key, value)| {
            digest.update(key);
            hash_value(digest, value);
        }),
        _ => {}
    }
}
