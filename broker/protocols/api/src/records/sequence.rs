//! Splits a body into its JSON values, however they are indented.
//!
//! A malformed value fails alone, as a line of JSON Lines does. Its inner lines fail with it,
//! because one of them can look like a record.

use std::io::BufRead as _;

use leat_json::Quoting;
use serde_json::Deserializer;
use serde_json::value::RawValue;

/// A value, or a malformed part of the body.
#[derive(Debug)]
pub(super) struct Item<'a> {
    /// The line on which it starts, from 1.
    pub(super) line: usize,
    pub(super) json: Result<&'a str, String>,
}

/// The values of a body. An array of objects stands for its elements.
pub(super) struct Sequence<'a> {
    body: &'a [u8],
    /// The start of the first line that has not been parsed.
    position: usize,
    /// The valid text before `position` that has not been returned.
    valid: &'a [u8],
    is_in_array: bool,
    /// A position, and the number of its line.
    counted: (usize, usize),
    /// How far brackets that never closed were followed. That text is not followed again, which
    /// would take quadratic time.
    followed: usize,
}

impl<'a> Sequence<'a> {
    pub(super) fn new(body: &'a [u8]) -> Sequence<'a> {
        Sequence { body, position: 0, valid: &[], is_in_array: false, counted: (0, 1), followed: 0 }
    }

    fn item(&mut self, start: usize, json: Result<&'a str, String>) -> Item<'a> {
        let (from, line) = self.counted;
        self.counted = (start, line + self.body[from..start].iter().filter(|byte| **byte == b'\n').count());
        Item { line: self.counted.1, json }
    }

    fn next_valid(&mut self) -> Option<Item<'a>> {
        loop {
            self.valid = self.valid.trim_ascii_start();
            match self.valid.split_first()? {
                (b'[', rest) if !self.is_in_array && rest.trim_ascii_start().starts_with(b"{") => {
                    (self.valid, self.is_in_array) = (rest, true);
                }
                (b']', rest) => (self.valid, self.is_in_array) = (rest, false),
                (b',', rest) => self.valid = rest,
                _ => break,
            }
        }
        let start = self.position - self.valid.len();
        let json = values(self.valid).next()?;
        self.valid = json.as_ref().map_or(&[], |json| &self.valid[json.len()..]);
        Some(self.item(start, json.map_err(|error| error.to_string())))
    }

    /// The lines that are not blank from `start` on, each with the position of its end.
    fn lines(&self, start: usize) -> impl Iterator<Item = (&'a [u8], usize)> + use<'a> {
        let (body, mut end) = (self.body, start);
        let lines = std::iter::from_fn(move || {
            // Unlike splitting, this searches many bytes at a time.
            let mut rest = &body[end..];
            let length = rest.skip_until(b'\n').ok().filter(|length| *length > 0)?;
            end += length;
            Some((&body[end - length..end], end))
        });
        lines.filter(|(line, _)| !line.trim_ascii().is_empty())
    }

    /// The end of the line that closes the brackets of `first`. If none does, the end of the last
    /// line before another record.
    fn end_of_value(&mut self, first: &[u8], first_end: usize) -> usize {
        let starts_record = |line: &[u8]| line.trim_ascii_start().starts_with(b"{") && indent(line) <= indent(first);
        let (mut depth, mut previous, mut end) = (depth_change(first), first, first_end);
        for (line, line_end) in self.lines(first_end) {
            let expects_value = matches!(previous.trim_ascii_end().last(), Some(b':' | b'[' | b','));
            if depth <= 0 || (starts_record(line) && (!expects_value || first_end < self.followed)) {
                break;
            }
            (depth, previous, end) = (depth + depth_change(line), line, line_end);
        }
        let is_truncated_line = depth > 0
            && starts_record(first)
            && self.lines(first_end).next().is_some_and(|(line, _)| starts_record(line));
        if is_truncated_line {
            self.followed = self.followed.max(end);
            return first_end;
        }
        end
    }
}

impl<'a> Iterator for Sequence<'a> {
    type Item = Item<'a>;

    fn next(&mut self) -> Option<Item<'a>> {
        if let Some(item) = self.next_valid() {
            return Some(item);
        }
        let (first, first_end) = self.lines(self.position).next()?;
        let start = first_end - first.len();
        self.position = first_end;
        if let Ok(json) = serde_json::from_slice::<&RawValue>(first.trim_ascii())
            && !json.get().starts_with('[')
        {
            let item = self.item(start, Ok(json.get()));
            self.counted = (first_end, item.line + 1);
            return Some(item);
        }
        self.position = self.end_of_value(first, first_end);
        let text = &self.body[start..self.position];
        let Some(error) = values(text).find_map(Result::err) else {
            self.valid = text;
            return self.next_valid();
        };
        // A line that opens nothing, such as a comment, does not contain the records below it.
        let precedes_record = depth_change(first) == 0
            && !first.trim_ascii_end().ends_with(b":")
            && self.lines(first_end).next().is_some_and(|(line, _)| line.trim_ascii_start().starts_with(b"{"));
        let inner = self.lines(self.position).take_while(|(line, _)| {
            !precedes_record && (indent(line) > indent(first) || matches!(line.trim_ascii(), b"}" | b"]"))
        });
        self.position = inner.last().map_or(self.position, |(_, end)| end);
        let reason = match self.body[start..self.position].trim_ascii_end().split(|byte| *byte == b'\n').count() {
            1 => error.to_string(),
            count => format!("{error} of a value of {count} lines, none of which was written"),
        };
        Some(self.item(start, Err(reason)))
    }
}

fn values(text: &[u8]) -> impl Iterator<Item = serde_json::Result<&str>> {
    Deserializer::from_slice(text).into_iter::<&RawValue>().map(|value| value.map(RawValue::get))
}

fn indent(line: &[u8]) -> usize {
    line.len() - line.trim_ascii_start().len()
}

/// The brackets that a line opens, less those that it closes. No string continues on the next line.
fn depth_change(line: &[u8]) -> isize {
    let mut quoting = Quoting::default();
    let unquoted = line.iter().filter(|byte| !quoting.step(**byte));
    unquoted.map(|byte| isize::from(matches!(byte, b'{' | b'[')) - isize::from(matches!(byte, b'}' | b']'))).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_line_fails_without_being_reported() {
        let items = Sequence::new(b"# orders\n  {\"value\":1}\n  {\"value\":2}\n");
        assert_eq!(items.filter(|item| item.json.is_ok()).map(|item| item.line).collect::<Vec<_>>(), [2, 3]);
        let item = Sequence::new(b"{\"value\":[\n  {\"value\":1}\n  {\"value\":2}\n").last().unwrap();
        assert!(item.json.unwrap_err().contains("a value of 3 lines"));
    }
}
