//! Row accounting: no row is dropped silently.

use leat_rows::codec::{CorruptState, Reader, put_uint};

/// The outcomes of a source partition's rows: `rows = applied + late + filtered + rejected`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SourceCounts {
    /// All rows.
    pub rows: u64,
    /// Rows that contribute to at least one window.
    pub applied: u64,
    /// Rows that were late for all their windows.
    pub late: u64,
    /// Rows dropped by `WHERE`, a null group key or a gap between windows.
    pub filtered: u64,
    /// Rows that could not be decoded, or for which an expression failed.
    pub rejected: u64,
    /// Assignments of rows to windows, including late ones. Equals [`MergeCounts::aggregated`] plus
    /// `window_late`, summed over all partitions.
    pub assigned: u64,
    /// Assignments to windows that had already closed.
    pub window_late: u64,
    /// Rows for which an expression failed and yielded null instead, regardless of their outcome.
    pub failed: u64,
}

impl SourceCounts {
    pub fn encode(&self, out: &mut Vec<u8>) {
        let SourceCounts { rows, applied, late, filtered, rejected, assigned, window_late, failed: _ } = *self;
        [rows, applied, late, filtered, rejected, assigned, window_late].iter().for_each(|&count| put_uint(out, count));
    }

    pub fn decode(reader: &mut Reader<'_>) -> Result<SourceCounts, CorruptState> {
        Ok(SourceCounts {
            rows: reader.uint()?,
            applied: reader.uint()?,
            late: reader.uint()?,
            filtered: reader.uint()?,
            rejected: reader.uint()?,
            assigned: reader.uint()?,
            window_late: reader.uint()?,
            // The source stage stores this count at the end of its snapshot, because snapshots of
            // semantics version 1 do not have it.
            failed: 0,
        })
    }
}

/// The outcomes of the rows that a merge partition received. Summed over all merge partitions,
/// `rows` equals `applied` of all source partitions, and `aggregated` equals their `assigned` minus
/// `window_late`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MergeCounts {
    /// Rows in the received partials.
    pub rows: u64,
    /// Window assignments of these rows.
    pub aggregated: u64,
    /// Assignments whose windows have closed.
    pub closed: u64,
    /// For a join: the rows counted in `closed` that gave no result, because of `WHERE` or because
    /// the table had no matching row.
    pub filtered: u64,
}

impl MergeCounts {
    pub fn encode(&self, out: &mut Vec<u8>) {
        let MergeCounts { rows, aggregated, closed, filtered } = *self;
        [rows, aggregated, closed, filtered].iter().for_each(|&count| put_uint(out, count));
    }

    pub fn decode(reader: &mut Reader<'_>) -> Result<MergeCounts, CorruptState> {
        Ok(MergeCounts {
            rows: reader.uint()?,
            aggregated: reader.uint()?,
            closed: reader.uint()?,
            filtered: reader.uint()?,
        })
    }
}
