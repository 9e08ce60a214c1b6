//! A topic as a plan writes it.

use leat_values::expr::Expr;
use serde::{Deserialize, Serialize};

use crate::{Format, KeyWindow, RecordSchemas, TimestampFormat, Unwrapped};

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
    /// Which partition a [`Plan`](crate::Plan) writes a group's results to. Of graphs, only lowered ones use it.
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
