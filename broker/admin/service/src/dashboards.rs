//! Stores the console's dashboards. Every user of SQL may create some, and see those that are
//! shared. Only its owner, or a caller with Alter on the cluster, may change one.

use leat_authorizer::Caller;
use leat_authorizer::operation::Alter;
use leat_metadata::acl::{CLUSTER, Operation, Resource};
use leat_metadata::record::{Dashboard, DashboardChanged};
use leat_metadata::{Image, Kind, Record};
use leat_node::clock::now_ms;
use leat_protocol::ErrorCode;

use crate::audit::Changes;
use crate::{Admin, Error, Result};

/// The console opens on this dashboard, so creating it needs Alter on the cluster.
const HOME_ID: &str = "home";

/// How many dashboards a caller without Alter on the cluster may own.
const OWNED_MAX: usize = 25;

/// The validated contents of a dashboard.
#[derive(Debug)]
pub struct NewDashboard {
    pub name: String,
    pub is_shared: bool,
    pub charts: Vec<String>,
}

/// One caller's permissions on dashboards.
#[derive(Debug, Clone, Copy)]
pub struct DashboardAccess<'a> {
    principal: &'a str,
    is_admin: bool,
    can_use_sql: bool,
}

impl DashboardAccess<'_> {
    pub fn can_alter(self, dashboard: &Dashboard) -> bool {
        self.is_admin || (self.can_use_sql && dashboard.owner == self.principal)
    }

    pub fn can_view(self, dashboard: &Dashboard) -> bool {
        self.can_alter(dashboard) || (self.can_use_sql && dashboard.is_shared)
    }

    /// A hidden dashboard gets the same error as one that does not exist.
    pub fn find<'i>(self, image: &'i Image, id: &str) -> Result<&'i Dashboard> {
        image.dashboard(id).map(|it| &**it).filter(|it| self.can_view(it)).ok_or_else(|| {
            let message = format!("There is no dashboard {id:.64}, or it is not shared with you.");
            Error::rejected(ErrorCode::RESOURCE_NOT_FOUND, message)
        })
    }
}

impl Admin<'_> {
    pub fn dashboard_access(self, caller: &Caller) -> DashboardAccess<'_> {
        let is_admin = self.with_authorizer(caller, |it| it.permits(Operation::Alter, Resource::Cluster, CLUSTER));
        DashboardAccess { principal: caller.principal(), is_admin, can_use_sql: self.can_use_sql(caller) }
    }

    /// Replaces `previous_version` of a dashboard, or without one creates it.
    pub async fn store_dashboard(
        self,
        caller: &Caller,
        id: &str,
        previous_version: Option<u64>,
        NewDashboard { name, is_shared, charts }: NewDashboard,
    ) -> Result<Dashboard> {
        let mut changes = Changes::default();
        let stored = self.commit_one(&mut changes, |image| {
            let owner = match previous_version {
                Some(_) => self.alterable_dashboard(image, caller, id)?.owner.clone(),
                None => self.check_new_dashboard(image, caller, id).map(|()| caller.principal().to_owned())?,
            };
            let dashboard =
                Dashboard { version: image.version() + 1, name, owner, is_shared, updated_ms: now_ms(), charts };
            Ok((dashboard.clone(), plan(image, id, previous_version, Some(dashboard))?))
        });
        let stored = stored.await;
        self.audit(caller, "PutDashboard", [id], stored.as_ref().err(), changes);
        stored
    }

    /// Deletes a dashboard, unless `version` is given and outdated.
    pub async fn delete_dashboard(self, caller: &Caller, id: &str, version: Option<u64>) -> Result<()> {
        let mut changes = Changes::default();
        let deleted = self.commit_one(&mut changes, |image| {
            let current = self.alterable_dashboard(image, caller, id)?.version;
            Ok(((), plan(image, id, Some(version.unwrap_or(current)), None)?))
        });
        let deleted = deleted.await;
        self.audit(caller, "DeleteDashboard", [id], deleted.as_ref().err(), changes);
        deleted
    }

    fn alterable_dashboard<'i>(self, image: &'i Image, caller: &Caller, id: &str) -> Result<&'i Dashboard> {
        let access = self.dashboard_access(caller);
        let dashboard = access.find(image, id)?;
        if !access.can_alter(dashboard) {
            self.authorize_cluster::<Alter>(caller)?;
        }
        Ok(dashboard)
    }

    fn check_new_dashboard(self, image: &Image, caller: &Caller, id: &str) -> Result<()> {
        let access = self.dashboard_access(caller);
        if id == HOME_ID || !access.can_use_sql {
            self.authorize_cluster::<Alter>(caller)?;
        }
        if !access.is_admin && image.dashboards().filter(|(_, it)| it.owner == access.principal).count() >= OWNED_MAX {
            let message = format!("A user can own {OWNED_MAX} dashboards: delete one first.");
            return Err(Error::PolicyViolation(message.into()));
        }
        Ok(())
    }
}

fn plan(image: &Image, id: &str, previous_version: Option<u64>, dashboard: Option<Dashboard>) -> Result<Vec<Record>> {
    let record = DashboardChanged { id: id.to_owned(), previous_version, dashboard };
    image.check_dashboard_change(&record)?;
    Ok(vec![Kind::DashboardChanged(Box::new(record)).into()])
}
