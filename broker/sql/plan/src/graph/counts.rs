//! What happened to the rows of each operator. Most counts are part of the state.

use leat_rows::codec::{CorruptState, Reader, put_uint};

/// The counts of one node on one partition. Each counts a row as often as its weight says.
///
/// Summed over all partitions, a node's `added_in` and `retracted_in` equal the `added_out` and
/// `retracted_out` of that input, once the stages have caught up. For each input of a join,
/// `added_in = kept + freed + cancelled + late + filtered`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct NodeCounts {
    /// The stage maintains these four. Inputs after the second count as the second.
    pub added_in: [u64; 2],
    pub retracted_in: [u64; 2],
    pub added_out: u64,
    pub retracted_out: u64,
    /// Rows of each input that are in the state now; for an aggregate, its groups.
    pub kept: [u64; 2],
    /// Rows that are no longer needed: they expired, were superseded or have been emitted.
    pub freed: [u64; 2],
    /// Rows that a retraction removed from the state.
    pub cancelled: [u64; 2],
    /// Rows that were dropped as late.
    pub late: [u64; 2],
    /// Rows that were dropped on arrival, such as by a filter or for a null key.
    pub filtered: [u64; 2],
    /// Rows for which an expression failed.
    pub rejected: u64,
    /// For an aggregate, the assignments of rows to windows. The partial phase includes the late
    /// ones, and counts those as `late[1]`.
    pub assigned: u64,
    /// Upserts that met a different row of their key with the same time in another partition. Not stored.
    pub ties: u64,
    /// For a sink, the size of its largest record, as a batch of its own. Not stored.
    pub largest_record_bytes: u64,
}

impl NodeCounts {
    /// The stored counts, in the order in which they are stored and reported.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut u64> {
        let NodeCounts {
            added_in,
            retracted_in,
            added_out,
            retracted_out,
            kept,
            freed,
            cancelled,
            late,
            filtered,
            rejected,
            assigned,
            ties: _,
            largest_record_bytes: _,
        } = self;
        let pairs = [added_in, retracted_in, kept, freed, cancelled, late, filtered];
        pairs.into_iter().flatten().chain([added_out, retracted_out, rejected, assigned])
    }

    pub fn encode(mut self, out: &mut Vec<u8>) {
        self.values_mut().for_each(|count| put_uint(out, *count));
    }

    pub fn decode(reader: &mut Reader<'_>) -> Result<NodeCounts, CorruptState> {
        let mut counts = NodeCounts::default();
        for count in counts.values_mut() {
            *count = reader.uint()?;
        }
        Ok(counts)
    }
}
