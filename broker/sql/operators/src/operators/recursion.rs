//! Runs the graph of a recursive term once per iteration, after all inputs have ended. Each call makes one
//! step of that graph, so the query stays cancellable. Rows are emitted as they are found.

use std::sync::Arc;

use leat_plan::graph::{EncodedRows, Graph, NodeKind, Values};
use leat_rows::codec::{CorruptState, Reader};
use leat_rows::{Batch, Meta};

use crate::operator::{Context, Operator, Setup, Step, StepResult};
use crate::stage::{StageError, Target};
use crate::{GraphStage, LocalConfig, LocalGraph, RunOutcome};

const ITERATIONS_MAX: u32 = 100_000;

/// The most bytes of the inputs, the rows of two iterations, and the state of the term's operators.
const BYTES_MAX: usize = 128 << 20;

/// The weight, pointer and allocation of a buffered row.
const ROW_OVERHEAD_BYTES: usize = 48;

#[derive(Debug, Default)]
struct Buffer {
    rows: Arc<EncodedRows>,
    bytes: usize,
}

impl Buffer {
    fn push(&mut self, weight: i64, row: &[u8]) {
        self.bytes += ROW_OVERHEAD_BYTES + row.len();
        Arc::make_mut(&mut self.rows).push((weight, row.into()));
    }
}

#[derive(Debug)]
struct Loop {
    term: Graph,
    distinct_columns: Option<usize>,
    setup: Setup,
    /// The working table, and the other inputs.
    inputs: Vec<Buffer>,
    next_working_table: Buffer,
    iteration: Option<LocalGraph>,
    iteration_count: u32,
}

pub(super) fn build(term: &Graph, distinct_columns: Option<usize>, setup: &Setup) -> Box<dyn Operator> {
    Box::new(Loop {
        term: Graph { limits: setup.limits, ..term.clone() },
        distinct_columns,
        setup: setup.clone(),
        inputs: setup.inputs.iter().map(|_| Buffer::default()).collect(),
        next_working_table: Buffer::default(),
        iteration: None,
        iteration_count: 0,
    })
}

impl Loop {
    fn add_result(&mut self, mut weight: i64, row: &[u8], cx: &mut Context<'_>) -> Result<(), StageError> {
        if let Some(count) = self.distinct_columns {
            let mut rest = Reader::new(row);
            (0..count).try_for_each(|_| rest.skip_value().map(drop))?;
            let (seen, key) = (self.setup.table(0).group(&[]), &row[..row.len() - rest.remaining()]);
            if cx.state.get(seen, key, &mut Vec::new())? {
                return Ok(());
            }
            cx.state.put(seen, key, &[0])?;
            weight = 1;
        }
        self.next_working_table.push(weight, row);
        cx.out.push_encoded(row)?;
        Ok(cx.out.finish_row(Meta::new(weight, 0))?)
    }

    fn start_iteration(&mut self, cx: &Context<'_>) -> Result<(), StageError> {
        if self.iteration_count == ITERATIONS_MAX {
            return Err(StageError::RecursionLimit(format!("{ITERATIONS_MAX} iterations")));
        }
        self.iteration_count += 1;
        self.inputs[0] = std::mem::take(&mut self.next_working_table);
        let mut term = self.term.clone();
        for node in &mut term.nodes {
            if let NodeKind::Values(Values::Input(input)) = &mut node.kind {
                input.rows = Arc::clone(&self.inputs[input.port].rows);
            }
        }
        // The term has no scan, and `NOW()` is a constant in it.
        let config = LocalConfig {
            scan_partitions: Vec::new(),
            flush_rows: u64::MAX,
            wall_ms: 0,
            scalar_json: false,
            schemas: self.setup.schemas.clone(),
        };
        let iteration = LocalGraph::new(&Arc::new(term), &config, cx.state.backend());
        self.iteration = Some(iteration.map_err(|_| CorruptState("the plan of a recursive term is invalid"))?);
        Ok(())
    }

    fn term_bytes(&self, bytes: fn(&GraphStage) -> u64) -> usize {
        self.iteration.iter().flat_map(LocalGraph::stages).map(bytes).sum::<u64>() as usize
    }

    fn check_size(&self) -> Result<(), StageError> {
        let state_bytes = self.term_bytes(|stage| stage.store().memory_bytes() + stage.store().disk_bytes());
        if self.memory_bytes() + state_bytes > BYTES_MAX {
            return Err(StageError::RecursionLimit(format!("{} MiB for one iteration", BYTES_MAX >> 20)));
        }
        Ok(())
    }
}

impl Operator for Loop {
    fn on_rows(&mut self, port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        for (row, meta) in rows.iter() {
            match port {
                0 => self.add_result(meta.weight, row.bytes(), cx)?,
                _ => self.inputs[port].push(meta.weight, row.bytes()),
            }
        }
        self.check_size().map(|()| Step::Done)
    }

    fn on_progress(&mut self, cx: &mut Context<'_>) -> StepResult {
        if cx.watermark() < i64::MAX {
            return Ok(Step::Done);
        }
        let Some(iteration) = &mut self.iteration else {
            if self.next_working_table.rows.is_empty() {
                self.inputs.fill_with(Buffer::default);
                return Ok(Step::Done);
            }
            return self.start_iteration(cx).map(|()| Step::Yield);
        };
        let mut emissions = Vec::new();
        let outcome = iteration.step(&mut emissions)?;
        cx.emissions.extend(iteration.take_delay().map(super::sleep::request));
        if outcome == RunOutcome::Idle {
            self.iteration = None;
        }
        for emission in emissions {
            if let Target::Output(_) = emission.target {
                let mut reader = Reader::new(emission.value.as_deref().unwrap_or_default());
                let weight = reader.int()?;
                self.add_result(weight, reader.take(reader.remaining())?, cx)?;
            } else {
                cx.emissions.push(emission);
            }
        }
        self.check_size().map(|()| Step::Yield)
    }

    fn memory_bytes(&self) -> usize {
        let input_bytes: usize = self.inputs.iter().map(|input| input.bytes).sum();
        input_bytes + self.next_working_table.bytes + self.term_bytes(GraphStage::buffer_bytes)
    }
}
