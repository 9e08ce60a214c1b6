//! What the scan of Debezium's events passes to a [`Changelog`](super::plan::Changelog) besides the rows.

use leat_values::value::Value;

use crate::codec::{CorruptState, Reader, put_bytes, put_int, tag};

/// In place of a value that the event leaves out. No column has a struct without fields.
pub(crate) const UNAVAILABLE: &[u8] = &[tag::STRUCT, 0];

/// If commit times contradict the LSNs by more than this, the LSNs are of different servers.
const CLOCK_STEP_MICROS_MAX: i64 = 60_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Snapshot,
    Create,
    Update,
    Delete,
    Tombstone,
    Truncate,
}

/// Where a change is in the database's log, as far as its event says, and in the topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Position {
    /// Locks order the changes of one row, and a truncation with all changes, like their LSNs.
    pub(crate) lsn: Option<i64>,
    pub(crate) commit_micros: Option<i64>,
    pub(crate) record_ms: i64,
    pub(crate) partition: i64,
}

impl Position {
    /// Whether this change happened before one that has arrived earlier.
    pub(crate) fn precedes(self, other: Position) -> bool {
        let lead = self.commit_micros.zip(other.commit_micros).map_or(0, |(own, other)| other.saturating_sub(own));
        let is_elsewhere = self.partition != other.partition;
        match self.lsn.zip(other.lsn) {
            // After a restore or a failover, later changes can have lower LSNs. So can an insertion
            // that waited for the deletion of its key, and commits microseconds after it.
            Some((own, other)) if own < other => lead >= 0,
            Some((own, other)) if own > other => is_elsewhere && lead > CLOCK_STEP_MICROS_MAX,
            // An incremental snapshot has no LSN, and its time is the connector's, not the database's.
            None if self.lsn != other.lsn => is_elsewhere && (other.record_ms, lead) > (self.record_ms, 0),
            _ => is_elsewhere && (lead, other.record_ms) > (0, self.record_ms),
        }
    }

    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        for number in [self.lsn, self.commit_micros] {
            out.push(number.is_some().into());
            put_int(out, number.unwrap_or(0));
        }
        put_int(out, self.record_ms);
        put_int(out, self.partition);
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Position, CorruptState> {
        let mut optional = || Ok::<_, CorruptState>((reader.byte()? != 0).then_some(reader.int()?));
        let (lsn, commit_micros) = (optional()?, optional()?);
        Ok(Position { lsn, commit_micros, record_ms: reader.int()?, partition: reader.int()? })
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct ChangeEvent<'a> {
    pub(crate) operation: Operation,
    pub(crate) position: Position,
    /// An id that the deletion and the creation of a key change share; otherwise empty.
    pub(crate) key_change: &'a [u8],
}

impl<'a> ChangeEvent<'a> {
    pub(crate) fn to_value(self) -> Value {
        let mut bytes = Vec::with_capacity(48);
        bytes.push(self.operation as u8);
        self.position.encode(&mut bytes);
        put_bytes(&mut bytes, self.key_change);
        Value::Bytes(bytes.into())
    }

    pub(crate) fn from_field(field: &'a [u8]) -> Result<ChangeEvent<'a>, CorruptState> {
        use Operation::{Create, Delete, Snapshot, Tombstone, Truncate, Update};
        const INVALID: CorruptState = CorruptState("a change event is invalid");
        let mut reader = Reader::new(Reader::new(field.strip_prefix(&[tag::BYTES]).ok_or(INVALID)?).bytes()?);
        let operations = [Snapshot, Create, Update, Delete, Tombstone, Truncate];
        let operation = *operations.get(usize::from(reader.byte()?)).ok_or(INVALID)?;
        Ok(ChangeEvent { operation, position: Position::decode(&mut reader)?, key_change: reader.bytes()? })
    }
}
