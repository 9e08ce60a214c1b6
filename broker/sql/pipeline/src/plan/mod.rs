//! Plans: what the stages execute for a statement. A plan is compiled from the statement's text and
//! never stored.
//!
//! ```text
//!   record -> [source: columns that are used] -> row -> filter -> { project                              } -> output
//!                                                               { group keys, window, aggregates -> group row -> having, project }
//! ```
//! A *row* holds the source's columns in the order of [`Source::columns`]; a *group row* holds the
//! group keys, then the window's start and end (both null without a window), then the result of
//! each aggregate.

mod call;
mod names;
mod physical;
mod schema;
mod window;

pub use self::call::{AggregateCall, Function, Percentile, Statistic};
pub use self::names::StoredNames;
pub use self::physical::PhysicalPlan;
pub use self::schema::{Encoding, Envelope, PayloadSchema, ReaderSchema, RecordSchemas, SchemaFormat};
pub use self::window::{CivilUnit, KeyWindow, KeyWindowKind, Window};
use crate::time::MIN_TIMESTAMP;
use leat_values::expr::{CastRules, Expr};
use leat_values::value::{Type, Value};
use serde::{Deserialize, Serialize};

/// A statement that both joins and groups runs as two pipelines: the join, then the aggregation.
/// The join's name is that of the aggregation with this suffix, and its savepoints are named
/// likewise.
pub const JOINED_SUFFIX: &str = "$joined";

/// A pipeline's plan.
#[derive(Debug, Clone, PartialEq)]
pub struct Plan {
    /// Where rows come from.
    pub source: Source,
    /// The `WHERE` condition. Rows for which it is not true are filtered out.
    pub filter: Option<Expr>,
    /// Arrays to expand (`EXPLODE`, `UNNEST`). They are zipped: a row becomes one row per element
    /// index, with one extra column per array. Shorter arrays are padded with nulls.
    pub explode: Vec<Expr>,
    /// The operation on the remaining rows.
    pub body: Body,
    /// Where results go.
    pub output: Output,
}

impl Plan {
    /// The sources that the plan reads.
    pub fn sources(&self) -> impl Iterator<Item = &Source> {
        let table = match &self.body {
            Body::Join(join) => Some(&join.table),
            _ => None,
        };
        std::iter::once(&self.source).chain(table)
    }
}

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
    /// followed the previous idle period (see [time](crate::time)).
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
    pub fn schema_format(self) -> Option<SchemaFormat> {
        if let Format::Schema(format) = self { Some(format) } else { None }
    }

    /// Whether each record names its schema in the registry.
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
    /// A field of the value's [`Envelope`], such as `ts_ms` or `source.table`.
    Envelope(String),
    /// The full name of the type that the value's schema id stands for.
    RowType,
}

/// The operation that a plan applies to rows.
#[derive(Debug, Clone, PartialEq)]
pub enum Body {
    /// Each row becomes a record.
    Project {
        /// The output key, evaluated over the row. If empty, the record's key is kept.
        key: Vec<Field>,
        /// The output's value, over the row.
        value: Vec<Field>,
    },
    /// Rows are grouped and aggregated.
    Aggregate(Box<Aggregate>),
    /// Each row becomes a record, with aggregates over the preceding rows.
    Over(Box<Over>),
    /// Each row becomes a record, joined with the table row that has its key.
    Join(Box<Join>),
}

impl Body {
    /// The fields of the result's key and of its value.
    pub fn fields(&self) -> (&[Field], &[Field]) {
        match self {
            Body::Project { key, value } => (key, value),
            Body::Aggregate(aggregate) => (&aggregate.key, &aggregate.value),
            Body::Over(over) => (&over.key, &over.value),
            Body::Join(join) => (&join.key, &join.value),
        }
    }

    /// The aggregate function calls, if the plan groups rows.
    pub fn calls(&self) -> &[AggregateCall] {
        if let Body::Aggregate(aggregate) = self { &aggregate.calls } else { &[] }
    }

    /// Whether rows are repartitioned through an internal topic to a merge stage.
    pub fn is_shuffled(&self) -> bool {
        !matches!(self, Body::Project { .. })
    }

