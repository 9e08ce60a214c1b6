//! How a graph's results become records.

use serde::{Deserialize, Serialize};

use crate::Output;

/// Writes rows to a topic, each in the partition that Kafka's partitioner gives its key. A record
/// without a key goes to the partition with the stage's own index, modulo their number.
///
/// Each row of an append-only input is a record. A changing input needs a key: the changes of one
/// log entry give one record for each key, a tombstone if its last change is a retraction. With an
/// envelope, each change is a record instead.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Sink {
    /// The topic and formats. Its `time` and `keeps_headers` are not used.
    pub output: Output,
    pub key: SinkKey,
    pub value: Vec<SinkField>,
    /// A BOOLEAN column: if it is true, the record is a tombstone.
    pub deleted: Option<usize>,
    /// A column with the origin `Headers`, which become the record's headers.
    pub headers: Option<usize>,
    /// A BOOLEAN column: if it is true, the record is marked as the final result of its window.
    pub is_final: Option<usize>,
    /// The column of the record's timestamp; `None` uses the time of the change.
    pub timestamp: Option<usize>,
    /// The timestamps follow the watermark, so pipelines that read the topic can inherit it.
    pub forwards_watermark: bool,
    /// The member `columns` of the header `leat.columns`, if some records get that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub column_types: Option<String>,
}

/// The key of a sink's records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SinkKey {
    None,
    /// A BYTES column, unchanged.
    Raw(usize),
    Fields {
        fields: Vec<SinkField>,
        /// If this column is null, so is the key: a record without a key gives a result without one.
        unless_null: Option<usize>,
        /// The last two fields are window bounds, which do not count for the partition.
        is_windowed: bool,
    },
}

/// A column of the input under the name that it has in the record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SinkField {
    pub name: String,
    pub column: usize,
}

impl SinkKey {
    /// The columns whose values identify a record.
    pub fn columns(&self) -> Vec<usize> {
        match self {
            SinkKey::None => Vec::new(),
            SinkKey::Raw(column) => vec![*column],
            SinkKey::Fields { fields, .. } => fields.iter().map(|field| field.column).collect(),
        }
    }
}
