//! Encodes JSON as a payload. A value that would change on the way is an error, except that a
//! fraction is rounded to the nearest float or double.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::{Map, Number, Value};

use super::binary::{Malformed, put_bytes, put_decimal, put_len, put_long};
use super::{Field, Kind, LogicalType, Node, NodeId, Record, Schema, decimal, excerpt, union};
use crate::limits::DEPTH_MAX;
use crate::{InvalidPayload, InvalidSchema};

/// Trying the branches of nested unions, and filling defaults within defaults, can take exponential
/// time. Encoding may take this many steps, and [`STEPS_PER_VALUE_MAX`] more for each of the JSON's
/// values. A step is a value, or 64 bytes of a string.
const STEPS_BASE_MAX: usize = 100_000;
const STEPS_PER_VALUE_MAX: usize = 256;

pub(super) fn encode(schema: &Schema, id: NodeId, value: &Value, out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
    let (mut size, mut pending) = (0, vec![value]);
    while let Some(value) = pending.pop() {
        size += steps(value);
        match value {
            Value::Array(items) => pending.extend(items),
            Value::Object(members) => pending.extend(members.values()),
            _ => {}
        }
    }
    Encoder::new(schema, out, size).value(id, value, Syntax::Plain, 0)
}

pub(super) fn encode_missing(schema: &Schema, field: &Field, out: &mut Vec<u8>) -> Result<(), InvalidPayload> {
    Encoder::new(schema, out, 0).missing(field, Syntax::Plain, 0)
}

pub(super) fn check_defaults(schema: &Schema) -> Result<(), InvalidSchema> {
    let mut out = Vec::new();
    let mut encoder = Encoder::new(schema, &mut out, schema.names.len() + 4_096);
    encoder.is_checking_defaults = true;
    for node in &schema.nodes {
        let Kind::Record(record) = &node.kind else { continue };
        for field in record.fields.iter().filter(|field| field.default.is_some()) {
            let invalid = |error| InvalidSchema(format!("field {} of the {node}: {error}", excerpt(&field.name)));
            encoder.missing(field, Syntax::Plain, 0).map_err(invalid)?;
            encoder.out.clear();
        }
    }
    Ok(())
}

