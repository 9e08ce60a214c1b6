//! The memory that a connection reserves for its next request.
//!
//! A large request reserves all of it before it has arrived. So that slow senders cannot hold the whole
//! budget, they take turns with half of it, and those that are paused in a request keep at most a quarter.

use std::future::pending;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::budget::Permit;
use super::{CloseReason, Requests};

/// While others wait, a request is slow if no byte of it has arrived for this long.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// It is also slow if it is still incomplete after this time.
const ARRIVAL_MAX: Duration = Duration::from_secs(3);

/// If a request took this long to arrive, the connection's next large one is slow from the start.
const SLOW_LINK_MIN: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Reservation {
    permit: Option<Permit>,
    /// The same bytes in [`Requests::slow_share`] or [`Requests::paused_share`].
    slow_permit: Option<Permit>,
    paused_permit: Option<Permit>,
    /// Set while the request has its memory, and is incomplete.
    arrival: Option<Arrival>,
    is_link_slow: bool,
}

#[derive(Clone, Copy)]
struct Arrival {
    started_at: Instant,
    progress_at: Instant,
    deadline: Instant,
}

impl Reservation {
    /// Whether the request has all of its memory.
    pub(super) fn is_granted(&self) -> bool {
        self.permit.is_some() && self.paused_permit.is_none()
    }

    /// Hands the memory to a request that starts.
    pub(super) fn take(&mut self) -> Option<Permit> {
        self.slow_permit = None;
        self.permit.take()
    }

    /// Waits for the memory. It can be cancelled, and called again.
    pub(super) async fn acquire(&mut self, requests: &Requests, bytes: usize, is_complete: bool) {
        if self.is_link_slow && !is_complete && self.slow_permit.is_none() {
            self.slow_permit = Some(requests.slow_share.acquire(bytes).await);
        }
        self.permit = Some(requests.budget.acquire(bytes).await);
        self.paused_permit = None;
        let now = Instant::now();
        self.arrival =
            (!is_complete).then(|| Arrival { started_at: now, progress_at: now, deadline: now + ARRIVAL_MAX });
    }

    pub(super) fn on_read(&mut self, now: Instant, is_complete: bool) {
        let Some(arrival) = &mut self.arrival else { return };
        arrival.progress_at = now;
        if is_complete {
            self.is_link_slow = now - arrival.started_at >= SLOW_LINK_MIN;
            self.arrival = None;
        }
    }

    /// Completes once the request is slow and another one waits for memory. Then call [`Self::confine`].
    pub(super) fn blocks_others<'a>(&self, requests: &'a Requests) -> impl Future<Output = ()> + use<'a> {
        let arrival = self.arrival.filter(|_| self.slow_permit.is_none());
        async move {
            let Some(arrival) = arrival else { return pending().await };
            sleep_until(arrival.deadline.min(arrival.progress_at + SILENCE_MAX)).await;
            requests.budget.exhausted().await;
        }
    }

    /// Moves the request to the slow share, or pauses it. A sender that makes progress is never disconnected.
    pub(super) fn confine(&mut self, requests: &Requests, bytes: usize, received: usize) -> Result<(), CloseReason> {
        self.slow_permit = requests.slow_share.try_acquire(bytes);
        let (None, Some(permit), Some(arrival)) = (&self.slow_permit, &mut self.permit, &mut self.arrival) else {
            return Ok(());
        };
        if arrival.progress_at.elapsed() >= SILENCE_MAX {
            return Err(CloseReason::SlowRequest);
        }
        arrival.deadline = Instant::now() + ARRIVAL_MAX;
        self.paused_permit = requests.paused_share.try_acquire(received.min(bytes));
        if self.paused_permit.is_some() {
            permit.resize(received.min(bytes));
            (self.arrival, self.is_link_slow) = (None, true);
        }
        Ok(())
    }
}
