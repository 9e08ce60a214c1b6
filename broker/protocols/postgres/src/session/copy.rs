//! `COPY ... TO STDOUT`. Each row is one CopyData message, which clients rely on.

use std::rc::Rc;

use bytes::{BufMut, BytesMut};
use leat_sql::prepared::Statement;
use leat_values::SqlState;
use leat_values::value::Value;
use pgwire::messages::copy::{CopyDone, CopyOutResponse};

use super::Session;
use super::error::{Error, Result};
use super::portal::State;
use super::response::{Column, Formats, column_count, put_message, put_row};
use super::rows::Sink;
use crate::encoding::{Format, Style, encode};

/// The signature, the flags and the length of the extension.
pub(super) const BINARY_HEADER: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CopyFormat {
    Text,
    Csv,
    Binary,
}

#[derive(Debug)]
pub(super) struct CopyOptions {
    pub(super) format: CopyFormat,
    pub(super) delimiter: u8,
    pub(super) null: String,
    pub(super) has_header: bool,
    pub(super) quote: u8,
    pub(super) escape: u8,
    /// `FORCE_QUOTE`; empty for all columns.
    pub(super) quoted_columns: Option<Vec<String>>,
}

impl CopyOptions {
    /// Whether `FORCE_QUOTE` applies, for each column.
    fn forced_quotes(&self, columns: &[Column]) -> Result<Vec<bool>> {
        let Some(names) = &self.quoted_columns else { return Ok(vec![false; columns.len()]) };
        if let Some(name) = names.iter().find(|name| columns.iter().all(|(column, _)| column != *name)) {
            return Err(Error::new(
                SqlState::UNDEFINED_COLUMN,
                format!("the column \"{name}\" of FORCE_QUOTE does not exist"),
            ));
        }
        Ok(columns.iter().map(|(name, _)| names.is_empty() || names.contains(name)).collect())
    }

    fn put_line(
        &self,
        out: &mut BytesMut,
        fields: usize,
        mut field: impl FnMut(&mut BytesMut, usize) -> Result<()>,
    ) -> Result<()> {
        put_message(out, b'd', |out| {
            for index in 0..fields {
                if index > 0 {
                    out.put_u8(self.delimiter);
                }
                field(out, index)?;
            }
            out.put_u8(b'\n');
            Ok(())
        })
    }

    fn put_field(&self, out: &mut BytesMut, text: &[u8], is_quoted: bool) {
        let is_special = |byte: &u8| [self.delimiter, self.quote, b'\n', b'\r'].contains(byte);
        if self.format == CopyFormat::Text {
            for &byte in text {
                match byte {
                    8..=13 => out.put_slice(&[b'\\', b"btnvfr"[usize::from(byte - 8)]]),
                    _ if byte == b'\\' || byte == self.delimiter => out.put_slice(&[b'\\', byte]),
                    _ => out.put_u8(byte),
                }
            }
        } else if is_quoted || text == self.null.as_bytes() || text.iter().any(is_special) {
            out.put_u8(self.quote);
            for &byte in text {
                if byte == self.quote || byte == self.escape {
                    out.put_u8(self.escape);
                }
                out.put_u8(byte);
            }
            out.put_u8(self.quote);
        } else {
            out.put_slice(text);
        }
    }
}

pub(super) struct CopyWriter<'a> {
    options: &'a CopyOptions,
    forced_quotes: Vec<bool>,
    formats: Formats,
    /// The binary header, until it is sent in the message of the first row.
    prefix: &'static [u8],
    text: BytesMut,
}

impl CopyWriter<'_> {
    pub(super) fn put_row(
        &mut self,
        out: &mut BytesMut,
        row: &[Value],
        columns: &[Column],
        style: &Style,
    ) -> Result<()> {
        let options = self.options;
        if options.format == CopyFormat::Binary {
            return put_message(out, b'd', |out| {
                out.put_slice(std::mem::take(&mut self.prefix));
                put_row(out, row, columns, &self.formats, style)
            });
        }
        options.put_line(out, columns.len(), |out, index| {
            if row[index].is_null() {
                out.put_slice(options.null.as_bytes());
                return Ok(());
            }
            self.text.clear();
            encode(&row[index], &columns[index].1, Format::Text, style, &mut self.text)?;
            let is_end_marker = columns.len() == 1 && self.text[..] == *b"\\.";
            options.put_field(out, &self.text, self.forced_quotes[index] || is_end_marker);
            Ok(())
        })
    }
}

impl Session<'_> {
    pub(super) async fn copy(
        &mut self,
        query: &Rc<Statement>,
        values: Vec<Value>,
        options: &CopyOptions,
    ) -> Result<State> {
        let (columns, is_binary) = (query.columns().unwrap_or_default(), options.format == CopyFormat::Binary);
        let (forced_quotes, formats) = (options.forced_quotes(columns)?, Formats::uniform(is_binary));
        let mut rows = self.start(query, values).await?;
        self.wait_until_started(&mut rows).await?;
        let codes = vec![i16::from(is_binary); columns.len()];
        self.client.socket.send(CopyOutResponse::new(i8::from(is_binary), column_count(columns)?, codes));
        if options.has_header {
            options.put_line(self.client.socket.buffer(), columns.len(), |out, index| {
                options.put_field(out, columns[index].0.as_bytes(), false);
                Ok(())
            })?;
        }
        let writer = CopyWriter { options, forced_quotes, formats, prefix: BINARY_HEADER, text: BytesMut::new() };
        let count = self.send_rows(&mut rows, &mut Sink::Copy(writer), u64::MAX).await?;
        if is_binary {
            put_message(self.client.socket.buffer(), b'd', |out| {
                out.put_slice(if count == 0 { BINARY_HEADER } else { &[] });
                out.put_i16(-1);
                Ok(())
            })?;
        }
        self.client.socket.send(CopyDone::new());
        Ok(State::done(format!("COPY {count}")))
    }
}
