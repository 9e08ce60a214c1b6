//! Writes the manifests of a new snapshot. It rewrites those that lose a file, and merges small ones.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use futures_util::future::try_join_all;
use leat_connector_api::Result;
use uuid::Uuid;

use super::files::{Files, LiveFile, read_manifest};
use super::{Change, OpenTable, changed};
use crate::checkpoint::Checkpoint;
use crate::format::manifest::{self, Content, Entry, Status};
use crate::format::manifest_list::{self, Manifest};
use crate::format::metadata::Snapshot;
use crate::maintenance::tiers;
use crate::{now_ms, unwritable};

const MANIFEST_FILES_MAX: usize = 2000;
const MANIFEST_FILES_TINY: u64 = 50;

/// A snapshot whose files are written, and that is not committed yet.
pub(super) struct StagedSnapshot {
    pub(super) snapshot: Snapshot,
    manifests: Vec<Manifest>,
    /// The live files of the new manifests, by path.
    listed: HashMap<String, LiveFile>,
}

impl StagedSnapshot {
    /// After its commit.
    pub(super) fn install(mut self, change: Change, files: &mut Files) {
        files.manifests = self.manifests;
        files.live.retain(|id, _| !change.removed.contains(id));
        for file in files.live.values_mut() {
            file.targets.retain(|id| !change.removed.contains(id));
            if let Some(listed) = self.listed.get(&file.path) {
                file.manifest = listed.manifest.clone();
            }
        }
        for new in change.added {
            let file = self.listed.remove(&new.file.path).expect("an added file is in a new manifest");
            // A sink that only appends may have loaded the table again, but ids are never reused.
            files.live.insert(new.id, LiveFile { targets: new.target.into_iter().collect(), ..file });
        }
        for (id, rows) in change.deleted_rows {
            files.live.entry(id).and_modify(|file| file.deleted.insert_all(&rows));
        }
    }
}

