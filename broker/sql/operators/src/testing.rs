//! Drives a single operator in tests, the way a stage does.

use leat_plan::graph::{Limits, NodeCounts, NodeKind};
use leat_rows::codec::Reader;
use leat_rows::{Batch, Meta};
use leat_state::{Backend, Import, Store};
use leat_values::value::{Type, Value};

use super::operator::{Context, Flush, Operator, Progress, Setup, Step, StepResult};
use super::operators;
use super::side_outputs::SideOutputs;
use crate::stage::Emission;

/// Little enough memory that state of any size goes through sorted runs.
const MEMORY_BYTES: u64 = 64 << 10;

pub(crate) type Change = (Vec<Value>, Meta);

#[derive(Debug)]
pub(crate) struct Driver {
    kind: NodeKind,
    setup: Setup,
    arity: usize,
    operator: Box<dyn Operator>,
    state: Store,
    inputs: Vec<Progress>,
    pub(crate) counts: NodeCounts,
    pub(crate) side: SideOutputs,
    pub(crate) emissions: Vec<Emission>,
    /// How often the operator has yielded.
    pub(crate) yields: usize,
}

impl Driver {
    /// `inputs` has the types of each input, and whether it is changing.
    pub(crate) fn new(kind: NodeKind, inputs: &[(&[Type], bool)], output: &[Type]) -> Driver {
        let named = |types: &[Type]| types.iter().enumerate().map(|(at, it)| (format!("c{at}"), it.clone())).collect();
        let setup = Setup {
            slot: 1,
            inputs: inputs.iter().map(|(types, _)| named(types)).collect(),
            is_changing: inputs.iter().map(|(_, is_changing)| *is_changing).collect(),
            deletion_columns: Vec::new(),
            failures: Default::default(),
            time_column: None,
            is_lowered: false,
            reconciles_tables: false,
            is_batch: false,
            is_strict: false,
            has_cuts: false,
            writes_every_update: false,
            stops_at_rejection: false,
            partition: 0,
            output_partitions: 4,
            schemas: leat_formats::schema::Schemas::default(),
            limits: Limits::default(),
            join_keys: Default::default(),
            warnings: leat_formats::Warnings::default(),
        };
        Driver {
            operator: operators::build(&kind, &setup).unwrap(),
            state: Store::new(Backend::in_memory(MEMORY_BYTES)),
            inputs: vec![Progress::START; inputs.len()],
            counts: NodeCounts::default(),
            side: SideOutputs::default(),
            emissions: Vec::new(),
            yields: 0,
            arity: output.len(),
            kind,
            setup,
        }
    }

    /// Replaces a new operator by that of a batch query.
    pub(crate) fn into_batch(mut self) -> Driver {
        self.setup.is_batch = true;
        self.operator = operators::build(&self.kind, &self.setup).unwrap();
        self
    }

    pub(crate) fn set_limits(&mut self, limits: Limits) {
        self.setup.limits = limits;
        self.restart();
    }

    fn call(&mut self, mut call: impl FnMut(&mut dyn Operator, &mut Context<'_>) -> StepResult) -> Vec<Change> {
        let mut changes = Vec::new();
        loop {
            let mut out = Batch::new(self.arity);
            let Driver { state, inputs, counts, side, emissions, .. } = self;
            let step =
                call(&mut *self.operator, &mut Context { out: &mut out, state, inputs, counts, side, emissions });
            changes.extend(out.iter().map(|(row, meta)| ((0..row.arity()).map(|at| row.value(at)).collect(), *meta)));
            if step.unwrap() == Step::Done {
                return changes;
            }
            self.yields += 1;
        }
    }

    pub(crate) fn rows(&mut self, port: usize, changes: &[Change]) -> Vec<Change> {
        let mut batch = Batch::new(self.setup.inputs[port].len());
        for (values, meta) in changes {
            values.iter().for_each(|value| batch.push_value(value));
            batch.finish_row(*meta).unwrap();
            let counts = if meta.weight > 0 { &mut self.counts.added_in } else { &mut self.counts.retracted_in };
            counts[port.min(1)] += meta.weight.unsigned_abs();
        }
        self.call(|operator, cx| operator.on_rows(port, &batch, cx))
    }

    pub(crate) fn progress(&mut self, port: usize, progress: Progress) -> Vec<Change> {
        self.inputs[port] = progress;
        self.call(|operator, cx| operator.on_progress(cx))
    }

    pub(crate) fn flush(&mut self, flush: Flush) -> Vec<Change> {
        self.call(|operator, cx| operator.on_flush(flush, cx))
    }

    pub(crate) fn output_progress(&self) -> Progress {
        self.operator.output_progress(&self.inputs)
    }

    /// What the operator saves, and the chunks of the store. Call it only after a flush.
    pub(crate) fn snapshot(&mut self) -> (Vec<u8>, Vec<Vec<u8>>) {
        let (mut saved, mut chunks, mut chunk) = (Vec::new(), Vec::new(), Vec::new());
        self.operator.save(&mut self.state, &mut saved).unwrap();
        let mut export = self.state.export(None).unwrap();
        while export.next_chunk(&mut chunk).unwrap() {
            chunks.push(chunk.clone());
        }
        (saved, chunks)
    }

    /// Replaces the operator and its store by ones that are restored from a snapshot.
    pub(crate) fn restart(&mut self) {
        let (saved, chunks) = self.snapshot();
        let mut import = Import::new(Backend::in_memory(MEMORY_BYTES));
        chunks.iter().for_each(|chunk| import.push(chunk).unwrap());
        (self.state, self.operator) = (import.finish().unwrap(), operators::build(&self.kind, &self.setup).unwrap());
        let mut reader = Reader::new(&saved);
        self.operator.restore(&mut reader).unwrap();
        reader.expect_end().unwrap();
    }
}
