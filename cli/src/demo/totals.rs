//! The totals of a replay. They mirror what `cli/data/make.py` computes without Leat.

use std::collections::BTreeMap;

use crate::terminal::error::{Error, Result};
use leat_client::ConsumerRecord;
use serde::Serialize;

use super::Flight;

/// Why a record is not a flight as the demo produced it.
#[derive(Debug, thiserror::Error)]
enum FlightError {
    #[error("not a flight: {error}")]
    Json { error: serde_json::Error },
    #[error("a flight of {} under the key {:?}", .carrier, .key)]
    Key { carrier: String, key: Option<leat_client::Bytes> },
    #[error("departed at {}, but its timestamp is {}", .departed_ms, .timestamp)]
    Timestamp { departed_ms: i64, timestamp: i64 },
}

/// Totals of the records read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct FlightTotals {
    pub records: u64,
    pub cancelled: u64,
    pub miles: u64,
    /// Flights by carrier, which is the record's key.
    pub carriers: BTreeMap<String, u64>,
}

impl FlightTotals {
    /// Adds a record, decoded from the bytes that were replayed.
    pub(crate) fn add(&mut self, record: &ConsumerRecord) -> Result<()> {
        let flight = decode(record).map_err(|error| {
            Error::Failed(format!("{}-{} at offset {}: {error}", record.topic, record.partition, record.offset))
        })?;
        self.records += 1;
        self.cancelled += u64::from(flight.dep_delay.is_none());
        self.miles += u64::from(flight.distance);
        *self.carriers.entry(flight.carrier).or_default() += 1;
        Ok(())
    }
}

/// Decodes a record and checks that its key matches the carrier and its timestamp the departure.
fn decode(record: &ConsumerRecord) -> Result<Flight, FlightError> {
    let value = record.value.as_deref().unwrap_or_default();
    let flight: Flight = serde_json::from_slice(value).map_err(|error| FlightError::Json { error })?;
    if record.key.as_deref() != Some(flight.carrier.as_bytes()) {
        return Err(FlightError::Key { carrier: flight.carrier, key: record.key.clone() });
    }
    if record.timestamp != flight.departed_ms() {
        return Err(FlightError::Timestamp { departed_ms: flight.departed_ms(), timestamp: record.timestamp });
    }
    Ok(flight)
}

/// Totals of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct PartitionFlightTotals {
    #[serde(flatten)]
    pub sums: FlightTotals,
    /// Records whose timestamp is below an earlier record's.
    pub out_of_order: u64,
    pub min_timestamp: i64,
    pub max_timestamp: i64,
}

impl Default for PartitionFlightTotals {
    fn default() -> Self {
        PartitionFlightTotals {
            sums: FlightTotals::default(),
            out_of_order: 0,
            min_timestamp: i64::MAX,
            max_timestamp: i64::MIN,
        }
    }
}

impl PartitionFlightTotals {
    /// Adds the partition's next record.
    pub(crate) fn add(&mut self, record: &ConsumerRecord) -> Result<()> {
        self.sums.add(record)?;
        self.out_of_order += u64::from(record.timestamp < self.max_timestamp);
        self.min_timestamp = self.min_timestamp.min(record.timestamp);
        self.max_timestamp = self.max_timestamp.max(record.timestamp);
        Ok(())
    }
}
