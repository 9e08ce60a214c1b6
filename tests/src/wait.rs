//! How all Rust tests wait for a condition, from a thread or from a task. The timeout only ends a
//! failing test: it is long enough for a busy machine, and no test may depend on it.

use std::fmt::Debug;
use std::time::{Duration, Instant};

/// The longest that a test waits for anything.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// The result of one check: `true`, `Some` and `Ok` end the wait. The last `Err` is reported on a
/// timeout.
pub trait Condition {
    type Value;

    fn into_result(self) -> Result<Self::Value, String>;
}

impl Condition for bool {
    type Value = ();

    fn into_result(self) -> Result<(), String> {
        self.then_some(()).into_result()
    }
}

impl<T> Condition for Option<T> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.ok_or_else(String::new)
    }
}

impl<T, E: Debug> Condition for Result<T, E> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.map_err(|error| format!("; the last check gave {error:?}"))
    }
}

/// Repeats `check` until its condition holds, and returns its value.
///
/// # Panics
///
/// After [`TIMEOUT`].
#[track_caller]
pub fn wait_until<C: Condition>(description: &str, mut check: impl FnMut() -> C) -> C::Value {
    let started = Instant::now();
    loop {
        match check().into_result() {
            Ok(value) => return value,
            Err(last) => std::thread::sleep(backoff(started, description, &last)),
        }
    }
}

/// [`wait_until`] for a task.
pub async fn wait_until_async<C: Condition>(description: &str, mut check: impl AsyncFnMut() -> C) -> C::Value {
    let started = Instant::now();
    loop {
        let pause = match check().await.into_result() {
            Ok(value) => return value,
            Err(last) => backoff(started, description, &last),
        };
        tokio::time::sleep(pause).await;
    }
}

/// The pause grows with the wait, so that checks leave the CPU to what they are waiting for.
#[track_caller]
fn backoff(started: Instant, description: &str, last: &str) -> Duration {
    let elapsed = started.elapsed();
    assert!(elapsed < TIMEOUT, "timed out after {TIMEOUT:?} waiting until {description}{last}");
    (elapsed / 8).clamp(Duration::from_millis(5), Duration::from_millis(200))
}
