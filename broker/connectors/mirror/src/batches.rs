//! Finds the committed batches in a fetch response.

use std::collections::{HashSet, VecDeque};

use bytes::Bytes;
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
    for batch in records::split(&bytes) {
        let (header, bytes) = match batch.and_then(|(_, bytes)| Ok((records::check(&bytes)?, bytes))) {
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
