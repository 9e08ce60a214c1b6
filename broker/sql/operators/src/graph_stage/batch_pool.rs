//! Reuses the memory of batches. The pool belongs to the thread, since a broker can have thousands
//! of idle stages, and only a few threads that run them.

use std::cell::RefCell;

use leat_rows::Batch;

/// What a thread keeps. No budget counts it.
const BATCHES_MAX: usize = 8;
const BYTES_MAX: usize = 4 << 20;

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
        let bytes: usize = spare.iter().chain([&batch]).map(Batch::memory_bytes).sum();
        if spare.len() < BATCHES_MAX && bytes <= BYTES_MAX {
            spare.push(batch);
        }
    });
}
