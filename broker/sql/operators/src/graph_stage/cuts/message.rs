//! The records that a graph with cuts exchanges, besides those of every graph.
//!
//! ```text
//!   19 end of step  step                                                      a task to its receivers
//!   20 report       step | cut uint | count, partition uint ... | broadcasts   a task to the sequencer
//!                   | position, from a source with boundaries
//!   21 cut          number uint | count, step ... | broadcasts                 the sequencer to a receiver
//!                   | flags u8, unless 0: 1 partial, 2 clock | clock int
//!   22 cut barrier  id uint | partitions uint | clock int, or 0 | a report     a source to the sequencer
//!   23 clock due                                                               a receiver to the sequencer
//!   position        offset int | is complete u8
//!   step            sender's stage uint | its partition uint | number uint
//!   broadcasts      count, a record of progress or a barrier as bytes ...
//! ```

use leat_plan::graph::StageId;
use leat_rows::codec::{CorruptState, Reader, put_bytes, put_int, put_len, put_uint};

use crate::graph_stage::message::index;

const END_OF_STEP: u8 = 19;
const REPORT: u8 = 20;
const CUT: u8 = 21;
const CUT_BARRIER: u8 = 22;

/// The whole record with which a temporal filter asks for a cut with a later clock.
pub(super) const CLOCK_DUE: [u8; 1] = [23];

const IS_PARTIAL: u8 = 1;
const HAS_CLOCK: u8 = 2;

/// One partition of a stage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Task {
    pub(super) stage: StageId,
    pub(super) partition: usize,
}

/// What a task has sent between two points at which it held nothing back. It numbers its steps from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) sender: Task,
    pub(super) number: u64,
}

/// How far a source task has read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Position {
    /// The end of its current log entry.
    pub(super) offset: i64,
    /// It has sent the rows of all records before that, and has passed the pipeline's start entry.
    pub(super) is_complete: bool,
}

/// Marks the same position in a source for several pipelines, so that each ends a cut there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CutBarrier {
    /// Of two that cross, the lower one wins.
    pub id: u64,
    /// How many partitions of the source get it.
    pub partitions: u32,
    /// The value of `NOW()` in that cut, if several of them or their reader have temporal filters.
    pub clock_ms: Option<i64>,
}

impl CutBarrier {
    /// Lower ids are the numbers of savepoints.
    pub const FIRST_REQUEST_ID: u64 = 1 << 48;
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Report {
    pub(super) step: Step,
    /// The cut whose results the step has; 0 if it has those of new records or of a tick.
    pub(super) cut: u64,
    /// The partitions of the internal topic that have rows of the step.
    pub(super) targets: Vec<i32>,
    /// The size of those rows.
    pub(super) bytes: u64,
    /// The records for all partitions of a stage.
    pub(super) broadcasts: Vec<Vec<u8>>,
    pub(super) position: Option<Position>,
    /// The step ends at it.
    pub(super) cut_barrier: Option<CutBarrier>,
}

/// The part of a cut for one receiver. Cuts are numbered from 1.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Cut {
    pub(super) number: u64,
    pub(super) steps: Vec<Step>,
    pub(super) broadcasts: Vec<Vec<u8>>,
    /// It ends between two boundaries of a source, so the sink keeps its changes.
    pub(super) is_partial: bool,
    /// The value of `NOW()` from this cut on. All partitions of a stage get such a cut.
    pub(super) clock_ms: Option<i64>,
}

pub(super) fn put_list<T>(out: &mut Vec<u8>, items: impl ExactSizeIterator<Item = T>, put: impl Fn(&mut Vec<u8>, T)) {
    put_len(out, items.len());
    items.for_each(|item| put(out, item));
}

pub(super) fn read_list<'a, T, List: FromIterator<T>>(
    reader: &mut Reader<'a>,
    read: impl Fn(&mut Reader<'a>) -> Result<T, CorruptState>,
) -> Result<List, CorruptState> {
    (0..reader.len()?).map(|_| read(reader)).collect()
}

pub(super) fn put_records(out: &mut Vec<u8>, records: &[Vec<u8>]) {
    put_list(out, records.iter(), |out, record| put_bytes(out, record));
}

