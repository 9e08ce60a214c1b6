//! STUB

use leat_cluster_api::{ClusterStatus, Health, RestartCheck};

use crate::{Admin, Caller, Result};

impl Admin<'_> {
    pub async fn cluster_health(self, _caller: &Caller) -> Result<Health> {
        Ok(Health::default())
    }

    /// With a topic, reports only that topic's moves.
    pub async fn cluster_status(self, _caller: &Caller, _topic: Option<&str>) -> Result<ClusterStatus> {
        Ok(ClusterStatus::default())
    }

    pub async fn check_restart(self, _caller: &Caller, _broker: i32) -> Result<RestartCheck> {
        Ok(RestartCheck::default())
    }
}