    /// The watermark of the output: the time before which no more results are emitted once the
    /// lowest input watermark has reached `watermark`. `None` if results never become final.
    pub fn output_watermark(&self, watermark: i64) -> Option<i64> {
        let delay_ms = match self {
            Body::Aggregate(aggregate) if aggregate.window != Window::None => aggregate.grace_ms,
            Body::Over(over) => over.grace_ms,
            Body::Join(join) => join.watermark_delay_ms().unwrap_or(0),
            Body::Aggregate(_) | Body::Project { .. } => return None,
        };
        match watermark {
            MIN_TIMESTAMP => None,
            // The input has ended.
            i64::MAX => Some(i64::MAX),
            _ => Some(watermark.saturating_sub(delay_ms)),
        }
    }
}

/// A field of a result.
#[derive(Debug, Clone, PartialEq)]
pub struct Field {
    /// The field's name, as written.
    pub name: String,
    /// The field's type.
    pub data_type: Type,
    /// The expression that computes the field.
    pub expr: Expr,
}

/// A `GROUP BY` aggregation: its keys, window and aggregate functions.
#[derive(Debug, Clone, PartialEq)]
pub struct Aggregate {
    /// The `GROUP BY` keys, evaluated over the row.
    pub keys: Vec<Field>,
    /// How rows are assigned to windows.
    pub window: Window,
    /// How long a window stays open after its end, in milliseconds of event time.
    pub grace_ms: i64,
    /// Whether the statement or the source specifies the grace period, as the Flink dialect always
    /// does.
    pub is_grace_explicit: bool,
    /// The aggregate function calls, evaluated over the row.
    pub calls: Vec<AggregateCall>,
    /// `HAVING`, over the group row.
    pub having: Option<Expr>,
    /// The output's key, over the group row: the group keys, and the window if there is one.
    pub key: Vec<Field>,
    /// The output's value, over the group row.
    pub value: Vec<Field>,
    /// When results are emitted.
    pub emit: Emit,
    /// How long after its start a window's results are deleted, in milliseconds of event time;
    /// `None` retains them forever.
    pub retention_ms: Option<i64>,
    /// The input is a table: each row replaces or deletes the row of its key.
    pub is_over_table: bool,
    /// Windows follow Kafka Streams: overlapping windows do not start before 1970 unless their rows
    /// do, and a session accepts a row that arrives exactly gap plus grace later.
    pub kafka_streams_windows: bool,
}

/// `OVER`: emits each row of a key in event-time order, with aggregates over the preceding rows. An
/// *`OVER` row* holds the keys, then the values of `projection`, then the results of each frame's
/// calls, then the results of the `LAG` calls.
#[derive(Debug, Clone, PartialEq)]
pub struct Over {
    /// `PARTITION BY`, over the row.
    pub keys: Vec<Field>,
    /// How long a row waits beyond the watermark for older ones, in milliseconds of event time.
    pub grace_ms: i64,
    /// The values of a row that are sent to the merge stage, evaluated over the row.
    pub projection: Vec<Expr>,
    /// Frames of rows, with their aggregates.
    pub frames: Vec<Frame>,
    /// The `LAG` calls.
    pub lags: Vec<Lag>,
    /// `QUALIFY`, evaluated over the `OVER` row.
    pub qualify: Option<Expr>,
    /// The output's key, evaluated over the `OVER` row: the keys.
    pub key: Vec<Field>,
    /// The output's value, evaluated over the `OVER` row.
    pub value: Vec<Field>,
}

/// A stream joined with a table. A *joined row* holds the keys, then the values of
/// `stream_projection`, then those of `table_projection` (nulls if there is no match).
#[derive(Debug, Clone, PartialEq)]
pub struct Join {
    /// The table: the latest row of each key.
    pub table: Source,
    /// The table's key, evaluated over the table row.
    pub table_keys: Vec<Expr>,
    /// The values of a table row that the join needs, evaluated over that row.
    pub table_projection: Vec<Expr>,
    /// The stream's join keys, over the row: one for each of the table's keys.
    pub stream_keys: Vec<Field>,
    /// The values of a stream row that the join needs, evaluated over that row.
    pub stream_projection: Vec<Expr>,
    /// `LEFT JOIN`: a row without a match is emitted with nulls.
    pub is_left_join: bool,
    /// How long a row waits for a matching table row, in milliseconds of event time.
    pub grace_ms: Option<i64>,
    /// `FOR SYSTEM_TIME AS OF`: a row matches the table row as of its own event time. Superseded
    /// table rows are retained for this many milliseconds behind the watermark.
    pub version_retention_ms: Option<i64>,
    /// `WHERE`, over the joined row. Conditions on the stream alone are in [`Plan::filter`].
    pub filter: Option<Expr>,
    /// The output's key, over the joined row: the keys.
    pub key: Vec<Field>,
    /// The output's value, over the joined row.
    pub value: Vec<Field>,
}

