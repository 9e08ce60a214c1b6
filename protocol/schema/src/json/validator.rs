//! Checks a value against a schema, in a number of steps that is linear in their sizes.
//!
//! A value that is not checked to the end is an error that `not` and `anyOf` cannot make a pass.

use std::fmt;

use super::decimal::{DIVISOR_DIGITS_MAX, Decimal};
use super::document::Json;
use super::node::{
    ArrayKeywords, Bounds, Combinator, JsonType, Node, NodeId, NumberKeywords, ObjectKeywords, PatternId, Reference,
    StringKeywords,
};
use super::{Schema, excerpt};
use crate::InvalidPayload;
use crate::limits::DEPTH_MAX;

/// The steps that each byte of a payload and each subschema add to the budget. A step is about the
/// application of one subschema to one value.
const STEPS_PER_BYTE: usize = 256;
const STEPS_PER_NODE: usize = 32;
const STEPS_MIN: usize = 4096;
const STEPS_MAX: usize = 20_000_000;

/// The nesting of subschemas that are being applied.
const APPLICATIONS_MAX: usize = 5 * DEPTH_MAX;

pub(super) fn validate(schema: &Schema, id: NodeId, value: &Json<'_>) -> Result<(), InvalidPayload> {
    let budget = (STEPS_MIN + STEPS_PER_NODE * schema.nodes.len() + STEPS_PER_BYTE * value.size()).min(STEPS_MAX);
    let mut validator = Validator { schema, budget, steps: 0, scope: Vec::new(), is_probing: false };
    validator.apply(id, value, &mut []).map_err(|failure| match failure {
        Failure::Error(error) => *error,
        Failure::Mismatch => InvalidPayload::new("it does not satisfy the schema"),
    })
}

enum Failure {
    /// The value does not satisfy a subschema that was only probed, so no message is needed.
    Mismatch,
    /// The payload is invalid, or cannot be checked.
    Error(Box<InvalidPayload>),
}

type Outcome<T = ()> = Result<T, Failure>;

impl Failure {
    #[cold]
    fn error(reason: fmt::Arguments<'_>) -> Failure {
        Failure::Error(Box::new(InvalidPayload::new(reason.to_string())))
    }

    /// The same failure, seen from the array or object `parent`, whose child at `index` failed.
    fn within(self, parent: &Json<'_>, index: usize) -> Failure {
        match (self, parent.members().get(index)) {
            (Failure::Error(error), Some(member)) => Failure::Error(Box::new(error.in_field(&excerpt(&member.name)))),
            (Failure::Error(error), None) => Failure::Error(Box::new(error.in_element(index))),
            (Failure::Mismatch, _) => Failure::Mismatch,
        }
    }
}

/// Prints the start of a value or a name, and only if a message is needed.
enum Quote<'a> {
    Value(&'a Json<'a>),
    Text(&'a str),
    Types(&'a [JsonType]),
}

impl fmt::Display for Quote<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&match self {
            Quote::Value(value) => excerpt(&value.text()),
            Quote::Text(text) => excerpt(text),
            Quote::Types(types) => types.iter().map(|it| it.name()).collect::<Vec<_>>().join(" or "),
        })
    }
}

/// In all methods, `evaluated` has a flag for each member or element of the value, which is set
/// once a keyword has covered it. It is empty unless an `unevaluated*` keyword needs the flags.
struct Validator<'a> {
    schema: &'a Schema,
    budget: usize,
    steps: usize,
    /// The resource of each subschema that is being applied, outermost first.
    scope: Vec<usize>,
    is_probing: bool,
}

