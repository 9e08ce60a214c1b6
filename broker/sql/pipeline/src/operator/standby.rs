//! An operator on a follower. It applies committed entries but sends nothing, so that it can take
//! over immediately.
//!
//! It buffers its emissions until a snapshot in the log confirms that they were acknowledged. The
//! buffer is bounded: after an overflow, a new leader restores that snapshot instead. The standby
//! also computes a snapshot after the same entries as the leader, and compares the two.
//!
//! An exchange stage of a graph can have a huge state, and so rare snapshots that are slow to
//! restore. Its leader therefore confirms deliveries in the log, and its standby waits for a
//! confirmation instead of overflowing.

use std::collections::VecDeque;

use leat_formats::schema::VisibleSchemas;
use leat_operators::stage::{Emission, emission_bytes};

use super::entry::{Control, SnapshotPart};
use super::log::{Entry, min_retained_offset};
use super::{NextAction, Operator, OperatorError, RestoredOperator, SnapshotWriter, outbox, state};

/// Maximum bytes of buffered emissions.
const BUFFER_BYTES_MAX: usize = 16 << 20;

/// The buffer has space for more than the leader delivers between two confirmations, so a standby
/// that waits for one gets it.
const BUFFER_BYTES_MIN: usize = 2 * Standby::CONFIRMATION_INTERVAL_BYTES;

#[derive(Debug)]
pub struct Standby {
    operator: Operator,
    /// Emissions, grouped by the index of the entry that caused them.
    buffered: VecDeque<(u64, Vec<Emission>)>,
    buffered_bytes: usize,
    buffer_bytes_max: usize,
    /// Emissions of entries up to `last_evicted_index` were dropped to save memory; those up to
    /// `last_acked_index` were acknowledged by their targets.
    last_evicted_index: u64,
    last_acked_index: u64,
    /// The index of the entry after which the standby last computed a snapshot, and the checksums
    /// of that snapshot's parts.
    snapshot_index: u64,
    checksums: Vec<u32>,
    /// Whether a snapshot must be computed before the next entry, and its writer once that has begun.
    is_snapshot_due: bool,
    writer: Option<SnapshotWriter>,
}

/// Why a standby stops.
#[derive(Debug, PartialEq, Eq)]
pub enum StandbyExit {
    /// The pipeline switched to its next generation, or accepted a loss. It continues from a snapshot
    /// that the leader writes.
    GenerationSwitched,
    /// An entry can't be applied, on this replica or any other.
    Failed(String),
    /// This replica can't read or write its spilled state.
    SpillUnreadable(String),
    /// The leader's state after the entry with this index differs from the standby's.
    Diverged(u64),
}

impl From<OperatorError> for StandbyExit {
    fn from(error: OperatorError) -> StandbyExit {
        match error {
            OperatorError::SpillUnreadable(reason) => StandbyExit::SpillUnreadable(reason),
            OperatorError::Fatal(reason) | OperatorError::EntryTooLarge(reason) => StandbyExit::Failed(reason),
        }
    }
}

impl Standby {
    /// The leader of an exchange stage commits a confirmation after delivering this many bytes.
    pub const CONFIRMATION_INTERVAL_BYTES: usize = 256 << 10;

    /// Creates a standby that resumes after a snapshot, or from the start. `channels` holds the
    /// emissions that must be sent after the snapshot.
    pub fn new((operator, channels): RestoredOperator) -> Standby {
        let (last_acked_index, first_index) = (operator.next_index() - 1, operator.next_index());
        let mut standby = Standby {
            operator,
            buffered: VecDeque::new(),
            buffered_bytes: 0,
            buffer_bytes_max: BUFFER_BYTES_MAX,
            last_evicted_index: 0,
            last_acked_index,
            snapshot_index: 0,
            checksums: Vec::new(),
            is_snapshot_due: false,
            writer: None,
        };
        // The leader sends these after the snapshot.
        standby.buffer(first_index, channels.into_iter().flat_map(|channels| channels.pending).collect());
        standby
    }

