//! Savepoint barriers, and their encoding as records between linear stages.

use leat_rows::codec::{Reader, put_int};

/// A savepoint barrier. Each input partition sends it after all of its records that belong to the
/// savepoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Barrier {
    /// The savepoint's number.
    pub savepoint: u64,
    /// How many input partitions send this barrier; for a graph, only those of one topic.
    pub inputs: u32,
}

const BARRIER_TAG: u8 = 6;

impl Barrier {
    pub fn encode(self) -> Vec<u8> {
        let mut out = vec![BARRIER_TAG];
        put_int(&mut out, self.savepoint.cast_signed());
        put_int(&mut out, i64::from(self.inputs));
        out
    }

    /// Parses a record's value as a barrier; `None` if it is not one.
    pub fn parse(value: Option<&[u8]>) -> Option<Barrier> {
        let mut reader = Reader::new(value?);
        if reader.byte().ok()? != BARRIER_TAG {
            return None;
        }
        let savepoint = reader.int().ok()?.cast_unsigned();
        Some(Barrier { savepoint, inputs: u32::try_from(reader.int().ok()?).ok()? })
    }
}
