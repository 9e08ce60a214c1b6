//! Writes each row as a JSON object in which every value shows its column's type.

use std::sync::Arc;

use leat_json::{string, write_string};

use crate::terminal::progress::Progress;

use super::super::{BadInput, SHORT_COPY_BYTES, Source, append_prefix, moment, number};
use super::block::{Block, Kind};
use super::column::{self, Column, Type};
use super::columns_header::ColumnsHeader;
use super::records::Records;
use super::value::Value;
use super::{TableFile, TableOptions, profile};

/// The columns of the files, with their types.
#[derive(Debug)]
pub(crate) struct Schema {
    pub(super) row: Column,
    /// Its key and timestamp are exact paths.
    pub(super) options: TableOptions,
    pub(super) notes: Vec<String>,
    pub(super) value_bytes_max: usize,
}

impl Schema {
    /// The name and the SQL type of each column.
    pub(crate) fn columns(&self) -> impl ExactSizeIterator<Item = (&str, String)> {
        self.row.fields.iter().map(|column| (column.name.as_str(), column.type_name()))
    }

    /// Like [`Schema::columns`], with the types within each type.
    pub(crate) fn whole_types(&self) -> Vec<(String, String)> {
        self.row.fields.iter().map(|column| (column.name.clone(), column.logical_type().to_string())).collect()
    }

    /// Whether a column has durations, at any depth.
    pub(crate) fn has_durations(&self) -> bool {
        self.row.descendants().into_iter().any(|column| column.type_name().starts_with("INTERVAL"))
    }

    /// What is converted, and why a column does not have the type that it seems to have.
    pub(crate) fn notes(&self) -> &[String] {
        &self.notes
    }

    /// An upper bound on the size of a record's value and header.
    pub(crate) fn value_bytes_max(&self) -> usize {
        self.value_bytes_max + ColumnsHeader::new(&self.row, &self.options).bytes_max()
    }

    /// The records of one of the surveyed files.
    pub(crate) fn records(self: Arc<Self>, file: &TableFile, progress: &Progress) -> Result<Box<dyn Source>, BadInput> {
        let rows = file.rows(&self.options, progress)?;
        Ok(Box::new(Records::new(self, rows)))
    }
}

/// Appends values to `json`, and finds the key and the timestamp among them.
pub(super) struct Writer<'a> {
    pub(super) options: &'a TableOptions,
    pub(super) json: Vec<u8>,
    pub(super) key: Option<Vec<u8>>,
    pub(super) timestamp: Option<i64>,
}

/// What is the same for all cells under one name of a block.
pub(super) struct BlockField {
    index: usize,
    /// A comma, the column's key, and [`SHORT_COPY_BYTES`] of padding.
    prefix: Vec<u8>,
    is_named: bool,
}

