//! Synchronizes the application with its group. Partitions are revoked only while the application
//! polls, because only then has it processed the records that it received earlier.
//!
//! The member requests a pause for the rebalance. The next poll, or one that is already waiting,
//! grants it and returns no records until the member is done. Nor are records returned once the
//! member's [`Lease`] has ended.

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

#[derive(Debug)]
pub(super) struct PollGate {
    state: Mutex<State>,
    /// Wakes the member when the awaited poll occurs.
    wake_member: Notify,
    pause_granted: Notify,
}

/// How long the assigned partitions are certain to have no other owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lease {
    /// The application assigns the partitions.
    Unlimited,
    /// The coordinator cannot remove the member before this time.
    Until(Instant),
    /// The consumer is subscribed, but not a member.
    None,
}

/// Whether the application may receive records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::consumer) enum Access {
    Open,
    /// Not until a rebalance has ended, or the coordinator has renewed the lease.
    Suspended,
    /// Never again from the current assignment.
    Lost,
}

#[derive(Debug)]
struct State {
    last_poll_at: Instant,
    /// Whether the member is waiting for the application's next poll.
    awaits_poll: bool,
    pause_requested: bool,
    pause_granted: bool,
    /// Whether the application has unsubscribed, which implies that it has processed all its
    /// records. It receives no more.
    leaving: bool,
    lease: Lease,
}

impl State {
    fn access(&self, now: Instant) -> Access {
        match self.lease {
            Lease::None => Access::Lost,
            Lease::Until(end) if end <= now => Access::Suspended,
            _ if self.pause_granted || self.leaving => Access::Suspended,
            _ => Access::Open,
        }
    }
}

/// Keeps polls from returning records until dropped.
pub(super) struct RebalancePauseGuard<'a> {
    gate: &'a PollGate,
    wake_polls: &'a Notify,
}

impl Drop for RebalancePauseGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.gate.state.lock();
        state.pause_requested = false;
        if std::mem::take(&mut state.pause_granted) {
            // Restart the `max.poll.interval.ms` timer.
            state.last_poll_at = Instant::now();
        }
        drop(state);
        self.wake_polls.notify_waiters();
    }
}

impl PollGate {
    pub(super) fn new(now: Instant) -> Self {
        let state = State {
            last_poll_at: now,
            awaits_poll: false,
            pause_requested: false,
            pause_granted: false,
            leaving: false,
            lease: Lease::Unlimited,
        };
        Self { state: Mutex::new(state), wake_member: Notify::new(), pause_granted: Notify::new() }
    }

    /// Called when the application polls.
    pub(super) fn on_poll(&self, now: Instant) -> Access {
        let mut state = self.state.lock();
        state.last_poll_at = now;
        if state.awaits_poll {
            state.awaits_poll = false;
            self.wake_member.notify_one();
        }
        if state.pause_requested && !state.pause_granted {
            state.pause_granted = true;
            self.pause_granted.notify_one();
        }
        state.access(now)
    }

    pub(super) fn restart_poll_timer(&self) {
        self.state.lock().last_poll_at = Instant::now();
    }

    /// Does not count as a poll.
    pub(super) fn access(&self, now: Instant) -> Access {
        self.state.lock().access(now)
    }

    /// Returns whether this changes the access.
    pub(super) fn set_lease(&self, lease: Lease) -> bool {
        let mut state = self.state.lock();
        let now = Instant::now();
        let before = state.access(now);
        state.lease = lease;
        state.access(now) != before
    }

    /// Returns the time of the last poll, or `now` while the assignment is changing or the member
    /// is leaving.
    pub(super) fn polled_at(&self, now: Instant) -> Instant {
        let state = self.state.lock();
        if state.pause_granted || state.leaving { now } else { state.last_poll_at }
    }

    /// Makes the next poll wake the member.
    pub(super) fn notify_on_poll(&self) {
        self.state.lock().awaits_poll = true;
    }

    /// Waits for the poll requested with [`PollGate::notify_on_poll`].
    pub(super) async fn wait_for_poll(&self) {
        self.wake_member.notified().await;
    }

    /// Sets whether the member is leaving: true when the application unsubscribes, false once the
    /// member has left.
    pub(super) fn set_leaving(&self, leaving: bool) {
        let mut state = self.state.lock();
        state.leaving = leaving;
        if leaving && state.pause_requested && !state.pause_granted {
            state.pause_granted = true;
            self.pause_granted.notify_one();
        }
    }

    /// Requests a pause and waits until it is granted, which means that the application has
    /// processed all records that it received. `wake_polls` wakes a poll that is waiting for
    /// records.
    pub(super) async fn pause_for_rebalance<'a>(&'a self, wake_polls: &'a Notify) -> RebalancePauseGuard<'a> {
        let guard = RebalancePauseGuard { gate: self, wake_polls };
        {
            let mut state = self.state.lock();
            state.pause_requested = true;
            state.pause_granted = state.leaving;
        }
        wake_polls.notify_waiters();
        while !self.state.lock().pause_granted {
            self.pause_granted.notified().await;
        }
        guard
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    #[test]
    fn a_rebalance_pause_is_granted_by_a_poll_and_withholds_records_until_it_ends() {
        let (gate, wake_polls) = (PollGate::new(Instant::now()), Notify::new());
        assert!(gate.on_poll(Instant::now()) == Access::Open);
        let poll = wake_polls.notified();
        let mut pending = Box::pin(gate.pause_for_rebalance(&wake_polls));
        assert!(pending.as_mut().now_or_never().is_none(), "the application has not polled yet");
        assert!(poll.now_or_never().is_some(), "a waiting poll is woken");
        assert!(gate.on_poll(Instant::now()) == Access::Suspended);
        let guard = pending.now_or_never().expect("granted");
        assert!(gate.on_poll(Instant::now()) == Access::Suspended);
        drop(guard);
        assert!(gate.on_poll(Instant::now()) == Access::Open);
    }

    #[test]
    fn unsubscribing_grants_the_pause_and_withholds_records_until_the_member_has_left() {
        let (gate, wake_polls) = (PollGate::new(Instant::now()), Notify::new());
        let mut pending = Box::pin(gate.pause_for_rebalance(&wake_polls));
        assert!(pending.as_mut().now_or_never().is_none());
        gate.set_leaving(true);
        drop(pending.now_or_never().expect("granted"));
        assert!(gate.on_poll(Instant::now()) == Access::Suspended);
        assert!(gate.pause_for_rebalance(&wake_polls).now_or_never().is_some());
        gate.set_leaving(false);
        assert!(gate.on_poll(Instant::now()) == Access::Open);
        assert!(gate.pause_for_rebalance(&wake_polls).now_or_never().is_none());
    }

    #[test]
    fn cancelling_a_pause_leaves_the_gate_open() {
        let (gate, wake_polls) = (PollGate::new(Instant::now()), Notify::new());
        let mut pending = Box::pin(gate.pause_for_rebalance(&wake_polls));
        assert!(pending.as_mut().now_or_never().is_none());
        assert!(gate.on_poll(Instant::now()) == Access::Suspended);
        drop(pending);
        assert!(gate.on_poll(Instant::now()) == Access::Open);
    }
}
