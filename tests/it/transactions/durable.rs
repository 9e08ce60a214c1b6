//! Transaction guarantees across broker failures. These tests are specific to Leat.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use leat_client::{
    Admin, Consumer, ConsumerRecord, Delivery, Error, IsolationLevel, NewTopic, Producer, ProducerRecord,
    RecordMetadata, Start, TopicPartition,
};
use leat_protocol::ErrorCode;
use leat_protocol::records::{BatchHeader, Marker, split};
use leat_tests::history::End;
use leat_tests::{Event, History, Isolation, Outcome};

use super::{fetch_committed, last_stable_offset, read_committed_values, wait_for_last_stable_offset};
use crate::harness::{
    Cluster, FAST_GROUP_SETTINGS, Partition, Process, TIMEOUT, TIMEOUT_MS, Target, TransactionalProducer, batch,
    fetched_batches, next_records, now_ms, skip_unless_leat, start, unique, wait_until,
};

fn start_broker_process(data_dir: &Path, overrides: &[&str]) -> Process {
    let fast_settings = FAST_GROUP_SETTINGS.map(|(key, value)| format!("{key}={value}"));
    let overrides: Vec<&str> = fast_settings.iter().map(String::as_str).chain(overrides.iter().copied()).collect();
    Process::start(data_dir, "127.0.0.1:0", &overrides)
}

#[test]
fn kill_9_leaves_transactions_open_or_ends_them_everywhere() {
    if skip_unless_leat("kill_9_leaves_transactions_open_or_ends_them_everywhere") {
        return;
    }
    let parent = tempfile::tempdir().unwrap();
    let data_dir = parent.path().join("data");
    let mut broker = start_broker_process(&data_dir, &[]);
    let (one, two) =
        (Partition::with_configs(&broker.target, "one", &[]), Partition::with_configs(&broker.target, "two", &[]));
    let (mut partitions, id) = ([one, two], unique("killed"));
    let mut txn_producer = TransactionalProducer::of(&broker.target, &id);
    for round in 0..6 {
        let value = round.to_string();
        for partition in &mut partitions {
            txn_producer.send(partition, &[&value]);
        }
        // The kill comes while the transaction is open, while it is ending, or after EndTxn was
        // acknowledged.
        let is_acknowledged = match round % 3 {
            0 => false,
            1 => {
                let request = txn_producer.end_txn_request(true);
                txn_producer.connection.send(4, &request);
                false
            }
            _ => txn_producer.end_txn(true) == ErrorCode::NONE,
        };
        broker.kill();
        broker = start_broker_process(&data_dir, &[]);
        partitions = partitions.map(|partition| partition.reconnect(&broker.target));
        let id_and_epoch = txn_producer.producer_id_and_epoch;
        txn_producer = TransactionalProducer::uninitialized(&broker.target, &id);
        txn_producer.producer_id_and_epoch = id_and_epoch;
        if round % 3 == 0 {
            let [first, _] = &mut partitions;
            assert!(last_stable_offset(first) < first.list_offset(-1).offset, "it is still open");
            assert_eq!(txn_producer.end_txn(round == 0), ErrorCode::NONE, "and its producer continues");
        }
        // The next producer starts only once all markers are written.
        txn_producer = TransactionalProducer::of(&broker.target, &id);
        let committed_values = partitions.each_mut().map(|partition| {
            let values: Vec<String> = read_committed_values(partition, 0).into_iter().map(|(_, value)| value).collect();
            assert_eq!(last_stable_offset(partition), partition.list_offset(-1).offset);
            values
        });
        assert_eq!(committed_values[0], committed_values[1], "all of a transaction or nothing, in round {round}");
        assert!(!is_acknowledged || committed_values[0].contains(&value), "what was acknowledged is committed");
    }
}

