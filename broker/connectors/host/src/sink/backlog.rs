//! Measures the lag of a paused or failed sink from its stored position. It never contacts the target.

use std::collections::HashMap;
use std::convert::Infallible;

use leat_client::OffsetReset;
use leat_connector_api::{Reporter, Result};
use leat_metadata::Connector;
use prost::Message;

use super::MONITOR_INTERVAL;
use super::progress::{SinkState, next_offset};
use crate::clients::unavailable;
use crate::state::unreadable;
use crate::task::{BACKOFF_MAX, Task};
use crate::topic::Topic;

/// How many offsets of a partition one measurement searches for the first undelivered record.
const SEARCH_OFFSETS_MAX: i64 = 16;

/// Runs until it is cancelled.
pub(crate) async fn monitor_backlog(task: &Task, connector: &Connector, state: &[u8]) {
    loop {
        let Err(error) = keep_measuring(task, connector, state).await;
        tracing::debug!(%error, "could not measure the lag of a stopped sink");
        tokio::time::sleep(BACKOFF_MAX).await;
    }
}

async fn keep_measuring(task: &Task, connector: &Connector, state: &[u8]) -> Result<Infallible> {
    let delivered = SinkState::decode(state).map_err(unreadable)?.delivered;
    let consumer = task.consumer(OffsetReset::None, 1).await?;
    // By partition, where the backlog starts, and whether a record was found there.
    let mut starts = HashMap::<i32, (i64, bool)>::new();
    loop {
        let partitions = Topic::find(&task.server, connector.topic_id())?.partitions();
        let log_starts = consumer.beginning_offsets(&partitions).await.map_err(unavailable)?;
        let mut lag = 0;
        for (partition, end) in consumer.end_offsets(&partitions).await.map_err(unavailable)? {
            let index = partition.partition;
            let (start, is_found) = starts.entry(index).or_insert_with(|| (next_offset(&delivered, index), false));
            *start = log_starts.get(&partition).copied().unwrap_or(0).max(*start);
            // Transaction markers after the last delivered record are not lag.
            if !*is_found && *start < end {
                let (limit, mut first) = (end.min(*start + SEARCH_OFFSETS_MAX), None::<i64>);
                let scan = task.scan(partition, *start..limit, |record| {
                    first = first.or(Some(record.offset));
                    Ok(())
                });
                scan.await?;
                (*start, *is_found) = (first.unwrap_or(limit), first.is_some());
            }
            lag += (end - *start).max(0) as u64;
        }
        task.status.lag_records(lag);
        let offsets =
            (0..partitions.len() as i32).map(|partition| starts.get(&partition).map_or(0, |(start, _)| *start));
        task.status.set_delivered_offsets(connector.id(), offsets.collect());
        tokio::time::sleep(MONITOR_INTERVAL).await;
    }
}
