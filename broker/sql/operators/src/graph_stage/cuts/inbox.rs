//! Stores the records of an exchange stage, and passes them to its receiver a cut at a time. A cut and its
//! rows come from different senders, so either can arrive first.

use std::collections::BTreeMap;

use leat_protocol::records::RecordIter;
use leat_rows::codec::{CorruptState, Reader, put_int, put_uint};
use leat_state::Store;

use super::message::{Cut, Step, Task, put_list, read_list};
use super::{Area, Queue};
use crate::graph_stage::dataflow::Dataflow;
use crate::graph_stage::receiver::{Fed, Receiver};
use crate::operator::Flush;
use crate::stage::StageError;

/// What has come from one sender.
#[derive(Debug, Clone, Copy, Default)]
struct SenderState {
    /// Its rows, and the ends of its steps.
    records: Queue,
    /// The last step that has arrived whole, and the last that is applied.
    arrived: u64,
    applied: u64,
}

#[derive(Debug, Default)]
enum Work {
    #[default]
    Idle,
    Entry(RecordIter),
    NextCut,
    /// Passes on the steps of a cut, from this one on.
    Steps(Cut, usize),
    /// The receiver has work.
    Apply,
}

#[derive(Debug, Default)]
pub(in crate::graph_stage) struct Inbox {
    senders: BTreeMap<Task, SenderState>,
    /// Each follows its offset.
    cuts: Queue,
    /// The offset of the first of them.
    pending_offset: Option<i64>,
    /// The size of the senders' records.
    bytes: u64,
    /// The cut that is being applied and is not reported yet, or 0.
    current_cut: u64,
    /// See [`Cut::is_partial`], for the last cut that was applied.
    is_partial: bool,
    work: Work,
}

impl Inbox {
    pub(in crate::graph_stage) fn push_entry(&mut self, records: RecordIter) {
        self.work = Work::Entry(records);
    }

    /// Ends a step after what the stage has queued between two cuts.
    pub(in crate::graph_stage) fn push_step_end(&mut self) {
        self.work = Work::Apply;
    }

    /// The offset of the first cut that waits for rows.
    pub(in crate::graph_stage) fn pending_offset(&self) -> Option<i64> {
        self.pending_offset
    }

    pub(in crate::graph_stage) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether the sink keeps changes until a later cut.
    pub(in crate::graph_stage) fn is_partial(&self) -> bool {
        self.is_partial
    }

    /// The cut that the ending step belongs to, or 0.
    pub(in crate::graph_stage) fn take_cut(&mut self) -> u64 {
        std::mem::take(&mut self.current_cut)
    }

    /// Queues the next events. The dataflow has processed all earlier ones.
    pub(in crate::graph_stage) fn feed(
        &mut self,
        receiver: &mut Receiver,
        dataflow: &mut Dataflow,
        store: &mut Store,
    ) -> Result<Fed, StageError> {
        self.work = match std::mem::take(&mut self.work) {
            Work::Idle => return Ok(Fed::Nothing),
            Work::Entry(mut records) => match records.next_ref() {
                Some(record) => {
                    let record = record.map_err(|_| CorruptState("an exchanged record is invalid"))?;
                    self.keep(record.offset, record.value.unwrap_or_default(), receiver, store)?;
                    Work::Entry(records)
                }
                None => Work::NextCut,
            },
            Work::NextCut => self.take_complete_cut(store)?.map_or(Work::Idle, |cut| {
                cut.clock_ms.into_iter().for_each(|ms| dataflow.set_clock(ms));
                Work::Steps(cut, 0)
            }),
            Work::Steps(cut, index) if let Some(&step) = cut.steps.get(index) => match self.next_rows(step, store)? {
                Some(rows) => {
                    receiver.receive(&rows, dataflow, store)?;
                    Work::Steps(cut, index)
                }
                None => {
                    if cut.steps.get(index + 1).is_some_and(|next| next.sender.stage != step.sender.stage) {
                        receiver.flush_for_lookups(dataflow);
                    }
                    Work::Steps(cut, index + 1)
                }
            },
            Work::Steps(cut, _) => {
                cut.broadcasts.iter().try_for_each(|record| receiver.receive(record, dataflow, store))?;
                receiver.end_input(dataflow);
                self.is_partial = cut.is_partial;
                self.current_cut = cut.number;
                Work::Apply
            }
            Work::Apply => {
                let fed = receiver.feed(if self.is_partial { Flush::All } else { Flush::Cut }, dataflow, store)?;
                self.work = if fed == Fed::Nothing { Work::NextCut } else { Work::Apply };
                return Ok(if fed == Fed::Nothing { Fed::StepEnd } else { fed });
            }
        };
        Ok(Fed::Events)
    }