#[test]
fn aborted_transactions_survive_restarts_until_they_are_deleted() {
    if skip_unless_leat("aborted_transactions_survive_restarts_until_they_are_deleted") {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let mut broker = start(directory.path(), &[]).unwrap();
    let mut partition = Partition::with_configs(&Target::of(&broker), "kept", &[]);
    let mut producer = TransactionalProducer::new(&Target::of(&broker), "kept");
    for is_committed in [false, true, false] {
        producer.send(&mut partition, &[if is_committed { "committed" } else { "aborted" }]);
        assert_eq!(producer.end_txn(is_committed), ErrorCode::NONE);
    }
    wait_for_last_stable_offset(&mut partition, 6);
    for _ in 0..2 {
        broker.stop();
        broker = start(directory.path(), &[]).unwrap();
        partition = partition.reconnect(&Target::of(&broker));
        assert_eq!(read_committed_values(&mut partition, 0), [(2, "committed".to_owned())]);
        assert_eq!(fetch_committed(&mut partition, 0).aborted_transactions.unwrap().len(), 2);
    }
    let request = leat_protocol::messages::DeleteRecordsRequest {
        topics: vec![leat_protocol::messages::DeleteRecordsTopic {
            name: partition.topic.as_str().into(),
            partitions: vec![leat_protocol::messages::DeleteRecordsPartition { partition_index: 0, offset: 3 }],
        }],
        timeout_ms: TIMEOUT_MS,
    };
    assert_eq!(partition.connection.call(2, &request).topics[0].partitions[0].low_watermark, 3);
    let remaining_aborted = fetch_committed(&mut partition, 3).aborted_transactions.unwrap();
    assert_eq!(remaining_aborted.iter().map(|aborted| aborted.first_offset).collect::<Vec<_>>(), [4]);
}

#[test]
fn compaction_waits_for_open_transactions_and_keeps_no_aborted_record() {
    if skip_unless_leat("compaction_waits_for_open_transactions") {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let broker = start(directory.path(), &[("log.cleaner.backoff.ms", "20")]).unwrap();
    let topic_configs = [
        ("cleanup.policy", "compact"),
        ("segment.ms", "1"),
        ("min.cleanable.dirty.ratio", "0.01"),
        ("delete.retention.ms", "0"),
    ];
    let mut partition = Partition::with_configs(&Target::of(&broker), "cleaned", &topic_configs);
    // The test producer uses each value as the record's key too.
    let mut producer = TransactionalProducer::new(&Target::of(&broker), "cleaned");
    producer.send(&mut partition, &["a", "b"]);
    assert_eq!(producer.end_txn(true), ErrorCode::NONE);
    producer.send(&mut partition, &["a", "c"]);
    assert_eq!(producer.end_txn(false), ErrorCode::NONE);
    wait_for_last_stable_offset(&mut partition, 6);
    let mut open_producer = TransactionalProducer::new(&Target::of(&broker), "open");
    // Sleep so that each batch gets its own segment; otherwise the records before it cannot be
    // compacted.
    let pause = || std::thread::sleep(Duration::from_millis(5));
    pause();
    open_producer.send(&mut partition, &["b"]);
    let append_filler = |partition: &mut Partition| {
        pause();
        partition.append(crate::harness::keyed_batch(
            leat_protocol::records::Compression::None,
            now_ms(),
            &[(Some("x"), Some("x"))],
        ));
    };
    let read_log = |partition: &mut Partition| {
        let (mut records, mut markers, mut next_offset) = (Vec::new(), 0, 0);
        loop {
            // A fetch may stop at the end of a segment.
            let bytes = fetched_batches(&partition.fetch(next_offset));
            if bytes.is_empty() {
                return (records, markers);
            }
            for (header, batch) in split(&bytes).map(|batch| batch.unwrap()) {
                next_offset = header.next_offset();
                markers += usize::from(Marker::parse(&header, &batch).is_some());
                if header.is_transactional() && !header.is_control() {
                    records.extend(crate::harness::values(&batch));
                }
            }
        }
    };
    let offset_and_value = |offset, value: &str| (offset, value.to_owned());
    wait_until("no aborted record", || {
        append_filler(&mut partition);
        read_log(&mut partition).0 == [offset_and_value(0, "a"), offset_and_value(1, "b"), offset_and_value(6, "b")]
    });
    assert_eq!(
        read_committed_values(&mut partition, 0)[..2],
        [offset_and_value(0, "a"), offset_and_value(1, "b")],
        "the open one replaces nothing"
    );
    assert_eq!(open_producer.end_txn(true), ErrorCode::NONE);
    wait_until("the older value of b is gone, and so is the obsolete marker", || {
        append_filler(&mut partition);
        read_log(&mut partition) == (vec![offset_and_value(0, "a"), offset_and_value(6, "b")], 2)
    });
    let records = read_committed_values(&mut partition, 0);
    assert_eq!(records[..2], [offset_and_value(0, "a"), offset_and_value(6, "b")]);
    assert!(fetched_batches(&partition.fetch(0)).len() > BatchHeader::parse(&batch(&["x"])).unwrap().size());
}

const RECORD_COUNT: usize = 1_500;

/// A consume-transform-produce loop: copies numbers from topic `grain` to topic `flour`, and
/// commits the consumed offsets in the same transaction. Restarts after any error. Returns the
/// history that it observed.
async fn run_copier(bootstrap: String, id: String) -> History {
    let mut history = History::default();
    loop {
        match copy_transactionally(&bootstrap, &id, &mut history).await {
            Ok(()) => return history,
            Err(error) => eprintln!("the copier restarts: {error}"),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn copy_transactionally(bootstrap: &str, id: &str, history: &mut History) -> Result<(), Error> {
    let producer = Producer::builder().bootstrap(bootstrap).transactional_id(id.to_owned()).max_block(TIMEOUT);
    let producer = producer.build().await?;
    let source = TopicPartition::new("grain", 0);
    let builder = Consumer::builder().bootstrap(bootstrap).group_id("mill".to_owned()).enable_auto_commit(false);
    let builder = builder.isolation_level(IsolationLevel::ReadCommitted).max_poll_records(20);
    let consumer = builder.set("auto.offset.reset", "earliest")?.build().await?;
    consumer.assign(std::slice::from_ref(&source)).await?;

    let offset = consumer.position(&source).await?;
    let (input, group) = (history.partition("grain", 0), history.group("mill"));
    history.push(Event::Committed { group, partition: input, offset });
    let reader = history.reader("a copier", Isolation::ReadCommitted);
    history.read(reader, input, leat_tests::Start::Offset(offset), &[]);
    let producer_index = history.producer(&format!("the copier that started at event {}", history.len()));
    loop {
        let records = consumer.poll(Duration::from_millis(500)).await?;
        for record in &records {
            let (offset, value) = (record.offset, record_number(record));
            history.push(Event::Poll { reader, partition: input, offset, value });
        }
        if consumer.position(&source).await? >= RECORD_COUNT as i64 && records.is_empty() {
            return Ok(());
        }
        let Some(last) = records.last() else { continue };
        let mut sent = Vec::new();
        let result = write_output(&producer, &consumer, &records, &mut sent).await;

        let transaction = history.transaction();
        for (partition, value, delivery) in sent {
            // In a committed transaction every delivery has completed; in others the outcome is
            // irrelevant.
            let outcome = if result.is_ok() { outcome(delivery.await) } else { Outcome::Unknown };
            let partition = history.partition("flour", partition);
            history.push(Event::Send {
                producer: producer_index,
                partition,
                value,
                outcome,
                transaction: Some(transaction),
            });
        }
        let end = if result.is_ok() { End::Committed } else { End::Unknown };
        history.push(Event::End { transaction, end });
        let (offset, is_acknowledged) = (last.offset + 1, result.is_ok());
        history.push(Event::Commit { group, partition: input, offset, is_acknowledged });
        result?;
    }
}

/// Runs one transaction, and records the partition, number and delivery of each send in `sent`.
async fn write_output(
    producer: &Producer,
    consumer: &Consumer,
    records: &[ConsumerRecord],
    sent: &mut Vec<(i32, u64, Delivery)>,
) -> Result<(), Error> {
    producer.begin_transaction()?;
    for record in records {
        let partition = i32::try_from(record.offset % 3).unwrap_or(0);
        let value = record.value.clone().unwrap_or_default();
        let delivery = producer.send(ProducerRecord::to("flour").partition(partition).value(value)).await?;
        sent.push((partition, record_number(record), delivery));
    }
    producer.commit_records(consumer, records).await?;
    producer.commit_transaction().await
}

fn record_number(record: &ConsumerRecord) -> u64 {
    std::str::from_utf8(record.value.as_deref().unwrap()).unwrap().parse().unwrap()
}

fn outcome(result: Result<RecordMetadata, Error>) -> Outcome {
    result.map_or(Outcome::Unknown, |result| Outcome::Offset(result.offset))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn results_are_exactly_once_while_brokers_are_killed_and_coordinators_move() {
    if skip_unless_leat("each_result_is_there_once_while_brokers_are_killed") {
        return;
    }
    let rounds: usize = std::env::var("LEAT_TEST_KILL_ROUNDS")
        .ok()
        .and_then(|n| n.parse().ok())
        .unwrap_or(leat_tests::tier::pick(1, 4));
    let mut cluster = Cluster::start(3, &["transaction.state.log.num.partitions=3", "offsets.topic.num.partitions=3"]);
    let bootstrap = cluster.bootstrap();
    let admin = Admin::builder().bootstrap(&bootstrap).build().await.unwrap();
    admin.create_topic(NewTopic::new("grain").partitions(1)).await.unwrap();
    admin.create_topic(NewTopic::new("flour").partitions(3)).await.unwrap();
    let producer = Producer::builder().bootstrap(&bootstrap).build().await.unwrap();
    let copier_task = tokio::spawn(run_copier(bootstrap.clone(), "mill".to_owned()));
    let mut deliveries = Vec::new();
    for round in 0..rounds {
        let round_end = RECORD_COUNT * (round + 1) / rounds;
        for number in deliveries.len()..round_end {
            deliveries.push(producer.send(ProducerRecord::to("grain").value(number.to_string())).await.unwrap());
            if number % 20 == 0 {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
        let node = round % 3 + 1;
        cluster.kill(node);
        tokio::time::sleep(Duration::from_millis(700)).await;
        cluster.restart(node);
    }
    producer.flush().await;
    let mut history = tokio::time::timeout(TIMEOUT, copier_task).await.expect("the task finishes").unwrap();
    let (producer_index, input) = (history.producer("the input producer"), history.partition("grain", 0));
    for (number, delivery) in (0..).zip(deliveries) {
        history.send(producer_index, input, number, outcome(delivery.await));
    }

    let consumer = Consumer::builder().bootstrap(&bootstrap).isolation_level(IsolationLevel::ReadCommitted);
    let consumer = consumer.build().await.unwrap();
    consumer.assign(&consumer.partitions("flour").await.unwrap()).await.unwrap();
    consumer.seek_all(Start::Earliest).await.unwrap();
    let mut counts: BTreeMap<usize, usize> = BTreeMap::new();
    let mut consumed: [Vec<(i64, u64)>; 3] = Default::default();
    while counts.len() < RECORD_COUNT {
        let records = next_records(&consumer).await;
        for record in records {
            *counts.entry(record_number(&record) as usize).or_default() += 1;
            consumed[usize::try_from(record.partition).unwrap()].push((record.offset, record_number(&record)));
        }
    }
    let trailing = consumer.poll(Duration::from_secs(2)).await.unwrap();
    assert!(trailing.is_empty(), "duplicates: {trailing:?}");
    for (partition, consumed) in (0..).zip(&consumed) {
        let partition = history.partition("flour", partition);
        history.read_all(partition, consumed);
    }
    history.assert_clean();
    let missing_or_duplicated: Vec<_> = (0..RECORD_COUNT).filter(|number| counts.get(number) != Some(&1)).collect();
    assert!(missing_or_duplicated.is_empty(), "not there once: {missing_or_duplicated:?}");
}
