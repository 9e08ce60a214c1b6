//! State snapshots: saving an operator's state to the log, and restoring it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use leat_operators::RestoreError;
use leat_operators::stage::{Emission, Target};

use super::entry::{Control, SnapshotPart};
use super::state::{self, OutputChannel};
use super::state_parts::{StatePosition, StateReader, StateWriter};
use super::{Operator, OperatorError, OperatorId, RestoredOperator, Role, outbox};

/// While a merge stage waits for savepoint barriers, the snapshot interval is multiplied by this
/// factor. A snapshot taken during that wait abandons the savepoint.
const ALIGNMENT_INTERVAL_FACTOR: u64 = 8;

/// Adds the emissions that were deferred until a snapshot or savepoint to the output channel of
/// their target.
pub(super) fn channels_with_deferred(
    mut channels: BTreeMap<Target, OutputChannel>,
    deferred: Vec<Emission>,
) -> Vec<OutputChannel> {
    for emission in deferred {
        let target = emission.target;
        let channel =
            channels.entry(target).or_insert_with(|| OutputChannel { target, next_sequence: 0, pending: Vec::new() });
        channel.pending.push(emission);
    }
    channels.into_values().collect()
}

/// Produces the parts of a snapshot, on any thread, while its operator continues.
#[derive(Debug)]
pub struct SnapshotWriter {
    id: OperatorId,
    position: StatePosition,
    state: StateWriter,
    /// The operator's `last_snapshot_bytes`.
    known_bytes: Arc<AtomicU64>,
}

impl SnapshotWriter {
    /// The next part to commit. Do not call this after the last one.
    pub fn next_part(&mut self) -> Result<SnapshotPart, OperatorError> {
        let part = self.state.next_part()?;
        self.known_bytes.store(self.state.known_bytes(), Relaxed);
        Ok(SnapshotPart {
            pipeline: self.id.pipeline,
            stage: self.id.stage,
            last_index: self.position.last_index,
            next_offset: self.position.next_offset,
            part_index: part.index,
            part_count: part.count,
            state: part.bytes,
        })
    }
}

impl Operator {
    /// Whether a restart would replay so many bytes that a snapshot is due. This depends only on
    /// the log, so all replicas agree after the same entry. A large state is saved only after the
    /// log has grown by the state's size, so snapshots take no more space than the log itself.
    ///
    /// While a snapshot is being written, its size is not final, so true means only that the caller
    /// must write more of it before the next entry.
    pub fn is_snapshot_due(&self, interval_bytes: u64) -> bool {
        // Postpone snapshots between the barriers of a savepoint, so that a restart sees all of
        // them.
        let factor = if self.stage.postpones_snapshots() { ALIGNMENT_INTERVAL_FACTOR } else { 1 };
        !self.is_paused()
            && self.replay_cost_bytes >= factor * interval_bytes.max(self.last_snapshot_bytes.load(Relaxed))
    }

    /// Starts a snapshot of the state after the last entry. Commit it only once the targets have
    /// acknowledged all earlier emissions, because they cannot be resent after the snapshot. The
    /// snapshot includes the deferred emissions; this leader or the next one sends them after it.
    pub fn start_snapshot(&mut self, deferred: &[Emission]) -> Result<SnapshotWriter, OperatorError> {
        let state = self.save_state(deferred)?;
        (self.replay_cost_bytes, self.restart_offset) = (0, self.next_offset);
        self.last_snapshot_bytes = Arc::new(AtomicU64::new(state.known_bytes()));
        let position = StatePosition { last_index: self.next_index - 1, next_offset: self.next_offset };
        Ok(SnapshotWriter { id: self.role.id(), position, state, known_bytes: self.last_snapshot_bytes.clone() })
    }

    /// Makes a snapshot due after the current entry.
    pub(super) fn request_snapshot(&mut self) {
        self.replay_cost_bytes = u64::MAX / 2;
    }

    fn save_state(&mut self, deferred: &[Emission]) -> Result<StateWriter, OperatorError> {
        assert!(!self.is_paused(), "an entry is partly applied");
        let channels = channels_with_deferred(self.channels(), deferred.to_vec());
        let header = state::encode(self.generation, self.last_savepoint, &channels)?;
        self.advance_sequences(deferred);
        self.stage.save(header)
    }

    /// All parts of a snapshot at once. For small states only.
    pub fn snapshot(&mut self, deferred: &[Emission]) -> Result<Vec<Control>, OperatorError> {
        let (mut writer, mut parts) = (self.start_snapshot(deferred)?, Vec::new());
        loop {
            let part = writer.next_part()?;
            let is_last = part.is_last();
            parts.push(Control::Snapshot(part));
            if is_last {
                return Ok(parts);
            }
        }
    }

    /// Whether a snapshot part belongs to this pipeline and stage.
    pub(super) fn owns(&self, snapshot: &SnapshotPart) -> bool {
        (snapshot.pipeline, snapshot.stage) == (self.role.pipeline.number, self.role.stage)
    }

    /// The next sequence number for each partition of the output that the task has written to.
    pub fn output_sequences(&self) -> BTreeMap<i32, u32> {
        let of_output =
            |(target, next): (&Target, &u32)| if let Target::Output(it) = target { Some((*it, *next)) } else { None };
        self.next_sequences.iter().filter_map(of_output).collect()
    }

    /// The output channel to each target, with its next sequence number.
    pub(super) fn channels(&self) -> BTreeMap<Target, OutputChannel> {
        let to_channel = |(&target, &next_sequence): (&Target, &u32)| {
            (target, OutputChannel { target, next_sequence, pending: Vec::new() })
        };
        self.next_sequences.iter().map(to_channel).collect()
    }

    /// Restores an operator from a snapshot, with the emissions that it must send first; `None` if
    /// this broker does not know the generation, or the visible schemas, yet.
    pub fn from_snapshot(
        role: Role,
        position: StatePosition,
        state: StateReader,
    ) -> Result<Option<RestoredOperator>, RestoreError> {
        let Some((mut operator, channels)) = Operator::restore(role, None, position, state)? else { return Ok(None) };
        let to_next_sequence = |channel: &OutputChannel| {
            (channel.target, outbox::sequence_after(channel.next_sequence, channel.pending.len()))
        };
        operator.next_sequences = channels.iter().map(to_next_sequence).collect();
        Ok(Some((operator, channels)))
    }

    /// Restores the state into `generation`, or into the generation that saved it.
    pub(super) fn restore(
        role: Role,
        generation: Option<u32>,
        position: StatePosition,
        state: StateReader,
    ) -> Result<Option<RestoredOperator>, RestoreError> {
        let (state_bytes, wall_ms) = (state.read_bytes(), role.pipeline.created_ms);
        let (state, store) = state.finish()?;
        let (header, state) = state::decode(&state).ok_or(RestoreError::UnknownFormat)?;
        let (generation, has_store) = (generation.unwrap_or(header.generation), store.is_some());
        let operator =
            Operator::with_store(role, generation, wall_ms, position.last_index + 1, position.next_offset, store)?;
        let Some(mut operator) = operator else { return Ok(None) };
        if has_store != operator.stage.store().is_some() {
            return Err(RestoreError::UnknownFormat);
        }
        operator.stage.restore(&state, header.warning_flags)?;
        (operator.last_snapshot_bytes, operator.last_savepoint) = (Arc::new(state_bytes.into()), header.last_savepoint);
        Ok(operator.has_schemas(operator.visible_schemas()).then_some((operator, header.channels)))
    }
}