/// The steps for a value, without the values that it contains.
fn steps(value: &Value) -> usize {
    match value {
        Value::String(text) => 1 + text.len() / 64,
        Value::Object(members) => 1 + members.keys().map(|name| 1 + name.len() / 64).sum::<usize>(),
        _ => 1,
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Syntax {
    /// The JSON that the decoder prints.
    Plain,
    /// A default in a schema: bytes are code points up to 255, and logical types do not apply.
    Default,
}

struct Encoder<'a> {
    schema: &'a Schema,
    out: &'a mut Vec<u8>,
    steps_left: usize,
    /// The output is discarded. Java's check does not look into strings, so neither does this one.
    is_checking_defaults: bool,
    /// An object fitted several records, so no enclosing union may try another branch.
    is_ambiguous: bool,
}

impl<'a> Encoder<'a> {
    fn new(schema: &'a Schema, out: &'a mut Vec<u8>, size: usize) -> Encoder<'a> {
        let steps_left = STEPS_BASE_MAX + STEPS_PER_VALUE_MAX * size;
        Encoder { schema, out, steps_left, is_checking_defaults: false, is_ambiguous: false }
    }

    fn spend(&mut self, steps: usize) -> Result<(), InvalidPayload> {
        self.steps_left = self.steps_left.saturating_sub(steps);
        if self.steps_left == 0 {
            let reason = "too many union branches and defaults to try: name branches, as in {\"a.Name\": ...}";
            return Err(InvalidPayload::new(reason));
        }
        Ok(())
    }

    fn value(&mut self, id: NodeId, value: &Value, syntax: Syntax, depth: usize) -> Result<(), InvalidPayload> {
        self.spend(steps(value))?;
        if depth > DEPTH_MAX {
            return Err(Malformed::TooDeep.into());
        }
        let node = &self.schema[id];
        match (&node.kind, value) {
            (Kind::Union(branches), _) => return self.union(branches, value, syntax, depth),
            (Kind::Record(record), Value::Object(members)) => return self.record(record, members, syntax, depth),
            (Kind::Array(item), Value::Array(items)) => {
                self.start_block(items.len());
                for (index, value) in items.iter().enumerate() {
                    self.value(*item, value, syntax, depth + 1).map_err(|error| error.in_element(index))?;
                }
            }
            (Kind::Map(item), Value::Object(members)) => {
                self.start_block(members.len());
                for (key, value) in members {
                    put_bytes(self.out, key.as_bytes());
                    self.value(*item, value, syntax, depth + 1).map_err(|error| error.in_field(&excerpt(key)))?;
                }
            }
            (Kind::Bytes | Kind::Fixed(_) | Kind::Enum(_), Value::String(_)) if self.is_checking_defaults => {}
            _ => return scalar(node, value, syntax, self.out).ok_or_else(|| mismatch(node, value, syntax)),
        }
        put_len(self.out, 0);
        Ok(())
    }

    fn start_block(&mut self, count: usize) {
        if count > 0 {
            put_len(self.out, count);
        }
    }

    fn record(
        &mut self,
        record: &Record,
        members: &Map<String, Value>,
        syntax: Syntax,
        depth: usize,
    ) -> Result<(), InvalidPayload> {
        if let Some(name) = members.keys().find(|name| syntax == Syntax::Plain && record.field(name).is_none()) {
            let reason = format!("the record {} has no such field", record.name.full());
            return Err(InvalidPayload::new(reason).in_field(&excerpt(name)));
        }
        for field in &record.fields {
            let result = match members.get(&field.name) {
                Some(value) => self.value(field.node, value, syntax, depth + 1),
                None => self.missing(field, syntax, depth + 1),
            };
            result.map_err(|error| error.in_field(&excerpt(&field.name)))?;
        }
        Ok(())
    }

    fn missing(&mut self, field: &Field, enclosing: Syntax, depth: usize) -> Result<(), InvalidPayload> {
        match &field.default {
            Some(default) => self.value(field.node, default, Syntax::Default, depth).map_err(|mut error| {
                // Of nested defaults, only the outermost says so.
                if enclosing != Syntax::Default {
                    error.reason.insert_str(0, "the schema's default is invalid: ");
                }
                error
            }),
            None => self.value(field.node, &Value::Null, Syntax::Plain, depth).map_err(|error| match self.steps_left {
                0 => error,
                _ => InvalidPayload::new("it is missing, and has no default"),
            }),
        }
    }

    /// Takes the branch that the value names, or the best one that accepts it. The form that the
    /// decoder prints for this union is tried first.
    fn union(
        &mut self,
        branches: &[NodeId],
        value: &Value,
        syntax: Syntax,
        depth: usize,
    ) -> Result<(), InvalidPayload> {
        let schema = self.schema;
        self.spend(branches.len() / 8)?;
        let nodes = || branches.iter().map(|&id| &schema[id]).enumerate();
        let mut attempts: Vec<_> =
            nodes().filter_map(|(index, it)| Some((Some(rank(it, value)?), index, value))).collect();
        if syntax == Syntax::Plain {
            attempts.sort_by_key(|&(rank, ..)| rank);
        }
        let wrapped = value.as_object().filter(|members| members.len() == 1 && syntax == Syntax::Plain);
        if let Some((name, inner)) = wrapped.and_then(|members| members.iter().next()) {
            let exact = nodes().find(|(_, node)| node.kind.branch_name() == name);
            let mut similar = nodes().filter(|(_, node)| node.kind.name().is_some_and(|it| it.simple() == name));
            if let Some((index, _)) = exact.or_else(|| similar.next().filter(|_| similar.next().is_none())) {
                let position = if union::is_wrapped(schema, branches) { 0 } else { attempts.len() };
                attempts.insert(position, (None, index, inner));
            }
        }
        let (start, mut errors) = (self.out.len(), Vec::new());
        let is_record = |index: usize| matches!(schema[branches[index]].kind, Kind::Record(_));
        let mut attempts = attempts.into_iter();
        while let Some((rank, index, inner)) = attempts.next() {
            put_len(self.out, index);
            match self.value(branches[index], inner, syntax, depth) {
                Err(error) if self.may_retry() => errors.push(error),
                Ok(()) if rank.is_some() && syntax == Syntax::Plain && is_record(index) => {
                    let others = attempts.filter(|&(rank, other, _)| rank.is_some() && is_record(other));
                    let others: Vec<_> = others.map(|(_, other, _)| branches[other]).collect();
                    return self.check_only_fit(branches[index], &others, value, depth);
                }
                result => return result,
            }
            self.out.truncate(start);
        }
        // The branch that got furthest is most likely the intended one.
        Err(errors.into_iter().max_by_key(|error| error.path.matches(['.', '[']).count()).unwrap_or_else(|| {
            let names: Vec<_> = nodes().take(10).map(|(_, node)| node.to_string()).collect();
            InvalidPayload::new(format!("expected {}, found {}", names.join(" or "), describe(value)))
        }))
    }

    /// Fails if an object that fits the record `chosen` also fits one of the `others`.
    fn check_only_fit(
        &mut self,
        chosen: NodeId,
        others: &[NodeId],
        value: &Value,
        depth: usize,
    ) -> Result<(), InvalidPayload> {
        let end = self.out.len();
        for &other in others {
            match self.value(other, value, Syntax::Plain, depth) {
                Ok(()) => {
                    self.is_ambiguous = true;
                    let [first, second] = [chosen, other].map(|id| excerpt(self.schema[id].kind.branch_name()));
                    return Err(InvalidPayload::new(format!(
                        "the object fits both {first} and {second}: name its branch, as in {{\"{first}\": {{...}}}}"
                    )));
                }
                Err(_) if self.may_retry() => self.out.truncate(end),
                error => return error,
            }
        }
        Ok(())
    }

    /// Whether the last error only says that a branch does not fit.
    fn may_retry(&self) -> bool {
        self.steps_left > 0 && !self.is_ambiguous
    }
}

