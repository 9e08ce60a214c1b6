//! `--format`: record templates with kcat's format specifiers.

use std::io::{self, Write};
use std::str::FromStr;

use crate::terminal::escape::escape_bytes;
use leat_client::RecordField;

use crate::records::record::RecordView;

/// Help text for the specifiers of `--format`.
pub(crate) const HELP: &str = "\
Specifiers of --format, as in kcat\n  %t topic     %p partition    %o offset    %T timestamp (ms since 1970)\n  %k key       %K its length   %s value     %S its length (-1: null)\n  %R the value's length as 4 bytes, big endian\n  %h headers (name=value,...)  %% a percent sign\n  \\n \\r \\t \\0 \\\\ and \\xHH are the usual escapes. No record separator is added";

/// A parsed `--format`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Template(Vec<Token>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Token {
    Text(Vec<u8>),
    Topic,
    Partition,
    Offset,
    Timestamp,
    Key,
    KeyLen,
    Value,
    ValueLen,
    ValueLenBinary,
    Headers,
}

impl FromStr for Template {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut tokens = Vec::new();
        let mut literal = Vec::new();
        let mut chars = text.chars();
        while let Some(char) = chars.next() {
            match char {
                '%' => match parse_specifier(chars.next())? {
                    Some(token) => {
                        flush_literal(&mut literal, &mut tokens);
                        tokens.push(token);
                    }
                    None => literal.push(b'%'),
                },
                '\\' => literal.push(parse_escape(&mut chars)?),
                other => literal.extend_from_slice(other.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
        flush_literal(&mut literal, &mut tokens);
        Ok(Template(tokens))
    }
}

fn flush_literal(literal: &mut Vec<u8>, tokens: &mut Vec<Token>) {
    if !literal.is_empty() {
        tokens.push(Token::Text(std::mem::take(literal)));
    }
}

/// The field for the specifier after a `%`; `None` for `%%`.
fn parse_specifier(specifier: Option<char>) -> Result<Option<Token>, String> {
    Ok(Some(match specifier {
        Some('%') => return Ok(None),
        Some('t') => Token::Topic,
        Some('p') => Token::Partition,
        Some('o') => Token::Offset,
        Some('T') => Token::Timestamp,
        Some('k') => Token::Key,
        Some('K') => Token::KeyLen,
        Some('s') => Token::Value,
        Some('S') => Token::ValueLen,
        Some('R') => Token::ValueLenBinary,
        Some('h') => Token::Headers,
        Some(other) => {
            return Err(format!(
                "`%{other}` is not a format specifier: expected one of %t %p %o %T %k %K %s %S %R %h %%"
            ));
        }
        None => return Err("ends with a single %: write %% for a percent sign".into()),
    }))
}

fn parse_escape(chars: &mut std::str::Chars<'_>) -> Result<u8, String> {
    match chars.next() {
        Some('n') => Ok(b'\n'),
        Some('r') => Ok(b'\r'),
        Some('t') => Ok(b'\t'),
        Some('0') => Ok(0),
        Some('\\') => Ok(b'\\'),
        Some('x') => {
            let digits: String = chars.by_ref().take(2).collect();
            match u8::from_str_radix(&digits, 16) {
                Ok(byte) if digits.len() == 2 => Ok(byte),
                _ => Err(format!("`\\x{digits}`: \\x must be followed by two hexadecimal digits")),
            }
        }
        Some(other) => Err(format!("`\\{other}` is not an escape: expected one of \\n \\r \\t \\0 \\\\ \\xHH")),
        None => Err("ends with a single backslash: write \\\\ for one".into()),
    }
}

impl Template {
    /// Whether it writes this field's bytes.
    pub(crate) fn shows(&self, field: RecordField) -> bool {
        self.0.contains(if field == RecordField::Key { &Token::Key } else { &Token::Value })
    }

    /// Writes `record` according to the template. A null key or value is written as empty, with
    /// length -1.
    pub(crate) fn write(&self, out: &mut impl Write, record: &RecordView<'_>, is_terminal: bool) -> io::Result<()> {
        for token in &self.0 {
            match token {
                Token::Text(text) => out.write_all(text)?,
                Token::Topic => out.write_all(record.topic.as_bytes())?,
                Token::Partition => write!(out, "{}", record.partition)?,
                Token::Offset => write!(out, "{}", record.offset)?,
                Token::Timestamp => write!(out, "{}", record.timestamp)?,
                Token::Key => write_field(out, record.key.unwrap_or_default(), is_terminal)?,
                Token::KeyLen => write!(out, "{}", nullable_len(record.key))?,
                Token::Value => write_field(out, record.value.unwrap_or_default(), is_terminal)?,
                Token::ValueLen => write!(out, "{}", nullable_len(record.value))?,
                Token::ValueLenBinary => out.write_all(&nullable_len(record.value).to_be_bytes())?,
                Token::Headers => headers(out, record, is_terminal)?,
            }
        }
        Ok(())
    }
}

/// The length of a field, or -1 for null. A protocol frame cannot exceed `i32::MAX` bytes, so
/// neither can a field.
fn nullable_len(bytes: Option<&[u8]>) -> i32 {
    bytes.map_or(-1, |bytes| i32::try_from(bytes.len()).unwrap_or(i32::MAX))
}

/// Writes bytes of a record, escaped if they go to a terminal.
pub(crate) fn write_field(out: &mut impl Write, bytes: &[u8], is_terminal: bool) -> io::Result<()> {
    if is_terminal { out.write_all(escape_bytes(bytes).as_bytes()) } else { out.write_all(bytes) }
}

fn headers(out: &mut impl Write, record: &RecordView<'_>, is_terminal: bool) -> io::Result<()> {
    for (i, (name, value)) in record.headers.iter().enumerate() {
        let comma = if i == 0 { "" } else { "," };
        write_field(out, format!("{comma}{name}=").as_bytes(), is_terminal)?;
        write_field(out, value.unwrap_or(b"NULL"), is_terminal)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record() -> RecordView<'static> {
        RecordView {
            topic: "flights",
            partition: 3,
            offset: 42,
            timestamp: 1_358_254_800_000,
            timestamp_type: "create",
            key: Some(b"UA"),
            value: Some("départ".as_bytes()),
            headers: vec![("a", Some(b"1")), ("b", None)],
        }
    }

    fn render(template: &str, record: &RecordView<'_>) -> Vec<u8> {
        let mut out = Vec::new();
        template.parse::<Template>().unwrap().write(&mut out, record, false).unwrap();
        out
    }

    #[test]
    fn every_specifier() {
        let out = render("%t [%p] at %o, %T: %k (%K) %s (%S) {%h} 100%%\\n", &record());
        assert_eq!(
            String::from_utf8(out).unwrap(),
            "flights [3] at 42, 1358254800000: UA (2) départ (7) {a=1,b=NULL} 100%\n"
        );
    }

    #[test]
    fn null_is_empty_with_length_minus_one() {
        let record = RecordView { key: None, value: None, headers: vec![], ..record() };
        assert_eq!(render("<%k|%K|%s|%S|%h>", &record), b"<|-1||-1|>");
        assert_eq!(render("%R", &record), [255, 255, 255, 255]);
    }

    #[test]
    fn escapes_and_binary_length() {
        assert_eq!(render("\\t\\r\\0\\\\\\x1F\\xff é", &record()), b"\t\r\0\\\x1f\xff \xc3\xa9");
        assert_eq!(render("%R%s", &record()), b"\0\0\0\x07d\xc3\xa9part");
    }

    #[test]
    fn an_unknown_specifier_is_rejected_with_the_valid_ones() {
        let error = |text: &str| text.parse::<Template>().unwrap_err();
        assert!(error("%q").contains("`%q` is not a format specifier: expected one of %t"));
        assert!(error("100%").contains("write %% for a percent sign"));
        assert!(error("\\q").contains("not an escape"));
        assert!(error("\\x4").contains("two hexadecimal digits"));
        assert!(error("\\").contains("single backslash"));
    }
}
