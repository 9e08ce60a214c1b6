//! Share consumers: delivery and acknowledgement of records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leat_client::{
    Acknowledgement, ConfigOperation, ConfigResource, Error, ErrorCode, ShareConsumer, ShareConsumerConfig, ShareRecord,
};
use leat_protocol::ApiKey;
use leat_tests::wait::wait_until_async;

use super::proxy::Fault;
use super::{TIMEOUT, admin, fill, first, proxy, topic, unique};

/// Longer than a test waits for abandoned records.
const LONG_LOCK: (&str, &str) = ("share.record.lock.duration.ms", "60000");
const TIMEOUT_BELOW_LOCK: Duration = Duration::from_secs(40);

/// Creates a group that starts at the first record.
pub(super) async fn group(bootstrap: &str, configs: &[(&str, &str)]) -> String {
    let group = unique("share");
    let configs = configs.iter().chain(&[("share.auto.offset.reset", "earliest")]);
    let changes: Vec<_> =
        configs.map(|(name, value)| ((*name).into(), ConfigOperation::Set((*value).into()))).collect();
    let resource = ConfigResource::group(group.as_str());
    admin(bootstrap).await.incremental_alter_configs(&resource, &changes, false).await.unwrap();
    group
}

fn member(bootstrap: &str, group: &str) -> ShareConsumerConfig {
    ShareConsumer::builder().bootstrap(bootstrap).group(group).set("retry.backoff.ms", "20").unwrap()
}

/// A member that acknowledges records explicitly.
pub(super) async fn worker(bootstrap: &str, group: &str, topic: &str) -> ShareConsumer {
    let worker = member(bootstrap, group).explicit().build().await.unwrap();
    worker.subscribe(&[topic]).unwrap();
    worker
}

/// The offset and delivery count of each record.
fn counts(records: &[ShareRecord]) -> Vec<(i64, i16)> {
    records.iter().map(|record| (record.offset, record.delivery_count)).collect()
}

/// Receives `count` records.
async fn receive(worker: &ShareConsumer, count: usize) -> Vec<ShareRecord> {
    let mut received = Vec::new();
    let all = async {
        while received.len() < count {
            received.push(worker.recv().await.unwrap());
        }
    };
    let result = tokio::time::timeout(TIMEOUT_BELOW_LOCK, all).await;
    assert!(result.is_ok(), "only {:?} came", counts(&received));
    received
}

async fn assert_nothing_comes(worker: &ShareConsumer) {
    let records = worker.poll(Duration::from_millis(700)).await.unwrap();
    assert!(records.is_empty(), "{:?}", counts(&records));
}

pub(crate) async fn workers_share_one_partition(bootstrap: &str) {
    let topic = topic(bootstrap, "jobs", 1).await;
    let group = group(bootstrap, &[LONG_LOCK]).await;
    let (mut workers, mut tasks) = (Vec::new(), Vec::new());
    let done = Arc::new(Mutex::new(Vec::new()));
    let active = tokio::sync::watch::Sender::new(BTreeSet::new());
    for number in 0..3 {
        let worker = Arc::new(worker(bootstrap, &group, &topic).await);
        // Each worker has two tasks.
        for _ in 0..2 {
            let (worker, done, active) = (worker.clone(), done.clone(), active.clone());
            tasks.push(tokio::spawn(async move {
                while let Ok(record) = worker.recv().await {
                    worker.acknowledge(&record, Acknowledgement::Accept).unwrap();
                    done.lock().unwrap().push((record.offset, record.delivery_count, number));
                    // Leave the next records to the workers that have had none.
                    active.send_modify(|active| _ = active.insert(number));
                    active.subscribe().wait_for(|active| active.len() == 3).await.unwrap();
                }
            }));
        }
        workers.push(worker);
    }
    fill(bootstrap, &topic, 300).await;
    wait_until_async("all jobs are done", async || done.lock().unwrap().len() >= 300).await;
    for worker in workers {
        worker.close().await;
    }
    for task in tasks {
        task.await.unwrap();
    }
    let mut done = std::mem::take(&mut *done.lock().unwrap());
    assert_eq!(done.iter().map(|(.., worker)| worker).collect::<BTreeSet<_>>().len(), 3, "all workers have worked");
    done.sort_unstable();
    assert!(done.into_iter().map(|(offset, count, _)| (offset, count)).eq((0..300).map(|offset| (offset, 1))));
    let next = worker(bootstrap, &group, &topic).await;
    assert_nothing_comes(&next).await;
    next.close().await;
}

