//! Tells from which topic id a record came. [`ConsumerRecord`] is a released struct that can get no
//! further field, so the records of each topic id share one copy of the name, whose address identifies it.

use std::collections::HashMap;

use leat_protocol::{Str, Uuid};

use super::ConsumerRecord;
use crate::topic_name::intern;

#[derive(Debug, Default)]
pub(super) struct RecordNames(HashMap<Str, Vec<(Uuid, Str)>>);

impl RecordNames {
    /// Returns the name for the records of this topic.
    pub(super) fn name(&mut self, topic: &Str, topic_id: Uuid) -> Str {
        let copies = self.0.entry(topic.clone()).or_default();
        if let Some((_, name)) = copies.iter().rfind(|(id, _)| *id == topic_id) {
            return name.clone();
        }
        let copy = Str::from(topic.to_string());
        let name = if copies.is_empty() { intern(&copy) } else { copy };
        copies.push((topic_id, name.clone()));
        name
    }

    /// The newest topic of this name from which records were fetched.
    pub(super) fn last_topic_id(&self, topic: &Str) -> Option<Uuid> {
        self.0.get(topic)?.last().map(|(topic_id, _)| *topic_id)
    }

    /// `None` if the application has built the record itself.
    pub(super) fn topic_id(&self, record: &ConsumerRecord) -> Option<Uuid> {
        let copy = self.0.get(&record.topic)?.iter().rfind(|(_, name)| name.as_ptr() == record.topic.as_ptr());
        copy.map(|(topic_id, _)| *topic_id)
    }
}
