//! The demo's producer: sends every flight in data set order, keyed by carrier and timestamped with
//! its actual departure.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use leat_client::{Producer, ProducerRecord};

use super::ScheduledFlight;
use crate::terminal::error::{Error, Result};

/// Statistics of the acknowledged records.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProduceStats {
    pub records: u64,
    /// From the first send to the last acknowledgement.
    pub elapsed: Duration,
    /// The offset after the last record of each partition.
    end_offsets: BTreeMap<i32, i64>,
}

impl ProduceStats {
    /// Merges in the statistics of a later run.
    pub(crate) fn add(&mut self, later: &ProduceStats) {
        self.records += later.records;
        self.elapsed += later.elapsed;
        for (&partition, &end) in &later.end_offsets {
            self.advance_end(partition, end);
        }
    }

    fn advance_end(&mut self, partition: i32, end: i64) {
        let current = self.end_offsets.entry(partition).or_default();
        *current = end.max(*current);
    }

    /// The offset after the last record of each partition, from 0 to `partition_count - 1`.
    pub(crate) fn ends(&self, partition_count: i32) -> Result<Vec<i64>> {
        if let Some(unexpected) = self.end_offsets.keys().find(|partition| !(0..partition_count).contains(*partition)) {
            return Err(Error::Failed(format!("a record went to partition {unexpected} of {partition_count}")));
        }
        Ok((0..partition_count).map(|partition| self.end_offsets.get(&partition).copied().unwrap_or(0)).collect())
    }
}

/// A default producer (acks=all, idempotent) with a batch size suited to bulk loads.
pub(crate) async fn producer(bootstrap: &str) -> Result<Producer> {
    let builder = Producer::builder().bootstrap(bootstrap).client_id("leat-demo");
    Ok(builder.set("batch.size", "131072")?.build().await?)
}

/// Sends `flights` and waits for every acknowledgement.
pub(crate) async fn send_all(producer: &Producer, topic: &str, flights: &[ScheduledFlight]) -> Result<ProduceStats> {
    let started = Instant::now();
    let mut produced = ProduceStats::default();
    let mut deliveries = Vec::with_capacity(flights.len());
    for ScheduledFlight { flight, .. } in flights {
        let value = serde_json::to_vec(flight).map_err(|error| Error::Failed(error.to_string()))?;
        let record = ProducerRecord::to(topic).key(flight.carrier.clone()).value(value).timestamp(flight.departed_ms());
        deliveries.push(producer.send(record).await?);
    }
    producer.flush().await;
    for delivery in deliveries {
        let metadata = delivery.await?;
        produced.records += 1;
        produced.advance_end(metadata.partition, metadata.offset + 1);
    }
    produced.elapsed = started.elapsed();
    Ok(produced)
}
