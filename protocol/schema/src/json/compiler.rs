//! Turns documents into nodes, without recursion. Only subschemas that the root reaches are
//! compiled, so a fault in an unused definition is not an error, as in Confluent's registry.

use std::collections::HashMap;

use super::decimal::Decimal;
use super::document::{Json, Member};
use super::node::{
    ArrayKeywords, Bounds, Combinator, Conditional, JsonType, Node, NodeId, NumberKeywords, ObjectKeywords, PatternId,
    Property, Reference, StringKeywords,
};
use super::pattern::Pattern;
use super::resources::{Draft, Location, RECURSIVE_ANCHOR, Resources, Target, split_fragment};
use super::{Schema, excerpt};
use crate::InvalidSchema;
use crate::limits::DEPTH_MAX;

/// The number of subschemas, including those of imports.
const NODES_MAX: usize = 100_000;

/// The size of the values that nodes keep, as a multiple of the text's. A `$ref` can lead into such
/// a value, so each of its levels could keep a copy of all that are below.
const COPIES_MAX: usize = 2;

/// A value that is invalid where it is, and why.
type Fault<'a> = (&'a Json<'a>, String);

pub(super) fn compile<'a>(root: &'a Json<'a>, imports: &'a [(&'a str, Json<'a>)]) -> Result<Schema, InvalidSchema> {
    let resources = Resources::new(root, imports)?;
    let mut compiler = Compiler {
        resources: &resources,
        current: Location { json: root, resource: 0 },
        locations: Vec::new(),
        ids: HashMap::new(),
        duplicates: Vec::new(),
        patterns: HashMap::new(),
        anchor_names: HashMap::new(),
        copy_bytes_left: COPIES_MAX * (root.size() + imports.iter().map(|import| import.1.size()).sum::<usize>()),
    };
    compiler.run().map_err(|(json, reason)| {
        let mut documents = [("", root)].into_iter().chain(imports.iter().map(|(name, document)| (*name, document)));
        let place = documents.find_map(|(name, it)| Some(format!("{}#{}", excerpt(name), it.pointer_to(json)?)));
        InvalidSchema(format!("at {}: {reason}", place.unwrap_or_default()))
    })
}

struct Compiler<'a, 'r> {
    resources: &'r Resources<'a>,
    /// The subschema that is being compiled.
    current: Location<'a>,
    /// What each node is compiled from; `None` for a meta-schema.
    locations: Vec<Option<Location<'a>>>,
    /// The nodes, by the address of their JSON.
    ids: HashMap<usize, NodeId>,
    duplicates: Vec<NodeId>,
    patterns: HashMap<&'a str, PatternId>,
    anchor_names: HashMap<&'a str, usize>,
    copy_bytes_left: usize,
}

