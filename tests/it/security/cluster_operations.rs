//! The cluster operations need permissions on the cluster, hide topics, and are audited.

use leat_client::cluster_api::{Assignment, Change, RestoreTopic, TopicRestore};
use leat_client::{Acl, AclOperation, AclResource, Error, NewTopic};
use leat_protocol::ErrorCode;
use serde_json::json;

use super::fixture::{Fixture, login};
use crate::harness::skip_unless_leat;

fn is_denied<T>(result: Result<T, Error>) -> bool {
    result.is_err_and(|error| error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_operations_are_authorized_and_audited() {
    if skip_unless_leat("cluster_operations_are_authorized_and_audited") {
        return;
    }
    let fixture = Fixture::start(&[]).await;
    for topic in ["public", "secret"] {
        fixture.admin.create_topic(NewTopic::new(topic)).await.expect("a topic");
    }
    let allow = async |operation, resource, name: &'static str| {
        fixture.add_acl(Acl::allow("User:ann", operation, resource, name)).await
    };
    allow(AclOperation::Describe, AclResource::Topic, "public").await;
    let ann = fixture.connect(login("ann")).await.expect("a connection");
    let node = fixture.admin.cluster_status(None).await.expect("a status").node_id;
    assert!(is_denied(ann.cluster_health().await));
    assert!(is_denied(ann.cluster_status(None).await));
    assert!(is_denied(ann.check_restart(node).await));

    allow(AclOperation::Describe, AclResource::Cluster, "kafka-cluster").await;
    ann.cluster_health().await.expect("the health");
    ann.check_restart(node).await.expect("a check");
    ann.cluster_status(Some("public")).await.expect("a status");
    for topic in ["secret", "missing"] {
        let error = ann.cluster_status(Some(topic)).await.expect_err("a hidden topic");
        assert_eq!(error.code(), Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED), "{topic}");
    }
    let pin = Change::Pin { topic: Some("public".into()), partitions: Vec::new(), pinned: true };
    assert!(is_denied(ann.plan_change(&pin).await));
    assert!(is_denied(ann.execute_change(&pin).await));
    assert!(is_denied(ann.restore_topic(&RestoreTopic { topic: "secret".into(), ..Default::default() }).await));
    assert!(is_denied(ann.poll_restore(&TopicRestore::default()).await));
    assert!(is_denied(ann.cluster_status(Some(&"t".repeat(5000))).await), "a large request is not parsed");
    assert_eq!(ann.cluster_status(None).await.expect("a status").balancer.pinned_partitions, 0);

    allow(AclOperation::Alter, AclResource::Cluster, "kafka-cluster").await;
    let assignments = vec![Assignment { topic: "public".into(), partition: 0, replicas: vec![node] }; 200];
    assert!(!is_denied(ann.plan_change(&Change::Reassign { assignments }).await), "a large change is parsed");
    let unregistration = ann.unregister_broker(node).await.expect_err("it has replicas").to_string();
    assert!(unregistration.contains("holds") && !unregistration.contains("secret"), "{unregistration}");
    assert!(!ann.plan_change(&pin).await.expect("a plan").executed);
    assert!(ann.execute_change(&pin).await.expect("a change").executed);
    let events = fixture.audit_until(|event| event["request"] == "ChangeCluster" && event["changes"][0].is_object());
    assert!(events.iter().any(|event| event["request"] == "RestoreTopic" && event["names"] == json!(["secret"])));
    let changes: Vec<_> = events.iter().filter(|event| event["request"] == "ChangeCluster").collect();
    let [denied, executed] = changes[..] else { panic!("plans are not audited: {changes:?}") };
    assert!(denied.to_string().contains("CLUSTER_AUTHORIZATION_FAILED"), "{denied}");
    assert_eq!((&executed["principal"], &executed["names"]), (&json!("User:ann"), &json!(["public"])));

    fixture.admin.delete_topics(&["public"]).await.expect("a response").remove(0).expect("a deletion");
    let evacuation = Change::Move { topic: None, partitions: Vec::new(), from: vec![node], to: Vec::new() };
    for (client, is_hidden) in [(&ann, true), (&fixture.admin, false)] {
        let rejection = client.plan_change(&evacuation).await.expect_err("there is no other broker").to_string();
        assert_eq!(rejection.contains("Partition <hidden topic>-0"), is_hidden, "{rejection}");
    }
}
