//! Decides which records of a batch are retained, following the rules of Kafka's `Cleaner`. No I/O.

use std::collections::HashMap;

use bytes::Bytes;
use leat_protocol::records::{self, BatchError, BatchHeader, RecordIter, RecordRef, Retained};

use super::offset_map::OffsetMap;
use super::transactions::{AbortedTransactions, OngoingTransactions};

/// A batch that decompresses to more than this is retained unchanged.
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;

/// Keys that are added to the offset map at once, so that their cache misses overlap.
const KEYS_PER_PUT: usize = 64;

/// The state that a pass needs to filter batches.
#[derive(Debug)]
pub(super) struct Filter {
    pub(super) offset_map: OffsetMap,
    /// Records at or after this offset are not in the map and are retained.
    pub(super) mapped_until: i64,
    /// End offset of the cleanable part. Its last batch is retained, so that readers can skip the
    /// gap before it.
    pub(super) cleanable_end: i64,
    /// An earlier pass has cleaned everything before this offset.
    pub(super) first_dirty_offset: i64,
    pub(super) aborted: AbortedTransactions,
    pub(super) ongoing_transactions: OngoingTransactions,
    /// The last offset of each producer in the broker's producer state. The batch at that offset is
    /// retained because it has the producer's last sequence number.
    pub(super) producer_last_offsets: HashMap<i64, i64>,
    pub(super) now_ms: i64,
    /// Delete horizon for tombstones that this pass is the first to see.
    pub(super) new_delete_horizon_ms: i64,
}

/// What happens to a batch.
#[derive(Debug)]
pub(super) enum BatchAction {
    Keep,
    Replace(Bytes),
    Drop,
}

impl Filter {
    /// Adds a batch's keys to the map, starting at offset `from`. Returns false if they do not all
    /// fit; `mapped_until` records how far it got.
    pub(super) fn map_keys(&mut self, header: &BatchHeader, batch: &Bytes, from: i64) -> Result<bool, BatchError> {
        if !header.is_control() && header.records_count > 0 && !self.aborted.contains(header) {
            let mut records = RecordIter::new(*header, batch, DECOMPRESSED_BYTES_MAX)?;
            let mut entries = [([0; 2], 0); KEYS_PER_PUT];
            let mut len = KEYS_PER_PUT;
            while len == KEYS_PER_PUT {
                len = 0;
                let mut parsed = Ok(());
                while len < KEYS_PER_PUT
                    && let Some(record) = records.next_ref()
                {
                    match record {
                        Ok(RecordRef { offset, key: Some(key), .. }) if offset >= from => {
                            entries[len] = (self.offset_map.hash(key), offset);
                            len += 1;
                        }
                        Ok(_) => {}
                        Err(error) => parsed = Err(error),
                    }
                }
                if let Err(offset) = self.offset_map.put_all(&entries[..len]) {
                    self.mapped_until = offset;
                    return Ok(false);
                }
                parsed?;
            }
        }
        self.mapped_until = header.next_offset();
        Ok(true)
    }

    /// Decides what to retain of a batch. Call it once per batch, in order. Fails if the records
    /// cannot be read.
    pub(super) fn filter_batch(&mut self, header: &BatchHeader, batch: &Bytes) -> Result<BatchAction, BatchError> {
        if header.is_entry() {
            return Ok(BatchAction::Drop);
        }
        if header.base_offset >= self.mapped_until {
            return Ok(BatchAction::Keep);
        }
        if header.is_control() {
            return self.filter_marker(header, batch);
        }
        self.ongoing_transactions.observe_batch(header);
        if self.aborted.contains(header) {
            return self.without_records(header);
        }
        let retained = match header.records_count {
            0 => Retained::Nothing,
            _ if self.is_superseded(header) => Retained::Nothing,
            _ => records::retain(header, batch, DECOMPRESSED_BYTES_MAX, self.new_delete_horizon_ms, |record| {
                record.offset >= self.mapped_until
                    || record.key.is_some_and(|key| {
                        let is_latest = !self.offset_map.is_superseded(key, record.offset);
                        let is_expired = header.delete_horizon_ms().is_some_and(|horizon| horizon <= self.now_ms);
                        is_latest && (record.value.is_some() || !is_expired)
                    })
            })?,
        };
        Ok(match retained {
            Retained::Whole => BatchAction::Keep,
            Retained::Part(retained) => BatchAction::Replace(retained),
            Retained::Nothing => self.without_records(header)?,
        })
    }

    /// Whether [`filter_batch`](Self::filter_batch) would drop this batch without any other effect,
    /// if all its records were superseded.
    pub(super) fn is_skippable(&self, header: &BatchHeader) -> bool {
        header.is_entry() || !(header.is_control() || header.is_transactional() || self.should_retain_empty(header))
    }

    /// Whether all records of a batch are known to be superseded, without decompressing it. The
    /// count excludes a batch that has an unreadable record after its last offset.
    fn is_superseded(&self, header: &BatchHeader) -> bool {
        i64::from(header.records_count) == header.next_offset() - header.base_offset
            && self.offset_map.are_all_superseded(header.base_offset..header.next_offset())
    }

    /// Filters a transaction marker. It is retained for some time after the transaction's last
    /// record is removed, and always until a second pass. The first pass may have left aborted
    /// records; while that is possible, fetches report the aborted transaction and consumers look
    /// for the marker.
    fn filter_marker(&mut self, header: &BatchHeader, batch: &Bytes) -> Result<BatchAction, BatchError> {
        let is_needed =
            self.ongoing_transactions.observe_marker(header) || header.base_offset >= self.first_dirty_offset;
        match header.delete_horizon_ms() {
            _ if header.records_count == 0 => self.without_records(header),
            _ if is_needed => Ok(BatchAction::Keep),
            Some(horizon) if horizon <= self.now_ms => self.without_records(header),
            Some(_) => Ok(BatchAction::Keep),
            None => Ok(
                match records::retain(header, batch, DECOMPRESSED_BYTES_MAX, self.new_delete_horizon_ms, |_| true)? {
                    Retained::Part(with_delete_horizon) => BatchAction::Replace(with_delete_horizon),
                    Retained::Whole | Retained::Nothing => BatchAction::Keep,
                },
            ),
        }
    }

    fn without_records(&self, header: &BatchHeader) -> Result<BatchAction, BatchError> {
        Ok(match header.records_count {
            _ if !self.should_retain_empty(header) => BatchAction::Drop,
            0 => BatchAction::Keep,
            _ => BatchAction::Replace(records::without_records(header)?),
        })
    }

    fn should_retain_empty(&self, header: &BatchHeader) -> bool {
        let last_of_producer =
            header.has_producer() && self.producer_last_offsets.get(&header.producer_id) == Some(&header.last_offset());
        last_of_producer || header.next_offset() == self.cleanable_end
    }
}