pub(crate) async fn records_of_a_lost_worker_are_redelivered_at_once(bootstrap: &str) {
    let topic = topic(bootstrap, "left-behind", 1).await;
    let group = group(bootstrap, &[LONG_LOCK]).await;
    fill(bootstrap, &topic, 3).await;
    // Simulate a killed process: its tasks and connections end without any notice to the broker.
    let killed = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let (address, name, group_id) = (bootstrap.to_owned(), topic.clone(), group.clone());
    let received = killed.spawn(async move {
        let worker = worker(&address, &group_id, &name).await;
        let received = counts(&receive(&worker, 3).await);
        (worker, received)
    });
    let (worker_killed, received) = received.await.unwrap();
    assert_eq!(received, [(0, 1), (1, 1), (2, 1)]);
    killed.shutdown_background();
    drop(worker_killed);

    let dropped = worker(bootstrap, &group, &topic).await;
    let records = receive(&dropped, 3).await;
    assert_eq!(counts(&records), [(0, 2), (1, 2), (2, 2)]);
    // The acknowledgement is sent even if the consumer is dropped right after it.
    dropped.acknowledge(&records[1], Acknowledgement::Accept).unwrap();
    drop(dropped);

    let closed = worker(bootstrap, &group, &topic).await;
    assert_eq!(counts(&receive(&closed, 2).await), [(0, 3), (2, 3)]);
    closed.close().await;
    assert_eq!(closed.recv().await.unwrap_err(), Error::Closed);

    let last = worker(bootstrap, &group, &topic).await;
    let records = receive(&last, 2).await;
    assert_eq!(counts(&records), [(0, 4), (2, 4)]);
    for record in &records {
        last.acknowledge(record, Acknowledgement::Accept).unwrap();
    }
    last.commit().await.unwrap();
    last.close().await;
}

pub(crate) async fn a_record_is_accepted_released_rejected_or_renewed(bootstrap: &str) {
    let topic = topic(bootstrap, "outcomes", 1).await;
    let group = group(bootstrap, &[LONG_LOCK]).await;
    fill(bootstrap, &topic, 4).await;
    let one = worker(bootstrap, &group, &topic).await;
    let records = receive(&one, 4).await;
    assert_eq!(one.lock_timeout(), Some(Duration::from_secs(60)));
    let outcomes = [Acknowledgement::Accept, Acknowledgement::Release, Acknowledgement::Reject, Acknowledgement::Renew];
    for (record, outcome) in records.iter().zip(outcomes) {
        one.acknowledge(record, outcome).unwrap();
    }
    one.commit().await.unwrap();
    let two = worker(bootstrap, &group, &topic).await;
    let again = receive(&two, 1).await;
    assert_eq!(counts(&again), [(1, 2)]);
    assert_nothing_comes(&two).await;
    one.acknowledge(&records[3], Acknowledgement::Accept).unwrap();
    one.commit().await.unwrap();
    two.acknowledge(&again[0], Acknowledgement::Accept).unwrap();
    two.close().await;
    assert_nothing_comes(&one).await;
    one.close().await;
}

