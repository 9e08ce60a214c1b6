//! The files of a snapshot, without their statistics, and which of their rows are deleted.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use leat_connector_api::Result;
use leat_values::value::Value;

use super::changed;
use super::names::{FileId, Names};
use super::row_set::RowSet;
use crate::format::datum::Row;
use crate::format::manifest::{self, Content, Entry, PARQUET};
use crate::format::manifest_list::{self, Manifest};
use crate::format::metadata::{Metadata, Snapshot};
use crate::format::schema::Field;
use crate::parquet::{FileReader, delete_fields};
use crate::storage::{Storage, unreadable};
use crate::worker::blocking;

/// Concurrent requests of one sink.
pub(crate) const REQUESTS_MAX: usize = 8;

/// Bounds the memory of a file's deleted rows.
const FILE_ROWS_MAX: u64 = 1 << 31;

#[derive(Debug, Clone)]
pub(crate) struct LiveFile {
    pub(crate) path: String,
    pub(crate) content: Content,
    pub(crate) is_parquet: bool,
    pub(crate) spec_id: i32,
    pub(crate) partition: Row,
    pub(crate) row_count: u64,
    pub(crate) size_bytes: u64,
    pub(super) sequence_number: i64,
    pub(super) manifest: Arc<str>,
    /// Of a data file.
    pub(crate) deleted: RowSet,
    /// The data files that a position delete file applies to.
    pub(crate) targets: BTreeSet<FileId>,
}

#[derive(Debug, Default)]
pub(crate) struct Files {
    pub(super) manifests: Vec<Manifest>,
    pub(crate) live: BTreeMap<FileId, LiveFile>,
    /// The data files that were found in the table, until the sink has read their keys.
    pub(crate) unindexed: Vec<FileId>,
    /// The data files that other writers have removed, until the index is told.
    pub(crate) removed: Vec<FileId>,
}

impl LiveFile {
    pub(super) fn new(entry: &Entry, spec_id: i32, manifest: Arc<str>) -> LiveFile {
        let file = &entry.file;
        LiveFile {
            path: file.path.clone(),
            content: file.content,
            is_parquet: file.format.eq_ignore_ascii_case(PARQUET),
            spec_id,
            partition: file.partition.clone(),
            row_count: file.record_count.unsigned_abs(),
            size_bytes: file.size_bytes.unsigned_abs(),
            sequence_number: entry.sequence_number,
            manifest,
            deleted: RowSet::default(),
            targets: BTreeSet::new(),
        }
    }

    /// Passes on the rows that are not deleted, with their numbers.
    pub(crate) async fn scan(
        &self,
        storage: &Storage,
        fields: &[Field],
        mut visit: impl AsyncFnMut(Vec<(u64, Row)>) -> Result<()>,
    ) -> Result<()> {
        let (mut reader, mut count) = (FileReader::open(storage, &self.path, self.size_bytes, fields).await?, 0);
        while let Some(rows) = reader.next().await? {
            let first = count;
            count += rows.len() as u64;
            visit((first..).zip(rows).filter(|(number, _)| !self.deleted.contains(*number)).collect()).await?;
        }
        if count != self.row_count {
            return Err(unreadable(&self.path, format!("it has {count} rows, and its manifest {}", self.row_count)));
        }
        Ok(())
    }
}

pub(crate) async fn read_manifest_list(storage: &Storage, snapshot: &Snapshot) -> Result<Vec<Manifest>> {
    let bytes = storage.get(&snapshot.manifest_list).await?;
    blocking(move || manifest_list::read(&bytes)).await?.map_err(|error| unreadable(&snapshot.manifest_list, error))
}

pub(crate) async fn read_manifest(storage: &Storage, table: &Metadata, manifest: &Manifest) -> Result<Vec<Entry>> {
    let spec = table.spec(manifest.spec_id).ok_or_else(|| unreadable(&manifest.path, "the table lacks its spec"))?;
    let (bytes, partition, owned) =
        (storage.get(&manifest.path).await?, table.partition_fields(spec), manifest.clone());
    let entries = blocking(move || manifest::read(&bytes, &owned, &partition)).await?;
    entries.map_err(|error| unreadable(&manifest.path, error))
}

impl Files {
    pub(crate) async fn load(storage: &Storage, table: &Metadata, names: &Names) -> Result<Files> {
        let Some(snapshot) = table.head() else { return Ok(Files::default()) };
        let (manifests, mut live) = (read_manifest_list(storage, snapshot).await?, BTreeMap::new());
        let reads =
            manifests.iter().map(async |it| read_manifest(storage, table, it).await.map(|entries| (it, entries)));
        let mut reads = stream::iter(reads).buffered(REQUESTS_MAX);
        while let Some((manifest, entries)) = reads.try_next().await? {
            let path = Arc::<str>::from(manifest.path.as_str());
            live.extend(entries.iter().map(|it| (names.next_id(), LiveFile::new(it, manifest.spec_id, path.clone()))));
        }
        drop(reads);
        let mut files = Files { manifests, live, ..Files::default() };
        files.unindexed = files.data().map(|it| it.0).collect();
        files.load_deletes(storage, |_, _| true).await?;
        Ok(files)
    }

