//! The input of an exchange stage: the rows, progress and barriers of all its senders.
//!
//! A savepoint's barrier arrives from each sender. What a sender sends after its barrier waits in
//! the store until the last barrier has arrived, so the saved state has exactly the earlier rows.

use leat_plan::graph::{NodeKind, StageId, StageKind};
use leat_protocol::records::RecordIter;
use leat_rows::Batch;
use leat_rows::codec::{CorruptState, Reader, put_len, put_uint};
use leat_state::Store;

use super::dataflow::Dataflow;
use super::message::{self, Body, Channel};
use super::{LocalMessage, StageConfig};
use crate::operator::{Flush, Progress, Table};
use crate::stage::StageError;

/// The records that wait for the end of an alignment, by their number.
pub(super) const WAITING_RECORDS: Table = Table(u32::MAX);

/// What is known about one partition of a sending stage.
#[derive(Debug, Clone, Copy)]
struct SenderState {
    progress: Progress,
    /// Its barrier for the current alignment has arrived.
    is_aligned: bool,
}

impl SenderState {
    /// A partition that has sent nothing holds the watermark, but cannot move it back.
    const NEW: SenderState = SenderState { progress: Progress::START, is_aligned: false };
}

/// An exchange of this stage.
#[derive(Debug)]
struct Inlet {
    slot: u32,
    vertex: usize,
    /// The senders of each input; none until one has reported how many there are.
    ports: Vec<Vec<SenderState>>,
    /// The stage before each input.
    stages: Vec<StageId>,
}

/// Where the stage is with a savepoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Alignment {
    None,
    Waiting,
    /// All records wait until the end of the entry, and are then processed in order.
    Aborted,
}

/// What the stage does next.
#[derive(Debug)]
enum Work {
    Idle,
    Entry(RecordIter),
    Messages(std::vec::IntoIter<LocalMessage>),
    /// Processes the waiting records before this number.
    Drain(u64),
    /// Flushes the changes of the rows, so that no progress overtakes them.
    Flush,
    /// Passes on the progress, and flushes what that releases.
    Finish,
    /// Everything is flushed, so an alignment may end.
    Align,
}

/// What [`Receiver::feed`] has done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fed {
    /// The next record names a schema that is not visible yet.
    AwaitsSchemas,
    Events,
    Savepoint(u64),
    /// In a graph with cuts: the stage has sent all results of its input so far.
    StepEnd,
    Nothing,
}

#[derive(Debug)]
pub(super) struct Receiver {
    inlets: Vec<Inlet>,
    work: Work,
    /// The latest savepoint of which a barrier has arrived.
    savepoint: u64,
    alignment: Alignment,
    /// The numbers of the waiting records.
    waiting: std::ops::Range<u64>,
    /// Rows for one vertex that are not yet queued.
    rows: Option<(usize, Batch)>,
    /// Progress applies at its place among the rows, instead of at the end of the entry.
    keeps_progress_order: bool,
    has_lookups: bool,
}

impl Receiver {
    pub(super) fn new(config: &StageConfig, dataflow: &Dataflow) -> Receiver {
        let inlets = dataflow.vertices.iter().enumerate().filter_map(|(index, vertex)| {
            let node = &config.graph.nodes[vertex.node];
            (matches!(node.kind, NodeKind::Exchange(_)) && vertex.sent_port.is_none()).then(|| Inlet {
                slot: config.graph.slot(vertex.node),
                vertex: index,
                ports: vec![Vec::new(); node.inputs.len()],
                stages: node.inputs.iter().map(|&input| config.graph.nodes[input].stage).collect(),
            })
        });
        let (inlets, alignment) = (inlets.collect(), Alignment::None);
        Receiver {
            inlets,
            work: Work::Idle,
            savepoint: 0,
            alignment,
            waiting: 0..0,
            rows: None,
            keeps_progress_order: config.graph.is_lowered,
            has_lookups: config.graph.nodes.iter().any(|node| node.stage == config.stage && node.kind.is_lookup()),
        }
    }

