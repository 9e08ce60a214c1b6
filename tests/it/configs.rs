//! Describing and altering configuration over the wire. Validation of individual keys is tested
//! next to the handlers.

use leat_protocol::messages::MetadataRequest;
use leat_protocol::messages::alter_configs::{self, AlterConfigsRequest};
use leat_protocol::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResult,
};
use leat_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use leat_protocol::{ErrorCode, Str};

use crate::harness::{
    Connection, Partition, Process, Target, create_topic, log_of, skip_unless_leat, start, supports_kafka_4_4, target,
    unique, wait_until,
};

pub(crate) const TOPIC: i8 = 2;
pub(crate) const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
pub(crate) const GROUP: i8 = 32;
pub(crate) const SET: i8 = 0;
pub(crate) const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// The topic keys that kafka-topics, Connect, Streams, Cruise Control, AKHQ and Kafka UI read: all
/// those of Kafka 4.4.0.
const TOPIC_KEYS: &[&str] = &[
    "cleanup.policy",
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.type",
    "compression.zstd.level",
    "delete.retention.ms",
    "errors.deadletterqueue.group.enable",
    "file.delete.delay.ms",
    "flush.messages",
    "flush.ms",
    "follower.replication.throttled.replicas",
    "index.interval.bytes",
    "leader.replication.throttled.replicas",
    "local.retention.bytes",
    "local.retention.ms",
    "max.compaction.lag.ms",
    "max.decompressed.message.bytes",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "min.insync.replicas",
    "preallocate",
    "remote.copy.lag.bytes",
    "remote.copy.lag.ms",
    "remote.log.copy.disable",
    "remote.log.delete.on.disable",
    "remote.storage.enable",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.index.bytes",
    "segment.jitter.ms",
    "segment.ms",
    "unclean.leader.election.enable",
];

/// The topic keys that Kafka 4.3 does not have.
const TOPIC_KEYS_ADDED_IN_4_4: [&str; 4] = [
    "errors.deadletterqueue.group.enable",
    "max.decompressed.message.bytes",
    "remote.copy.lag.bytes",
    "remote.copy.lag.ms",
];

/// The broker keys that the same tools read.
const BROKER_KEYS: &[&str] = &[
    "advertised.listeners",
    "auto.create.topics.enable",
    "broker.id",
    "broker.rack",
    "compression.type",
    "default.replication.factor",
    "delete.topic.enable",
    "group.initial.rebalance.delay.ms",
    "group.max.session.timeout.ms",
    "group.max.size",
    "group.min.session.timeout.ms",
    "listeners",
    "log.cleaner.delete.retention.ms",
    "log.cleanup.policy",
    "log.dirs",
    "log.flush.interval.messages",
    "log.message.timestamp.type",
    "log.retention.bytes",
    "log.retention.hours",
    "log.retention.ms",
    "log.segment.bytes",
    "message.max.bytes",
    "min.insync.replicas",
    "node.id",
    "num.partitions",
    "offset.metadata.max.bytes",
    "offsets.retention.minutes",
    "offsets.topic.num.partitions",
    "offsets.topic.replication.factor",
    "transactional.id.expiration.ms",
    "unclean.leader.election.enable",
];

pub(crate) fn describe(
    connection: &mut Connection,
    resource_type: i8,
    name: &str,
    keys: Option<&[&str]>,
) -> DescribeConfigsResult {
    let result = describe_unchecked(connection, resource_type, name, keys);
    assert_eq!(result.error_code, ErrorCode::NONE, "{:?}", result.error_message);
    result
}

fn describe_unchecked(
    connection: &mut Connection,
    resource_type: i8,
    name: &str,
    keys: Option<&[&str]>,
) -> DescribeConfigsResult {
    let configuration_keys = keys.map(|keys| keys.iter().map(|key| Str::from(*key)).collect());
    let resource = DescribeConfigsResource { resource_type, resource_name: name.into(), configuration_keys };
    let request = DescribeConfigsRequest {
        resources: vec![resource],
        include_synonyms: true,
        ..DescribeConfigsRequest::default()
    };
    connection.call(4, &request).results.remove(0)
}

