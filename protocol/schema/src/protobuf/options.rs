//! Converts options between their text and their encoding in a descriptor.
//!
//! Like Confluent's registry, this accepts options that nothing defines or whose values do not fit
//! their definitions. They stay uninterpreted, and are printed as they were written.

use std::collections::BTreeMap;

use prost::Message as _;
use prost_reflect::prost_types::UninterpretedOption;

use super::linker::Linker;
use super::literal::{Literal, OPTION_DEPTH_MAX};
use super::types::{Field, Label, Message};
use super::wire::{self, OpenField, WireField};
use crate::InvalidPayload;

/// The number of `uninterpreted_option` in all messages for options.
const UNINTERPRETED: u32 = 999;

/// Encodes the uninterpreted options of an element. `element` is `Field` for `FieldOptions`.
pub(super) fn interpret(linker: &Linker, scope: usize, element: &str, options: &mut Vec<u8>) -> Result<(), String> {
    if options.is_empty() {
        return Ok(());
    }
    let (message, mut rest, mut out) = (options_message(linker, element)?, &options[..], Vec::new());
    while !rest.is_empty() {
        let (before, start) = (rest, out.len());
        let field = wire::read_field(&mut rest).map_err(|error| invalid(error.into()))?;
        if field.number == UNINTERPRETED {
            let (path, value) = parse_uninterpreted(field.bytes)?;
            let nest = |value, name: &String| Literal::Message(vec![(name.clone(), value)]);
            if encode(linker, scope, message, &path.iter().rev().fold(value, nest), &mut out).is_some() {
                continue;
            }
            out.truncate(start);
        }
        out.extend_from_slice(&before[..before.len() - rest.len()]);
    }
    *options = out;
    Ok(())
}

/// The names and values of an element's options, in the order of their field numbers.
pub(super) fn list(linker: &Linker, element: &str, options: &[u8]) -> Result<Vec<(String, Literal)>, String> {
    let mut list = Vec::new();
    if options.is_empty() {
        return Ok(list);
    }
    let parenthesize = |name: &str| name.replace('[', "(").replace(']', ")");
    for (name, value) in decode(linker, options_message(linker, element)?, options, 0).map_err(invalid)? {
        match value {
            Literal::List(items) => list.extend(items.into_iter().map(|item| (parenthesize(&name), item))),
            value => list.push((parenthesize(&name), value)),
        }
    }
    let mut rest = options;
    while let Ok(field) = wire::read_field(&mut rest) {
        if field.number == UNINTERPRETED {
            let (path, value) = parse_uninterpreted(field.bytes)?;
            list.push((parenthesize(&path.join(".")), value));
        }
    }
    // Each feature is an option of its own, as files usually have it.
    let split = |(name, value): (String, Literal)| match value {
        Literal::Message(features) if name == "features" && linker.has_edition() => {
            features.into_iter().map(|(name, value)| (format!("features.{}", parenthesize(&name)), value)).collect()
        }
        value => vec![(name, value)],
    };
    Ok(list.into_iter().flat_map(split).collect())
}

fn invalid(error: InvalidPayload) -> String {
    format!("an option is invalid: {error}")
}

fn options_message<'a>(linker: &'a Linker, element: &str) -> Result<&'a Message, String> {
    let name = format!("google.protobuf.{element}Options");
    linker.types.message_named(&name).ok_or_else(|| format!("{name} is not defined"))
}

/// The components of an option's name, with those of extensions in brackets, and its value.
fn parse_uninterpreted(bytes: &[u8]) -> Result<(Vec<String>, Literal), String> {
    let option = UninterpretedOption::decode(bytes).map_err(|error| format!("an option is invalid: {error}"))?;
    let parts = option.name.into_iter();
    let path: Vec<_> =
        parts.map(|it| if it.is_extension { format!("[{}]", it.name_part) } else { it.name_part }).collect();
    let token = (option.identifier_value)
        .or(option.positive_int_value.map(|int| int.to_string()))
        .or(option.negative_int_value.map(|int| int.to_string()))
        .or(option.double_value.map(|double| format!("{double:?}")));
    let value = (token.map(Literal::Token))
        .or(option.string_value.map(Literal::String))
        .or_else(|| Literal::parse_message(&option.aggregate_value?));
    match value {
        Some(value) if (1..=OPTION_DEPTH_MAX).contains(&path.len()) => Ok((path, value)),
        _ => Err(format!(
            "option {:.80} is not in Protobuf's text format, or is nested more than {OPTION_DEPTH_MAX} deep",
            path.join(".")
        )),
    }
}

