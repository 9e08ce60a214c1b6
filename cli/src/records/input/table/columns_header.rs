//! The record header `leat.columns`, which shows the type of every column. The broker infers types
//! from a sample, in which a sparse column may have no value.

use leat_values::logical::LogicalType;
use leat_values::value::Type as SqlType;
use serde_json::{Map, Value as Json};

use super::TableOptions;
use super::column::{Column, Type};
use crate::records::record::InputRecord;

const NAME: &str = "leat.columns";

/// The broker ignores a larger header.
const BYTES_MAX: usize = 64 << 10;

/// What a header takes in addition to its example, rounded up.
const OVERHEAD_BYTES: usize = 64;

/// The least size of the values between two headers. Each run of a sample is larger.
const INTERVAL_BYTES_MIN: usize = 16 << 10;

/// The values between two headers are at least this many times as large as one of them.
const INTERVAL_FACTOR: usize = 32;

/// Adds the header to the first and the last record of a file, and at intervals between them.
pub(super) struct ColumnsHeader {
    /// A JSON object in which each column has a value of its type, followed by the members `types`
    /// and `columns` if they say more; `None` if that is too large.
    example: Option<Vec<u8>>,
    /// The declared types are too large for the header.
    pub(super) lacks_types: bool,
    bytes_until_next: usize,
}

impl ColumnsHeader {
    pub(super) fn new(row: &Column, options: &TableOptions) -> Self {
        let mut example = Vec::new();
        write_example(row, false, &mut example);
        if row.logical_type().contains(&|it: &LogicalType| matches!(it, LogicalType::Decimal(..))) {
            example.extend_from_slice(br#","types":"#);
            write_example(row, true, &mut example);
        }
        // A later load reads from the header which forms the topic has.
        let forms = if options.keeps_released_forms { r#","untyped":true"# } else { "" };
        let fits = |members: &Vec<u8>| members.len() + forms.len() + OVERHEAD_BYTES <= BYTES_MAX;
        let mut declaration = None;
        if row.needs_declaration() {
            // The example is for brokers up to 0.3.0, and is the first to go.
            let complete = [&example[..], columns_member(row, Column::needs_declaration).as_bytes()].concat();
            let short = format!("{{}}{}", columns_member(row, |_| true)).into_bytes();
            declaration = [complete, short].into_iter().find(fits);
        }
        let lacks_types = row.needs_declaration() && declaration.is_none();
        if lacks_types {
            let without_types = [&example[..], &b"{}"[..]].map(|it| [it, &br#","columns":{}"#[..]].concat());
            declaration = without_types.into_iter().find(fits);
        }
        let example = declaration.or(Some(example).filter(fits)).map(|it| [&it[..], forms.as_bytes()].concat());
        ColumnsHeader { example, lacks_types, bytes_until_next: 0 }
    }

    /// An upper bound on what the header adds to a record.
    pub(super) fn bytes_max(&self) -> usize {
        self.example.as_ref().map_or(0, |example| example.len() + OVERHEAD_BYTES)
    }

    #[inline]
    pub(super) fn add_if_due(&mut self, record: &mut InputRecord, value_bytes: usize, is_last: bool) {
        self.bytes_until_next = self.bytes_until_next.saturating_sub(value_bytes);
        let Some(example) = self.example.as_deref().filter(|_| is_last || self.bytes_until_next == 0) else { return };
        let mut header = format!(r#"{{"value_bytes":{value_bytes},"example":"#).into_bytes();
        header.extend_from_slice(example);
        header.push(b'}');
        self.bytes_until_next = (header.len() * INTERVAL_FACTOR).max(INTERVAL_BYTES_MIN);
        record.headers.push((NAME.to_owned(), Some(header)));
    }
}

fn columns_member(row: &Column, is_listed: fn(&Column) -> bool) -> String {
    let listed = row.fields.iter().filter(|column| is_listed(column));
    let types: Map<String, Json> =
        listed.map(|it| (it.name.clone(), Json::from(it.logical_type().to_string()))).collect();
    format!(r#","columns":{}"#, Json::Object(types))
}

/// With `names_types`, a decimal is the name of its type, and other scalars are null.
fn write_example(column: &Column, names_types: bool, json: &mut Vec<u8>) {
    let last_token: &str = match column.data_type {
        // A file that is appended later can still give the column any type.
        Type::Varchar if column.profile.values == 0 && column.declared.is_none() && column.file_type.is_none() => {
            "null"
        }
        Type::Struct => {
            json.push(b'{');
            for (position, field) in column.fields.iter().enumerate() {
                json.extend((position > 0).then_some(b','));
                json.extend_from_slice(&field.json_key);
                write_example(field, names_types, json);
            }
            "}"
        }
        Type::Array => {
            json.push(b'[');
            if let Some(element) = &column.element {
                write_example(element, names_types, json);
            }
            "]"
        }
        _ => match column.logical_type().data_type() {
            decimal @ SqlType::Decimal(..) if names_types => &format!("\"{decimal}\""),
            _ if names_types => "null",
            SqlType::Boolean => "true",
            SqlType::Integer | SqlType::BigInt | SqlType::Interval | SqlType::Decimal(_, 0) => "0",
            SqlType::Double | SqlType::IntervalMicros | SqlType::Decimal(..) => "0.5",
            SqlType::Date => r#""1970-01-01""#,
            SqlType::Timestamp | SqlType::TimestampMicros => r#""1970-01-01T00:00:00Z""#,
            SqlType::Map(..) => "{}",
            _ => r#""""#,
        },
    };
    json.extend_from_slice(last_token.as_bytes());
}
