//! The audit log records who was denied and who changed what, but no values.

use std::fs;

use leat_client::{
    Acl, AclFilter, AclOperation, AclResource, NewDelegationToken, NewTopic, QuotaEntity, ScramChange, ScramMechanism,
};
use leat_protocol::messages::*;
use serde_json::{Value, json};

use super::fixture::{Fixture, audit_until, login};
use super::*;
use crate::harness::{
    FAST_GROUP_SETTINGS, Member, Partition, TIMEOUT_MS, Target, batch, create_topic, fetched_batches, skip_unless_leat,
    start, values, wait_until,
};

#[test]
fn denials_and_changes_are_written_to_a_file_and_to_a_topic() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("audit.log");
    let settings = [("leat.audit.file", file.to_str().expect("text")), ("leat.audit.topic.enable", "true")];
    let settings: Vec<_> = WITH_AUTHORIZER.into_iter().chain(settings).collect();
    let broker = start(&directory.path().join("data"), &settings).expect("a broker");
    let target = Target::of(&broker);
    let mut admin = admin(&target);
    create_topic(&mut admin, "made", 1, &[("retention.ms", "123456789")]);
    create(&mut admin, vec![allow(TOPIC, "made", DESCRIBE)]);
    let denied = target.connect().call(
        12,
        &FetchRequest {
            topics: vec![FetchTopic {
                topic: "made".into(),
                partitions: vec![FetchPartition::default()],
                ..Default::default()
            }],
            session_epoch: -1,
            ..FetchRequest::default()
        },
    );
    assert_eq!(denied.responses[0].partitions[0].error_code, ErrorCode::TOPIC_AUTHORIZATION_FAILED);

    let lines = || fs::read_to_string(&file).unwrap_or_default();
    wait_until("the denial is logged", || lines().contains("\"refused\""));
    let events: Vec<Value> =
        lines().lines().map(|line| serde_json::from_str(line).expect("one object a line")).collect();
    let creation = events.iter().find(|event| event["request"] == "CreateTopics").expect("the topic");
    assert_eq!((&creation["principal"], &creation["names"][0]), (&"User:ANONYMOUS".into(), &"made".into()));
    let denied = events.iter().find(|event| event["event"] == "refused").expect("the denial");
    assert_eq!(
        (&denied["operation"], &denied["resource"], &denied["name"]),
        (&"Read".into(), &"Topic".into(), &"made".into())
    );
    assert!(!lines().contains("123456789"), "a value was logged");

    // The audit topic has the same lines, and clients cannot write to it.
    create(&mut admin, vec![allow(TOPIC, "__leat_audit", ALL)]);
    let mut topic = Partition { topic: "__leat_audit".into(), connection: target.connect() };
    wait_until("the topic has the denial", || {
        let lines = values(&fetched_batches(&topic.fetch(0)));
        lines.iter().any(|(_, line)| line.contains("\"refused\""))
    });
    assert_eq!(topic.produce(batch(&["forged"])).error_code, ErrorCode::INVALID_TOPIC_EXCEPTION);

    // Not even a super user can delete it.
    let request =
        DeleteTopicsRequest { topic_names: vec!["__leat_audit".into()], timeout_ms: TIMEOUT_MS, ..Default::default() };
    assert_eq!(admin.call(5, &request).responses[0].error_code, ErrorCode::POLICY_VIOLATION);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_event_lists_the_changes_that_took_effect() {
    if skip_unless_leat("each_event_lists_the_changes_that_took_effect") {
        return;
    }
    let fixture = Fixture::start(&[]).await;
    let admin = &fixture.admin;
    let denial = Acl::deny("User:ann", AclOperation::Read, AclResource::Group, "g").prefixed().host("10.0.0.0/8");
    fixture.add_acl(denial.clone()).await;
    admin.delete_acls(&[AclFilter::from(&denial)]).await.expect("a response");
    fixture.set_quota(QuotaEntity::user("ann"), "producer_byte_rate", 1024.0).await;
    admin.create_topics(&[NewTopic::new("validated")], true).await.expect("a response");
    admin.create_topics(&[NewTopic::new("in valid"), NewTopic::new("t")], false).await.expect("a response");
    let for_ann = NewDelegationToken { owner: Some("ann".into()), ..NewDelegationToken::default() };
    let token = admin.create_delegation_token(&for_ann).await.expect("a token");
    fixture.alter_user(ScramChange::set("ann", ScramMechanism::Sha512, "correct horse")).await;
    fixture.alter_user(ScramChange::delete("ann", ScramMechanism::Sha512)).await;
    let script = "CREATE STREAM s (a INT) WITH (kafka_topic='t', value_format='JSON'); DROP STREAM s DELETE TOPIC";
    fixture.sql(login("admin")).execute(script).await.expect("a deletion");

    let events = fixture.audit_until(|event| event["request"] == "DeleteTopics" && event["principal"] == "User:admin");
    let changes: Vec<&Value> = events.iter().filter_map(|event| event["changes"].as_array()).flatten().collect();
    let credential = |action| json!({ "action": action, "user": "ann", "mechanism": "SCRAM-SHA-512" });
    let acl = |action| {
        json!({
            "action": action, "principal": "User:ann", "host": "10.0.0.0/8", "permission": "Deny",
            "operation": "Read", "resource": "Group", "pattern": "Prefixed", "name": "g",
        })
    };
    let (id, expires_ms) = (&*token.id, token.expires_ms);
    let expected = [
        credential("create_credential"),
        acl("create_acl"),
        acl("delete_acl"),
        json!({ "action": "set_quota", "entity": { "user": "ann" }, "quota": "producer_byte_rate", "value": 1024.0 }),
        json!({ "action": "create_topic", "topic": "t", "partitions": 1, "replication_factor": 1, "set": [] }),
        json!({ "action": "create_token", "token": id, "owner": "User:ann", "renewers": [], "expires_ms": expires_ms }),
        credential("replace_credential"),
        credential("delete_credential"),
        json!({ "action": "delete_token", "token": id, "owner": "User:ann" }),
        json!({ "action": "delete_topic", "topic": "t" }),
    ];
    assert_eq!(changes, Vec::from_iter(&expected));
    let log = json!(events).to_string();
    assert!(!log.contains("horse") && !log.contains(&token.password()), "{log}");
}

