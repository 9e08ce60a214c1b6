//! Keeps text from data, files and brokers from controlling the terminal.
//!
//! Control characters start escape sequences, and bidirectional formatting characters reorder the
//! text around them.

use std::borrow::Cow;
use std::fmt::Write as _;

fn is_control(char: char) -> bool {
    char.is_control() || matches!(char, '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn is_control_but_not_layout(char: char) -> bool {
    is_control(char) && !matches!(char, '\n' | '\t')
}

/// Escapes control and bidirectional formatting characters: `\n`, `\x1b`, `\u{202e}`.
pub(crate) fn escape_controls(text: &str) -> Cow<'_, str> {
    replace(text, is_control, write_escape)
}

/// Like [`escape_controls`], but keeps line feeds and tabs.
pub(crate) fn escape_lines(text: &str) -> Cow<'_, str> {
    replace(text, is_control_but_not_layout, write_escape)
}

/// Like [`escape_lines`]. Bytes that are not UTF-8 become `\xff`.
pub(crate) fn escape_bytes(bytes: &[u8]) -> String {
    let mut shown = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        shown.push_str(&escape_lines(chunk.valid()));
        shown.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    shown
}

/// Escapes the control characters that JSON allows in strings. The value of `json` stays the same.
pub(crate) fn escape_json(json: &str) -> Cow<'_, str> {
    replace(json, is_control_but_not_layout, |shown, char| _ = write!(shown, "\\u{:04x}", u32::from(char)))
}

fn replace(text: &str, needs_escape: fn(char) -> bool, escape: fn(&mut String, char)) -> Cow<'_, str> {
    if !text.contains(needs_escape) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len() + 8);
    for char in text.chars() {
        if needs_escape(char) { escape(&mut shown, char) } else { shown.push(char) }
    }
    Cow::Owned(shown)
}

fn write_escape(shown: &mut String, char: char) {
    // Writing to a string cannot fail.
    _ = match char {
        '\n' => write!(shown, "\\n"),
        '\r' => write!(shown, "\\r"),
        '\t' => write!(shown, "\\t"),
        ..='\u{ff}' => write!(shown, "\\x{:02x}", u32::from(char)),
        _ => write!(shown, "\\u{{{:x}}}", u32::from(char)),
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        for (text, shown) in [
            ("plain, é, 日本", "plain, é, 日本"),
            ("\x1b[31mred\x1b[0m", "\\x1b[31mred\\x1b[0m"),
            ("two\r\nlines\t", "two\\r\\nlines\\t"),
            ("\u{9b}2J", "\\x9b2J"),
            ("exe.\u{202e}gpj", "exe.\\u{202e}gpj"),
        ] {
            assert_eq!(escape_controls(text), shown);
        }
    }

    #[test]
    fn bytes_keep_their_layout() {
        assert_eq!(escape_bytes(b"a\tb\r\n\x1b\x9b\xc3\xa9"), "a\tb\\r\n\\x1b\\x9bé");
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let value = serde_json::json!({ "\u{9b}": "\u{7f}\u{1b}\u{202e}\\é" });
        let shown = escape_json(&value.to_string()).into_owned();
        assert!(!shown.contains(is_control), "{shown}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&shown).unwrap(), value);
    }
}
