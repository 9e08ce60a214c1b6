//! Looks up a topic's partitions and resolves a [`Position`] to an offset in each.

use leat_client::{Consumer, TopicPartition};

use crate::position::Position;
use crate::session::{Connection, WithConsumer};
use crate::terminal::error::{Error, Result};

/// The partitions of `topic` that are listed in `selected`, or all if it is empty.
pub(crate) async fn find(
    connection: &Connection<WithConsumer>,
    consumer: &Consumer,
    topic: &str,
    selected: &[i32],
) -> Result<Vec<TopicPartition>> {
    connection.check_topic(topic).await?;
    let mut partitions = consumer.partitions(topic).await?;
    let missing = selected.iter().find(|&&selected| partitions.iter().all(|candidate| candidate.partition != selected));
    if let Some(missing) = missing {
        return Err(Error::NotFound(format!(
            "topic {topic} has no partition {missing}: its partitions are 0 to {}",
            partitions.len().saturating_sub(1)
        )));
    }
    if !selected.is_empty() {
        partitions.retain(|candidate| selected.contains(&candidate.partition));
    }
    Ok(partitions)
}

/// The current offset of `position` in each of `partitions`. A time after the last record resolves
/// to the end offset.
pub(crate) async fn resolve(
    consumer: &Consumer,
    partitions: &[TopicPartition],
    position: Position,
) -> Result<Vec<(TopicPartition, i64)>> {
    let with_partition = |resolved: i64, partition: &TopicPartition| (partition.clone(), resolved);
    let offsets = match position {
        Position::Offset(offset) => partitions.iter().map(|partition| with_partition(offset, partition)).collect(),
        Position::Earliest => {
            let starts = consumer.beginning_offsets(partitions).await?;
            partitions.iter().filter_map(|partition| Some(with_partition(*starts.get(partition)?, partition))).collect()
        }
        Position::Latest => {
            let ends = consumer.end_offsets(partitions).await?;
            partitions.iter().filter_map(|partition| Some(with_partition(*ends.get(partition)?, partition))).collect()
        }
        Position::Last(count) => {
            let starts = consumer.beginning_offsets(partitions).await?;
            let ends = consumer.end_offsets(partitions).await?;
            let resolve_last = |partition: &TopicPartition| {
                let (start, end) = (*starts.get(partition)?, *ends.get(partition)?);
                Some(with_partition(end.saturating_sub_unsigned(count).max(start), partition))
            };
            partitions.iter().filter_map(resolve_last).collect()
        }
        Position::Time(timestamp_ms) => {
            let times: Vec<_> = partitions.iter().map(|partition| (partition.clone(), timestamp_ms)).collect();
            // Fetch the end offsets first, so that a record appended between the two requests is
            // simply not included.
            let ends = consumer.end_offsets(partitions).await?;
            let resolved = consumer.offsets_for_times(&times).await?;
            let resolve_time = |partition: &TopicPartition| {
                let offset = resolved.get(partition)?.map(|(offset, _)| offset);
                Some(with_partition(offset.or_else(|| ends.get(partition).copied())?, partition))
            };
            partitions.iter().filter_map(resolve_time).collect()
        }
    };
    Ok(offsets)
}
