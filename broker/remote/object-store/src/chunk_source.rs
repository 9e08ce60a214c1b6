//! Reads the chunks of a cluster's logs from the store, for `leat_storage`.

use std::ops::Range;

use leat_storage::remote::{ChunkSource, ReadCallback};
use leat_storage::{Chunk, GroupId};

use crate::{Store, layout};

#[derive(Debug)]
pub struct ChunkReader {
    store: Store,
    cluster_id: String,
}

impl ChunkReader {
    pub fn new(store: Store, cluster_id: &str) -> Self {
        Self { store, cluster_id: cluster_id.to_owned() }
    }
}

impl ChunkSource for ChunkReader {
    fn read(&self, group: GroupId, chunk: &Chunk, range: Range<u64>, done: ReadCallback) {
        let read = self.store.get_range(&layout::chunk(&self.cluster_id, group, chunk), range);
        self.store.spawn(async move { done(read.await.map_err(|error| error.to_string())) });
    }
}