/// The value and config source of one key, or `None` if the key is not described or has no value.
fn value(connection: &mut Connection, resource_type: i8, name: &str, key: &str) -> Option<(String, i8)> {
    // An Apache Kafka broker learns of a topic shortly after the controller has created it.
    let mut described = describe_unchecked(connection, resource_type, name, Some(&[key]));
    let config = described.configs.pop()?;
    Some((config.value?.to_string(), config.config_source))
}

fn broker_id(connection: &mut Connection) -> String {
    connection.call(9, &MetadataRequest::default()).brokers[0].node_id.to_string()
}

fn missing_keys<'a>(described: &DescribeConfigsResult, keys: &[&'a str]) -> Vec<&'a str> {
    let has = |key: &str| described.configs.iter().any(|config| config.name == key);
    keys.iter().copied().filter(|key| !has(key)).collect()
}

#[test]
fn every_key_that_clients_look_for_is_described() {
    let mut partition = Partition::new("described");
    let broker = broker_id(&mut partition.connection);
    let topic = describe(&mut partition.connection, TOPIC, &partition.topic, None);
    let is_kafka_4_4 = supports_kafka_4_4();
    let expected_keys: Vec<&str> =
        TOPIC_KEYS.iter().copied().filter(|key| is_kafka_4_4 || !TOPIC_KEYS_ADDED_IN_4_4.contains(key)).collect();
    assert_eq!(missing_keys(&topic, &expected_keys), [""; 0]);
    let described = describe(&mut partition.connection, BROKER, &broker, None);
    assert_eq!(missing_keys(&described, BROKER_KEYS), [""; 0]);
    // Java's admin can't read a value without a source or a type.
    for config in topic.configs.iter().chain(&described.configs) {
        assert!((1..=8).contains(&config.config_source) && (1..=9).contains(&config.config_type), "{config:?}");
    }
    let two = describe(&mut partition.connection, TOPIC, &partition.topic, Some(&["retention.ms", "no.such.key"]));
    assert_eq!(two.configs.iter().map(|config| &*config.name).collect::<Vec<_>>(), ["retention.ms"]);
}

/// Applies one operation to one key of a topic.
fn alter(connection: &mut Connection, topic: &str, operation: i8, key: &str, value: Option<&str>) -> ErrorCode {
    alter_resource(connection, TOPIC, topic, operation, key, value)
}

pub(crate) fn alter_resource(
    connection: &mut Connection,
    resource_type: i8,
    name: &str,
    operation: i8,
    key: &str,
    value: Option<&str>,
) -> ErrorCode {
    let config = AlterableConfig { name: key.into(), config_operation: operation, value: value.map(Str::from) };
    let resource = AlterConfigsResource { resource_type, resource_name: name.into(), configs: vec![config] };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    connection.call(1, &request).responses.remove(0).error_code
}

#[test]
fn lists_are_appended_to_and_subtracted_from_and_other_values_are_not() {
    let mut partition = Partition::new("lists");
    let (topic, connection) = (partition.topic.clone(), &mut partition.connection);
    let value_becomes = |connection: &mut Connection, expected: &str| {
        wait_until(expected, || {
            let described = describe(connection, TOPIC, &topic, Some(&["cleanup.policy"]));
            described.configs[0].value.as_deref() == Some(expected)
        });
    };
    let key = "cleanup.policy";
    value_becomes(connection, "delete");
    for (operation, value, expected) in [
        (APPEND, Some("compact"), "delete,compact"),
        (APPEND, Some("compact"), "delete,compact"),
        (SUBTRACT, Some("delete"), "compact"),
        (SET, Some("compact,delete"), "compact,delete"),
        (SUBTRACT, Some("compact"), "delete"),
        (DELETE, None, "delete"),
    ] {
        assert_eq!(alter(connection, &topic, operation, key, value), ErrorCode::NONE, "{operation} {value:?}");
        value_becomes(connection, expected);
    }
    for operation in [APPEND, SUBTRACT] {
        let rejected = alter(connection, &topic, operation, "retention.ms", Some("1"));
        assert_eq!(rejected, ErrorCode::INVALID_CONFIG, "{operation} on a value that is not a list");
    }
    assert_eq!(alter(connection, &topic, APPEND, key, Some("shred")), ErrorCode::INVALID_CONFIG);
}

