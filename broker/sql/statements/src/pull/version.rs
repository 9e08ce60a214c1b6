//! What one record of a table means for a pull query, as an entry of the query's state.
//!
//! ```text
//!   key     the row's identity, escaped so that it keeps its order; then the partition
//!   value   timestamp | partition | record key | outcome | the result, or an error message
//! ```

use leat_formats::{Decoder, RecordInput};
use leat_operators::stage::{Emission, StageError, Target};
use leat_operators::{key_rejection, upsert_rank};
use leat_plan::graph::FatalRows;
use leat_plan::{ColumnOrigin, Format};
use leat_planner::compile::{Definition, Pull};
use leat_rows::codec::{CorruptState, Reader, put_bytes, put_int, put_value};
use leat_values::expr::EvalError;
use leat_values::guard;

use crate::Failure;

/// The outcomes. A row that does not match is absent.
const ABSENT: u8 = 0;
const ROW: u8 = 1;
const REJECTED: u8 = 2;
const FAILED: u8 = 3;
const DELETED: u8 = 4;

/// Whether equal keys always have the same bytes. Producers may serialize JSON differently.
pub(super) fn has_unique_keys(table: &Definition) -> bool {
    table.materialized || (table.key_format == Format::Kafka && table.key_window.is_none())
}

pub(super) fn entry_key(table: &Definition, decoder: &mut Decoder, record: &RecordInput<'_>) -> Vec<u8> {
    let (mut key, mut row) = (Vec::new(), Vec::new());
    let is_decoded = !has_unique_keys(table) && decoder.decode_without_value(record, &mut row).is_ok();
    let values = row.iter().zip(&table.columns).filter(|(_, column)| matches!(column.origin, ColumnOrigin::Key(_)));
    if is_decoded && values.clone().any(|(value, _)| !value.is_null()) {
        key.push(0);
        values.for_each(|(value, _)| put_value(&mut key, value));
    } else {
        key.push(1);
        put_escaped(&mut key, record.key.unwrap_or_default());
    }
    key.extend(record.partition.to_be_bytes());
    key
}

/// Appends bytes so that what follows them does not affect their order.
pub(super) fn put_escaped(out: &mut Vec<u8>, bytes: &[u8]) {
    for &byte in bytes {
        out.push(byte);
        out.extend((byte == 0).then_some(u8::MAX));
    }
    out.extend([0, 0]);
}

/// Filters and projects a record. An error matters only if no later record replaces this one.
pub(super) fn entry_value(pull: &Pull, decoder: &mut Decoder, record: &RecordInput<'_>) -> Vec<u8> {
    let ((outcome, body), mut value) = (evaluate(pull, decoder, record), Vec::new());
    put_int(&mut value, record.timestamp);
    put_int(&mut value, record.partition.into());
    put_bytes(&mut value, record.key.unwrap_or_default());
    value.push(outcome);
    put_bytes(&mut value, &body);
    value
}

fn evaluate(pull: &Pull, decoder: &mut Decoder, record: &RecordInput<'_>) -> (u8, Vec<u8>) {
    let mut result = Vec::new();
    if record.value.is_none() {
        return (DELETED, result);
    }
    let row = match pull.read(decoder, record) {
        Ok(Some(row)) => row,
        Ok(None) => return (ABSENT, result),
        Err(reason) => return (REJECTED, reason.encode()),
    };
    // The weight.
    put_int(&mut result, 1);
    for field in &pull.columns {
        match field.expr.eval(&row) {
            Ok(value) => put_value(&mut result, &value),
            Err(error) if pull.skips_errors || pull.fatal_rows == FatalRows::All => {
                return (REJECTED, error.encode());
            }
            Err(error) => return (FAILED, error.encode()),
        }
        guard::check_row(result.len());
    }
    (ROW, result)
}

/// The newest record of a row in one partition.
pub(super) struct Version<'a> {
    timestamp: i64,
    partition: i32,
    pub(super) key: &'a [u8],
    outcome: u8,
    body: &'a [u8],
}

impl<'a> Version<'a> {
    pub(super) fn decode(value: &'a [u8]) -> Result<Version<'a>, StageError> {
        let mut reader = Reader::new(value);
        Ok(Version {
            timestamp: reader.int()?,
            partition: reader.int()? as i32,
            key: reader.bytes()?,
            outcome: reader.byte()?,
            body: reader.bytes()?,
        })
    }

    pub(super) fn is_absent(&self) -> bool {
        matches!(self.outcome, ABSENT | DELETED)
    }

    pub(super) fn rank(&self) -> impl Ord + use<> {
        upsert_rank(self.timestamp, self.outcome != DELETED, self.partition.into())
    }

    /// Whether a running graph may prefer this record to `winner`, and would then have another result.
    pub(super) fn ties_with(&self, winner: &Version<'_>) -> bool {
        let is_same = (self.is_absent() && winner.is_absent()) || self.body == winner.body;
        self.timestamp == winner.timestamp && self.outcome != DELETED && !is_same
    }

    /// Emits the result as a graph does.
    pub(super) fn emit(&self, pull: &Pull, out: &mut Vec<Emission>) -> Result<(), Failure> {
        out.push(match self.outcome {
            ABSENT | DELETED => return Ok(()),
            ROW => {
                let value = Some(self.body.to_vec());
                Emission { target: Target::Output(0), timestamp: 0, key: None, value, headers: Vec::new() }
            }
            REJECTED => key_rejection(&pull.table.topic, self.partition, self.key, EvalError::decode(self.body)),
            _ => return Err(EvalError::decode(self.body).into()),
        });
        Ok(())
    }
}

/// The row's identity in an entry's key.
pub(super) fn identity(key: &[u8]) -> Result<&[u8], StageError> {
    Ok(key.split_last_chunk::<4>().ok_or(CorruptState("a row has no partition"))?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_row_with_the_same_timestamp_is_a_tie() {
        let row = Version { timestamp: 1, partition: 0, key: b"k", outcome: ROW, body: b"a" };
        let (other, deleted) = (Version { body: b"b", ..row }, Version { outcome: DELETED, body: b"", ..row });
        assert!(row.ties_with(&other) && row.ties_with(&deleted));
        assert!(!row.ties_with(&row) && !deleted.ties_with(&row));
        assert!(!row.ties_with(&Version { timestamp: 2, ..other }));
    }
}
