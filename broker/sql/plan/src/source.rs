//! A topic as a plan reads it: its columns, their formats, and its event time.

use leat_values::expr::{CastRules, Expr};
use leat_values::value::Type;
use serde::{Deserialize, Serialize};

use crate::{KeyWindow, RecordSchemas, SchemaFormat};

/// A topic, read as rows.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Source {
    /// The stream's or table's name, as written.
    pub name: String,
    /// The topic.
    pub topic: String,
    /// How keys are read.
    pub key_format: Format,
    /// The window at the end of each key, if any.
    pub key_window: Option<KeyWindow>,
    /// How values are read.
    pub value_format: Format,
    /// Whether the single column of the key or value is unwrapped.
    pub unwrapped: Unwrapped,
    /// The schemas of its formats.
    #[serde(default, skip_serializing_if = "RecordSchemas::is_empty")]
    pub schemas: RecordSchemas,
    /// Only the columns that the plan uses.
    pub columns: Vec<Column>,
    /// The event time, a TIMESTAMP or BIGINT expression over the row; `None` for the record's
    /// timestamp.
    pub event_time: Option<Expr>,
    /// Allowed out-of-orderness in milliseconds: how far the watermark lags the largest event time.
    pub out_of_orderness_ms: i64,
    /// A partition is idle after this many milliseconds without data; `None` disables the timeout.
    pub idle_timeout_ms: Option<i64>,
    /// A row more than this many milliseconds ahead of the wall clock is rejected; `None` disables
    /// the check.
    pub max_future_ms: Option<i64>,
    /// Rows do not advance the watermark. The upstream pipeline that writes the topic reports it,
    /// and ticks advance it if that pipeline goes idle.
    pub upstream_watermark: bool,
    /// Like `upstream_watermark`, for an ordinary topic that a pipeline of rules version 3 writes.
    pub watermark_from_writer: bool,
    /// The number of that pipeline, if it was the only one when the reader was created. A graph also
    /// takes the watermarks that it has recorded in the topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writer: Option<u64>,
    /// A graph has no watermark until it has read the records that existed at its start.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unordered_history: bool,
    /// An idle timeout closes only non-empty windows, and is extended by the delay of the rows that
    /// followed the previous idle period (see `leat_operators::time`).
    pub idle_keeps_empty_windows: bool,
    /// The source is a windowed table, and only the final result of each window is read. Earlier
    /// results for the window are skipped.
    pub final_results_only: bool,
    /// Which dialect's rules convert input to the column types.
    pub casts: CastRules,
    /// Field names match case-insensitively if there is no exact match (ksqlDB).
    pub case_insensitive_fields: bool,
    /// From rules version 3: a JSON number keeps its text in a STRING and its digits in an integer,
    /// a name that differs in case never overwrites the exact one, at any depth, and dates and times
    /// are accepted in ISO 8601, whatever [`Source::timestamps`] is.
    pub lossless_json: bool,
    /// A number that its column cannot hold exactly is an error, instead of being truncated or
    /// rounded (the standard dialect).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub exact_numbers: bool,
    /// Dates and timestamps may have a year with a sign or over four digits, as sinks write them.
    /// Likewise, a number of milliseconds may have a fraction.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub expanded_years: bool,
    /// A null group key filters the row out (ksqlDB); otherwise null forms its own group (Flink).
    pub drops_null_keys: bool,
    /// How a record without a value is handled.
    pub tombstones: TombstonePolicy,
    /// A row with an earlier event time is rejected; `None` disables the check.
    pub min_event_time_ms: Option<i64>,
    /// A field of the value that cannot be parsed becomes null instead of rejecting the record.
    pub null_on_error: bool,
    /// The same for only these columns of a JSON value, with a warning. From feature level 6.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lenient_columns: Vec<String>,
    /// Where reading starts.
    pub start: StartPosition,
    /// How timestamps are represented in JSON and DELIMITED.
    pub timestamps: TimestampFormat,
    /// Reading stops at the log end offset that the partition had when the pipeline started
    /// (`'scan.bounded.mode'='latest-offset'`).
    pub bounded: bool,
    /// A record's time is its log append time, so it is never older than earlier records of its
    /// partition (`PROCTIME()`).
    pub uses_log_append_time: bool,
}

