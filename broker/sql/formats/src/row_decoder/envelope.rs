//! Turns the change events of Debezium into the upserts and deletions of a table, for the plans of
//! release 0.3.0. Later plans use [`super::events`].

use leat_plan::{Column, ColumnOrigin, Envelope, Format, Source};
use leat_values::value::{Type, Value};

use crate::debezium::is_placeholder;
use crate::{DecodeError, WarningCounter, WarningKind, Warnings};

/// The fields that follow those of [`Envelope::fields`], as far as a column needs them.
const TIME_FIELD: &str = "ts_ms";
const SOURCE_FIELD: &str = "source";

/// The rows of one change, in the order in which they apply.
#[derive(Debug, Default)]
pub struct Change {
    pub deleted: Option<Vec<Value>>,
    pub added: Option<Vec<Value>>,
}

/// Where a column of a row comes from.
#[derive(Debug)]
enum Origin {
    /// This field of `before` or `after`.
    Row(usize),
    IsDeleted,
    /// This column of the record.
    Record(usize),
    /// This field of the envelope, or a field of it.
    Envelope(usize, Option<usize>),
}

#[derive(Debug)]
pub(super) struct EnvelopeReader {
    envelope: Envelope,
    origins: Vec<Origin>,
    /// The fields of `before` and `after` that are the primary key.
    key: Vec<usize>,
    /// The number of the record's columns that precede the envelope.
    first_field: usize,
    /// For each field of `after`. These plans take a placeholder for the value.
    unavailable: Vec<WarningCounter>,
}

impl EnvelopeReader {
    /// Also returns the source of the records, whose rows [`EnvelopeReader::split`] takes.
    pub(super) fn new(source: &Source, envelope: Envelope, warnings: &Warnings) -> (EnvelopeReader, Source) {
        let (mut row, mut key, mut columns, mut source_fields) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        let has_time = source.columns.iter().any(|it| it.origin == ColumnOrigin::Envelope(TIME_FIELD.to_owned()));
        let mut origins = Vec::new();
        for column in &source.columns {
            origins.push(match &column.origin {
                ColumnOrigin::Key(_) | ColumnOrigin::Value(_) => {
                    key.extend(matches!(column.origin, ColumnOrigin::Key(_)).then_some(row.len()));
                    row.push((column.name.clone(), column.data_type.clone()));
                    Origin::Row(row.len() - 1)
                }
                ColumnOrigin::IsTombstone => Origin::IsDeleted,
                ColumnOrigin::Envelope(path) => match path.split_once('.') {
                    None => Origin::Envelope(3, None),
                    Some((_, name)) => {
                        let field = (name.to_owned(), if name == TIME_FIELD { Type::BigInt } else { Type::String });
                        let index = source_fields.iter().position(|other| *other == field);
                        source_fields.extend(index.is_none().then_some(field));
                        Origin::Envelope(3 + usize::from(has_time), index.or(Some(source_fields.len() - 1)))
                    }
                },
                _ => {
                    columns.push(column.clone());
                    Origin::Record(columns.len() - 1)
                }
            });
        }
        let unavailable = row.iter().map(|(name, _)| warnings.counter(WarningKind::UnavailableValue, name)).collect();
        let mut fields = Envelope::fields(row);
        fields.extend(has_time.then(|| (TIME_FIELD.to_owned(), Type::BigInt)));
        if !source_fields.is_empty() {
            fields.push((SOURCE_FIELD.to_owned(), Type::Struct(source_fields)));
        }
        if envelope.includes_schema {
            fields = vec![("payload".to_owned(), Type::Struct(fields))];
        }
        let first_field = columns.len();
        let column = |(index, (name, data_type))| Column { name, data_type, origin: ColumnOrigin::Value(index) };
        columns.extend(fields.into_iter().enumerate().map(column));
        let records = Source { columns, key_format: Format::None, event_time: None, ..source.clone() };
        (EnvelopeReader { envelope, origins, key, first_field, unavailable }, records)
    }

    pub(super) fn split(&self, record: &[Value]) -> Result<Change, DecodeError> {
        let invalid = |reason: &str| Err(DecodeError::unreadable("value", reason));
        let fields = match &record[self.first_field..] {
            [Value::Struct(payload)] => &payload[..],
            fields => fields,
        };
        let [before, after, Value::String(operation), ..] = fields else {
            let remedy = match self.envelope.includes_schema {
                true => "'debezium-json.schema-include' must be false unless events have a 'payload'",
                false => "if events have a 'payload', set 'debezium-json.schema-include'",
            };
            return invalid(&format!("it has no 'op', so it is no change event of Debezium; {remedy}"));
        };
        let (deleted, added) = match (&**operation, before, after) {
            ("c" | "r", _, Value::Struct(after)) => (None, Some(after)),
            ("u", Value::Struct(before), Value::Struct(after)) => {
                let keeps_key = self.envelope.has_primary_key && self.key.iter().all(|&at| before[at] == after[at]);
                ((!keeps_key).then_some(before), Some(after))
            }
            ("u", _, Value::Struct(after)) if self.envelope.has_primary_key => (None, Some(after)),
            ("d", Value::Struct(before), _) => (Some(before), None),
            ("d", Value::Null, _) if self.envelope.has_primary_key => {
                return invalid("'before' is null, but a deletion needs at least the primary key there");
            }
            ("u" | "d", Value::Null, _) if !self.envelope.has_primary_key => {
                return invalid("'before' is null: declare a PRIMARY KEY, or set REPLICA IDENTITY FULL in PostgreSQL");
            }
            ("c" | "r" | "u", ..) => return invalid("'after' is null"),
            (other, ..) => {
                return invalid(&format!("the operation '{}' is not supported", leat_values::expr::shorten(other)));
            }
        };
        let values = added.into_iter().flat_map(|after| after.iter()).zip(&self.unavailable);
        values.filter(|(value, _)| is_placeholder(value)).for_each(|(_, counter)| counter.raise());
        let row = |image: &[Value], is_deleted: bool| {
            let value = |origin: &Origin| match *origin {
                Origin::Row(index) => image[index].clone(),
                Origin::IsDeleted => Value::Bool(is_deleted),
                Origin::Record(index) => record[index].clone(),
                Origin::Envelope(index, field) => match (&fields[index], field) {
                    (Value::Struct(values), Some(field)) => values[field].clone(),
                    (value, _) => value.clone(),
                },
            };
            self.origins.iter().map(value).collect()
        };
        Ok(Change { deleted: deleted.map(|image| row(image, true)), added: added.map(|image| row(image, false)) })
    }
}
