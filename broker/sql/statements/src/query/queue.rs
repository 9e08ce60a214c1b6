//! The entries that a query has read and not yet applied, and the schemas that they see. No replica
//! has to agree with a query, so it decides that by itself.

use std::collections::VecDeque;

use leat_formats::schema::{Schemas, VisibleSchemas};
use leat_operators::ScanInput;
use leat_protocol::records::BatchHeader;

/// Entries of one input.
#[derive(Debug, Default)]
pub(super) struct EntryQueue {
    pub(super) input: usize,
    pub(super) entries: VecDeque<ScanInput>,
    /// The offset after the entries.
    end_offset: i64,
}

impl EntryQueue {
    pub(super) fn new(input: usize, entries: Vec<ScanInput>) -> EntryQueue {
        let end_offset = |entry: &ScanInput| match entry {
            ScanInput::Batch { batch, .. } => BatchHeader::parse(batch).ok().map(|header| header.next_offset()),
            _ => None,
        };
        EntryQueue {
            input,
            end_offset: entries.iter().rev().find_map(end_offset).unwrap_or(0),
            entries: entries.into(),
        }
    }

    /// The schemas of these entries, once this broker has caught up with the metadata.
    pub(super) fn latest_schemas(&self, sequence_max: u64) -> VisibleSchemas {
        VisibleSchemas { sequence_max, end_offset: self.end_offset }
    }
}

/// The schemas that this broker has now. A record that names another one still waits.
pub(crate) fn known_schemas(schemas: &Schemas) -> VisibleSchemas {
    VisibleSchemas { sequence_max: schemas.sequence(), end_offset: 0 }
}
