//! The sending side of an exchange: distributes rows over the partitions of the next stage, and
//! broadcasts progress and barriers to all of them.

use std::ops::Range;

use leat_plan::PlanError;
use leat_plan::graph::{Distribution, Layout, NodeId, StageKind};
use leat_rows::codec::Reader;
use leat_rows::{Batch, MIN_TIMESTAMP};
use leat_state::Store;

use super::StageConfig;
use super::message::{self, Body, Channel};
use crate::operator::{Context, Flush, Operator, Progress, Step, StepResult};
use crate::partitioner::Partitioner;
use crate::stage::{Emission, StageError, Target};

/// The rows for one partition are sent once they take this many bytes, and at the end of an entry.
const RECORD_BYTES: usize = 64 << 10;

/// About how much precedes the fields of a row in a record.
const ROW_HEADER_BYTES: usize = 12;

/// Where one input of an exchange sends to.
#[derive(Debug, Clone)]
pub(super) struct Route {
    channel: Channel,
    senders: usize,
    /// Partitions of the internal topic.
    targets: Range<i32>,
    /// Where broadcasts go instead, in a graph with cuts.
    sequencer: Option<i32>,
}

impl Route {
    pub(super) fn new(config: &StageConfig, exchange: NodeId, port: usize) -> Route {
        let (graph, partition) = (&config.graph, config.partition.unsigned_abs() as usize);
        let layout = Layout::new(graph, config.output_partitions);
        let senders = match graph.stages.get(config.stage) {
            Some(StageKind::Source(_)) => config.source_partitions.unsigned_abs() as usize,
            _ => layout.partitions(config.stage).len(),
        };
        Route {
            channel: Channel { slot: graph.slot(exchange), port, partition },
            senders: senders.max(partition + 1),
            targets: layout.partitions(graph.nodes[exchange].stage),
            sequencer: layout.sequencer(),
        }
    }

    fn broadcast(&self, body: Body<'_>, out: &mut Vec<Emission>) {
        let targets = self.sequencer.map_or(self.targets.clone(), |partition| partition..partition + 1);
        out.extend(targets.map(|partition| emission(partition, self.channel.encode(body))));
    }

    pub(super) fn targets(&self) -> Range<i32> {
        self.targets.clone()
    }

    /// Notes that the sending stage has at least `count` partitions.
    pub(super) fn raise_senders(&mut self, count: usize) {
        self.senders = self.senders.max(count);
    }

    pub(super) fn send_barrier(&self, savepoint: u64, out: &mut Vec<Emission>) {
        self.broadcast(Body::Barrier { senders: self.senders, savepoint }, out);
    }
}

pub(super) fn emission(partition: i32, value: Vec<u8>) -> Emission {
    Emission { target: Target::Merge(partition), timestamp: 0, key: None, value: Some(value), headers: Vec::new() }
}

/// The unsent rows for one partition, and the time of the last one.
#[derive(Debug, Clone, Default)]
struct Buffer {
    /// The value of their record; empty if there are none.
    record: Vec<u8>,
    time: i64,
}

#[derive(Debug)]
pub(super) struct Sender {
    route: Route,
    distribution: Distribution,
    partitioner: Partitioner,
    /// What precedes the rows in a record.
    header: Vec<u8>,
    buffers: Vec<Buffer>,
    key: Vec<u8>,
    /// Which parts of the progress anything after the exchange needs, and what was last sent.
    sends_watermark: bool,
    sends_loaded: bool,
    sent: Progress,
    /// A lowered graph closes a window between two rows, but the sequencer passes progress on only after all rows of a cut.
    /// So it also precedes each record of rows.
    repeats_progress: bool,
}

impl Sender {
    pub(super) fn new(
        config: &StageConfig,
        exchange: NodeId,
        port: usize,
        distribution: &Distribution,
    ) -> Result<Sender, PlanError> {
        let route = Route::new(config, exchange, port);
        Ok(Sender {
            partitioner: Partitioner::new(&config.graph, &config.schemas)?,
            distribution: distribution.clone(),
            header: route.channel.encode(Body::Rows(&[])),
            buffers: vec![Buffer::default(); route.targets.len().max(1)],
            key: Vec::new(),
            sends_watermark: config.graph.needs_watermark(exchange),
            sends_loaded: config.graph.needs_loaded(exchange),
            sent: Progress::START,
            repeats_progress: config.graph.is_lowered && config.graph.has_cuts,
            route,
        })
    }

    fn send(&mut self, index: usize, out: &mut Vec<Emission>) {
        let Buffer { mut record, .. } = std::mem::take(&mut self.buffers[index]);
        if !record.is_empty() {
            // Queues of emissions are limited by their lengths.
            if record.capacity() > 2 * record.len() {
                record.shrink_to_fit();
            }
            let target = self.route.targets.start + index as i32;
            if self.repeats_progress && self.sent != Progress::START {
                out.push(emission(target, self.route.channel.encode(self.progress())));
            }
            out.push(emission(target, record));
        }
    }

    fn progress(&self) -> Body<'static> {
        Body::Progress { senders: self.route.senders, progress: self.sent }
    }

    fn send_all(&mut self, out: &mut Vec<Emission>) {
        (0..self.buffers.len()).for_each(|index| self.send(index, out));
    }
}

impl Operator for Sender {
    fn on_rows(&mut self, _port: usize, rows: &Batch, cx: &mut Context<'_>) -> StepResult {
        let count = self.buffers.len();
        let expected_bytes = ((rows.bytes() + rows.len() * ROW_HEADER_BYTES) * 5 / 4 / count).min(RECORD_BYTES * 9 / 8);
        for (row, meta) in rows.iter() {
            let index = match &self.distribution {
                Distribution::Hash(columns) if count > 1 => {
                    self.partitioner.partition(row.key_in(columns, &mut self.key), count as i32) as usize
                }
                _ => self.route.channel.partition % count,
            };
            let buffer = &mut self.buffers[index];
            if buffer.record.is_empty() {
                buffer.record.reserve(self.header.len() + expected_bytes);
                buffer.record.extend_from_slice(&self.header);
            }
            message::put_row(&mut buffer.record, row, meta, std::mem::replace(&mut buffer.time, meta.time));
            if buffer.record.len() - self.header.len() >= RECORD_BYTES {
                self.send(index, cx.emissions);
            }
        }
        Ok(Step::Done)
    }

    fn on_progress(&mut self, cx: &mut Context<'_>) -> StepResult {
        let Progress { watermark, is_loaded } = Progress::min_of(cx.inputs);
        let watermark = if self.sends_watermark { watermark } else { MIN_TIMESTAMP };
        let progress = Progress { watermark, is_loaded: is_loaded && self.sends_loaded };
        if self.sent != progress {
            self.send_all(cx.emissions);
            self.sent = progress;
            self.route.broadcast(self.progress(), cx.emissions);
        }
        Ok(Step::Done)
    }

    fn on_flush(&mut self, _flush: Flush, cx: &mut Context<'_>) -> StepResult {
        self.send_all(cx.emissions);
        Ok(Step::Done)
    }

    fn save(&mut self, _state: &mut Store, out: &mut Vec<u8>) -> Result<(), StageError> {
        self.sent.encode(out);
        Ok(())
    }

    fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), StageError> {
        self.sent = Progress::decode(reader)?;
        Ok(())
    }
}
