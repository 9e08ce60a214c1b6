//! Describing and altering configurations.

use leat_protocol::ErrorCode;

use super::{Cluster, codes, status};
use crate::Result;
use crate::configs::{
    AlterMode, ConfigAlteration, ConfigChange, ConfigOperation, ConfigResource, ConfigValue, ResourceType, alter,
    describe,
};
use crate::plan::Plan;

/// Kafka's ids of resource types and operations.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

type Change<'a> = (&'a str, i8, Option<&'a str>);

fn alteration<'a>(kind: i8, name: &'a str, changes: &[Change<'a>]) -> ConfigAlteration<'a> {
    let changes =
        changes.iter().map(|&(key, id, value)| ConfigChange { key, operation: ConfigOperation::from_id(id), value });
    ConfigAlteration {
        resource: ConfigResource { kind: ResourceType::from_id(kind), name },
        changes: changes.collect(),
    }
}

fn plan(cluster: &Cluster, alterations: &[ConfigAlteration<'_>], mode: AlterMode) -> Plan<()> {
    alter::plan(&cluster.image, &cluster.config, &alter::authorize(&cluster.authorizer(), alterations), mode)
}

fn change(cluster: &mut Cluster, kind: i8, name: &str, changes: &[Change<'_>]) -> (ErrorCode, String) {
    let plan = plan(cluster, &[alteration(kind, name, changes)], AlterMode::Incremental);
    status(&cluster.apply(plan)[0])
}

fn describe(cluster: &Cluster, kind: i8, name: &str) -> Result<Vec<ConfigValue>> {
    let resource =
        describe::authorize(&cluster.authorizer(), ConfigResource { kind: ResourceType::from_id(kind), name })?;
    describe::describe(&cluster.image, &cluster.config, 0, &resource)
}

fn value(cluster: &Cluster, kind: i8, name: &str, key: &str) -> ConfigValue {
    describe(cluster, kind, name).expect("a resource").into_iter().find(|value| value.name == key).expect(key)
}

#[test]
fn every_key_is_described_with_type_source_synonyms_and_documentation() {
    let cluster = Cluster::with_brokers(1).with_topic("a", 1);
    assert_eq!(describe(&cluster, TOPIC, "a").expect("a resource").len(), 42);
    let retention = value(&cluster, TOPIC, "a", "retention.ms");
    assert_eq!(
        (retention.value.as_deref(), retention.source.code(), retention.key.expect("a key").kind.code()),
        (Some("604800000"), 5, 5)
    );
    let synonyms: Vec<_> = retention
        .synonyms
        .iter()
        .map(|synonym| (synonym.name, synonym.value.as_deref(), synonym.source.code()))
        .collect();
    assert_eq!(synonyms, [("log.retention.hours", Some("168"), 5)]);
    assert!(retention.key.is_some_and(|key| key.documentation().contains("deleted")));
    let brokers = describe(&cluster, BROKER, "0").expect("a resource");
    assert!(brokers.len() > 330, "{}", brokers.len());
    let node = value(&cluster, BROKER, "0", "node.id");
    assert_eq!((node.value.as_deref(), node.read_only, node.source.code()), (Some("0"), true, 5));
    for (key, expected, read_only) in [("num.network.threads", "3", false), ("queued.max.requests", "500", true)] {
        let entry = value(&cluster, BROKER, "0", key);
        assert_eq!((entry.value.as_deref(), entry.read_only), (Some(expected), read_only));
    }
}

/// Committed offsets are always durable before the commit is acknowledged.
#[test]
fn a_coordinator_log_always_reports_flush_messages_1() {
    let mut cluster =
        Cluster::with_brokers(1).with_config("log.flush.interval.messages", "1000").with_topic("__consumer_offsets", 1);
    let flush = |cluster: &Cluster| value(cluster, TOPIC, "__consumer_offsets", "flush.messages").value;
    assert_eq!(flush(&cluster).as_deref(), Some("1"));
    change(&mut cluster, TOPIC, "__consumer_offsets", &[("flush.messages", SET, Some("5"))]);
    assert_eq!(flush(&cluster).as_deref(), Some("1"));
}

#[test]
fn describing_an_unknown_resource_fails() {
    let cluster = Cluster::with_brokers(1).with_topic("a", 1);
    for (resource_type, name, code) in [
        (TOPIC, "nope", ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        (TOPIC, "a b", ErrorCode::INVALID_TOPIC_EXCEPTION),
        (TOPIC, "", ErrorCode::INVALID_TOPIC_EXCEPTION),
        (BROKER, "9", ErrorCode::INVALID_REQUEST),
        (BROKER, "x", ErrorCode::INVALID_REQUEST),
        (99, "x", ErrorCode::INVALID_REQUEST),
    ] {
        assert_eq!(status(&describe(&cluster, resource_type, name)).0, code, "{name}");
    }
    assert!(describe(&cluster, BROKER, "").expect("a resource").is_empty());
}

#[test]
fn a_topic_config_is_set_and_deleted() {
    let mut cluster = Cluster::with_brokers(1).with_topic("a", 1);
    assert_eq!(change(&mut cluster, TOPIC, "a", &[("retention.ms", SET, Some("10"))]).0, ErrorCode::NONE);
    let set = value(&cluster, TOPIC, "a", "retention.ms");
    assert_eq!((set.value.as_deref(), set.source.code(), set.synonyms.len()), (Some("10"), 1, 2));
    assert_eq!(change(&mut cluster, TOPIC, "a", &[("retention.ms", DELETE, None)]).0, ErrorCode::NONE);
    assert_eq!(value(&cluster, TOPIC, "a", "retention.ms").source.code(), 5);
    assert_eq!(change(&mut cluster, TOPIC, "a", &[("nope", DELETE, None)]).0, ErrorCode::NONE);
}

#[test]
fn lists_are_appended_to_and_subtracted_from() {
    let mut cluster = Cluster::with_brokers(1).with_topic("a", 1);
    assert_eq!(change(&mut cluster, TOPIC, "a", &[("cleanup.policy", APPEND, Some("delete"))]).0, ErrorCode::NONE);
    assert_eq!(value(&cluster, TOPIC, "a", "cleanup.policy").value.as_deref(), Some("delete"));
    assert_eq!(change(&mut cluster, TOPIC, "a", &[("cleanup.policy", SUBTRACT, Some("delete"))]).0, ErrorCode::NONE);
    let empty = value(&cluster, TOPIC, "a", "cleanup.policy");
    assert_eq!((empty.value.as_deref(), empty.source.code()), (Some(""), 1));
    let (code, message) = change(&mut cluster, TOPIC, "a", &[("retention.ms", APPEND, Some("1"))]);
    assert_eq!(
        (code, message.as_str()),
        (ErrorCode::INVALID_CONFIG, "Can't APPEND to key retention.ms because its type is not LIST.")
    );
    assert_eq!(
        change(&mut cluster, TOPIC, "a", &[("cleanup.policy", APPEND, Some("zap"))]).0,
        ErrorCode::INVALID_CONFIG
    );
}

#[test]
fn an_invalid_change_is_rejected_and_leaves_its_resource_unchanged() {
    let mut cluster = Cluster::with_brokers(1).with_topic("a", 1);
    let bad: [(&str, &[Change<'_>], ErrorCode); 9] = [
        ("a", &[("retention.bytes", SET, Some("1")), ("retension.ms", SET, Some("10"))], ErrorCode::INVALID_CONFIG),
        ("a", &[("retention.ms", SET, Some("x"))], ErrorCode::INVALID_CONFIG),
        ("a", &[("retention.ms", SET, None)], ErrorCode::INVALID_REQUEST),
        ("a", &[("cleanup.policy", APPEND, None)], ErrorCode::INVALID_REQUEST),
        ("a", &[("cleanup.policy", 7, Some("x"))], ErrorCode::INVALID_REQUEST),
        ("a", &[("retention.ms", SET, Some("1")), ("retention.ms", SET, Some("2"))], ErrorCode::INVALID_REQUEST),
        ("nope", &[("retention.ms", SET, Some("1"))], ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        ("a b", &[("retention.ms", SET, Some("1"))], ErrorCode::INVALID_TOPIC_EXCEPTION),
        ("", &[("retention.ms", SET, Some("1"))], ErrorCode::INVALID_REQUEST),
    ];
    for (name, changes, code) in bad {
        assert_eq!(change(&mut cluster, TOPIC, name, changes).0, code, "{changes:?}");
    }
    assert!(cluster.image.topic("a").expect("a topic").configs.is_empty());
    let twice = vec![alteration(TOPIC, "a", &[("retention.ms", SET, Some("1"))]); 2];
    let plan = plan(&cluster, &twice, AlterMode::Incremental);
    assert_eq!(codes(&cluster.apply(plan)), [ErrorCode::INVALID_REQUEST; 2]);
}

#[test]
fn validate_only_changes_nothing() {
    let mut cluster = Cluster::with_brokers(1).with_topic("a", 1);
    let plan = plan(&cluster, &[alteration(TOPIC, "a", &[("retention.ms", SET, Some("1"))])], AlterMode::Incremental);
    assert_eq!(cluster.apply(plan.validate_only(true)), [Ok(())]);
    assert!(cluster.image.topic("a").expect("a topic").configs.is_empty());
}

#[test]
fn topic_config_overrides_broker_config_which_overrides_the_cluster_default() {
    let mut cluster = Cluster::with_brokers(1).with_topic("a", 1);
    assert_eq!(change(&mut cluster, BROKER, "", &[("log.retention.ms", SET, Some("2000"))]).0, ErrorCode::NONE);
    assert_eq!(change(&mut cluster, BROKER, "0", &[("log.retention.ms", SET, Some("1000"))]).0, ErrorCode::NONE);
    let broker_entry = value(&cluster, BROKER, "0", "log.retention.ms");
    assert_eq!(
        (broker_entry.value.as_deref(), broker_entry.source.code(), broker_entry.read_only),
        (Some("1000"), 2, false)
    );
    assert_eq!(value(&cluster, BROKER, "", "log.retention.ms").source.code(), 3);
    let topic = value(&cluster, TOPIC, "a", "retention.ms");
    assert_eq!((topic.value.as_deref(), topic.source.code()), (Some("1000"), 2));
    let sources: Vec<_> = topic.synonyms.iter().map(|synonym| synonym.source.code()).collect();
    assert_eq!(sources, [2, 3, 5]);
    assert_eq!(change(&mut cluster, BROKER, "0", &[("log.retention.ms", DELETE, None)]).0, ErrorCode::NONE);
    assert_eq!(value(&cluster, TOPIC, "a", "retention.ms").value.as_deref(), Some("2000"));
}

#[test]
fn a_static_broker_config_cannot_be_altered() {
    let mut cluster = Cluster::with_brokers(1);
    let (code, message) = change(&mut cluster, BROKER, "0", &[("num.partitions", SET, Some("3"))]);
    assert_eq!(
        (code, message.as_str()),
        (ErrorCode::INVALID_REQUEST, "Cannot update these configs dynamically: [num.partitions]")
    );
    assert_eq!(
        change(&mut cluster, BROKER, "0", &[("log.retention.ms", SET, Some("x"))]).0,
        ErrorCode::INVALID_REQUEST
    );
    assert_eq!(
        change(&mut cluster, BROKER, "0", &[("log.retention.ms", SET, Some("0"))]).0,
        ErrorCode::INVALID_REQUEST
    );
    let (code, message) = change(&mut cluster, BROKER, "0", &[("log.retension.ms", SET, Some("1"))]);
    assert_eq!(code, ErrorCode::INVALID_CONFIG);
    assert!(message.contains("did you mean `log.retention.ms`"), "{message}");
    assert_eq!(
        change(&mut cluster, BROKER, "9", &[("log.retention.ms", SET, Some("1"))]).0,
        ErrorCode::INVALID_REQUEST
    );
    let loggers = plan(&cluster, &[alteration(8, "0", &[("root", SET, Some("INFO"))])], AlterMode::Replace);
    assert_eq!(codes(&cluster.apply(loggers)), [ErrorCode::INVALID_REQUEST]);
}

#[test]
fn inert_kafka_configs_can_be_altered() {
    let mut cluster = Cluster::with_brokers(1).with_topic("a", 1);
    for key in ["num.io.threads", "log.cleaner.threads"] {
        assert_eq!(change(&mut cluster, BROKER, "", &[(key, SET, Some("9"))]).0, ErrorCode::NONE);
    }
    assert_eq!(change(&mut cluster, TOPIC, "a", &[("preallocate", SET, Some("true"))]).0, ErrorCode::NONE);
}

#[test]
fn alter_configs_replaces_all_overrides() {
    let mut cluster = Cluster::with_brokers(1).with_topic("a", 1);
    change(&mut cluster, TOPIC, "a", &[("retention.ms", SET, Some("10"))]);
    let mut alter = |configs: &[(&str, Option<&str>)]| {
        let changes: Vec<_> = configs.iter().map(|&(key, value)| (key, SET, value)).collect();
        let plan = plan(&cluster, &[alteration(TOPIC, "a", &changes)], AlterMode::Replace);
        let code = codes(&cluster.apply(plan))[0];
        (code, cluster.image.topic("a").expect("a topic").configs.clone().into_iter().collect::<Vec<_>>())
    };
    let only = vec![("retention.bytes".to_owned(), "99".to_owned())];
    assert_eq!(alter(&[("retention.bytes", Some("99"))]), (ErrorCode::NONE, only.clone()));
    assert_eq!(alter(&[("retention.bytes", None)]), (ErrorCode::INVALID_REQUEST, only.clone()));
    assert_eq!(alter(&[("nope", Some("1"))]), (ErrorCode::INVALID_CONFIG, only));
    assert_eq!(alter(&[]), (ErrorCode::NONE, vec![]));
}

#[test]
fn reassignment_throttle_configs_of_kafka_tools_are_accepted() {
    let mut cluster = Cluster::with_brokers(1).with_topic("a", 1);
    let replicas = "leader.replication.throttled.replicas";
    let ok = (ErrorCode::NONE, String::new());
    assert_eq!(change(&mut cluster, TOPIC, "a", &[(replicas, APPEND, Some("0:1,0:2"))]), ok);
    assert_eq!(value(&cluster, TOPIC, "a", replicas).value.as_deref(), Some("0:1,0:2"));
    for rate in ["leader.replication.throttled.rate", "follower.replication.throttled.rate"] {
        assert_eq!(change(&mut cluster, BROKER, "0", &[(rate, SET, Some("1000000"))]), ok);
        assert_eq!(change(&mut cluster, BROKER, "0", &[(rate, DELETE, None)]), ok);
    }
    assert_eq!(cluster.image.broker_configs(0), None);
}
