//! Finds the files that Leat has written and that nothing has referred to for two sweeps. A reader
//! of an expired snapshot has the time between those.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

use futures_util::{StreamExt, TryStreamExt, stream};
use leat_connector_api::Result;
use parking_lot::Mutex;
use uuid::Uuid;

use crate::now_ms;
use crate::settings::DAY;
use crate::storage::unavailable;
use crate::table::OpenTable;
use crate::table::files::{REQUESTS_MAX, read_manifest, read_manifest_list};
use crate::table::names::Author;

/// No sink commits a file that is older than a day.
const OTHER_SINK_AGE_MS: i64 = 3 * DAY.as_millis() as i64;

/// What a sink has found is forgotten after this long, in case it has moved or is gone.
const MEMORY_TIME: Duration = DAY.saturating_mul(30);

/// For each sink, when its last sweep ended and what that found unreferenced. It outlives a run, since
/// other writers can restart a sink more often than it sweeps.
#[derive(Debug, Default)]
pub(crate) struct Sweeper(Mutex<HashMap<Uuid, (Instant, HashSet<String>)>>);

impl Sweeper {
    pub(crate) fn is_due(&self, sink: Uuid, interval: Duration) -> bool {
        self.0.lock().get(&sink).is_none_or(|last| last.0.elapsed() >= interval)
    }

    /// Returns names in the store, in the order in which to delete them. The sink has no uncommitted file.
    pub(crate) async fn garbage(&self, sink: Uuid, table: &OpenTable<'_>) -> Result<Vec<String>> {
        let unreferenced =
            if super::can_collect_garbage(&table.metadata) { unreferenced(table).await? } else { Vec::new() };
        let mut sweeps = self.0.lock();
        let candidates = sweeps.remove(&sink).map(|last| last.1).unwrap_or_default();
        let (old, new): (Vec<_>, Vec<_>) = unreferenced.into_iter().partition(|it| candidates.contains(it));
        sweeps.retain(|_, last| last.0.elapsed() < MEMORY_TIME);
        sweeps.insert(sink, (Instant::now(), new.into_iter().collect()));
        Ok(old)
    }
}

async fn unreferenced(table: &OpenTable<'_>) -> Result<Vec<String>> {
    let (referenced, mut garbage) = (Referenced::find(table).await?, Vec::new());
    for directory in ["data", "metadata"] {
        let location = format!("{}/{directory}", table.metadata.location);
        for object in table.storage.store.list(table.storage.name(&location)?).await.map_err(unavailable)? {
            let version = table.catalog.obsolete_version(&object.name);
            let is_own = match table.names.author(&object.name) {
                Author::ThisSink => true,
                Author::OtherSink => now_ms().saturating_sub(object.modified_ms) > OTHER_SINK_AGE_MS,
                Author::Unknown => version.is_some(),
            };
            if is_own && !referenced.contains(&object.name) {
                garbage.push((version, object.name));
            }
        }
    }
    garbage.sort_unstable();
    Ok(garbage.into_iter().map(|it| it.1).collect())
}

/// The hashes of file names, without their directories. A collision only keeps a file.
#[derive(Default)]
struct Referenced(HashSet<u64>, RandomState);

impl Referenced {
    async fn find(OpenTable { storage, metadata, .. }: &OpenTable<'_>) -> Result<Referenced> {
        let (mut referenced, mut manifests) = (Referenced::default(), BTreeMap::new());
        metadata.snapshots.iter().for_each(|it| referenced.insert(&it.manifest_list));
        let lists = stream::iter(metadata.snapshots.iter().map(|it| read_manifest_list(storage, it)));
        let mut lists = lists.buffer_unordered(REQUESTS_MAX);
        while let Some(list) = lists.try_next().await? {
            manifests.extend(list.into_iter().map(|it| (it.path.clone(), it)));
        }
        manifests.keys().for_each(|path| referenced.insert(path));
        let reads = stream::iter(manifests.values().map(|it| read_manifest(storage, metadata, it)));
        let mut reads = reads.buffer_unordered(REQUESTS_MAX);
        while let Some(entries) = reads.try_next().await? {
            entries.iter().for_each(|it| referenced.insert(&it.file.path));
        }
        Ok(referenced)
    }

    fn hash(&self, path: &str) -> u64 {
        self.1.hash_one(path.rsplit('/').next())
    }

    fn insert(&mut self, path: &str) {
        self.0.insert(self.hash(path));
    }

    fn contains(&self, path: &str) -> bool {
        self.0.contains(&self.hash(path))
    }
}