    pub(super) fn push_entry(&mut self, records: RecordIter) {
        self.work = Work::Entry(records);
    }

    pub(super) fn push_messages(&mut self, messages: Vec<LocalMessage>) {
        self.work = Work::Messages(messages.into_iter());
    }

    pub(super) fn push_flush(&mut self) {
        self.work = Work::Flush;
    }

    pub(super) fn abort_alignment(&mut self, savepoint: u64) {
        if self.aligning_savepoint() == Some(savepoint) {
            (self.alignment, self.work) = (Alignment::Aborted, Work::Align);
        }
    }

    pub(super) fn aligning_savepoint(&self) -> Option<u64> {
        (self.alignment == Alignment::Waiting).then_some(self.savepoint)
    }

    /// The vertices of the exchanges.
    pub(super) fn vertices(&self) -> impl Iterator<Item = usize> {
        self.inlets.iter().map(|inlet| inlet.vertex)
    }

    /// Waits for the progress of at least `count` partitions of a stage.
    pub(super) fn add_senders(&mut self, stage: StageId, count: usize) {
        let ports = self.inlets.iter_mut().flat_map(|inlet| inlet.ports.iter_mut().zip(&inlet.stages));
        for (senders, _) in ports.filter(|(_, sender)| **sender == stage) {
            senders.resize(senders.len().max(count), SenderState::NEW);
        }
    }

    /// How many partitions of a stage all of its exchanges wait for, and their highest watermark.
    pub(super) fn senders(&self, stage: StageId, dataflow: &Dataflow) -> Option<(usize, i64)> {
        let ports = self.inlets.iter().flat_map(|inlet| {
            let watermark = dataflow.vertices[inlet.vertex].output.watermark;
            // Constant rows end at once, which says nothing about the time of their stage's source.
            let watermark = if watermark == i64::MAX { Progress::START.watermark } else { watermark };
            let ports = inlet.ports.iter().zip(&inlet.stages).filter(move |(_, sender)| **sender == stage);
            ports.map(move |(senders, _)| (senders.len(), watermark))
        });
        ports.reduce(|left, right| (left.0.min(right.0), left.1.max(right.1)))
    }

    /// Queues the next events. The dataflow has processed all earlier ones. `last_flush` ends the work on some input.
    pub(super) fn feed(
        &mut self,
        last_flush: Flush,
        dataflow: &mut Dataflow,
        state: &mut Store,
    ) -> Result<Fed, StageError> {
        match std::mem::replace(&mut self.work, Work::Idle) {
            Work::Idle => return Ok(Fed::Nothing),
            Work::Entry(mut records) => match records.next_ref() {
                Some(record) => {
                    let record = record.map_err(|_| CorruptState("an exchanged record is invalid"))?;
                    self.receive(record.value.unwrap_or_default(), dataflow, state)?;
                    self.work = Work::Entry(records);
                }
                None => self.end_input(dataflow),
            },
            Work::Messages(mut messages) => {
                let message = messages.next();
                self.work = Work::Messages(messages);
                match message {
                    Some(LocalMessage::Record(value)) => self.receive(&value, dataflow, state)?,
                    Some(LocalMessage::Rows(node, rows)) => {
                        let vertex = self.vertices().find(|&vertex| dataflow.vertices[vertex].node == node);
                        dataflow.send_rows(vertex.ok_or(CorruptState("rows are for another stage"))?, rows);
                    }
                    None => self.end_input(dataflow),
                }
            }
            Work::Drain(end) if self.waiting.start < end => {
                let (group, number, mut value) =
                    (WAITING_RECORDS.group(&[]), self.waiting.start.to_be_bytes(), Vec::new());
                state.get(group, &number, &mut value)?;
                state.delete(group, &number)?;
                self.waiting.start += 1;
                self.receive(&value, dataflow, state)?;
                self.work = Work::Drain(end);
            }
            Work::Drain(_) => self.end_input(dataflow),
            Work::Flush => {
                dataflow.start_flush(Flush::All);
                self.work = Work::Finish;
            }
            Work::Finish => {
                self.inlets.iter().for_each(|inlet| inlet.send_progress(dataflow));
                dataflow.start_flush(last_flush);
                self.work = Work::Align;
            }
            Work::Align => return Ok(self.end_alignment()),
        }
        Ok(Fed::Events)
    }

