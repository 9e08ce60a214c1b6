//! Validates and parses a JSON document in one pass. `NaN` and `Infinity` are accepted too.
//! Syntax errors are only detected here; `json::Documents` describes them.

pub(in super::super) mod template;

use std::borrow::Cow;

use super::Value;

/// Values are processed recursively, so their nesting is limited.
const DEPTH_MAX: usize = 100;

/// The value, and whether it has a `NaN`. The outermost object is allocated for `field_count` fields.
pub(in super::super) fn parse(text: &str, field_count: usize) -> Result<(Value<'_>, bool), String> {
    let mut parser = Parser::new(text, field_count);
    match parser.value(0) {
        Some(value) if parser.peek_token().is_none() => Ok((value, parser.has_nan)),
        _ => Err(parser.error.unwrap_or_else(|| "not JSON: expected a value".to_owned())),
    }
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
    field_count: usize,
    has_nan: bool,
    /// Why a method has returned `None`, unless it is the syntax.
    error: Option<String>,
}

impl<'a> Parser<'a> {
    fn new(text: &'a str, field_count: usize) -> Self {
        Parser { text, at: 0, field_count, has_nan: false, error: None }
    }

    #[inline(always)]
    fn value(&mut self, depth: usize) -> Option<Value<'a>> {
        if depth > DEPTH_MAX {
            self.error = Some(format!("the document is nested more than {DEPTH_MAX} levels deep"));
            return None;
        }
        match self.peek_token()? {
            b'"' => self.string().map(Value::String),
            b'{' => self.object(depth),
            b'[' => self.array(depth),
            b't' => self.word("true").then_some(Value::Boolean(true)),
            b'f' => self.word("false").then_some(Value::Boolean(false)),
            b'n' => self.word("null").then_some(Value::Null),
            // pandas marks a missing value of any type with NaN.
            b'N' => {
                self.has_nan = true;
                self.word("NaN").then_some(Value::Null)
            }
            _ => self.number().map(|number| Value::Number(Cow::Borrowed(number))),
        }
    }

    fn object(&mut self, depth: usize) -> Option<Value<'a>> {
        self.at += 1;
        let mut fields = Vec::with_capacity(std::mem::take(&mut self.field_count));
        while !self.token(b'}') {
            if !(fields.is_empty() || self.token(b',')) || self.peek_token()? != b'"' {
                return None;
            }
            let name = self.string()?;
            self.token(b':').then_some(())?;
            fields.push((name, self.value(depth + 1)?));
        }
        Some(Value::Object(fields))
    }

    fn array(&mut self, depth: usize) -> Option<Value<'a>> {
        self.at += 1;
        let mut elements = Vec::new();
        while !self.token(b']') {
            (elements.is_empty() || self.token(b',')).then_some(())?;
            elements.push(self.value(depth + 1)?);
        }
        Some(Value::Array(elements))
    }

    #[inline(always)]
    fn string(&mut self) -> Option<Cow<'a, str>> {
        let start = self.at;
        self.at = find_special(self.text.as_bytes(), start + 1)?;
        match self.byte(b'"') {
            true => self.text.get(start + 1..self.at - 1).map(Cow::Borrowed),
            false => self.escaped_string(start).map(Cow::Owned),
        }
    }

    /// Continues the string whose opening quote is at `start`.
    fn escaped_string(&mut self, start: usize) -> Option<String> {
        while self.byte(b'\\') {
            self.at = find_special(self.text.as_bytes(), self.at + 1)?;
        }
        self.byte(b'"').then_some(())?;
        let string = serde_json::from_str::<String>(self.text.get(start..self.at)?);
        string.inspect_err(|error| self.error = Some(format!("a string is not Unicode: {error}"))).ok()
    }

    #[inline(always)]
    fn number(&mut self) -> Option<&'a str> {
        let start = self.at;
        self.byte(b'-');
        if self.byte(b'0') || self.digits() {
            if self.byte(b'.') && !self.digits() {
                return None;
            }
            if self.byte(b'e') || self.byte(b'E') {
                self.at += usize::from(matches!(self.peek(), Some(b'+' | b'-')));
                self.digits().then_some(())?;
            }
        } else if !self.word("Infinity") {
            return None;
        }
        self.text.get(start..self.at)
    }

    /// Like the methods below, this consumes what it names if that is next, and returns whether it was.
    #[inline]
    fn digits(&mut self) -> bool {
        let count = self.text.as_bytes()[self.at..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.at += count;
        count > 0
    }

    #[inline]
    fn word(&mut self, word: &str) -> bool {
        let is_next = self.text.as_bytes()[self.at..].starts_with(word.as_bytes());
        self.at += if is_next { word.len() } else { 0 };
        is_next
    }

    #[inline]
    fn byte(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    #[inline]
    fn token(&mut self, byte: u8) -> bool {
        self.peek_token();
        self.byte(byte)
    }

    /// Skips whitespace.
    #[inline]
    fn peek_token(&mut self) -> Option<u8> {
        while matches!(self.peek(), Some(b' ' | b'\t' | b'\r' | b'\n')) {
            self.at += 1;
        }
        self.peek()
    }

    #[inline]
    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }
}

/// The position of the next quote, backslash or control character. Tests eight bytes at a time.
#[inline(always)]
pub(in super::super) fn find_special(text: &[u8], mut at: usize) -> Option<usize> {
    let repeat = |byte: u8| u64::from_le_bytes([byte; 8]);
    // A borrow can mark further bytes, but only after the first match.
    let below = |word: u64, limit: u8| word.wrapping_sub(repeat(limit)) & !word & repeat(0x80);
    while let Some(chunk) = text.get(at..)?.first_chunk::<8>() {
        let word = u64::from_le_bytes(*chunk);
        let marks = below(word, b' ') | below(word ^ repeat(b'"'), 1) | below(word ^ repeat(b'\\'), 1);
        if marks != 0 {
            return Some(at + marks.trailing_zeros() as usize / 8);
        }
        at += 8;
    }
    text[at..].iter().position(|byte| matches!(byte, b'"' | b'\\' | 0..0x20)).map(|offset| at + offset)
}

#[cfg(test)]
mod tests {
    use serde::de::IgnoredAny;

    use super::parse;
    use crate::records::input::json::non_finite;

    #[test]
    fn every_edit_of_a_document_is_read_as_by_serde_json() {
        for sample in [r#"{"a":[0,-1.5e+3,true,{}], "longer näme":"é\"\u00e9\\","":[null,[]]}"#, "[NaN,-Infinity]"] {
            for (at, old) in sample.char_indices() {
                for new in "\"\\,:[]{}01.eE+- \t\x0c\x1fé".split("") {
                    compare(&[&sample[..at], new, &sample[at..]].concat());
                    compare(&[&sample[..at], new, &sample[at + old.len_utf8()..]].concat());
                }
                compare(&sample[..at]);
            }
        }
    }

    fn compare(text: &str) {
        let is_valid = serde_json::from_slice::<IgnoredAny>(&non_finite::mask(text.as_bytes())).is_ok();
        let parsed = parse(text, 0);
        assert_eq!(parsed.is_ok(), is_valid, "{text}");
        if let Ok(expected) = serde_json::from_str::<serde_json::Value>(text) {
            let mut json = Vec::new();
            parsed.unwrap().0.write_json(&mut json);
            assert_eq!(serde_json::from_slice::<serde_json::Value>(&json).unwrap(), expected, "{text}");
        }
    }
}
