//! Memory accounting for an operator's state, and spilling to disk when it exceeds its budget.

use std::fmt::Debug;
use std::io;

use leat_state::Store;

use super::{Operator, OperatorError};

/// Where a stage spills cold state to save memory. The broker provides it, because this crate does
/// no I/O.
pub trait SpillStore: Debug + Send {
    /// Stores bytes, and returns their location.
    ///
    /// # Errors
    /// The bytes could not be stored, and stay in memory.
    fn put(&mut self, bytes: &[u8]) -> io::Result<u64>;

    /// Reads the `len` bytes stored at a location.
    ///
    /// # Errors
    /// The bytes cannot be read, or differ from those that were stored.
    fn read(&self, location: u64, len: usize) -> io::Result<Vec<u8>>;

    /// Frees bytes that are no longer needed.
    fn free(&mut self, location: u64, len: usize);

    /// Creates another store of the same kind, for another part of the state.
    fn new_sibling(&self) -> Box<dyn SpillStore>;
}

impl Operator {
    /// Estimated memory of the state.
    pub fn memory_bytes(&self) -> u64 {
        self.stage.memory_bytes()
    }

    /// For a graph, its memory that cannot be spilled, and that of its store.
    pub fn buffer_and_store_bytes(&self) -> Option<(u64, u64)> {
        self.stage.store().map(|store| (self.stage.buffer_bytes(), store.memory_bytes()))
    }

    /// Bytes of the state that are on disk.
    pub fn spilled_bytes(&self) -> u64 {
        self.stage.spilled_bytes()
    }

    /// How much of the state, in memory and on disk, is input that waits for its cut.
    pub fn pending_bytes(&self) -> u64 {
        self.stage.pending_bytes()
    }

    /// Sets the store that state is spilled to. Without one, all state stays in memory. A graph
    /// uses its pipeline's backend instead.
    pub fn set_spill_store(&mut self, store: Box<dyn SpillStore>) {
        self.stage.set_spill_store(store);
    }

    /// Whether [`Operator::maintain`] has work to do.
    pub fn needs_maintenance(&self) -> bool {
        !self.is_paused() && self.stage.store().is_some_and(Store::needs_maintenance)
    }

    /// Does a few milliseconds of deferred work on a graph's store.
    pub fn maintain(&mut self) -> Result<(), OperatorError> {
        self.stage.maintain()
    }

    /// Spills state that was not touched since the last call, until the rest takes at most
    /// `bytes_max` bytes, if possible.
    pub fn spill(&mut self, bytes_max: usize) {
        self.stage.spill(bytes_max);
    }
}
