//! The logs that a data directory has held (docs/internals/disk.md, "`inventory`"). Without this list, a
//! partition whose directory was deleted looks like one that was never written, and a restored one
//! like the original.
//!
//! A record is appended after the fact it describes is durable, and is not itself synced: losing it
//! hides a later loss, but never reports one that did not happen.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use uuid::Uuid;

use crate::env::Env;
use crate::error::{Error, Result};
use crate::frame::{self, FieldReader, HEADER_LEN, Kind};
use crate::fs::{self, File, Mode};
use crate::hard_state::GroupId;
use crate::ownership;

const FILE_NAME: &str = "inventory";
const RECORD_LEN: usize = 48;

/// The file is rewritten when it has at least this many records and more than half are superseded.
const REWRITE_RECORDS_MIN: usize = 1024;

/// The inventory's record of one log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InventoryEntry {
    pub replica_id: u64,
    /// [`Stat::birth_time`](crate::fs::Stat::birth_time) of the log's directory.
    pub birth_time: u64,
    /// Raft index up to which the log is known to have had every entry; 0 if it is unknown whether
    /// it had any.
    pub index: u64,
}

impl InventoryEntry {
    /// Returns the entry for a log that may have had entries, and whose directory is gone.
    pub fn lost(replica_id: u64) -> InventoryEntry {
        InventoryEntry { replica_id, birth_time: 0, index: 1 }
    }
}

/// The inventory of a data directory. If the file does not exist, it is empty and ignores updates
/// until [`Inventory::create`] is called.
#[derive(Debug)]
pub struct Inventory {
    env: Env,
    path: PathBuf,
    file: Option<Arc<dyn File>>,
    logs: HashMap<GroupId, InventoryEntry>,
    /// Number of records in the file, including unreadable ones.
    records: usize,
    was_intact: bool,
}

impl Inventory {
    /// Loads the inventory if it exists, skipping corrupt records.
    pub fn open(env: &Env, directory: &Path) -> Result<Inventory> {
        let path = directory.join(FILE_NAME);
        let mut inventory =
            Inventory { env: env.clone(), path, file: None, logs: HashMap::new(), records: 0, was_intact: false };
        let bytes = match frame::read(&*env.fs, &inventory.path) {
            Ok(Some(bytes)) => bytes,
            Err(error) if !error.is_unreadable() => return Err(error),
            Ok(None) | Err(_) => return Ok(inventory),
        };
        match frame::decode(&inventory.path, Kind::INVENTORY, &bytes) {
            Err(error @ Error::NewerFormat { .. }) => return Err(error),
            Err(error) => tracing::warn!(%error, "the inventory of logs is corrupt; recreating it"),
            Ok((_, records)) => {
                let parsed = Vec::from_iter(records.chunks_exact(RECORD_LEN).map(|it| parse(&inventory.path, it)));
                inventory.was_intact = parsed.iter().all(Option::is_some);
                inventory.logs = parsed.into_iter().flatten().collect();
                inventory.records = records.len() / RECORD_LEN;
                inventory.reopen()?;
            }
        }
        Ok(inventory)
    }

    /// Removes the file, so that the directory starts a new history.
    pub(crate) fn remove(env: &Env, directory: &Path) -> Result<()> {
        ownership::remove(&*env.fs, &directory.join(FILE_NAME))
    }

    pub fn exists(&self) -> bool {
        self.file.is_some()
    }

    /// Whether the file existed when it was opened, and had no corrupt record.
    pub fn was_intact(&self) -> bool {
        self.was_intact
    }

    /// Replaces the inventory with these logs. Durable on return.
    pub fn create(&mut self, logs: HashMap<GroupId, InventoryEntry>) -> Result<()> {
        let mut bytes = frame::encode(Kind::INVENTORY, &[]);
        logs.iter().for_each(|(group, entry)| bytes.extend(encode_record(*group, *entry)));
        ownership::replace(&*self.env.fs, &self.path, &bytes)?;
        (self.records, self.logs) = (logs.len(), logs);
        self.reopen()
    }

    /// Returns the entry for a replica's log.
    pub fn get(&self, group: GroupId, replica_id: u64) -> Option<InventoryEntry> {
        self.logs.get(&group).copied().filter(|entry| entry.replica_id == replica_id)
    }

