//! Replays the topic from a position to the end, computing totals.

use std::time::{Duration, Instant};

use leat_client::{Consumer, Start, TopicPartition};

use super::{FlightTotals, PartitionFlightTotals};
use crate::terminal::error::{Error, Result};

const POLL_TIMEOUT: Duration = Duration::from_millis(100);
/// A replay of a few megabytes that takes this long is hung.
const DEMO_REPLAY_TIMEOUT: Duration = Duration::from_secs(30);

/// The result of a replay.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplayResult {
    pub totals: FlightTotals,
    pub partitions: Vec<PartitionFlightTotals>,
    /// The start offset of each partition's replay.
    pub start_offsets: Vec<i64>,
    /// From the seek to the first record.
    pub time_to_first_record: Duration,
    /// From the seek to the last record.
    pub elapsed: Duration,
}

/// A consumer that replays all partitions of one topic, numbered from 0.
#[derive(Debug)]
pub(crate) struct Replayer {
    consumer: Consumer,
    started: Instant,
    result: ReplayResult,
}

impl Replayer {
    /// Connects and seeks to `start` in each partition.
    pub(crate) async fn start(bootstrap: &str, partitions: &[TopicPartition], start: Start) -> Result<Self> {
        let builder = Consumer::builder().bootstrap(bootstrap).client_id("leat-demo");
        // No automatic reset: the position comes only from the seek.
        let consumer = builder.set("auto.offset.reset", "none")?.build().await?;
        let started = Instant::now();
        consumer.assign(partitions).await?;
        consumer.seek_all(start).await?;
        let mut start_offsets = Vec::with_capacity(partitions.len());
        for partition in partitions {
            start_offsets.push(consumer.position(partition).await?);
        }
        let result = ReplayResult {
            start_offsets,
            partitions: vec![PartitionFlightTotals::default(); partitions.len()],
            ..ReplayResult::default()
        };
        Ok(Replayer { consumer, started, result })
    }

    /// Reads up to `ends`, one offset for each partition.
    pub(crate) async fn read_to(self, ends: &[i64]) -> Result<ReplayResult> {
        let ranges = ends.iter().zip(&self.result.start_offsets);
        let records = ranges.map(|(end, start)| end.abs_diff(*start)).sum();
        self.read(records).await
    }

    /// Reads `records` records, waiting for them if necessary.
    pub(crate) async fn read(mut self, records: u64) -> Result<ReplayResult> {
        let mut remaining = records;
        while remaining > 0 {
            let records = self.consumer.poll(POLL_TIMEOUT).await?;
            if !records.is_empty() && self.result.totals.records == 0 {
                self.result.time_to_first_record = self.started.elapsed();
            }
            for record in &records {
                let partition_totals = self.partition(record.partition)?;
                partition_totals.add(record)?;
                self.result.totals.add(record)?;
                remaining = remaining.saturating_sub(1);
            }
            if self.started.elapsed() > DEMO_REPLAY_TIMEOUT {
                return Err(Error::Failed(format!(
                    "{remaining} records did not arrive within {DEMO_REPLAY_TIMEOUT:?}"
                )));
            }
        }
        self.result.elapsed = self.started.elapsed();
        self.consumer.close().await;
        Ok(self.result)
    }

    fn partition(&mut self, partition: i32) -> Result<&mut PartitionFlightTotals> {
        let totals = usize::try_from(partition).ok().and_then(|index| self.result.partitions.get_mut(index));
        totals
            .ok_or_else(|| Error::Failed(format!("received a record of partition {partition}, which is not assigned")))
    }
}
