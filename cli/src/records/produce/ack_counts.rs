//! Counts and reports the acknowledged records.

use std::collections::BTreeMap;
use std::time::Duration;

use leat_client::RecordMetadata;
use serde_json::json;

use crate::terminal::error::Result;
use crate::terminal::output::{Out, format_count};
use crate::terminal::report;

/// The number of acknowledged records, in total and per partition.
#[derive(Debug, Default)]
pub(crate) struct AckedRecordCounts {
    records: u64,
    /// Record count, lowest and highest offset (-1: unknown) of each partition.
    partitions: BTreeMap<i32, (u64, i64, i64)>,
}

impl AckedRecordCounts {
    pub(crate) fn records(&self) -> u64 {
        self.records
    }

    pub(crate) fn add(&mut self, metadata: &RecordMetadata) {
        self.records += 1;
        let offset = metadata.offset;
        let (records, lowest, highest) = self.partitions.entry(metadata.partition).or_insert((0, offset, offset));
        *records += 1;
        *lowest = (*lowest).min(offset);
        *highest = (*highest).max(offset);
    }

    /// Prints the summary as JSON, as text, or not at all, depending on the options.
    pub(crate) fn report(&self, topic: &str, json: bool, quiet: bool, elapsed: Duration) -> Result<()> {
        if json {
            let partitions: Vec<_> = self
                .partitions
                .iter()
                .map(|(partition, (records, lowest, highest))| {
                    json!({ "partition": partition, "records": records, "first_offset": lowest, "last_offset": highest })
                })
                .collect();
            let mut out = Out::stdout();
            out.json(&json!({
                "topic": topic, "records": self.records, "seconds": elapsed.as_secs_f64(), "partitions": partitions,
            }))?;
            out.flush()?;
        } else if !quiet && self.records > 0 {
            let records = format_count(self.records, "record");
            let partitions = format_count(self.partitions.len() as u64, "partition");
            report!("{records} to {partitions} of {topic} in {:.2} s", elapsed.as_secs_f64());
        }
        Ok(())
    }
}
