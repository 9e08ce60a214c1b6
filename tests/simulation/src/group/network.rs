//! Messages in flight. Any of them can be reordered, dropped or duplicated. Nodes can be isolated
//! from the others.

use std::collections::{BTreeSet, VecDeque};

use raft::eraftpb::Message;

use super::super::random::Random;

/// Maximum number of messages in flight; beyond it the oldest are dropped.
const IN_FLIGHT_MAX: usize = 500;

#[derive(Debug, Default)]
pub(crate) struct Network {
    in_flight: VecDeque<Message>,
    isolated: BTreeSet<u64>,
    pub(crate) is_lossless: bool,
}

impl Network {
    pub(crate) fn send(&mut self, message: Message) {
        if self.in_flight.len() >= IN_FLIGHT_MAX {
            self.in_flight.pop_front();
        }
        self.in_flight.push_back(message);
    }

    pub(crate) fn isolate(&mut self, node: u64) {
        self.isolated.insert(node);
    }

    pub(crate) fn is_isolated(&self, node: u64) -> bool {
        self.isolated.contains(&node)
    }

    pub(crate) fn heal(&mut self) {
        self.isolated.clear();
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// Returns the next message to arrive, if any.
    pub(crate) fn next_arrival(&mut self, random: &mut Random) -> Option<Message> {
        if self.in_flight.is_empty() {
            return None;
        }
        // Mostly in order, as on a connection, but sometimes reordered.
        let position = if random.per_mille(800) { 0 } else { random.below(self.in_flight.len()) };
        let message = match !self.is_lossless && random.per_mille(30) {
            true => self.in_flight[position].clone(),
            false => self.in_flight.remove(position)?,
        };
        let lost = !self.is_lossless && random.per_mille(40);
        let isolated = self.isolated.contains(&message.from) || self.isolated.contains(&message.to);
        (!lost && !isolated).then_some(message)
    }
}
