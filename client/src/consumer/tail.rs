//! Finds the last records of partitions, in which transaction markers have offsets too.

use std::collections::HashMap;
use std::time::Duration;

use super::{Consumer, Start};
use crate::{Error, TopicPartition};

/// The search reads the records, so it has these limits.
const RECORDS_MAX: u64 = 1000;
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);

const POLL_TIMEOUT: Duration = Duration::from_millis(20);

type Offsets = HashMap<TopicPartition, i64>;

impl Consumer {
    /// Where the last `count` records before `ends` start. If they are too many or cannot be read, it
    /// counts offsets instead. Closes the consumer. For Leat's own tools; not a stable interface.
    #[doc(hidden)]
    pub async fn find_last_records(self, ends: &Offsets, count: u64) -> Result<Offsets, Error> {
        let firsts = self.beginning_offsets(&Vec::from_iter(ends.keys().cloned())).await?;
        let before_ends = |count: u64| -> Offsets {
            let start = |(partition, end): (&TopicPartition, &i64)| {
                Some((partition.clone(), end.saturating_sub_unsigned(count).max(*firsts.get(partition)?)))
            };
            ends.iter().filter_map(start).collect()
        };
        let mut starts = before_ends(count);
        if (1..=RECORDS_MAX).contains(&count) {
            // There is about one marker for each record at most.
            let search = self.record_offsets(before_ends(2 * count), ends);
            if let Ok(Ok(found)) = tokio::time::timeout(SEARCH_TIMEOUT, search).await {
                for (partition, offsets) in found {
                    starts.insert(partition, offsets[offsets.len().saturating_sub(count as usize)]);
                }
            }
        }
        // Closing can wait for a fetch.
        tokio::spawn(async move { self.close().await });
        Ok(starts)
    }

    /// The offsets of the records in these ranges, for the partitions that have any.
    async fn record_offsets(
        &self,
        starts: Offsets,
        ends: &Offsets,
    ) -> Result<HashMap<TopicPartition, Vec<i64>>, Error> {
        let partitions = Vec::from_iter(starts.keys().cloned());
        self.assign(&partitions).await?;
        self.pause(&partitions);
        self.seek_many(&Vec::from_iter(starts.into_iter().map(|(it, offset)| (it, Start::Offset(offset))))).await?;
        self.resume(&partitions);
        let mut offsets: HashMap<TopicPartition, Vec<i64>> = HashMap::new();
        for (partition, end) in ends {
            while self.position(partition).await? < *end {
                // One at a time, so that only one batch is held decompressed.
                let Some(record) = self.inner.poll(1, POLL_TIMEOUT).await?.pop() else { continue };
                let partition = TopicPartition::new(record.topic.clone(), record.partition);
                if ends.get(&partition).is_some_and(|end| record.offset < *end) {
                    offsets.entry(partition).or_default().push(record.offset);
                }
            }
        }
        Ok(offsets)
    }
}
