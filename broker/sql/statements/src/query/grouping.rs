//! The aggregation half of a push query that groups the results of a join. In a pipeline a topic
//! connects the two halves; here they are connected in memory.

use leat_pipeline::operator::BATCH_BYTES_MAX;
use std::sync::Arc;

use leat_linear::{MergeStage, SourceStage};
use leat_pipeline::plan::Plan;
use leat_pipeline::stage::{Emission, TickDemand};
use leat_protocol::records::{self, Builder, Compression};

use leat_node::clock::now_ms;

use crate::Failure;

pub(super) struct JoinAggregation {
    source: SourceStage,
    merge: MergeStage,
}

impl JoinAggregation {
    pub(super) fn new(plan: Arc<Plan>, flush_rows: u64, bytes_max: usize) -> Result<JoinAggregation, Failure> {
        let source = SourceStage::new(plan.clone(), 0, 1, now_ms(), flush_rows)?.with_entry_bytes_max(bytes_max);
        Ok(JoinAggregation { source, merge: MergeStage::new(plan, 0, 1)?.with_entry_bytes_max(bytes_max) })
    }

    pub(super) fn merge_stage_mut(&mut self) -> &mut MergeStage {
        &mut self.merge
    }

    pub(super) fn bytes(&self) -> usize {
        self.source.bytes() + self.merge.bytes()
    }

    /// Processes joined rows. `watermark` is the event time before which no more joined rows
    /// arrive. Returns the input of the merge stage.
    pub(super) fn process(
        &mut self,
        joined_rows: &[Emission],
        watermark: Option<i64>,
    ) -> Result<Vec<Emission>, Failure> {
        let mut out = Vec::new();
        let mut batch = Builder::new(Compression::None, None);
        for row in joined_rows {
            batch.push(row.timestamp, row.key.as_deref(), row.value.as_deref(), &row.headers);
        }
        if !batch.is_empty() {
            let batch = batch.finish()?;
            let mut rows = records::records(&batch, BATCH_BYTES_MAX)?;
            while let Some(row) = rows.next_ref() {
                let row = row?;
                self.source.record(&row, &mut out)?;
            }
        }
        if let Some(watermark) = watermark {
            self.source.advance_watermark(watermark, &mut out)?;
        }
        Ok(out)
    }

    pub(super) fn needs_flush(&self) -> bool {
        self.source.tick_demand() == TickDemand::Flush
    }

    /// Flushes pending changes.
    pub(super) fn flush(&mut self) -> Result<Vec<Emission>, Failure> {
        let mut out = Vec::new();
        if self.needs_flush() {
            self.source.tick(0, now_ms(), &mut out)?;
        }
        Ok(out)
    }
}
