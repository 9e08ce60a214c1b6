//! Takes memory from the pool, and returns it on drop.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::queue::Overdraft;
use super::{Account, Cancellation};

/// How long a small overdraft keeps the next request waiting.
const OVERDRAFT_TIMEOUT: Duration = Duration::from_millis(500);

/// A part of an account's memory.
#[derive(Debug)]
#[must_use]
pub struct Reservation {
    account: Arc<Account>,
    bytes: u64,
    state_memory_bytes: u64,
    disk_bytes: u64,
    overdraft: Option<Overdraft>,
}

impl Account {
    /// An empty reservation, for memory that is measured after it was allocated.
    pub fn reservation(self: &Arc<Self>) -> Reservation {
        Reservation { account: self.clone(), bytes: 0, state_memory_bytes: 0, disk_bytes: 0, overdraft: None }
    }

    fn charge(self: &Arc<Self>, bytes: u64) -> Reservation {
        let mut reservation = self.reservation();
        reservation.set(bytes);
        reservation
    }

    /// Reserves memory if that needs no wait. An account that uses little never waits for others.
    pub fn try_reserve(self: &Arc<Self>, bytes: u64) -> Option<Reservation> {
        let is_guaranteed = bytes == 0 || self.reserved_bytes.load(Relaxed) + bytes <= self.pool.guaranteed_bytes();
        let fits = || !self.has_full_share() && bytes <= self.pool.free_bytes() && self.pool.queue.is_empty();
        (is_guaranteed || fits()).then(|| self.charge(bytes))
    }

    /// With half of the pool, an account waits only for itself. If it is slow or blocked, it then
    /// does not hold up the others.
    fn has_full_share(&self) -> bool {
        self.reserved_bytes.load(Relaxed) >= self.pool.limit_bytes() / 2
    }

    /// Waits for the memory of a unit of work. The caller may hold other reservations: the wait
    /// always ends. A request that can never fit cancels the account.
    pub async fn reserve(self: &Arc<Self>, bytes: u64) -> Result<Reservation, Cancellation> {
        if bytes > self.pool.request_bytes_max() {
            self.cancel(format!(
                "it needs {bytes} bytes of memory at once, and this broker allows {}: raise leat.memory.bytes",
                self.pool.request_bytes_max()
            ));
        }
        self.check()?;
        if let Some(reservation) = self.try_reserve(bytes) {
            return Ok(reservation);
        }
        let grant = |overdraft| self.grant(bytes, overdraft);
        let queue = if self.has_full_share() { &self.queue } else { &self.pool.queue };
        let fits = || !self.has_full_share() && bytes <= self.pool.free_bytes();
        // Overdrafts last longer the larger they and the earlier ones are, so their sum grows slowly.
        let timeout = || {
            let limit = self.pool.limit_bytes();
            let excess_bytes = self.pool.reserved_bytes().saturating_sub(limit).min(limit);
            OVERDRAFT_TIMEOUT * (1 + ((2 * bytes + excess_bytes) * 8 / limit) as u32)
        };
        tokio::select! {
            reservation = queue.admit(fits, timeout, grant) => Ok(reservation),
            cancellation = self.cancelled() => Err(cancellation),
        }
    }

    /// Waits only until this account is within a quarter of the pool. It is for work that another
    /// broker awaits with memory of its own: in the common queue, two brokers would block each other.
    pub(crate) async fn reserve_for_peer(self: &Arc<Self>, bytes: u64) -> Reservation {
        let fits = || self.reserved_bytes.load(Relaxed) + bytes <= self.pool.limit_bytes() / 4;
        self.queue.admit(fits, || OVERDRAFT_TIMEOUT, |overdraft| self.grant(bytes, overdraft)).await
    }

    fn grant(self: &Arc<Self>, bytes: u64, overdraft: Option<Overdraft>) -> Reservation {
        let mut reservation = self.charge(bytes);
        reservation.overdraft = overdraft;
        reservation
    }

    /// Reserves at most a quarter of the free memory, for a buffer that works at any size.
    pub fn reserve_up_to(self: &Arc<Self>, bytes: u64) -> Reservation {
        self.charge(bytes.min(self.pool.free_bytes() / 4))
    }
}

impl Reservation {
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Grows to at least `bytes` if the pool has them. It takes no lock, so any thread can call it.
    pub(crate) fn try_grow_to(&mut self, bytes: u64) -> bool {
        let free_bytes = if self.account.has_full_share() { 0 } else { self.account.pool.free_bytes() };
        let fits = bytes <= self.bytes + free_bytes;
        if fits {
            self.set(bytes.max(self.bytes));
        }
        fits
    }

    /// Records the size of buffers that exist. Beyond the pool's limit, new work waits.
    pub fn set(&mut self, bytes: u64) {
        let previous = self.bytes;
        replace(&self.account.reserved_bytes, &mut self.bytes, bytes);
        self.account.pool.resize(previous, bytes);
        if bytes < previous {
            self.account.queue.notify();
        }
    }

    /// Records the size of state, which spills instead of making work wait.
    pub fn set_state(&mut self, memory_bytes: u64, disk_bytes: u64) {
        replace(&self.account.state_memory_bytes, &mut self.state_memory_bytes, memory_bytes);
        replace(&self.account.disk_bytes, &mut self.disk_bytes, disk_bytes);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.set(0);
        self.set_state(0, 0);
        drop(self.overdraft.take());
    }
}

/// Changes one part of a total. A negative difference wraps around.
fn replace(total: &AtomicU64, part: &mut u64, bytes: u64) {
    total.fetch_add(bytes.wrapping_sub(std::mem::replace(part, bytes)), Relaxed);
}
