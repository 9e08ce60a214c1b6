//! Decodes the records of a sink's topic.

use leat_connector_api::{Change, Table};
use leat_formats::ObjectReader;
use leat_plan::TimestampFormat;
use leat_values::value::Value;

pub(super) struct RowDecoder<'a> {
    table: &'a Table,
    reader: ObjectReader,
}

impl<'a> RowDecoder<'a> {
    pub(super) fn new(table: &'a Table, timestamps: TimestampFormat) -> RowDecoder<'a> {
        let columns = table.columns.iter().map(|column| (column.name.as_str(), column.data_type.data_type()));
        RowDecoder { table, reader: ObjectReader::new(columns, timestamps) }
    }

    /// Returns the row, or why the record is rejected.
    pub(super) fn decode(&self, change: &Change) -> Result<Vec<Value>, String> {
        let Table { columns, primary_key, .. } = self.table;
        let mut row = vec![Value::Null; columns.len()];
        match &change.value {
            Some(value) => self.reader.read(value, &mut row).map_err(|error| format!("the value: {error}"))?,
            None if primary_key.is_empty() => return Err("the value is null, and the table has no primary key".into()),
            None if change.key.is_none() => return Err("both the key and the value are null".into()),
            None => {}
        }
        // In a deletion, and in records of some Kafka clients, only the key has these columns.
        if let Some(key) = &change.key
            && primary_key.iter().any(|index| matches!(row[*index], Value::Null))
        {
            self.reader.read(key, &mut row).map_err(|error| format!("the key: {error}"))?;
        }
        Ok(row)
    }
}
