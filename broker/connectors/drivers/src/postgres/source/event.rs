//! Writes the changes of a table as Debezium's events. A row that cannot be converted is rejected,
//! and leaves the table, so that no earlier version of it remains there.

use leat_connector_api::{Record, SourceOutput, Table};
use leat_json::write_string;

use super::json::Converter;
use super::pgoutput::{Field, Transaction};

/// A larger update of a table without a key becomes two events, each of which fits if its row does.
const UPDATE_BYTES_MAX: usize = 512 << 10;
/// What each table keeps allocated between events.
const BUFFER_BYTES_MAX: usize = 16 << 10;

/// A row as JSON objects.
#[derive(Debug, Default)]
struct Image {
    key: Vec<u8>,
    row: Vec<u8>,
}

#[derive(Debug)]
struct RowEncoder<'a> {
    table: &'a Table,
    /// For each column, its quoted name with a colon.
    prefixes: Vec<Vec<u8>>,
    converters: Vec<Converter>,
    /// For each column, the index of its field in a tuple.
    layout: Vec<usize>,
}

impl RowEncoder<'_> {
    /// The error is the index of a column.
    fn object(
        &self,
        columns: impl Iterator<Item = usize>,
        tuple: &[Field<'_>],
        out: &mut Vec<u8>,
    ) -> Result<(), usize> {
        out.clear();
        for column in columns {
            out.push(if out.is_empty() { b'{' } else { b',' });
            out.extend_from_slice(&self.prefixes[column]);
            match tuple.get(self.layout[column]) {
                Some(Field::Null) => out.extend_from_slice(b"null"),
                Some(Field::Text(text)) => {
                    str::from_utf8(text)
                        .ok()
                        .and_then(|text| self.converters[column].write(text, out))
                        .ok_or(column)?;
                }
                Some(Field::Unchanged) | None => return Err(column),
            }
        }
        out.push(b'}');
        Ok(())
    }

    fn key<'b>(&self, tuple: &[Field<'_>], out: &'b mut Vec<u8>) -> Option<&'b [u8]> {
        let columns = &self.table.primary_key;
        (!columns.is_empty() && self.object(columns.iter().copied(), tuple, out).is_ok()).then_some(out.as_slice())
    }

    fn row<'b>(&self, tuple: &[Field<'_>], out: &'b mut Vec<u8>) -> Result<&'b [u8], usize> {
        self.object(0..self.converters.len(), tuple, out)?;
        Ok(out)
    }

    /// The row with strings for values, and why `column` was not converted.
    fn rejection(&self, tuple: &[Field<'_>], column: usize) -> (String, String) {
        let text = |field: usize| match tuple.get(field) {
            Some(Field::Text(text)) => Some(String::from_utf8_lossy(text)),
            _ => None,
        };
        let members = self.table.columns.iter().zip(&self.layout).map(|(it, field)| (it.name.as_str(), text(*field)));
        let value: String = text(self.layout[column]).unwrap_or_default().chars().take(64).collect();
        let column = &self.table.columns[column];
        let reason = format!(
            "the value '{value}' of the column {} does not fit {}; declare the column with a wider type, or as STRING",
            column.name, column.data_type
        );
        (members.collect::<serde_json::Value>().to_string(), reason)
    }
}

#[derive(Debug)]
struct Envelope {
    /// The index of the table in the output.
    table: usize,
    /// The member `source`, without its end.
    source: String,
    /// What follows `op` in the events of `transaction`.
    suffix: String,
    transaction: Option<Transaction>,
    is_snapshot: bool,
    buffer: Vec<u8>,
}

impl Envelope {
    fn record<'a>(&self, key: Option<&'a [u8]>, value: Option<&'a [u8]>) -> Record<'a> {
        // The time of a snapshot is that of this machine's clock, which the broker may know to be wrong.
        let timestamp_ms = self.transaction.filter(|_| !self.is_snapshot).map(|it| it.timestamp_ms);
        Record { key, value, headers: &[], timestamp_ms }
    }

    fn write(&mut self, op: u8, key: Option<&[u8]>, rows: [Option<&[u8]>; 2], output: &mut dyn SourceOutput) {
        let [before, after] = rows.map(|row| row.unwrap_or(b"null"));
        self.buffer.clear();
        for part in [&b"{\"before\":"[..], before, b",\"after\":", after, b",\"op\":\"", &[op], self.suffix.as_bytes()]
        {
            self.buffer.extend_from_slice(part);
        }
        output.write(self.table, self.record(key, Some(&self.buffer)));
        if self.buffer.len() > BUFFER_BYTES_MAX {
            self.buffer = Vec::new();
        }
    }
}

