//! Finds the committed batches in a fetch response.

use std::collections::{HashSet, VecDeque};

use bytes::Bytes;
use leat_legacy::message_set::{is_message_set, stored_batches};
use leat_protocol::messages::fetch::PartitionData;
use leat_protocol::records::{self, BatchError, BatchHeader, Marker};

/// A batch of the source.
pub(crate) struct Batch {
    pub(crate) header: BatchHeader,
    /// `None` for a marker, an aborted batch and an empty one, whose offsets become a gap.
    pub(crate) bytes: Option<Bytes>,
}

/// The whole batches that end after `offset`, up to the first invalid one, and the error of that.
pub(crate) fn committed(data: &PartitionData, offset: i64) -> (VecDeque<Batch>, Option<BatchError>) {
    let bytes = data.records.as_ref().and_then(|it| it.bytes()).cloned().unwrap_or_default();
    let mut aborted = Vec::from_iter(data.aborted_transactions.iter().flatten());
    aborted.sort_by_key(|it| std::cmp::Reverse(it.first_offset));
    let (mut aborting, mut batches) = (HashSet::new(), VecDeque::new());
    for batch in split(bytes, offset) {
        let (header, bytes) = match batch.and_then(|bytes| Ok((records::check(&bytes)?, bytes))) {
            Ok(batch) => batch,
            Err(BatchError::Truncated { .. }) => break,
            Err(error) => return (batches, Some(error)),
        };
        while let Some(transaction) = aborted.pop_if(|it| it.first_offset <= header.last_offset()) {
            aborting.insert(transaction.producer_id);
        }
        if Marker::parse(&header, &bytes).is_some_and(|it| !it.committed) {
            aborting.remove(&header.producer_id);
        }
        let is_aborted = header.is_transactional() && aborting.contains(&header.producer_id);
        if header.next_offset() > offset {
            let has_records = !is_aborted && !header.is_control() && header.records_count > 0;
            batches.push_back(Batch { header, bytes: has_records.then_some(bytes) });
        }
    }
    (batches, None)
}

/// The batches of a response, up to the first error. Messages from before Kafka 0.11 are converted.
fn split(mut rest: Bytes, offset: i64) -> Vec<Result<Bytes, BatchError>> {
    let mut batches = Vec::new();
    while !rest.is_empty() && batches.last().is_none_or(Result::is_ok) {
        let mut unread = &rest[..];
        if is_message_set(unread) {
            match stored_batches(&mut unread, offset) {
                Ok(_) if unread.len() == rest.len() => break,
                Ok(converted) => batches.extend(converted.into_iter().map(Ok)),
                Err(error) => batches.push(Err(error)),
            }
        } else if let Some(batch) = records::split(&rest).next() {
            unread = &rest[batch.as_ref().map_or(0, |(_, bytes)| bytes.len())..];
            batches.push(batch.map(|(_, bytes)| bytes));
        }
        rest = rest.slice(rest.len() - unread.len()..);
    }
    batches
}
