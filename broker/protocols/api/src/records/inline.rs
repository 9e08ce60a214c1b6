//! Decides whether a key or value can appear in a line as JSON, without building its tree.

use std::fmt;

use leat_json::{number, string};
use serde::de::{MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

/// Deeper nesting and longer numbers are left to serde_json.
const USUAL_DEPTH_MAX: usize = 32;
const USUAL_DIGITS_MAX: usize = 100;

/// Whether `text` is a JSON object or array that can be part of a line as it is.
pub(super) fn can_inline(text: &str) -> bool {
    let is_enclosed = matches!(text.as_bytes(), [b'{', .., b'}'] | [b'[', .., b']']);
    is_enclosed && (skip_usual(text.as_bytes(), 0).is_some_and(<[u8]>::is_empty) || is_portable(text))
}

fn is_portable(text: &str) -> bool {
    // Without an early exit, the loop is vectorized.
    let has_line_break = text.bytes().fold(false, |found, byte| found | matches!(byte, b'\n' | b'\r'));
    !has_line_break && serde_json::from_str::<PortableJson>(text).is_ok()
}

/// The fast path of [`is_portable`]: returns what follows a value that has no exponents, and
/// spaces only after commas and colons.
#[inline(always)]
fn skip_usual(json: &[u8], depth: usize) -> Option<&[u8]> {
    match json {
        [b'"', rest @ ..] => string::read(rest, |_| ()),
        [b'{', rest @ ..] => skip_members(rest, b'}', depth),
        [b'[', rest @ ..] => skip_members(rest, b']', depth),
        [b't', ..] => json.strip_prefix(b"true"),
        [b'f', ..] => json.strip_prefix(b"false"),
        [b'n', ..] => json.strip_prefix(b"null"),
        _ => json.get(number::mantissa_end(json, 0).ok().filter(|len| *len <= USUAL_DIGITS_MAX)?..),
    }
}

fn skip_members(mut json: &[u8], closing: u8, depth: usize) -> Option<&[u8]> {
    if depth == USUAL_DEPTH_MAX || json.first() == Some(&closing) {
        return json.strip_prefix(&[closing]);
    }
    loop {
        if closing == b'}' {
            json = string::read(json.strip_prefix(b"\"")?, |_| ())?.strip_prefix(b":")?;
            json = json.strip_prefix(b" ").unwrap_or(json);
        }
        json = match skip_usual(json, depth + 1)? {
            [b',', b' ', rest @ ..] | [b',', rest @ ..] => rest,
            rest => return rest.strip_prefix(&[closing]),
        };
    }
}

/// Unlike `IgnoredAny`, it excludes what many parsers refuse: deep nesting, lone surrogates and
/// infinite numbers.
struct PortableJson;

impl<'de> Deserialize<'de> for PortableJson {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(PortableJson)
    }
}

impl<'de> Visitor<'de> for PortableJson {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_bool<E>(self, _: bool) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_str<E>(self, _: &str) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Self, A::Error> {
        while elements.next_element::<Self>()?.is_some() {}
        Ok(self)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self, A::Error> {
        while members.next_entry::<Self, Self>()?.is_some() {}
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_json_that_any_parser_reads_from_one_line_is_inlined() {
        let nested = |depth: usize| "[".repeat(depth) + &"]".repeat(depth);
        assert!(can_inline(r#"{"a": [null, true, -1, 1, 1e308, "\ud83d\ude00\n"], "a": {}}"#));
        assert!(can_inline(&nested(127)));
        assert!(!can_inline(&nested(128)));
        for text in ["1", " []", "[\n]", "[\r]", "[][]", "[1,]", "[1e999]", r#"["\ud83d"]"#, r#"{"\ud83d":1}"#] {
            assert!(!can_inline(text), "{text}");
        }
    }

    #[test]
    fn the_fast_path_accepts_no_edit_that_serde_json_rejects() {
        let sample = r#"{"a":[0,-10.5,true,{}], "longer näme": "é\"\u0800\\","":[null,false,[],"\n"]}"#;
        let is_usual = |text: &str| skip_usual(text.as_bytes(), 0).is_some_and(<[u8]>::is_empty);
        assert!(is_usual(sample));
        for (at, old) in sample.char_indices() {
            for new in "\"\\,:[]{}01.de- \n\r\x1fé".split("") {
                for rest in [&sample[at..], &sample[at + old.len_utf8()..], ""] {
                    let text = [&sample[..at], new, rest].concat();
                    assert!(!is_usual(&text) || is_portable(&text), "{text}");
                }
            }
        }
    }
}