impl<'a> Compiler<'a, '_> {
    fn run(&mut self) -> Result<Schema, Fault<'a>> {
        let root = self.current.json;
        self.enqueue(self.current);
        let mut dynamic_anchors = vec![Vec::new(); self.resources.all.len()];
        let mut nodes = Vec::new();
        while let Some(&location) = self.locations.get(nodes.len()) {
            if self.locations.len() > NODES_MAX {
                return Err((root, format!("the schema has more than {NODES_MAX} subschemas")));
            }
            let mut node = match location {
                Some(location) => self.node(location)?,
                None => Node { is_meta_schema: true, ..Node::default() },
            };
            // Any anchor of a resource that validation can enter may be a dynamic target.
            if dynamic_anchors[node.resource].is_empty() {
                dynamic_anchors[node.resource] = self.dynamic_anchors(node.resource);
            }
            node.parts = node.split();
            nodes.push(node);
        }
        self.duplicates.iter().for_each(|&id| nodes[id].is_duplicate = true);
        for (node, location) in nodes.iter().zip(&self.locations) {
            let mut aliases = std::iter::successors(node.alias(), |alias| nodes[alias.target].alias());
            if let (Some(_), Some(location)) = (aliases.nth(DEPTH_MAX), location) {
                let reason = format!("$ref leads to itself, or through more than {DEPTH_MAX} other references");
                return Err((location.json, reason));
            }
        }
        let mut sources = vec![""; self.patterns.len()];
        self.patterns.iter().for_each(|(source, &id)| sources[id] = source);
        Ok(Schema { canonical_text: root.text(), nodes, patterns: Pattern::all(&sources), dynamic_anchors })
    }

    fn dynamic_anchors(&mut self, resource: usize) -> Vec<(usize, NodeId)> {
        let mut anchors = Vec::new();
        for &(name, json) in &self.resources.all[resource].dynamic_anchors {
            anchors.push((intern(&mut self.anchor_names, name), self.enqueue(Location { json, resource })));
        }
        anchors.sort_unstable();
        anchors
    }

    fn enqueue(&mut self, location: Location<'a>) -> NodeId {
        *self.ids.entry(location.json.address()).or_insert_with(|| {
            self.locations.push(Some(location));
            self.locations.len() - 1
        })
    }

    fn node(&mut self, location: Location<'a>) -> Result<Node, Fault<'a>> {
        self.current = location;
        let mut node = Node { resource: location.resource, ..Node::default() };
        let members = match location.json {
            Json::Boolean(value) => return Ok(Node { literal: Some(*value), ..node }),
            Json::Object(members, _) => members,
            other => return Err(expected(other, "a schema, which is an object or a boolean")),
        };
        node.title = self.get("title").map(string).transpose()?.map(str::to_owned);
        node.has_default = self.get("default").is_some();
        node.format = self.get("format").and_then(Json::as_str).map(str::to_owned);
        let annotations = members.iter().filter(|member| member.name.starts_with("connect."));
        for member in annotations {
            node.annotations.push((member.name.to_string(), self.copy(&member.value)?));
        }
        for keyword in ["$ref", "$recursiveRef", "$dynamicRef"] {
            node.references.extend(self.reference(keyword)?);
        }
        if self.draft() < Draft::V2019 && !node.references.is_empty() {
            return Ok(node);
        }
        node.types = self.get("type").map(types).transpose()?;
        if let Some(values) = self.get("enum") {
            let mut values = array(values)?.iter().map(|value| self.copy(value)).collect::<Result<Vec<_>, _>>()?;
            values.sort_by(|left, right| left.compare(right));
            node.enumeration = Some(values);
        }
        node.constant = self.get("const").map(|value| self.copy(value)).transpose()?;
        for combinator in [Combinator::All, Combinator::Any, Combinator::One] {
            if let Some(list) = self.get(combinator.keyword()) {
                let branches = self.children(list)?;
                self.duplicates.extend(Json::duplicates(list.elements()).into_iter().map(|index| branches[index]));
                node.combinations.push((combinator, branches));
            }
        }
        node.not = self.subschema("not");
        if let Some(condition) = self.subschema("if") {
            let (then, otherwise) = (self.subschema("then"), self.subschema("else"));
            node.conditional = Some(Conditional { condition, then, otherwise });
        }
        node.number = boxed(self.number_keywords()?);
        node.string = boxed(self.string_keywords()?);
        node.array = boxed(self.array_keywords()?);
        // Even an empty `properties` makes a schema one of objects.
        node.object = boxed(self.object_keywords()?).or(self.get("properties").map(|_| Box::default()));
        Ok(node)
    }

    fn copy(&mut self, value: &'a Json<'a>) -> Result<Json<'static>, Fault<'a>> {
        let reason = "too many references lead into values of const, enum or connect.*: move those subschemas to $defs";
        self.copy_bytes_left = self.copy_bytes_left.checked_sub(value.size()).ok_or_else(|| (value, reason.into()))?;
        Ok(value.to_static())
    }

    fn draft(&self) -> Draft {
        self.resources.all[self.current.resource].draft
    }

    /// The value of a keyword, if the current subschema has it and its draft defines it.
    fn get(&self, keyword: &str) -> Option<&'a Json<'a>> {
        let drafts = match keyword {
            "const" | "contains" | "propertyNames" => Draft::V6..=Draft::V2020,
            "if" => Draft::V7..=Draft::V2020,
            "$recursiveRef" => Draft::V2019..=Draft::V2019,
            "dependentRequired" | "dependentSchemas" | "minContains" | "maxContains" => Draft::V2019..=Draft::V2020,
            "unevaluatedItems" | "unevaluatedProperties" => Draft::V2019..=Draft::V2020,
            "$dynamicRef" | "prefixItems" => Draft::V2020..=Draft::V2020,
            _ => Draft::V4..=Draft::V2020,
        };
        self.current.json.get(keyword).filter(|_| drafts.contains(&self.draft()))
    }

    fn child(&mut self, json: &'a Json<'a>) -> NodeId {
        self.enqueue(self.resources.locate(json, self.current.resource))
    }

    fn children(&mut self, list: &'a Json<'a>) -> Result<Vec<NodeId>, Fault<'a>> {
        Ok(array(list)?.iter().map(|json| self.child(json)).collect())
    }

    fn subschema(&mut self, keyword: &str) -> Option<NodeId> {
        self.get(keyword).map(|json| self.child(json))
    }

    fn members(&self, keyword: &str) -> Result<&'a [Member<'a>], Fault<'a>> {
        match self.get(keyword) {
            None => Ok(&[]),
            Some(Json::Object(members, _)) => Ok(members),
            Some(other) => Err(expected(other, "an object")),
        }
    }

    fn reference(&mut self, keyword: &str) -> Result<Option<Reference>, Fault<'a>> {
        let Some(json) = self.get(keyword) else { return Ok(None) };
        let uri = string(json)?;
        let target = match self.resources.resolve(self.current.resource, uri).map_err(|reason| (json, reason))? {
            Target::Subschema(target) => target,
            Target::MetaSchema => {
                self.locations.push(None);
                return Ok(Some(Reference { target: self.locations.len() - 1, dynamic_anchor: None }));
            }
        };
        // A reference is dynamic only if its static target has the anchor.
        let anchor = match (keyword, target.json.get("$dynamicAnchor"), target.json.get("$recursiveAnchor")) {
            ("$dynamicRef", Some(Json::String(name)), _) if name == split_fragment(uri).1 => Some(&**name),
            ("$recursiveRef", _, Some(Json::Boolean(true))) => Some(RECURSIVE_ANCHOR),
            _ => None,
        };
        let dynamic_anchor = anchor.map(|name| intern(&mut self.anchor_names, name));
        Ok(Some(Reference { target: self.enqueue(target), dynamic_anchor }))
    }

    fn bounds(&self, min: &str, max: &str) -> Result<Bounds, Fault<'a>> {
        let count = |json| Decimal::new(number(json)?).to_count().ok_or_else(|| expected(json, "an integer from 0"));
        Ok(Bounds { min: self.get(min).map(count).transpose()?, max: self.get(max).map(count).transpose()? })
    }

    fn number_keywords(&self) -> Result<NumberKeywords, Fault<'a>> {
        let literal = |keyword| self.get(keyword).map(|json| number(json).map(str::to_owned)).transpose();
        // In draft 4, the exclusive keyword is a flag of the inclusive one.
        let limits = |inclusive, exclusive| match self.get(exclusive) {
            Some(Json::Boolean(true)) => Ok((None, literal(inclusive)?)),
            Some(Json::Boolean(false)) => Ok((literal(inclusive)?, None)),
            _ => Ok::<_, Fault<'a>>((literal(inclusive)?, literal(exclusive)?)),
        };
        let (minimum, exclusive_minimum) = limits("minimum", "exclusiveMinimum")?;
        let (maximum, exclusive_maximum) = limits("maximum", "exclusiveMaximum")?;
        if let Some(divisor) = self.get("multipleOf")
            && !Decimal::new(number(divisor)?).is_positive()
        {
            return Err(expected(divisor, "a number above 0"));
        }
        Ok(NumberKeywords {
            minimum,
            maximum,
            exclusive_minimum,
            exclusive_maximum,
            multiple_of: literal("multipleOf")?,
        })
    }

    fn string_keywords(&mut self) -> Result<StringKeywords, Fault<'a>> {
        let pattern = self.get("pattern").map(string).transpose()?.map(|source| intern(&mut self.patterns, source));
        Ok(StringKeywords { length: self.bounds("minLength", "maxLength")?, pattern })
    }

    fn array_keywords(&mut self) -> Result<ArrayKeywords, Fault<'a>> {
        let (prefix, items, additional) = match (self.get("prefixItems"), self.get("items")) {
            (Some(prefix), _) => (self.children(prefix)?, None, self.subschema("items")),
            (None, Some(prefix @ Json::Array(..))) => (self.children(prefix)?, None, self.subschema("additionalItems")),
            (None, Some(Json::Boolean(_))) => (Vec::new(), None, self.subschema("items")),
            (None, _) => (Vec::new(), self.subschema("items"), None),
        };
        let is_unique = match self.get("uniqueItems") {
            None => false,
            Some(Json::Boolean(value)) => *value,
            Some(other) => return Err(expected(other, "a boolean")),
        };
        Ok(ArrayKeywords {
            prefix,
            items,
            additional,
            compared_additional: additional.or_else(|| self.subschema("additionalItems")),
            unevaluated: self.subschema("unevaluatedItems"),
            contains: self.subschema("contains"),
            contains_count: self.bounds("minContains", "maxContains")?,
            length: self.bounds("minItems", "maxItems")?,
            is_unique,
        })
    }

    fn object_keywords(&mut self) -> Result<ObjectKeywords, Fault<'a>> {
        let mut object = ObjectKeywords {
            additional: self.subschema("additionalProperties"),
            unevaluated: self.subschema("unevaluatedProperties"),
            names: self.subschema("propertyNames"),
            required: self.get("required").map(names).transpose()?.unwrap_or_default(),
            size: self.bounds("minProperties", "maxProperties")?,
            ..ObjectKeywords::default()
        };
        for Member { name, value, position } in self.members("properties")? {
            object.properties.push(Property { name: name.to_string(), schema: self.child(value), position: *position });
        }
        for Member { name, value, .. } in self.members("patternProperties")? {
            object.patterns.push((intern(&mut self.patterns, name), self.child(value)));
        }
        for keyword in ["dependencies", "dependentRequired", "dependentSchemas"] {
            for Member { name, value, .. } in self.members(keyword)? {
                match value {
                    Json::Array(..) => object.dependent_required.push((name.to_string(), names(value)?)),
                    _ => object.dependent_schemas.push((name.to_string(), self.child(value))),
                }
            }
        }
        object.dependent_required.sort_unstable();
        object.dependent_schemas.sort_unstable();
        Ok(object)
    }
}

