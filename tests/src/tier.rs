//! The two test tiers. By default, long tests run with few seeds, cases or rounds. With
//! `LEAT_TEST_FULL=1`, which `.ci/run --full` sets, they run with their full counts.

use std::env;
use std::ops::Range;

/// Whether tests run with their full counts.
pub fn is_full() -> bool {
    env::var_os("LEAT_TEST_FULL").is_some_and(|value| !value.is_empty() && value != "0")
}

/// Selects the value for the current tier.
pub fn pick<T>(quick: T, full: T) -> T {
    if is_full() { full } else { quick }
}

/// The number of cases of a property test: `full`, or a sixteenth of it in the quick tier.
/// `PROPTEST_CASES` overrides it.
pub fn cases(full: u32) -> u32 {
    pick(full.div_ceil(16), full)
}

/// The seeds of a randomized test: `full` of them, or a sixteenth of that in the quick tier.
pub fn seeds(full: u64) -> Range<u64> {
    first_seed()..first_seed() + pick(full.div_ceil(16), full)
}

/// `LEAT_TEST_SEED`, which `.ci/run --full` draws anew for each run, or else 0.
///
/// # Panics
///
/// If the variable is not a number.
pub fn first_seed() -> u64 {
    env::var("LEAT_TEST_SEED").map_or(0, |seed| seed.parse().expect("LEAT_TEST_SEED is a number"))
}
