//! Splits the data of `COPY ... FROM STDIN` into rows and fields. A message can end anywhere.

use bytes::{Buf as _, BytesMut};
use leat_values::SqlState;

use super::copy::{BINARY_HEADER, CopyFormat, CopyOptions};
use super::error::{Error, Result};

const ROW_BYTES_MAX: usize = 16 << 20;

/// The signature of the binary format. The flags and the length of the extension follow it.
const SIGNATURE_BYTES: usize = 11;

/// `None` is null.
pub(super) type Field = Option<Vec<u8>>;

pub(super) struct CopyReader<'a> {
    options: &'a CopyOptions,
    columns: usize,
    input: BytesMut,
    /// How far the first line is known not to end, and the state there.
    scanned: usize,
    is_quoted: bool,
    is_escaped: bool,
    /// That of the first line. Any other is more likely to be a part of a value than the end of its row.
    line_end: Option<&'static [u8]>,
    expects_header: bool,
    has_all_input: bool,
    /// The data has marked its end.
    has_ended: bool,
}

fn malformed(message: impl Into<String>) -> Error {
    Error::new(SqlState::BAD_COPY_FILE_FORMAT, message)
}

fn too_large() -> Error {
    Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, format!("a row of COPY has more than {ROW_BYTES_MAX} bytes"))
}