impl Validator<'_> {
    fn spend(&mut self, steps: usize) -> Outcome {
        self.steps = self.steps.saturating_add(steps);
        if self.steps > self.budget {
            let budget = self.budget;
            return Err(Failure::error(format_args!("it cannot be checked in {budget} steps: simplify the schema")));
        }
        Ok(())
    }

    fn require(&self, holds: bool, reason: fmt::Arguments<'_>) -> Outcome {
        match (holds, self.is_probing) {
            (true, _) => Ok(()),
            (false, true) => Err(Failure::Mismatch),
            (false, false) => Err(Failure::error(reason)),
        }
    }

    fn apply(&mut self, id: NodeId, value: &Json<'_>, evaluated: &mut [bool]) -> Outcome {
        if self.scope.len() == APPLICATIONS_MAX {
            return Err(Failure::error(format_args!(
                "it cannot be checked: more than {APPLICATIONS_MAX} subschemas apply within each other"
            )));
        }
        let node = &self.schema.nodes[id];
        self.check_value(node, value)?;
        let unevaluated = match value {
            Json::Array(..) => node.array.as_ref().and_then(|array| array.unevaluated),
            Json::Object(..) => node.object.as_ref().and_then(|object| object.unevaluated),
            _ => None,
        };
        self.scope.push(node.resource);
        let outcome = match unevaluated {
            None => self.apply_subschemas(node, value, evaluated),
            Some(rest) => self.apply_with_rest(node, rest, value).map(|()| evaluated.fill(true)),
        };
        self.scope.pop();
        outcome
    }

    fn apply_with_rest(&mut self, node: &Node, rest: NodeId, value: &Json<'_>) -> Outcome {
        let mut evaluated = vec![false; value.members().len() + value.elements().len()];
        self.spend(evaluated.len())?;
        self.apply_subschemas(node, value, &mut evaluated)?;
        for (index, is_evaluated) in evaluated.into_iter().enumerate() {
            if !is_evaluated {
                self.apply_to_child(rest, value, index, &mut [])?;
            }
        }
        Ok(())
    }

    fn apply_to_child(&mut self, id: NodeId, parent: &Json<'_>, index: usize, evaluated: &mut [bool]) -> Outcome {
        let child = parent.elements().get(index).unwrap_or_else(|| &parent.members()[index].value);
        mark(evaluated, index);
        self.apply(id, child, &mut []).map_err(|failure| failure.within(parent, index))
    }

    /// Whether the value satisfies a subschema that it does not have to satisfy.
    fn probe(&mut self, id: NodeId, value: &Json<'_>, evaluated: &mut [bool]) -> Outcome<bool> {
        self.spend(evaluated.len() / 16)?;
        let (mut flags, was_probing) = (evaluated.to_vec(), std::mem::replace(&mut self.is_probing, true));
        let outcome = self.apply(id, value, &mut flags);
        self.is_probing = was_probing;
        match outcome {
            Ok(()) => evaluated.copy_from_slice(&flags),
            Err(Failure::Mismatch) => return Ok(false),
            Err(error) => return Err(error),
        }
        Ok(true)
    }

    fn apply_subschemas(&mut self, node: &Node, value: &Json<'_>, evaluated: &mut [bool]) -> Outcome {
        match (value, &node.array, &node.object) {
            (Json::Array(..), Some(array), _) => self.apply_to_elements(array, value, evaluated)?,
            (Json::Object(..), _, Some(object)) => self.apply_to_members(object, value, evaluated)?,
            _ => {}
        }
        for reference in &node.references {
            let target = self.target(reference)?;
            self.apply(target, value, evaluated)?;
        }
        for (combinator, branches) in &node.combinations {
            self.apply_combination(*combinator, branches, value, evaluated)?;
        }
        if let Some(conditional) = node.conditional {
            let holds = self.probe(conditional.condition, value, evaluated)?;
            if let Some(branch) = if holds { conditional.then } else { conditional.otherwise } {
                self.apply(branch, value, evaluated)?;
            }
        }
        let Some(not) = node.not else { return Ok(()) };
        let holds = self.probe(not, value, &mut [])?;
        self.require(!holds, format_args!("it satisfies the schema under \"not\""))
    }

    fn target(&mut self, reference: &Reference) -> Outcome<NodeId> {
        let Some(name) = reference.dynamic_anchor else { return Ok(reference.target) };
        self.spend(self.scope.len() / 4)?;
        let outermost = self.scope.iter().find_map(|&resource| {
            let anchors = &self.schema.dynamic_anchors[resource];
            anchors.get(anchors.binary_search_by_key(&name, |anchor| anchor.0).ok()?)
        });
        Ok(outermost.map_or(reference.target, |anchor| anchor.1))
    }

    fn apply_combination(
        &mut self,
        combinator: Combinator,
        branches: &[NodeId],
        value: &Json<'_>,
        evaluated: &mut [bool],
    ) -> Outcome {
        if combinator == Combinator::All {
            for &branch in branches {
                self.apply(branch, value, evaluated)?;
            }
            return Ok(());
        }
        self.spend(branches.len())?;
        let (nodes, actual) = (&self.schema.nodes, value.json_type());
        let candidates = branches.iter().copied().filter(|&branch| nodes[branch].permits(actual));
        // A nullable type has one branch for the value's type, whose own error is the useful one.
        if let (Some(only), None) = (candidates.clone().next(), candidates.clone().nth(1)) {
            return self.apply(only, value, evaluated);
        }
        let mut matches = 0;
        for branch in candidates {
            matches += usize::from(self.probe(branch, value, evaluated)?);
            if matches > 0 && combinator == Combinator::Any && evaluated.is_empty() {
                break;
            }
        }
        self.check_matches(combinator, matches, value)
    }

    fn check_matches(&self, combinator: Combinator, matches: usize, value: &Json<'_>) -> Outcome {
        let (keyword, value) = (combinator.keyword(), Quote::Value(value));
        self.require(matches > 0, format_args!("{value} satisfies no subschema of {keyword}"))?;
        let is_unambiguous = matches == 1 || combinator == Combinator::Any;
        self.require(is_unambiguous, format_args!("{value} satisfies {matches} subschemas of oneOf"))
    }

    fn apply_to_elements(&mut self, array: &ArrayKeywords, value: &Json<'_>, evaluated: &mut [bool]) -> Outcome {
        for index in 0..value.elements().len() {
            let Some(id) = array.prefix.get(index).copied().or(array.items).or(array.additional) else { break };
            self.apply_to_child(id, value, index, evaluated)?;
        }
        let Some(contains) = array.contains else { return Ok(()) };
        let mut count = 0;
        for (index, element) in value.elements().iter().enumerate() {
            if self.probe(contains, element, &mut [])? {
                mark(evaluated, index);
                count += 1;
            }
        }
        self.check_count(count, array.contains_bounds(), "elements that satisfy \"contains\"")
    }

    fn apply_to_members(&mut self, object: &ObjectKeywords, value: &Json<'_>, evaluated: &mut [bool]) -> Outcome {
        for (index, member) in value.members().iter().enumerate() {
            self.spend(1 + member.name.len() / 16)?;
            let declared = object.property(&member.name);
            let mut is_additional = declared.is_none();
            for &(pattern, id) in &object.patterns {
                if self.is_match(pattern, &member.name)? {
                    is_additional = false;
                    self.apply_to_child(id, value, index, evaluated)?;
                }
            }
            if let Some(id) = declared.or(object.additional.filter(|_| is_additional)) {
                self.apply_to_child(id, value, index, evaluated)?;
            }
            if let Some(id) = object.names {
                self.apply_to_name(id, &member.name).map_err(|failure| failure.within(value, index))?;
            }
        }
        for (name, id) in &object.dependent_schemas {
            if self.has_member(value, name)? {
                self.apply(*id, value, evaluated)?;
            }
        }
        Ok(())
    }

    fn apply_to_name(&mut self, id: NodeId, name: &str) -> Outcome {
        let holds = self.probe(id, &Json::String(name.into()), &mut [])?;
        self.require(holds, format_args!("its name does not satisfy propertyNames"))
    }

    /// Checks the keywords that have no subschemas. They are apart so that the frames of the
    /// recursion stay small.
    #[inline(never)]
    fn check_value(&mut self, node: &Node, value: &Json<'_>) -> Outcome {
        self.spend(1 + if let Json::Number(literal) = value { literal.len() / 16 } else { 0 })?;
        if node.is_meta_schema {
            return Err(Failure::error(format_args!("a $ref to a meta-schema cannot be checked")));
        }
        self.require(node.literal != Some(false), format_args!("the schema does not allow it"))?;
        let found = Quote::Value(value);
        if let Some(types) = &node.types {
            let expected = Quote::Types(types);
            self.require(node.permits(value.json_type()), format_args!("expected {expected}, but found {found}"))?;
        }
        if let Some(constant) = &node.constant {
            self.spend(constant.size().max(value.size()) / 16)?;
            let expected = Quote::Value(constant);
            self.require(constant.compare(value).is_eq(), format_args!("expected {expected}, but found {found}"))?;
        }
        if let Some(values) = &node.enumeration {
            self.spend((1 + value.size() / 16) * bits(values.len()))?;
            let is_listed = values.binary_search_by(|listed| listed.compare(value)).is_ok();
            self.require(is_listed, format_args!("{found} is not a value of the enum"))?;
        }
        match (value, node) {
            (Json::Number(literal), Node { number: Some(number), .. }) => self.check_number(number, literal),
            (Json::String(text), Node { string: Some(string), .. }) => self.check_string(string, text),
            (Json::Array(..), Node { array: Some(array), .. }) => self.check_array(array, value),
            (Json::Object(..), Node { object: Some(object), .. }) => self.check_object(object, value),
            _ => Ok(()),
        }
    }

    fn check_number(&mut self, keywords: &NumberKeywords, literal: &str) -> Outcome {
        let number = Decimal::new(literal);
        for (limit, permitted, relation) in [
            (&keywords.minimum, 0..=1, "at least"),
            (&keywords.exclusive_minimum, 1..=1, "more than"),
            (&keywords.maximum, -1..=0, "at most"),
            (&keywords.exclusive_maximum, -1..=-1, "less than"),
        ] {
            let Some(limit) = limit else { continue };
            self.spend(limit.len() / 16)?;
            let holds = permitted.contains(&(number.compare(Decimal::new(limit)) as i8));
            self.require(holds, format_args!("expected {relation} {limit}, but found {literal}"))?;
        }
        let Some(divisor) = &keywords.multiple_of else { return Ok(()) };
        self.spend(8 + (literal.len() + divisor.len()) / 4)?;
        let holds = number.is_multiple_of(Decimal::new(divisor)).ok_or_else(|| {
            Failure::error(format_args!("a multipleOf of more than {DIVISOR_DIGITS_MAX} digits cannot be checked"))
        })?;
        self.require(holds, format_args!("expected a multiple of {divisor}, but found {literal}"))
    }

    fn check_string(&mut self, keywords: &StringKeywords, text: &str) -> Outcome {
        self.spend(text.len() / 64)?;
        self.check_count(text.chars().count(), keywords.length, "characters")?;
        let Some(pattern) = keywords.pattern else { return Ok(()) };
        let (holds, source) = (self.is_match(pattern, text)?, Quote::Text(&self.schema.patterns[pattern].source));
        self.require(holds, format_args!("\"{}\" does not match the pattern {source}", Quote::Text(text)))
    }

    fn check_array(&mut self, keywords: &ArrayKeywords, value: &Json<'_>) -> Outcome {
        let elements = value.elements();
        self.check_count(elements.len(), keywords.length, "elements")?;
        if !keywords.is_unique {
            return Ok(());
        }
        self.spend((elements.len() + value.size() / 16) * bits(elements.len()))?;
        let Some(index) = Json::duplicates(elements).into_iter().min() else { return Ok(()) };
        self.require(false, format_args!("elements must be unique, but [{index}] equals an earlier one"))
    }

    fn check_object(&mut self, keywords: &ObjectKeywords, value: &Json<'_>) -> Outcome {
        self.check_count(value.members().len(), keywords.size, "properties")?;
        for name in &keywords.required {
            let is_present = self.has_member(value, name)?;
            self.require(is_present, format_args!("the required property {} is missing", Quote::Text(name)))?;
        }
        for (cause, names) in &keywords.dependent_required {
            for name in if self.has_member(value, cause)? { &names[..] } else { &[] } {
                let (is_present, name, cause) = (self.has_member(value, name)?, Quote::Text(name), Quote::Text(cause));
                self.require(is_present, format_args!("the property {name} is missing, which {cause} requires"))?;
            }
        }
        Ok(())
    }

    fn check_count(&self, count: usize, bounds: Bounds, unit: &str) -> Outcome {
        let (min, max) = (bounds.min.unwrap_or(0), bounds.max.unwrap_or(usize::MAX));
        self.require(count >= min, format_args!("expected at least {min} {unit}, but found {count}"))?;
        self.require(count <= max, format_args!("expected at most {max} {unit}, but found {count}"))
    }

    fn has_member(&mut self, value: &Json<'_>, name: &str) -> Outcome<bool> {
        self.spend(1 + name.len() / 16)?;
        Ok(value.get(name).is_some())
    }

    fn is_match(&mut self, pattern: PatternId, text: &str) -> Outcome<bool> {
        let matcher = self.schema.patterns[pattern].matcher().map_err(|why| Failure::error(format_args!("{why}")))?;
        self.spend(matcher.steps(text))?;
        Ok(matcher.is_match(text))
    }
}

fn mark(evaluated: &mut [bool], index: usize) {
    if let Some(flag) = evaluated.get_mut(index) {
        *flag = true;
    }
}

/// The comparisons of a binary search among `count` values.
fn bits(count: usize) -> usize {
    (usize::BITS - count.leading_zeros()) as usize
}
