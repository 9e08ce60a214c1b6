//! Reads ahead for the later changes of the keys whose upserts wait in a driver.

use std::collections::{BTreeMap, HashMap, HashSet};

use bytes::Bytes;
use leat_connector_api::{Change, Result};
use leat_storage::GroupId;

use super::progress::Progress;
use super::rows::{RowDecoder, undecoded};
use super::writers::{Delivery, Writers};
use crate::task::Task;

/// Valid until the driver gets further changes.
pub(super) struct Lookahead<'a> {
    writers: Option<Writers<'a>>,
    next_offsets: HashMap<i32, i64>,
    superseded: HashSet<(i32, i64)>,
}

impl<'a> Lookahead<'a> {
    /// `writers` must not have read any record.
    pub(super) fn new(writers: Option<Writers<'a>>) -> Lookahead<'a> {
        Lookahead { writers, next_offsets: HashMap::new(), superseded: HashSet::new() }
    }

    /// See [`leat_connector_api::SinkInput::superseded`].
    pub(super) async fn superseded(
        &mut self,
        (task, Progress { topic, .. }): (&Task, &Progress<'_>),
        (decoder, primary_key): (&mut RowDecoder<'_>, &[usize]),
        changes: &[&Change],
    ) -> Result<HashSet<(i32, i64)>> {
        let mut upserts = BTreeMap::<i32, HashMap<&Bytes, &Change>>::new();
        for change in changes.iter().filter(|it| it.value.is_some()) {
            upserts.entry(change.position.partition).or_default().extend(change.key.iter().map(|key| (key, *change)));
        }
        for (partition, upserts) in upserts {
            let Some(last) = upserts.values().map(|it| it.position.offset).max() else { continue };
            let start = self.next_offsets.get(&partition).copied().unwrap_or(last + 1);
            let end = task.end_offset(GroupId { topic_id: topic.id, partition }).await?;
            let scan = task.scan_polls(topic.partition(partition), start..end, async |records| {
                decoder.load_schemas(&task.pipelines, &records).await?;
                if let Some(writers) = &mut self.writers {
                    writers.prepare(&records).await?;
                }
                for record in records {
                    let delivery = self.writers.as_mut().map(|it| it.take(&record).0).unwrap_or_default();
                    if let Some(upsert) = record.key.as_ref().and_then(|key| upserts.get(key))
                        && delivery != Delivery::Skipped
                        && let mut later = undecoded(&record)
                        && decoder.decode(&record, &mut later) == Ok(true)
                        && primary_key.iter().all(|&column| later.row[column] == upsert.row[column])
                    {
                        self.superseded.insert((partition, upsert.position.offset));
                    }
                }
                Ok(())
            });
            scan.await?;
            self.next_offsets.insert(partition, end.max(start));
        }
        Ok(self.superseded.clone())
    }
}
