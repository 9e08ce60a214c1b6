//! The keys for which a sink may have a row in its target, derived from its topic. The hold keeps compaction from removing
//! the last record of a key that precedes the sink's position.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use leat_client::ConsumerRecord;
use leat_connector_api::{Change, FirstRow, Position, Result};
use leat_sql_runtime::connectors::{IF_WRITTEN_HEADER, header_number};
use leat_storage::GroupId;
use prost::Message;

use super::progress::Progress;
use super::rejections::RejectionIndex;
use super::rows::{RowDecoder, undecoded};
use super::writers::REPAIRS_HEADER;
use crate::clients::unavailable;
use crate::key_set::KeySet;
use crate::state::unreadable;
use crate::task::Task;

#[derive(Default)]
pub(super) struct WrittenKeys {
    partitions: HashMap<i32, Partition>,
}

struct Partition {
    next_offset: i64,
    /// The [`KeyHistory`] of each key that has had a row before `next_offset`.
    keys: KeySet,
    /// The offsets that a [repair](super::writers) with a row names. Such a deletion has left the row of another pipeline.
    repaired: KeySet,
    next_repair_offset: i64,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct KeyHistory {
    /// Of its last record. A repair counts at the offset that it names.
    #[prost(message, required, tag = "1")]
    last: Position,
    /// Absent if it has a row.
    #[prost(message, optional, tag = "2")]
    deletion: Option<Position>,
}

impl KeyHistory {
    /// The history after a record.
    fn after(previous: Option<KeyHistory>, record: &ConsumerRecord) -> Option<KeyHistory> {
        let repairs: Option<i64> = header_number(&record.headers, REPAIRS_HEADER);
        let offset = repairs.filter(|it| *it < record.offset).unwrap_or(record.offset);
        let last = Position { offset, ..undecoded(record).position };
        if previous.is_some_and(|it| it.last.offset > offset) {
            return previous;
        }
        if record.value.is_some() {
            return Some(KeyHistory { last, deletion: None });
        }
        // Those are not delivered after a deletion that has left no row.
        let needs_row = repairs.is_some() || record.header(IF_WRITTEN_HEADER).is_some();
        let deletion = previous?.deletion.filter(|_| needs_row);
        Some(KeyHistory { last, deletion: deletion.or(Some(last)) })
    }
}

fn note_repair(repaired: &mut KeySet, record: &ConsumerRecord) -> Result<()> {
    let offset: Option<i64> = record.value.as_ref().and(header_number(&record.headers, REPAIRS_HEADER));
    offset.map_or(Ok(()), |it| repaired.set(&it.to_be_bytes(), true))
}

impl WrittenKeys {
    /// See [`leat_connector_api::SinkInput::first_of_their_keys`].
    pub(super) async fn first_rows(
        &mut self,
        (task, Progress { topic, rejected_topic, consumer, .. }): (&Task, &Progress<'_>),
        (decoder, rejections): (&mut RowDecoder<'_>, &mut RejectionIndex),
        changes: &[Change],
        has_repairs: bool,
    ) -> Result<Vec<FirstRow>> {
        let (mut wanted, mut first) = (BTreeMap::<i32, BTreeSet<i64>>::new(), Vec::new());
        for change in changes.iter().filter(|it| it.value.is_some()) {
            wanted.entry(change.position.partition).or_default().insert(change.position.offset);
        }
        rejections.update(task, rejected_topic).await?;
        for (index, offsets) in wanted {
            let Partition { next_offset, keys, repaired, next_repair_offset } =
                self.partitions.entry(index).or_insert_with(|| {
                    let [keys, repaired] = [(); 2].map(|()| KeySet::new(task.pipelines.backend.clone()));
                    Partition { next_offset: 0, keys, repaired, next_repair_offset: 0 }
                });
            let (end, mut after_deletions) = (offsets.last().map_or(0, |offset| offset + 1), Vec::new());
            let scan = task.scan(topic.partition(index), *next_offset..end, |record| {
                let Some(key) = &record.key else { return Ok(()) };
                let mut change = undecoded(&record);
                // Such a record has not reached the driver.
                if rejections.contains(change.position)? && decoder.decode(&record, &mut change).is_err() {
                    return Ok(());
                }
                note_repair(repaired, &record)?;
                let previous =
                    keys.value(key)?.map(|it| KeyHistory::decode(&it[..])).transpose().map_err(unreadable)?;
                if offsets.contains(&record.offset) {
                    let position = change.position;
                    match previous {
                        None => first.push(FirstRow { position, deletion: None }),
                        Some(KeyHistory { last, deletion }) => {
                            after_deletions.extend(deletion.map(|deletion| (position, deletion, last)));
                        }
                    }
                }
                KeyHistory::after(previous, &record).map_or(Ok(()), |it| keys.set_value(key, Some(&it.encode_to_vec())))
            });
            scan.await?;
            *next_offset = end.max(*next_offset);
            // A repair is committed before the driver passes its deletion, but behind the backlog of that time.
            if has_repairs && !after_deletions.is_empty() {
                let later = end.max(*next_repair_offset)
                    ..task.end_offset(GroupId { topic_id: topic.id, partition: index }).await?;
                task.scan(topic.partition(index), later.clone(), |record| note_repair(repaired, &record)).await?;
                *next_repair_offset = later.end;
            }
            for (position, deletion, last) in after_deletions {
                let deletion = if repaired.contains(&deletion.offset.to_be_bytes())? { last } else { deletion };
                if !rejections.contains(deletion)? && !repaired.contains(&last.offset.to_be_bytes())? {
                    first.push(FirstRow { position, deletion: Some(deletion.offset) });
                }
            }
        }
        // Retention may have deleted an earlier row.
        let log_starts = consumer.beginning_offsets(&topic.partitions()).await.map_err(unavailable)?;
        first.retain(|it| log_starts.get(&topic.partition(it.position.partition)) == Some(&0));
        Ok(first)
    }
}