pub(crate) async fn the_next_poll_accepts_what_the_program_has_processed(bootstrap: &str) {
    let topic = topic(bootstrap, "implicit", 1).await;
    let group = group(bootstrap, &[LONG_LOCK]).await;
    fill(bootstrap, &topic, 6).await;
    let join = async || {
        let builder = member(bootstrap, &group).max_poll_records(2).set("share.acquire.mode", "record_limit");
        let member = builder.unwrap().build().await.unwrap();
        member.subscribe(&[&topic]).unwrap();
        member
    };
    let poll = async |member: &ShareConsumer| loop {
        let records = member.poll(TIMEOUT_BELOW_LOCK).await.unwrap();
        if !records.is_empty() {
            return records;
        }
    };
    let one = join().await;
    assert_eq!(counts(&poll(&one).await), [(0, 1), (1, 1)]);
    let records = poll(&one).await;
    assert_eq!(counts(&records), [(2, 1), (3, 1)]);
    // An explicit acknowledgement overrides the implicit one.
    one.acknowledge(&records[0], Acknowledgement::Release).unwrap();
    one.commit().await.unwrap();
    assert_eq!(counts(&poll(&one).await), [(2, 2), (4, 1)]);
    // The last poll's records need an explicit commit.
    one.close().await;
    let two = join().await;
    assert_eq!(counts(&poll(&two).await), [(2, 3), (4, 2)]);
    assert_eq!(counts(&poll(&two).await), [(5, 1)]);
    two.commit().await.unwrap();
    two.close().await;
    let three = join().await;
    assert_nothing_comes(&three).await;
    three.close().await;
}

pub(crate) async fn a_commit_reports_that_a_record_was_redelivered(bootstrap: &str) {
    let topic = topic(bootstrap, "too-late", 1).await;
    let group = group(bootstrap, &[("share.record.lock.duration.ms", "15000")]).await;
    fill(bootstrap, &topic, 1).await;
    let (slow, quick) = (worker(bootstrap, &group, &topic).await, worker(bootstrap, &group, &topic).await);
    let late = receive(&slow, 1).await;
    let record = receive(&quick, 1).await;
    assert_eq!(counts(&record), [(0, 2)]);
    slow.acknowledge(&late[0], Acknowledgement::Accept).unwrap();
    let rejected = slow.commit().await.unwrap_err();
    assert_eq!(rejected.code(), Some(ErrorCode::INVALID_RECORD_STATE), "{rejected}");
    slow.commit().await.unwrap();
    slow.close().await;
    quick.close().await;

    let consumer = member(bootstrap, "").build().await;
    assert!(consumer.unwrap_err().to_string().contains("group.id"));
    let idle = member(bootstrap, &group).build().await.unwrap();
    assert!(matches!(idle.poll(Duration::ZERO).await, Err(Error::Invalid(_))));
}

pub(crate) async fn a_group_of_another_kind_is_rejected(bootstrap: &str) {
    let (topic, group) = (topic(bootstrap, "other-kind", 1).await, unique("other-kind"));
    let consumer = super::groups::member(bootstrap, &group).build().await.unwrap();
    consumer.subscribe(&[&topic]).await.unwrap();
    fill(bootstrap, &topic, 1).await;
    super::read(&consumer, 1).await;
    let worker = worker(bootstrap, &group, &topic).await;
    let rejected = worker.recv().await.unwrap_err();
    assert_eq!(rejected.code(), Some(ErrorCode::GROUP_ID_NOT_FOUND), "{rejected}");
    worker.close().await;
    consumer.close().await;
}

pub(crate) async fn a_poll_that_is_dropped_loses_no_record(bootstrap: &str) {
    let topic = topic(bootstrap, "dropped-polls", 1).await;
    let group = group(bootstrap, &[LONG_LOCK]).await;
    fill(bootstrap, &topic, 100).await;
    let worker = worker(bootstrap, &group, &topic).await;
    let mut received = Vec::new();
    let all = async {
        for millis in (0..8).cycle() {
            let waited = tokio::time::timeout(Duration::from_millis(millis), worker.recv()).await;
            if let Ok(record) = waited {
                let record = record.unwrap();
                worker.acknowledge(&record, Acknowledgement::Accept).unwrap();
                received.push(record);
            }
            if received.len() == 100 {
                break;
            }
        }
    };
    tokio::time::timeout(TIMEOUT_BELOW_LOCK, all).await.expect("all records come");
    assert!(counts(&received).into_iter().eq((0..100).map(|offset| (offset, 1))));
    worker.commit().await.unwrap();
    worker.close().await;
}

