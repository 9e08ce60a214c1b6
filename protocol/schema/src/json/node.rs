//! The parsed form of one subschema, in which the differences between the drafts are gone.

use super::document::Json;

/// An index into a schema's nodes.
pub(super) type NodeId = usize;

/// An index into a schema's patterns.
pub(super) type PatternId = usize;

pub(super) const ROOT: NodeId = 0;

/// A value of the `type` keyword.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum JsonType {
    /// `null`.
    Null,
    /// `true` or `false`.
    Boolean,
    /// A number without a fraction.
    Integer,
    /// Any number.
    Number,
    /// A string.
    String,
    /// An array.
    Array,
    /// An object.
    Object,
}

impl JsonType {
    pub(super) const ALL: [JsonType; 7] =
        [Self::Null, Self::Boolean, Self::Integer, Self::Number, Self::String, Self::Array, Self::Object];

    /// The name in a schema.
    pub fn name(self) -> &'static str {
        ["null", "boolean", "integer", "number", "string", "array", "object"][self as usize]
    }
}

/// A keyword that combines subschemas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Combinator {
    /// `allOf`.
    All,
    /// `anyOf`.
    Any,
    /// `oneOf`.
    One,
}

impl Combinator {
    pub(super) fn keyword(self) -> &'static str {
        ["allOf", "anyOf", "oneOf"][self as usize]
    }
}

#[derive(Debug, Default)]
pub(super) struct Node {
    /// The index of the schema resource that contains it.
    pub(super) resource: usize,
    /// Set for the schemas `true` and `false`.
    pub(super) literal: Option<bool>,
    /// It stands for a draft's meta-schema, whose text is not bundled.
    pub(super) is_meta_schema: bool,
    /// It equals an earlier branch of its combination.
    pub(super) is_duplicate: bool,
    pub(super) has_default: bool,
    pub(super) format: Option<String>,
    pub(super) title: Option<String>,
    /// Kafka Connect's keywords, such as `connect.type`.
    pub(super) annotations: Vec<(String, Json<'static>)>,
    pub(super) references: Vec<Reference>,
    pub(super) types: Option<Vec<JsonType>>,
    /// Sorted.
    pub(super) enumeration: Option<Vec<Json<'static>>>,
    pub(super) constant: Option<Json<'static>>,
    pub(super) combinations: Vec<(Combinator, Vec<NodeId>)>,
    pub(super) not: Option<NodeId>,
    pub(super) conditional: Option<Conditional>,
    pub(super) number: Option<Box<NumberKeywords>>,
    pub(super) string: Option<Box<StringKeywords>>,
    pub(super) array: Option<Box<ArrayKeywords>>,
    pub(super) object: Option<Box<ObjectKeywords>>,
    /// The independent assertions among the fields above.
    pub(super) parts: Vec<Part>,
}

/// A group of keywords that asserts something by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Part {
    /// An index into the node's references.
    Reference(usize),
    /// An index into the node's combinations.
    Combination(usize),
    Enumeration,
    Constant,
    Not,
    Conditional,
    /// One type with its keywords.
    Type(JsonType),
    /// Several types, each with its keywords.
    Types,
}

#[derive(Debug)]
pub(super) struct Reference {
    pub(super) target: NodeId,
    /// The number of the anchor's name, if the outermost resource that has it overrides the target.
    pub(super) dynamic_anchor: Option<usize>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Conditional {
    pub(super) condition: NodeId,
    pub(super) then: Option<NodeId>,
    pub(super) otherwise: Option<NodeId>,
}

/// The inclusive bounds of a length or a count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Bounds {
    pub(super) min: Option<usize>,
    pub(super) max: Option<usize>,
}