impl Writer<'_> {
    /// Whether a column is the key or the timestamp.
    fn is_named(&self, column: &Column) -> bool {
        self.options.key.as_ref() == Some(&column.path) || self.options.timestamp.as_ref() == Some(&column.path)
    }

    pub(super) fn block_fields(&self, row: &Column, block: &Block) -> Vec<Option<BlockField>> {
        let field = |index: usize| {
            let column = &row.fields[index];
            let prefix = [&b","[..], &column.json_key[..], &[0; SHORT_COPY_BYTES][..]].concat();
            BlockField { index, prefix, is_named: self.is_named(column) }
        };
        row.find_fields(&block.names).into_iter().map(|index| index.map(field)).collect()
    }

    /// Like [`Writer::write`], for a row of a block.
    pub(super) fn write_block_row(
        &mut self,
        row: &Column,
        fields: &[Option<BlockField>],
        block: &Block,
        index: usize,
    ) -> Option<()> {
        let start = self.json.len();
        for (&cell, field) in block.row(index).iter().zip(fields) {
            if cell.kind == Kind::Absent {
                continue;
            }
            let field = field.as_ref()?;
            append_prefix(&mut self.json, &field.prefix, field.prefix.len() - SHORT_COPY_BYTES);
            let (column, source) = (&row.fields[field.index], &block.text.as_bytes()[cell.range().start..]);
            let text = &block.text[cell.range()];
            if self.copy_scalar(column, cell.kind, text, source).is_none() {
                self.write(column, &block.value(cell))?;
            } else if field.is_named && !column::is_null(&block.value(cell), self.options) {
                self.set_key_and_timestamp(column, text);
            }
        }
        match self.json.get_mut(start) {
            Some(comma) => *comma = b'{',
            None => self.json.push(b'{'),
        }
        self.json.push(b'}');
        Some(())
    }

    /// For a value that was copied.
    fn set_key_and_timestamp(&mut self, column: &Column, text: &str) {
        if self.options.key.as_ref() == Some(&column.path) {
            self.key = Some(text.as_bytes().to_vec());
        }
        if self.options.timestamp.as_ref() == Some(&column.path) && matches!(column.data_type, Type::Timestamp { .. }) {
            self.timestamp = moment::Moment::read_rfc_3339(text).and_then(moment::Moment::millis);
        }
    }

    /// The fast path of [`Writer::write`], for a scalar that needs no conversion and that no option
    /// applies to. For any other value, it writes nothing and returns `None`.
    #[inline]
    fn copy(&mut self, column: &Column, value: &Value<'_>) -> Option<()> {
        let (kind, text) = value.as_scalar().filter(|_| !self.is_named(column))?;
        self.copy_scalar(column, kind, text, text.as_bytes())
    }

    /// `source` starts with `text`.
    #[inline(always)]
    fn copy_scalar(&mut self, column: &Column, kind: Kind, text: &str, source: &[u8]) -> Option<()> {
        let (options, json) = (self.options, &mut self.json);
        if kind == Kind::Null || options.nulls.iter().any(|null| null == text) {
            json.extend(*b"null");
            return Some(());
        }
        match (column.data_type, kind) {
            (Type::Varchar, _) => copy_string(json, text, source),
            (_, Kind::Quoted) if column.declared.is_none() => copy_string(json, text, source),
            (_, Kind::Bare) if column.declared.is_none() => append_prefix(json, source, text.len()),
            (Type::Boolean, Kind::Cell | Kind::Boolean) if matches!(text, "true" | "false") => {
                append_prefix(json, source, text.len());
            }
            (Type::Bigint { .. }, Kind::Cell | Kind::Number)
                if number::json_decimal_scale(text) == Some(0) && text != "-0" =>
            {
                append_prefix(json, source, text.len());
            }
            (Type::Double { decimal: '.' }, Kind::Cell | Kind::Number) => {
                let scale = number::json_decimal_scale(text)?;
                append_prefix(json, source, text.len());
                if scale == 0 {
                    json.extend(*b".0");
                }
            }
            (Type::Date { .. } | Type::Timestamp { .. }, Kind::Cell | Kind::String | Kind::Quoted)
                if options.time_parser.format.is_none() && options.time_parser.zone.is_none() =>
            {
                moment::copy_as_json(text, matches!(column.data_type, Type::Timestamp { .. }), json)?;
            }
            _ => return None,
        }
        Some(())
    }

    /// Writes a value; `None` if it does not fit the column.
    pub(super) fn write(&mut self, column: &Column, value: &Value<'_>) -> Option<()> {
        let cell = value.string_as_cell().filter(|_| matches!(column.data_type, Type::Decimal { .. }));
        let value = cell.as_ref().unwrap_or(value);
        let keeps_type = matches!(value, Value::Typed(_)) && column.declared.is_none();
        let is_marker = !keeps_type && column.data_type != Type::Varchar && profile::is_marker(value);
        if is_marker || column::is_null(value, self.options) {
            self.json.extend_from_slice(b"null");
            return Some(());
        }
        if self.options.key.as_ref() == Some(&column.path) {
            self.key = Some(value.to_text().into_owned().into_bytes());
        }
        match (column.data_type, value) {
            (Type::Varchar, _) => write_string(&value.to_text(), &mut self.json),
            _ if keeps_type => value.write_json(&mut self.json),
            (Type::Double { .. }, Value::Number(name)) if !profile::is_finite(name) => {
                write_string(name, &mut self.json)
            }
            (Type::Boolean, _) => {
                self.json.extend_from_slice(if profile::read_boolean(value)? { b"true" } else { b"false" });
            }
            (Type::Bigint { decimal }, _) => {
                let number = profile::read_number(value, decimal).filter(|number| profile::is_integer(number))?;
                // JSON parsers read -0 as a floating-point number.
                self.json.extend_from_slice(if number == "-0" { b"0" } else { number.as_bytes() });
            }
            (Type::Double { decimal }, _) => {
                let number = profile::read_number(value, decimal)?;
                self.json.extend_from_slice(number.as_bytes());
                self.json.extend_from_slice(if profile::is_integer(&number) { b".0" } else { b"" });
            }
            (Type::Decimal { decimal, digits }, _) => {
                let number = profile::read_number(value, decimal)?;
                self.json.extend_from_slice(digits.fit(&number)?.as_bytes());
            }
            (Type::Time, Value::Clock { text, .. }) => write_string(text, &mut self.json),
            (Type::Interval, Value::Clock { millis, .. }) => self.json.extend_from_slice(millis.to_string().as_bytes()),
            (Type::Date { order } | Type::Timestamp { order }, _) => {
                let (parser, has_time) = (&self.options.time_parser, column.data_type == Type::Timestamp { order });
                let moment = profile::read_moment(value, order, parser, column.declared.is_some())?;
                let moment = moment.in_zone(parser.zone.as_ref().filter(|_| has_time));
                if self.options.timestamp.as_ref() == Some(&column.path) {
                    self.timestamp = moment.record_millis(value.text()?.trim_ascii(), parser);
                }
                self.json.push(b'"');
                moment.write(&mut self.json, has_time);
                self.json.push(b'"');
            }
            (Type::Struct, Value::Object(fields) | Value::Map(fields)) => {
                self.json.push(b'{');
                for (position, (name, value)) in fields.iter().enumerate() {
                    let field = &column.fields[column.field_index(position, name)?];
                    if position > 0 {
                        self.json.push(b',');
                    }
                    self.json.extend_from_slice(&field.json_key);
                    if self.copy(field, value).is_none() {
                        self.write(field, value)?;
                    }
                }
                self.json.push(b'}');
            }
            (Type::Array, Value::Array(elements)) => {
                self.json.push(b'[');
                for (position, value) in elements.iter().enumerate() {
                    self.json.extend((position > 0).then_some(b','));
                    self.write(column.element.as_ref()?, value)?;
                }
                self.json.push(b']');
            }
            (Type::Map, Value::Map(entries)) => {
                self.json.push(b'{');
                for (position, (key, value)) in entries.iter().enumerate() {
                    self.json.extend((position > 0).then_some(b','));
                    write_string(key, &mut self.json);
                    self.json.push(b':');
                    self.write(column.element.as_ref()?, value)?;
                }
                self.json.push(b'}');
            }
            (Type::Struct | Type::Array | Type::Map | Type::FromFile | Type::Time | Type::Interval, _) => return None,
        }
        Some(())
    }
}

