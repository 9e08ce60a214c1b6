//! What a task commits with its records.

use leat_connector_api::{Error, Result, Table};

use super::fingerprint::Fingerprint;

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Position {
    #[prost(uint64, tag = "1")]
    pub(super) system_id: u64,
    #[prost(uint32, tag = "2")]
    pub(super) timeline: u32,
    #[prost(uint32, tag = "3")]
    pub(super) publication_oid: u32,
    /// No transaction that committed before it is needed again.
    #[prost(uint64, tag = "4")]
    pub(super) lsn: u64,
    /// The tables whose changes are read. Any other needs a snapshot.
    #[prost(message, repeated, tag = "5")]
    pub(super) tables: Vec<TablePosition>,
    /// While the keys of a truncated table are deleted, the commit LSN of that transaction plus 1.
    #[prost(uint64, tag = "6")]
    pub(super) truncation_lsn: u64,
}

/// The last change in a table's topic. The LSN of a row would not do: it can repeat or decrease.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct TablePosition {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) id: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub(super) resync_id: u64,
    /// Of the transaction, or the consistent point of the snapshot.
    #[prost(uint64, tag = "3")]
    pub(super) commit_lsn: u64,
    /// How many of that transaction's changes to this table are written.
    #[prost(uint64, tag = "4")]
    pub(super) changes: u64,
    #[prost(message, required, tag = "5")]
    pub(super) fingerprint: Fingerprint,
    /// If it is not 0, the stream has passed changes of the table, and the slot retains the WAL from here on.
    #[prost(uint64, tag = "6")]
    pub(super) resume_lsn: u64,
    /// The table needs a snapshot, after the changes that precede it.
    #[prost(bool, tag = "7")]
    pub(super) is_stale: bool,
}

impl Position {
    pub(super) fn parse(bytes: &[u8]) -> Result<Position> {
        prost::Message::decode(bytes)
            .map_err(|_| Error::fatal("the stored position is invalid; drop the tables and create them again"))
    }

    /// The table whose options name the task's database and publication.
    pub(super) fn main_table<'a>(&self, tables: &'a [Table]) -> Option<&'a Table> {
        tables.iter().min_by_key(|it| (self.index_of(it).is_none(), it.is_paused))
    }

    pub(super) fn index_of(&self, table: &Table) -> Option<usize> {
        self.tables.iter().position(|it| it.belongs_to(table))
    }

    /// Whether a table's topic has a whole snapshot, which no statement in PostgreSQL has outdated.
    pub(super) fn has_snapshot(&self, table: &Table) -> bool {
        self.index_of(table).is_some_and(|entry| !self.tables[entry].is_stale)
    }

    /// Whether a table's topic has its snapshot and every change since.
    pub(super) fn is_complete(&self, table: &Table) -> bool {
        self.index_of(table).is_some_and(|entry| self.tables[entry].is_complete())
    }

    /// Where the first change is that the stream has passed.
    pub(super) fn resume_lsn(&self) -> u64 {
        self.tables.iter().map(|it| it.resume_lsn).filter(|lsn| *lsn > 0).min().unwrap_or(u64::MAX)
    }

    /// Goes back to the first change of a table that the stream has passed. The others skip what they have.
    pub(super) fn rewind_for(&mut self, entry: usize) {
        if let lsn @ 1.. = std::mem::take(&mut self.tables[entry].resume_lsn) {
            self.lsn = self.lsn.min(lsn);
        }
    }

    /// The consistent point of the first snapshot that the stream has yet to reach.
    pub(super) fn next_snapshot_lsn(&self) -> Option<u64> {
        self.tables.iter().filter(|it| it.changes == 0 && it.commit_lsn > self.lsn).map(|it| it.commit_lsn).min()
    }

    /// No topic has a part of a transaction, or a snapshot that the stream has yet to reach.
    pub(super) fn is_at_boundary(&self) -> bool {
        self.written_lsn().max(self.truncation_lsn) <= self.lsn
    }

    /// The topics reflect no WAL from here on.
    pub(super) fn written_lsn(&self) -> u64 {
        self.tables.iter().map(|it| it.commit_lsn.saturating_add(it.changes.min(1))).max().unwrap_or(0)
    }
}

impl TablePosition {
    pub(super) fn is_complete(&self) -> bool {
        !self.is_stale && self.resume_lsn == 0
    }

    pub(super) fn belongs_to(&self, table: &Table) -> bool {
        self.id == table.id.as_bytes() && self.resync_id == table.resync_id
    }
}

pub(super) fn parse_lsn(text: &str) -> Result<u64> {
    let half = |digits| u32::from_str_radix(digits, 16).ok().map(u64::from);
    let lsn = text.split_once('/').and_then(|(high, low)| Some((half(high)? << 32) | half(low)?));
    lsn.ok_or_else(|| Error::transient("PostgreSQL has sent an invalid LSN"))
}

pub(super) fn format_lsn(lsn: u64) -> String {
    format!("{:X}/{:X}", lsn >> 32, lsn & 0xffff_ffff)
}
