//! Reads one file, as text or as a base64 `FileDescriptorProto`, without resolving its names.
//!
//! Map entries count in message indexes where a descriptor or the text declares them. Those that
//! `map<K, V>` implies come after all declared messages, as in Confluent's registry.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use prost::Message as _;

use super::descriptor::{FieldProto, FileProto, MessageProto, TYPE_GROUP};
use super::editions;
use crate::limits::{DEPTH_MAX, SCHEMA_BYTES_MAX};

/// The options of a message that has only `map_entry = true`.
pub(super) const MAP_ENTRY_OPTIONS: [u8; 2] = [7 << 3, 1];

pub(super) fn parse(text: &str) -> Result<FileProto, String> {
    let text = text.trim_start_matches('\u{feff}');
    // Text that declares anything has characters that base64 lacks.
    let bytes = STANDARD_NO_PAD.decode(text.trim().trim_end_matches('=')).ok();
    match bytes.map(|bytes| FileProto::decode(&bytes[..])) {
        Some(Ok(file)) => match file.syntax.as_str() {
            "" | "proto2" | "proto3" => {
                check_groups(&file.messages, &[&file.extensions]).map(|()| FileProto { edition: 0, ..file })
            }
            "editions" => {
                editions::name(file.edition).map(|_| file).ok_or_else(|| editions::UNKNOWN_EDITION.to_owned())
            }
            other => Err(format!("the syntax \"{other:.40}\" is unknown: use \"proto3\" or \"proto2\"")),
        },
        Some(Err(_)) => Err("it is neither the text of a .proto file nor a base64 FileDescriptorProto".to_owned()),
        None => parse_text(text),
    }
}

fn parse_text(text: &str) -> Result<FileProto, String> {
    let text = sanitize(text)?;
    if !text.trim_start().starts_with("edition") {
        return parse_sanitized(&text);
    }
    let (edition, text) = editions::to_proto2(&text)?;
    let mut file = parse_sanitized(&text)?;
    editions::restore_visibility(&mut file.messages, &mut file.enums);
    Ok(FileProto { syntax: "editions".to_owned(), edition, ..file })
}

fn parse_sanitized(text: &str) -> Result<FileProto, String> {
    let parsed = protox::file::File::from_source("", text).map_err(|error| {
        // Only the debug form has the position, as `:LINE:COLUMN: MESSAGE`.
        let debug = format!("{error:?}");
        match debug.splitn(4, ':').collect::<Vec<_>>()[..] {
            ["", line, column, message] => format!("line {line}, column {column}:{message:.300}"),
            _ => format!("{debug:.300}"),
        }
    })?;
    let mut parsed = prost_reflect::prost_types::FileDescriptorProto::from(parsed);
    parsed.source_code_info = None;
    let mut file = FileProto::decode(&parsed.encode_to_vec()[..]).map_err(|error| error.to_string())?;
    move_implied_messages_last(&mut file.messages, &[&file.extensions]);
    Ok(file)
}

/// Removes or rejects what protox cannot parse within bounded stack and memory. Unoptimized, its
/// lexer recurses for each non-ASCII character, so comments are blanked and strings are escaped.
fn sanitize(text: &str) -> Result<String, String> {
    let (mut out, mut rest) = (String::with_capacity(text.len()), text);
    let mut nesting = Nesting::default();
    while let Some(first) = rest.chars().next() {
        let len = if rest.starts_with("//") || first == '#' {
            blank(&rest[..rest.find('\n').unwrap_or(rest.len())], &mut out)
        } else if let Some(comment) = rest.strip_prefix("/*") {
            blank(&rest[..comment.find("*/").ok_or("a comment has no end: add */")? + 4], &mut out)
        } else if first == '"' || first == '\'' {
            copy_string(rest.as_bytes(), &mut out)?
        } else {
            nesting.track(first, out.len())?;
            out.push(first);
            first.len_utf8()
        };
        rest = &rest[len..];
    }
    Ok(out)
}

fn blank(comment: &str, out: &mut String) -> usize {
    out.extend(comment.chars().map(|character| if character == '\n' { '\n' } else { ' ' }));
    comment.len()
}

/// Copies the string that `text` starts with, and returns its length in `text`.
fn copy_string(text: &[u8], out: &mut String) -> Result<usize, String> {
    let mut is_escaped = false;
    for (index, &byte) in text.iter().enumerate().take_while(|it| *it.1 != b'\n') {
        match byte {
            0x80.. if is_escaped => break,
            0x80.. => _ = write!(out, "\\{byte:o}"),
            _ => out.push(byte.into()),
        }
        if index > 0 && byte == text[0] && !is_escaped {
            return Ok(index + 1);
        }
        is_escaped = byte == b'\\' && !is_escaped;
    }
    Err(format!("line {}: a string has no closing quote, or an invalid escape", out.matches('\n').count() + 1))
}

#[derive(Default)]
struct Nesting {
    depth: usize,
    /// The number of commas in the current statement before its options.
    commas: usize,
    /// The position and the depth at which the current list of options starts.
    options: Option<(usize, usize)>,
    /// protox copies the options of an `extensions` statement for each of its ranges.
    copied_bytes: usize,
}

impl Nesting {
    fn track(&mut self, character: char, position: usize) -> Result<(), String> {
        match (character, self.options) {
            ('[', None) => self.options = Some((position, self.depth)),
            (',', None) => self.commas += 1,
            (';' | '{' | '}', None) => self.commas = 0,
            (']', Some((start, depth))) if self.depth <= depth + 1 => {
                self.copied_bytes = self.copied_bytes.saturating_add(self.commas.saturating_mul(position - start));
                self.options = None;
            }
            _ => {}
        }
        match character {
            '{' | '[' => self.depth += 1,
            '}' | ']' => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
        if self.depth > DEPTH_MAX {
            return Err(format!("braces and brackets are nested more than {DEPTH_MAX} deep"));
        }
        if self.copied_bytes > SCHEMA_BYTES_MAX {
            return Err(format!("the options of all extension ranges have more than {SCHEMA_BYTES_MAX} bytes"));
        }
        Ok(())
    }
}

/// The names of the messages that these fields declare as groups.
pub(super) fn group_names<'a>(fields: &[&'a [FieldProto]]) -> BTreeSet<&'a str> {
    fields.iter().copied().flatten().filter(|it| it.type_code == TYPE_GROUP).map(FieldProto::short_type_name).collect()
}

fn move_implied_messages_last(messages: &mut [MessageProto], fields: &[&[FieldProto]]) {
    let groups = group_names(fields);
    // An option in the text is still uninterpreted, so only implied entries have these bytes.
    messages.sort_by_key(|message| message.options == MAP_ENTRY_OPTIONS || groups.contains(message.name.as_str()));
    for message in messages {
        move_implied_messages_last(&mut message.messages, &[&message.fields, &message.extensions]);
    }
}

/// Text cannot give a group a place among the messages, so their indexes would change.
fn check_groups(messages: &[MessageProto], fields: &[&[FieldProto]]) -> Result<(), String> {
    let (groups, mut follows_group) = (group_names(fields), false);
    for message in messages {
        let is_group = groups.contains(message.name.as_str());
        if follows_group && !is_group && message.options != MAP_ENTRY_OPTIONS {
            return Err(format!("message {:.80} is declared after a group: declare it before", message.name));
        }
        follows_group |= is_group;
        check_groups(&message.messages, &[&message.fields, &message.extensions])?;
    }
    Ok(())
}