pub(crate) async fn a_share_group_survives_broken_connections(bootstrap: &str) {
    if !super::faults::is_one_broker(bootstrap).await {
        return;
    }
    let topic = topic(bootstrap, "share-breaks", 1).await;
    let group =
        group(bootstrap, &[("share.delivery.count.limit", "10"), ("share.record.lock.duration.ms", "15000")]).await;
    fill(bootstrap, &topic, 100).await;
    for api in [ApiKey::ShareFetch, ApiKey::ShareAcknowledge, ApiKey::ShareGroupHeartbeat] {
        let (address, faults) = proxy::start(bootstrap, api, Fault::Breaks { one_in: 7 }).await;
        let builder = member(&address, &group).explicit().set("reconnect.backoff.ms", "5").unwrap();
        let worker = builder.set("retry.backoff.ms", "5").unwrap().build().await.unwrap();
        worker.subscribe(&[&topic]).unwrap();
        let mut confirmed = BTreeMap::new();
        let all = async {
            while confirmed.len() < 30 {
                let record = worker.recv().await.unwrap();
                assert!(
                    !confirmed.contains_key(&record.offset),
                    "a record was redelivered after its acknowledgement was committed"
                );
                worker.acknowledge(&record, Acknowledgement::Accept).unwrap();
                // If the response was lost, the outcome is unknown.
                if worker.commit().await.is_ok() {
                    confirmed.insert(record.offset, record.delivery_count);
                }
            }
        };
        let done = tokio::time::timeout(TIMEOUT, all).await;
        assert!(done.is_ok(), "{api:?}: only {} records were confirmed", confirmed.len());
        drop(faults);
        worker.close().await;
    }
}

pub(crate) async fn admin_describes_moves_and_deletes_share_groups(bootstrap: &str) {
    let topic = topic(bootstrap, "administered", 1).await;
    let group = group(bootstrap, &[LONG_LOCK]).await;
    fill(bootstrap, &topic, 5).await;
    let admin = admin(bootstrap).await;
    let one = worker(bootstrap, &group, &topic).await;
    let records = receive(&one, 5).await;
    for record in [&records[0], &records[1], &records[3]] {
        one.acknowledge(record, Acknowledgement::Accept).unwrap();
    }
    one.commit().await.unwrap();
    let described = admin.describe_groups(&[&group]).await.remove(0).unwrap();
    assert_eq!((&*described.state, &*described.protocol_type, described.members.len()), ("Stable", "share", 1));
    assert_eq!(described.members[0].assignment, [first(&topic)]);
    let listed = admin.list_groups().await.unwrap();
    let listed = listed.iter().find(|listed| *listed.group == *group).expect("the group is listed");
    assert_eq!(listed.group_type.as_deref(), Some("share"));
    let guarded = admin.alter_share_group_offsets(&group, &[(first(&topic), 0)]).await;
    assert_eq!(guarded.unwrap_err().code(), Some(ErrorCode::NON_EMPTY_GROUP));
    one.close().await;

    let found = admin.list_share_group_offsets(&group).await.unwrap()[&first(&topic)];
    assert_eq!(found.start, 2);
    let elsewhere = first("no-such-topic-anywhere");
    let altered = admin.alter_share_group_offsets(&group, &[(first(&topic), 1), (elsewhere, 0)]).await.unwrap();
    altered[0].as_ref().unwrap();
    assert_eq!(altered[1].as_ref().unwrap_err().code(), Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
    let two = worker(bootstrap, &group, &topic).await;
    assert_eq!(receive(&two, 4).await[0].offset, 1);
    two.close().await;
    admin.delete_share_group_offsets(&group, &[&topic]).await.unwrap().remove(0).unwrap();
    assert!(admin.list_share_group_offsets(&group).await.unwrap().is_empty());
    admin.delete_groups(&[&group]).await.remove(0).unwrap();
    assert_eq!(&*admin.describe_groups(&[&group]).await.remove(0).unwrap().state, "Dead");
}