    /// Records a log, replacing the group's previous entry.
    pub fn record(&mut self, group: GroupId, entry: InventoryEntry) -> Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        if self.logs.insert(group, entry) == Some(entry) {
            return Ok(());
        }
        if self.records >= REWRITE_RECORDS_MIN && self.records > 2 * self.logs.len() {
            return self.create(self.logs.clone());
        }
        let position = (HEADER_LEN + self.records * RECORD_LEN) as u64;
        fs::write_all_at(&**file, &encode_record(group, entry), position)
            .map_err(|e| Error::io("write", &self.path, e))?;
        self.records += 1;
        Ok(())
    }

    /// Removes a group. Its records remain until the file is next rewritten.
    pub fn forget(&mut self, group: GroupId) {
        self.logs.remove(&group);
    }

    /// Removes all groups for which `should_retain` is false, like [`Inventory::forget`].
    pub fn retain(&mut self, should_retain: impl Fn(&GroupId) -> bool) {
        self.logs.retain(|group, _| should_retain(group));
    }

    /// Makes all records durable.
    pub fn sync(&self) -> Result<()> {
        self.file.as_ref().map_or(Ok(()), |file| file.sync_data().map_err(|e| Error::io("sync", &self.path, e)))
    }

    fn reopen(&mut self) -> Result<()> {
        self.file = Some(self.env.fs.open(&self.path, Mode::Write).map_err(|e| Error::io("open", &self.path, e))?);
        Ok(())
    }
}

fn encode_record(group: GroupId, entry: InventoryEntry) -> Vec<u8> {
    let mut bytes = group.topic_id.as_bytes().to_vec();
    bytes.extend(group.partition.to_be_bytes());
    bytes.extend([entry.replica_id, entry.birth_time, entry.index].into_iter().flat_map(u64::to_be_bytes));
    bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
    bytes
}

fn parse(path: &Path, record: &[u8]) -> Option<(GroupId, InventoryEntry)> {
    let (fields, crc) = record.split_last_chunk::<4>()?;
    if *crc != crc32fast::hash(fields).to_be_bytes() {
        return None;
    }
    let mut fields = FieldReader::new(path, fields);
    let group = GroupId { topic_id: Uuid::from_bytes(fields.array().ok()?), partition: fields.i32().ok()? };
    Some((
        group,
        InventoryEntry { replica_id: fields.u64().ok()?, birth_time: fields.u64().ok()?, index: fields.u64().ok()? },
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(partition: i32) -> GroupId {
        GroupId { topic_id: Uuid::from_u128(7), partition }
    }

    fn entry(index: u64) -> InventoryEntry {
        InventoryEntry { replica_id: 2, birth_time: 3, index }
    }

    #[test]
    fn nothing_is_written_before_it_is_created() {
        let temp = tempfile::tempdir().unwrap();
        let mut inventory = Inventory::open(&Env::default(), temp.path()).unwrap();
        inventory.record(group(0), entry(1)).unwrap();
        assert!(!inventory.exists() && inventory.get(group(0), 2).is_none());
        assert_eq!(std::fs::read_dir(temp.path()).unwrap().count(), 0);
    }

    #[test]
    fn the_last_record_of_a_group_wins_and_a_torn_one_is_overwritten() {
        let temp = tempfile::tempdir().unwrap();
        let (open, path) = (|| Inventory::open(&Env::default(), temp.path()).unwrap(), temp.path().join(FILE_NAME));
        let mut inventory = open();
        inventory.create(HashMap::from([(group(0), entry(1))])).unwrap();
        let bytes = std::fs::read(&path).unwrap();
        assert_eq!(bytes[..8], *b"LEATINVT");
        let fields = [&7u128.to_be_bytes()[..], &[0; 4], &2u64.to_be_bytes(), &3u64.to_be_bytes(), &1u64.to_be_bytes()];
        assert_eq!(bytes[HEADER_LEN..HEADER_LEN + 44], fields.concat());
        inventory.record(group(0), entry(9)).unwrap();
        inventory.record(group(1), entry(1)).unwrap();
        let bytes = std::fs::read(&path).unwrap();
        std::fs::write(&path, &bytes[..bytes.len() - 1]).unwrap();
        open().record(group(2), entry(1)).unwrap();
        let entries = [0, 1, 2].map(|partition| open().get(group(partition), 2));
        assert_eq!(entries, [Some(entry(9)), None, Some(entry(1))]);
        assert_eq!(open().get(group(0), 5), None, "another replica of the group");
    }

    #[test]
    fn forgotten_groups_are_dropped_from_the_file() {
        let temp = tempfile::tempdir().unwrap();
        let mut inventory = Inventory::open(&Env::default(), temp.path()).unwrap();
        inventory.create(HashMap::new()).unwrap();
        for partition in 0..5000 {
            inventory.record(group(partition), entry(1)).unwrap();
            inventory.forget(group(partition));
        }
        let len = std::fs::metadata(temp.path().join(FILE_NAME)).unwrap().len();
        assert!(len as usize <= HEADER_LEN + REWRITE_RECORDS_MIN * RECORD_LEN, "{len}");
    }
}
