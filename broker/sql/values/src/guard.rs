//! Interrupts work on a single row, group or batch that takes too much memory or is cancelled.
//!
//! This cannot be an `EvalError`: those reject a row or become null, and results must not depend on
//! a broker's memory. So the work unwinds to [`run`], without a panic message, and has no result.

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use crate::value::Value;

/// The check runs each time that this much was built. Even a small value counts a little, so that
/// long loops reach it too.
const CHECK_INTERVAL_BYTES: usize = 64 << 10;
const VALUE_BYTES_MIN: usize = 32;

/// A row or group exists about this often at once: decoded, encoded, in a batch and in a record.
const ROW_COPIES: usize = 4;

type Check = Box<dyn FnMut(usize) -> Result<(), Interruption>>;

thread_local! {
    static CHECK: RefCell<Option<Check>> = const { RefCell::new(None) };
    static UNCHECKED_BYTES: Cell<usize> = const { Cell::new(0) };
}

/// Why work was interrupted. Whatever it was changing must be dropped.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Interruption(pub String);

/// Runs `work`, and calls `check` from time to time with the memory that its current value needs.
///
/// # Errors
/// The first error of `check`.
pub fn run<R>(
    check: impl FnMut(usize) -> Result<(), Interruption> + 'static,
    work: impl FnOnce() -> R,
) -> Result<R, Interruption> {
    let outer = CHECK.replace(Some(Box::new(check)));
    let result = catch_unwind(AssertUnwindSafe(work));
    CHECK.set(outer);
    result.map_err(|payload| *payload.downcast::<Interruption>().unwrap_or_else(|panic| resume_unwind(panic)))
}

/// Like [`run`], with a fixed limit.
///
/// # Errors
/// A value needs more than `bytes_max`.
pub fn run_with_limit<R>(bytes_max: usize, work: impl FnOnce() -> R) -> Result<R, Interruption> {
    let check = move |bytes: usize| match bytes > bytes_max {
        true => Err(Interruption(format!("its values take more than {bytes_max} bytes of memory"))),
        false => Ok(()),
    };
    run(check, work)
}

/// Reports a value of this size, if possible before it is allocated. Has no effect outside [`run`].
#[inline]
pub fn check_value(bytes: usize) {
    check_growth(bytes, bytes);
}

/// Runs the check after a slow step that builds no value.
pub(crate) fn check_cancellation() {
    run_check(0);
}

/// Reports an encoded row or group of this size.
#[inline]
pub fn check_row(bytes: usize) {
    if bytes >= CHECK_INTERVAL_BYTES {
        run_check(bytes.saturating_mul(ROW_COPIES));
    }
}

#[inline]
fn check_growth(added_bytes: usize, total_bytes: usize) {
    UNCHECKED_BYTES.set(UNCHECKED_BYTES.get().saturating_add(added_bytes.max(VALUE_BYTES_MIN)));
    if UNCHECKED_BYTES.get() >= CHECK_INTERVAL_BYTES {
        run_check(total_bytes);
    }
}

#[cold]
fn run_check(bytes: usize) {
    UNCHECKED_BYTES.set(0);
    if let Some(Err(interruption)) = CHECK.with_borrow_mut(|check| check.as_mut().map(|check| check(bytes))) {
        resume_unwind(Box::new(interruption));
    }
}

/// The size of something that is built piece by piece.
#[derive(Debug, Default)]
pub struct SizeCounter(usize);

impl SizeCounter {
    /// Reports another piece.
    #[inline]
    pub fn add(&mut self, bytes: usize) {
        self.0 = self.0.saturating_add(bytes);
        check_growth(bytes, self.0);
    }
}

/// Collects the elements of an array or a struct, and reports their growing size.
///
/// # Errors
/// The first error among the elements.
pub fn collect<E>(elements: impl Iterator<Item = Result<Value, E>>) -> Result<Box<[Value]>, E> {
    let mut size = SizeCounter::default();
    elements.map(|element| element.inspect(|value| size.add(value.memory_bytes()))).collect()
}