/// How well a branch suits this kind of value, where lower is better; `None` if not at all.
fn rank(node: &Node, value: &Value) -> Option<u8> {
    match (value, &node.kind, node.logical_type) {
        (Value::Null, Kind::Null, _)
        | (Value::Bool(_), Kind::Boolean, _)
        | (Value::Array(_), Kind::Array(_), _)
        | (Value::Object(_), Kind::Record(_), _)
        | (Value::String(_), Kind::Enum(_), _)
        | (Value::Number(_), Kind::Int | Kind::Long, None) => Some(0),
        (Value::Object(_), Kind::Map(_), _) | (Value::String(_), Kind::String, _) => Some(1),
        (Value::Number(_), Kind::Double, _) => Some(1),
        (Value::Number(_) | Value::String(_), _, Some(_)) => Some(2),
        (Value::Number(_), Kind::Float, _) => Some(3),
        (Value::String(_), Kind::Float | Kind::Double | Kind::Bytes | Kind::Fixed(_), _) => Some(3),
        _ => None,
    }
}

fn scalar(node: &Node, value: &Value, syntax: Syntax, out: &mut Vec<u8>) -> Option<()> {
    let logical_type = node.logical_type.filter(|_| syntax == Syntax::Plain);
    match (&node.kind, value) {
        (Kind::Null, Value::Null) => {}
        (Kind::Boolean, Value::Bool(value)) => out.push((*value).into()),
        (Kind::Int, _) => put_long(out, integer(value, logical_type).filter(|&it| i32::try_from(it).is_ok())?),
        (Kind::Long, _) => put_long(out, integer(value, logical_type)?),
        (Kind::Float, _) => out.extend((floating(value, |it| (it as f32).into(), syntax)? as f32).to_le_bytes()),
        (Kind::Double, _) => out.extend(floating(value, |it| it, syntax)?.to_le_bytes()),
        (Kind::String, Value::String(text)) => put_bytes(out, text.as_bytes()),
        (Kind::Enum(enumeration), Value::String(symbol)) => put_len(out, *enumeration.positions.get(symbol)?),
        (Kind::Bytes | Kind::Fixed(_), _) => {
            let size = if let Kind::Fixed(fixed) = &node.kind { Some(fixed.size) } else { None };
            let bytes = match logical_type {
                Some(LogicalType::Decimal { precision, scale }) => {
                    let text = value.as_str().map(str::to_owned).or_else(|| exact_text(value.as_number()?))?;
                    put_decimal(out, &decimal::parse(&text, precision, scale)?, size);
                    return Some(());
                }
                Some(LogicalType::Uuid) => uuid(value.as_str()?)?,
                _ if syntax == Syntax::Plain => BASE64.decode(value.as_str()?).ok()?,
                _ => value.as_str()?.chars().map(|char| u8::try_from(char).ok()).collect::<Option<_>>()?,
            };
            match size {
                Some(size) => out.extend((bytes.len() == size).then_some(bytes)?),
                None => put_bytes(out, &bytes),
            }
        }
        _ => return None,
    }
    Some(())
}