#[derive(Debug)]
pub(super) struct EventWriter<'a> {
    encoder: RowEncoder<'a>,
    envelope: Envelope,
}

/// Buffers that all tables share.
#[derive(Debug, Default)]
pub(super) struct Buffers {
    old: Image,
    new: Image,
}

impl<'a> EventWriter<'a> {
    /// `names` are those of the database, the schema and the table.
    pub(super) fn new(index: usize, table: &'a Table, converters: Vec<Converter>, names: [&str; 3]) -> Self {
        let prefix = |name: &str| {
            let mut prefix = Vec::new();
            write_string(name, &mut prefix);
            prefix.push(b':');
            prefix
        };
        let prefixes = table.columns.iter().map(|column| prefix(&column.name)).collect();
        let [db, schema, name] = names.map(serde_json::Value::from);
        let source = format!(r#""source":{{"connector":"postgresql","db":{db},"schema":{schema},"table":{name}"#);
        EventWriter {
            encoder: RowEncoder { table, prefixes, converters, layout: (0..table.columns.len()).collect() },
            envelope: Envelope {
                table: index,
                source,
                suffix: String::new(),
                transaction: None,
                is_snapshot: false,
                buffer: Vec::new(),
            },
        }
    }

    /// Sets, for each column, the index of its field in a tuple.
    pub(super) fn set_layout(&mut self, layout: Vec<usize>) {
        self.encoder.layout = layout;
    }

    /// Whether `tuple` has a value for each column.
    pub(super) fn is_whole(&self, tuple: &[Field<'_>]) -> bool {
        self.encoder.layout.iter().all(|field| matches!(tuple.get(*field), Some(Field::Null | Field::Text(_))))
    }

    /// Sets the origin of the next events.
    pub(super) fn begin(&mut self, transaction: Transaction, is_snapshot: bool) {
        let envelope = &mut self.envelope;
        if (envelope.transaction, envelope.is_snapshot) != (Some(transaction), is_snapshot) {
            (envelope.transaction, envelope.is_snapshot) = (Some(transaction), is_snapshot);
            let Transaction { commit_lsn: lsn, timestamp_ms: ms } = transaction;
            envelope.suffix = format!(r#"",{},"lsn":{lsn},"ts_ms":{ms}}},"ts_ms":{ms}}}"#, envelope.source);
        }
    }

    /// Replaces the row `old` by `new`.
    pub(super) fn write(
        &mut self,
        old: Option<&[Field<'_>]>,
        new: Option<&[Field<'_>]>,
        buffers: &mut Buffers,
        output: &mut dyn SourceOutput,
    ) {
        let (encoder, envelope) = (&self.encoder, &mut self.envelope);
        let old_key = old.and_then(|old| encoder.key(old, &mut buffers.old.key));
        let new_key = new.and_then(|new| encoder.key(new, &mut buffers.new.key));
        let after = new.and_then(|new| {
            let reject = |column| {
                let (row, reason) = encoder.rejection(new, column);
                output.reject(envelope.table, envelope.record(new_key, Some(row.as_bytes())), &reason);
            };
            encoder.row(new, &mut buffers.new.row).map_err(reject).ok()
        });
        if after.is_some() && old_key.is_some() && old_key == new_key {
            return envelope.write(b'u', new_key, [None, after], output);
        }
        let before = old.and_then(|old| encoder.row(old, &mut buffers.old.row).ok());
        if new_key.is_none() && before.zip(after).is_some_and(|(old, new)| old.len() + new.len() <= UPDATE_BYTES_MAX) {
            return envelope.write(b'u', None, [before, after], output);
        }
        if before.is_some() {
            envelope.write(b'd', old_key, [before, None], output);
        }
        if old_key.is_some() {
            output.write(envelope.table, envelope.record(old_key, None));
        }
        if after.is_some() {
            envelope.write(if envelope.is_snapshot { b'r' } else { b'c' }, new_key, [None, after], output);
        }
    }

    /// Empties a table without a key.
    pub(super) fn write_truncation(&mut self, output: &mut dyn SourceOutput) {
        self.envelope.write(b't', None, [None, None], output);
    }
}
