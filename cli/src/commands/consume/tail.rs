//! `--from -N`: finds the last records of partitions, in which transaction markers have offsets too.

use std::collections::HashMap;
use std::time::Duration;

use leat_client::{Consumer, Start, TopicPartition};

use crate::terminal::error::Result;

/// A larger count is taken as one of offsets, because the search reads the records.
pub(super) const RECORDS_MAX: u64 = 1000;

const POLL_TIMEOUT: Duration = Duration::from_millis(20);

/// Moves a consumer to the last `count` records of each of its partitions.
pub(super) async fn seek(consumer: &Consumer, partitions: &[TopicPartition], count: u64) -> Result<()> {
    let (firsts, ends) = (consumer.beginning_offsets(partitions).await?, consumer.end_offsets(partitions).await?);
    // There is about one marker for each record at most.
    let window = |(partition, end): (&TopicPartition, &i64)| {
        Some((partition.clone(), Start::Offset(end.saturating_sub_unsigned(2 * count).max(*firsts.get(partition)?))))
    };
    let mut starts = Vec::from_iter(ends.iter().filter_map(window));
    consumer.seek_many(&starts).await?;
    let mut offsets: HashMap<TopicPartition, Vec<i64>> = HashMap::new();
    for (partition, end) in &ends {
        while consumer.position(partition).await? < *end {
            for record in consumer.poll(POLL_TIMEOUT).await? {
                let partition = TopicPartition::new(record.topic.clone(), record.partition);
                if ends.get(&partition).is_some_and(|end| record.offset < *end) {
                    offsets.entry(partition).or_default().push(record.offset);
                }
            }
        }
    }
    for (partition, start) in &mut starts {
        if let Some(offset) = offsets.get(partition).and_then(|all| all.iter().rev().take(count as usize).min()) {
            *start = Start::Offset(*offset);
        }
    }
    Ok(consumer.seek_many(&starts).await?)
}
