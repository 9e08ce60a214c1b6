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
use crate::topic::Topic;

pub(super) struct Replay {
    pub(super) applied: Vec<Position>,
    retraction: Option<OwnRows>,
    /// Each [`KeyEnd`] that is not the default.
    keys: KeySet,
}

/// Which row of a deleted key is the sink's, in a target that may have old rows again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OwnRows {
    /// One that the topic has.
    Written,
    /// Or any if the topic has none. The sink may continue a dump, and applies such a tombstone when it first reads it.
    WrittenOrUnknown,
}

impl OwnRows {
    pub(super) fn of(task: &Task, topic: &Topic, decoder: &RowDecoder<'_>) -> OwnRows {
        if !decoder.has_own_topic() {
            return OwnRows::WrittenOrUnknown;
        }
        let catalog = task.pipelines.catalog(&task.server.image());
        let mut graphs = catalog.writers(topic.id).map(|it| it.plan.as_ref().and_then(|it| it.graph())).peekable();
        match graphs.peek().is_some() && graphs.all(|it| it.is_some_and(|it| it.may_continue_dump())) {
            true => OwnRows::WrittenOrUnknown,
            false => OwnRows::Written,
        }
    }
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
    /// The replay has retracted a row.
    #[prost(bool, tag = "5")]
    has_retraction: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Replayed {
    Delivered,
    Omitted,
    /// With the position of the deletion.
    Retracted(Position),
}

impl Replay {
    pub(super) fn new(task: &Task, applied: &[Position], retraction: Option<OwnRows>) -> Replay {
        Replay { applied: applied.to_vec(), retraction, keys: KeySet::new(task.pipelines.backend.clone()) }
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
        let Some(deletion) = end.last_deletion.filter(|it| record.offset <= it.offset) else {
            return Ok(Replayed::Delivered);
        };
        let is_deletion = record.offset == deletion.offset;
        let is_retracted = match self.retraction.filter(|_| end.is_deleted) {
            _ if is_deletion && end.is_refused => return Ok(Replayed::Delivered),
            None => false,
            Some(OwnRows::Written) => record.value.is_some(),
            Some(OwnRows::WrittenOrUnknown) => record.value.is_some() || (is_deletion && !end.has_retraction),
        };
        Ok(if is_retracted { Replayed::Retracted(deletion) } else { Replayed::Omitted })
    }

    /// A record that was to be retracted has turned out to be a row.
    pub(super) fn note_retraction(&mut self, record: &ConsumerRecord) -> Result<()> {
        let Some(key) = record.key.as_ref().filter(|_| self.retraction == Some(OwnRows::WrittenOrUnknown)) else {
            return Ok(());
        };
        let end = KeyEnd { has_retraction: true, ..self.key_end(key)? };
        self.keys.set_value(key, Some(&end.encode_to_vec()))
    }

    /// Whether a later record has made the repair of this one unnecessary.
    pub(super) fn is_repaired(&mut self, record: &ConsumerRecord) -> Result<bool> {
        Ok(self.key_end_of(record)?.is_some_and(|it| it.unrepaired != Some(record.offset)))
    }
}
