//! Subschemas as types. A subschema with several kinds of keywords is their `allOf`, and one with
//! several types is their `anyOf`, which is how Confluent's registry and Kafka Connect see them.

use super::Schema;
use super::document::Json;
use super::node::{Combinator, JsonType, Node, NodeId, Part};

/// A subschema or a group of its keywords. References are followed, so subschemas can form cycles.
#[derive(Debug, Clone, Copy)]
pub struct Subschema<'a> {
    pub(super) schema: &'a Schema,
    /// The node before references were followed, whose annotations also count.
    declared: NodeId,
    id: NodeId,
    /// `None` for a node that has no part or several.
    part: Option<Part>,
}

/// What a subschema asserts.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Shape<'a> {
    /// Every value is valid.
    Anything,
    /// No value is valid.
    Nothing,
    /// Values of one type.
    Type(JsonType),
    /// `enum`.
    Enumeration,
    /// `const`.
    Constant,
    /// A combination of distinct subschemas.
    Combination(Combinator, Vec<Subschema<'a>>),
    /// `not`.
    Not(Subschema<'a>),
    /// `if`, `then` and `else`.
    Conditional,
    /// A draft's meta-schema.
    MetaSchema,
}

/// Equal for subschemas that are the same keywords of the same schema.
pub(super) type Identity = (usize, NodeId, Option<Part>);

impl<'a> Subschema<'a> {
    pub(super) fn new(schema: &'a Schema, declared: NodeId) -> Subschema<'a> {
        let mut id = declared;
        // The compiler rejects cycles of aliases.
        while let Some(alias) = schema.nodes[id].alias() {
            id = alias.target;
        }
        let part = if let [only] = schema.nodes[id].parts[..] { Some(only) } else { None };
        Subschema { schema, declared, id, part }
    }

    /// Another subschema of the same schema.
    pub(super) fn at(self, id: NodeId) -> Subschema<'a> {
        Subschema::new(self.schema, id)
    }

    pub(super) fn node(self) -> &'a Node {
        &self.schema.nodes[self.id]
    }

    pub(super) fn identity(self) -> Identity {
        (std::ptr::from_ref(self.schema).addr(), self.id, self.part)
    }

    fn with_part(self, part: Part) -> Subschema<'a> {
        match part {
            Part::Reference(index) => self.at(self.node().references[index].target),
            _ => Subschema { part: Some(part), ..self },
        }
    }

    /// What it asserts.
    pub fn shape(self) -> Shape<'a> {
        let node = self.node();
        match self.part {
            None if node.is_meta_schema => Shape::MetaSchema,
            None if node.literal == Some(false) => Shape::Nothing,
            None if node.parts.is_empty() => Shape::Anything,
            None => Shape::Combination(Combinator::All, node.parts.iter().map(|&part| self.with_part(part)).collect()),
            Some(part @ Part::Reference(_)) => self.with_part(part).shape(),
            Some(Part::Type(json_type)) => Shape::Type(json_type),
            Some(Part::Types) => {
                let types = node.types.iter().flatten().map(|&json_type| self.with_part(Part::Type(json_type)));
                Shape::Combination(Combinator::Any, types.collect())
            }
            Some(Part::Combination(index)) => {
                let (combinator, branches) = &node.combinations[index];
                let distinct = branches.iter().filter(|&&id| !self.schema.nodes[id].is_duplicate);
                Shape::Combination(*combinator, distinct.map(|&id| self.at(id)).collect())
            }
            Some(Part::Enumeration) => Shape::Enumeration,
            Some(Part::Constant) => Shape::Constant,
            Some(Part::Not) => node.not.map_or(Shape::Anything, |id| Shape::Not(self.at(id))),
            Some(Part::Conditional) => Shape::Conditional,
        }
    }

    /// Its `title`, next to its keywords and not next to a `$ref` to them.
    pub fn title(self) -> Option<&'a str> {
        self.node().title.as_deref()
    }

    /// Its `format`.
    pub fn format(self) -> Option<&'a str> {
        [self.declared, self.id].into_iter().find_map(|id| self.schema.nodes[id].format.as_deref())
    }

    /// Whether both are the same keywords of the same schema.
    pub fn is_same(self, other: Subschema<'_>) -> bool {
        self.identity() == other.identity()
    }

    /// The schemas of an object's `patternProperties`.
    pub fn pattern_properties(self) -> Vec<Subschema<'a>> {
        self.node().object.iter().flat_map(|object| &object.patterns).map(|&(_, id)| self.at(id)).collect()
    }

    /// The string or number of a keyword that starts with `connect.`, or of the member that `path`
    /// names in it.
    pub fn connect_annotation(self, keyword: &str, path: &[&str]) -> Option<&'a str> {
        let (_, value) = [self.declared, self.id].into_iter().find_map(|id| {
            let annotations = &self.schema.nodes[id].annotations;
            annotations.get(annotations.binary_search_by(|(name, _)| name.as_str().cmp(keyword)).ok()?)
        })?;
        match path.iter().try_fold(value, |value, name| value.get(name))? {
            Json::String(text) | Json::Number(text) => Some(text),
            _ => None,
        }
    }

    /// Whether its shape is [`Shape::Anything`].
    pub(super) fn allows_anything(self) -> bool {
        let node = self.node();
        node.parts.is_empty() && node.literal != Some(false) && !node.is_meta_schema
    }

    /// Whether it is a scalar type or a constant, and so has no subschemas.
    pub(super) fn is_leaf(self) -> bool {
        !matches!(self.part, Some(Part::Type(JsonType::Array | JsonType::Object)))
            && matches!(self.part, Some(Part::Type(_) | Part::Constant))
    }

    /// The number of its branches or values, which is the cost of listing them.
    pub fn size(self) -> usize {
        match self.part {
            Some(Part::Combination(index)) => self.node().combinations[index].1.len(),
            Some(Part::Enumeration) => self.values().len(),
            _ => 0,
        }
    }

    pub(super) fn has_default(self) -> bool {
        self.node().has_default || self.schema.nodes[self.declared].has_default
    }

    /// The sorted values of an enumeration or a constant.
    pub(super) fn values(self) -> &'a [Json<'static>] {
        match self.part {
            Some(Part::Constant) => self.node().constant.as_slice(),
            _ => self.node().enumeration.as_deref().unwrap_or_default(),
        }
    }

    /// The type of each value of an enumeration or a constant.
    pub fn value_types(self) -> Vec<JsonType> {
        self.values().iter().map(Json::json_type).collect()
    }

    /// An object's `properties`, in the order of the text.
    pub fn properties(self) -> Vec<(&'a str, Subschema<'a>)> {
        let mut properties: Vec<_> = self.node().object.iter().flat_map(|object| &object.properties).collect();
        properties.sort_unstable_by_key(|property| property.position);
        properties.into_iter().map(|property| (property.name.as_str(), self.at(property.schema))).collect()
    }

    /// An object's `additionalProperties`.
    pub fn additional_properties(self) -> Option<Subschema<'a>> {
        Some(self.at(self.node().object.as_ref()?.additional?))
    }

    /// The schema that all elements of an array have.
    pub fn items(self) -> Option<Subschema<'a>> {
        Some(self.at(self.node().array.as_ref()?.items?))
    }
}
