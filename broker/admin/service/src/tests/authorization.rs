//! Batches in which the caller is authorized for only some entries.

use leat_metadata::acl::{Acl, Operation, Pattern, Permission, Resource};
use leat_metadata::record::Kind;
use leat_protocol::{ErrorCode, Uuid};

use super::topics::{delete, references, topic};
use super::{Cluster, codes};
use crate::{Caller, ErrorKind};

const DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;

/// The caller has every permission on topics named `own*`, Describe on `visible`, and no other.
fn cluster() -> Cluster {
    let cluster = Cluster::with_brokers(1).with_topic("own", 1).with_topic("visible", 1).with_topic("secret", 1);
    let mut cluster =
        cluster.with_config("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    for (name, operation) in [("own", Operation::All), ("visible", Operation::Describe)] {
        let acl = Acl {
            resource: Resource::Topic,
            pattern: Pattern::Prefixed,
            name: name.into(),
            principal: cluster.caller.principal().into(),
            host: "*".into(),
            operation,
            permission: Permission::Allow,
        };
        cluster.image.apply(&Kind::AclAdded((&acl).into()).into()).expect("an ACL");
    }
    cluster
}

#[test]
fn only_authorized_distinct_topics_are_created() {
    let mut cluster = cluster();
    let results = cluster.create(&["other", "own-new", "twice", "twice"].map(|name| topic(name, 1, 1)));
    assert_eq!(codes(&results), [DENIED, ErrorCode::NONE, ErrorCode::INVALID_REQUEST]);
    assert_eq!(results[0].as_ref().expect_err("denied").kind(), ErrorKind::Denied);
    assert_eq!(cluster.image.topic_count(), 4);
}

#[test]
fn a_topic_id_is_authorized_by_its_name_which_needs_describe_to_be_returned() {
    let mut cluster = cluster();
    let topics = references(["secret", "visible", "own"].map(|name| (None, cluster.id_of(name))).into());
    let expected = [(None, DENIED), (Some("visible".into()), DENIED), (Some("own".into()), ErrorCode::NONE)];
    assert_eq!(delete(&mut cluster, &topics), expected);
    assert_eq!(cluster.image.topic_count(), 2);
}

#[test]
fn an_authorized_name_does_not_delete_the_topic_of_another_id() {
    let mut cluster = cluster();
    let topics = references(vec![(Some("own"), cluster.id_of("secret"))]);
    assert_eq!(delete(&mut cluster, &topics)[0].1, ErrorCode::INVALID_REQUEST);
    assert_eq!(cluster.image.topic_count(), 3);
}

#[test]
fn the_broker_itself_needs_no_acl() {
    let mut cluster = Cluster { caller: Caller::internal(), ..cluster() };
    assert_eq!(delete(&mut cluster, &references(vec![(Some("secret"), Uuid::nil())]))[0].1, ErrorCode::NONE);
}
