//! Decides whether Parquet rows are added to a topic with their types. Release 0.3.0 wrote bytes,
//! durations and NaN in other forms, and SQL cannot tell the two forms apart within a column.

use std::time::Duration;

use leat_client::{Consumer, Error, Start, TopicPartition};
use leat_formats::infer::COLUMNS_HEADER;
use serde::Deserialize;
use serde::de::IgnoredAny;
use tokio::time::{Instant, timeout};

/// A load repeats its header after at most 2 MiB.
const SEARCH_BYTES_MAX: usize = 16 << 20;
/// What a record counts in addition to its value.
const RECORD_BYTES: usize = 16;
const SEARCH_TIMEOUT: Duration = Duration::from_secs(30);
/// Transaction markers advance a position without a record.
const POSITION_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Deserialize)]
struct ColumnsHeader {
    columns: Option<IgnoredAny>,
    /// The rows are from Parquet, in the forms of release 0.3.0.
    #[serde(default)]
    untyped: bool,
}

/// Whether the partitions have records, and the earliest of them declare no types. Assigns them to `consumer`.
pub async fn has_untyped_records(consumer: &Consumer, partitions: &[TopicPartition]) -> Result<bool, Error> {
    let mut unread: Vec<_> = consumer.end_offsets(partitions).await?.into_iter().collect();
    consumer.assign(partitions).await?;
    consumer.seek_all(Start::Earliest).await?;
    let (deadline, mut bytes) = (Instant::now() + SEARCH_TIMEOUT, 0);
    while let Some((partition, end)) = unread.last() {
        if consumer.position(partition).await? >= *end {
            unread.pop();
        } else if bytes > SEARCH_BYTES_MAX || Instant::now() > deadline {
            return Ok(true);
        } else if let Ok(record) = timeout(POSITION_INTERVAL, consumer.recv()).await {
            let record = record?;
            if let Some(Ok(header)) = record.header(COLUMNS_HEADER).map(serde_json::from_slice::<ColumnsHeader>) {
                return Ok(header.untyped || header.columns.is_none());
            }
            bytes += RECORD_BYTES + record.value.as_ref().map_or(0, |value| value.len());
        }
    }
    Ok(bytes > 0)
}
