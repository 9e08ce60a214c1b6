//! Makes all stages of a pipeline apply the same *cuts*: a prefix of each source partition.
//!
//! ```text
//!   outbox     a task divides what it sends into steps, and reports each to the sequencer
//!   sequencer  puts the steps into cuts, and tells each receiver which ones it has to apply
//!   inbox      a receiver stores its records until a cut names them
//! ```
//! All three are functions of their logs. Their state is in one table of the store, which no savepoint
//! has: a savepoint is a cut, so nothing is in flight at it.

mod inbox;
mod message;
mod outbox;
mod sequencer;

use leat_rows::codec::{CorruptState, Reader, put_uint};
use leat_state::{Group, Store};

pub(super) use self::inbox::Inbox;
pub use self::message::CutBarrier;
pub(super) use self::outbox::{Outbox, clock_request};
pub(super) use self::sequencer::Sequencer;
pub use self::sequencer::{Boundary, BoundaryDemand, CutBarriers};
use super::receiver::WAITING_RECORDS;
use crate::stage::StageError;

/// A kind of data in the store.
#[derive(Debug, Clone, Copy)]
enum Area {
    /// What the fields of the outbox, the inbox and the sequencer were at the last snapshot.
    Outbox,
    Inbox,
    Sequencer,
    /// The records of a sender, and the cuts, that an inbox has not applied.
    Records,
    Cuts,
    /// The steps for a stage that the sequencer has not passed on.
    Steps,
    /// The cuts that it has sent to the partitions of a stage, and that they have yet to apply.
    Outstanding,
    /// The steps that follow a barrier.
    Held,
    /// The steps of a source that follow its boundary.
    Beyond,
    /// The clocks of the cuts that a stage has not been sent.
    Clocks,
}

/// A group of the store.
#[derive(Debug, Clone, Copy)]
struct Place([u8; 9]);

impl Area {
    fn of(self, owner: u64) -> Place {
        let mut key = [self as u8; 9];
        key[1..].copy_from_slice(&owner.to_be_bytes());
        Place(key)
    }

    fn save(self, store: &mut Store, state: &[u8]) -> Result<(), StageError> {
        Ok(store.put(self.of(0).group(), &[], state)?)
    }

    /// Calls `read` unless the state is that of a savepoint.
    fn restore(
        self,
        store: &mut Store,
        read: impl FnOnce(&mut Reader<'_>) -> Result<(), CorruptState>,
    ) -> Result<(), StageError> {
        let mut state = Vec::new();
        if store.get(self.of(0).group(), &[], &mut state)? {
            let mut reader = Reader::new(&state);
            read(&mut reader)?;
            reader.expect_end()?;
        }
        Ok(())
    }
}

impl Place {
    fn group(&self) -> Group<'_> {
        WAITING_RECORDS.group(&self.0)
    }
}

/// The numbers of the entries of a queue in the store.
#[derive(Debug, Clone, Copy, Default)]
struct Queue {
    start: u64,
    end: u64,
}

impl Queue {
    fn len(self) -> u64 {
        self.end - self.start
    }

    fn push(&mut self, store: &mut Store, place: Place, value: &[u8]) -> Result<(), StageError> {
        self.end += 1;
        Ok(store.put(place.group(), &(self.end - 1).to_be_bytes(), value)?)
    }

    fn first(self, store: &mut Store, place: Place) -> Result<Option<Vec<u8>>, StageError> {
        let mut value = Vec::new();
        Ok((self.len() > 0 && store.get(place.group(), &self.start.to_be_bytes(), &mut value)?).then_some(value))
    }

    fn remove_first(&mut self, store: &mut Store, place: Place) -> Result<(), StageError> {
        self.start += 1;
        Ok(store.delete(place.group(), &(self.start - 1).to_be_bytes())?)
    }

    fn pop(&mut self, store: &mut Store, place: Place) -> Result<Option<Vec<u8>>, StageError> {
        let value = self.first(store, place)?;
        if value.is_some() {
            self.remove_first(store, place)?;
        }
        Ok(value)
    }

    fn encode(self, out: &mut Vec<u8>) {
        put_uint(out, self.start);
        put_uint(out, self.len());
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Queue, CorruptState> {
        let start = reader.uint()?;
        Ok(Queue { start, end: start.saturating_add(reader.uint()?) })
    }
}
