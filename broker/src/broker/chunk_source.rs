//! Connects the logs to the object store, within `remote.log.manager.fetch.max.bytes.per.second`.

use std::ops::Range;
use std::sync::Arc;

use leat_disk::throttle::SharedThrottle;
use leat_node::server::Server;
use leat_object_store::{ChunkReader, Store};
use leat_storage::remote::{ChunkSource, ReadCallback};
use leat_storage::{Chunk, GroupId};
use tokio::sync::Mutex;

struct ThrottledSource {
    store: Store,
    reader: Arc<ChunkReader>,
    /// The lock makes downloads start in order.
    throttle: Arc<Mutex<Arc<SharedThrottle>>>,
}

pub(super) fn install(server: &Server) {
    let Some(store) = server.store() else { return };
    let source = ThrottledSource {
        store: store.clone(),
        reader: Arc::new(ChunkReader::new(store.clone(), &server.cluster_id)),
        throttle: Arc::new(Mutex::new(server.download_throttle.clone())),
    };
    server.env.set_chunk_source(Arc::new(source), server.config().leat_remote_cache_bytes);
}

impl ChunkSource for ThrottledSource {
    fn read(&self, group: GroupId, chunk: &Chunk, range: Range<u64>, done: ReadCallback) {
        let (reader, throttle, chunk) = (self.reader.clone(), self.throttle.clone(), *chunk);
        self.store.spawn(async move {
            let throttle = throttle.lock().await;
            throttle.ready().await;
            throttle.record(range.end - range.start);
            reader.read(group, &chunk, range, done);
        });
    }
}
