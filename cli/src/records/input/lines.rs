//! Splits text into lines, with any line ending.

use std::io::{BufRead, Read};

use super::text::TextReader;
use super::{BadInput, RECORD_BYTES_MAX, head};

/// Reads lines without their terminators.
pub(super) struct Lines {
    input: TextReader,
    terminator: u8,
    line_number: u64,
}

impl Lines {
    pub(super) fn open(input: TextReader) -> Result<Self, BadInput> {
        // A lone CR ends a line only if the input has no LF, as on old Macs: logs contain CRs
        // inside lines.
        let detect = |head: &[u8], is_final_prefix| match head.contains(&b'\n') {
            true => Some(b'\n'),
            false => (is_final_prefix && head.contains(&b'\r')).then_some(b'\r'),
        };
        let (terminator, input) = head::peek(input, detect).map_err(|error| BadInput::new(1, error))?;
        Ok(Lines { input, terminator: terminator.unwrap_or(b'\n'), line_number: 0 })
    }

    /// The next bytes of the input; none unless its lines end with LF.
    pub(super) fn peek(&mut self) -> Result<&[u8], BadInput> {
        let bytes = self.input.fill_buf().map_err(|error| BadInput::new(self.line_number + 1, error))?;
        Ok(if self.terminator == b'\n' { bytes } else { &[] })
    }

    /// Advances past whole lines of [`Lines::peek`].
    pub(super) fn consume(&mut self, bytes: usize, lines: usize) {
        self.input.consume(bytes);
        self.line_number += lines as u64;
    }

    /// Reads the next line into `line` and returns its number, starting at 1; `None` at the end.
    pub(super) fn read(&mut self, line: &mut Vec<u8>) -> Result<Option<u64>, BadInput> {
        line.clear();
        self.line_number += 1;
        let mut limited = self.input.by_ref().take(RECORD_BYTES_MAX as u64 + 1);
        limited.read_until(self.terminator, line).map_err(|error| BadInput::new(self.line_number, error))?;
        if line.is_empty() {
            return Ok(None);
        }
        if line.last() == Some(&self.terminator) {
            line.pop();
            if self.terminator == b'\n' && line.last() == Some(&b'\r') {
                line.pop();
            }
        }
        match line.len() > RECORD_BYTES_MAX {
            true => Err(BadInput::new(self.line_number, "the line exceeds the request size limit of 100 MiB")),
            false => Ok(Some(self.line_number)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &'static str) -> Vec<String> {
        let mut lines = Lines::open(Box::new(text.as_bytes())).unwrap();
        let mut line = Vec::new();
        std::iter::from_fn(|| {
            lines.read(&mut line).unwrap()?;
            Some(String::from_utf8(line.clone()).unwrap())
        })
        .collect()
    }

    #[test]
    fn every_line_ending_is_recognized() {
        for text in ["a\n\nb", "a\n\nb\n", "a\r\n\r\nb\r\n", "a\r\n\nb\n", "a\r\rb\r", "a\r\rb"] {
            assert_eq!(lines(text), ["a", "", "b"], "{text:?}");
        }
        assert!(lines("").is_empty());
    }

    #[test]
    fn a_carriage_return_inside_a_line_stays() {
        assert_eq!(lines("10%\r20%\ndone\n"), ["10%\r20%", "done"]);
    }
}
