//! Payloads of the control entries that pipelines read from the log. Numbers are big-endian, as
//! everywhere in the log.
//!
//! ```text
//! tick      elapsed ms i64 | wall clock ms i64 | awaited ms i64, unless 0
//! advance   pipeline u64, 0 for all | watermark i64
//! pipeline  pipeline u64 | op u8: 1 start | offset i64 | wall clock ms i64
//!                        | 2 switch to another generation | generation u32
//!                        | 3 start with compacted records | offset i64 | wall clock ms i64
//!                        | 4 savepoint barrier | savepoint u64 | inputs u32
//!                        | 5 any other start | offset i64 | wall clock ms i64 | scan u8 | history u8
//!                        | 6 end of a barrier alignment | savepoint u64
//!                        | 7 emissions are delivered | entry u64
//!                        | 8 visible schemas | sequence number u64 | end offset i64
//!                        | 9 start on an added partition | the fields of 5 | watermark i64
//!                        | 10 partitions of a source | scan u8 | count u32
//!                        | 11 snapshot request
//!                        | 12 losses are accepted
//!                        | 13 boundary | number u64 | clock i64 | for each source: scan u8 | partitions u32 | end offset i64 ...
//!                        | 14 cut barrier | id u64 | partitions u32 | clock i64 | savepoint u64 | offset i64
//!                                         | readers u32 | pipeline u64 ...
//!                        | 15 end of a cut barrier | id u64
//!                        | 16 stop of the clock until a cut barrier | id u64
//! snapshot  pipeline u64 | stage u8 | entry u64 | next offset i64 | part u32 | parts u32 | the next bytes of the state
//! ```

use bytes::{Buf, BufMut, Bytes, BytesMut};
use leat_formats::schema::VisibleSchemas;
use leat_operators::stage::Barrier;
use leat_operators::{Boundary, CutBarrier};
use leat_plan::Stage;
use leat_protocol::records::entry::EntryKind;

use super::state_parts::{StatePart, StatePosition};

/// An entry that commits the passage of time: how long the partition had no data, and the leader's
/// wall clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tick {
    pub elapsed_ms: i64,
    pub wall_ms: i64,
    /// The part of `elapsed_ms` in which a pipeline upstream owed results. From feature level 6.
    pub awaited_ms: i64,
}

/// An entry that advances the watermark immediately.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Advance {
    /// The pipeline's number, 0 for every reader of the partition, or [`Advance::declarations_up_to`].
    pub pipeline: u64,
    pub watermark: i64,
}

impl Advance {
    const DECLARATIONS_FLAG: u64 = 1 << 63;

    /// Addresses the readers of the declarations with statement numbers up to this one.
    pub fn declarations_up_to(number: u64) -> u64 {
        Advance::DECLARATIONS_FLAG | number
    }

    /// Whether it addresses all readers of a declaration, or with `None` those of an undeclared topic.
    pub fn applies_to(&self, declaration: Option<u64>) -> bool {
        self.pipeline == 0 || declaration.is_some_and(|number| Advance::declarations_up_to(number) <= self.pipeline)
    }
}

/// A pipeline starts at an offset of this partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PipelineStart {
    pub pipeline: u64,
    pub offset: i64,
    pub wall_ms: i64,
    pub history: History,
    /// See [`Stage::scan_index`]. Several scans of a graph can read one topic.
    pub scan: u8,
    /// On a partition that was added later: the watermark that the next stages had reached.
    pub watermark: Option<i64>,
}

/// What every replica has between a pipeline's start offset and its start entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum History {
    /// All entries after the record before that offset.
    Whole = 0,
    /// Records may be compacted, differently on each replica.
    Compacted = 1,
    /// The entries from the first record on. The control frames before it can be in a segment that
    /// only some replicas have deleted. Written from feature level 5.
    Trimmed = 2,
}

/// From here on, a stage of the internal topic waits for the watermarks of this many partitions of
/// a source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SourcePartitions {
    pub pipeline: u64,
    pub scan: u8,
    pub count: u32,
}

/// From the next entry on, a pipeline runs another generation (version) of its plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Switch {
    pub pipeline: u64,
    pub generation: u32,
}