/// Like [`write_string`]. `source` starts with `text`.
#[inline(always)]
fn copy_string(json: &mut Vec<u8>, text: &str, source: &[u8]) {
    if !string::starts_with_plain(source, text.len()) {
        return write_string(text, json);
    }
    json.push(b'"');
    append_prefix(json, source, text.len());
    json.push(b'"');
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::input::tests::random_texts;

    #[test]
    fn a_copied_value_is_what_conversion_writes() {
        let parts: [&[&str]; 2] =
            [&["-0", "12", "007", "2024-02-29", "2024-02-29 08:00:00", "NA"], &["", " ", ".250", "e5", "Z", "\""]];
        let (options, order, mut column) = (TableOptions::default(), profile::ORDERS[0], Column::row());
        let numbers = ['.', ','].map(|decimal| [Type::Bigint { decimal }, Type::Double { decimal }]).concat();
        let writer = || Writer { options: &options, json: Vec::new(), key: None, timestamp: None };
        for data_type in numbers.into_iter().chain([Type::Varchar, Type::Date { order }, Type::Timestamp { order }]) {
            column.data_type = data_type;
            for text in random_texts(&parts).take(200) {
                for value in
                    [Value::Cell(&text), Value::Number(text.as_str().into()), Value::String(text.as_str().into())]
                {
                    let (mut fast, mut general) = (writer(), writer());
                    if fast.copy(&column, &value).is_some() {
                        general.write(&column, &value).unwrap();
                    }
                    assert_eq!(fast.json, general.json, "{value:?} as {data_type:?}");
                }
            }
        }
    }
}
