//! Preconditions of the records that the cluster proposes by itself. Operators' changes are planned
//! on any broker, so one can commit between such a record's plan and its entry. The operator's
//! change then wins: the record is rejected. Likewise, of two statements that are compiled without
//! each other on different brokers, the later one is rejected.

use super::apply::{RecordError, topic_id};
use super::image::Image;
use super::record::{Kind, Precondition, Record, StatementVersion, StatementVersions};

/// The rejection of a record whose precondition does not hold.
pub const OUTDATED_PLAN: RecordError = RecordError::Invalid("the cluster has changed since it was planned");

impl Image {
    /// A record that is rejected if the brokers' modes, or the partition that it reassigns, differ
    /// from this image's when it is applied. A drop is also rejected after a new statement, which may need what it drops.
    pub fn conditional(&self, kind: Kind) -> Record {
        let precondition = Some(Box::new(self.precondition_of(&kind)));
        Record { precondition, ..Record::from(kind) }
    }

    /// The current generations of some statements. With `excludes_new`, any new statement counts as a change of them.
    pub fn statement_versions<'a>(
        &self,
        names: impl IntoIterator<Item = &'a str>,
        excludes_new: bool,
    ) -> StatementVersions {
        let version = |name: &str| {
            let (number, created_ms) = self.statement(name).map_or((0, 0), |it| (it.number, it.created_ms));
            StatementVersion { name: name.to_owned(), number, created_ms }
        };
        let next_number = excludes_new.then_some(self.next_statement_number);
        StatementVersions { versions: names.into_iter().map(version).collect(), next_number }
    }

    /// A [conditional](Image::conditional) record that is also rejected if these statements have changed.
    pub fn conditional_on(&self, kind: Kind, statements: StatementVersions) -> Record {
        let precondition = Precondition { statements: Some(statements), ..self.precondition_of(&kind) };
        Record { precondition: Some(Box::new(precondition)), ..Record::from(kind) }
    }

    pub(super) fn check_precondition(&self, record: &Record) -> Result<(), RecordError> {
        let (Some(kind), Some(expected)) = (&record.kind, &record.precondition) else { return Ok(()) };
        let statements = expected
            .statements
            .as_ref()
            .map(|it| self.statement_versions(it.versions.iter().map(|it| it.name.as_str()), it.next_number.is_some()));
        if (Precondition { statements, ..self.precondition_of(kind) }) == **expected {
            Ok(())
        } else {
            Err(OUTDATED_PLAN)
        }
    }

    fn precondition_of(&self, kind: &Kind) -> Precondition {
        let mut precondition = Precondition {
            inactive_brokers: self.inactive_brokers().copied().collect(),
            removed_broker_count: self.removed_brokers.len() as u64,
            ..Precondition::default()
        };
        if let Kind::StatementDropped(_) = kind {
            precondition.next_statement_number = self.next_statement_number;
        }
        if let Kind::PartitionReassigned(record) = kind
            && let Some(topic) = topic_id(&record.topic_id).ok().and_then(|id| self.topic_by_id(id))
            && let Some(partition) = topic.partition(record.partition)
        {
            precondition.replica_ids = partition.target_ids();
            precondition.is_reassigning = partition.reassignment.is_some();
            precondition.is_pinned = partition.is_pinned;
        }
        precondition
    }
}
