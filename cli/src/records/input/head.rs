//! Peeks at the start of an input without consuming it.

use std::io::{self, Cursor, Read};

use super::text::TextReader;

/// If the layout is not detected within this many bytes, the simplest one is assumed.
const HEAD_BYTES_MAX: usize = 64 * 1024;

/// Calls `detect` with a growing prefix of `input` until it returns a value; its second argument is
/// true when the prefix will not grow. Returns that value and the complete input.
pub(super) fn peek<T>(
    mut input: TextReader,
    mut detect: impl FnMut(&[u8], bool) -> Option<T>,
) -> io::Result<(Option<T>, TextReader)> {
    let mut head = Vec::new();
    loop {
        let chunk = input.fill_buf()?;
        let length = chunk.len();
        head.extend_from_slice(chunk);
        input.consume(length);
        let is_final_prefix = length == 0 || head.len() >= HEAD_BYTES_MAX;
        let detected = detect(&head, is_final_prefix);
        if length == 0 {
            // Do not read a terminal again after EOF.
            return Ok((detected, Box::new(Cursor::new(head))));
        }
        if detected.is_some() || is_final_prefix {
            return Ok((detected, Box::new(Cursor::new(head).chain(input))));
        }
    }
}