/// Scripts, Terraform files and operators set these keys.
#[test]
fn kafka_topic_settings_are_validated_stored_and_described() {
    let mut connection = target().connect();
    let is_kafka_4_4 = supports_kafka_4_4();
    for (key, first, second, invalid) in [
        ("file.delete.delay.ms", "10000", "20000", "-1"),
        ("preallocate", "true", "false", "maybe"),
        ("unclean.leader.election.enable", "true", "false", "1"),
        ("local.retention.ms", "1000", "-2", "-3"),
        ("errors.deadletterqueue.group.enable", "true", "false", ""),
        ("follower.replication.throttled.replicas", "0:1,1:2", "*", "0;1"),
        ("flush.ms", "1000", "2000", "soon"),
    ] {
        if !is_kafka_4_4 && TOPIC_KEYS_ADDED_IN_4_4.contains(&key) {
            continue;
        }
        let topic = unique("kept");
        let created = create_topic(&mut connection, &topic, 1, &[(key, first)]);
        assert_eq!(created.error_code, ErrorCode::NONE, "{key}: {:?}", created.error_message);
        let described = created.configs.unwrap().into_iter().find(|config| &*config.name == key).expect(key);
        assert_eq!(
            (described.value.as_deref(), described.config_source, described.read_only),
            (Some(first), 1, false),
            "{key}"
        );
        wait_until(key, || value(&mut connection, TOPIC, &topic, key) == Some((first.to_owned(), 1)));
        assert_eq!(alter(&mut connection, &topic, SET, key, Some(second)), ErrorCode::NONE, "{key}");
        wait_until(key, || value(&mut connection, TOPIC, &topic, key) == Some((second.to_owned(), 1)));

        assert_eq!(
            alter(&mut connection, &topic, SET, key, Some(invalid)),
            ErrorCode::INVALID_CONFIG,
            "{key}={invalid}"
        );
        let rejected = create_topic(&mut connection, &unique("kept"), 1, &[(key, invalid)]);
        assert_eq!(rejected.error_code, ErrorCode::INVALID_CONFIG, "{key}={invalid}");

        let configs = vec![alter_configs::AlterableConfig { name: key.into(), value: Some(first.into()) }];
        let name = topic.as_str().into();
        let resources =
            vec![alter_configs::AlterConfigsResource { resource_type: TOPIC, resource_name: name, configs }];
        let response = connection.call(2, &AlterConfigsRequest { resources, validate_only: false });
        assert_eq!(response.responses[0].error_code, ErrorCode::NONE, "{key}");
        wait_until(key, || value(&mut connection, TOPIC, &topic, key) == Some((first.to_owned(), 1)));
    }
}

/// Accepting the setting would mislead the user about where the records are stored.
#[test]
fn tiered_storage_is_rejected_when_unavailable() {
    let created = create_topic(&mut target().connect(), &unique("tiered"), 1, &[("remote.storage.enable", "true")]);
    assert_eq!(created.error_code, ErrorCode::INVALID_CONFIG);
    assert!(created.error_message.unwrap().to_lowercase().contains("tiered storage"));
}

#[test]
fn tiering_is_validated_even_while_the_store_is_unreachable() {
    if skip_unless_leat("tiering_is_validated_even_while_the_store_is_unreachable") {
        return;
    }
    const TIERED: &str = "remote.storage.enable";
    let directory = tempfile::tempdir().unwrap();
    let unmounted = directory.path().join("unmounted");
    let broker = start(&directory.path().join("data"), &[("leat.remote.url", unmounted.to_str().unwrap())]).unwrap();
    let mut connection = Target::of(&broker).connect();
    let tiered = [(TIERED, "true"), ("retention.ms", "3600000")];
    assert_eq!(create_topic(&mut connection, "tiered", 1, &tiered).error_code, ErrorCode::NONE);
    assert_eq!(create_topic(&mut connection, "table", 1, &[("cleanup.policy", "compact")]).error_code, ErrorCode::NONE);
    for (kind, name, key, value, expected) in [
        (TOPIC, "table", TIERED, "true", ErrorCode::INVALID_CONFIG),
        (TOPIC, "tiered", "cleanup.policy", "compact,delete", ErrorCode::INVALID_CONFIG),
        (BROKER, "", "log.cleanup.policy", "compact", ErrorCode::INVALID_CONFIG),
        (TOPIC, "tiered", "local.retention.ms", "-1", ErrorCode::INVALID_CONFIG),
        (TOPIC, "table", "local.retention.ms", "1000", ErrorCode::NONE),
        (TOPIC, "tiered", TIERED, "false", ErrorCode::INVALID_CONFIG),
        (TOPIC, "tiered", "remote.log.delete.on.disable", "true", ErrorCode::NONE),
        (TOPIC, "tiered", TIERED, "false", ErrorCode::NONE),
    ] {
        let outcome = alter_resource(&mut connection, kind, name, SET, key, Some(value));
        assert_eq!(outcome, expected, "{name}: {key}={value}");
    }
}

