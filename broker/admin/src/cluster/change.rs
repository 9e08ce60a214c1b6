//! STUB

use leat_cluster_api::{Change, Plan};

use crate::{Admin, Caller, Result};

impl Admin<'_> {
    /// Plans a change and, if `execute` is set, commits it.
    pub async fn change_cluster(self, _caller: &Caller, _change: &Change, _execute: bool) -> Result<Plan> {
        Ok(Plan::default())
    }
}