    /// The index of the next entry to apply.
    pub fn next_index(&self) -> u64 {
        self.operator.next_index()
    }

    /// Estimated memory of the standby.
    pub fn bytes(&self) -> u64 {
        self.operator.memory_bytes() + self.buffered_bytes as u64
    }

    pub fn operator(&self) -> &Operator {
        &self.operator
    }

    /// The operator, for spilling and maintenance only; `None` while the standby is paused.
    pub fn idle_operator(&mut self) -> Option<&mut Operator> {
        (!self.is_paused()).then_some(&mut self.operator)
    }

    /// See [`Operator::set_visible_schemas`].
    #[must_use]
    pub fn set_visible_schemas(&mut self, visible: VisibleSchemas) -> bool {
        self.operator.set_visible_schemas(visible)
    }

    /// The size of the buffered emissions.
    pub fn buffered_bytes(&self) -> usize {
        self.buffered_bytes
    }

    /// Limits the buffer, within fixed bounds.
    pub fn set_buffer_bytes_max(&mut self, bytes: usize) {
        self.buffer_bytes_max = bytes.clamp(BUFFER_BYTES_MIN, BUFFER_BYTES_MAX);
    }

    /// Whether the caller should apply nothing before [`Standby::confirm_delivery`] frees space.
    pub fn is_buffer_full(&self) -> bool {
        self.buffered_bytes > self.buffer_bytes_max && self.operator.is_exchange()
    }

    /// Drops the emissions of the entries up to `last_index`, which their targets have acknowledged.
    pub fn confirm_delivery(&mut self, last_index: u64) {
        self.last_acked_index = self.last_acked_index.max(last_index);
        while self.buffered.front().is_some_and(|(index, _)| *index <= last_index) {
            self.pop_oldest();
        }
    }

    /// Whether [`Standby::resume`] must be called before the next entry.
    pub fn is_paused(&self) -> bool {
        self.is_snapshot_due || self.operator.is_paused()
    }

    pub fn apply(&mut self, entry: &Entry, snapshot_interval_bytes: u64) -> Result<(), StandbyExit> {
        match entry {
            Entry::Control(Control::Snapshot(snapshot)) => self.on_leader_snapshot(snapshot)?,
            // The leader may renumber its emissions, so only its next snapshot is a safe start.
            Entry::Control(Control::LossAccepted { pipeline }) if *pipeline == self.operator.role.pipeline.number => {
                return Err(StandbyExit::GenerationSwitched);
            }
            Entry::Control(Control::Delivered(delivered))
                if delivered.pipeline == self.operator.role.pipeline.number && self.operator.is_exchange() =>
            {
                self.confirm_delivery(delivered.last_index);
            }
            _ => {}
        }
        self.step(snapshot_interval_bytes, |operator, out| operator.apply(entry, out))
    }

    /// Continues with the last entry, or with the snapshot after it.
    pub fn resume(&mut self, snapshot_interval_bytes: u64) -> Result<(), StandbyExit> {
        if self.is_snapshot_due {
            return Ok(self.checksum_next_part()?);
        }
        self.step(snapshot_interval_bytes, Operator::resume)
    }

    fn step(
        &mut self,
        snapshot_interval_bytes: u64,
        step: impl FnOnce(&mut Operator, &mut Vec<Emission>) -> Result<NextAction, OperatorError>,
    ) -> Result<(), StandbyExit> {
        let (index, mut out) = (self.operator.next_index(), Vec::new());
        match step(&mut self.operator, &mut out)? {
            NextAction::Continue => {}
            NextAction::Savepoint(_) => self.operator.skip_savepoint(),
            NextAction::SwitchGeneration => return Err(StandbyExit::GenerationSwitched),
        }
        self.buffer(index, out);
        self.is_snapshot_due = self.operator.is_snapshot_due(snapshot_interval_bytes);
        while self.is_snapshot_due && self.operator.stage.store().is_none() {
            self.checksum_next_part()?;
        }
        Ok(())
    }

