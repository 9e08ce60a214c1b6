//! Regular expressions and `LIKE` patterns.

mod literals;
pub mod memory;
pub(super) mod regex;

use self::literals::Literals;
use self::regex::{FirstUse, Regex};
use super::EvalError;
use crate::SqlState;
use crate::guard;
use crate::value::Value;
use regex_automata::meta::Config;
use regex_automata::util::captures::Captures;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

/// Maximum size of a compiled regular expression, in bytes.
const COMPILED_REGEX_BYTES_MAX: usize = 1 << 20;

/// A regular expression, compared by its source.
#[derive(Debug, Clone)]
pub struct Pattern(Arc<Regex>, Option<Arc<Literals>>);

impl PartialEq for Pattern {
    fn eq(&self, other: &Pattern) -> bool {
        self.0.as_str() == other.0.as_str()
    }
}

impl Pattern {
    /// Compiles a regular expression with the `regex` crate: linear time, no look-around and no
    /// backreferences.
    ///
    /// # Errors
    /// Fails if the expression is invalid.
    pub fn new(text: &str) -> Result<Pattern, EvalError> {
        Pattern::compile(text, FirstUse::Later)
    }

    fn compile(text: &str, first_use: FirstUse) -> Result<Pattern, EvalError> {
        let regex = Regex::new(text, Config::new().nfa_size_limit(Some(COMPILED_REGEX_BYTES_MAX)), first_use)
            .map_err(|reason| EvalError::of(SqlState::INVALID_REGULAR_EXPRESSION, reason))?;
        Ok(Pattern(Arc::new(regex), Literals::from_regex(text).map(Arc::new)))
    }

    /// Compiles a `LIKE` pattern: `%` matches any string and `_` any character; a character after
    /// `escape` is literal.
    ///
    /// # Errors
    /// Fails if the pattern is too long or ends with the escape character.
    pub fn like(text: &str, escape: Option<char>, ignore_case: bool) -> Result<Pattern, EvalError> {
        Pattern::new(&Pattern::like_to_regex(text, escape, ignore_case)?)
    }

    /// Translates a `LIKE` pattern to a regular expression.
    pub(super) fn like_to_regex(text: &str, escape: Option<char>, ignore_case: bool) -> Result<String, EvalError> {
        let mut regex = String::from(if ignore_case { "(?si)^" } else { "(?s)^" });
        let mut characters = text.chars();
        while let Some(char) = characters.next() {
            match char {
                _ if Some(char) == escape => {
                    let Some(next) = characters.next() else {
                        return Err(EvalError::of(
                            SqlState::INVALID_ESCAPE_SEQUENCE,
                            "nothing follows the escape character",
                        ));
                    };
                    regex.push_str(&::regex::escape(next.encode_utf8(&mut [0; 4])));
                }
                '%' => regex.push_str(".*"),
                '_' => regex.push('.'),
                other => regex.push_str(&::regex::escape(other.encode_utf8(&mut [0; 4]))),
            }
        }
        regex.push('$');
        Ok(regex)
    }

    /// Whether the pattern matches anywhere in a string.
    pub fn is_match(&self, text: &str) -> bool {
        self.is_match_in_bytes(text.as_bytes()).unwrap_or_else(|| self.0.is_match(text))
    }

    /// Like [`Pattern::is_match`], without validating UTF-8; `None` unless [`Pattern::is_literal`].
    pub fn is_match_in_bytes(&self, text: &[u8]) -> Option<bool> {
        self.1.as_ref().map(|literals| literals.is_match(text))
    }

    /// Whether it is a `LIKE` pattern that is matched by substring search.
    pub fn is_literal(&self) -> bool {
        self.1.is_some()
    }

    pub(super) fn regex(&self) -> &Regex {
        &self.0
    }

    /// Compiles a regular expression that may differ per row. Each thread caches the most recently
    /// used ones.
    pub(super) fn cached(text: &str) -> Result<Rc<Pattern>, EvalError> {
        const CACHE_SIZE: usize = 8;
        thread_local! {
            static CACHE: RefCell<Vec<Rc<Pattern>>> = const { RefCell::new(Vec::new()) };
        }
        CACHE.with_borrow_mut(|cache| {
            let index = cache.iter().position(|pattern| pattern.0.as_str() == text);
            let pattern = match index {
                Some(at) => cache.remove(at),
                None => Rc::new(Pattern::compile(text, FirstUse::Now)?),
            };
            cache.truncate(CACHE_SIZE - 1);
            cache.insert(0, Rc::clone(&pattern));
            Ok(pattern)
        })
    }

