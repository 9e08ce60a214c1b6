//! Backups need permissions on the cluster, hide topics, and are audited.

use leat_client::cluster_api::JobState;
use leat_client::{Acl, AclOperation, AclResource, Error, NewTopic};
use leat_protocol::ErrorCode;
use serde_json::json;

use super::fixture::{Fixture, login};
use crate::harness::{skip_unless_leat, wait_until_async};

fn is_denied<T>(result: Result<T, Error>) -> bool {
    result.is_err_and(|error| error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_are_authorized_and_audited() {
    if skip_unless_leat("backups_are_authorized_and_audited") {
        return;
    }
    let bucket = tempfile::tempdir().expect("a directory");
    let fixture = Fixture::start(&[("leat.remote.url", bucket.path().to_str().expect("UTF-8"))]).await;
    for topic in ["public", "secret"] {
        fixture.admin.create_topic(NewTopic::new(topic)).await.expect("a topic");
    }
    let id = fixture.admin.start_backup(false).await.expect("a job").id;
    let job = wait_until_async("the backup ends", async || {
        let job = fixture.admin.backup_job(&id).await.expect("a job");
        (!matches!(job.state, JobState::Queued | JobState::Running { .. })).then_some(job)
    })
    .await;
    let JobState::Created(point) = job.state else { panic!("{job:?}") };
    let allow = async |operation, resource, name: &'static str| {
        fixture.add_acl(Acl::allow("User:ann", operation, resource, name)).await
    };
    allow(AclOperation::Describe, AclResource::Topic, "public").await;
    let ann = fixture.connect(login("ann")).await.expect("a connection");
    assert!(is_denied(ann.list_backups().await) && is_denied(ann.describe_backup(None).await));

    allow(AclOperation::Describe, AclResource::Cluster, "kafka-cluster").await;
    let topics = ann.describe_backup(None).await.expect("a restore point").topics;
    assert_eq!(Vec::from_iter(topics.iter().map(|topic| &topic.name)), ["public"]);
    assert!(is_denied(ann.start_backup(false).await) && is_denied(ann.backup_job(&job.id).await));
    assert!(is_denied(ann.start_backup_verification(None).await) && is_denied(ann.delete_backup(&point.id).await));
    assert_eq!(ann.list_backups().await.expect("a list").len(), 1);

    let events = fixture.audit_until(|event| event["request"] == "DeleteBackup");
    let created = events.iter().filter(|event| event["request"] == "CreateBackup");
    assert_eq!(Vec::from_iter(created.map(|event| &event["principal"])), ["User:admin", "User:ann"]);
    assert!(events.iter().any(|event| event["names"] == json!([point.id])), "{events:?}");
}
