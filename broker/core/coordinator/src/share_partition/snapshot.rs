//! Persisted share-partition state: `ShareSnapshotValue` version 0 of Apache Kafka 4.4.

use bytes::Bytes;
use leat_protocol::wire::{Error, ErrorKind, Reader, Writer};

/// The tagged field that holds `Snapshot::delivery_complete_count`.
const DELIVERY_COMPLETE_COUNT_TAG: u32 = 0;

/// The encoded size of a `StateBatch`.
const BATCH_BYTES: usize = 20;

/// Kafka's record state ids.
const AVAILABLE: i8 = 0;
const ACKNOWLEDGED: i8 = 2;

/// The persisted state of one partition for one share group.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Snapshot {
    /// Incremented with each snapshot; wraps around.
    pub snapshot_epoch: i32,
    /// Incremented when an administrator alters the start offset.
    pub state_epoch: i32,
    /// The epoch of the leader that wrote it.
    pub leader_epoch: i32,
    /// The first offset that is not done.
    pub start_offset: i64,
    /// When the group first read this partition. It distinguishes this state from that of an
    /// earlier group of the same name.
    pub created_ms: i64,
    pub written_ms: i64,
    /// Record states from the start offset on, in offset order. Records that are not covered were
    /// never delivered.
    pub batches: Vec<StateBatch>,
    /// How many records from the start offset on are done.
    pub delivery_complete_count: i32,
}

/// Records with consecutive offsets and the same state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateBatch {
    pub first_offset: i64,
    /// Inclusive.
    pub last_offset: i64,
    /// Set if the records are not delivered again, whatever their outcome.
    pub is_done: bool,
    pub delivery_count: u16,
}

impl Snapshot {
    /// The start offset of an initialization that only loads existing state.
    pub const NO_START_OFFSET: i64 = -1;

    /// Whether this is the successor of `other`, or a retry of it. Any other snapshot was built
    /// without knowledge of `other` and would undo it.
    pub fn is_successor_or_retry_of(&self, other: &Snapshot) -> bool {
        match self.snapshot_epoch.wrapping_sub(other.snapshot_epoch) {
            0 => *self == Snapshot { written_ms: self.written_ms, ..other.clone() },
            1 => self.created_ms == other.created_ms && self.leader_epoch >= other.leader_epoch,
            _ => false,
        }
    }

    /// Estimated memory.
    pub fn bytes(&self) -> usize {
        size_of::<Snapshot>() + self.batches.len() * size_of::<StateBatch>()
    }

    pub fn encode(&self) -> Result<Bytes, Error> {
        let mut writer = Writer::new();
        writer.i16(0);
        writer.i32(self.snapshot_epoch);
        writer.i32(self.state_epoch);
        writer.i32(self.leader_epoch);
        writer.i64(self.start_offset);
        writer.i64(self.created_ms);
        writer.i64(self.written_ms);
        writer.put_len(Some(self.batches.len()), true)?;
        for batch in &self.batches {
            writer.i64(batch.first_offset);
            writer.i64(batch.last_offset);
            writer.i8(if batch.is_done { ACKNOWLEDGED } else { AVAILABLE });
            writer.i16(i16::try_from(batch.delivery_count).unwrap_or(i16::MAX));
            writer.uvarint(0);
        }
        writer.uvarint(1);
        writer.tagged(DELIVERY_COMPLETE_COUNT_TAG, |writer| {
            writer.i32(self.delivery_complete_count);
            Ok(())
        })?;
        writer.finish_bytes()
    }

    pub fn decode(value: &Bytes) -> Result<Snapshot, Error> {
        let mut reader = Reader::new(value.clone());
        let version = reader.i16()?;
        if version != 0 {
            return Err(ErrorKind::Version { version, min: 0, max: 0 }.into());
        }
        let (snapshot_epoch, state_epoch, leader_epoch) = (reader.i32()?, reader.i32()?, reader.i32()?);
        let (start_offset, created_ms, written_ms) = (reader.i64()?, reader.i64()?, reader.i64()?);
        let count = reader.len(true)?.ok_or(ErrorKind::Null)?;
        let mut batches = reader.vec(count, BATCH_BYTES)?;
        for _ in 0..count {
            let (first_offset, last_offset) = (reader.i64()?, reader.i64()?);
            let (is_done, delivery_count) = (reader.i8()? != AVAILABLE, u16::try_from(reader.i16()?).unwrap_or(0));
            reader.tagged_fields(|_, _| Ok(false))?;
            batches.push(StateBatch { first_offset, last_offset, is_done, delivery_count });
        }
        let mut delivery_complete_count = 0;
        reader.tagged_fields(|reader, tag| {
            if tag == DELIVERY_COMPLETE_COUNT_TAG {
                delivery_complete_count = reader.i32()?;
            }
            Ok(tag == DELIVERY_COMPLETE_COUNT_TAG)
        })?;
        Ok(Snapshot {
            snapshot_epoch,
            state_epoch,
            leader_epoch,
            start_offset,
            created_ms,
            written_ms,
            batches,
            delivery_complete_count,
        })
    }
}
