//! A reusable per-connection timer.
//!
//! Registering a new timer costs a system call, because the thread may have to wake earlier than
//! planned. A timer that is still registered is reset instead. After the last wait, it may fire
//! once with no waiter.

use std::cell::RefCell;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::time::{Instant, Sleep, sleep_until};

/// A timer that stays registered between the waits of a connection.
#[derive(Debug, Default)]
pub(crate) struct ReusableTimer(RefCell<Option<Pin<Box<Sleep>>>>);

/// Future that borrows the timer and returns it on drop.
pub(super) struct TimerFuture<'a> {
    timer: &'a ReusableTimer,
    sleep: Option<Pin<Box<Sleep>>>,
}

impl ReusableTimer {
    /// Arms the timer. A connection normally has one wait at a time; a concurrent wait gets a new
    /// timer.
    pub(super) fn set(&self, deadline: Instant) -> TimerFuture<'_> {
        let mut sleep = self.0.take().unwrap_or_else(|| Box::pin(sleep_until(deadline)));
        sleep.as_mut().reset(deadline);
        TimerFuture { timer: self, sleep: Some(sleep) }
    }
}

impl Future for TimerFuture<'_> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        self.sleep.as_mut().map_or(Poll::Ready(()), |sleep| sleep.as_mut().poll(context))
    }
}

impl Drop for TimerFuture<'_> {
    fn drop(&mut self) {
        self.timer.0.replace(self.sleep.take());
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn a_registered_timer_is_reset_to_the_new_deadline() {
        let timer = ReusableTimer::default();
        let from_now = |millis| Instant::now() + Duration::from_millis(millis);
        for abandoned_ms in [3_600_000, 1] {
            drop(timer.set(from_now(abandoned_ms)));
            let deadline = from_now(20);
            timer.set(deadline).await;
            assert!(Instant::now() >= deadline);
        }
    }
}