impl OpenTable<'_> {
    pub(super) async fn stage(&self, change: &Change, checkpoint: &Checkpoint) -> Result<StagedSnapshot> {
        let (sequence_number, (high, low)) = (self.metadata.last_sequence_number + 1, Uuid::new_v4().as_u64_pair());
        let mut snapshot = Snapshot {
            sequence_number,
            snapshot_id: ((high ^ low) >> 1).cast_signed(),
            parent_snapshot_id: self.metadata.head_id(),
            // Readers refuse a history that goes back in time.
            timestamp_ms: now_ms().max(self.metadata.last_updated_ms),
            summary: self.summary(change),
            manifest_list: self.names.new_manifest(),
            schema_id: Some(self.metadata.current_schema_id),
            ..Snapshot::default()
        };
        snapshot.summary.insert(self.position_key.clone(), checkpoint.encode(&self.metadata, &self.position_key));
        let mut groups = BTreeMap::<(bool, i32), (Vec<&Manifest>, Vec<Entry>)>::new();
        for manifest in self.files.manifests.iter().filter(|it| it.live_count() > 0) {
            groups.entry((manifest.has_deletes, manifest.spec_id)).or_default().0.push(manifest);
        }
        for new in &change.added {
            let (snapshot_id, file_sequence_number, file) = (snapshot.snapshot_id, sequence_number, new.file.clone());
            let entry = Entry { status: Status::Added, snapshot_id, sequence_number, file_sequence_number, file };
            groups.entry((new.target.is_some(), new.spec_id)).or_default().1.push(entry);
        }
        let mut staged = StagedSnapshot { snapshot, manifests: Vec::new(), listed: HashMap::new() };
        for ((_, spec_id), (manifests, added)) in groups {
            self.stage_group(&mut staged, change, spec_id, manifests, added).await?;
        }
        let list = manifest_list::write(&staged.manifests, &staged.snapshot).map_err(unwritable)?;
        self.storage.put(&staged.snapshot.manifest_list, list.into()).await?;
        Ok(staged)
    }

    /// The manifests have one spec, and all or none have data files.
    async fn stage_group(
        &self,
        staged: &mut StagedSnapshot,
        change: &Change,
        spec_id: i32,
        mut kept: Vec<&Manifest>,
        mut entries: Vec<Entry>,
    ) -> Result<()> {
        let removed = change.removed.iter().map(|id| &self.files.live[id]);
        let (paths, affected): (BTreeSet<&str>, BTreeSet<&str>) = removed.map(|it| (&*it.path, &*it.manifest)).unzip();
        let mut rewritten = Vec::from_iter(kept.extract_if(.., |it| affected.contains(&*it.path)));
        if !entries.is_empty() || !rewritten.is_empty() {
            let mut sizes = Vec::from_iter(kept.iter().map(|it| (it.live_count(), Some(&it.path))));
            sizes.push((entries.len() as u64, None));
            let merged = tiers::select(sizes, MANIFEST_FILES_TINY, MANIFEST_FILES_MAX as u64);
            rewritten.extend(kept.extract_if(.., |it| merged.contains(&Some(&it.path))));
        }
        for manifests in rewritten.chunks(2) {
            let reads = manifests.iter().map(|it| read_manifest(&self.storage, &self.metadata, it));
            for mut entry in try_join_all(reads).await?.into_iter().flatten() {
                if paths.contains(&*entry.file.path) {
                    (entry.status, entry.snapshot_id) = (Status::Deleted, staged.snapshot.snapshot_id);
                }
                entries.push(entry);
            }
            while entries.len() > MANIFEST_FILES_MAX {
                let rest = entries.split_off(MANIFEST_FILES_MAX);
                self.write_manifest(staged, spec_id, &std::mem::replace(&mut entries, rest)).await?;
            }
        }
        for entries in entries.chunks(MANIFEST_FILES_MAX) {
            self.write_manifest(staged, spec_id, entries).await?;
        }
        staged.manifests.extend(kept.into_iter().cloned());
        Ok(())
    }

    async fn write_manifest(&self, staged: &mut StagedSnapshot, spec_id: i32, entries: &[Entry]) -> Result<()> {
        let (spec, path) = (self.metadata.spec(spec_id).ok_or_else(changed)?, self.names.new_manifest());
        let context = (&self.metadata, spec, &staged.snapshot);
        let (bytes, manifest) = manifest::write(path, entries, context).map_err(unwritable)?;
        self.storage.put(&manifest.path, bytes.into()).await?;
        let (path, live) =
            (Arc::<str>::from(&*manifest.path), entries.iter().filter(|it| it.status != Status::Deleted));
        staged.listed.extend(live.map(|it| (it.file.path.clone(), LiveFile::new(it, spec_id, path.clone()))));
        staged.manifests.push(manifest);
        Ok(())
    }

    fn summary(&self, change: &Change) -> BTreeMap<String, String> {
        let mut counts = BTreeMap::from_iter(TOTALS.map(|name| (format!("total-{name}"), 0_u64)));
        let mut count = |verb: &str, content, rows: u64, bytes: u64| {
            let (files, records) = match content {
                Content::Data => ("data-files", "records"),
                Content::PositionDeletes => ("delete-files", "position-deletes"),
                Content::EqualityDeletes => ("delete-files", "equality-deletes"),
            };
            for (name, amount) in [(files, 1), (records, rows), ("files-size", bytes)] {
                let verb = if verb == "removed" && TOTALS[..2].contains(&name) { "deleted" } else { verb };
                let sum = counts.entry(format!("{verb}-{name}")).or_default();
                *sum = sum.saturating_add(amount);
            }
        };
        for (id, it) in &self.files.live {
            count(
                if change.removed.contains(id) { "removed" } else { "total" },
                it.content,
                it.row_count,
                it.size_bytes,
            );
        }
        for (it, verb) in change.added.iter().flat_map(|it| [(&it.file, "added"), (&it.file, "total")]) {
            count(verb, it.content, it.record_count.unsigned_abs(), it.size_bytes.unsigned_abs());
        }
        let operation = match change.added.iter().filter(|it| it.target.is_none()).count() {
            _ if change.is_rewrite => "replace",
            count if count == change.added.len() && change.removed.is_empty() => "append",
            0 => "delete",
            _ => "overwrite",
        };
        let labels = [("operation", operation), ("engine-name", "leat")].map(|(key, value)| (key.into(), value.into()));
        counts.into_iter().map(|(key, count)| (key, count.to_string())).chain(labels).collect()
    }
}

const TOTALS: [&str; 6] =
    ["data-files", "records", "delete-files", "position-deletes", "equality-deletes", "files-size"];
