//! The JSON of schemas and payloads. Unlike a `serde_json::Value` it keeps every digit of a number,
//! borrows from the text, and has the equality that JSON Schema defines.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt::Display;

use leat_json::{Cursor, Expected};

use super::decimal::Decimal;
use super::node::JsonType;

/// The number of values in one document, which bounds its memory.
const VALUES_MAX: usize = 2_000_000;

/// The length of a number, as in Jackson.
const NUMBER_BYTES_MAX: usize = 1000;

/// A value. Arrays and objects also have the length of their text.
#[derive(Debug)]
pub(super) enum Json<'a> {
    Null,
    Boolean(bool),
    Number(Cow<'a, str>),
    String(Cow<'a, str>),
    Array(Vec<Json<'a>>, usize),
    /// The members are sorted by name. Of those with the same name, the last value counts.
    Object(Vec<Member<'a>>, usize),
}

#[derive(Debug)]
pub(super) struct Member<'a> {
    pub(super) name: Cow<'a, str>,
    pub(super) value: Json<'a>,
    /// Its index in the order of the text.
    pub(super) position: usize,
}

impl<'a> Json<'a> {
    /// The error is a predicate, such as "is not JSON: ...".
    pub(super) fn parse(text: &'a str, depth_max: usize) -> Result<Json<'a>, String> {
        let mut parser = Parser { cursor: Cursor::new(text), values: 0, depth_max };
        let value = parser.value(0)?;
        match parser.cursor.peek_token() {
            None => Ok(value),
            Some(_) => Err(parser.expected("the end")),
        }
    }

    /// The member with this name, if this is an object.
    pub(super) fn get(&self, name: &str) -> Option<&Json<'a>> {
        let members = self.members();
        members.binary_search_by(|member| (*member.name).cmp(name)).ok().map(|index| &members[index].value)
    }

    /// Empty unless this is an object.
    pub(super) fn members(&self) -> &[Member<'a>] {
        if let Json::Object(members, _) = self { members } else { &[] }
    }

    /// Empty unless this is an array.
    pub(super) fn elements(&self) -> &[Json<'a>] {
        if let Json::Array(elements, _) = self { elements } else { &[] }
    }

    pub(super) fn as_str(&self) -> Option<&str> {
        if let Json::String(text) = self { Some(text) } else { None }
    }

    /// The narrowest type.
    pub(super) fn json_type(&self) -> JsonType {
        match self {
            Json::Number(literal) if Decimal::new(literal).is_integer() => JsonType::Integer,
            _ => self.primitive_type(),
        }
    }

    fn primitive_type(&self) -> JsonType {
        match self {
            Json::Null => JsonType::Null,
            Json::Boolean(_) => JsonType::Boolean,
            Json::Number(_) => JsonType::Number,
            Json::String(_) => JsonType::String,
            Json::Array(..) => JsonType::Array,
            Json::Object(..) => JsonType::Object,
        }
    }

    /// About the length of the text, which bounds the work of a comparison.
    pub(super) fn size(&self) -> usize {
        match self {
            Json::Null | Json::Boolean(_) => 4,
            Json::Number(text) | Json::String(text) => text.len(),
            Json::Array(_, size) | Json::Object(_, size) => *size,
        }
    }

    /// Distinguishes this value from equal ones elsewhere in the documents.
    pub(super) fn address(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    /// The JSON pointer from this value to `target`, if it contains it.
    pub(super) fn pointer_to(&self, target: &Json<'_>) -> Option<String> {
        if self.address() == target.address() {
            return Some(String::new());
        }
        let in_member =
            |it: &Member<'_>| Some(format!("/{}{}", super::excerpt(&it.name), it.value.pointer_to(target)?));
        let in_element = |(index, it): (usize, &Json<'_>)| Some(format!("/{index}{}", it.pointer_to(target)?));
        self.members().iter().find_map(in_member).or_else(|| self.elements().iter().enumerate().find_map(in_element))
    }

    pub(super) fn to_static(&self) -> Json<'static> {
        let owned = |text: &str| Cow::Owned(text.to_owned());
        match self {
            Json::Null => Json::Null,
            Json::Boolean(value) => Json::Boolean(*value),
            Json::Number(literal) => Json::Number(owned(literal)),
            Json::String(text) => Json::String(owned(text)),
            Json::Array(elements, size) => {
                let mut copies = Vec::with_capacity(elements.len());
                for element in elements {
                    copies.push(element.to_static());
                }
                Json::Array(copies, *size)
            }
            Json::Object(members, size) => {
                let mut copies = Vec::with_capacity(members.len());
                for Member { name, value, position } in members {
                    copies.push(Member { name: owned(name), value: value.to_static(), position: *position });
                }
                Json::Object(copies, *size)
            }
        }
    }

    /// The text without whitespace.
    pub(super) fn text(&self) -> String {
        let mut out = String::new();
        self.print(false, &mut out);
        out
    }

    /// The text without whitespace, with members sorted by name.
    pub(super) fn sorted_text(&self) -> String {
        let mut out = String::new();
        self.print(true, &mut out);
        out
    }

    fn print(&self, is_sorted: bool, out: &mut String) {
        match self {
            Json::Null => out.push_str("null"),
            Json::Boolean(value) => out.push_str(if *value { "true" } else { "false" }),
            Json::Number(literal) => out.push_str(literal),
            Json::String(text) => print_string(text, out),
            Json::Array(elements, _) => {
                out.push('[');
                for (index, element) in elements.iter().enumerate() {
                    out.push_str(if index > 0 { "," } else { "" });
                    element.print(is_sorted, out);
                }
                out.push(']');
            }
            Json::Object(members, _) => {
                let mut members: Vec<_> = members.iter().collect();
                if !is_sorted {
                    members.sort_unstable_by_key(|member| member.position);
                }
                out.push('{');
                for (index, member) in members.into_iter().enumerate() {
                    out.push_str(if index > 0 { "," } else { "" });
                    print_string(&member.name, out);
                    out.push(':');
                    member.value.print(is_sorted, out);
                }
                out.push('}');
            }
        }
    }

    /// A total order in which `1` equals `1.0`, and the order of members does not count.
    pub(super) fn compare(&self, other: &Json<'_>) -> Ordering {
        match (self, other) {
            (Json::Boolean(left), Json::Boolean(right)) => left.cmp(right),
            (Json::Number(left), Json::Number(right)) => Decimal::new(left).compare(Decimal::new(right)),
            (Json::String(left), Json::String(right)) => (**left).cmp(right),
            (Json::Array(left, _), Json::Array(right, _)) => {
                let mut orders = left.iter().zip(right).map(|(left, right)| left.compare(right));
                orders.find(|order| order.is_ne()).unwrap_or(left.len().cmp(&right.len()))
            }
            (Json::Object(left, _), Json::Object(right, _)) => {
                let pairs = left.iter().zip(right);
                let mut orders = pairs.map(|(a, b)| (*a.name).cmp(&b.name).then_with(|| a.value.compare(&b.value)));
                orders.find(|order| order.is_ne()).unwrap_or(left.len().cmp(&right.len()))
            }
            _ => self.primitive_type().cmp(&other.primitive_type()),
        }
    }

    /// The indexes of the `elements` that equal an earlier one.
    pub(super) fn duplicates(elements: &[Json<'_>]) -> Vec<usize> {
        let mut order: Vec<usize> = (0..elements.len()).collect();
        order.sort_by(|&left, &right| elements[left].compare(&elements[right]));
        order.windows(2).filter(|pair| elements[pair[0]].compare(&elements[pair[1]]).is_eq()).map(|it| it[1]).collect()
    }
}

fn print_string(text: &str, out: &mut String) {
    out.push_str(&serde_json::to_string(text).expect("every string has a JSON form"));
}

#[cold]
fn not_json(expected: impl Display, at: usize) -> String {
    format!("is not JSON: expected {expected} at byte {at}")
}

struct Parser<'a> {
    cursor: Cursor<'a>,
    values: usize,
    depth_max: usize,
}

impl<'a> Parser<'a> {
    #[cold]
    fn expected(&self, what: &str) -> String {
        not_json(what, self.cursor.at)
    }

    fn value(&mut self, depth: usize) -> Result<Json<'a>, String> {
        self.values += 1;
        if self.values > VALUES_MAX {
            return Err(format!("has more than {VALUES_MAX} values"));
        }
        match self.cursor.peek_token() {
            Some(b'[' | b'{') if depth == self.depth_max => Err(format!("is nested more than {depth} levels deep")),
            Some(b'[') => self.array(depth + 1),
            Some(b'{') => self.object(depth + 1),
            Some(b'"') => self.string().map(Json::String),
            Some(b'-' | b'0'..=b'9') => self.number(),
            _ if self.cursor.word("null") => Ok(Json::Null),
            _ if self.cursor.word("true") => Ok(Json::Boolean(true)),
            _ if self.cursor.word("false") => Ok(Json::Boolean(false)),
            _ => Err(self.expected("a value")),
        }
    }

    fn array(&mut self, depth: usize) -> Result<Json<'a>, String> {
        let (start, mut elements) = (self.cursor.at, Vec::new());
        self.cursor.at += 1;
        while !self.cursor.token(b']') {
            if !elements.is_empty() && !self.cursor.byte(b',') {
                return Err(self.expected("',' or ']'"));
            }
            elements.push(self.value(depth)?);
        }
        Ok(Json::Array(elements, self.cursor.at - start))
    }

    fn object(&mut self, depth: usize) -> Result<Json<'a>, String> {
        let (start, mut members) = (self.cursor.at, Vec::new());
        self.cursor.at += 1;
        while !self.cursor.token(b'}') {
            if !members.is_empty() && !self.cursor.byte(b',') {
                return Err(self.expected("',' or '}'"));
            }
            let name = self.string()?;
            if !self.cursor.token(b':') {
                return Err(self.expected("':'"));
            }
            members.push(Member { name, value: self.value(depth)?, position: members.len() });
        }
        members.sort_by(|left, right| left.name.cmp(&right.name));
        members.dedup_by(|later, earlier| {
            let is_repeated = later.name == earlier.name;
            if is_repeated {
                std::mem::swap(&mut later.value, &mut earlier.value);
            }
            is_repeated
        });
        Ok(Json::Object(members, self.cursor.at - start))
    }

    fn string(&mut self) -> Result<Cow<'a, str>, String> {
        self.cursor.peek_token();
        self.cursor.string().map_err(|error| not_json(error.expected, error.at))
    }

    fn number(&mut self) -> Result<Json<'a>, String> {
        const EXPONENT: &str = "an exponent of one to nine digits";
        let start = self.cursor.at;
        let number = self.cursor.number().map_err(|error| match error.expected {
            Expected::Exponent => not_json(EXPONENT, error.at),
            expected => not_json(expected, error.at),
        })?;
        if number.split_once(['e', 'E']).is_some_and(|(_, exponent)| exponent.trim_start_matches(['+', '-']).len() > 9)
        {
            return Err(self.expected(EXPONENT));
        }
        if number.len() > NUMBER_BYTES_MAX {
            return Err(format!("has a number of more than {NUMBER_BYTES_MAX} characters at byte {start}"));
        }
        Ok(Json::Number(Cow::Borrowed(number)))
    }
}