    fn keep(&mut self, offset: i64, value: &[u8], receiver: &Receiver, store: &mut Store) -> Result<(), StageError> {
        if Cut::decode(value)?.is_some() {
            let mut entry = Vec::new();
            put_int(&mut entry, offset);
            entry.extend_from_slice(value);
            return self.cuts.push(store, Area::Cuts.of(0), &entry);
        }
        let ended = Step::decode_end(value)?;
        let task = match ended {
            Some(step) => step.sender,
            None => receiver.sender_of(value).map(|(stage, partition)| Task { stage, partition })?,
        };
        let sender = self.senders.entry(task).or_default();
        if let Some(Step { number, .. }) = ended {
            // A sender repeats its numbers after `RESUME ... FORCE` has accepted the loss of its log.
            (sender.arrived, sender.applied) = (number, sender.applied.min(number.saturating_sub(1)));
        }
        self.bytes += value.len() as u64;
        sender.records.push(store, Area::Records.of(task.id()), value)
    }

    /// Removes the first cut, if all its steps have arrived.
    fn take_complete_cut(&mut self, store: &mut Store) -> Result<Option<Cut>, StageError> {
        self.pending_offset = None;
        let Some(entry) = self.cuts.first(store, Area::Cuts.of(0))? else { return Ok(None) };
        let mut reader = Reader::new(&entry);
        let offset = reader.int()?;
        let cut = Cut::decode(reader.take(reader.remaining())?)?.ok_or(CorruptState("a stored cut is invalid"))?;
        let has_arrived = |step: &Step| self.senders.get(&step.sender).is_some_and(|it| it.arrived >= step.number);
        if !cut.steps.iter().all(has_arrived) {
            self.pending_offset = Some(offset);
            return Ok(None);
        }
        self.cuts.remove_first(store, Area::Cuts.of(0))?;
        Ok(Some(cut))
    }

    /// Removes the sender's next record of rows, up to the end of a step.
    fn next_rows(&mut self, step: Step, store: &mut Store) -> Result<Option<Vec<u8>>, StageError> {
        let sender = self.senders.entry(step.sender).or_default();
        while sender.applied < step.number
            && let Some(record) = sender.records.pop(store, Area::Records.of(step.sender.id()))?
        {
            self.bytes = self.bytes.saturating_sub(record.len() as u64);
            match Step::decode_end(&record)? {
                Some(ended) => sender.applied = ended.number,
                None => return Ok(Some(record)),
            }
        }
        Ok(None)
    }

    pub(in crate::graph_stage) fn save(&self, store: &mut Store) -> Result<(), StageError> {
        let mut state = Vec::new();
        put_list(&mut state, self.senders.iter(), |out, (task, sender)| {
            task.put(out);
            sender.records.encode(out);
            [sender.arrived, sender.applied].into_iter().for_each(|number| put_uint(out, number));
        });
        self.cuts.encode(&mut state);
        put_uint(&mut state, self.bytes);
        put_int(&mut state, self.pending_offset.unwrap_or(-1));
        state.push(self.is_partial.into());
        Area::Inbox.save(store, &state)
    }

    pub(in crate::graph_stage) fn restore(&mut self, store: &mut Store) -> Result<(), StageError> {
        Area::Inbox.restore(store, |reader| {
            self.senders = read_list(reader, |reader| {
                let (task, records) = (Task::read(reader)?, Queue::decode(reader)?);
                Ok((task, SenderState { records, arrived: reader.uint()?, applied: reader.uint()? }))
            })?;
            (self.cuts, self.bytes) = (Queue::decode(reader)?, reader.uint()?);
            self.pending_offset = Some(reader.int()?).filter(|offset| *offset >= 0);
            self.is_partial = reader.byte()? != 0;
            Ok(())
        })
    }
}
