//! Linear plans, and the parts that graphs share with them. A linear plan is compiled from the
//! statement's text and never stored.
//!
//! ```text
//!   record -> [source: columns that are used] -> row -> filter -> { project                              } -> output
//!                                                               { group keys, window, aggregates -> group row -> having, project }
//! ```
//! A *row* holds the source's columns in the order of [`Source::columns`]; a *group row* holds the
//! group keys, then the window's start and end (both null without a window), then the result of
//! each aggregate.

use leat_rows::MIN_TIMESTAMP;
use leat_values::expr::Expr;
use leat_values::value::{Type, Value};
use serde::{Deserialize, Serialize};

use crate::{AggregateCall, Output, Source, Window};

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
