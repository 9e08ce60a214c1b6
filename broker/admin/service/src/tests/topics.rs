//! Creating and deleting topics.

use leat_metadata::Outcome;
use leat_protocol::{ErrorCode, Str, Uuid};

use super::{Cluster, codes, status};
use crate::plan::Plan;
use crate::topics::{CreatedTopic, NewTopic, TopicRef, TopicSettings, auto_create, delete};
use crate::{ErrorKind, Result};

pub(super) fn topic(name: &str, partitions: i32, replication_factor: i16) -> NewTopic<'_> {
    NewTopic { name, partitions, replication_factor, ..NewTopic::default() }
}

fn with_config<'a>(mut topic: NewTopic<'a>, key: &'a str, value: Option<&'a str>) -> NewTopic<'a> {
    topic.configs.push((key, value));
    topic
}

/// Partition indexes with their replica assignments.
type Assignments<'a> = &'a [(i32, &'a [i32])];

fn topic_with_assignments(assignments: Assignments<'_>) -> NewTopic<'_> {
    NewTopic { assignments: assignments.to_vec(), ..topic("q", -1, -1) }
}

fn create_one(cluster: &mut Cluster, topic: NewTopic<'_>) -> Result<CreatedTopic> {
    let mut results = cluster.create(&[topic]);
    assert_eq!(results.len(), 1);
    results.remove(0)
}

fn settings(result: Result<CreatedTopic>) -> TopicSettings {
    result.expect("a topic").settings.expect("its settings")
}

/// The partition count and replication factor.
fn counts(result: Result<CreatedTopic>) -> (i32, i16) {
    let settings = settings(result);
    (settings.partitions, settings.replication_factor)
}

fn rejection(topic: NewTopic<'_>) -> (ErrorCode, String) {
    let mut cluster = Cluster::with_brokers(1);
    let result = create_one(&mut cluster, topic);
    assert_eq!(cluster.image.topic_count(), 0);
    status(&result)
}

#[test]
fn a_topic_is_created_with_counts_and_every_config_in_the_response() {
    let mut cluster = Cluster::with_brokers(1);
    let result = create_one(&mut cluster, with_config(topic("a", 2, 1), "retention.ms", Some("5")));
    assert_eq!(result.as_ref().expect("a topic").id, cluster.id_of("a"));
    let settings = settings(result);
    assert_eq!((settings.partitions, settings.replication_factor), (2, 1));
    let configs = settings.configs();
    assert_eq!(configs.len(), leat_config::topic::KEYS.len());
    let config = |name| configs.iter().find(|config| config.name == name).expect(name);
    let (retention, flush) = (config("retention.ms"), config("flush.messages"));
    assert_eq!((retention.value.as_deref(), retention.source.code(), retention.read_only), (Some("5"), 1, false));
    assert_eq!((flush.value.as_deref(), flush.source.code()), (Some("1"), 5));
    assert_eq!((config("preallocate").read_only, config("remote.copy.lag.ms").read_only), (false, true));
}

#[test]
fn minus_one_takes_the_brokers_defaults() {
    let mut cluster = Cluster::with_brokers(1).with_config("num.partitions", "3");
    assert_eq!(counts(create_one(&mut cluster, topic("a", -1, -1))), (3, 1));
}

#[test]
fn validate_only_returns_the_same_response_and_changes_nothing() {
    let mut cluster = Cluster::with_brokers(1);
    let plan = cluster.plan_creation(&[topic("a", 2, 1)]).validate_only(true);
    assert_eq!(counts(cluster.apply(plan).remove(0)), (2, 1));
    assert_eq!(cluster.image.topic_count(), 0);
}

#[test]
fn an_existing_name_is_rejected_and_a_duplicate_gets_one_result() {
    let mut cluster = Cluster::with_brokers(1).with_topic("a", 1);
    let result = create_one(&mut cluster, topic("a", 1, 1));
    assert_eq!(status(&result), (ErrorCode::TOPIC_ALREADY_EXISTS, "Topic 'a' already exists.".to_owned()));
    assert_eq!(result.expect_err("it exists").kind(), ErrorKind::AlreadyExists);
    let results = cluster.create(&[topic("d", 1, 1), topic("e", 1, 1), topic("d", 2, 1)]);
    assert_eq!(codes(&results), [ErrorCode::INVALID_REQUEST, ErrorCode::NONE]);
    assert!(cluster.image.topic("d").is_none() && cluster.image.topic("e").is_some());
}

#[test]
fn valid_missing_topics_are_auto_created_if_enabled() {
    let records = |cluster: &Cluster, names: &[&str]| {
        let entries = auto_create::authorize(&cluster.authorizer(), &cluster.config, names);
        auto_create::plan(&cluster.image, &cluster.alive, &cluster.config, &entries, &mut || Uuid::from_u128(77))
            .records
    };
    let mut cluster = Cluster::with_brokers(1).with_topic("a", 1);
    let planned = records(&cluster, &["new", "a", "a b", "new", "__cluster_metadata"]);
    assert_eq!(planned.len(), 1);
    assert_eq!(cluster.image.apply(&planned[0]), Ok(Outcome::Done));
    assert_eq!(cluster.image.topic("new").expect("a topic").partition_count(), 1);
    assert!(
        records(&Cluster::with_brokers(1).with_config("auto.create.topics.enable", "false"), &["other"]).is_empty()
    );
}

#[test]
fn partition_count_and_replication_factor_are_validated() {
    assert_eq!(rejection(topic("q", 0, 1)).0, ErrorCode::INVALID_PARTITIONS);
    assert_eq!(rejection(topic("q", -2, 1)).0, ErrorCode::INVALID_PARTITIONS);
    assert_eq!(rejection(topic("q", 1, 0)).0, ErrorCode::INVALID_REPLICATION_FACTOR);
    assert_eq!(rejection(topic("q", 1, -2)).0, ErrorCode::INVALID_REPLICATION_FACTOR);
    let (code, message) = rejection(topic("q", 1, 3));
    assert_eq!(code, ErrorCode::INVALID_REPLICATION_FACTOR);
    assert_eq!(message, "Unable to replicate the partition 3 time(s): only 1 broker(s) are registered.");
    assert_eq!(rejection(topic("q", 10_001, 1)).0, ErrorCode::POLICY_VIOLATION);
    assert_eq!(rejection(topic("q", i32::MAX, 1)).0, ErrorCode::POLICY_VIOLATION);
}

#[test]
fn partitions_are_limited_per_request_and_per_cluster() {
    let mut cluster = Cluster::with_brokers(1);
    let results = cluster.create(&[topic("a", 6_000, 1), topic("b", 6_000, 1)]);
    assert_eq!(codes(&results), [ErrorCode::POLICY_VIOLATION; 2]);
    let mut cluster = Cluster::with_brokers(1).with_config("leat.max.partitions", "5");
    let results = cluster.create(&[topic("a", 3, 1), topic("b", 3, 1)]);
    assert_eq!(codes(&results)[0], ErrorCode::NONE);
    assert_eq!(codes(&results)[1], ErrorCode::POLICY_VIOLATION);
    assert!(status(&results[1]).1.contains("leat.max.partitions"));
}

#[test]
fn names_are_checked_by_kafkas_rules() {
    let long = "x".repeat(250);
    for name in ["", ".", "..", "a b", "a/b", "ü", long.as_str()] {
        assert_eq!(rejection(topic(name, 1, 1)).0, ErrorCode::INVALID_TOPIC_EXCEPTION, "{name}");
    }
    assert_eq!(rejection(topic("__cluster_metadata", 1, 1)).0, ErrorCode::INVALID_REQUEST);
    let mut cluster = Cluster::with_brokers(1);
    for name in ["a.b_c-D9", &"x".repeat(249), "..."] {
        assert_eq!(status(&create_one(&mut cluster, topic(name, 1, 1))).0, ErrorCode::NONE, "{name}");
    }
}

#[test]
fn a_bad_config_is_rejected_by_its_key() {
    let (code, message) = rejection(with_config(topic("q", 1, 1), "retension.ms", Some("5")));
    assert_eq!(
        (code, message.as_str()),
        (ErrorCode::INVALID_CONFIG, "Unknown topic config name: retension.ms; did you mean `retention.ms`?")
    );
    let (code, message) = rejection(with_config(topic("q", 1, 1), "retention.ms", Some("abc")));
    assert_eq!(code, ErrorCode::INVALID_CONFIG);
    assert_eq!(message, "Invalid value abc for configuration retention.ms: must be a whole number of at least -1");
    let (code, message) = rejection(with_config(topic("q", 1, 1), "retention.ms", None));
    assert_eq!(
        (code, message.as_str()),
        (ErrorCode::INVALID_CONFIG, "Null value not supported for topic configs: retention.ms")
    );
    let (code, message) = rejection(with_config(topic("q", 1, 1), "remote.storage.enable", Some("true")));
    assert_eq!(code, ErrorCode::INVALID_CONFIG);
    assert!(message.contains("remote.storage.enable") && message.contains("Tiered storage"), "{message}");
    assert_eq!(
        status(&create_one(
            &mut Cluster::with_brokers(1),
            with_config(topic("q", 1, 1), "remote.storage.enable", Some("false"))
        ))
        .0,
        ErrorCode::NONE
    );
}

#[test]
fn a_manual_assignment_is_used_unchanged() {
    let mut cluster = Cluster::with_brokers(3);
    let result = create_one(&mut cluster, topic_with_assignments(&[(1, &[2, 0]), (0, &[1, 2])]));
    assert_eq!(counts(result), (2, 2));
    let nodes: Vec<_> =
        cluster.image.topic("q").expect("a topic").partitions.iter().map(|partition| partition.nodes()).collect();
    assert_eq!(nodes, [vec![1, 2], vec![2, 0]]);
}

#[test]
fn a_bad_manual_assignment_is_rejected() {
    let invalid: [(Assignments<'_>, &str); 6] = [
        (&[(0, &[0]), (2, &[0])], "consecutive 0-based"),
        (&[(0, &[0]), (0, &[0])], "multiple manual partition assignments for partition 0"),
        (&[(0, &[9])], "includes broker 9, but no such broker"),
        (&[(0, &[0, 0])], "includes the broker 0 more than once"),
        (&[(0, &[])], "empty replica list"),
        (&[(-1, &[0])], "consecutive 0-based"),
    ];
    for (assignments, message) in invalid {
        let rejected = rejection(topic_with_assignments(assignments));
        assert_eq!(rejected.0, ErrorCode::INVALID_REPLICA_ASSIGNMENT);
        assert!(rejected.1.contains(message), "{}", rejected.1);
    }
    let uneven = create_one(&mut Cluster::with_brokers(2), topic_with_assignments(&[(0, &[0]), (1, &[0, 1])]));
    assert_eq!(status(&uneven).0, ErrorCode::INVALID_REPLICA_ASSIGNMENT);
    let with_count = NewTopic { partitions: 1, ..topic_with_assignments(&[(0, &[0])]) };
    assert_eq!(rejection(with_count).0, ErrorCode::INVALID_REQUEST);
    let with_factor = NewTopic { replication_factor: 1, ..topic_with_assignments(&[(0, &[0])]) };
    assert_eq!(rejection(with_factor).0, ErrorCode::INVALID_REQUEST);
}

#[test]
fn replicas_are_spread_evenly_and_never_twice_on_one_broker() {
    let mut cluster = Cluster::with_brokers(5);
    cluster.create(&[topic("a", 20, 3)]);
    let topic = cluster.image.topic("a").expect("a topic").clone();
    let (mut leaders, mut replicas) = ([0; 5], [0; 5]);
    for partition in &topic.partitions {
        let nodes = partition.nodes();
        leaders[nodes[0] as usize] += 1;
        nodes.iter().for_each(|node| replicas[*node as usize] += 1);
        assert_eq!(nodes.iter().collect::<std::collections::BTreeSet<_>>().len(), 3);
    }
    assert_eq!((leaders, replicas), ([4; 5], [12; 5]));
}

#[test]
fn of_two_plans_for_one_name_the_second_is_rejected_when_it_is_applied() {
    let mut cluster = Cluster::with_brokers(1);
    let [first, second] = [(); 2].map(|()| cluster.plan_creation(&[topic("a", 1, 1)]));
    assert_eq!(codes(&cluster.apply(first)), [ErrorCode::NONE]);
    assert_eq!(codes(&cluster.apply(second)), [ErrorCode::TOPIC_ALREADY_EXISTS]);
}

#[test]
fn a_timed_out_plan_fails_only_the_entries_that_proposed_a_change() {
    let plan = Cluster::with_brokers(1).plan_creation(&[topic("a", 1, 1), topic("b", 0, 1)]);
    let results = plan.finish(Err(ErrorCode::REQUEST_TIMED_OUT.into()));
    assert_eq!(codes(&results), [ErrorCode::REQUEST_TIMED_OUT, ErrorCode::INVALID_PARTITIONS]);
}

fn plan_deletion(cluster: &Cluster, topics: &[TopicRef]) -> (Vec<TopicRef>, Plan<TopicRef>) {
    let (references, entries) = delete::authorize(&cluster.authorizer(), &cluster.image, &cluster.config, topics);
    (references, delete::plan(&cluster.image, &cluster.config, &entries))
}

pub(super) fn delete(cluster: &mut Cluster, topics: &[TopicRef]) -> Vec<(Option<Str>, ErrorCode)> {
    let (references, plan) = plan_deletion(cluster, topics);
    let results = delete::resolve(references, cluster.apply(plan));
    results.into_iter().map(|(topic, result)| (topic.name, status(&result).0)).collect()
}

fn by_name(names: &[&str]) -> Vec<TopicRef> {
    references(names.iter().map(|name| (Some(*name), Uuid::nil())).collect())
}

pub(super) fn references(topics: Vec<(Option<&str>, Uuid)>) -> Vec<TopicRef> {
    let reference = |(name, id): (Option<&str>, Uuid)| TopicRef {
        name: name.map(Str::from),
        id: Some(id).filter(|id| !id.is_nil()),
    };
    topics.into_iter().map(reference).collect()
}

#[test]
fn topics_are_deleted_by_name() {
    let mut cluster = Cluster::with_brokers(1).with_topic("a", 1).with_topic("b", 1);
    let results = delete(&mut cluster, &by_name(&["a", "nope", "b", "b"]));
    let codes: Vec<_> = results.iter().map(|(_, code)| *code).collect();
    assert_eq!(codes, [ErrorCode::NONE, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, ErrorCode::INVALID_REQUEST]);
    assert_eq!((cluster.image.topic("a").is_none(), cluster.image.topic("b").is_some()), (true, true));
}

#[test]
fn a_deletion_that_is_committed_twice_succeeds() {
    let mut cluster = Cluster::with_brokers(1).with_topic("a", 1);
    let plan = || plan_deletion(&cluster, &by_name(&["a"])).1;
    let (first, again) = (plan(), plan());
    for plan in [first, again] {
        assert_eq!(codes(&cluster.apply(plan))[0], ErrorCode::NONE);
    }
}

#[test]
fn topics_are_deleted_by_id_and_a_stale_id_is_an_error() {
    let mut cluster = Cluster::with_brokers(1).with_topic("a", 1);
    let id = cluster.id_of("a");
    let input = references(vec![(None, id), (None, Uuid::from_u128(99)), (None, Uuid::nil()), (Some("a"), id)]);
    let results = delete(&mut cluster, &input);
    assert_eq!(results[0], (Some("a".into()), ErrorCode::NONE));
    assert_eq!(results[1], (None, ErrorCode::UNKNOWN_TOPIC_ID));
    assert_eq!((results[2].1, results[3].1), (ErrorCode::INVALID_REQUEST, ErrorCode::INVALID_REQUEST));
    let mut cluster = cluster.with_topic("a", 1);
    assert_ne!(cluster.id_of("a"), id);
    assert_eq!(delete(&mut cluster, &references(vec![(None, id)]))[0].1, ErrorCode::UNKNOWN_TOPIC_ID);
}

#[test]
fn a_topic_requested_by_name_and_by_id_is_not_deleted() {
    let mut cluster = Cluster::with_brokers(1).with_topic("a", 1);
    let input = references(vec![(Some("a"), Uuid::nil()), (None, cluster.id_of("a"))]);
    let codes: Vec<_> = delete(&mut cluster, &input).into_iter().map(|(_, code)| code).collect();
    assert_eq!(codes, [ErrorCode::INVALID_REQUEST]);
    assert!(cluster.image.topic("a").is_some());
}

#[test]
fn an_all_or_nothing_deletion_has_no_records_if_one_topic_is_missing() {
    let cluster = Cluster::with_brokers(1).with_topic("a", 1).with_topic("b", 1);
    let records = |names| plan_deletion(&cluster, &by_name(names)).1.into_records().map_or(0, |records| records.len());
    assert_eq!((records(&["a", "b"]), records(&["a", "missing"])), (2, 0));
}

#[test]
fn nothing_is_deleted_where_deletion_is_disabled() {
    let mut cluster = Cluster::with_brokers(1).with_topic("a", 1).with_config("delete.topic.enable", "false");
    assert_eq!(delete(&mut cluster, &by_name(&["a"]))[0].1, ErrorCode::TOPIC_DELETION_DISABLED);
}
