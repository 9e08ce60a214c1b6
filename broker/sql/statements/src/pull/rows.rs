//! Reduces the records of a table to its rows, in a state store, which sorts and spills them.
//!
//! Writers with different partitioners put a key into several partitions. Then
//! [`leat_operators::upsert_rank`] decides, as in a graph.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use leat_formats::schema::VisibleSchemas;
use leat_formats::{Decoder, Warning, Warnings};
use leat_operators::stage::{Emission, StageError};
use leat_planner::compile::Pull;
use leat_sql_runtime::Pipelines;
use leat_sql_runtime::account::Reservation;
use leat_sql_runtime::query::{KeyRange, KeyedRecord};
use leat_state::{Entries, Group, Store};
use leat_values::overflow;

use super::version::{self, Version};
use crate::Failure;
use crate::query::{Step, Steps, known_schemas};

/// The newest record of each row in each partition.
const VERSIONS: Group<'static> = Group { table: 0, key: &[] };

/// The rows by the bytes of their keys, if those do not identify them.
const SORTED_ROWS: Group<'static> = Group { table: 1, key: &[] };

/// How many entries are read from the store at once.
const SCAN_ENTRIES_MAX: usize = 256;

/// A key and a value of the store.
type Entry = (Vec<u8>, Vec<u8>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Loading,
    Reading(Group<'static>),
    Done,
}

pub(super) struct TableRows {
    pull: Pull,
    decoder: Decoder,
    store: Store,
    phase: Phase,
    pub(super) range: KeyRange,
    /// The lowest `keys_max` keys so far, and their size.
    first_keys: BTreeSet<Bytes>,
    first_key_bytes: usize,
    /// The records that are not yet stored, and their partition.
    page: VecDeque<KeyedRecord>,
    partition: i32,
    has_latest_schemas: bool,
    /// The entries that were last read from the store, and how many of them are consumed.
    entries: Entries,
    position: usize,
    /// The entry that wins so far among those of one row.
    newest: Option<Entry>,
    /// Whether the timestamps of some key did not decide between its partitions.
    has_ties: bool,
}

impl TableRows {
    pub(super) fn new(
        pipelines: &Pipelines,
        pull: &Pull,
        range: KeyRange,
        warnings: &Warnings,
    ) -> Result<TableRows, Failure> {
        let mut decoder = Decoder::with_warnings(&pull.source(), &pipelines.schemas, warnings)?;
        decoder.set_visible_schemas(known_schemas(&pipelines.schemas));
        Ok(TableRows {
            pull: pull.clone(),
            decoder,
            store: Store::new(pipelines.backend.clone()),
            phase: Phase::Loading,
            range,
            first_keys: BTreeSet::new(),
            first_key_bytes: 0,
            page: VecDeque::new(),
            partition: 0,
            has_latest_schemas: false,
            entries: Entries::default(),
            position: 0,
            newest: None,
            has_ties: false,
        })
    }

    pub(super) fn push(&mut self, partition: i32, records: Vec<KeyedRecord>) {
        (self.partition, self.page, self.has_latest_schemas) = (partition, records.into(), false);
    }

    /// All records have been pushed.
    pub(super) fn end(&mut self) {
        self.phase = Phase::Reading(VERSIONS);
    }

    fn load_record(&mut self) -> Result<Step, StageError> {
        if self.store.needs_maintenance() {
            self.store.maintain()?;
        }
        let Some(record) = self.page.pop_front() else { return Ok(Step::Idle) };
        if !self.admit(&record.key) {
            return Ok(Step::Paused);
        }
        let headers = record.headers();
        let input = record.input(self.partition, &headers);
        if !self.has_latest_schemas && self.decoder.lacks_schema(&input) {
            self.page.push_front(record);
            return Ok(Step::AwaitsSchemas);
        }
        self.decoder.warnings().next_record();
        let key = version::entry_key(&self.pull.table, &mut self.decoder, &input);
        let watched = overflow::watch(|| version::entry_value(&self.pull, &mut self.decoder, &input));
        self.store.put(VERSIONS, &key, &self.decoder.warnings().count_overflows(watched))?;
        Ok(Step::Paused)
    }

    /// Narrows the range to its first keys. Returns whether it then contains `key`.
    fn admit(&mut self, key: &[u8]) -> bool {
        if let Some(keys_max) = self.range.keys_max.filter(|_| self.range.contains(key))
            && self.first_keys.insert(Bytes::copy_from_slice(key))
        {
            self.first_key_bytes += key.len();
            if self.first_keys.len() > keys_max as usize {
                self.first_key_bytes -= self.first_keys.pop_last().map_or(0, |key| key.len());
                self.range.last = self.range.last.iter().chain(self.first_keys.last()).min().cloned();
            }
        }
        self.range.contains(key)
    }

    fn next_entry(&mut self, group: Group<'_>) -> Result<Option<Entry>, StageError> {
        if self.position == self.entries.len() {
            let from = self.entries.last().map_or_else(Vec::new, |(key, _)| [key, &[0]].concat());
            self.store.scan(group, &from, SCAN_ENTRIES_MAX, &mut self.entries)?;
            self.position = 0;
        }
        let entry = self.entries.get(self.position).map(|(key, value)| (key.to_vec(), value.to_vec()));
        self.position += usize::from(entry.is_some());
        Ok(entry)
    }

    /// Reads one version. Returns the winner of the previous row if that row has no more.
    fn reconcile(&mut self) -> Result<Option<Entry>, StageError> {
        let Some(entry) = self.next_entry(VERSIONS)? else {
            self.phase = Phase::Reading(SORTED_ROWS);
            return Ok(self.newest.take());
        };
        let Some((key, value)) = &self.newest else { return Ok(self.newest.replace(entry)) };
        if version::identity(key)? != version::identity(&entry.0)? {
            return Ok(self.newest.replace(entry));
        }
        let (newest, next) = (Version::decode(value)?, Version::decode(&entry.1)?);
        if next.rank() > newest.rank() {
            self.has_ties |= newest.ties_with(&next);
            self.newest = Some(entry);
        } else {
            self.has_ties |= next.ties_with(&newest);
        }
        Ok(None)
    }

    /// The next row in the order of the results, if this step finds one.
    fn read_row(&mut self, group: Group<'_>) -> Result<Option<Vec<u8>>, StageError> {
        if group == SORTED_ROWS {
            let entry = self.next_entry(group)?;
            self.phase = if entry.is_some() { self.phase } else { Phase::Done };
            return Ok(entry.map(|(_, value)| value));
        }
        let Some((key, value)) = self.reconcile()? else { return Ok(None) };
        let row = Version::decode(&value)?;
        if version::has_unique_keys(&self.pull.table) {
            // A key beyond the range was stored before that was narrowed, and may lack later records.
            let is_in_range = self.range.contains(row.key);
            return Ok(is_in_range.then_some(value));
        }
        if !row.is_absent() {
            // Headers that name other schemas can give the same bytes several identities.
            let mut sort_key = Vec::new();
            version::put_escaped(&mut sort_key, row.key);
            sort_key.extend(key);
            self.store.put(SORTED_ROWS, &sort_key, &value)?;
        }
        Ok(None)
    }
}

impl Steps for TableRows {
    fn step(&mut self, out: &mut Vec<Emission>) -> Result<Step, Failure> {
        match self.phase {
            Phase::Loading => Ok(self.load_record()?),
            Phase::Reading(group) => {
                if let Some(row) = self.read_row(group)? {
                    Version::decode(&row)?.emit(&self.pull, out)?;
                }
                Ok(Step::Paused)
            }
            Phase::Done => Ok(Step::Idle),
        }
    }

    fn warnings(&self) -> Vec<Warning> {
        self.decoder.warnings().counts()
    }

    fn has_ties(&self) -> bool {
        self.has_ties
    }

    fn set_latest_schemas(&mut self, sequence_max: u64) {
        self.decoder.set_visible_schemas(VisibleSchemas { sequence_max, end_offset: 0 });
        self.has_latest_schemas = true;
    }

    fn measure(&mut self, reservation: &mut Reservation) -> Result<(), Failure> {
        reservation.set((self.entries.memory_bytes() + self.first_key_bytes) as u64);
        reservation.set_state(self.store.memory_bytes(), self.store.disk_bytes());
        Ok(())
    }
}
