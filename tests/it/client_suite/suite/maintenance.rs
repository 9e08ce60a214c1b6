//! Cluster maintenance: elections, reassignments, stuck members and transactions, features.

use std::time::Duration;

use leat_client::{
    Election, Error, ErrorCode, FeatureUpdate, MemberName, ProducerState, QuorumListener, TopicPartition,
    TransactionFilter, Uuid,
};
use leat_tests::wait::wait_until_async;

use super::groups::member;
use super::transactions::{send, transactional};
use super::{admin, fill, first, read, topic, unique};

pub(crate) async fn admin_elects_leaders(bootstrap: &str) {
    let admin = admin(bootstrap).await;
    let topic = topic(bootstrap, "elections", 2).await;
    let partitions =
        [TopicPartition::new(topic.as_str(), 1), TopicPartition::new(unique("not-there"), 0), first(&topic)];
    for election in [Election::Preferred, Election::Unclean] {
        let elected = admin.elect_leaders(election, Some(&partitions)).await.unwrap();
        let codes = elected.iter().map(|(_, result)| result.as_ref().unwrap_err().code().unwrap());
        let (fine, unknown) = (ErrorCode::ELECTION_NOT_NEEDED, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        assert_eq!(codes.collect::<Vec<_>>(), [fine, unknown, fine]);
        assert!(elected.iter().map(|(partition, _)| partition).eq(&partitions));
    }
    let needed = admin.elect_leaders(Election::Preferred, None).await.unwrap();
    assert!(!needed.iter().any(|(partition, _)| partition.topic == *topic), "{needed:?}");
}

pub(crate) async fn admin_lists_partition_reassignments(bootstrap: &str) {
    let admin = admin(bootstrap).await;
    let topic = topic(bootstrap, "moves", 1).await;
    let current = admin.describe_topics(&[&topic]).await.unwrap().remove(0).unwrap().partitions[0].replicas.clone();
    let moves = [(first(&topic), Some(current)), (first(&unique("not-there")), None)];
    let moved = admin.reassign_partitions(&moves).await.unwrap();
    assert_eq!(moved[0], Ok(()));
    assert!(moved[1].is_err());
    // The partition already has the requested replicas.
    assert_eq!(admin.list_partition_reassignments(Some(&[first(&topic)])).await.unwrap(), []);
    let all = admin.list_partition_reassignments(None).await.unwrap();
    assert!(!all.iter().any(|moving| moving.partition.topic == *topic), "{all:?}");
}

pub(crate) async fn admin_removes_members_from_a_group(bootstrap: &str) {
    let (topic, group) = (topic(bootstrap, "removed", 2).await, unique("removed"));
    fill(bootstrap, &topic, 10).await;
    let admin = admin(bootstrap).await;
    let members = async || admin.describe_groups(&[&group]).await.remove(0).unwrap().members;
    for is_static in [false, true] {
        let builder = member(bootstrap, &group);
        let builder = if is_static { builder.group_instance_id("press".to_owned()) } else { builder };
        let consumer = builder.build().await.unwrap();
        consumer.subscribe(&[&topic]).await.unwrap();
        if !is_static {
            read(&consumer, 10).await;
            consumer.commit().await.unwrap();
        }
        // A member that is still joining would rejoin after its removal.
        wait_until_async("the member has joined", async || {
            consumer.poll(Duration::from_millis(50)).await.unwrap();
            members().await.iter().any(|member| !member.assignment.is_empty())
        })
        .await;
        let name = match is_static {
            true => MemberName::Instance("press".into()),
            false => MemberName::Id(members().await.remove(0).id),
        };
        let removed = [MemberName::Id("nobody".into()), name, MemberName::Instance("nobody".into())];
        let results = admin.remove_group_members(&group, &removed, "the test says so").await.unwrap();
        assert_eq!(results[1], Ok(()));
        for at in [0, 2] {
            assert_eq!(results[at].as_ref().unwrap_err().code(), Some(ErrorCode::UNKNOWN_MEMBER_ID));
        }
        // The consumer does not poll, so it does not join again.
        assert_eq!(members().await, []);
        consumer.close().await;
    }
}

pub(crate) async fn admin_shows_transactions_and_fences_their_producers(bootstrap: &str) {
    let admin = admin(bootstrap).await;
    let (topic, id) = (topic(bootstrap, "fenced", 1).await, unique("fenced"));
    let unknown = admin.describe_transactions(&[&id]).await.remove(0).unwrap_err();
    assert_eq!(unknown.code(), Some(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND));

    let producer = transactional(bootstrap, &id).await;
    producer.begin_transaction().unwrap();
    send(&producer, &topic, 0..5).await;
    producer.flush().await;
    let described = admin.describe_transactions(&[&id]).await.remove(0).unwrap();
    assert_eq!((&*described.state, &described.partitions), ("Ongoing", &vec![first(&topic)]));
    assert!(described.started_at.is_some() && described.timeout > Duration::ZERO, "{described:?}");

    let listed = async |filter: TransactionFilter| {
        let listed = admin.list_transactions(&filter).await?;
        Ok::<_, Error>(listed.into_iter().any(|listed| listed.transactional_id == *id))
    };
    let of_producer = TransactionFilter { producer_ids: vec![described.producer_id], ..Default::default() };
    let ongoing = TransactionFilter { states: vec!["Ongoing".into()], ..of_producer.clone() };
    let empty = TransactionFilter { states: vec!["Empty".into()], ..of_producer.clone() };
    let hours = TransactionFilter { open_for: Some(Duration::from_secs(7200)), ..of_producer.clone() };
    let others = TransactionFilter { id_pattern: Some("others-.*".into()), ..of_producer.clone() };
    for (filter, is_listed) in [
        (TransactionFilter::default(), true),
        (of_producer, true),
        (ongoing, true),
        (empty, false),
        (hours, false),
        (others, false),
    ] {
        assert_eq!(listed(filter.clone()).await, Ok(is_listed), "{filter:?}");
    }
    let odd = TransactionFilter { states: vec!["Bored".into()], ..Default::default() };
    assert!(matches!(listed(odd).await, Err(Error::Invalid(reason)) if reason.contains("Bored")));

    let fenced = admin.fence_producers(&[&id]).await.remove(0).unwrap();
    assert_eq!(fenced.producer_id, described.producer_id);
    assert!(fenced.producer_epoch > described.producer_epoch);
    let error = producer.commit_transaction().await.unwrap_err();
    let fenced = [ErrorCode::PRODUCER_FENCED, ErrorCode::INVALID_PRODUCER_EPOCH];
    assert!(error.code().is_some_and(|code| fenced.contains(&code)), "{error}");
    assert_eq!(admin.describe_transactions(&[&id]).await.remove(0).unwrap().started_at, None);
    producer.close().await;
}

pub(crate) async fn admin_aborts_a_transaction_in_its_partition(bootstrap: &str) {
    let admin = admin(bootstrap).await;
    let topic = topic(bootstrap, "hanging", 1).await;
    let producer = transactional(bootstrap, &unique("hanging")).await;
    producer.begin_transaction().unwrap();
    send(&producer, &topic, 0..5).await;
    producer.flush().await;
    let state = async || admin.describe_producers(&[first(&topic)]).await.remove(0).unwrap().remove(0);
    let open = state().await;
    assert_eq!(open.transaction_start, Some(0));
    let stale = ProducerState { producer_epoch: open.producer_epoch - 1, ..open.clone() };
    if stale.producer_epoch >= 0 {
        let rejected = admin.abort_transaction(&first(&topic), &stale).await.unwrap_err();
        assert_eq!(rejected.code(), Some(ErrorCode::INVALID_PRODUCER_EPOCH));
    }
    admin.abort_transaction(&first(&topic), &open).await.unwrap();
    wait_until_async("the transaction has ended", async || state().await.transaction_start.is_none()).await;
    producer.close().await;
}

pub(crate) async fn admin_describes_the_quorum_of_the_metadata(bootstrap: &str) {
    let quorum = admin(bootstrap).await.describe_metadata_quorum().await.unwrap();
    let leader = quorum.voters.iter().find(|voter| Some(voter.id) == quorum.leader).expect("the leader votes");
    assert!(leader.log_end_offset.is_some_and(|end| end >= quorum.high_watermark), "{quorum:?}");
}

/// Leat never allows it, and Apache Kafka only with a `kraft.version`, which its clusters lack by
/// default.
pub(crate) async fn admin_changes_voters_where_the_cluster_lets_it(bootstrap: &str) {
    let admin = admin(bootstrap).await;
    let listener = QuorumListener { name: "CONTROLLER".into(), host: "127.0.0.1".into(), port: 1 };
    let directory = Uuid::from_u128(7);
    for rejected in [
        admin.add_raft_voter(987, directory, &[listener]).await.unwrap_err(),
        admin.remove_raft_voter(987, directory).await.unwrap_err(),
    ] {
        let is_unsupported =
            matches!(rejected, Error::Unsupported(_)) || rejected.code() == Some(ErrorCode::UNSUPPORTED_VERSION);
        assert!(is_unsupported, "{rejected}");
    }
}

pub(crate) async fn admin_describes_and_updates_features(bootstrap: &str) {
    let admin = admin(bootstrap).await;
    let features = admin.describe_features().await.unwrap();
    let names = ["leat.version", "metadata.version"];
    let version = features.iter().find(|feature| names.contains(&&*feature.name)).expect("a version");
    let supported = version.supported.clone().unwrap();
    assert!(supported.contains(&version.level), "{version:?}");

    let above = FeatureUpdate::upgrade(version.name.clone(), supported.end() + 1);
    let rejected = admin.update_features(&[above], true).await.and_then(|mut results| results.remove(0)).unwrap_err();
    assert_eq!(rejected.code(), Some(ErrorCode::INVALID_UPDATE_VERSION), "{rejected}");
    let same = FeatureUpdate::upgrade(version.name.clone(), version.level);
    assert_eq!(admin.update_features(&[same], true).await.unwrap(), [Ok(())]);
    assert_eq!(admin.describe_features().await.unwrap(), features);
}
