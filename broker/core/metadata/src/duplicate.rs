//! Records that are rejected when they are applied a second time.
//!
//! A proposer that gets no response proposes its records again, so an entry can be committed twice.
//! The proposer then sees only the outcomes of the second entry. They cannot be changed where
//! records are applied, because every release must derive the same image from a log.

use super::apply::RecordError;
use super::record::{Kind, Record};

impl Record {
    /// Whether `error` is the rejection that this record gets if it has just been applied.
    pub fn is_rejected_as_duplicate(&self, error: &RecordError) -> bool {
        match (&self.kind, error) {
            (Some(Kind::PartitionsAdded(record)), RecordError::PartitionsChanged { expected, current }) => {
                usize::try_from(current - expected) == Ok(record.partitions.len())
            }
            (Some(Kind::PartitionReassigned(record)), RecordError::NoReassignment) => record.target.is_none(),
            (Some(Kind::TopicDeleted(_)), RecordError::UnknownTopic(_))
            | (Some(Kind::CredentialRemoved(_)), RecordError::UnknownCredential)
            | (Some(Kind::BrokerUnregistered(_)), RecordError::UnknownBroker(_)) => true,
            _ => false,
        }
    }
}
