//! The DELIMITED format: lines of text with a separator. A field can be in double quotes; a double
//! quote within it is doubled.
//!
//! ksqlDB reads and writes this format with Apache Commons CSV 1.4: spaces may follow a closing
//! quote, a line break ends the row, and more fields than necessary are quoted.

use super::error::FormatError;
use super::json::Projection;
use super::scalar::{self, ReadOptions};
use leat_plan::TimestampFormat;
use leat_values::value::{Type, Value};
use std::borrow::Cow;

pub(super) fn read(
    bytes: &[u8],
    (separator, ksql_quoting): (char, bool),
    fields: &Projection,
    options: ReadOptions,
    row: &mut [Value],
) -> Result<(), FormatError> {
    let text = std::str::from_utf8(bytes).map_err(|_| FormatError::NotUtf8)?;
    let text = text.trim_end_matches(['\r', '\n']);
    let mut rest = Some(if ksql_quoting { text.trim_start_matches(['\r', '\n']) } else { text });
    let mut missing_count = fields.iter().count();
    let mut index = 0;
    while let Some(line) = rest
        && missing_count > 0
    {
        let (part, after_field) = next_field(line, separator, ksql_quoting)?;
        for field in fields.iter().filter(|field| field.index == index) {
            missing_count -= 1;
            if !part.is_empty() {
                row[field.row_index] = match scalar::from_str(&part, &field.data_type, options) {
                    Some(value) => {
                        super::micros::count_dropped_digits(&part, &field.data_type, field.dropped_digits.as_ref());
                        value
                    }
                    None if options.null_on_error => Value::Null,
                    None => {
                        return Err(FormatError::field_type(
                            &field.name,
                            format!("expected {}, found '{}'", field.data_type, part),
                        ));
                    }
                };
            }
        }
        (rest, index) = (after_field, index + 1);
    }
    if missing_count > 0 && !options.null_on_error { Err(FormatError::TooFewFields { place: index }) } else { Ok(()) }
}

/// Returns the next field and the input after its separator.
fn next_field(line: &str, separator: char, ksql_quoting: bool) -> Result<(Cow<'_, str>, Option<&str>), FormatError> {
    let ends_field = |char: char| char == separator || (ksql_quoting && matches!(char, '\r' | '\n'));
    let Some(quoted) = line.strip_prefix('"') else {
        let (field, rest) = line.split_at(line.find(ends_field).unwrap_or(line.len()));
        return Ok((Cow::Borrowed(field), rest.strip_prefix(separator)));
    };
    let mut field = String::new();
    let mut rest = quoted;
    loop {
        let (segment, after) = rest.split_once('"').ok_or(FormatError::UnclosedQuote)?;
        field.push_str(segment);
        match after.strip_prefix('"') {
            Some(after_escaped_quote) => {
                field.push('"');
                rest = after_escaped_quote;
            }
            None => {
                let after = if ksql_quoting { skip_spaces(after, separator) } else { after };
                if after.is_empty() || (ksql_quoting && after.starts_with(['\r', '\n'])) {
                    return Ok((Cow::Owned(field), None));
                }
                let rest = after.strip_prefix(separator).ok_or(FormatError::TextAfterQuote)?;
                return Ok((Cow::Owned(field), Some(rest)));
            }
        }
    }
}

fn skip_spaces(text: &str, separator: char) -> &str {
    text.trim_start_matches(|char: char| char.is_whitespace() && char != separator && !matches!(char, '\r' | '\n'))
}

/// Whether ksqlDB quotes a field because of its first or last character.
fn is_quoted_by_ksql(text: &str, is_first_field: bool) -> bool {
    match (text.chars().next(), text.chars().next_back()) {
        (Some(first_char), Some(last_char)) => {
            first_char <= '#' || (is_first_field && !first_char.is_ascii_alphanumeric()) || last_char <= ' '
        }
        // An empty first field is quoted, because it would otherwise be read as no field.
        _ => is_first_field,
    }
}

pub(super) fn write(
    fields: &[(String, Type)],
    values: &[Value],
    (separator, ksql_quoting): (char, bool),
    timestamps: TimestampFormat,
    out: &mut Vec<u8>,
) {
    let mut field_bytes = Vec::new();
    for (index, ((_, data_type), value)) in fields.iter().zip(values).enumerate() {
        if index > 0 {
            out.extend_from_slice(separator.encode_utf8(&mut [0; 4]).as_bytes());
        }
        field_bytes.clear();
        match value {
            Value::Array(_) | Value::Map(_) | Value::Struct(_) => {
                super::encode::write_json(value, data_type, timestamps, &mut field_bytes)
            }
            _ => scalar::write(value, data_type, timestamps, &mut field_bytes),
        }
        let text = String::from_utf8_lossy(&field_bytes);
        let needs_ksql_quotes = ksql_quoting && !value.is_null() && is_quoted_by_ksql(&text, index == 0);
        if needs_ksql_quotes || text.contains([separator, '"', '\n', '\r']) {
            out.push(b'"');
            out.extend_from_slice(text.replace('"', "\"\"").as_bytes());
            out.push(b'"');
        } else {
            out.extend_from_slice(text.as_bytes());
        }
    }
}