/// Marks the position in the log at which a source stage saves its state for a savepoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SavepointBarrier {
    pub pipeline: u64,
    pub barrier: Barrier,
}

/// An exchange stage stops waiting for the remaining barriers of a savepoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AlignmentAbort {
    pub pipeline: u64,
    pub savepoint: u64,
}

/// The targets of an exchange stage have acknowledged the emissions of all entries up to
/// `last_index`, so standbys no longer need them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Delivered {
    pub pipeline: u64,
    pub last_index: u64,
}

/// Decides which schemas the records before it see, for those that name one which their stage does
/// not see yet. Of the entries whose end offset is beyond such a record, the first one counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SchemaDecision {
    pub pipeline: u64,
    pub visible: VisibleSchemas,
}

/// One part of a snapshot of a stage's state after an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotPart {
    pub pipeline: u64,
    pub stage: Stage,
    /// The index of the last entry that the state includes.
    pub last_index: u64,
    /// The state does not include records from this offset on. It is below that entry's end offset
    /// while compacted records are still being read.
    pub next_offset: i64,
    pub part_index: u32,
    /// 0 if it is not known yet: of a graph's snapshot, only the last part has the count.
    pub part_count: u32,
    pub state: Bytes,
}

impl SnapshotPart {
    pub fn is_last(&self) -> bool {
        self.part_index.checked_add(1) == Some(self.part_count)
    }

    pub fn position(&self) -> StatePosition {
        StatePosition { last_index: self.last_index, next_offset: self.next_offset }
    }

    pub fn to_state_part(&self) -> StatePart {
        StatePart { index: self.part_index, count: self.part_count, bytes: self.state.clone() }
    }

    /// Whether both parts are of the state of one stage at one position.
    pub fn is_same_snapshot(&self, other: &SnapshotPart) -> bool {
        (self.pipeline, self.stage, self.position()) == (other.pipeline, other.stage, other.position())
    }
}

/// Control entries that pipelines read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Control {
    Tick(Tick),
    Advance(Advance),
    Start(PipelineStart),
    Switch(Switch),
    Barrier(SavepointBarrier),
    AlignmentAbort(AlignmentAbort),
    Delivered(Delivered),
    Schemas(SchemaDecision),
    Snapshot(SnapshotPart),
    SourcePartitions(SourcePartitions),
    /// The pipeline's stages save a snapshot after this entry, so that earlier ones can be removed.
    SnapshotRequest {
        pipeline: u64,
    },
    /// A stage that has stopped before this entry because of a rollback continues.
    LossAccepted {
        pipeline: u64,
    },
    /// For the sequencer; from feature level 6.
    Boundary {
        pipeline: u64,
        boundary: Boundary,
    },
    /// The `readers` of this partition end a cut here, because `pipeline` reads their results. Unless `savepoint` is 0,
    /// it is also that pipeline's barrier for it. From feature level 6, like the next two.
    CutBarrier {
        pipeline: u64,
        barrier: CutBarrier,
        savepoint: u64,
        /// Where the boundary of the topic's writer is. The entry is void if that has appended more before it.
        offset: i64,
        readers: Vec<u64>,
    },
    /// The sequencer no longer waits for or at a cut barrier.
    CutRelease {
        pipeline: u64,
        id: u64,
    },
    /// The sequencer's ticks do not change `NOW()` until this cut barrier or its release.
    ClockHold {
        pipeline: u64,
        id: u64,
    },
}

/// A producer id has 20 bits for the partition.
const PARTITIONS_MAX: u32 = 1 << 20;

const OP_START: u8 = 1;
const OP_SWITCH: u8 = 2;
const OP_START_COMPACTED: u8 = 3;
const OP_BARRIER: u8 = 4;
const OP_START_SCAN: u8 = 5;
const OP_ALIGNMENT_ABORT: u8 = 6;
const OP_DELIVERED: u8 = 7;
const OP_SCHEMAS: u8 = 8;
const OP_START_ADDED: u8 = 9;
const OP_SOURCE_PARTITIONS: u8 = 10;
const OP_SNAPSHOT_REQUEST: u8 = 11;
const OP_LOSS_ACCEPTED: u8 = 12;
const OP_BOUNDARY: u8 = 13;
const OP_CUT_BARRIER: u8 = 14;
const OP_CUT_RELEASE: u8 = 15;
const OP_CLOCK_HOLD: u8 = 16;