/// Each is the literal of a number.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct NumberKeywords {
    pub(super) minimum: Option<String>,
    pub(super) maximum: Option<String>,
    pub(super) exclusive_minimum: Option<String>,
    pub(super) exclusive_maximum: Option<String>,
    pub(super) multiple_of: Option<String>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct StringKeywords {
    pub(super) length: Bounds,
    pub(super) pattern: Option<PatternId>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ArrayKeywords {
    /// The schemas of the first elements, by position.
    pub(super) prefix: Vec<NodeId>,
    /// The schema of every element. Never set together with `prefix` or `additional`.
    pub(super) items: Option<NodeId>,
    /// The schema of the elements after `prefix`.
    pub(super) additional: Option<NodeId>,
    /// Also an `additionalItems` without a prefix. It asserts nothing, but Confluent compares it.
    pub(super) compared_additional: Option<NodeId>,
    pub(super) unevaluated: Option<NodeId>,
    pub(super) contains: Option<NodeId>,
    pub(super) contains_count: Bounds,
    pub(super) length: Bounds,
    pub(super) is_unique: bool,
}

/// Lists of names are sorted by name.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ObjectKeywords {
    pub(super) properties: Vec<Property>,
    pub(super) patterns: Vec<(PatternId, NodeId)>,
    pub(super) additional: Option<NodeId>,
    pub(super) unevaluated: Option<NodeId>,
    pub(super) names: Option<NodeId>,
    pub(super) required: Vec<String>,
    pub(super) dependent_required: Vec<(String, Vec<String>)>,
    pub(super) dependent_schemas: Vec<(String, NodeId)>,
    pub(super) size: Bounds,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Property {
    pub(super) name: String,
    pub(super) schema: NodeId,
    /// Its index in the order of the text.
    pub(super) position: usize,
}

impl ArrayKeywords {
    /// How many elements must satisfy `contains`.
    pub(super) fn contains_bounds(&self) -> Bounds {
        Bounds { min: self.contains_count.min.or(Some(1)), ..self.contains_count }
    }
}

impl ObjectKeywords {
    pub(super) fn property(&self, name: &str) -> Option<NodeId> {
        let index = self.properties.binary_search_by(|property| property.name.as_str().cmp(name)).ok()?;
        Some(self.properties[index].schema)
    }

    pub(super) fn requires(&self, name: &str) -> bool {
        self.required.binary_search_by(|required| required.as_str().cmp(name)).is_ok()
    }
}

impl Node {
    /// Whether `type` lets a value of this narrowest type pass.
    pub(super) fn permits(&self, actual: JsonType) -> bool {
        let covers =
            |&declared: &JsonType| declared == actual || (declared, actual) == (JsonType::Number, JsonType::Integer);
        self.types.as_ref().is_none_or(|types| types.iter().any(covers))
    }

    /// The target, if the node asserts nothing but one reference.
    pub(super) fn alias(&self) -> Option<&Reference> {
        if let [Part::Reference(index)] = self.parts[..] { Some(&self.references[index]) } else { None }
    }

    /// The value of `parts`. Without `type`, keywords imply their type, as in Confluent's registry.
    pub(super) fn split(&self) -> Vec<Part> {
        let implied = |json_type, has_keywords| (has_keywords && self.types.is_none()).then_some(Part::Type(json_type));
        let parts = [
            self.types.as_ref().map(|types| if let [only] = types[..] { Part::Type(only) } else { Part::Types }),
            implied(JsonType::Number, self.number.is_some()),
            implied(JsonType::String, self.string.is_some()),
            implied(JsonType::Array, self.array.is_some()),
            implied(JsonType::Object, self.object.is_some()),
            self.enumeration.as_ref().map(|_| Part::Enumeration),
            self.constant.as_ref().map(|_| Part::Constant),
            self.not.map(|_| Part::Not),
            self.conditional.map(|_| Part::Conditional),
        ];
        let references = (0..self.references.len()).map(Part::Reference);
        references
            .chain(parts.into_iter().flatten())
            .chain((0..self.combinations.len()).map(Part::Combination))
            .collect()
    }
}