    /// Moves on to the current snapshot of `table`, and returns whether that only adds data files. After an error, the
    /// files are unusable.
    pub(super) async fn follow(
        &mut self,
        storage: &Storage,
        (previous, table): (&Metadata, &Metadata),
        names: &Names,
    ) -> Result<bool> {
        let (snapshot, mut added_deletes) = (table.head().ok_or_else(changed)?, BTreeSet::new());
        let manifests = read_manifest_list(storage, snapshot).await?;
        let paths = |manifests: &[Manifest]| BTreeSet::from_iter(manifests.iter().map(|it| it.path.clone()));
        let (old, new) = (paths(&self.manifests), paths(&manifests));
        let moved = self.live.iter().filter(|(_, it)| !new.contains(&*it.manifest));
        let mut moved: HashMap<String, FileId> = moved.map(|(id, it)| (it.path.clone(), *id)).collect();
        for manifest in manifests.iter().filter(|it| !old.contains(&it.path)) {
            let path = Arc::<str>::from(manifest.path.as_str());
            for entry in read_manifest(storage, table, manifest).await? {
                match moved.remove(&entry.file.path) {
                    Some(id) => _ = self.live.entry(id).and_modify(|it| it.manifest = path.clone()),
                    // A rollback has brought it back, and earlier delete files may apply to it.
                    None if entry.file_sequence_number <= previous.last_sequence_number => return Err(changed()),
                    None => {
                        let id = names.next_id();
                        self.live.insert(id, LiveFile::new(&entry, manifest.spec_id, path.clone()));
                        match entry.file.content {
                            Content::Data => self.unindexed.push(id),
                            _ => _ = added_deletes.insert(id),
                        }
                    }
                }
            }
        }
        self.manifests = manifests;
        let has_only_appends = moved.is_empty() && added_deletes.is_empty();
        if !has_only_appends {
            self.replace(storage, moved.into_values().collect(), &added_deletes).await?;
        }
        Ok(has_only_appends)
    }

    /// Removes files, and applies new delete files. Fails if that brings back a deleted row, which the index lacks.
    async fn replace(&mut self, storage: &Storage, removed: BTreeSet<FileId>, added: &BTreeSet<FileId>) -> Result<()> {
        let mut affected = BTreeSet::new();
        for (id, file) in self.live.extract_if(.., |id, _| removed.contains(id)) {
            affected.extend(file.targets);
            self.removed.extend((file.content == Content::Data).then_some(id));
        }
        self.unindexed.retain(|id| !removed.contains(id));
        let mut earlier = Vec::new();
        for (id, file) in &mut self.live {
            file.targets.retain(|target| !removed.contains(target));
            earlier.extend(affected.contains(id).then(|| (*id, std::mem::take(&mut file.deleted))));
        }
        self.load_deletes(storage, |id, file| added.contains(&id) || !file.targets.is_disjoint(&affected)).await?;
        let is_kept = |(id, rows): &(FileId, RowSet)| rows.iter().all(|row| self.live[id].deleted.contains(row));
        if earlier.iter().all(is_kept) { Ok(()) } else { Err(changed()) }
    }

    async fn load_deletes(&mut self, storage: &Storage, selects: impl Fn(FileId, &LiveFile) -> bool) -> Result<()> {
        let deletes = self.live.iter().filter(|(_, it)| it.content == Content::PositionDeletes && it.is_parquet);
        let deletes = deletes.filter(|(id, it)| selects(**id, it));
        let deletes = Vec::from_iter(deletes.map(|(id, it)| (*id, it.clone())));
        let ids = self.data().filter(|_| !deletes.is_empty()).map(|(id, it)| (it.path.clone(), id));
        let ids: HashMap<String, FileId> = ids.collect();
        for (id, file) in deletes {
            let (mut targets, live) = (BTreeSet::new(), &mut self.live);
            let apply = async |rows: Vec<(u64, Row)>| {
                for (_, row) in rows {
                    let [Value::String(path), Value::Int(number @ 0..)] = &row[..] else {
                        return Err(unreadable(&file.path, "a row lacks its file_path or its pos"));
                    };
                    if let Some((&id, data)) = ids.get(&**path).and_then(|id| Some((id, live.get_mut(id)?)))
                        && data.sequence_number <= file.sequence_number
                        && number.unsigned_abs() < data.row_count
                    {
                        if data.row_count > FILE_ROWS_MAX {
                            return Err(unreadable(path, format!("it has more than {FILE_ROWS_MAX} rows; split it")));
                        }
                        data.deleted.insert(number.unsigned_abs());
                        targets.insert(id);
                    }
                }
                Ok(())
            };
            file.scan(storage, &delete_fields(), apply).await?;
            self.live.entry(id).and_modify(|it| it.targets = targets);
        }
        Ok(())
    }

    pub(crate) fn data(&self) -> impl Iterator<Item = (FileId, &LiveFile)> {
        self.live.iter().filter(|(_, it)| it.content == Content::Data).map(|(id, it)| (*id, it))
    }

    /// A delete file that the sink cannot apply.
    pub(crate) fn opaque_deletes(&self) -> Option<&LiveFile> {
        self.live
            .values()
            .find(|it| it.content == Content::EqualityDeletes || (it.content != Content::Data && !it.is_parquet))
    }
}
