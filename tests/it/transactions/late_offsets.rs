//! Offset commits outside any transaction that the coordinator knows to be open. Nothing would ever
//! end such a transaction, and the group's consumers would wait forever.

use leat_protocol::ErrorCode;

use super::assert_not_in_transaction;
use super::offsets::fetch_stable_offset;
use crate::harness::{EXPIRY_MS, Member, Partition, TransactionalProducer, target, unique, wait_until};

/// The expected error by TxnOffsetCommit version. Older versions have no specific code for this
/// case.
const ERROR_BY_VERSION: [(i16, ErrorCode); 4] = [
    (0, ErrorCode::INVALID_TXN_STATE),
    (2, ErrorCode::INVALID_TXN_STATE),
    (3, ErrorCode::INVALID_TXN_STATE),
    (4, ErrorCode::TRANSACTION_ABORTABLE),
];

/// Errors that clients treat as equivalent; which one is returned depends on the version (KIP-588).
const FENCED_ERRORS: [ErrorCode; 2] = [ErrorCode::PRODUCER_FENCED, ErrorCode::INVALID_PRODUCER_EPOCH];

/// A group that has consumed a topic up to offset 5, with helpers for transactional commits.
struct GroupFixture {
    topic: String,
    member: Member,
}

impl GroupFixture {
    fn new(prefix: &str) -> Self {
        let mut fixture = Self { topic: Partition::new(prefix).topic, member: Member::in_new_group(target(), prefix) };
        assert_eq!(fixture.member.commit(&fixture.topic, 5), ErrorCode::NONE);
        fixture
    }

    /// Adds the group to the transaction and commits offset 7.
    fn commit(&mut self, txn_producer: &mut TransactionalProducer) {
        let Member { connection, group, .. } = &mut self.member;
        assert_eq!(txn_producer.commit_offset(connection, group, &self.topic, 7), ErrorCode::NONE);
    }

    /// Commits offset 9 with the given request version, without adding the group to the
    /// transaction.
    fn commit_without_adding(&mut self, txn_producer: &TransactionalProducer, version: i16) -> ErrorCode {
        let Member { connection, group, .. } = &mut self.member;
        txn_producer.commit_offset_with_version(version, connection, group, &self.topic, 9)
    }

    /// Asserts that no commit is pending, so that consumers get the group's offset without waiting.
    fn assert_stable_offset(&mut self, offset: i64) {
        assert_eq!(fetch_stable_offset(&mut self.member, &self.topic), Ok(offset));
    }

    fn wait_for_offset(&mut self, offset: i64) {
        wait_until("a stable offset", || fetch_stable_offset(&mut self.member, &self.topic) == Ok(offset));
    }
}

#[test]
fn offsets_of_a_group_not_added_to_the_transaction_are_rejected() {
    let mut fixture = GroupFixture::new("unasked");
    let mut txn_producer = TransactionalProducer::new(target(), "unasked");
    for (version, expected_error) in ERROR_BY_VERSION {
        assert_not_in_transaction(
            Some(fixture.commit_without_adding(&txn_producer, version)),
            expected_error,
            &format!("version {version}: nothing is open"),
        );
        fixture.assert_stable_offset(5);
    }
    let mut partition = Partition::new("unasked");
    txn_producer.send(&mut partition, &["x"]);
    for (version, expected_error) in ERROR_BY_VERSION {
        assert_not_in_transaction(
            Some(fixture.commit_without_adding(&txn_producer, version)),
            expected_error,
            &format!("version {version}: only a partition is in it"),
        );
        fixture.assert_stable_offset(5);
    }
    fixture.commit(&mut txn_producer);
    assert_eq!(txn_producer.end_txn(true), ErrorCode::NONE);
    fixture.wait_for_offset(7);
}

#[test]
fn offsets_after_end_txn_are_rejected() {
    let mut fixture = GroupFixture::new("over");
    let mut txn_producer = TransactionalProducer::new(target(), "over");
    for (committed, offset, state) in [(false, 5, "CompleteAbort"), (true, 7, "CompleteCommit")] {
        for (version, expected_error) in ERROR_BY_VERSION {
            fixture.commit(&mut txn_producer);
            assert_eq!(txn_producer.end_txn(committed), ErrorCode::NONE);
            wait_until("the end", || txn_producer.describe().transaction_state == state);
            assert_not_in_transaction(
                Some(fixture.commit_without_adding(&txn_producer, version)),
                expected_error,
                &format!("version {version}, committed: {committed}"),
            );
            fixture.assert_stable_offset(offset);
        }
    }
}