    fn checksum_next_part(&mut self) -> Result<(), OperatorError> {
        let mut writer = match self.writer.take() {
            Some(writer) => writer,
            None => {
                (self.snapshot_index, self.checksums) = (self.operator.next_index() - 1, Vec::new());
                self.operator.start_snapshot(&[])?
            }
        };
        let part = writer.next_part()?;
        self.is_snapshot_due = !part.is_last();
        self.writer = self.is_snapshot_due.then_some(writer);
        self.checksums.push(checksum(&part));
        Ok(())
    }

    /// Called once all existing entries have been applied.
    pub fn finish_replay(&mut self) -> Result<(), StandbyExit> {
        Ok(self.operator.finish_replay()?)
    }

    fn buffer(&mut self, index: u64, emissions: Vec<Emission>) {
        if emissions.is_empty() || index <= self.last_acked_index {
            return;
        }
        self.buffered_bytes += emissions.iter().map(emission_bytes).sum::<usize>();
        self.buffered.push_back((index, emissions));
        while self.buffered_bytes > self.buffer_bytes_max && !self.operator.is_exchange() {
            self.last_evicted_index = self.last_evicted_index.max(self.pop_oldest());
        }
    }

    fn pop_oldest(&mut self) -> u64 {
        let (index, emissions) = self.buffered.pop_front().unwrap_or_default();
        self.buffered_bytes -= emissions.iter().map(emission_bytes).sum::<usize>();
        index
    }

    /// Compares the leader's snapshot with the standby's own. The snapshot also confirms that all
    /// earlier emissions were acknowledged.
    fn on_leader_snapshot(&mut self, snapshot: &SnapshotPart) -> Result<(), StandbyExit> {
        if !self.operator.owns(snapshot) {
            return Ok(());
        }
        self.confirm_delivery(snapshot.last_index);
        // Another release may write the same state differently.
        if snapshot.part_index == 0 && !state::is_current_version(&snapshot.state) {
            self.checksums.clear();
        }
        let checksums =
            self.checksums.get(snapshot.part_index as usize).filter(|_| self.snapshot_index == snapshot.last_index);
        match checksums.is_none_or(|checksums| *checksums == checksum(snapshot)) {
            true => Ok(()),
            false => Err(StandbyExit::Diverged(snapshot.last_index)),
        }
    }

    /// Returns the operator and its pending emissions for a new leader, as if restored from a
    /// snapshot, except that an entry may be partly applied, or a snapshot due. `None` if emissions that may need sending were dropped, or if the next entry may
    /// be gone: the log can be deleted up to the latest snapshot, and a standby can lag behind
    /// that.
    pub fn promote(mut self, log_start_offset: i64) -> Option<RestoredOperator> {
        if self.last_evicted_index > self.last_acked_index
            || min_retained_offset(self.operator.next_offset()) < log_start_offset
        {
            return None;
        }
        if self.writer.is_some() {
            self.operator.request_snapshot();
        }
        let mut channels = self.operator.channels();
        for emission in self.buffered.into_iter().flat_map(|(_, out)| out) {
            if let Some(channel) = channels.get_mut(&emission.target) {
                channel.next_sequence = outbox::sequence_before(channel.next_sequence);
                channel.pending.push(emission);
            }
        }
        Some((self.operator, channels.into_values().collect()))
    }
}

fn checksum(part: &SnapshotPart) -> u32 {
    let mut bytes = Vec::from(Control::Snapshot(part.clone()).encode().1);
    let start = bytes.len() - part.state.len();
    // Leaves out the warning flags of a graph's header, which follows the length of its frame.
    if part.part_index == 0
        && let [state::GRAPH_VERSION, _, _, _, _, first, ..] = &mut bytes[start..]
    {
        *first &= state::VERSION_MASK;
    }
    crc32fast::hash(&bytes)
}
