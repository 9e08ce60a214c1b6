//! Which producer can write under a transactional id.

use leat_protocol::ErrorCode;
use leat_protocol::messages::{EndTxnRequest, InitProducerIdRequest};

use super::{read_committed_values, wait_for_last_stable_offset};
use crate::harness::{EXPIRY_MS, Partition, TransactionalProducer, target, unique, wait_until, with_retries};

/// Errors that clients treat as equivalent; which one is returned depends on the version (KIP-588).
const FENCED_ERRORS: [ErrorCode; 2] = [ErrorCode::PRODUCER_FENCED, ErrorCode::INVALID_PRODUCER_EPOCH];

#[test]
fn a_new_producer_fences_the_previous_one_and_aborts_its_open_transaction() {
    let mut partition = Partition::new("fenced");
    let id = unique("fenced");
    let mut fenced_producer = TransactionalProducer::of(target(), &id);
    fenced_producer.send(&mut partition, &["lost"]);
    let mut new_producer = TransactionalProducer::of(target(), &id);
    assert!(
        new_producer.producer_id_and_epoch.0 == fenced_producer.producer_id_and_epoch.0
            && new_producer.producer_id_and_epoch.1 > fenced_producer.producer_id_and_epoch.1
    );
    wait_for_last_stable_offset(&mut partition, 2);

    assert!(FENCED_ERRORS.contains(&fenced_producer.write(&mut partition, &["late"]).unwrap_err()));
    assert!(FENCED_ERRORS.contains(&fenced_producer.add_partition(&partition.topic)));
    assert!(FENCED_ERRORS.contains(&fenced_producer.end_txn(true)));
    assert!(FENCED_ERRORS.contains(&fenced_producer.init()));
    new_producer.send(&mut partition, &["kept"]);
    assert_eq!(new_producer.end_txn(true), ErrorCode::NONE);
    wait_for_last_stable_offset(&mut partition, 4);
    assert_eq!(read_committed_values(&mut partition, 0), [(2, "kept".to_owned())]);
}

#[test]
fn producer_can_bump_its_epoch() {
    let mut producer = TransactionalProducer::new(target(), "epochs");
    let (id, epoch) = producer.producer_id_and_epoch;
    assert_eq!((producer.init(), producer.producer_id_and_epoch), (ErrorCode::NONE, (id, epoch + 1)));
    // The response was lost, so the producer retries with the old epoch.
    producer.producer_id_and_epoch = (id, epoch);
    assert_eq!((producer.init(), producer.producer_id_and_epoch), (ErrorCode::NONE, (id, epoch + 1)));
}

#[test]
fn a_transaction_that_is_open_for_too_long_is_aborted() {
    let mut partition = Partition::new("slow");
    let mut producer = TransactionalProducer::uninitialized(target(), &unique("slow"));
    producer.timeout_ms = EXPIRY_MS;
    assert_eq!(producer.init(), ErrorCode::NONE);
    producer.send(&mut partition, &["x"]);
    // Kafka checks for expired transactions every ten seconds.
    wait_for_last_stable_offset(&mut partition, 2);
    assert!(read_committed_values(&mut partition, 0).is_empty());
    assert!(FENCED_ERRORS.contains(&producer.end_txn(true)));
}

#[test]
fn end_txn_can_be_retried_but_not_reversed() {
    let mut partition = Partition::new("again");
    let mut producer = TransactionalProducer::new(target(), "again");
    assert_eq!(producer.end_txn(true), ErrorCode::INVALID_TXN_STATE, "nothing is open");
    producer.send(&mut partition, &["x"]);
    assert_eq!([producer.end_txn(true), producer.end_txn(true)], [ErrorCode::NONE; 2]);
    assert_eq!(producer.end_txn(false), ErrorCode::INVALID_TXN_STATE);
    wait_for_last_stable_offset(&mut partition, 2);
}

#[test]
fn unknown_producers_are_rejected() {
    let mut producer = TransactionalProducer::new(target(), "stranger");
    let (id, epoch) = producer.producer_id_and_epoch;
    producer.producer_id_and_epoch = (id + 1, epoch);
    let partition = Partition::new("stranger");
    assert_eq!(producer.add_partition(&partition.topic), ErrorCode::INVALID_PRODUCER_ID_MAPPING);
    assert_eq!(producer.end_txn(true), ErrorCode::INVALID_PRODUCER_ID_MAPPING);
    (producer.producer_id_and_epoch, producer.id) = ((id, epoch), "nobody".into());
    assert_eq!(producer.add_partition(&partition.topic), ErrorCode::INVALID_PRODUCER_ID_MAPPING);
}

#[test]
fn invalid_timeouts_are_rejected() {
    let mut producer = TransactionalProducer::uninitialized(target(), &unique("times"));
    for timeout_ms in [0, -1, 900_001] {
        producer.timeout_ms = timeout_ms;
        assert_eq!(producer.init(), ErrorCode::INVALID_TRANSACTION_TIMEOUT, "{timeout_ms}");
    }
}

#[test]
fn every_version_begins_adds_and_ends() {
    let mut partition = Partition::new("versions");
    let mut producer = TransactionalProducer::new(target(), "versions");
    for version in 0..=5 {
        let request = InitProducerIdRequest {
            transactional_id: Some(producer.id.clone()),
            transaction_timeout_ms: 60_000,
            ..InitProducerIdRequest::default()
        };
        let mut assigned = (-1, -1);
        let code = with_retries(|| {
            let response = producer.connection.call(version, &request);
            assigned = (response.producer_id, response.producer_epoch);
            response.error_code
        });
        assert_eq!(code, ErrorCode::NONE, "version {version}");
        producer.producer_id_and_epoch = assigned;
        let add_partitions = producer.add_partitions_request(&partition.topic);
        let code = with_retries(|| {
            let response = producer.connection.call(version.min(3), &add_partitions);
            response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        });
        assert_eq!(code, ErrorCode::NONE, "version {version}");
        let end_txn: EndTxnRequest = producer.end_txn_request(false);
        let code = with_retries(|| producer.connection.call(version.min(4), &end_txn).error_code);
        assert_eq!(code, ErrorCode::NONE, "version {version}");
    }
    wait_until("all ends", || producer.describe().transaction_state == "CompleteAbort");
    assert!(read_committed_values(&mut partition, 0).is_empty());
}

#[test]
fn an_epoch_bump_that_aborts_a_transaction_sets_the_new_timeout() {
    let partition = Partition::new("new-timeout");
    let mut producer = TransactionalProducer::new(target(), "new-timeout");
    assert_eq!(producer.add_partition(&partition.topic), ErrorCode::NONE);
    producer.timeout_ms = 70_000;
    assert_eq!(producer.init(), ErrorCode::NONE);
    let state = producer.describe();
    assert_eq!((&*state.transaction_state, state.transaction_timeout_ms), ("Empty", 70_000));
}