impl Join {
    /// Whether rows that time out without a match go to the late-records topic.
    pub fn has_late_output(&self) -> bool {
        !self.is_left_join && self.grace_ms.is_some()
    }

    /// How far the watermark has to pass a row before the row is output; `None` if rows do not wait
    /// for the watermark.
    pub fn watermark_delay_ms(&self) -> Option<i64> {
        self.grace_ms.or(self.version_retention_ms.map(|_| 0))
    }
}

/// The frame of an `OVER` window, which ends with the current row, and the aggregates over it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Frame {
    /// Where the frame starts.
    pub bound: FrameBound,
    /// The frame's aggregates, evaluated over the row.
    pub calls: Vec<AggregateCall>,
}

/// Where a frame starts; `None` is the key's first row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FrameBound {
    /// This many rows before the current one.
    Rows(Option<u32>),
    /// This many milliseconds before the current row's time. Includes all rows with the same time
    /// as the current one.
    Range(Option<i64>),
}

/// `LAG(x, n, default)`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Lag {
    /// The argument, evaluated over the row.
    pub argument: Expr,
    /// How many rows before the current one the value is taken from.
    pub offset: u32,
    /// The result if there are fewer rows.
    pub default: Value,
}

/// When results are emitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Emit {
    /// At each flush, the latest value of each key that changed.
    Changes,
    /// Once, when a window closes.
    Final,
    /// When the watermark passes a window's end, and again for each late row within the grace
    /// period.
    OnTime,
}

impl std::fmt::Display for Emit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Emit::Changes => "EMIT CHANGES",
            Emit::Final => "EMIT FINAL",
            Emit::OnTime => "EMIT ON TIME",
        })
    }
}

/// Where results go.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Output {
    /// The stream's or table's name, as written.
    pub name: String,
    /// The topic.
    pub topic: String,
    /// The number of partitions, if specified; otherwise the same as the source's.
    pub partitions: Option<i32>,
    /// A table's topic is compacted.
    pub is_table: bool,
    /// How keys are written.
    pub key_format: Format,
    /// If set, the last two key fields are a window's bounds, which are written in binary.
    pub key_window: Option<KeyWindow>,
    /// How values are written.
    pub value_format: Format,
    /// Whether the single column of the key or value is unwrapped.
    pub unwrapped: Unwrapped,
    /// The schemas of its formats.
    #[serde(default, skip_serializing_if = "RecordSchemas::is_empty")]
    pub schemas: RecordSchemas,
    /// Where the output key comes from if rows are not grouped.
    pub key_source: KeySource,
    /// Ungrouped results keep the headers of their source records.
    pub keeps_headers: bool,
    /// The timestamp of a result, evaluated over its key columns followed by its value columns;
    /// `None` uses the time of its row or group.
    pub time: Option<Expr>,
    /// How timestamps are represented in JSON and DELIMITED.
    pub timestamps: TimestampFormat,
    /// Which partition a [`Plan`] writes a group's results to. Of graphs, only lowered ones use it.
    pub placement: Placement,
}

impl Output {
    /// What decides the bytes of a key, besides its fields.
    pub fn key_encoding(&self) -> (Format, bool, Option<i32>) {
        let mut format = self.key_format;
        if let Format::Schema(format) = &mut format {
            format.resolves = false;
        }
        (format, self.unwrapped.key, self.schemas.key.id)
    }
}

/// Which partition receives the results of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Placement {
    /// As in semantics versions 1 and 2: by a hash of the group key's internal encoding.
    #[default]
    Legacy,
    /// As Kafka's partitioner places the record key without its window. The key's fields must be
    /// the group keys, optionally followed by window bounds.
    GroupKey,
    /// As Kafka's partitioner places the whole record key, whatever its fields are.
    RecordKey,
}

/// Where the key of a record comes from if rows are not grouped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum KeySource {
    /// As in semantics version 1: the key's fields, or the source record's unchanged key if there
    /// are none. Null becomes an empty key.
    #[default]
    Legacy,
    /// The source record's key: its fields, or the unchanged key if there are none. A record
    /// without a key gives a result without one.
    Record,
    /// The key fields evaluated over the row, or no key if there are none.
    Row,
}