/// The number of `name`, in the order of first use.
fn intern<'a>(numbers: &mut HashMap<&'a str, usize>, name: &'a str) -> usize {
    let next = numbers.len();
    *numbers.entry(name).or_insert(next)
}

fn boxed<T: Default + PartialEq>(keywords: T) -> Option<Box<T>> {
    (keywords != T::default()).then(|| Box::new(keywords))
}

fn expected<'a>(json: &'a Json<'a>, what: &str) -> Fault<'a> {
    (json, format!("expected {what}, but found {}", excerpt(&json.text())))
}

fn string<'a>(json: &'a Json<'a>) -> Result<&'a str, Fault<'a>> {
    json.as_str().ok_or_else(|| expected(json, "a string"))
}

fn number<'a>(json: &'a Json<'a>) -> Result<&'a str, Fault<'a>> {
    if let Json::Number(literal) = json { Ok(literal) } else { Err(expected(json, "a number")) }
}

fn array<'a>(json: &'a Json<'a>) -> Result<&'a [Json<'a>], Fault<'a>> {
    if let Json::Array(elements, _) = json { Ok(elements) } else { Err(expected(json, "an array")) }
}

fn names<'a>(json: &'a Json<'a>) -> Result<Vec<String>, Fault<'a>> {
    let mut names = array(json)?.iter().map(|name| string(name).map(str::to_owned)).collect::<Result<Vec<_>, _>>()?;
    names.sort_unstable();
    names.dedup();
    Ok(names)
}

fn types<'a>(json: &'a Json<'a>) -> Result<Vec<JsonType>, Fault<'a>> {
    let mut types = Vec::new();
    for name in array(json).unwrap_or(std::slice::from_ref(json)) {
        let found = JsonType::ALL.into_iter().find(|it| Some(it.name()) == name.as_str());
        let found = found.ok_or_else(|| expected(name, "null, boolean, integer, number, string, array or object"))?;
        if !types.contains(&found) {
            types.push(found);
        }
    }
    Ok(types)
}