/// How a record without a value is handled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum TombstonePolicy {
    /// The record is rejected.
    #[default]
    Reject,
    /// The record is not a row, but a query that neither filters nor groups forwards it as a
    /// tombstone (ksqlDB streams).
    Forward,
    /// The record deletes the row of its key. The result is a table too: a row that the filter
    /// drops is deleted there.
    Delete,
}

/// How a timestamp is written in JSON and DELIMITED.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum TimestampFormat {
    /// Milliseconds since 1970 as a number; dates are days (ksqlDB).
    #[default]
    Number,
    /// `yyyy-MM-dd HH:mm:ss[.SSS]`, read as UTC (Flink).
    Sql,
    /// `yyyy-MM-ddTHH:mm:ss[.SSS]`, a `Z` or an offset allowed.
    Iso,
}

/// Where a pipeline starts in its source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StartPosition {
    /// At the earliest record.
    Earliest,
    /// At the end: only records from now on.
    Latest,
    /// At the first record with this timestamp, in milliseconds, or a later one.
    Timestamp(i64),
    /// At an offset per partition. Partitions that are not listed start at the earliest record.
    Offsets(Vec<(i32, i64)>),
    /// At the committed offset of a consumer group; at the first record if it has none.
    Group(String),
    /// At a savepoint, with the state it holds.
    Savepoint(String),
}

/// Whether the single column of a key or value is an unwrapped JSON value (`"a"`), as in ksqlDB,
/// rather than a field of an object (`{"id":"a"}`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Unwrapped {
    /// The key is unwrapped.
    pub key: bool,
    /// The value is unwrapped (`wrap_single_value=false`).
    pub value: bool,
}

/// How a key or a value is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Format {
    /// JSON: an object, unless it is [`Unwrapped`].
    Json,
    /// Text with a separator.
    Delimited {
        /// The column separator.
        separator: char,
        /// Quoting follows ksqlDB.
        ksql_quoting: bool,
    },
    /// Kafka's own serializers: one primitive.
    Kafka,
    /// Nothing is read.
    None,
    /// Avro, Protobuf, or JSON with a JSON Schema.
    Schema(SchemaFormat),
}

impl Format {
    /// The format, if it has a schema.
    #[inline]
    pub fn schema_format(self) -> Option<SchemaFormat> {
        if let Format::Schema(format) = self { Some(format) } else { None }
    }

    /// Whether each record names its schema in the registry.
    #[inline]
    pub fn is_framed(self) -> bool {
        self.schema_format().is_some_and(|format| format.is_framed)
    }

    /// The same format with ksqlDB's quoting, or with that of Leat's first release and the Flink
    /// dialect.
    pub fn with_quoting(self, ksql_quoting: bool) -> Format {
        match self {
            Format::Delimited { separator, .. } => Format::Delimited { separator, ksql_quoting },
            other => other,
        }
    }
}

/// A column of a source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Column {
    /// The column's name, as written.
    pub name: String,
    /// The column's type.
    pub data_type: Type,
    /// The part of the record that the column comes from.
    pub origin: ColumnOrigin,
}

/// The part of a record that a column comes from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ColumnOrigin {
    /// A field of the value, with its index among the value's columns for formats without names.
    Value(usize),
    /// A field of the key, with its index among the key's columns.
    Key(usize),
    /// The value of the last header with this name.
    Header(String),
    /// All headers, as an array of structs of a name and bytes.
    Headers,
    /// The record's timestamp.
    RowTime,
    /// The record's partition.
    RowPartition,
    /// The record's offset.
    RowOffset,
    /// The record's key, as BYTES.
    RawKey,
    /// The record's value, as BYTES.
    RawValue,
    /// Whether the record has no value. In a graph, a tombstone that the source does not reject is
    /// a row only if the scan has this column; its value columns are null.
    IsTombstone,
    /// A field of the value's [`Envelope`](crate::Envelope), such as `ts_ms` or `source.table`.
    Envelope(String),
    /// The full name of the type that the value's schema id stands for.
    RowType,
    /// A field of the key or the value that another column may read too, with another type. From
    /// feature level 6.
    Encoded(Box<ColumnOrigin>),
}
