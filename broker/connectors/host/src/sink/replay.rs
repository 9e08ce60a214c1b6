//! Decides which records a [replay](leat_connector_api::SinkInput::replay) omits, from those that the target has applied.

use std::collections::BTreeSet;

use leat_client::ConsumerRecord;
use leat_connector_api::{Position, Result};
use prost::Message;

use super::progress::{Progress, next_offset};
use super::rejections::RejectionIndex;
use super::rows::{RowDecoder, undecoded};
use super::writers::{Delivery, Writers};
use crate::key_set::KeySet;
use crate::state::unreadable;
use crate::task::Task;

pub(super) struct Replay {
    pub(super) applied: Vec<Position>,
    retracts: bool,
    /// Each [`KeyEnd`] that is not the default.
    keys: KeySet,
}

/// What the applied records of a key end with.
#[derive(Clone, Copy, PartialEq, Message)]
struct KeyEnd {
    #[prost(message, optional, tag = "1")]
    last_deletion: Option<Position>,
    /// No row follows that deletion.
    #[prost(bool, tag = "2")]
    is_deleted: bool,
    /// Nor has the target accepted it.
    #[prost(bool, tag = "3")]
    is_refused: bool,
    /// The last record, if it needs a repair.
    #[prost(int64, optional, tag = "4")]
    unrepaired: Option<i64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Replayed {
    Delivered,
    Omitted,
    /// With the position of the deletion.
    Retracted(Position),
}

impl Replay {
    pub(super) fn new(task: &Task, applied: &[Position], retracts: bool) -> Replay {
        Replay { applied: applied.to_vec(), retracts, keys: KeySet::new(task.pipelines.backend.clone()) }
    }

    /// Reads the applied records. `writers` must not have read any.
    pub(super) async fn read(
        &mut self,
        (task, Progress { topic, .. }): (&Task, &Progress<'_>),
        (decoder, mut writers): (&RowDecoder<'_>, Option<&mut Writers<'_>>),
        (rejections, waiting): (&mut RejectionIndex, &BTreeSet<(i32, i64)>),
    ) -> Result<()> {
        for Position { partition, offset, .. } in self.applied.clone() {
            let scan = task.scan_polls(topic.partition(partition), 0..offset + 1, async |records| {
                if let Some(writers) = &mut writers {
                    writers.prepare(&records).await?;
                }
                for record in records.iter().filter(|it| !decoder.is_misplaced(it, topic.partition_count)) {
                    let (delivery, repair) = writers.as_mut().map(|it| it.take(record)).unwrap_or_default();
                    let Some(key) = &record.key else { continue };
                    let previous = self.key_end(key)?;
                    let mut end = KeyEnd { unrepaired: repair.map(|_| record.offset), ..previous };
                    match delivery {
                        Delivery::Skipped => {}
                        Delivery::Unchanged if record.value.is_none() => {
                            let position = undecoded(record).position;
                            (end.last_deletion, end.is_deleted) = (Some(position), true);
                            end.is_refused =
                                waiting.contains(&(partition, record.offset)) || rejections.contains(position)?;
                        }
                        Delivery::Unchanged | Delivery::Replaced(_) => {
                            (end.is_deleted, end.is_refused) = (false, false)
                        }
                    }
                    if end != previous {
                        self.keys.set_value(key, Some(&end.encode_to_vec()))?;
                    }
                }
                Ok(())
            });
            scan.await?;
        }
        Ok(())
    }

    fn key_end(&mut self, key: &[u8]) -> Result<KeyEnd> {
        KeyEnd::decode(&self.keys.value(key)?.unwrap_or_default()[..]).map_err(unreadable)
    }

    /// `None` for a record that the target has not applied.
    fn key_end_of(&mut self, record: &ConsumerRecord) -> Result<Option<KeyEnd>> {
        let key = record.key.as_ref().filter(|_| record.offset < next_offset(&self.applied, record.partition));
        key.map(|key| self.key_end(key)).transpose()
    }

    pub(super) fn decide(&mut self, record: &ConsumerRecord) -> Result<Replayed> {
        let Some(end) = self.key_end_of(record)? else { return Ok(Replayed::Delivered) };
        Ok(match end.last_deletion.filter(|it| record.offset <= it.offset) {
            None => Replayed::Delivered,
            Some(deletion) if record.offset == deletion.offset && end.is_refused => Replayed::Delivered,
            Some(deletion) if self.retracts && end.is_deleted && record.value.is_some() => {
                Replayed::Retracted(deletion)
            }
            Some(_) => Replayed::Omitted,
        })
    }

    /// Whether a later record has made the repair of this one unnecessary.
    pub(super) fn is_repaired(&mut self, record: &ConsumerRecord) -> Result<bool> {
        Ok(self.key_end_of(record)?.is_some_and(|it| it.unrepaired != Some(record.offset)))
    }
}
