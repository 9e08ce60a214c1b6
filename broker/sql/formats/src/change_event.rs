//! What the scan of Debezium's events passes to a [`Changelog`](leat_plan::graph::Changelog) besides the rows.

use leat_rows::codec::{CorruptState, Reader, put_bytes, put_int, tag};
use leat_values::value::Value;

/// In place of a value that the event leaves out. No column has a struct without fields.
pub const UNAVAILABLE: &[u8] = &[tag::STRUCT, 0];

/// If commit times contradict the LSNs by more than this, the LSNs are of different servers.
const CLOCK_STEP_MICROS_MAX: i64 = 60_000_000;

const INVALID: CorruptState = CorruptState("a change event is invalid");

#[inline]
pub fn put_optional(out: &mut Vec<u8>, number: Option<i64>) {
    out.push(number.is_some().into());
    put_int(out, number.unwrap_or(0));
}

#[inline]
pub fn read_optional(reader: &mut Reader<'_>) -> Result<Option<i64>, CorruptState> {
    Ok((reader.byte()? != 0).then_some(reader.int()?))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Snapshot,
    Create,
    Update,
    Delete,
    Tombstone,
    Truncate,
}

/// Where a change is in the database's log, as far as its event says, and in the topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// Locks order the changes of one row, and a truncation with all changes, like their LSNs.
    pub lsn: Option<i64>,
    pub commit_micros: Option<i64>,
    pub record_ms: i64,
    pub partition: i64,
}

impl Position {
    /// Whether this change happened before one that has arrived earlier.
    #[inline]
    pub fn precedes(self, other: Position) -> bool {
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

    pub fn encode(self, out: &mut Vec<u8>) {
        put_optional(out, self.lsn);
        put_optional(out, self.commit_micros);
        put_int(out, self.record_ms);
        put_int(out, self.partition);
    }

    pub fn decode(reader: &mut Reader<'_>) -> Result<Position, CorruptState> {
        let (lsn, commit_micros) = (read_optional(reader)?, read_optional(reader)?);
        Ok(Position { lsn, commit_micros, record_ms: reader.int()?, partition: reader.int()? })
    }
}

/// What `source.snapshot` says about a row of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SnapshotMarker {
    First,
    Last,
    Incremental,
    Other,
}

/// What distinguishes replays and snapshots, besides the position.
#[derive(Debug, Clone, Copy)]
pub struct Provenance {
    /// The envelope's `ts_ms`: when the connector processed the event.
    pub processed_ms: Option<i64>,
    /// A hash of the id that the connector chooses at each start.
    pub run_id: Option<i64>,
    /// A hash of the log position in MySQL or SQL Server, which no two changes share.
    pub change_id: Option<i64>,
    /// In a snapshot, a hash of the table's name. Several tables can be routed to one topic.
    pub table: Option<i64>,
    pub marker: SnapshotMarker,
}

impl Provenance {
    fn encode(self, out: &mut Vec<u8>) {
        for number in [self.processed_ms, self.run_id, self.change_id, self.table] {
            put_optional(out, number);
        }
        out.push(self.marker as u8);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Provenance, CorruptState> {
        use SnapshotMarker::{First, Incremental, Last, Other};
        Ok(Provenance {
            processed_ms: read_optional(reader)?,
            run_id: read_optional(reader)?,
            change_id: read_optional(reader)?,
            table: read_optional(reader)?,
            marker: *[First, Last, Incremental, Other].get(usize::from(reader.byte()?)).ok_or(INVALID)?,
        })
    }
}

#[derive(Debug, Clone, Copy)]
pub struct ChangeEvent<'a> {
    pub operation: Operation,
    pub position: Position,
    pub provenance: Provenance,
    /// An id that the deletion and the creation of a key change share; otherwise empty.
    pub key_change: &'a [u8],
}

impl<'a> ChangeEvent<'a> {
    /// The log position that all rows of a snapshot share. An incremental one has none.
    pub fn snapshot_id(self) -> Option<i64> {
        self.position
            .lsn
            .or(self.provenance.change_id)
            .filter(|_| self.provenance.marker != SnapshotMarker::Incremental)
    }

    pub fn to_value(self) -> Value {
        let mut bytes = Vec::with_capacity(80);
        self.encode(&mut bytes);
        Value::Bytes(bytes.into())
    }

    pub fn from_field(field: &'a [u8]) -> Result<ChangeEvent<'a>, CorruptState> {
        ChangeEvent::decode(&mut Reader::new(Reader::new(field.strip_prefix(&[tag::BYTES]).ok_or(INVALID)?).bytes()?))
    }

    pub fn without_key_change(self) -> ChangeEvent<'static> {
        ChangeEvent { operation: self.operation, position: self.position, provenance: self.provenance, key_change: &[] }
    }

    pub fn encode(self, out: &mut Vec<u8>) {
        out.push(self.operation as u8);
        self.position.encode(out);
        self.provenance.encode(out);
        put_bytes(out, self.key_change);
    }

    pub fn decode(reader: &mut Reader<'a>) -> Result<ChangeEvent<'a>, CorruptState> {
        use Operation::{Create, Delete, Snapshot, Tombstone, Truncate, Update};
        let operations = [Snapshot, Create, Update, Delete, Tombstone, Truncate];
        let operation = *operations.get(usize::from(reader.byte()?)).ok_or(INVALID)?;
        let (position, provenance) = (Position::decode(reader)?, Provenance::decode(reader)?);
        Ok(ChangeEvent { operation, position, provenance, key_change: reader.bytes()? })
    }
}
