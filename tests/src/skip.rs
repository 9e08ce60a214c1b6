//! Reports tests that do not apply to the external broker in `LEAT_TEST_BOOTSTRAP`.

use std::fmt::Display;
use std::io::{self, Write};
use std::{env, thread};

/// Reports that the running test returns early.
///
/// # Panics
///
/// If there is no external broker, because every test applies to Leat.
#[track_caller]
pub fn not_applicable(reason: impl Display) {
    assert!(env::var_os("LEAT_TEST_BOOTSTRAP").is_some(), "the test must run against Leat: {reason}");
    // The harness discards the `eprintln!` output of a passing test.
    let line = format!("NOT APPLICABLE: {}: {reason}\n", thread::current().name().unwrap_or("a test"));
    let _ = io::stderr().write_all(line.as_bytes());
}