    fn send_rows(&mut self, dataflow: &mut Dataflow) {
        if let Some((vertex, batch)) = self.rows.take() {
            dataflow.send_rows(vertex, batch);
        }
    }

    /// Within a cut, lets the rows so far reach the tables of lookup joins. An aggregate would hold them back.
    pub(super) fn flush_for_lookups(&mut self, dataflow: &mut Dataflow) {
        if self.has_lookups {
            self.send_rows(dataflow);
            dataflow.start_flush(Flush::All);
        }
    }

    pub(super) fn end_input(&mut self, dataflow: &mut Dataflow) {
        self.send_rows(dataflow);
        self.work = Work::Flush;
    }

    /// Ends an alignment that is complete or aborted.
    fn end_alignment(&mut self) -> Fed {
        let mut ports = self.inlets.iter().flat_map(|inlet| &inlet.ports);
        let fed = match self.alignment {
            Alignment::Waiting if ports.all(|port| !port.is_empty() && port.iter().all(|sender| sender.is_aligned)) => {
                Fed::Savepoint(self.savepoint)
            }
            Alignment::Aborted => Fed::Events,
            Alignment::None | Alignment::Waiting => return Fed::Nothing,
        };
        self.inlets
            .iter_mut()
            .flat_map(|inlet| &mut inlet.ports)
            .flatten()
            .for_each(|sender| sender.is_aligned = false);
        (self.alignment, self.work) = (Alignment::None, Work::Drain(self.waiting.end));
        fed
    }

    /// The stage and the partition that have sent a record.
    pub(super) fn sender_of(&self, value: &[u8]) -> Result<(StageId, usize), CorruptState> {
        let (Channel { slot, port, partition }, _) = message::decode(value)?;
        let stage = self.inlets.iter().find(|inlet| inlet.slot == slot).and_then(|inlet| inlet.stages.get(port));
        Ok((*stage.ok_or(CorruptState("a record is for another stage"))?, partition))
    }

    pub(super) fn receive(
        &mut self,
        value: &[u8],
        dataflow: &mut Dataflow,
        state: &mut Store,
    ) -> Result<(), StageError> {
        let (Channel { slot, port, partition }, body) = message::decode(value)?;
        let inlet = self.inlets.iter_mut().find(|inlet| inlet.slot == slot && port < inlet.ports.len());
        let Inlet { vertex, ports, .. } = inlet.ok_or(CorruptState("a record is for another stage"))?;
        let senders = &mut ports[port];
        if let Body::Progress { senders: count, .. } | Body::Barrier { senders: count, .. } = body {
            senders.resize(senders.len().max(count).max(partition + 1), SenderState::NEW);
        }
        let is_aligned = senders.get(partition).is_some_and(|sender| sender.is_aligned);
        if matches!(body, Body::Barrier { savepoint, .. } if savepoint > self.savepoint)
            && self.alignment == Alignment::Waiting
            && !is_aligned
        {
            // This sender has skipped the current savepoint, which therefore cannot complete.
            self.alignment = Alignment::Aborted;
        }
        if is_aligned || self.alignment == Alignment::Aborted {
            state.put(WAITING_RECORDS.group(&[]), &self.waiting.end.to_be_bytes(), value)?;
            self.waiting.end += 1;
            return Ok(());
        }
        match body {
            Body::Rows(rows) => {
                if let Some((other, batch)) = self.rows.take_if(|(other, batch)| other != vertex || batch.is_full()) {
                    dataflow.send_rows(other, batch);
                }
                let (_, batch) = self.rows.get_or_insert_with(|| (*vertex, dataflow.batch_for(*vertex)));
                message::read_rows(rows, batch)?;
            }
            Body::Progress { progress, .. } => {
                senders[partition].progress = progress;
                if self.keeps_progress_order {
                    self.send_rows(dataflow);
                    self.inlets.iter().for_each(|inlet| inlet.send_progress(dataflow));
                }
            }
            Body::Barrier { savepoint, .. } => {
                if savepoint > self.savepoint {
                    (self.savepoint, self.alignment) = (savepoint, Alignment::Waiting);
                }
                senders[partition].is_aligned = savepoint == self.savepoint && self.alignment == Alignment::Waiting;
            }
        }
        Ok(())
    }