#[test]
fn offsets_after_the_transaction_timeout_are_rejected() {
    let (mut fixture, mut other_fixture) = (GroupFixture::new("slow"), GroupFixture::new("other"));
    let mut txn_producer = TransactionalProducer::uninitialized(target(), &unique("slow"));
    txn_producer.timeout_ms = EXPIRY_MS;
    assert_eq!(txn_producer.init(), ErrorCode::NONE);
    fixture.commit(&mut txn_producer);
    // Kafka checks for expired transactions every ten seconds.
    wait_until("the end", || txn_producer.describe().transaction_state == "CompleteAbort");
    for (version, _) in ERROR_BY_VERSION {
        // The other group's `__consumer_offsets` partition has never seen this producer.
        for fixture in [&mut fixture, &mut other_fixture] {
            assert!(
                FENCED_ERRORS.contains(&fixture.commit_without_adding(&txn_producer, version)),
                "version {version}"
            );
            fixture.assert_stable_offset(5);
        }
    }
}

#[test]
fn offsets_of_a_producer_that_was_fenced_are_rejected() {
    let mut fixture = GroupFixture::new("fenced");
    let mut fenced_producer = TransactionalProducer::new(target(), "fenced");
    // A producer that has written nothing is fenced only by the coordinator, since no log knows it.
    let mut new_producer = TransactionalProducer::of(target(), &fenced_producer.id);
    for (version, _) in ERROR_BY_VERSION {
        assert!(
            FENCED_ERRORS.contains(&fixture.commit_without_adding(&fenced_producer, version)),
            "version {version}: nothing is open"
        );
        fixture.assert_stable_offset(5);
    }
    assert_eq!(new_producer.add_offsets_to_txn(&fixture.member.group), ErrorCode::NONE);
    for (version, _) in ERROR_BY_VERSION {
        assert!(
            FENCED_ERRORS.contains(&fixture.commit_without_adding(&fenced_producer, version)),
            "version {version}: the next one's is open"
        );
        fixture.assert_stable_offset(5);
    }
    fixture.commit(&mut new_producer);
    assert_eq!(new_producer.end_txn(true), ErrorCode::NONE);
    fixture.wait_for_offset(7);
    fenced_producer.producer_id_and_epoch.1 += 2;
    assert!(
        FENCED_ERRORS.contains(&fixture.commit_without_adding(&fenced_producer, 3)),
        "an epoch that was never assigned"
    );
    fixture.assert_stable_offset(7);
}

#[test]
fn offsets_of_unknown_producers_are_rejected() {
    let mut fixture = GroupFixture::new("stranger");
    let mut txn_producer = TransactionalProducer::new(target(), "stranger");
    let (id, id_and_epoch) = (txn_producer.id.clone(), txn_producer.producer_id_and_epoch);
    assert_eq!(txn_producer.add_offsets_to_txn(&fixture.member.group), ErrorCode::NONE);
    let unknown_producers = [
        (id.clone(), (id_and_epoch.0 + 1_000_000, id_and_epoch.1)),
        (id, (-1, -1)),
        ("nobody".into(), id_and_epoch),
        ("nobody".into(), (id_and_epoch.0 + 1_000_000, 0)),
        ("".into(), id_and_epoch),
    ];
    for (id, id_and_epoch) in unknown_producers {
        (txn_producer.id, txn_producer.producer_id_and_epoch) = (id, id_and_epoch);
        let expected = match txn_producer.id.is_empty() {
            true => ErrorCode::INVALID_REQUEST,
            false => ErrorCode::INVALID_PRODUCER_ID_MAPPING,
        };
        for (version, _) in ERROR_BY_VERSION {
            assert_eq!(
                fixture.commit_without_adding(&txn_producer, version),
                expected,
                "version {version}: {txn_producer:?}"
            );
            fixture.assert_stable_offset(5);
        }
    }
    fixture.member.group = "".into();
    for (version, _) in ERROR_BY_VERSION {
        assert_eq!(
            fixture.commit_without_adding(&txn_producer, version),
            ErrorCode::INVALID_GROUP_ID,
            "version {version}"
        );
    }
}

#[test]
fn newest_commit_version_adds_the_group_implicitly() {
    let mut fixture = GroupFixture::new("implicit");
    let mut txn_producer = TransactionalProducer::new(target(), "implicit");
    assert_eq!(fixture.commit_without_adding(&txn_producer, 5), ErrorCode::NONE);
    assert_eq!(fetch_stable_offset(&mut fixture.member, &fixture.topic), Err(ErrorCode::UNSTABLE_OFFSET_COMMIT));
    assert_eq!(txn_producer.end_txn(true), ErrorCode::NONE);
    fixture.wait_for_offset(9);
}
