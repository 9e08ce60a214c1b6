//! Finds the deletions that a later row of the same cut undoes, as when a transaction reloads a table. Applying one would
//! lose the target's own columns, and the rows that depend on it.

use std::collections::{HashMap, HashSet};

use leat_client::ConsumerRecord;
use leat_connector_api::Result;
use leat_formats::BATCH_BYTES_MAX;
use leat_protocol::records::{self, Header};
use leat_sql_runtime::records_from;
use leat_storage::GroupId;

use super::progress::Progress;
use super::writers::REPAIRS_HEADER;
use crate::clients::unavailable;
use crate::key_set::KeySet;
use crate::task::Task;

/// For one cut.
#[derive(Default)]
pub(super) struct Reinsertions {
    /// By partition, from its first poll with a deletion on.
    lookaheads: HashMap<i32, Lookahead>,
}

struct Lookahead {
    next_offset: i64,
    /// The keys that have a row, with the offset of their last one, in big-endian order.
    rows: KeySet,
}

/// A repair may be outdated, and then it is not delivered.
fn is_repair(headers: &[Header]) -> bool {
    headers.iter().any(|it| &*it.key == REPAIRS_HEADER)
}

impl Reinsertions {
    /// Their partitions and offsets among the polled records. The cut has these ends. A call that was cancelled is continued.
    pub(super) async fn find(
        &mut self,
        (task, progress): (&Task, &Progress<'_>),
        records: &[ConsumerRecord],
        ends: &[i64],
    ) -> Result<HashSet<(i32, i64)>> {
        let (mut undone, mut rows, mut next_offsets) = (HashSet::new(), HashSet::new(), HashMap::new());
        let Some(first) = records.iter().position(|it| it.value.is_none()) else { return Ok(undone) };
        for ConsumerRecord { partition, offset, key, value, headers, .. } in records[first..].iter().rev() {
            let next_offset = *next_offsets.entry(*partition).or_insert(offset + 1);
            let Some(key) = key.as_ref().filter(|_| !is_repair(headers)) else { continue };
            if value.is_some() {
                rows.insert((partition, key));
                continue;
            }
            let new = || Lookahead { next_offset, rows: KeySet::new(task.pipelines.backend.clone()) };
            let lookahead = self.lookaheads.entry(*partition).or_insert_with(new);
            let group = GroupId { topic_id: progress.topic.id, partition: *partition };
            lookahead.read(task, group, ends.get(*partition as usize).copied().unwrap_or(0)).await?;
            let is_later = |row: Vec<u8>| row[..] > offset.to_be_bytes()[..];
            if rows.contains(&(partition, key)) || lookahead.rows.value(key)?.is_some_and(is_later) {
                undone.insert((*partition, *offset));
            }
        }
        Ok(undone)
    }
}

impl Lookahead {
    async fn read(&mut self, task: &Task, group: GroupId, end: i64) -> Result<()> {
        while self.next_offset < end {
            let read = records_from(&task.server, group, self.next_offset).await.map_err(unavailable)?;
            let (batches, next_offset) = read.unwrap_or((Vec::new(), end));
            for batch in batches {
                for record in records::records(&batch, BATCH_BYTES_MAX).map_err(unavailable)? {
                    let record = record.map_err(unavailable)?;
                    if let (Some(key), Some(_)) = (&record.key, &record.value)
                        && (self.next_offset..end).contains(&record.offset)
                        && !is_repair(&record.headers)
                    {
                        self.rows.set_value(key, Some(&record.offset.to_be_bytes()))?;
                    }
                }
            }
            self.next_offset = next_offset;
        }
        Ok(())
    }
}
