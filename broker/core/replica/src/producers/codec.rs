//! The encoding of the committed producer state: framed, versioned and deterministic.
//!
//! All integers are big-endian. A state without producers is saved as no bytes at all.
//!
//! ```text
//! u8   version (1)
//! u32  CRC-32 (IEEE) of all that follows
//! i64  the log's time, in milliseconds since the first batch it counts
//! i64  largest record timestamp so far, -1 for none
//! u32  producers, by rising id:
//!        i64  id
//!        i16  epoch
//!        i64  the log's time at its last batch
//!        i64  first offset of its open transaction, -1 for none
//!        i32  coordinator epoch of its last marker, -1 for none
//!        u8   batches, up to 5, oldest first:
//!               i64  base offset
//!               i64  largest record timestamp
//!               i32  last offset delta
//!               i32  base sequence
//! u32  aborted transactions since the log start, by rising last offset:
//!        i64  producer id, i64 first offset, i64 last offset, i64 last stable offset
//! ```

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes};

use super::clock::LogClock;
use super::overlay::Overlay;
use super::producer::{Batch, NO_COORDINATOR_EPOCH, Producer, RecentBatches};
use super::transactions::{AbortedTxn, Transactions};
use super::{BATCHES_RETAINED, ProducerState, State};

const VERSION: u8 = 1;
const VERSION_AND_CRC_BYTES: usize = 1 + 4;
const STATE_HEADER_BYTES: usize = 8 + 8 + 4;
const PRODUCER_BYTES: usize = 8 + 2 + 8 + 8 + 4 + 1;
const BATCH_BYTES: usize = 8 + 8 + 4 + 4;
const ABORTED_TXN_BYTES: usize = 4 * 8;

const NO_TRANSACTION: i64 = -1;

/// Why saved producer state cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("producer state of version {found}, this release reads {VERSION}: start the release that wrote it")]
    Version { found: u8 },
    #[error("producer state has CRC {found:08x}, but its bytes have {computed:08x}")]
    Crc { found: u32, computed: u32 },
    #[error("producer state ends inside {what}")]
    Truncated { what: &'static str },
    #[error("producer state has {what}")]
    Invalid { what: &'static str },
}

impl ProducerState {
    /// Encodes the committed state. Pending entries are in the log, and are appended again from
    /// there.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let Some(state) = self.0.as_deref().filter(|state| !state.has_nothing_to_save()) else {
            return Bytes::new();
        };
        let mut producers: Vec<_> =
            state.producers.iter().filter(|(_, producer)| !producer.has_no_committed_state()).collect();
        producers.sort_unstable_by_key(|&(id, _)| *id);

        let batches: usize = producers.iter().map(|(_, producer)| producer.recent_batches().as_slice().len()).sum();
        let aborted = state.transactions.aborted().iter();
        let bytes = producers.len() * PRODUCER_BYTES + batches * BATCH_BYTES + aborted.len() * ABORTED_TXN_BYTES;
        let mut out = Vec::with_capacity(VERSION_AND_CRC_BYTES + STATE_HEADER_BYTES + bytes + 4);
        out.put_u8(VERSION);
        out.put_u32(0);
        out.put_i64(state.clock.now_ms());
        out.put_i64(state.clock.max_timestamp());
        out.put_u32(u32::try_from(producers.len()).unwrap_or(u32::MAX));
        for (&id, producer) in producers {
            put_producer(&mut out, id, producer);
        }
        out.put_u32(u32::try_from(aborted.len()).unwrap_or(u32::MAX));
        for AbortedTxn { producer_id, first_offset, last_offset, last_stable_offset } in aborted {
            [producer_id, first_offset, last_offset, last_stable_offset]
                .into_iter()
                .for_each(|number| out.put_i64(*number));
        }
        let crc = crc32fast::hash(&out[VERSION_AND_CRC_BYTES..]);
        out[1..VERSION_AND_CRC_BYTES].copy_from_slice(&crc.to_be_bytes());
        out.into()
    }

    /// The CRC of the encoded state, for comparing replicas; 0 without producers.
    #[must_use]
    pub fn checksum(&self) -> u32 {
        crc32fast::hash(&self.encode())
    }

    /// Reads what [`ProducerState::encode`] wrote.
    pub fn decode(saved: &[u8]) -> Result<Self, DecodeError> {
        if saved.is_empty() {
            return Ok(Self::default());
        }
        let mut input = saved;
        let version = read_field(&mut input, "its version", Buf::try_get_u8)?;
        if version != VERSION {
            return Err(DecodeError::Version { found: version });
        }
        let found = read_field(&mut input, "its CRC", Buf::try_get_u32)?;
        let computed = crc32fast::hash(input);
        if found != computed {
            return Err(DecodeError::Crc { found, computed });
        }
        let state = decode_state(&mut input)?;
        if !input.is_empty() {
            return Err(DecodeError::Invalid { what: "bytes after its end" });
        }
        Ok(Self((!state.has_nothing_to_save()).then(|| Box::new(state))))
    }
}