#[test]
fn rejected_certificates_are_recorded() {
    if skip_unless_leat("rejected_certificates_are_recorded") {
        return;
    }
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("audit.log");
    let secured_broker = SecuredBroker::start(
        "SSL",
        &[
            ("ssl.client.auth", "required"),
            ("ssl.principal.mapping.rules", "RULE:^CN=(ann)$/$1/"),
            ("leat.audit.file", file.to_str().expect("a UTF-8 path")),
        ],
    );
    let other_ca = CertificateAuthority::new("another authority", current_validity()).expect("a CA");
    let untrusted = other_ca.issue("ann", &[], current_validity()).expect("a certificate");
    let unmapped = secured_broker.ca.issue("eve", &[], current_validity()).expect("a certificate");
    for (certificate, reason) in
        [(None, "no certificates"), (Some(&untrusted), "UnknownIssuer"), (Some(&unmapped), "CN=eve")]
    {
        let _client = secured_broker.connect_as(certificate, &[]).expect("a TLS 1.3 handshake");
        audit_until(&file, |event| {
            let is_login = event["event"] == "login" && event["mechanism"] == "SSL" && event["host"] == "127.0.0.1";
            is_login && event["refused"].as_str().is_some_and(|refused| refused.contains(reason))
        });
    }
}

#[test]
fn only_the_groups_that_were_deleted_are_listed_as_changes() {
    if skip_unless_leat("only_the_groups_that_were_deleted_are_listed_as_changes") {
        return;
    }
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("audit.log");
    let settings = [&FAST_GROUP_SETTINGS[..], &[("leat.audit.file", file.to_str().expect("a UTF-8 path"))]].concat();
    let broker = start(&directory.path().join("data"), &settings).expect("a broker");
    let target = Target::of(&broker);
    create_topic(&mut target.connect(), "t", 1, &[]);
    let mut member = Member::in_new_group(&target, "audited");
    assert_eq!(member.commit("t", 1), ErrorCode::NONE);
    member.connection.call(2, &DeleteGroupsRequest { groups_names: vec![member.group.clone(), "absent".into()] });
    let events = audit_until(&file, |event| event["request"] == "DeleteGroups");
    let event = events.iter().find(|event| event["request"] == "DeleteGroups").expect("the event");
    assert_eq!(event["changes"], json!([{ "action": "delete_group", "group": &*member.group }]));
}