pub(super) fn read_records(reader: &mut Reader<'_>) -> Result<Vec<Vec<u8>>, CorruptState> {
    read_list(reader, |reader| reader.bytes().map(<[u8]>::to_vec))
}

pub(super) fn put_partition(out: &mut Vec<u8>, partition: &i32) {
    put_uint(out, partition.unsigned_abs().into());
}

pub(super) fn read_partition(reader: &mut Reader<'_>) -> Result<i32, CorruptState> {
    index(reader).map(|partition| partition as i32)
}

/// Reads a value of `NOW()`, where 0 stands for none.
pub(super) fn read_clock(reader: &mut Reader<'_>) -> Result<Option<i64>, CorruptState> {
    Ok(Some(reader.int()?).filter(|ms| *ms != 0))
}

/// Reads a whole record; `None` if it is of another kind.
fn decode<T>(
    value: &[u8],
    kind: u8,
    read: impl FnOnce(&mut Reader<'_>) -> Result<T, CorruptState>,
) -> Result<Option<T>, CorruptState> {
    let Some(body) = value.strip_prefix(&[kind]) else { return Ok(None) };
    let mut reader = Reader::new(body);
    let message = read(&mut reader)?;
    reader.expect_end().map(|()| Some(message))
}

impl Task {
    /// As the owner of a group in the store.
    pub(super) fn id(self) -> u64 {
        (self.stage as u64) << 32 | self.partition as u64
    }

    pub(super) fn put(self, out: &mut Vec<u8>) {
        put_uint(out, self.stage as u64);
        put_uint(out, self.partition as u64);
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Task, CorruptState> {
        Ok(Task { stage: index(reader)?, partition: index(reader)? })
    }
}

impl Position {
    pub(super) fn put(self, out: &mut Vec<u8>) {
        put_int(out, self.offset);
        out.push(self.is_complete.into());
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Position, CorruptState> {
        Ok(Position { offset: reader.int()?, is_complete: reader.byte()? != 0 })
    }
}

impl Step {
    fn put(self, out: &mut Vec<u8>) {
        self.sender.put(out);
        put_uint(out, self.number);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Step, CorruptState> {
        Ok(Step { sender: Task::read(reader)?, number: reader.uint()? })
    }

    pub(super) fn encode_end(self) -> Vec<u8> {
        let mut out = vec![END_OF_STEP];
        self.put(&mut out);
        out
    }

    pub(super) fn decode_end(value: &[u8]) -> Result<Option<Step>, CorruptState> {
        decode(value, END_OF_STEP, Step::read)
    }
}

impl Report {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        if let Some(barrier) = self.cut_barrier {
            out.push(CUT_BARRIER);
            [barrier.id, barrier.partitions.into()].into_iter().for_each(|number| put_uint(&mut out, number));
            put_int(&mut out, barrier.clock_ms.unwrap_or(0));
        }
        out.push(REPORT);
        self.step.put(&mut out);
        put_uint(&mut out, self.cut);
        put_list(&mut out, self.targets.iter(), put_partition);
        put_uint(&mut out, self.bytes);
        put_records(&mut out, &self.broadcasts);
        self.position.into_iter().for_each(|position| position.put(&mut out));
        out
    }

    pub(super) fn decode(value: &[u8]) -> Result<Report, CorruptState> {
        let (mut reader, mut cut_barrier) = (Reader::new(value), None);
        if value.first() == Some(&CUT_BARRIER) {
            reader.byte()?;
            let (id, partitions) = (reader.uint()?, index(&mut reader)? as u32);
            cut_barrier = Some(CutBarrier { id, partitions, clock_ms: read_clock(&mut reader)? });
        }
        let report = decode(reader.take(reader.remaining())?, REPORT, |reader| {
            let (step, cut) = (Step::read(reader)?, reader.uint()?);
            let (targets, bytes, broadcasts) =
                (read_list(reader, read_partition)?, reader.uint()?, read_records(reader)?);
            let position = (!reader.is_empty()).then(|| Position::read(reader)).transpose()?;
            Ok(Report { step, cut, targets, bytes, broadcasts, position, cut_barrier })
        });
        report?.ok_or(CorruptState("a record is not for the sequencer"))
    }

    /// For a report that waits, with its offset in the sequencer's log.
    pub(super) fn encode_with_offset(&self, offset: i64) -> Vec<u8> {
        let mut entry = Vec::new();
        put_int(&mut entry, offset);
        entry.extend(self.encode());
        entry
    }

    pub(super) fn decode_with_offset(entry: &[u8]) -> Result<(i64, Report), CorruptState> {
        let mut reader = Reader::new(entry);
        Ok((reader.int()?, Report::decode(reader.take(reader.remaining())?)?))
    }
}

impl Cut {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = vec![CUT];
        put_uint(&mut out, self.number);
        put_list(&mut out, self.steps.iter(), |out, step| step.put(out));
        put_records(&mut out, &self.broadcasts);
        let flags = u8::from(self.is_partial) * IS_PARTIAL + u8::from(self.clock_ms.is_some()) * HAS_CLOCK;
        out.extend((flags != 0).then_some(flags));
        self.clock_ms.into_iter().for_each(|ms| put_int(&mut out, ms));
        out
    }

    pub(super) fn decode(value: &[u8]) -> Result<Option<Cut>, CorruptState> {
        decode(value, CUT, |reader| {
            let (number, steps, broadcasts) = (reader.uint()?, read_list(reader, Step::read)?, read_records(reader)?);
            let flags = if reader.is_empty() { 0 } else { reader.byte()? };
            let clock_ms = (flags & HAS_CLOCK != 0).then(|| reader.int()).transpose()?;
            Ok(Cut { number, steps, broadcasts, is_partial: flags & IS_PARTIAL != 0, clock_ms })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_bytes_round_trip_and_truncated_ones_are_errors() {
        let (step, broadcasts) = (Step { sender: Task { stage: 1, partition: 2 }, number: 3 }, vec![vec![17, 9]]);
        assert_eq!(step.encode_end(), [19, 1, 2, 3]);
        assert_eq!(Step::decode_end(&[19, 1, 2, 3]), Ok(Some(step)));

        let report = Report {
            step,
            cut: 4,
            targets: vec![5, 6],
            bytes: 70,
            broadcasts: broadcasts.clone(),
            position: None,
            cut_barrier: None,
        };
        let golden = [20, 1, 2, 3, 4, 2, 5, 6, 70, 1, 2, 17, 9];
        assert_eq!((report.encode(), Report::decode(&golden)), (golden.to_vec(), Ok(report.clone())));
        let report = Report { position: Some(Position { offset: 4, is_complete: true }), ..report };
        let with_position = [&golden[..], &[8, 1]].concat();
        assert_eq!((report.encode(), Report::decode(&with_position)), (with_position.clone(), Ok(report.clone())));
        let report = Report { cut_barrier: Some(CutBarrier { id: 7, partitions: 8, clock_ms: Some(5) }), ..report };
        let with_barrier = [&[22, 7, 8, 10], &with_position[..]].concat();
        assert_eq!((report.encode(), Report::decode(&with_barrier)), (with_barrier, Ok(report)));
        assert!((0..golden.len()).all(|len| Report::decode(&golden[..len]).is_err()));

        let cut = Cut { number: 4, steps: vec![step], broadcasts, is_partial: false, clock_ms: None };
        let golden = [21, 4, 1, 1, 2, 3, 1, 2, 17, 9];
        assert_eq!((cut.encode(), Cut::decode(&golden)), (golden.to_vec(), Ok(Some(cut.clone()))));
        let (cut, partial) = (Cut { is_partial: true, ..cut }, [&golden[..], &[1]].concat());
        assert_eq!((cut.encode(), Cut::decode(&partial)), (partial, Ok(Some(cut.clone()))));
        let (cut, with_clock) = (Cut { clock_ms: Some(5), ..cut }, [&golden[..], &[3, 10]].concat());
        assert_eq!((cut.encode(), Cut::decode(&with_clock)), (with_clock, Ok(Some(cut))));
        assert!((1..golden.len()).all(|len| Cut::decode(&golden[..len]).is_err()));
    }
}