/// A value of `NOW()`, where 0 stands for none.
fn decode_clock(cursor: &mut Bytes) -> Result<Option<i64>, bytes::TryGetError> {
    Ok(Some(cursor.try_get_i64()?).filter(|ms| *ms != 0))
}

fn decode_boundary(cursor: &mut Bytes) -> Result<Boundary, bytes::TryGetError> {
    let mut boundary =
        Boundary { number: cursor.try_get_u64()?, clock_ms: decode_clock(cursor)?, ..Boundary::default() };
    while !cursor.is_empty() {
        let (scan, partitions) = (cursor.try_get_u8()?, cursor.try_get_u32()?);
        boundary.ends.insert(scan.into(), (0..partitions).map(|_| cursor.try_get_i64()).collect::<Result<_, _>>()?);
    }
    Ok(boundary)
}

impl Control {
    pub fn encode(&self) -> (EntryKind, Bytes) {
        let mut out = BytesMut::new();
        let kind = match self {
            Control::Tick(tick) => {
                out.put_i64(tick.elapsed_ms);
                out.put_i64(tick.wall_ms);
                if tick.awaited_ms != 0 {
                    out.put_i64(tick.awaited_ms);
                }
                EntryKind::Tick
            }
            Control::Advance(advance) => {
                out.put_u64(advance.pipeline);
                out.put_i64(advance.watermark);
                EntryKind::Advance
            }
            Control::Start(start) => {
                out.put_u64(start.pipeline);
                let op = match (start.scan, start.history) {
                    _ if start.watermark.is_some() => OP_START_ADDED,
                    (0, History::Whole) => OP_START,
                    (0, History::Compacted) => OP_START_COMPACTED,
                    _ => OP_START_SCAN,
                };
                out.put_u8(op);
                out.put_i64(start.offset);
                out.put_i64(start.wall_ms);
                if matches!(op, OP_START_SCAN | OP_START_ADDED) {
                    out.put_slice(&[start.scan, start.history as u8]);
                }
                start.watermark.into_iter().for_each(|watermark| out.put_i64(watermark));
                EntryKind::Pipeline
            }
            Control::Switch(switch) => {
                out.put_u64(switch.pipeline);
                out.put_u8(OP_SWITCH);
                out.put_u32(switch.generation);
                EntryKind::Pipeline
            }
            Control::Barrier(SavepointBarrier { pipeline, barrier }) => {
                out.put_u64(*pipeline);
                out.put_u8(OP_BARRIER);
                out.put_u64(barrier.savepoint);
                out.put_u32(barrier.inputs);
                EntryKind::Pipeline
            }
            Control::AlignmentAbort(abort) => {
                out.put_u64(abort.pipeline);
                out.put_u8(OP_ALIGNMENT_ABORT);
                out.put_u64(abort.savepoint);
                EntryKind::Pipeline
            }
            Control::Delivered(delivered) => {
                out.put_u64(delivered.pipeline);
                out.put_u8(OP_DELIVERED);
                out.put_u64(delivered.last_index);
                EntryKind::Pipeline
            }
            Control::Schemas(SchemaDecision { pipeline, visible }) => {
                out.put_u64(*pipeline);
                out.put_u8(OP_SCHEMAS);
                out.put_u64(visible.sequence_max);
                out.put_i64(visible.end_offset);
                EntryKind::Pipeline
            }
            Control::SourcePartitions(entry) => {
                out.put_u64(entry.pipeline);
                out.put_slice(&[OP_SOURCE_PARTITIONS, entry.scan]);
                out.put_u32(entry.count);
                EntryKind::Pipeline
            }
            Control::SnapshotRequest { pipeline } => {
                out.put_u64(*pipeline);
                out.put_u8(OP_SNAPSHOT_REQUEST);
                EntryKind::Pipeline
            }
            Control::LossAccepted { pipeline } => {
                out.put_u64(*pipeline);
                out.put_u8(OP_LOSS_ACCEPTED);
                EntryKind::Pipeline
            }
            Control::Boundary { pipeline, boundary } => {
                out.put_u64(*pipeline);
                out.put_u8(OP_BOUNDARY);
                out.put_u64(boundary.number);
                out.put_i64(boundary.clock_ms.unwrap_or(0));
                for (&scan, ends) in &boundary.ends {
                    out.put_u8(scan as u8);
                    out.put_u32(ends.len() as u32);
                    ends.iter().for_each(|&end| out.put_i64(end));
                }
                EntryKind::Pipeline
            }
            Control::CutBarrier { pipeline, barrier, savepoint, offset, readers } => {
                out.put_u64(*pipeline);
                out.put_u8(OP_CUT_BARRIER);
                out.put_u64(barrier.id);
                out.put_u32(barrier.partitions);
                out.put_i64(barrier.clock_ms.unwrap_or(0));
                out.put_u64(*savepoint);
                out.put_i64(*offset);
                out.put_u32(readers.len() as u32);
                readers.iter().for_each(|&reader| out.put_u64(reader));
                EntryKind::Pipeline
            }
            Control::CutRelease { pipeline, id } | Control::ClockHold { pipeline, id } => {
                out.put_u64(*pipeline);
                out.put_u8(if matches!(self, Control::ClockHold { .. }) { OP_CLOCK_HOLD } else { OP_CUT_RELEASE });
                out.put_u64(*id);
                EntryKind::Pipeline
            }
            Control::Snapshot(snapshot) => {
                out.put_u64(snapshot.pipeline);
                out.put_u8(snapshot.stage.to_disk());
                out.put_u64(snapshot.last_index);
                out.put_i64(snapshot.next_offset);
                out.put_u32(snapshot.part_index);
                out.put_u32(snapshot.part_count);
                out.put_slice(&snapshot.state);
                EntryKind::Base
            }
        };
        (kind, out.freeze())
    }