    /// The text of a capture group in the first match; null if there is none.
    pub(super) fn extract(&self, text: &str, group: i64) -> Value {
        let Ok(group) = usize::try_from(group) else { return Value::Null };
        // Finding the whole match needs no capture groups, which are several times slower.
        let span =
            if group == 0 { self.0.find(text).map(|it| it.span()) } else { self.0.captures(text).get_group(group) };
        span.map_or(Value::Null, |span| Value::string(&text[span]))
    }

    /// An array with the text of a capture group in each match; null if the pattern has no such
    /// group.
    pub(super) fn extract_all(&self, text: &str, group: i64) -> Value {
        let Some(group) = usize::try_from(group).ok().filter(|group| *group < self.0.captures_len()) else {
            return Value::Null;
        };
        let spans = self.0.captures_iter(text).map(|(_, groups)| groups.get_group(group));
        Value::Array(spans.map(|span| span.map_or(Value::Null, |span| Value::string(&text[span]))).collect())
    }

    /// Replaces all matches as Java does: `$1` and `${name}` refer to groups, and a character after
    /// `\\` is literal.
    pub(super) fn replace(&self, text: &str, replacement: &str) -> Result<String, EvalError> {
        self.replace_with(text, |groups, out| self.expand(replacement, text, groups, out))
    }

    fn replace_with(
        &self,
        text: &str,
        append: impl Fn(&Captures, &mut String) -> Result<(), EvalError>,
    ) -> Result<String, EvalError> {
        let (mut out, mut last_match_end) = (String::with_capacity(text.len()), 0);
        for (whole_match, groups) in self.0.captures_iter(text) {
            out.push_str(&text[last_match_end..whole_match.start()]);
            append(&groups, &mut out)?;
            guard::check_value(out.len());
            last_match_end = whole_match.end();
        }
        out.push_str(&text[last_match_end..]);
        Ok(out)
    }

    /// Replaces all matches with a string that refers to no groups.
    pub(super) fn replace_literally(&self, text: &str, replacement: &str) -> String {
        let mut out = String::with_capacity(text.len());
        for (index, part) in self.0.split(text).enumerate() {
            out.extend([if index == 0 { "" } else { replacement }, part]);
            guard::check_value(out.len());
        }
        out
    }

    /// Replaces all matches with the syntax of the `regex` crate, as semantics version 1 does.
    pub(super) fn replace_v1(&self, text: &str, replacement: &str) -> Result<String, EvalError> {
        self.replace_with(text, |groups, out| {
            groups.interpolate_string_into(text, replacement, out);
            Ok(())
        })
    }

    fn expand(&self, replacement: &str, text: &str, groups: &Captures, out: &mut String) -> Result<(), EvalError> {
        let invalid = |problem: &str| EvalError::new(format!("the replacement '{replacement}' {problem}"));
        let mut rest = replacement;
        while let Some(at) = rest.find(['$', '\\']) {
            out.push_str(&rest[..at]);
            let (special_char, after) = rest[at..].split_at(1);
            if special_char == "\\" {
                let char = after.chars().next().ok_or_else(|| invalid("ends with '\\'"))?;
                out.push(char);
                rest = &after[char.len_utf8()..];
                continue;
            }
            let group = if let Some(braced) = after.strip_prefix('{') {
                let (name, after) = braced.split_once('}').ok_or_else(|| invalid("has a '{' that is not closed"))?;
                rest = after;
                if !groups.group_info().all_names().any(|(.., other)| other == Some(name)) {
                    return Err(invalid(&format!("names the group '{name}', which the pattern does not have")));
                }
                groups.get_group_by_name(name)
            } else {
                // Use the longest run of digits that is a valid group number.
                let digits = after.bytes().take_while(u8::is_ascii_digit).count().min(4);
                let number = |len: usize| after[..len].parse().ok().filter(|group| *group < self.0.captures_len());
                let longest = (1..=digits).rev().find_map(|len| Some((len, number(len)?)));
                let (len, group) = longest.ok_or_else(|| invalid("has a '$' without the number of a group"))?;
                rest = &after[len..];
                groups.get_group(group)
            };
            out.push_str(group.map_or("", |span| &text[span]));
            guard::check_value(out.len());
        }
        out.push_str(rest);
        Ok(())
    }

    /// The parts between the matches. If the pattern matches the empty string, each character is a
    /// part.
    pub(super) fn split(&self, text: &str) -> Value {
        let parts: Vec<&str> = self.0.split(text).collect();
        let mut parts = parts.as_slice();
        if self.0.is_match("") && parts.len() > 1 {
            parts = parts.strip_prefix(&[""]).unwrap_or(parts);
            while let Some(rest) = parts.strip_suffix(&[""]) {
                parts = rest;
            }
        }
        Value::Array(parts.iter().map(|part| Value::string(part)).collect())
    }
}
