//! Applies the records that survived compaction before an operator's next entry. They differ between
//! replicas, so their emissions are deferred until a snapshot includes them.

use std::vec::IntoIter;

use bytes::Bytes;
use leat_operators::stage::{Emission, emission_bytes};
use leat_values::guard::SizeCounter;

use super::{Operator, OperatorError};

/// Compacted batches that are being applied.
#[derive(Debug)]
pub struct CompactedInput {
    batches: IntoIter<Bytes>,
    end_offset: i64,
    watermark: Option<i64>,
    size: SizeCounter,
    pub deferred: Vec<Emission>,
}

impl CompactedInput {
    /// The visible schemas must be set up to `end_offset`. `watermark` is that of the latest
    /// `Control::Advance` among the skipped entries, and follows the batches.
    pub fn new(batches: Vec<Bytes>, end_offset: i64, watermark: Option<i64>) -> CompactedInput {
        CompactedInput {
            batches: batches.into_iter(),
            end_offset,
            watermark,
            size: SizeCounter::default(),
            deferred: Vec::new(),
        }
    }
}

impl Operator {
    /// Does a bounded amount of work on `input`. Returns true once it is applied.
    pub fn apply_compacted(&mut self, input: &mut CompactedInput) -> Result<bool, OperatorError> {
        let (first_new, deferred) = (input.deferred.len(), &mut input.deferred);
        if !self.stage.is_idle() {
            self.stage.run(&mut self.last_savepoint, deferred)?;
        } else if let Some(batch) = input.batches.next() {
            self.push_batch(&batch)?;
        } else {
            self.next_offset = input.end_offset;
            let Some(watermark) = input.watermark.take() else { return Ok(true) };
            self.stage.push_advance(watermark);
        }
        assert!(self.awaiting_offset().is_none(), "the schemas of compacted records are not decided");
        // The snapshot copies them.
        input.size.add(2 * deferred[first_new..].iter().map(emission_bytes).sum::<usize>());
        Ok(false)
    }
}
