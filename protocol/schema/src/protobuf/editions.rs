//! Protobuf editions, which protox cannot parse. Their text is rewritten to proto2, which has the
//! same grammar apart from labels, reserved names and visibility.

use super::descriptor::{EnumProto, MessageProto};

/// The number of each edition in a descriptor, and its name.
const EDITIONS: [(i32, &str); 2] = [(1000, "2023"), (1001, "2024")];
const VISIBILITIES: [(i32, &str); 2] = [(1, "local"), (2, "export")];

/// Carries a type's visibility through protox, as the start of its first reserved name.
const VISIBILITY_MARKER: &str = "visibility__";

pub(super) const UNKNOWN_EDITION: &str = "the edition is unknown: use edition = \"2023\" or \"2024\"";

pub(super) fn name(edition: i32) -> Option<&'static str> {
    EDITIONS.iter().find(|it| it.0 == edition).map(|it| it.1)
}

/// What precedes `message` or `enum`.
pub(super) fn visibility_prefix(visibility: i32) -> String {
    VISIBILITIES.iter().find(|it| it.0 == visibility).map(|it| format!("{} ", it.1)).unwrap_or_default()
}

#[derive(Clone, Copy, PartialEq)]
enum Block {
    File,
    /// A message or an extension.
    Fields,
    Other,
}

/// Returns the edition of a file without comments, and its text in proto2, with the same lines.
pub(super) fn to_proto2(text: &str) -> Result<(i32, String), String> {
    let (mut out, mut rest, mut blocks, mut edition) = (String::new(), text, Vec::new(), None);
    while !rest.trim_start().is_empty() {
        let mut tokens = take_statement(&mut rest);
        let words: Vec<&str> = tokens.iter().map(|it| it.1).collect();
        let (block, mut suffix) = (blocks.last().copied().unwrap_or(Block::File), String::new());
        let (mut label, mut quotes_names) = ("", false);
        match words[..] {
            ["edition", "=", name, ";"] if edition.is_none() => {
                edition = EDITIONS.iter().find(|it| it.1 == name.trim_matches(['"', '\''])).map(|it| it.0);
                (tokens[0].1, tokens[2].1) = ("syntax", "\"proto2\"");
            }
            ["import", "option", ..] if block == Block::File => tokens[1].1 = "",
            [visibility @ ("export" | "local"), "message" | "enum", _, "{"] => {
                tokens[0].1 = "";
                suffix = format!("reserved \"{VISIBILITY_MARKER}{visibility}\";");
            }
            ["reserved", first, ..] => quotes_names = is_name(first),
            [word @ ("optional" | "required" | "group"), _, _, _, _, ..] | ["repeated", word @ "group", .., "{"]
                if block == Block::Fields || words.last() == Some(&"{") =>
            {
                let line = out.matches('\n').count() + tokens[0].0.matches('\n').count() + 1;
                let feature = if word == "group" { "message_encoding" } else { "field_presence" };
                return Err(format!("line {line}: editions have no '{word}': use features.{feature}"));
            }
            ["option" | "extensions" | "repeated", ..] | ["map", "<", ..] => {}
            [_, .., ";"] if block == Block::Fields => label = "optional ",
            _ => {}
        }
        match words[..] {
            ["message" | "extend", .., "{"] | [_, "message", _, "{"] => blocks.push(Block::Fields),
            [.., "{"] => blocks.push(Block::Other),
            [.., "}"] => _ = blocks.pop(),
            _ => {}
        }
        for (index, (space, token)) in tokens.into_iter().enumerate() {
            let quote = if quotes_names && index > 0 && is_name(token) { "\"" } else { "" };
            out.extend([space, std::mem::take(&mut label), quote, token, quote]);
        }
        out += &suffix;
    }
    Ok((edition.ok_or(UNKNOWN_EDITION)?, out))
}

fn is_name(token: &str) -> bool {
    token.starts_with(|it: char| it.is_ascii_alphabetic() || it == '_')
}

/// Takes the tokens up to a semicolon or the brace of a block, each with the space before it.
fn take_statement<'a>(rest: &mut &'a str) -> Vec<(&'a str, &'a str)> {
    let (mut tokens, mut depth) = (Vec::<(&str, &str)>::new(), 0_usize);
    while let Some((space, token)) = take_token(rest) {
        let is_value = depth > 0 || tokens.last().is_some_and(|it| it.1 == "=");
        tokens.push((space, token));
        match token {
            "[" => depth += 1,
            "{" if is_value => depth += 1,
            "]" | "}" if depth > 0 => depth -= 1,
            ";" | "{" | "}" if depth == 0 => break,
            _ => {}
        }
    }
    tokens
}

fn take_token<'a>(rest: &mut &'a str) -> Option<(&'a str, &'a str)> {
    let (space, text) = rest.split_at(rest.len() - rest.trim_start().len());
    let is_word = |it: char| it.is_ascii_alphanumeric() || matches!(it, '_' | '.');
    let len = match text.chars().next()? {
        quote @ ('"' | '\'') => {
            let mut is_escaped = false;
            let end = text[1..].find(|it: char| {
                let is_end = it == quote && !is_escaped;
                is_escaped = it == '\\' && !is_escaped;
                is_end
            });
            end.map_or(text.len(), |end| end + 2)
        }
        first if is_word(first) => text.find(|it| !is_word(it)).unwrap_or(text.len()),
        first => first.len_utf8(),
    };
    *rest = &text[len..];
    Some((space, &text[..len]))
}

/// Replaces the markers that [`to_proto2`] has added.
pub(super) fn restore_visibility(messages: &mut [MessageProto], enums: &mut [EnumProto]) {
    let take = |names: &mut Vec<String>| {
        let keyword = names.first()?.strip_prefix(VISIBILITY_MARKER)?;
        let visibility = VISIBILITIES.iter().find(|it| it.1 == keyword)?.0;
        names.remove(0);
        Some(visibility)
    };
    for it in enums {
        it.visibility = take(&mut it.reserved_names).unwrap_or_default();
    }
    for it in messages {
        it.visibility = take(&mut it.reserved_names).unwrap_or_default();
        restore_visibility(&mut it.messages, &mut it.enums);
    }
}
