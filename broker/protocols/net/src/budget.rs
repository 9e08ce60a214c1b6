//! The memory budget of requests in flight, shared by all client connections. A connection that
//! gets no share of it stops reading, so the memory is bounded however many clients write.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{Notify, watch};

/// A limit on the total bytes of the requests in flight, and how much of it is in use.
#[derive(Debug)]
pub struct Budget {
    used_bytes: AtomicUsize,
    limit_bytes: usize,
    freed: Notify,
    waiter_count: watch::Sender<usize>,
}

/// Counts a caller as waiting, until it is dropped.
struct Waiter<'a>(&'a watch::Sender<usize>);

impl<'a> Waiter<'a> {
    fn new(count: &'a watch::Sender<usize>) -> Waiter<'a> {
        count.send_modify(|count| *count += 1);
        Waiter(count)
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

/// A share of the budget, released on drop.
#[derive(Debug)]
pub struct Permit {
    budget: Arc<Budget>,
    bytes: usize,
}

impl Budget {
    pub fn new(limit_bytes: usize) -> Arc<Budget> {
        Arc::new(Budget {
            used_bytes: AtomicUsize::new(0),
            limit_bytes,
            freed: Notify::new(),
            waiter_count: watch::Sender::new(0),
        })
    }

    /// Bytes in flight now.
    pub fn used_bytes(&self) -> usize {
        self.used_bytes.load(Ordering::Relaxed)
    }

    /// Waits until `bytes` fit into the budget, and reserves them. A request above the whole limit
    /// is admitted if nothing else is in flight.
    pub async fn acquire(self: &Arc<Self>, bytes: usize) -> Permit {
        let mut waiter = None;
        loop {
            let freed = self.freed.notified();
            tokio::pin!(freed);
            freed.as_mut().enable();
            if let Some(permit) = self.try_acquire(bytes) {
                return permit;
            }
            waiter.get_or_insert_with(|| Waiter::new(&self.waiter_count));
            freed.await;
        }
    }

    /// Completes once a caller is waiting for memory.
    pub(crate) async fn exhausted(&self) {
        // This cannot fail, because `self` holds the sender.
        let _ = self.waiter_count.subscribe().wait_for(|count| *count > 0).await;
    }

    pub fn try_acquire(self: &Arc<Self>, bytes: usize) -> Option<Permit> {
        let add_if_fits = |used_bytes: usize| {
            (used_bytes == 0 || used_bytes + bytes <= self.limit_bytes).then_some(used_bytes + bytes)
        };
        self.used_bytes.fetch_update(Ordering::AcqRel, Ordering::Acquire, add_if_fits).ok()?;
        Some(Permit { budget: self.clone(), bytes })
    }

    /// Reserves `bytes` even if they do not fit.
    pub(crate) fn charge(self: &Arc<Self>, bytes: usize) -> Permit {
        self.used_bytes.fetch_add(bytes, Ordering::AcqRel);
        Permit { budget: self.clone(), bytes }
    }

    pub(crate) fn limit_bytes(&self) -> usize {
        self.limit_bytes
    }
}

impl Permit {
    /// Changes the reservation to `bytes`, even if they do not fit.
    pub(crate) fn resize(&mut self, bytes: usize) {
        let previous_bytes = std::mem::replace(&mut self.bytes, bytes);
        if bytes >= previous_bytes {
            self.budget.used_bytes.fetch_add(bytes - previous_bytes, Ordering::AcqRel);
        } else {
            self.budget.used_bytes.fetch_sub(previous_bytes - bytes, Ordering::AcqRel);
            self.budget.freed.notify_waiters();
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.budget.used_bytes.fetch_sub(self.bytes, Ordering::AcqRel);
        self.budget.freed.notify_waiters();
    }
}
