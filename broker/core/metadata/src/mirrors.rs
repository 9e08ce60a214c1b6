//! Mirrors and their topics (docs/internals/mirrors.md).

use std::sync::Arc;

use leat_protocol::Uuid;
use prost::Message as _;

use super::apply::{Outcome, RecordError, topic_id};
use super::image::Image;
use super::level::MIRROR_LEVEL;
use super::record::{
    Mirror, MirrorChange, MirrorChanged, MirrorState, MirroredPartition, MirroredPartitionUpdate, MirroredTopic,
    MirroredTopicUpdate,
};

const COUNT_MAX: usize = 32;
const BYTES_MAX: usize = 1 << 20;

/// While a mirror copies a registry, other schemas get ids from here on, which that registry will not assign.
pub const OWN_SCHEMA_ID_MIN: i32 = 1_000_000_000;

/// Why a change of a mirror was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MirrorError {
    #[error("A mirror of this name exists.")]
    Exists,
    #[error("The mirror was changed or deleted meanwhile; repeat the command.")]
    Changed,
    #[error("The mirror has topics that are not promoted: promote them, fail over, or delete them first.")]
    HasTopics,
    #[error("A cluster has at most {COUNT_MAX} mirrors, each of at most {BYTES_MAX} bytes.")]
    Full,
}

impl Image {
    /// Ordered by name.
    pub fn mirrors(&self) -> impl Iterator<Item = &Arc<Mirror>> {
        self.mirrors.values()
    }

    pub fn mirror(&self, name: &str) -> Option<&Arc<Mirror>> {
        self.mirrors.get(name)
    }

    /// The topics of a mirror with their ids, including the promoted ones.
    pub fn topics_of_mirror<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (Uuid, &'a Arc<MirroredTopic>)> {
        self.mirrored_topics.iter().filter(move |(_, it)| it.mirror == name).map(|(id, it)| (*id, it))
    }

    pub fn mirrored_topic(&self, id: Uuid) -> Option<&Arc<MirroredTopic>> {
        self.mirrored_topics.get(&id)
    }

    /// Whether only a mirror writes the topic.
    pub fn is_mirrored(&self, id: Uuid) -> bool {
        self.mirrored_topic(id).is_some_and(|it| it.state() != MirrorState::Promoted)
    }

    /// The lowest id of a schema that is not imported.
    pub(super) fn schema_id_min(&self) -> i32 {
        let copies = self.mirrors().any(|it| it.has_registry && it.state() != MirrorState::Promoted);
        if copies { OWN_SCHEMA_ID_MIN } else { 1 }
    }

    pub(super) fn change_mirror(&mut self, record: &MirrorChanged) -> Result<Outcome, RecordError> {
        if self.level() < MIRROR_LEVEL {
            return Err(RecordError::Invalid("mirrors need feature level 6"));
        }
        match record.change.as_ref().ok_or(RecordError::Invalid("its change is unknown"))? {
            MirrorChange::Store(mirror) => self.store_mirror(mirror)?,
            MirrorChange::Delete(name) => {
                let ids = Vec::from_iter(self.topics_of_mirror(name).map(|(id, _)| id));
                if ids.iter().any(|id| self.is_mirrored(*id)) {
                    return Err(MirrorError::HasTopics.into());
                }
                for id in ids {
                    self.mirrored_topics.remove(&id);
                }
                self.mirrors.remove(name);
            }
            MirrorChange::AddTopic(topic) => {
                let id = topic_id(&topic.topic_id)?;
                self.topic_by_id(id).ok_or(RecordError::UnknownTopic(id))?;
                let mirror = self.mirror(&topic.mirror).filter(|it| it.state() == MirrorState::Following);
                mirror.ok_or(MirrorError::Changed)?;
                self.mirrored_topics.entry(id).or_insert_with(|| Arc::new(topic.clone()));
            }
            MirrorChange::UpdateTopic(update) => self.update_mirrored_topic(update)?,
        }
        Ok(Outcome::Done)
    }

    fn store_mirror(&mut self, mirror: &Mirror) -> Result<(), MirrorError> {
        match (self.mirror(&mirror.name), mirror.version) {
            (None, 0) if self.mirrors.len() >= COUNT_MAX => return Err(MirrorError::Full),
            (None, 0) => {}
            (Some(_), 0) => return Err(MirrorError::Exists),
            (Some(old), version) if old.version == version => {}
            _ => return Err(MirrorError::Changed),
        }
        if mirror.encoded_len() > BYTES_MAX {
            return Err(MirrorError::Full);
        }
        // A topic may have been added since the promotion was planned.
        if mirror.state() == MirrorState::Promoted
            && self.topics_of_mirror(&mirror.name).any(|it| self.is_mirrored(it.0))
        {
            return Err(MirrorError::Changed);
        }
        self.mirrors.insert(mirror.name.clone(), Arc::new(Mirror { version: mirror.version + 1, ..mirror.clone() }));
        Ok(())
    }

    fn update_mirrored_topic(&mut self, update: &MirroredTopicUpdate) -> Result<(), RecordError> {
        let id = topic_id(&update.topic_id)?;
        let topic = self.mirrored_topics.get_mut(&id).ok_or(RecordError::UnknownTopic(id))?;
        if topic.state() != MirrorState::Promoted {
            let topic = Arc::make_mut(topic);
            topic.state = update.state.unwrap_or(topic.state);
            update.partitions.iter().for_each(|(index, it)| topic.partitions.entry(*index).or_default().update(it));
        }
        Ok(())
    }

    /// For an image that becomes another cluster's.
    pub(super) fn inherit_mirrors(&mut self) {
        let inherit =
            |it: &Arc<Mirror>| (it.name.clone(), Arc::new(Mirror { is_inherited: true, ..Mirror::clone(it) }));
        self.mirrors = self.mirrors().map(inherit).collect();
    }
}

impl MirroredPartition {
    /// The source's epoch of the record before `end_offset`, if it is known.
    pub fn epoch_before(&self, end_offset: i64) -> Option<i32> {
        self.epochs.iter().rfind(|it| it.start_offset < end_offset).map(|it| it.epoch)
    }

    fn update(&mut self, update: &MirroredPartitionUpdate) {
        // A deposed leader may repeat an earlier epoch.
        if let Some(new) = update.epoch.filter(|new| self.epochs.last().is_none_or(|last| last.epoch < new.epoch)) {
            self.epochs.retain(|it| it.start_offset < new.start_offset);
            self.epochs.drain(..self.epochs.len().saturating_sub(1));
            self.epochs.push(new);
        }
        self.caught_up_ms = self.caught_up_ms.max(update.caught_up_ms.unwrap_or(0));
        self.skips_below = update.skips_below.unwrap_or(self.skips_below);
        self.promoted_offset = update.promoted_offset.unwrap_or(self.promoted_offset);
        if let Some(reason) = &update.stop_reason {
            self.stop_reason.clone_from(reason);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::SourceEpoch;

    #[test]
    fn an_epoch_without_records_does_not_displace_that_of_the_last_record() {
        let mut partition = MirroredPartition::default();
        for (epoch, start_offset) in [(0, 0), (1, 10), (2, 20), (3, 20), (1, 10)] {
            let epoch = Some(SourceEpoch { epoch, start_offset });
            partition.update(&MirroredPartitionUpdate { epoch, ..MirroredPartitionUpdate::default() });
        }
        assert_eq!([10, 20, 21].map(|end| partition.epoch_before(end)), [None, Some(1), Some(3)]);
    }
}
