//! Authorizes and audits the requests about restore points, which [`leat_backup`] serves.

use leat_authorizer::operation::{Alter, Describe};
use leat_cluster_api::{BackupJob, BackupRequest, BackupResponse, JobState};
use leat_metadata::acl::{Operation, Resource};

use crate::audit::Changes;
use crate::{Admin, Caller, Result};

impl Admin<'_> {
    /// Listing and describing need Describe on the cluster. Everything else needs Alter.
    pub async fn backup(self, caller: &Caller, request: BackupRequest) -> Result<BackupResponse> {
        let audited = match &request {
            BackupRequest::Create { .. } | BackupRequest::CreatePartial { .. } => Some(("CreateBackup", None)),
            BackupRequest::Delete { point } => Some(("DeleteBackup", Some(point.clone()))),
            _ => None,
        };
        let result = self.serve_backup_request(caller, request).await;
        if let Some((operation, point)) = audited {
            self.audit(caller, operation, point, result.as_ref().err(), Changes::default());
        }
        result
    }

    async fn serve_backup_request(self, caller: &Caller, request: BackupRequest) -> Result<BackupResponse> {
        match request {
            BackupRequest::List | BackupRequest::Describe { .. } => {
                self.authorize_cluster::<Describe>(caller).map(drop)
            }
            _ => self.authorize_cluster::<Alter>(caller).map(drop),
        }?;
        let mut response = leat_backup::handle_client_request(self.server, request).await?;
        let points = match &mut response {
            BackupResponse::Describe(point)
            | BackupResponse::Job(BackupJob { state: JobState::Created(point), .. }) => std::slice::from_mut(point),
            BackupResponse::List(points) => &mut points[..],
            _ => &mut [],
        };
        self.with_authorizer(caller, |authorizer| {
            for point in points {
                point.topics.retain(|topic| authorizer.permits(Operation::Describe, Resource::Topic, &topic.name));
                point.omissions.retain(|it| authorizer.permits(Operation::Describe, Resource::Topic, &it.topic));
            }
        });
        Ok(response)
    }
}