    /// `None` for entries of other kinds.
    pub fn decode(kind: EntryKind, payload: Bytes) -> Result<Option<Control>, bytes::TryGetError> {
        let mut cursor = payload;
        Ok(match kind {
            EntryKind::Tick => {
                let (elapsed_ms, wall_ms) = (cursor.try_get_i64()?, cursor.try_get_i64()?);
                let awaited_ms = if cursor.is_empty() { 0 } else { cursor.try_get_i64()? };
                Some(Control::Tick(Tick { elapsed_ms, wall_ms, awaited_ms }))
            }
            EntryKind::Advance => {
                Some(Control::Advance(Advance { pipeline: cursor.try_get_u64()?, watermark: cursor.try_get_i64()? }))
            }
            EntryKind::Pipeline => {
                let (pipeline, op) = (cursor.try_get_u64()?, cursor.try_get_u8()?);
                match op {
                    OP_START | OP_START_COMPACTED | OP_START_SCAN | OP_START_ADDED => {
                        let (offset, wall_ms) = (cursor.try_get_i64()?, cursor.try_get_i64()?);
                        let (scan, history) = match op {
                            OP_START_SCAN | OP_START_ADDED => (cursor.try_get_u8()?, cursor.try_get_u8()?),
                            _ => (0, u8::from(op == OP_START_COMPACTED)),
                        };
                        let history = match history {
                            0 => History::Whole,
                            2 => History::Trimmed,
                            _ => History::Compacted,
                        };
                        let watermark = (op == OP_START_ADDED).then(|| cursor.try_get_i64()).transpose()?;
                        Some(Control::Start(PipelineStart { pipeline, offset, wall_ms, history, scan, watermark }))
                    }
                    OP_BARRIER => {
                        let barrier = Barrier { savepoint: cursor.try_get_u64()?, inputs: cursor.try_get_u32()? };
                        Some(Control::Barrier(SavepointBarrier { pipeline, barrier }))
                    }
                    OP_ALIGNMENT_ABORT => {
                        Some(Control::AlignmentAbort(AlignmentAbort { pipeline, savepoint: cursor.try_get_u64()? }))
                    }
                    OP_DELIVERED => Some(Control::Delivered(Delivered { pipeline, last_index: cursor.try_get_u64()? })),
                    OP_SCHEMAS => {
                        let visible =
                            VisibleSchemas { sequence_max: cursor.try_get_u64()?, end_offset: cursor.try_get_i64()? };
                        Some(Control::Schemas(SchemaDecision { pipeline, visible }))
                    }
                    OP_SOURCE_PARTITIONS => {
                        let (scan, count) = (cursor.try_get_u8()?, cursor.try_get_u32()?);
                        (count <= PARTITIONS_MAX).then_some(Control::SourcePartitions(SourcePartitions {
                            pipeline,
                            scan,
                            count,
                        }))
                    }
                    OP_SNAPSHOT_REQUEST => Some(Control::SnapshotRequest { pipeline }),
                    OP_LOSS_ACCEPTED => Some(Control::LossAccepted { pipeline }),
                    OP_BOUNDARY => Some(Control::Boundary { pipeline, boundary: decode_boundary(&mut cursor)? }),
                    OP_CUT_BARRIER => {
                        let (id, partitions) = (cursor.try_get_u64()?, cursor.try_get_u32()?);
                        let barrier = CutBarrier { id, partitions, clock_ms: decode_clock(&mut cursor)? };
                        let (savepoint, offset, count) =
                            (cursor.try_get_u64()?, cursor.try_get_i64()?, cursor.try_get_u32()?);
                        let readers = (0..count).map(|_| cursor.try_get_u64()).collect::<Result<_, _>>()?;
                        Some(Control::CutBarrier { pipeline, barrier, savepoint, offset, readers })
                    }
                    OP_CUT_RELEASE => Some(Control::CutRelease { pipeline, id: cursor.try_get_u64()? }),
                    OP_CLOCK_HOLD => Some(Control::ClockHold { pipeline, id: cursor.try_get_u64()? }),
                    OP_SWITCH => Some(Control::Switch(Switch { pipeline, generation: cursor.try_get_u32()? })),
                    _ => None,
                }
            }
            EntryKind::Base => {
                let (pipeline, stage) = (cursor.try_get_u64()?, cursor.try_get_u8()?);
                let (last_index, next_offset) = (cursor.try_get_u64()?, cursor.try_get_i64()?);
                let (part_index, part_count) = (cursor.try_get_u32()?, cursor.try_get_u32()?);
                let snapshot = |stage| {
                    Control::Snapshot(SnapshotPart {
                        pipeline,
                        stage,
                        last_index,
                        next_offset,
                        part_index,
                        part_count,
                        state: cursor,
                    })
                };
                Stage::from_disk(stage).map(snapshot)
            }
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_bytes_round_trip_and_truncated_ones_are_rejected() {
        let start =
            PipelineStart { pipeline: 1, offset: 2, wall_ms: 3, history: History::Whole, scan: 0, watermark: None };
        let all = [
            (
                Control::Start(PipelineStart { watermark: Some(-1), ..start }),
                [vec![0, 0, 0, 0, 0, 0, 0, 1, 9, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0], vec![255; 8]]
                    .concat(),
            ),
            (
                Control::SourcePartitions(SourcePartitions { pipeline: 1, scan: 2, count: 3 }),
                vec![0, 0, 0, 0, 0, 0, 0, 1, 10, 2, 0, 0, 0, 3],
            ),
            (Control::SnapshotRequest { pipeline: 1 }, vec![0, 0, 0, 0, 0, 0, 0, 1, 11]),
            (Control::LossAccepted { pipeline: 1 }, vec![0, 0, 0, 0, 0, 0, 0, 1, 12]),
            (
                Control::Boundary {
                    pipeline: 1,
                    boundary: Boundary { number: 2, ends: [(3, vec![4])].into(), clock_ms: None },
                },
                [
                    &[0, 0, 0, 0, 0, 0, 0, 1, 13, 0, 0, 0, 0, 0, 0, 0, 2][..],
                    &[0; 8],
                    &[3, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 4],
                ]
                .concat(),
            ),
            (Control::ClockHold { pipeline: 1, id: 2 }, vec![0, 0, 0, 0, 0, 0, 0, 1, 16, 0, 0, 0, 0, 0, 0, 0, 2]),
            (
                Control::CutBarrier {
                    pipeline: 1,
                    barrier: CutBarrier { id: 2, partitions: 3, clock_ms: Some(7) },
                    savepoint: 4,
                    offset: 6,
                    readers: vec![5],
                },
                [
                    &[0, 0, 0, 0, 0, 0, 0, 1, 14, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 7][..],
                    &[0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 6, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 5],
                ]
                .concat(),
            ),
            (Control::CutRelease { pipeline: 1, id: 2 }, vec![0, 0, 0, 0, 0, 0, 0, 1, 15, 0, 0, 0, 0, 0, 0, 0, 2]),
            (
                Control::Tick(Tick { elapsed_ms: 1, wall_ms: 2, awaited_ms: 0 }),
                vec![0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2],
            ),
            (
                Control::Advance(Advance { pipeline: 3, watermark: -1 }),
                [vec![0, 0, 0, 0, 0, 0, 0, 3], vec![255; 8]].concat(),
            ),
            (Control::Start(start), vec![0, 0, 0, 0, 0, 0, 0, 1, 1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 3]),
            (
                Control::Start(PipelineStart { history: History::Compacted, ..start }),
                vec![0, 0, 0, 0, 0, 0, 0, 1, 3, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 3],
            ),
            (
                Control::Start(PipelineStart { history: History::Trimmed, ..start }),
                vec![0, 0, 0, 0, 0, 0, 0, 1, 5, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 3, 0, 2],
            ),
            (
                Control::Start(PipelineStart { history: History::Compacted, scan: 4, ..start }),
                vec![0, 0, 0, 0, 0, 0, 0, 1, 5, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 3, 4, 1],
            ),
            (
                Control::AlignmentAbort(AlignmentAbort { pipeline: 1, savepoint: 2 }),
                vec![0, 0, 0, 0, 0, 0, 0, 1, 6, 0, 0, 0, 0, 0, 0, 0, 2],
            ),
            (
                Control::Delivered(Delivered { pipeline: 1, last_index: 2 }),
                vec![0, 0, 0, 0, 0, 0, 0, 1, 7, 0, 0, 0, 0, 0, 0, 0, 2],
            ),
            (
                Control::Schemas(SchemaDecision {
                    pipeline: 1,
                    visible: VisibleSchemas { sequence_max: 2, end_offset: 3 },
                }),
                vec![0, 0, 0, 0, 0, 0, 0, 1, 8, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 3],
            ),
            (Control::Switch(Switch { pipeline: 1, generation: 3 }), vec![0, 0, 0, 0, 0, 0, 0, 1, 2, 0, 0, 0, 3]),
            (
                Control::Barrier(SavepointBarrier { pipeline: 1, barrier: Barrier { savepoint: 2, inputs: 3 } }),
                vec![0, 0, 0, 0, 0, 0, 0, 1, 4, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 3],
            ),
            (
                Control::Snapshot(SnapshotPart {
                    pipeline: 1,
                    stage: Stage::Merge,
                    last_index: 2,
                    next_offset: 3,
                    part_index: 0,
                    part_count: 1,
                    state: Bytes::from_static(b"x"),
                }),
                [
                    vec![0, 0, 0, 0, 0, 0, 0, 1, 1, 0, 0, 0, 0, 0, 0, 0, 2],
                    vec![0, 0, 0, 0, 0, 0, 0, 3],
                    vec![0, 0, 0, 0, 0, 0, 0, 1, b'x'],
                ]
                .concat(),
            ),
        ];
        for (control, golden) in all {
            let (kind, payload) = control.encode();
            assert_eq!(payload, golden, "{control:?}");
            assert_eq!(Control::decode(kind, payload.clone()), Ok(Some(control)));
            assert!(Control::decode(kind, payload.slice(..payload.len().min(16) - 1)).is_err());
        }
    }
}
