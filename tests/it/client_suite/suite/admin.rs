//! Topics, configs, offsets, brokers.

use leat_client::{
    ConfigOperation, ConfigResource, ErrorCode, IsolationLevel, NewPartitions, NewTopic, OffsetSpec, ResourceKind,
    TopicPartition,
};
use leat_tests::wait::wait_until_async;

use super::{admin, fill, first, topic, unique};

pub(crate) async fn admin_manages_topics(bootstrap: &str) {
    let admin = admin(bootstrap).await;
    let name = unique("topics");
    let new = NewTopic::new(name.as_str()).partitions(3).replication_factor(1).config("retention.ms", "-1");
    admin.create_topics(std::slice::from_ref(&new), true).await.unwrap()[0].as_ref().unwrap();
    assert!(admin.describe_topics(&[&name]).await.unwrap()[0].is_err(), "validation must not create");

    let results = admin.create_topics(&[new.clone(), NewTopic::new("not/a/name")], false).await.unwrap();
    assert_eq!(results[0].as_ref().unwrap().partitions, 3);
    assert_eq!(results[1].as_ref().unwrap_err().code(), Some(ErrorCode::INVALID_TOPIC_EXCEPTION));
    let again = admin.create_topic(new).await.unwrap_err();
    assert_eq!(again.code(), Some(ErrorCode::TOPIC_ALREADY_EXISTS));
    assert!(!again.is_retryable());

    let listed = admin.list_topics().await.unwrap();
    let id = listed.iter().find(|topic| topic.name == *name).expect("the new topic is listed").id;
    assert!(!id.is_nil());

    admin.create_partitions(&[NewPartitions::increase_to(name.as_str(), 5)], false).await.unwrap()[0].as_ref().unwrap();
    let fewer = admin.create_partitions(&[NewPartitions::increase_to(name.as_str(), 2)], false).await.unwrap();
    assert_eq!(fewer[0].as_ref().unwrap_err().code(), Some(ErrorCode::INVALID_PARTITIONS));

    // A broker may respond from metadata that lags behind the controller's.
    let described = wait_until_async("the topic has 5 partitions with leaders", async || {
        let described = admin.describe_topics(&[&name, "no-such-topic-anywhere"]).await.unwrap();
        let leaders = described[0].as_ref().ok()?.partitions.iter().filter_map(|partition| partition.leader).count();
        (leaders == 5).then_some(described)
    })
    .await;
    let found = described[0].as_ref().unwrap();
    assert_eq!((found.id, found.internal, found.partitions.len()), (id, false, 5));
    for (index, partition) in found.partitions.iter().enumerate() {
        assert_eq!(partition.partition as usize, index);
        assert!(partition.leader.is_some() && partition.replicas == partition.in_sync, "{partition:?}");
    }
    assert!(described[1].is_err());

    let deleted = admin.delete_topics(&[&name, "no-such-topic-anywhere"]).await.unwrap();
    deleted[0].as_ref().unwrap();
    assert_eq!(deleted[1].as_ref().unwrap_err().code(), Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
    wait_until_async("the deleted topic is not listed", async || {
        admin.list_topics().await.unwrap().iter().all(|topic| topic.name != *name)
    })
    .await;
}

pub(crate) async fn admin_manages_configs(bootstrap: &str) {
    let admin = admin(bootstrap).await;
    let name = topic(bootstrap, "configs", 1).await;
    let resource = ConfigResource::topic(name.as_str());
    let value = async |key: &str| {
        let entries = admin.describe_configs(std::slice::from_ref(&resource)).await.unwrap().remove(0).unwrap();
        entries.into_iter().find(|entry| entry.name == *key).expect("the config exists").value
    };
    // A broker may respond from metadata that lags behind the change it just accepted.
    let eventually = async |key: &str, is_expected: &dyn Fn(Option<&str>) -> bool| {
        wait_until_async(&format!("{key} has the expected value"), async || is_expected(value(key).await.as_deref()))
            .await;
    };
    let set = |value: &str| ConfigOperation::Set(value.into());
    admin.incremental_alter_configs(&resource, &[("retention.ms".into(), set("1234"))], true).await.unwrap();
    assert_ne!(value("retention.ms").await.as_deref(), Some("1234"), "validation must not change");
    let changes = [("retention.ms".into(), set("1234")), ("segment.bytes".into(), set("1048576"))];
    admin.incremental_alter_configs(&resource, &changes, false).await.unwrap();
    eventually("retention.ms", &|value| value == Some("1234")).await;
    admin
        .incremental_alter_configs(&resource, &[("retention.ms".into(), ConfigOperation::Delete)], false)
        .await
        .unwrap();
    eventually("retention.ms", &|value| value != Some("1234")).await;
    eventually("segment.bytes", &|value| value == Some("1048576")).await;

    admin.alter_configs(&resource, &[("retention.ms".into(), Some("99999".into()))], false).await.unwrap();
    eventually("retention.ms", &|value| value == Some("99999")).await;
    // Omitted keys revert to their defaults.
    eventually("segment.bytes", &|value| value != Some("1048576")).await;

    let bad =
        admin.incremental_alter_configs(&resource, &[("retention.ms".into(), set("soon"))], false).await.unwrap_err();
    assert_eq!(bad.code(), Some(ErrorCode::INVALID_CONFIG));

    let node = admin.describe_cluster().await.unwrap().brokers[0].id;
    let broker = admin.describe_configs(&[ConfigResource::broker(node)]).await.unwrap().remove(0).unwrap();
    assert!(broker.iter().any(|entry| entry.name == "num.partitions"));
    let listed = admin.list_config_resources(&[ResourceKind::Topic]).await.unwrap();
    assert!(listed.contains(&resource), "{listed:?}");
}

pub(crate) async fn admin_deletes_records(bootstrap: &str) {
    let admin = admin(bootstrap).await;
    let name = topic(bootstrap, "delete-records", 1).await;
    fill(bootstrap, &name, 10).await;
    let results = admin.delete_records(&[(first(&name), 4)]).await;
    assert_eq!(results[0].as_ref().unwrap(), &4);
    let results = admin.delete_records(&[(first(&name), 100)]).await;
    assert_eq!(results[0].as_ref().unwrap_err().code(), Some(ErrorCode::OFFSET_OUT_OF_RANGE));
    let results = admin.delete_records(&[(first(&name), -1)]).await;
    assert_eq!(results[0].as_ref().unwrap(), &10);
}

pub(crate) async fn admin_describes_the_cluster(bootstrap: &str) {
    let admin = admin(bootstrap).await;
    let cluster = admin.describe_cluster().await.unwrap();
    assert!(cluster.cluster_id.is_some_and(|id| !id.is_empty()));
    assert!(!cluster.brokers.is_empty());
    assert!(cluster.controller.is_some_and(|id| cluster.brokers.iter().any(|broker| broker.id == id)));

    let name = topic(bootstrap, "log-dirs", 2).await;
    fill(bootstrap, &name, 10).await;
    let dirs = admin.describe_log_dirs(&[]).await.unwrap();
    assert_eq!(dirs.len(), cluster.brokers.len());
    let partitions = dirs.iter().flat_map(|(_, dirs)| dirs.as_ref().unwrap()).flat_map(|dir| &dir.partitions);
    let size: i64 = partitions.filter(|row| row.partition.topic == *name).map(|row| row.size_bytes).sum();
    assert!(size > 0);
}

pub(crate) async fn admin_moves_replicas_between_log_dirs(bootstrap: &str) {
    let admin = admin(bootstrap).await;
    let name = topic(bootstrap, "moves", 1).await;
    let leader = admin.describe_topics(&[&name]).await.unwrap().remove(0).unwrap().partitions[0].leader.unwrap();
    let directory = admin.describe_log_dirs(&[leader]).await.unwrap().remove(0).1.unwrap().remove(0).path;
    let moves = [
        (first(&name), directory.clone()),
        (TopicPartition::new(&*name, 7), directory.clone()),
        (first("no-such-topic-anywhere"), directory.clone()),
        (TopicPartition::new(&*name, 8), "/no/such/folder".into()),
        (TopicPartition::new(&*name, 9), format!("{directory}/").into()),
    ];
    let results = admin.alter_replica_log_dirs(leader, &moves).await.unwrap();
    let codes: Vec<_> = results.into_iter().map(|result| result.err().and_then(|error| error.code())).collect();
    let (unknown, not_found) = (Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION), Some(ErrorCode::LOG_DIR_NOT_FOUND));
    assert_eq!(codes, [None, unknown, unknown, not_found, not_found]);
}

pub(crate) async fn admin_lists_offsets(bootstrap: &str) {
    let admin = admin(bootstrap).await;
    let name = topic(bootstrap, "offsets", 1).await;
    fill(bootstrap, &name, 10).await;
    let specs = [
        (OffsetSpec::Earliest, Some(0)),
        (OffsetSpec::Latest, Some(10)),
        (OffsetSpec::Timestamp(3001), Some(3)),
        (OffsetSpec::Timestamp(10_001), None),
        (OffsetSpec::MaxTimestamp, Some(9)),
    ];
    let queries: Vec<_> = specs.iter().map(|(spec, _)| (first(&name), *spec)).collect();
    let found = admin.list_offsets(&queries, IsolationLevel::ReadUncommitted).await.unwrap();
    for ((spec, expected), found) in specs.iter().zip(found) {
        assert_eq!(found.offset, *expected, "{spec:?}");
    }
}
