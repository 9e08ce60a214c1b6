//! Tells the caller of an evaluation about overflows that its dialect does not treat as errors,
//! and about keys of -0.0 that it does not treat as 0.0.
//!
//! They are noted for the thread, so that an operation without one does no additional work.

use std::cell::Cell;

use crate::value::Value;

thread_local! {
    static NOTED: Cell<Overflows> = const { Cell::new(Overflows::NONE) };
}

/// What became of the results that did not fit their types, and whether a key was -0.0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Overflows {
    pub has_wrapped: bool,
    pub has_null: bool,
    pub has_negative_zero: bool,
}

impl Overflows {
    pub const NONE: Overflows = Overflows { has_wrapped: false, has_null: false, has_negative_zero: false };
}

/// Runs `work`, and also returns its overflows.
#[inline]
pub fn watch<R>(work: impl FnOnce() -> R) -> (R, Overflows) {
    let outer = NOTED.replace(Overflows::NONE);
    let result = work();
    (result, NOTED.replace(outer))
}

/// Notes an integer that has wrapped around, and returns it.
#[cold]
pub(crate) fn wrapped(result: i64) -> i64 {
    NOTED.set(Overflows { has_wrapped: true, ..NOTED.get() });
    result
}

/// Notes a result that is out of range, and returns the null that replaces it.
#[cold]
pub fn null() -> Value {
    NOTED.set(Overflows { has_null: true, ..NOTED.get() });
    Value::Null
}

/// Notes any -0.0 in a value that is compared by its bits.
#[inline]
pub fn note_negative_zero(key: &Value) {
    match key {
        Value::Double(double) if double.to_bits() == (-0.0_f64).to_bits() => {
            NOTED.set(Overflows { has_negative_zero: true, ..NOTED.get() });
        }
        Value::Array(values) | Value::Struct(values) => values.iter().for_each(note_negative_zero),
        Value::Map(entries) => entries.iter().for_each(|(_, value)| note_negative_zero(value)),
        _ => {}
    }
}
