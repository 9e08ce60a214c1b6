//! Transactions on the wire: what consumers see, who can write in them, and how they end. All
//! modules except `durable`, `hanging`, `lost_markers` and `coordinators` also pass on Apache Kafka.

mod admin;
mod coordinators;
mod durable;
mod hanging;
mod late_offsets;
mod lost_markers;
pub(crate) mod offsets;
mod producers;
mod protocol_v2;
mod records;
mod recreated_topics;
mod verification;

use leat_protocol::ErrorCode;
use leat_protocol::messages::fetch::PartitionData;
use leat_protocol::messages::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};

use crate::harness::{Partition, TIMEOUT_MS, fetched_batches, is_leat, records_of, wait_until};

/// Checks the error of a write outside a transaction. Apache Kafka verifies concurrent writes together, and gives them all
/// the error for the version of the first.
#[track_caller]
fn assert_not_in_transaction(error: Option<ErrorCode>, expected: ErrorCode, context: &str) {
    let is_of_any_version = matches!(error, Some(ErrorCode::INVALID_TXN_STATE | ErrorCode::TRANSACTION_ABORTABLE));
    if is_leat() || !is_of_any_version {
        assert_eq!(error, Some(expected), "{context}");
    }
}

/// Fetches with `read_committed`.
fn fetch_committed(partition: &mut Partition, offset: i64) -> PartitionData {
    let mut request = partition.fetch_request(offset);
    (request.isolation_level, request.max_wait_ms) = (1, 0);
    partition.call_fetch(&request)
}

/// The last stable offset.
fn last_stable_offset(partition: &mut Partition) -> i64 {
    let latest_offset_query = ListOffsetsPartition { partition_index: 0, current_leader_epoch: -1, timestamp: -1 };
    let topics =
        vec![ListOffsetsTopic { name: partition.topic.as_str().into(), partitions: vec![latest_offset_query] }];
    let request = ListOffsetsRequest { replica_id: -1, isolation_level: 1, topics, timeout_ms: TIMEOUT_MS };
    let response = partition.connection.call(7, &request).topics.remove(0).partitions.remove(0);
    assert_eq!(response.error_code, ErrorCode::NONE);
    response.offset
}

/// Waits until the last stable offset is `expected`. Markers reach the partitions shortly after the
/// EndTxn response.
fn wait_for_last_stable_offset(partition: &mut Partition, expected: i64) {
    wait_until(&format!("last stable offset {expected}"), || last_stable_offset(partition) == expected);
}

/// The offsets and values that a `read_committed` consumer returns to its application.
fn read_committed_values(partition: &mut Partition, offset: i64) -> Vec<(i64, String)> {
    let data = fetch_committed(partition, offset);
    let mut aborted = data.aborted_transactions.clone().expect("a list");
    aborted.sort_by_key(|transaction| transaction.first_offset);
    let (mut aborting_producers, mut visible_records) = (Vec::new(), Vec::new());
    for batch in leat_protocol::records::split(&fetched_batches(&data)) {
        let (header, batch) = batch.expect("a whole batch");
        while aborted.first().is_some_and(|next| next.first_offset <= header.last_offset()) {
            aborting_producers.push(aborted.remove(0).producer_id);
        }
        if header.is_control() {
            aborting_producers.retain(|id| *id != header.producer_id);
        } else if !(header.is_transactional() && aborting_producers.contains(&header.producer_id)) {
            let text = |record: &leat_protocol::records::Record| {
                String::from_utf8(record.value.clone().unwrap_or_default().to_vec()).expect("text")
            };
            visible_records.extend(records_of(&batch).iter().map(|record| (record.offset, text(record))));
        }
    }
    visible_records.retain(|(record_offset, _)| *record_offset >= offset);
    visible_records
}
