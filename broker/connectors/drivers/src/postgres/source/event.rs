//! Writes the changes of a table as Debezium's events. A row that cannot be converted is rejected, but
//! never deleted for that: its key keeps the previous row, and a row without a key has null for the value.

use std::cell::Cell;

use leat_connector_api::{Record, Reporter, SourceOutput, Table};
use leat_json::write_string;

use super::json::Converter;
use super::pgoutput::{Field, Transaction};

/// A larger update lacks its old row, or becomes two events if the table has no key. Each then fits if its row does.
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
    reporter: &'a dyn Reporter,
    columns: Vec<ColumnEncoder>,
}

#[derive(Debug)]
struct ColumnEncoder {
    /// The quoted name with a colon.
    prefix: Vec<u8>,
    key_converter: Converter,
    converter: Converter,
    /// The index of its field in a tuple; `None` if it is always null.
    field: Option<usize>,
    has_warned: Cell<bool>,
}

impl ColumnEncoder {
    /// Appends the member up to its value, unless that is null. Returns the value's text.
    fn start<'t>(&self, tuple: &'t [Field<'_>], out: &mut Vec<u8>) -> Option<Option<&'t str>> {
        out.push(if out.is_empty() { b'{' } else { b',' });
        out.extend_from_slice(&self.prefix);
        match self.field.map_or(Some(&Field::Null), |field| tuple.get(field))? {
            Field::Null => out.extend_from_slice(b"null"),
            Field::Text(text) => return str::from_utf8(text).ok().map(Some),
            Field::Unchanged => return None,
        }
        Some(None)
    }
}

impl RowEncoder<'_> {
    fn key<'b>(&self, tuple: &[Field<'_>], out: &'b mut Vec<u8>) -> Option<&'b [u8]> {
        out.clear();
        for column in self.table.primary_key.iter().map(|index| &self.columns[*index]) {
            column.start(tuple, out)?.map_or(Some(()), |text| column.key_converter.write(text, out))?;
        }
        out.push(b'}');
        (!self.table.primary_key.is_empty()).then_some(out.as_slice())
    }

    /// Also returns the first column whose value does not fit. Then there is no row if the table has a key.
    fn row<'b>(&self, tuple: &[Field<'_>], out: &'b mut Vec<u8>) -> (Option<&'b [u8]>, Option<usize>) {
        out.clear();
        let mut unfit = None;
        for (index, column) in self.columns.iter().enumerate() {
            let start = out.len() + 1 + column.prefix.len();
            let text = column.start(tuple, out);
            if text.and_then(|text| text.map_or(Some(()), |text| self.value(index, text, out))).is_none() {
                unfit = unfit.or(Some(index));
                out.truncate(start);
                out.extend_from_slice(b"null");
            }
        }
        out.push(b'}');
        ((unfit.is_none() || self.table.primary_key.is_empty()).then_some(out.as_slice()), unfit)
    }

    fn value(&self, index: usize, text: &str, out: &mut Vec<u8>) -> Option<()> {
        let (column, start) = (&self.columns[index], out.len());
        if column.converter.write(text, out).is_some() {
            return Some(());
        }
        if self.table.primary_key.contains(&index) {
            return None;
        }
        out.truncate(start);
        column.converter.write_nearest(text, out)?;
        if !column.has_warned.replace(true) {
            let column = &self.table.columns[index];
            let message = format!(
                "values of the column {} are rounded or clamped to {}; as STRING it would keep them",
                column.name, column.data_type
            );
            self.reporter.warn(self.table.id, &message);
        }
        Some(())
    }

    /// The row with strings for values, and why `column` was not converted.
    fn rejection(&self, tuple: &[Field<'_>], column: usize) -> (String, String) {
        let text = |column: &ColumnEncoder| match tuple.get(column.field?) {
            Some(Field::Text(text)) => Some(String::from_utf8_lossy(text)),
            _ => None,
        };
        let members = self.table.columns.iter().zip(&self.columns).map(|(it, column)| (it.name.as_str(), text(column)));
        let value: String = text(&self.columns[column]).unwrap_or_default().chars().take(64).collect();
        let column = &self.table.columns[column];
        let reason = format!(
            "the value '{value}' of the column {} does not fit {}; give the column a wider type with CREATE OR REPLACE \
             TABLE {}",
            column.name, column.data_type, self.table.name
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
    /// `columns` has the converter of each, and the index of its field in a tuple. `names` are those of the database,
    /// the schema and the table.
    pub(super) fn new(
        reporter: &'a dyn Reporter,
        (index, table): (usize, &'a Table),
        columns: impl Iterator<Item = (Converter, Option<usize>)>,
        names: [&str; 3],
    ) -> Self {
        let columns = table.columns.iter().zip(columns).map(|(column, (key_converter, field))| {
            let mut prefix = Vec::new();
            write_string(&column.name, &mut prefix);
            prefix.push(b':');
            let converter = key_converter.with_zone(&column.data_type);
            ColumnEncoder { prefix, key_converter, converter, field, has_warned: Cell::new(false) }
        });
        let [db, schema, name] = names.map(serde_json::Value::from);
        let source = format!(r#""source":{{"connector":"postgresql","db":{db},"schema":{schema},"table":{name}"#);
        EventWriter {
            encoder: RowEncoder { table, reporter, columns: columns.collect() },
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

    /// Whether `tuple` has a value for each column.
    pub(super) fn is_whole(&self, tuple: &[Field<'_>]) -> bool {
        let mut fields = self.encoder.columns.iter().filter_map(|column| column.field);
        fields.all(|field| matches!(tuple.get(field), Some(Field::Null | Field::Text(_))))
    }

    /// The key of a row of which only the first fields are known.
    pub(super) fn key<'b>(&self, tuple: &[Field<'_>], buffers: &'b mut Buffers) -> Option<&'b [u8]> {
        self.encoder.key(tuple, &mut buffers.new.key)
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

    /// Replaces the row `old` by `new`. They are the same slice if only the key of the old row is known.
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
            let (row, unfit) = encoder.row(new, &mut buffers.new.row);
            if let Some((row, reason)) = unfit.map(|column| encoder.rejection(new, column)) {
                output.reject(envelope.table, envelope.record(new_key, Some(row.as_bytes())), &reason);
            }
            row
        });
        let before = old.and_then(|old| encoder.row(old, &mut buffers.old.row).0);
        let has_room = before.zip(after).is_some_and(|(old, new)| old.len() + new.len() <= UPDATE_BYTES_MAX);
        if old_key.is_some() && old_key == new_key {
            if after.is_some() {
                let is_known = old.zip(new).is_some_and(|(old, new)| !std::ptr::eq(old, new));
                envelope.write(b'u', new_key, [before.filter(|_| has_room && is_known), after], output);
            }
            return;
        }
        if new_key.is_none() && has_room {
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
