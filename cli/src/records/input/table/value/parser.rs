//! Validates and parses a JSON document in one pass. `NaN` and `Infinity` are accepted too.
//! Syntax errors are only detected here; `json::Documents` describes them.

pub(in super::super) mod template;

use std::borrow::Cow;

use leat_json::{Cursor, Error, Expected};

use super::Value;

/// Values are processed recursively, so their nesting is limited.
const DEPTH_MAX: usize = 100;

/// The value, and whether it has a `NaN`. The outermost object is allocated for `field_count` fields.
pub(in super::super) fn parse(text: &str, field_count: usize) -> Result<(Value<'_>, bool), String> {
    let mut parser = Parser::new(text, field_count);
    match parser.value(0) {
        Some(value) if parser.cursor.peek_token().is_none() => Ok((value, parser.has_nan)),
        _ => Err(parser.error.unwrap_or_else(|| "not JSON: expected a value".to_owned())),
    }
}

struct Parser<'a> {
    cursor: Cursor<'a>,
    field_count: usize,
    has_nan: bool,
    /// Why a method has returned `None`, unless it is the syntax.
    error: Option<String>,
}

impl<'a> Parser<'a> {
    fn new(text: &'a str, field_count: usize) -> Self {
        Parser { cursor: Cursor::new(text), field_count, has_nan: false, error: None }
    }

    #[inline(always)]
    fn value(&mut self, depth: usize) -> Option<Value<'a>> {
        if depth > DEPTH_MAX {
            self.error = Some(format!("the document is nested more than {DEPTH_MAX} levels deep"));
            return None;
        }
        match self.cursor.peek_token()? {
            b'"' => self.string().map(Value::String),
            b'{' => self.object(depth),
            b'[' => self.array(depth),
            b't' => self.cursor.word("true").then_some(Value::Boolean(true)),
            b'f' => self.cursor.word("false").then_some(Value::Boolean(false)),
            b'n' => self.cursor.word("null").then_some(Value::Null),
            // pandas marks a missing value of any type with NaN.
            b'N' => {
                self.has_nan = true;
                self.cursor.word("NaN").then_some(Value::Null)
            }
            _ => number(&mut self.cursor).map(|number| Value::Number(Cow::Borrowed(number))),
        }
    }

    fn object(&mut self, depth: usize) -> Option<Value<'a>> {
        self.cursor.at += 1;
        let mut fields = Vec::with_capacity(std::mem::take(&mut self.field_count));
        while !self.cursor.token(b'}') {
            if !(fields.is_empty() || self.cursor.token(b',')) || self.cursor.peek_token()? != b'"' {
                return None;
            }
            let name = self.string()?;
            self.cursor.token(b':').then_some(())?;
            fields.push((name, self.value(depth + 1)?));
        }
        Some(Value::Object(fields))
    }

    fn array(&mut self, depth: usize) -> Option<Value<'a>> {
        self.cursor.at += 1;
        let mut elements = Vec::new();
        while !self.cursor.token(b']') {
            (elements.is_empty() || self.cursor.token(b',')).then_some(())?;
            elements.push(self.value(depth + 1)?);
        }
        Some(Value::Array(elements))
    }

    #[inline(always)]
    fn string(&mut self) -> Option<Cow<'a, str>> {
        self.cursor.string().map_err(|error| self.describe_string(error)).ok()
    }

    #[cold]
    fn describe_string(&mut self, error: Error) {
        if error.expected == Expected::ValidEscapes {
            let string = serde_json::from_str::<String>(&self.cursor.text[self.cursor.at..error.at]);
            self.error = string.err().map(|error| format!("a string is not Unicode: {error}"));
        }
    }
}

#[inline(always)]
fn number<'a>(cursor: &mut Cursor<'a>) -> Option<&'a str> {
    cursor.number().ok().or_else(|| ["Infinity", "-Infinity"].into_iter().find(|word| cursor.word(word)))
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
