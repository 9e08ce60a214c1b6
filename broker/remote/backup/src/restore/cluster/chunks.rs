//! Copies a partition's chunks below the new cluster id, within the store.

use std::collections::HashMap;

use crate::Error as BackupError;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use leat_object_store::layout;
use leat_storage::{Chunk, GroupId};

use super::Context;
use crate::restore::Result;

const CONCURRENT_COPIES: usize = 16;

/// Copies the chunks that an earlier attempt has not, and checks the size of all. Their contents
/// are verified whenever a broker reads them.
pub(super) async fn copy(
    context: &Context<'_>,
    group: GroupId,
    chunks: &[Chunk],
    on_copied: &dyn Fn(u64),
) -> Result<()> {
    if chunks.is_empty() {
        return Ok(());
    }
    let Context { store, manifest, cluster_id, .. } = context;
    let source = |chunk: &Chunk| layout::chunk(&manifest.cluster_id, group, chunk);
    let copy = |chunk: &Chunk| layout::chunk(cluster_id, group, chunk);
    let list_sizes = async || -> Result<HashMap<String, u64>> {
        let objects = store.list(&layout::partition(cluster_id, group)).await?;
        Ok(objects.into_iter().map(|object| (object.name, object.size)).collect())
    };
    let existing = list_sizes().await?;
    let copy_one = async |chunk: &Chunk| -> Result<()> {
        if existing.get(&copy(chunk)) != Some(&chunk.len.into()) {
            match store.copy(&source(chunk), &copy(chunk)).await {
                Err(error) if error.is_not_found() => return Err(BackupError::Missing { name: source(chunk) }.into()),
                copied => copied?,
            }
        }
        on_copied(chunk.len.into());
        Ok(())
    };
    stream::iter(chunks).map(|chunk| copy_one(chunk)).buffer_unordered(CONCURRENT_COPIES).try_collect::<()>().await?;
    let sizes = list_sizes().await?;
    for chunk in chunks {
        let size = sizes.get(&copy(chunk)).copied().unwrap_or(0);
        if size != u64::from(chunk.len) {
            let reason = format!("its copy has {size} bytes instead of {}", chunk.len);
            return Err(BackupError::Damaged { name: source(chunk), reason }.into());
        }
    }
    Ok(())
}
