//! JSON Schema, drafts 4 to 2020-12. A schema without a known `$schema` is of draft 7.
//!
//! ```text
//! text -> document -> resources, compiler -> nodes -> validator
//!                                              `-> subschema -> compatibility, SQL types
//! ```
//!
//! A `$ref` resolves within the schema and its imports, and is never fetched. `format` and the
//! `content*` keywords are annotations. An assertion that cannot be checked, such as a pattern with
//! look-around, does not make the schema invalid, but fails every payload that reaches it.

mod compatibility;
mod compiler;
mod decimal;
mod document;
mod node;
mod pattern;
mod resources;
mod subschema;
#[cfg(test)]
mod tests;
mod uri;
mod validator;

use serde_json::Value;

use self::document::Json;
use self::node::{Node, NodeId, ROOT};
use self::pattern::Pattern;
use crate::limits::DEPTH_MAX;
use crate::{Import, Incompatibility, InvalidPayload, InvalidSchema};

pub use self::node::{Combinator, JsonType};
pub use self::subschema::{Shape, Subschema};

/// The most alternatives that a payload is compared with to find its title.
const ALTERNATIVES_MAX: usize = 100;

/// The nesting of a schema's text. A nullable object takes four levels of it.
const TEXT_DEPTH_MAX: usize = 4 * DEPTH_MAX;

/// A JSON Schema with all references resolved.
#[derive(Debug)]
pub struct Schema {
    canonical_text: String,
    /// The subschemas that the root reaches, starting with the root.
    nodes: Vec<Node>,
    patterns: Vec<Pattern>,
    /// The `$dynamicAnchor`s of each schema resource, sorted by the number of their name.
    dynamic_anchors: Vec<Vec<(usize, NodeId)>>,
}

impl Schema {
    /// Parses `text`. The name of an import is the URI by which a `$ref` names it.
    pub fn parse(text: &str, imports: &[Import<'_>]) -> Result<Schema, InvalidSchema> {
        let root = Json::parse(text, TEXT_DEPTH_MAX).map_err(|why| InvalidSchema(format!("the schema {why}")))?;
        let mut documents = Vec::new();
        for Import { name, text } in imports {
            let invalid = |why| InvalidSchema(format!("the reference {} {why}", excerpt(name)));
            documents.push((*name, Json::parse(text, TEXT_DEPTH_MAX).map_err(invalid)?));
        }
        compiler::compile(&root, &documents)
    }

    /// The text without whitespace. Keywords keep their order, and numbers their digits.
    pub fn canonical_text(&self) -> String {
        self.canonical_text.clone()
    }

    /// The canonical text with the members of every object sorted by name.
    pub fn normalized_text(&self) -> String {
        Json::parse(&self.canonical_text, TEXT_DEPTH_MAX).expect("the canonical text is JSON").sorted_text()
    }

    /// The title.
    pub fn record_name(&self) -> Option<String> {
        self.nodes[ROOT].title.clone()
    }

    /// The titles that [`Schema::title_of`] can return.
    pub fn titles(&self) -> impl Iterator<Item = &str> {
        self.alternatives().map(|(_, title)| title).chain(self.nodes[ROOT].title.as_deref())
    }

    /// The title of the first of the root's alternatives that a payload satisfies, or else the root's.
    pub fn title_of(&self, payload: &[u8]) -> Option<&str> {
        let value = self.alternatives().next().and_then(|_| parse_payload(payload).ok());
        let found =
            value.and_then(|value| self.alternatives().find(|it| validator::validate(self, it.0, &value).is_ok()));
        found.map(|(_, title)| title).or(self.nodes[ROOT].title.as_deref())
    }

    fn alternatives(&self) -> impl Iterator<Item = (NodeId, &str)> {
        let combinations = self.nodes[ROOT].combinations.iter().filter(|it| !matches!(it.0, Combinator::All));
        let titled = move |&id: &NodeId| Some((id, Subschema::new(self, id).title()?));
        combinations.flat_map(|(_, branches)| branches).take(ALTERNATIVES_MAX).filter_map(titled)
    }

    /// The schema as a type.
    pub fn root(&self) -> Subschema<'_> {
        Subschema::new(self, ROOT)
    }

    /// Why this schema rejects data of `writer`, by the rules of Confluent's registry.
    pub fn incompatibilities(&self, writer: &Schema) -> Vec<Incompatibility> {
        compatibility::compare(self, writer)
    }

    /// Checks that `payload` is one JSON value that satisfies the schema.
    pub fn validate(&self, payload: &[u8]) -> Result<(), InvalidPayload> {
        validator::validate(self, ROOT, &parse_payload(payload)?)
    }

    /// Appends `payload` on one line. It must be JSON, but is not checked against the schema.
    pub fn write_json(&self, payload: &[u8], out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        out.extend_from_slice(parse_payload(payload)?.text().as_bytes());
        Ok(())
    }

    /// Appends `value`, if it satisfies the schema.
    pub fn encode(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
        let payload = value.to_string();
        self.validate(payload.as_bytes())?;
        out.extend_from_slice(payload.as_bytes());
        Ok(())
    }

    /// `text` as a string if this top-level property may be one, and otherwise parsed as JSON.
    pub fn value_of_text(&self, field: &str, text: &str) -> Value {
        let objects = self.applied_in_place(vec![ROOT]).into_iter().filter_map(|node| node.object.as_ref());
        let properties = objects.filter_map(|object| object.property(field).or(object.additional)).collect();
        let mut types = Vec::new();
        for node in self.applied_in_place(properties) {
            types.extend(node.types.iter().flatten());
            types.extend(node.enumeration.iter().flatten().chain(&node.constant).map(Json::json_type));
        }
        let value = match text {
            _ if types.is_empty() || types.contains(&JsonType::String) => None,
            "" => types.contains(&JsonType::Null).then_some(Value::Null),
            _ => serde_json::from_str(text).ok(),
        };
        value.unwrap_or_else(|| Value::from(text))
    }

    /// These nodes, and all that they reference or combine.
    fn applied_in_place(&self, mut pending: Vec<NodeId>) -> Vec<&Node> {
        let (mut seen, mut found) = (std::collections::BTreeSet::new(), Vec::new());
        while let Some(id) = pending.pop() {
            if seen.insert(id) {
                let node = &self.nodes[id];
                pending.extend(node.references.iter().map(|reference| reference.target));
                pending.extend(node.combinations.iter().flat_map(|(_, branches)| branches));
                found.push(node);
            }
        }
        found
    }
}

fn parse_payload(payload: &[u8]) -> Result<Json<'_>, InvalidPayload> {
    let text = str::from_utf8(payload).map_err(|error| InvalidPayload::new(format!("it is not JSON: {error}")))?;
    Json::parse(text, DEPTH_MAX).map_err(|why| InvalidPayload::new(format!("it {why}")))
}

/// The start of `text`, so that no input makes a message long.
fn excerpt(text: &str) -> String {
    match text.char_indices().nth(200) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}