impl<'a> CopyReader<'a> {
    pub(super) fn new(options: &'a CopyOptions, columns: usize) -> CopyReader<'a> {
        CopyReader {
            options,
            columns,
            input: BytesMut::new(),
            scanned: 0,
            is_quoted: false,
            is_escaped: false,
            line_end: None,
            expects_header: options.has_header || options.format == CopyFormat::Binary,
            has_all_input: false,
            has_ended: false,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.input.len()
    }

    /// `None` ends the input.
    pub(super) fn push(&mut self, data: Option<&[u8]>) {
        self.input.extend_from_slice(data.unwrap_or_default());
        self.has_all_input = data.is_none();
    }

    /// `None` if the input so far has no further row.
    pub(super) fn next_row(&mut self) -> Result<Option<Vec<Field>>> {
        let row = match self.options.format {
            _ if self.has_ended => None,
            CopyFormat::Binary => self.next_tuple()?,
            CopyFormat::Text | CopyFormat::Csv => self.next_line()?,
        };
        match row {
            None if self.has_ended && !self.input.is_empty() => Err(malformed("data follows the end marker of COPY")),
            None if self.has_all_input && !self.input.is_empty() => {
                Err(malformed("the data of COPY ends within a row"))
            }
            None if self.input.len() > ROW_BYTES_MAX => Err(too_large()),
            row => Ok(row),
        }
    }

    fn wrong_width(&self, found: impl std::fmt::Display) -> Error {
        malformed(format!("a row of COPY has {found} fields, but there are {} columns", self.columns))
    }

    fn next_tuple(&mut self) -> Result<Option<Vec<Field>>> {
        if self.expects_header {
            let Some(header) = self.input.get(..BINARY_HEADER.len()) else { return Ok(None) };
            if header != BINARY_HEADER {
                let part = if header.starts_with(&BINARY_HEADER[..SIGNATURE_BYTES]) {
                    "flags or an extension"
                } else {
                    "no signature"
                };
                return Err(malformed(format!("the header of the binary format has {part}")));
            }
            self.input.advance(BINARY_HEADER.len());
            self.expects_header = false;
        }
        let (mut rest, mut fields) = (&self.input[..], Vec::new());
        match rest.try_get_i16() {
            Err(_) => return Ok(None),
            Ok(-1) => self.has_ended = true,
            Ok(count) if usize::try_from(count) != Ok(self.columns) => return Err(self.wrong_width(count)),
            Ok(_) => {}
        }
        while !self.has_ended && fields.len() < self.columns {
            let length = match rest.try_get_i32() {
                Err(_) => return Ok(None),
                Ok(-1) => None,
                Ok(length) => Some(usize::try_from(length).map_err(|_| malformed("a field has a negative length"))?),
            };
            let Some((field, after)) = rest.split_at_checked(length.unwrap_or(0)) else { return Ok(None) };
            fields.push(length.map(|_| field));
            rest = after;
        }
        let (row, length) = (fields.iter().map(|it| it.map(<[u8]>::to_vec)).collect(), self.input.len() - rest.len());
        self.input.advance(length);
        Ok((!self.has_ended).then_some(row))
    }

    fn next_line(&mut self) -> Result<Option<Vec<Field>>> {
        let Some(line) = self.split_line()? else { return Ok(None) };
        if std::mem::take(&mut self.expects_header) {
            return self.next_line();
        }
        if line[..] == *b"\\." {
            self.has_ended = true;
            return Ok(None);
        }
        let (mut rest, mut fields) = (Some(&line[..]), Vec::new());
        while let Some(text) = rest {
            if fields.len() == self.columns {
                return Err(self.wrong_width("more"));
            }
            let (value, length) =
                if self.options.format == CopyFormat::Csv { self.csv_field(text) } else { self.text_field(text) };
            fields.push((text[..length] != *self.options.null.as_bytes()).then_some(value));
            rest = text.get(length + 1..);
        }
        if fields.len() < self.columns { Err(self.wrong_width(fields.len())) } else { Ok(Some(fields)) }
    }

    /// Removes the first line, and returns it without its end.
    fn split_line(&mut self) -> Result<Option<BytesMut>> {
        let &CopyOptions { format, quote, escape, .. } = self.options;
        let end: &[u8] = loop {
            let is_escaped = std::mem::take(&mut self.is_escaped);
            match self.input[self.scanned..] {
                [] if self.has_all_input && !self.is_quoted && self.scanned > 0 => break b"",
                [] | [b'\r'] if !self.has_all_input || self.scanned == self.input.len() => {
                    self.is_escaped = is_escaped;
                    return Ok(None);
                }
                _ if is_escaped => {}
                [b'\\', ..] if format == CopyFormat::Text => self.is_escaped = true,
                [byte, ..] if format == CopyFormat::Csv && byte == quote => self.is_quoted = !self.is_quoted,
                [byte, ..] if self.is_quoted => self.is_escaped = byte == escape,
                [b'\r', b'\n', ..] => break b"\r\n",
                [b'\r', ..] => break b"\r",
                [b'\n', ..] => break b"\n",
                _ => {}
            }
            self.scanned += 1;
        };
        if !end.is_empty() && *self.line_end.get_or_insert(end) != end {
            return Err(malformed("the lines of COPY end in different ways: escape or quote line breaks in values"));
        }
        let line = self.input.split_to(std::mem::take(&mut self.scanned));
        self.input.advance(end.len());
        Ok(Some(line))
    }

    /// The value of the first field, and its length as written.
    fn csv_field(&self, text: &[u8]) -> (Vec<u8>, usize) {
        let &CopyOptions { delimiter, quote, escape, .. } = self.options;
        let (mut value, mut at, mut is_quoted) = (Vec::new(), 0, false);
        while let Some(&byte) = text.get(at).filter(|byte| is_quoted || **byte != delimiter) {
            at += 1;
            match text.get(at) {
                Some(&next) if is_quoted && byte == escape && (next == quote || next == escape) => {
                    value.push(next);
                    at += 1;
                }
                _ if byte == quote => is_quoted = !is_quoted,
                _ => value.push(byte),
            }
        }
        (value, at)
    }

    /// The same for the text format.
    fn text_field(&self, text: &[u8]) -> (Vec<u8>, usize) {
        let (mut value, mut at) = (Vec::new(), 0);
        while let Some(&byte) = text.get(at).filter(|byte| **byte != self.options.delimiter) {
            let (byte, length) = match &text[at..] {
                [b'\\', b'0'..=b'7', ..] => number(&text[at..], 1, 8),
                [b'\\', b'x', digit, ..] if digit.is_ascii_hexdigit() => number(&text[at..], 2, 16),
                [b'\\', other, ..] => {
                    (b"btnvfr".iter().position(|it| it == other).map_or(*other, |it| 8 + it as u8), 2)
                }
                _ => (byte, 1),
            };
            value.push(byte);
            at += length;
        }
        (value, at)
    }
}

/// The byte of an escape whose digits follow a prefix, and the length of the escape, which is at most four.
fn number(text: &[u8], prefix: usize, radix: u32) -> (u8, usize) {
    let digits = text.iter().take(4).skip(prefix).map_while(|byte| char::from(*byte).to_digit(radix));
    let (value, length) = digits.fold((0, prefix), |(value, length), digit| (value * radix + digit, length + 1));
    (value as u8, length)
}
