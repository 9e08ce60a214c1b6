//! The metadata's list of restore points, from feature level 5. It distinguishes a point whose
//! manifest is lost from one that was deleted or never completed.

use std::collections::BTreeSet;

use leat_metadata::Kind;
use leat_metadata::record::RestorePointsChanged;

use crate::service::Service;
use crate::{Error, PointId, Result, layout};

/// Both lists are oldest first.
pub(crate) struct Inventory {
    pub(crate) stored: Vec<PointId>,
    /// The recorded points that have no manifest.
    pub(crate) missing: Vec<PointId>,
}

impl Service {
    /// Compares the store with the metadata, and records the points that only the store has.
    pub(crate) async fn inventory(&self) -> Result<Inventory> {
        let _turn = self.inventory_lock.lock().await;
        let recorded = self.recorded_points();
        let stored = crate::list(&self.store, &self.server.store_prefix()).await?;
        let new: Vec<PointId> = stored.iter().copied().filter(|id| !recorded.contains(id)).collect();
        let missing: Vec<PointId> = recorded.into_iter().filter(|id| stored.binary_search(id).is_err()).collect();
        // Only the owner of the store knows which points are deleted.
        if (new.is_empty() && missing.is_empty()) || !self.owns_store().await? {
            return Ok(Inventory { stored, missing: Vec::new() });
        }
        self.record_points(&new, &[]).await?;
        Ok(Inventory { stored, missing })
    }

    pub(crate) fn recorded_points(&self) -> BTreeSet<PointId> {
        self.server.image().restore_points().filter_map(|id| id.parse().ok()).collect()
    }

    /// Deletes the manifests of restore points.
    pub(crate) async fn delete_points(&self, ids: &[PointId]) -> Result<()> {
        let (_turn, prefix) = (self.inventory_lock.lock().await, self.server.store_prefix());
        self.forget_points(ids).await?;
        self.delete(ids.iter().map(|id| layout::manifest(&prefix, *id)).collect()).await?;
        // A later leader may have recorded them meanwhile.
        self.forget_points(ids).await
    }

    pub(crate) async fn owns_store(&self) -> Result<bool> {
        leat_tiering::wait_for_marker(&self.server).await;
        match leat_tiering::check_ownership(&self.server, &self.store).await {
            Err(leat_object_store::Error::Claim(_)) => Ok(false),
            checked => Ok(checked.map(|()| true)?),
        }
    }

    async fn forget_points(&self, ids: &[PointId]) -> Result<()> {
        let recorded: Vec<PointId> = self.recorded_points().into_iter().filter(|id| ids.contains(id)).collect();
        self.record_points(&[], &recorded).await
    }

    async fn record_points(&self, added: &[PointId], removed: &[PointId]) -> Result<()> {
        if added.is_empty() && removed.is_empty() {
            return Ok(());
        }
        let [added, removed] = [added, removed].map(|ids| ids.iter().map(PointId::to_string).collect::<Vec<_>>());
        let record = Kind::RestorePointsChanged(RestorePointsChanged { added, removed });
        self.server
            .commit_records(vec![record.into()])
            .await
            .map(drop)
            .map_err(|error| Error::Failed(error.to_string()))
    }
}
