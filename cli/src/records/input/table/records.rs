//! The second pass: writes the records of a file, a chunk at a time.

use std::sync::Arc;

use super::super::{BadInput, Chunk, InputWarning, Source, truncate};
use super::block::Block;
use super::columns_header::ColumnsHeader;
use super::scan::{Part, Scan};
use super::schema::{BlockField, Writer};
use super::value::Value;
use super::{Rows, Schema};
use crate::records::record::InputRecord;

/// The size of the chunks from which single records are taken.
const CHUNK_BYTES: usize = 32 << 10;
const ENTRY_BYTES: usize = size_of::<InputRecord>();

pub(super) struct Records {
    schema: Arc<Schema>,
    scan: Scan,
    block: Block,
    block_fields: Vec<Option<BlockField>>,
    next_row: usize,
    header: ColumnsHeader,
    /// The next chunk is written early, to tell which record is the last.
    lookahead: Option<Chunk>,
    /// What [`Source::next`] has yet to return, in reverse order, and where its next value starts.
    unread: (Chunk, usize),
}

impl Records {
    pub(super) fn new(schema: Arc<Schema>, rows: Box<dyn Rows>) -> Self {
        Records {
            scan: Scan::new(rows, &schema.options),
            header: ColumnsHeader::new(&schema.row, &schema.options),
            schema,
            block: Block::default(),
            block_fields: Vec::new(),
            next_row: 0,
            lookahead: None,
            unread: (Chunk::default(), 0),
        }
    }

    fn write_chunk(&mut self, bytes_min: usize) -> Chunk {
        let Schema { row, options, .. } = &*self.schema;
        let mut writer = Writer { options, json: Vec::with_capacity(bytes_min), key: None, timestamp: None };
        let mut records = Vec::with_capacity(bytes_min / ENTRY_BYTES + 1);
        let end = loop {
            let start = writer.json.len();
            if start + records.len() * ENTRY_BYTES > bytes_min {
                break None;
            }
            let (line, written) = if let Some(&line) = self.block.lines.get(self.next_row) {
                self.next_row += 1;
                (line, writer.write_block_row(row, &self.block_fields, &self.block, self.next_row - 1))
            } else {
                match self.scan.next(&mut self.block) {
                    Ok(Some(Part::Row(line, fields))) => (line, writer.write(row, &Value::Object(fields))),
                    Ok(Some(Part::Block)) => {
                        (self.block_fields, self.next_row) = (writer.block_fields(row, &self.block), 0);
                        continue;
                    }
                    Ok(None) => break Some(Ok(Vec::new())),
                    Err(bad) => break Some(Err(bad)),
                }
            };
            if written.is_none() {
                break Some(Err(BadInput::new(line, "the file has changed since its columns were typed")));
            }
            let (key, timestamp) = (writer.key.take(), writer.timestamp.take());
            if let Some(name) = options.timestamp.as_ref().filter(|_| timestamp.is_none_or(|millis| millis < 0)) {
                let reason = format!(
                    "a record timestamp cannot be null or before 1970: replace --timestamp with --type '{}=timestamp'",
                    truncate(name)
                );
                break Some(Err(BadInput::new(line, reason).column(name)));
            }
            let record = InputRecord { key, timestamp, partition: None, value: None, headers: Vec::new() };
            records.push((line, record, Some(writer.json.len() - start)));
        };
        Chunk { records, values: writer.json, end }
    }
}

impl Source for Records {
    fn next_chunk(&mut self, bytes_min: usize) -> Chunk {
        let mut chunk = self.lookahead.take().unwrap_or_else(|| self.write_chunk(bytes_min));
        if chunk.end.is_none() {
            let next = self.write_chunk(bytes_min);
            match next.records.is_empty() {
                true => chunk.end = next.end,
                false => self.lookahead = Some(next),
            }
        }
        let (count, is_last) = (chunk.records.len(), matches!(chunk.end, Some(Ok(_))));
        for (index, (_, record, value_bytes)) in chunk.records.iter_mut().enumerate() {
            self.header.add_if_due(record, value_bytes.unwrap_or(0), is_last && index + 1 == count);
        }
        chunk
    }

    fn next(&mut self) -> Option<Result<(u64, InputRecord), BadInput>> {
        if self.unread.0.records.is_empty() && self.unread.0.end.is_none() {
            self.unread = (self.next_chunk(CHUNK_BYTES), 0);
            self.unread.0.records.reverse();
        }
        let (chunk, start) = &mut self.unread;
        let Some((line, mut record, value_bytes)) = chunk.records.pop() else {
            return chunk.end.replace(Ok(Vec::new()))?.err().map(Err);
        };
        record.value = value_bytes.map(|length| chunk.values[*start..][..length].to_vec());
        *start += value_bytes.unwrap_or(0);
        Some(Ok((line, record)))
    }

    /// The first pass has reported them.
    fn warnings(&self) -> Vec<InputWarning> {
        Vec::new()
    }
}
