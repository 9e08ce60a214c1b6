//! Commits a change with the sink's position, on top of the position before it or not at all.
//! Nothing here deletes a file, since a commit that has failed may still have taken effect.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use leat_connector_api::{Error, Result};

use super::names::FileId;
use super::row_set::RowSet;
use super::{OpenTable, changed};
use crate::checkpoint::Checkpoint;
use crate::format::manifest::{Content, DataFile};
use crate::format::metadata::Update;
use crate::parquet::write_deletes;
use crate::worker::blocking;

const ATTEMPTS_MAX: u32 = 8;
const BACKOFF: Duration = Duration::from_millis(50);

/// A data file's deleted rows are written to one file again with each commit, unless there are more
/// than this. Then that waits until it has several delete files.
const REWRITTEN_DELETES_MAX: u64 = 50_000;
const DELETE_FILES_MAX: usize = 4;

/// An uploaded file.
#[derive(Debug, Clone)]
pub(crate) struct NewFile {
    pub(crate) id: FileId,
    pub(crate) spec_id: i32,
    pub(crate) file: DataFile,
    /// The data file of a delete file.
    pub(crate) target: Option<FileId>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Change {
    pub(crate) added: Vec<NewFile>,
    pub(crate) removed: BTreeSet<FileId>,
    /// Of live or added data files.
    pub(crate) deleted_rows: BTreeMap<FileId, RowSet>,
    /// It leaves the table's rows as they are.
    pub(crate) is_rewrite: bool,
}

impl OpenTable<'_> {
    /// With `is_pinned`, the change depends on the table's files. If another writer has done more than to append, this
    /// then commits nothing, and returns false. `expire` returns the snapshots to remove with the commit.
    pub(crate) async fn commit(
        &mut self,
        mut change: Change,
        checkpoint: &Checkpoint,
        is_pinned: bool,
        expire: impl Fn(&Self) -> Vec<Update>,
    ) -> Result<bool> {
        self.write_deletes(&mut change).await?;
        let is_pinned = is_pinned || !change.removed.is_empty();
        // A tag may have been created since the last look.
        if self.catalog.merges_commits() && !expire(self).is_empty() && !self.refresh().await? && is_pinned {
            return Ok(false);
        }
        let (mut staged, mut attempt) = (self.stage(&change, checkpoint).await?, 0);
        let latest = loop {
            let position = staged.snapshot.summary.iter().filter(|(key, _)| **key == self.position_key);
            let updates = position.map(|(key, value)| (key.clone(), value.clone())).collect();
            let mut updates = vec![Update::SetProperties { updates }];
            updates.extend(self.metadata.advance_to(staged.snapshot.clone()).into_iter().chain(expire(self)));
            let error = match self.catalog.commit(&self.metadata, updates).await {
                Ok(latest) => break latest,
                Err(error) => error,
            };
            tokio::time::sleep(BACKOFF * (1 << attempt)).await;
            attempt += 1;
            let latest = self.load().await?;
            if latest.head_id() == Some(staged.snapshot.snapshot_id) {
                break latest;
            }
            let is_outdated = latest.head_id() != self.metadata.head_id()
                || latest.last_sequence_number != self.metadata.last_sequence_number;
            if !self.follow(latest).await? && is_pinned {
                return Ok(false);
            }
            if attempt == ATTEMPTS_MAX || (matches!(error, Error::Fatal(_)) && !is_outdated) {
                return Err(error);
            }
            if is_outdated {
                staged = self.stage(&change, checkpoint).await?;
            }
        };
        if latest.head_id() != Some(staged.snapshot.snapshot_id) || !self.has_layout_of(&latest) {
            return Err(changed());
        }
        self.metadata = latest;
        staged.install(change, &mut self.files);
        Ok(true)
    }

    /// Adds a delete file for each data file with deleted rows, and removes the files that have no use left.
    async fn write_deletes(&self, change: &mut Change) -> Result<()> {
        let mut delete_files = BTreeMap::<FileId, Vec<FileId>>::new();
        for (id, file) in self.files.live.iter().filter(|(_, it)| it.targets.len() == 1) {
            file.targets.iter().for_each(|target| delete_files.entry(*target).or_default().push(*id));
        }
        let added = BTreeMap::from_iter(change.added.iter().map(|it| (it.id, it)));
        let mut new_files = Vec::new();
        for (&id, rows) in &change.deleted_rows {
            let (path, spec_id, partition, row_count, mut all) = match (self.files.live.get(&id), added.get(&id)) {
                (Some(it), _) => (&it.path, it.spec_id, &it.partition, it.row_count, it.deleted.clone()),
                (_, Some(NewFile { spec_id, file, .. })) => {
                    (&file.path, *spec_id, &file.partition, file.record_count.unsigned_abs(), RowSet::default())
                }
                // Another writer has removed the file.
                _ => continue,
            };
            let deleted_before = all.len();
            all.insert_all(rows);
            if all.len() == deleted_before {
                continue;
            }
            if all.len() == row_count {
                change.removed.insert(id);
                continue;
            }
            let previous = delete_files.remove(&id).unwrap_or_default();
            let rewrites = all.len() <= REWRITTEN_DELETES_MAX || previous.len() >= DELETE_FILES_MAX;
            change.removed.extend(previous.into_iter().filter(|_| rewrites));
            let (path, rows) = (path.clone(), if rewrites { all } else { rows.clone() });
            let (file, bytes) =
                blocking(move || write_deletes(&path, rows.iter())).await?.map_err(crate::unwritable)?;
            let new_id = self.names.next_id();
            let file = DataFile { path: self.names.data_file(new_id), partition: partition.clone(), ..file };
            new_files.push((NewFile { id: new_id, spec_id, file, target: Some(id) }, bytes));
        }
        change.added.retain(|it| !change.removed.contains(&it.id));
        change.added.extend(self.storage.put_all(new_files).await?);
        let deletes = self.files.live.iter().filter(|(_, it)| it.content == Content::PositionDeletes && it.is_parquet);
        let unused = deletes.filter(|(_, it)| !change.removed.is_empty() && it.targets.is_subset(&change.removed));
        let unused = Vec::from_iter(unused.map(|(id, _)| *id));
        change.removed.extend(unused);
        change.removed.retain(|id| self.files.live.contains_key(id));
        Ok(())
    }
}
