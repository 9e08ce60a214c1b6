//! What each pipeline and query uses on this broker, and the memory that they share.
//!
//! ```text
//!   MemoryPool ── Account (one per statement) ── Reservation (one per buffer or stage)
//! ```
//!
//! A lack of memory delays or cancels a statement. It never changes what a pipeline emits.

mod kernel;
mod plans;
mod pool;
mod process;
mod queue;
mod reservation;
mod spill_permit;
#[cfg(test)]
mod tests;

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use leat_values::guard::{self, Interruption};
use tokio::sync::Notify;

pub use self::kernel::set_cgroup;
pub use self::plans::source_bytes;
pub use self::pool::MemoryPool;
pub use self::process::{machine_bytes, set_allocator_purge};
pub use self::reservation::Reservation;
pub use self::spill_permit::SpillPermit;

/// Each time that a value grows by this much, the process is measured before it continues.
const LARGE_VALUE_BYTES: u64 = 4 << 20;

/// Why a statement must stop.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Cancellation(pub String);

/// The resources of one query, or of the leaders or the standbys of one pipeline, on this broker.
#[derive(Debug)]
pub struct Account {
    pool: Arc<MemoryPool>,
    /// The pipeline's number; `None` for a query.
    pipeline: Option<u64>,
    is_standby: bool,
    /// Shared by a pipeline's leaders and standbys.
    cpu_nanos: Arc<AtomicU64>,
    reserved_bytes: AtomicU64,
    state_memory_bytes: AtomicU64,
    disk_bytes: AtomicU64,
    cancellation: OnceLock<Cancellation>,
    cancelled: Notify,
    /// The requests beyond its share of the pool.
    queue: Arc<queue::WaitQueue>,
}

impl Account {
    fn new(pool: Arc<MemoryPool>, pipeline: Option<u64>) -> Account {
        Account {
            pool,
            pipeline,
            is_standby: false,
            cpu_nanos: Arc::default(),
            reserved_bytes: AtomicU64::new(0),
            state_memory_bytes: AtomicU64::new(0),
            disk_bytes: AtomicU64::new(0),
            cancellation: OnceLock::new(),
            cancelled: Notify::new(),
            queue: Arc::default(),
        }
    }

    /// The pipeline's number; `None` for a query.
    pub fn pipeline(&self) -> Option<u64> {
        self.pipeline
    }

    /// The account of this pipeline's standbys, whose cancellation leaves its leaders running.
    pub(crate) fn standbys(&self) -> Arc<Account> {
        let accounts = self.pipeline.map(|number| self.pool.accounts_of(number)).unwrap_or_default();
        let current =
            accounts.into_iter().find(|it| it.is_standby && it.cpu_key() == self.cpu_key() && it.check().is_ok());
        current.unwrap_or_else(|| {
            let account = Account::new(self.pool.clone(), self.pipeline);
            self.pool.register(Account { is_standby: true, cpu_nanos: self.cpu_nanos.clone(), ..account })
        })
    }

    /// Accounts with the same key have one share of the CPU.
    pub(crate) fn cpu_key(&self) -> usize {
        Arc::as_ptr(&self.cpu_nanos).addr()
    }

    pub fn pool(&self) -> &MemoryPool {
        &self.pool
    }

    /// Runs a slice of work, and interrupts it within a row if the account is cancelled or a value
    /// does not fit into memory.
    pub(crate) fn run_guarded<R>(self: &Arc<Self>, work: impl FnOnce() -> R) -> Result<R, Cancellation> {
        let (account, mut largest) = (self.clone(), self.reservation());
        let check = move |bytes: usize| {
            let (bytes, pool) = (bytes as u64, &account.pool);
            let has_grown = bytes >= largest.bytes() + LARGE_VALUE_BYTES;
            if bytes > pool.limit_bytes() || (has_grown && !pool.monitor.can_allocate(bytes)) {
                account.cancel(format!(
                    "one of its values, groups or batches needs {} MiB of memory, more than this broker has for it: \
                     raise leat.memory.bytes, or build smaller lists and strings",
                    bytes.div_ceil(1 << 20)
                ));
            } else if has_grown {
                largest.set(bytes);
            }
            pool.check_process();
            account.check().map_err(|Cancellation(reason)| Interruption(reason))
        };
        guard::run(check, work).map_err(|Interruption(reason)| Cancellation(reason))
    }

    /// Charges a slice of work. Since work allocates, this also checks the process's memory.
    pub fn add_cpu_time(&self, time: Duration) {
        self.cpu_nanos.fetch_add(u64::try_from(time.as_nanos()).unwrap_or(0), Relaxed);
        self.pool.check_process();
    }

    pub fn cpu_time(&self) -> Duration {
        Duration::from_nanos(self.cpu_nanos.load(Relaxed))
    }

    /// The buffers, and the state that is in memory.
    pub fn memory_bytes(&self) -> u64 {
        self.reserved_bytes.load(Relaxed) + self.state_memory_bytes.load(Relaxed)
    }

    /// The state that is spilled to files.
    pub fn disk_bytes(&self) -> u64 {
        self.disk_bytes.load(Relaxed)
    }

    /// Makes the statement stop before its next slice. The first reason stays.
    pub fn cancel(&self, reason: impl Into<String>) {
        self.cancellation.get_or_init(|| Cancellation(reason.into()));
        self.cancelled.notify_waiters();
    }

    /// Fails once the account is cancelled.
    pub fn check(&self) -> Result<(), Cancellation> {
        self.cancellation.get().cloned().map_or(Ok(()), Err)
    }

    /// Completes once the account is cancelled.
    pub async fn cancelled(&self) -> Cancellation {
        loop {
            let notified = self.cancelled.notified();
            if let Err(cancellation) = self.check() {
                return cancellation;
            }
            notified.await;
        }
    }
}