#[test]
fn kafka_broker_settings_are_altered_cluster_wide() {
    let mut connection = target().connect();
    for (key, valid, invalid) in [
        ("num.io.threads", "9", "many"),
        ("log.cleaner.threads", "2", "-1"),
        ("background.threads", "11", "0"),
        ("log.preallocate", "false", "perhaps"),
        ("unclean.leader.election.enable", "false", "no"),
    ] {
        let mut alter = |operation, value| alter_resource(&mut connection, BROKER, "", operation, key, value);
        assert_eq!(alter(SET, Some(invalid)), ErrorCode::INVALID_REQUEST, "{key}={invalid}");
        assert_eq!(alter(SET, Some(valid)), ErrorCode::NONE, "{key}");
        wait_until(key, || value(&mut connection, BROKER, "", key) == Some((valid.to_owned(), 3)));
        let node_id = broker_id(&mut connection);
        wait_until(key, || value(&mut connection, BROKER, &node_id, key) == Some((valid.to_owned(), 3)));
        assert_eq!(alter_resource(&mut connection, BROKER, "", DELETE, key, None), ErrorCode::NONE, "{key}");
    }
    for read_only_key in ["queued.max.requests", "replica.fetch.max.bytes", "num.partitions"] {
        let rejected = alter_resource(&mut connection, BROKER, "", SET, read_only_key, Some("100"));
        assert_eq!(rejected, ErrorCode::INVALID_REQUEST, "{read_only_key}");
    }
}

#[test]
fn keys_that_only_tune_the_renewal_of_logins_can_be_altered() {
    let mut connection = target().connect();
    let node_id = broker_id(&mut connection);
    for (key, new_value) in [
        ("sasl.kerberos.min.time.before.relogin", "58000"),
        ("sasl.kerberos.ticket.renew.jitter", "0.1"),
        ("sasl.login.refresh.buffer.seconds", "200"),
    ] {
        assert_eq!(
            alter_resource(&mut connection, BROKER, &node_id, SET, key, Some(new_value)),
            ErrorCode::NONE,
            "{key}"
        );
        wait_until(key, || value(&mut connection, BROKER, &node_id, key).is_some_and(|(value, _)| value == new_value));
        assert_eq!(alter_resource(&mut connection, BROKER, &node_id, DELETE, key, None), ErrorCode::NONE, "{key}");
    }
}

#[test]
fn groups_client_metrics_and_loggers_are_described() {
    let mut connection = target().connect();
    let broker = broker_id(&mut connection);
    for (resource_type, name, key, expected) in [
        (GROUP, "nobody", "consumer.session.timeout.ms", Some("45000")),
        (GROUP, "nobody", "share.auto.offset.reset", Some("latest")),
        (GROUP, "nobody", "streams.num.standby.replicas", Some("0")),
        (CLIENT_METRICS, "nothing", "interval.ms", Some("300000")),
        (BROKER_LOGGER, &*broker, "root", None),
    ] {
        let (value, source) = value(&mut connection, resource_type, name, key).expect(key);
        assert_eq!(source, if resource_type == BROKER_LOGGER { 6 } else { 5 }, "{key}");
        assert_eq!(value, expected.unwrap_or(&value), "{key}");
    }
    for resource_type in [GROUP, CLIENT_METRICS, BROKER_LOGGER] {
        let rejected = describe_unchecked(&mut connection, resource_type, "", None);
        assert_eq!(rejected.error_code, ErrorCode::INVALID_REQUEST, "{resource_type} without a name");
    }
}