fn integer(value: &Value, logical_type: Option<LogicalType>) -> Option<i64> {
    match value {
        Value::Number(number) => number.as_i64().or_else(|| exact_text(number)?.parse().ok()),
        Value::String(text) => logical_type?.parse_time(text),
        _ => None,
    }
}

/// The number after `round`; `None` if it overflows, or is an integer that changes.
fn floating(value: &Value, round: fn(f64) -> f64, syntax: Syntax) -> Option<f64> {
    match value {
        Value::String(text) => text.parse().ok().filter(|_| matches!(text.as_str(), "NaN" | "Infinity" | "-Infinity")),
        Value::Number(number) => {
            let rounded = round(number.as_f64()?);
            let is_exact = syntax == Syntax::Default || number.as_i128().is_none_or(|it| it == rounded as i128);
            (rounded.is_finite() && is_exact).then_some(rounded)
        }
        _ => None,
    }
}

/// The digits of a number; `None` if it has so many that the JSON parser may have rounded it.
fn exact_text(number: &Number) -> Option<String> {
    if !number.is_f64() {
        return Some(number.to_string());
    }
    Some(number.as_f64()?.to_string()).filter(|text| decimal::significant_digits(text) <= decimal::DOUBLE_DIGITS)
}

fn uuid(text: &str) -> Option<Vec<u8>> {
    let digits = text.replace('-', "");
    let is_valid = digits.len() == 32 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    Some(u128::from_str_radix(&digits, 16).ok().filter(|_| is_valid)?.to_be_bytes().into())
}

fn mismatch(node: &Node, value: &Value, syntax: Syntax) -> InvalidPayload {
    let hint = match (&node.kind, node.logical_type, value) {
        (Kind::Enum(it), ..) => {
            format!(" ({})", excerpt(&it.symbols.iter().take(50).map(|it| excerpt(it)).collect::<Vec<_>>().join(", ")))
        }
        _ if syntax == Syntax::Default => String::new(),
        (_, Some(LogicalType::Decimal { .. }), Value::Number(number)) if exact_text(number).is_none() => {
            format!(" in quotes if it has more than {} digits", decimal::DOUBLE_DIGITS)
        }
        (Kind::Int | Kind::Long, Some(_), _) => " as an integer or in ISO 8601, no finer than its unit".into(),
        (Kind::Bytes, None, _) => " in base64".into(),
        (Kind::Fixed(fixed), None | Some(LogicalType::Duration), _) => format!(" as {} bytes in base64", fixed.size),
        (Kind::Int | Kind::Long | Kind::Float | Kind::Double, _, Value::Number(_)) => {
            return InvalidPayload::new(format!("the type {node} cannot hold {value} exactly"));
        }
        _ => String::new(),
    };
    InvalidPayload::new(format!("expected {node}{hint}, found {}", describe(value)))
}

fn describe(value: &Value) -> String {
    match value {
        Value::Array(_) => "an array".into(),
        Value::Object(_) => "an object".into(),
        Value::String(text) => format!("the string {:?}", excerpt(text)),
        other => other.to_string(),
    }
}
