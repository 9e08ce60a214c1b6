//! Transactional records outside any transaction that the coordinator knows. Nothing would ever end
//! such a transaction, and consumers would wait forever (KIP-890).

use leat_protocol::ErrorCode;

use super::{assert_not_in_transaction, last_stable_offset, read_committed_values, wait_for_last_stable_offset};
use crate::harness::{Partition, TransactionalProducer, batch, skip_unless_leat, target, wait_until};

/// The expected error by Produce version. Older versions have no specific code for this case.
const ERROR_BY_VERSION: [(i16, ErrorCode); 3] =
    [(3, ErrorCode::INVALID_TXN_STATE), (10, ErrorCode::INVALID_TXN_STATE), (11, ErrorCode::TRANSACTION_ABORTABLE)];

#[test]
fn transactional_records_without_an_open_transaction_are_rejected() {
    for (version, expected_error) in ERROR_BY_VERSION {
        let (mut partition, mut added_partition) = (Partition::new("unasked"), Partition::new("added"));
        let mut producer = TransactionalProducer::new(target(), "unasked");
        assert_not_in_transaction(
            producer.write_with_version(&mut partition, version, &["x"]).err(),
            expected_error,
            "nothing is open",
        );
        producer.send(&mut added_partition, &["x"]);
        assert_not_in_transaction(
            producer.write_with_version(&mut partition, version, &["x"]).err(),
            expected_error,
            "another partition is in it",
        );
        assert_eq!(producer.write_with_version(&mut added_partition, version, &["y"]), Ok(1), "this one is");
        assert_eq!(producer.end_txn(true), ErrorCode::NONE);
        wait_until("the end", || producer.describe().transaction_state == "CompleteCommit");
        assert_not_in_transaction(
            producer.write_with_version(&mut added_partition, version, &["late"]).err(),
            expected_error,
            "it is over",
        );

        partition.append(batch(&["plain"]));
        assert_eq!(
            [last_stable_offset(&mut partition), last_stable_offset(&mut added_partition)],
            [1, 3],
            "no reader waits"
        );
    }
}

#[test]
fn newest_produce_versions_add_the_partition_implicitly() {
    let mut partition = Partition::new("implicit");
    let mut producer = TransactionalProducer::new(target(), "implicit");
    assert_eq!(producer.write_with_version(&mut partition, 12, &["x"]), Ok(0));
    assert_eq!(producer.end_txn(true), ErrorCode::NONE);
    wait_for_last_stable_offset(&mut partition, 2);
    assert_eq!(read_committed_values(&mut partition, 0), [(0, "x".to_owned())]);
}

#[test]
fn a_batch_does_not_overtake_a_first_batch_that_failed_verification() {
    let mut partition = Partition::new("overtaken");
    let mut producer = TransactionalProducer::new(target(), "overtaken");
    assert_not_in_transaction(
        producer.write(&mut partition, &["first"]).err(),
        ErrorCode::INVALID_TXN_STATE,
        "not added",
    );
    assert_eq!(producer.add_partition(&partition.topic), ErrorCode::NONE);
    assert_eq!(producer.write(&mut partition, &["second"]), Err(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER));
    producer.sequences.clear();
    assert_eq!(producer.write(&mut partition, &["first"]), Ok(0));
    assert_eq!(producer.write(&mut partition, &["second"]), Ok(1));
    assert_eq!(producer.end_txn(true), ErrorCode::NONE);
}

#[test]
fn a_batch_with_the_sequence_of_an_aborted_one_is_not_acknowledged() {
    if skip_unless_leat("a_batch_with_the_sequence_of_an_aborted_one_is_not_acknowledged") {
        return;
    }
    for flush_messages in ["1", "1000"] {
        let mut partition = Partition::with_configs(target(), "reused", &[("flush.messages", flush_messages)]);
        let mut producer = TransactionalProducer::new(target(), "reused");
        for expected in [Ok(0), Err(ErrorCode::UNKNOWN_PRODUCER_ID)] {
            assert_eq!(producer.add_partition(&partition.topic), ErrorCode::NONE);
            assert_eq!(producer.write(&mut partition, &["x"]), expected);
            assert_eq!(producer.end_txn(false), ErrorCode::NONE);
            producer.sequences.clear();
        }
    }
}
