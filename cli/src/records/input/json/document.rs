//! Splits JSON documents by matching brackets: consecutive documents, or the elements of an array.

use std::io::BufRead;

use leat_json::Quoting;

use super::super::text::TextReader;
use super::super::{BadInput, RECORD_BYTES_MAX};

/// Splits text into documents, stripping whitespace between tokens.
pub(super) struct MultilineReader {
    input: TextReader,
    line: u64,
    /// The line of the `[` that opens the enclosing array, if the documents are its elements.
    array_start_line: Option<u64>,
    /// Whether the end of the first array ends the input, and whether it was reached.
    stops_after_array: bool,
    is_stopped: bool,
}

/// Scanner state within a document.
#[derive(Default)]
struct DocumentScanner {
    depth: u32,
    quoting: Quoting,
    /// Whitespace was skipped since the last byte.
    skipped_whitespace: bool,
}

enum Step {
    More,
    /// The document ends with this byte.
    EndsWithByte,
    /// The document ended before this byte.
    EndedBeforeByte,
}

impl MultilineReader {
    pub(super) fn new(input: TextReader) -> Self {
        MultilineReader { input, line: 1, array_start_line: None, stops_after_array: false, is_stopped: false }
    }

    /// Reads only the elements of the array at the start of `input`, which is in `line`.
    pub(super) fn elements(input: TextReader, line: u64) -> Self {
        MultilineReader { line, stops_after_array: true, ..Self::new(input) }
    }

    /// Reads the next document and returns the line where it starts; `None` at the end.
    pub(super) fn consumed(&mut self, document: &mut Vec<u8>) -> Result<Option<u64>, BadInput> {
        document.clear();
        if self.is_stopped {
            return Ok(None);
        }
        let (mut scan, mut start_line, mut in_comment) = (DocumentScanner::default(), None, false);
        loop {
            let chunk = self.input.fill_buf().map_err(|error| BadInput::new(self.line, error))?;
            if chunk.is_empty() {
                return self.end(&scan, start_line, document);
            }
            let (mut consumed, mut ended) = (0, false);
            for &byte in chunk {
                if start_line.is_none() {
                    match byte {
                        b'\n' => in_comment = false,
                        _ if in_comment => {}
                        b' ' | b'\t' | b'\r' | b',' => {}
                        b'/' | b'#' | b'`' => in_comment = true,
                        b'[' if self.array_start_line.is_none() => self.array_start_line = Some(self.line),
                        b']' if self.stops_after_array => {
                            self.is_stopped = true;
                            return Ok(None);
                        }
                        b']' if self.array_start_line.is_some() => self.array_start_line = None,
                        b']' | b'}' => {
                            let reason = format!("not JSON: unmatched {}", char::from(byte));
                            return Err(BadInput::new(self.line, reason));
                        }
                        _ => start_line = Some(self.line),
                    }
                }
                let step = if start_line.is_some() { scan.step(byte, document) } else { Step::More };
                if !matches!(step, Step::EndedBeforeByte) {
                    consumed += 1;
                    self.line += u64::from(byte == b'\n');
                }
                if !matches!(step, Step::More) {
                    ended = true;
                    break;
                }
            }
            self.input.consume(consumed);
            if ended {
                return Ok(start_line);
            }
            if document.len() > RECORD_BYTES_MAX {
                return self.end(&scan, start_line, document);
            }
        }
    }

    /// Handles the end of the input, or a document that is too long.
    fn end(&self, scan: &DocumentScanner, start_line: Option<u64>, document: &[u8]) -> Result<Option<u64>, BadInput> {
        let unclosed = match (start_line, self.array_start_line) {
            (Some(line), _) if scan.depth > 0 || scan.quoting.is_open() => Some((line, char::from(document[0]))),
            (None, Some(line)) => Some((line, '[')),
            _ => None,
        };
        match unclosed {
            None => Ok(start_line),
            Some((line, bracket)) => {
                let reason = format!("not JSON: the {bracket} that opens here is never closed: is the file truncated?");
                Err(BadInput::new(line, reason))
            }
        }
    }
}

impl DocumentScanner {
    fn step(&mut self, byte: u8, document: &mut Vec<u8>) -> Step {
        if self.quoting.is_open() {
            document.push(byte);
            self.quoting.step(byte);
            return if self.quoting.is_open() || self.depth > 0 { Step::More } else { Step::EndsWithByte };
        }
        match byte {
            b' ' | b'\t' | b'\r' | b'\n' if self.depth == 0 => return Step::EndsWithByte,
            b' ' | b'\t' | b'\r' | b'\n' => {
                self.skipped_whitespace = true;
                return Step::More;
            }
            b',' | b']' | b'}' if self.depth == 0 => return Step::EndedBeforeByte,
            b'"' => _ = self.quoting.step(byte),
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' => self.depth -= 1,
            _ => {}
        }
        // Keep a space, so that two words or numbers do not merge.
        let is_literal_byte = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'+' | b'.');
        if std::mem::take(&mut self.skipped_whitespace)
            && is_literal_byte(byte)
            && document.last().copied().is_some_and(is_literal_byte)
        {
            document.push(b' ');
        }
        document.push(byte);
        if self.depth == 0 && matches!(byte, b'}' | b']') { Step::EndsWithByte } else { Step::More }
    }
}
