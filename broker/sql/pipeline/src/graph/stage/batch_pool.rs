//! Reuses the memory of batches. The pool belongs to the thread, since a broker can have thousands
//! of idle stages, and only a few threads that run them.

use std::cell::RefCell;

use crate::graph::row::Batch;

const BATCHES_MAX: usize = 8;

/// A batch that has needed more memory is freed.
const BATCH_BYTES_MAX: usize = 1 << 20;

thread_local! {
    static SPARE: RefCell<Vec<Batch>> = const { RefCell::new(Vec::new()) };
}

/// An empty batch for rows with this many fields.
pub(super) fn take(arity: usize) -> Batch {
    let mut batch = SPARE.with_borrow_mut(Vec::pop).unwrap_or_else(|| Batch::new(arity));
    batch.reset(arity);
    batch
}

pub(super) fn recycle(batch: Batch) {
    SPARE.with_borrow_mut(|spare| {
        if spare.len() < BATCHES_MAX && batch.memory_bytes() <= BATCH_BYTES_MAX {
            spare.push(batch);
        }
    });
}
