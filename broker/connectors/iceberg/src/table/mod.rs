//! A table that a sink has open: its metadata, its live files, and the commits that change them.

mod commit;
pub(crate) mod files;
pub(crate) mod names;
pub(crate) mod row_set;
mod snapshot;

use leat_connector_api::{Error, Result};

pub(crate) use self::commit::{Change, NewFile};
use self::files::Files;
use self::names::Names;
use crate::catalog::Catalog;
use crate::checkpoint::Checkpoint;
use crate::format::metadata::Metadata;
use crate::storage::Storage;

pub(crate) struct OpenTable<'a> {
    pub(crate) catalog: Box<dyn Catalog + 'a>,
    pub(crate) storage: Storage,
    pub(crate) metadata: Metadata,
    /// Of the current snapshot.
    pub(crate) files: Files,
    pub(crate) names: Names,
    /// The property with the sink's position.
    pub(crate) position_key: String,
}

/// Restarts the sink.
fn changed() -> Error {
    Error::transient("another writer has changed the table, so the sink reads it again")
}

impl OpenTable<'_> {
    /// Follows other writers. Returns whether those have only appended.
    pub(crate) async fn refresh(&mut self) -> Result<bool> {
        let latest = self.load().await?;
        self.follow(latest).await
    }

    async fn load(&mut self) -> Result<Metadata> {
        let latest = self.catalog.load().await?.ok_or_else(changed)?;
        self.catalog.repair().await?;
        self.storage = self.catalog.storage(&latest).await?;
        Ok(latest)
    }

    async fn follow(&mut self, latest: Metadata) -> Result<bool> {
        let position = |it: &Metadata| {
            (it.properties.get(&self.position_key).cloned(), Checkpoint::rollback(it, &self.position_key))
        };
        if !self.has_layout_of(&latest) || position(&latest) != position(&self.metadata) {
            return Err(changed());
        }
        let has_only_appends = latest.head_id() == self.metadata.head_id()
            || self.files.follow(&self.storage, (&self.metadata, &latest), &self.names).await?;
        self.metadata = latest;
        Ok(has_only_appends)
    }

    fn has_layout_of(&self, other: &Metadata) -> bool {
        let layout =
            |it: &Metadata| (it.table_uuid.clone(), it.location.clone(), it.current_schema_id, it.default_spec_id);
        layout(&self.metadata) == layout(other)
    }
}