/// Appends the fields of `value`; `None` if it is no value of this message.
fn encode(linker: &Linker, scope: usize, message: &Message, value: &Literal, out: &mut Vec<u8>) -> Option<()> {
    let Literal::Message(fields) = value else { return None };
    for (name, value) in fields {
        let field = match name.strip_prefix('[').and_then(|name| name.strip_suffix(']')) {
            Some(name) => linker.extension_named(scope, message, name)?,
            None => message.field_named(name).filter(|field| !is_uninterpreted(message, field.number))?,
        };
        let items = match value {
            Literal::List(items) if field.label == Label::Repeated => &items[..],
            value => std::slice::from_ref(value),
        };
        for item in items {
            if let Some(nested) = linker.types.message_of(field) {
                let open = OpenField::new(out, field.number, field.kind.wire_type());
                encode(linker, scope, nested, item, out)?;
                open.close(out);
            } else {
                let (bits, bytes) = item.encode(&linker.types, field.kind)?;
                wire::put_field(out, field.number, field.kind.wire_type(), bits, bytes);
            }
        }
    }
    Some(())
}

fn is_uninterpreted(message: &Message, number: u32) -> bool {
    number == UNINTERPRETED && message.full_name.starts_with("google.protobuf.")
}

/// The fields of a message that have a definition. Text has no form for the others.
fn decode(
    linker: &Linker,
    message: &Message,
    mut rest: &[u8],
    depth: usize,
) -> Result<Vec<(String, Literal)>, InvalidPayload> {
    if depth > OPTION_DEPTH_MAX {
        return Err(InvalidPayload::new(format!("it is nested more than {OPTION_DEPTH_MAX} deep")));
    }
    let mut occurrences: BTreeMap<u32, Vec<WireField<'_>>> = BTreeMap::new();
    while !rest.is_empty() {
        let occurrence = wire::read_field(&mut rest)?;
        occurrences.entry(occurrence.number).or_default().push(occurrence);
    }
    let mut fields = Vec::new();
    for (number, occurrences) in occurrences.into_iter().filter(|it| !is_uninterpreted(message, it.0)) {
        let (name, field) = match (message.field_numbered(number), linker.extension_numbered(message, number)) {
            (Some(field), _) => (field.name.clone(), field),
            (None, Some(field)) => (format!("[{}]", field.name), field),
            (None, None) => continue,
        };
        let value = decode_field(linker, field, &occurrences, depth).map_err(|error| error.in_field(&name))?;
        fields.push((name, value));
    }
    // Confluent prints the two parameters of a decimal with the value first.
    if message.full_name == "confluent.Meta.ParamsEntry"
        && fields.first().is_some_and(|key| key.0 == "key" && matches!(key.1.as_str(), Some("precision" | "scale")))
    {
        fields.reverse();
    }
    Ok(fields)
}

fn decode_field(
    linker: &Linker,
    field: &Field,
    occurrences: &[WireField<'_>],
    depth: usize,
) -> Result<Literal, InvalidPayload> {
    let mut values = Vec::new();
    for &occurrence in occurrences {
        field.for_each_value(occurrence, &mut |value| {
            values.push(value);
            Ok(())
        })?;
    }
    let literal = |parts: &[WireField<'_>]| match linker.types.message_of(field) {
        Some(nested) => {
            let merged: Vec<u8> = parts.iter().flat_map(|part| part.bytes).copied().collect();
            decode(linker, nested, &merged, depth + 1).map(Literal::Message)
        }
        None => Ok(Literal::decode(&linker.types, field.kind, parts.last().copied().unwrap_or_default())),
    };
    match field.label {
        Label::Repeated => values.chunks(1).map(literal).collect::<Result<_, _>>().map(Literal::List),
        _ => literal(&values),
    }
}