#[test]
fn log_levels_change_at_runtime() {
    if skip_unless_leat("log_levels_change_at_runtime") {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let broker = Process::start(&data, "127.0.0.1:0", &[]);
    let mut connection = broker.target.connect();
    let mut alter = |changes: &[(&str, i8, Option<&str>)], validate_only| {
        let config = |&(name, config_operation, value): &(&str, i8, Option<&str>)| AlterableConfig {
            name: name.into(),
            config_operation,
            value: value.map(Into::into),
        };
        let configs = changes.iter().map(config).collect();
        let resource = AlterConfigsResource { resource_type: BROKER_LOGGER, resource_name: "0".into(), configs };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only };
        connection.call(1, &request).responses[0].error_code
    };
    let mut observer = broker.target.connect();
    let mut level = |name: &str| value(&mut observer, BROKER_LOGGER, "0", name).map(|(level, _)| level);
    assert_eq!(level("leat_replica").as_deref(), Some("WARN"));
    assert_eq!(alter(&[("leat_replica", SET, Some("TRACE"))], true), ErrorCode::NONE);
    assert_eq!(level("leat_replica").as_deref(), Some("WARN"), "validate_only changes nothing");

    assert_eq!(
        alter(&[("leat_replica::wire", SET, Some("DEBUG")), ("root", SET, Some("INFO"))], false),
        ErrorCode::NONE
    );
    assert_eq!(
        ["leat_replica::wire", "leat_replica", "root"].map(&mut level),
        ["DEBUG", "INFO", "INFO"].map(|l| Some(l.to_owned()))
    );
    assert!(log_of(&data).contains("log levels changed"), "INFO lines are now logged");
    assert_eq!(alter(&[("leat_replica::wire", DELETE, None)], false), ErrorCode::NONE);
    assert_eq!(level("leat_replica::wire"), None);

    for (name, operation, value, code) in [
        ("kafka.server", SET, Some("DEBUG"), ErrorCode::INVALID_CONFIG),
        ("leat_net", SET, Some("LOUD"), ErrorCode::INVALID_CONFIG),
        ("leat_net=debug,leat_disk", SET, Some("DEBUG"), ErrorCode::INVALID_CONFIG),
        ("root", DELETE, None, ErrorCode::INVALID_REQUEST),
        ("leat_net", APPEND, Some("DEBUG"), ErrorCode::INVALID_REQUEST),
    ] {
        assert_eq!(alter(&[(name, operation, value)], false), code, "{name}");
    }
    broker.kill();
}

#[test]
fn file_and_command_line_settings_are_reported_as_static() {
    if skip_unless_leat("file_and_command_line_settings_are_reported_as_static") {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let sets = [
        ("advertised.listeners", "PLAINTEXT://127.0.0.1:19999"),
        ("num.network.threads", "3"),
        ("process.roles", "broker"),
        ("message.max.bytes", "2000000"),
        ("broker.rack", "a"),
    ];
    let broker = start(directory.path(), &sets).unwrap();
    let mut connection = Target::of(&broker).connect();
    for (key, given) in sets {
        assert_eq!(value(&mut connection, BROKER, "0", key), Some((given.to_owned(), 4)), "{key}");
    }
}

#[test]
fn setting_without_effect_is_logged_once() {
    if skip_unless_leat("setting_without_effect_is_logged_once") {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let broker = Process::start(&data, "127.0.0.1:0", &["num.io.threads=16", "num.network.threads=3"]);
    let mut connection = broker.target.connect();
    for _ in 0..3 {
        let configs = [("unclean.leader.election.enable", "true"), ("file.delete.delay.ms", "60000")];
        assert_eq!(create_topic(&mut connection, &unique("told"), 1, &configs).error_code, ErrorCode::NONE);
    }
    let log = log_of(&data);
    let count = |key| log.lines().filter(|line| line.contains("no effect") && line.contains(key)).count();
    let counts =
        ["num.io.threads", "unclean.leader.election.enable", "file.delete.delay.ms", "num.network.threads"].map(count);
    assert_eq!(counts, [1, 1, 0, 0], "defaults are not logged: {log}");
}