    /// After a migration: the partitions of each earlier keyed stage are new, and continue with the
    /// progress that all the old ones had made.
    pub(super) fn rescale(&mut self, config: &StageConfig) {
        let ports = self.inlets.iter_mut().flat_map(|inlet| inlet.ports.iter_mut().zip(&inlet.stages));
        for (senders, _) in ports.filter(|(_, stage)| config.graph.stages[**stage] == StageKind::Keyed) {
            let progress = Progress::min_of(&Vec::from_iter(senders.iter().map(|sender| sender.progress)));
            *senders = vec![SenderState { progress, is_aligned: false }; config.output_partitions as usize];
        }
    }

    /// Continues with the progress of a linear stage, whose inputs had these numbers of partitions.
    pub(super) fn assume_progress(&mut self, progress: Progress, senders: [usize; 2], dataflow: &mut Dataflow) {
        for (inlet, count) in self.inlets.iter_mut().zip(senders) {
            inlet.ports.fill(vec![SenderState { progress, is_aligned: false }; count]);
            inlet.send_progress(dataflow);
        }
    }

    /// A savepoint does not include the waiting records.
    pub(super) fn save(&self, is_savepoint: bool, out: &mut Vec<u8>) {
        let waiting = if is_savepoint { 0..0 } else { self.waiting.clone() };
        [self.savepoint, waiting.start, waiting.end].into_iter().for_each(|number| put_uint(out, number));
        out.push(u8::from(self.alignment == Alignment::Waiting));
        for senders in self.inlets.iter().flat_map(|inlet| &inlet.ports) {
            put_len(out, senders.len());
            for sender in senders {
                sender.progress.encode(out);
                out.push(u8::from(sender.is_aligned));
            }
        }
    }

    pub(super) fn restore(&mut self, reader: &mut Reader<'_>) -> Result<(), CorruptState> {
        (self.savepoint, self.waiting) = (reader.uint()?, reader.uint()?..reader.uint()?);
        self.alignment = if reader.byte()? == 0 { Alignment::None } else { Alignment::Waiting };
        for senders in self.inlets.iter_mut().flat_map(|inlet| &mut inlet.ports) {
            for _ in 0..reader.len()? {
                senders.push(SenderState { progress: Progress::decode(reader)?, is_aligned: reader.byte()? != 0 });
            }
        }
        Ok(())
    }
}

impl Inlet {
    /// Passes on the progress that all senders have made.
    fn send_progress(&self, dataflow: &mut Dataflow) {
        if self.ports.iter().any(Vec::is_empty) {
            return;
        }
        let (senders, previous) = (self.ports.iter().flatten(), dataflow.vertices[self.vertex].output);
        let watermark = senders.clone().map(|sender| sender.progress.watermark).min().max(Some(previous.watermark));
        let is_loaded = previous.is_loaded || senders.clone().all(|sender| sender.progress.is_loaded);
        dataflow.send_progress(self.vertex, Progress { watermark: watermark.unwrap_or(previous.watermark), is_loaded });
    }
}
