//! The objects that a partial restore leaves out. They are determined before anything is written,
//! because all replicas of a partition must get the same log, also from separate processes.

use std::collections::BTreeMap;

use leat_object_store::Store;
use leat_object_store::layout::PIN_SUFFIX;
use sha2::{Digest as _, Sha256};

use crate::restore::Result;
use crate::verify::Verifier;
use crate::{Manifest, PartitionEntry};

/// The problem of each missing or damaged object, by its partition and its name.
#[derive(Debug, Default)]
pub(super) struct Losses(BTreeMap<String, BTreeMap<String, String>>);

impl Losses {
    /// Reads the whole restore point.
    pub(super) async fn find(store: &Store, manifest: &Manifest, on_progress: &dyn Fn(u64, u64)) -> Result<Losses> {
        let report = Verifier::new(store, &manifest.cluster_id, &|_| true).await?.run(manifest.id, on_progress).await?;
        let mut losses = Losses::default();
        for object in report.damaged.into_iter().filter(|object| !object.name.ends_with(PIN_SUFFIX)) {
            losses.0.entry(object.owner).or_default().insert(object.name, object.problem);
        }
        Ok(losses)
    }

    pub(super) fn affect(&self, entry: &PartitionEntry) -> bool {
        self.0.contains_key(&entry.name())
    }

    /// Why the object `name` is left out of a partition, if it is.
    pub(super) fn reason(&self, entry: &PartitionEntry, name: &str) -> Option<String> {
        self.0.get(&entry.name())?.get(name).map(|problem| format!("{name}: {problem}"))
    }

    /// Why a partition is left out as a whole, if it is.
    pub(super) fn of_partition(&self, manifest: &Manifest, entry: &PartitionEntry) -> Option<String> {
        let pieces = entry.snapshot.iter().map(|piece| piece.name(&manifest.cluster_id));
        pieces.chain([manifest.name()]).find_map(|name| self.reason(entry, &name))
    }

    /// A line that identifies these losses; empty if there are none.
    pub(super) fn fingerprint(&self) -> String {
        if self.0.is_empty() {
            return String::new();
        }
        let hash = self.0.values().flat_map(BTreeMap::keys).fold(Sha256::new(), Sha256::chain_update).finalize();
        format!("lost {}\n", hash.iter().map(|byte| format!("{byte:02x}")).collect::<String>())
    }
}