fn put_producer(out: &mut Vec<u8>, id: i64, producer: &Producer) {
    out.put_i64(id);
    out.put_i16(producer.epoch());
    out.put_i64(producer.last_seen_ms());
    out.put_i64(producer.txn_first_offset().unwrap_or(NO_TRANSACTION));
    out.put_i32(producer.coordinator_epoch());
    let batches = producer.recent_batches().as_slice();
    out.put_u8(batches.len() as u8);
    for batch in batches {
        out.put_i64(batch.base_offset);
        out.put_i64(batch.timestamp);
        out.put_i32(batch.last_offset_delta);
        out.put_i32(batch.base_sequence);
    }
}

fn decode_state(input: &mut &[u8]) -> Result<State, DecodeError> {
    let now_ms = read_field(input, "its time", Buf::try_get_i64)?;
    let max_timestamp = read_field(input, "its time", Buf::try_get_i64)?;
    let count = read_field(input, "the number of producers", Buf::try_get_u32)? as usize;
    if count > input.len() / PRODUCER_BYTES {
        return Err(DecodeError::Truncated { what: "its producers" });
    }
    let mut producers = foldhash::HashMap::with_capacity_and_hasher(count, Default::default());
    let mut open_transactions = BTreeMap::new();
    let mut last_id = -1;
    for _ in 0..count {
        let (id, producer) = decode_producer(input)?;
        if id <= last_id {
            return Err(DecodeError::Invalid { what: "producer ids out of order" });
        }
        last_id = id;
        open_transactions.extend(producer.txn_first_offset().map(|first_offset| (first_offset, id)));
        producers.insert(id, producer);
    }
    let transactions = Transactions::restore(open_transactions, decode_aborted(input)?);
    let (overlay, clock) = (Overlay::default(), LogClock::restore(now_ms, max_timestamp));
    Ok(State { producers, committed_producers: count, overlay, transactions, clock })
}

fn decode_aborted(input: &mut &[u8]) -> Result<Vec<AbortedTxn>, DecodeError> {
    const ERROR_CONTEXT: &str = "its aborted transactions";
    let count = read_field(input, ERROR_CONTEXT, Buf::try_get_u32)? as usize;
    if count > input.len() / ABORTED_TXN_BYTES {
        return Err(DecodeError::Truncated { what: ERROR_CONTEXT });
    }
    let mut aborted: Vec<AbortedTxn> = Vec::with_capacity(count);
    for _ in 0..count {
        let mut number = || read_field(input, ERROR_CONTEXT, Buf::try_get_i64);
        let (producer_id, first_offset, last_offset, last_stable_offset) = (number()?, number()?, number()?, number()?);
        let is_in_order = aborted.last().is_none_or(|before| before.last_offset < last_offset);
        if first_offset < 0 || first_offset >= last_offset || !is_in_order {
            return Err(DecodeError::Invalid { what: "aborted transactions out of order" });
        }
        aborted.push(AbortedTxn { producer_id, first_offset, last_offset, last_stable_offset });
    }
    Ok(aborted)
}

fn decode_producer(input: &mut &[u8]) -> Result<(i64, Producer), DecodeError> {
    const ERROR_CONTEXT: &str = "a producer";
    let id = read_field(input, ERROR_CONTEXT, Buf::try_get_i64)?;
    let epoch = read_field(input, ERROR_CONTEXT, Buf::try_get_i16)?;
    let last_seen_ms = read_field(input, ERROR_CONTEXT, Buf::try_get_i64)?;
    let first_offset = read_field(input, ERROR_CONTEXT, Buf::try_get_i64)?;
    let coordinator_epoch = read_field(input, ERROR_CONTEXT, Buf::try_get_i32)?;
    let txn_first_offset = (first_offset != NO_TRANSACTION).then_some(first_offset);
    let batch_count = usize::from(read_field(input, ERROR_CONTEXT, Buf::try_get_u8)?);
    // A producer without a batch must have transaction state.
    let has_state = batch_count > 0 || txn_first_offset.is_some() || coordinator_epoch != NO_COORDINATOR_EPOCH;
    if !has_state || batch_count > BATCHES_RETAINED {
        return Err(DecodeError::Invalid { what: "a producer without 1 to 5 batches" });
    }
    let mut recent_batches = RecentBatches::default();
    for _ in 0..batch_count {
        recent_batches.push(decode_batch(input)?);
    }
    Ok((id, Producer::restore(epoch, last_seen_ms, recent_batches, (txn_first_offset, coordinator_epoch))))
}

fn decode_batch(input: &mut &[u8]) -> Result<Batch, DecodeError> {
    const ERROR_CONTEXT: &str = "a batch";
    let batch = Batch {
        base_offset: read_field(input, ERROR_CONTEXT, Buf::try_get_i64)?,
        timestamp: read_field(input, ERROR_CONTEXT, Buf::try_get_i64)?,
        last_offset_delta: read_field(input, ERROR_CONTEXT, Buf::try_get_i32)?,
        base_sequence: read_field(input, ERROR_CONTEXT, Buf::try_get_i32)?,
    };
    if batch.base_offset < 0 || batch.last_offset_delta < 0 || batch.base_sequence < 0 {
        return Err(DecodeError::Invalid { what: "a batch with a negative offset or sequence" });
    }
    Ok(batch)
}

fn read_field<'a, T, E>(
    input: &mut &'a [u8],
    what: &'static str,
    read: impl FnOnce(&mut &'a [u8]) -> Result<T, E>,
) -> Result<T, DecodeError> {
    read(input).map_err(|_| DecodeError::Truncated { what })
}
