//! Reads every object of a restore point and checks it. Needs no broker.

use std::cell::RefCell;
use std::collections::HashSet;

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use leat_cluster_api::{DamagedObject, LISTED_DAMAGE_MAX, Verification};
use leat_object_store::{Object, Store, layout as store_layout, pin};
use leat_storage::remote::verify_chunk;
use leat_storage::{Chunk, GroupId};

use crate::piece::read_exactly;
use crate::{Error, Manifest, PartitionEntry, Piece, PointId, Result, layout, read_piece};

/// Partitions that are read at a time, and objects of each. A chunk has up to 64 MiB.
const PARTITIONS_IN_FLIGHT: usize = 2;
const OBJECTS_IN_FLIGHT: usize = 2;

/// Verifies a restore point. `on_progress` receives the bytes that were read, and the total.
///
/// # Errors
/// There is no such restore point, or the store failed. Damage is not an error.
pub async fn verify(
    store: &Store,
    cluster_id: &str,
    id: PointId,
    on_progress: &dyn Fn(u64, u64),
) -> Result<Verification> {
    let report = RefCell::new(Verification { id: id.to_string(), ..Verification::default() });
    match crate::load(store, cluster_id, id).await {
        Ok(manifest) => {
            let total = manifest.partitions.iter().map(PartitionEntry::bytes).fold(0, u64::saturating_add);
            let on_progress = |bytes: u64| on_progress(bytes.min(total), total);
            Verifier { store, manifest: &manifest, report: &report, on_progress: &on_progress }.run().await?;
            // The objects of a point that was deleted meanwhile are not damaged.
            if report.borrow().damaged_count > 0 && store.size(&manifest.name()).await?.is_none() {
                return Err(Error::UnknownPoint { id: id.to_string() });
            }
        }
        Err(error) => record_damage(&mut report.borrow_mut(), "manifest", error)?,
    }
    let mut report = report.into_inner();
    report.damaged.sort_by(|left, right| (&left.owner, &left.name).cmp(&(&right.owner, &right.name)));
    Ok(report)
}

struct Verifier<'a> {
    store: &'a Store,
    manifest: &'a Manifest,
    report: &'a RefCell<Verification>,
    on_progress: &'a dyn Fn(u64),
}

impl Verifier<'_> {
    async fn run(&self) -> Result<()> {
        if self.check_pieces("metadata", self.manifest.image.iter()).await? {
            self.manifest.read_image(self.store).await?;
        }
        let partitions = stream::iter(&self.manifest.partitions).map(|entry| self.check_partition(entry));
        partitions.buffer_unordered(PARTITIONS_IN_FLIGHT).try_collect().await
    }

    async fn check_partition(&self, entry: &PartitionEntry) -> Result<()> {
        let owner = format!("{}-{}", entry.topic, entry.group.partition);
        let snapshot = match self.manifest.read_snapshot(self.store, entry).await {
            Ok(Some(snapshot)) => snapshot,
            Ok(None) => return Ok(()),
            Err(error) => return record_damage(&mut self.report.borrow_mut(), &owner, error),
        };
        entry.snapshot.iter().try_for_each(|piece| self.record(&owner, Ok(piece.len.into())).map(drop))?;
        self.check_pieces(&owner, snapshot.pieces()).await?;
        let chunks = snapshot.checkpoint.remote.chunks();
        if chunks.is_empty() {
            return Ok(());
        }
        let objects = self.store.list(&store_layout::partition(&self.manifest.cluster_id, entry.group)).await?;
        if let Err(error) = self.check_pin(entry.group, chunks, &objects).await {
            record_damage(&mut self.report.borrow_mut(), &owner, error)?;
        }
        stream::iter(chunks)
            .map(|chunk| self.read_chunk(entry.group, chunk, &objects))
            .buffer_unordered(OBJECTS_IN_FLIGHT)
            .map(|result| self.record(&owner, result).map(drop))
            .try_collect()
            .await
    }

    /// Returns whether all pieces are intact.
    async fn check_pieces<'p>(&self, owner: &str, pieces: impl Iterator<Item = &'p Piece>) -> Result<bool> {
        let reads = stream::iter(pieces).map(|piece| read_piece(self.store, &self.manifest.cluster_id, piece));
        let (mut reads, mut is_intact) = (reads.buffer_unordered(OBJECTS_IN_FLIGHT), true);
        while let Some(result) = reads.next().await {
            is_intact &= self.record(owner, result.map(|bytes| bytes.len() as u64))?;
        }
        Ok(is_intact)
    }

    /// Fails unless a pin of this point has all `chunks`. The others are those of failed attempts.
    async fn check_pin(&self, group: GroupId, chunks: &[Chunk], objects: &[Object]) -> Result<()> {
        let Manifest { cluster_id, id, .. } = self.manifest;
        let mut error = Error::Missing { name: store_layout::pin(cluster_id, group, &format!("{id}-*")) };
        for object in objects.iter().filter(|object| layout::point_of_pin(cluster_id, &object.name) == Some(*id)) {
            let bytes = read_exactly(self.store, &object.name, object.size.min(pin::BYTES_MAX)).await?;
            let Some(names) = pin::decode(&bytes) else {
                error = Error::damaged(&object.name, "its checksum does not match");
                continue;
            };
            let names: HashSet<&str> = names.collect();
            if chunks.iter().all(|chunk| names.contains(&*chunk.name())) {
                return Ok(());
            }
        }
        Err(error)
    }

    /// `objects` is the partition's listing, sorted by name.
    async fn read_chunk(&self, group: GroupId, chunk: &Chunk, objects: &[Object]) -> Result<u64> {
        let name = store_layout::chunk(&self.manifest.cluster_id, group, chunk);
        let size = objects.binary_search_by(|object| object.name.cmp(&name)).map(|position| objects[position].size);
        if let Some(size) = size.ok().filter(|size| *size != u64::from(chunk.len)) {
            return Err(Error::damaged(&name, format!("it has {size} bytes instead of {}", chunk.len)));
        }
        let bytes = read_exactly(self.store, &name, chunk.len.into()).await?;
        verify_chunk(chunk, &bytes).map_err(|error| Error::damaged(&name, error))?;
        Ok(chunk.len.into())
    }

    /// Counts an object of the given size, or its damage. Returns whether it is intact.
    fn record(&self, owner: &str, size: Result<u64>) -> Result<bool> {
        let mut report = self.report.borrow_mut();
        match size {
            Ok(size) => {
                (report.objects, report.bytes) = (report.objects + 1, report.bytes + size);
                (self.on_progress)(report.bytes);
                Ok(true)
            }
            Err(error) => record_damage(&mut report, owner, error).map(|()| false),
        }
    }
}

/// Returns the error unless it is damage.
fn record_damage(report: &mut Verification, owner: &str, error: Error) -> Result<()> {
    let (name, problem) = match error {
        Error::Missing { name } => (name, "it is missing".to_owned()),
        Error::Damaged { name, reason } => (name, reason),
        error => return Err(error),
    };
    report.damaged_count += 1;
    if report.damaged.len() < LISTED_DAMAGE_MAX {
        report.damaged.push(DamagedObject { owner: owner.to_owned(), name, problem });
    }
    Ok(())
}
