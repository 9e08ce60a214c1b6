//! The memory of all statements on this broker.
//!
//! Work that does not fit waits, and state spills to make up for work that exceeds the limit. If the
//! process still nears its own limit, the largest accounts are cancelled.

use std::cmp::Reverse;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Weak};

use leat_metadata::Image;
use leat_state::Backend;
use leat_values::expr::pattern_memory;
use parking_lot::Mutex;

use super::Account;
use super::process::{self, Monitor, Pressure};
use super::queue::WaitQueue;
use super::spill_permit::SpillQueues;

/// Budgets shrink no further than for this much memory.
const MEMORY_BYTES_MIN: u64 = 128 << 20;

/// Cancelling a smaller account would not help the process.
const VICTIM_BYTES_MIN: u64 = 1 << 20;

/// The budget for buffers and state, and the accounts that share it.
#[derive(Debug)]
pub struct MemoryPool {
    /// The limit of the whole process.
    memory_bytes: u64,
    backend: Arc<Backend>,
    /// The backend's budget while buffers are within theirs.
    state_bytes: AtomicU64,
    reserved_bytes: AtomicU64,
    plan_bytes: AtomicU64,
    /// The evictions of regular expressions at the last warning.
    reported_evictions: AtomicU64,
    accounts: Mutex<Vec<Weak<Account>>>,
    pub(super) queue: Arc<WaitQueue>,
    pub(super) spill_queues: SpillQueues,
    pub(super) monitor: Monitor,
    is_under_pressure: AtomicBool,
}

impl MemoryPool {
    /// `memory_bytes` is `leat.memory.bytes`; 0 stands for the machine's memory.
    pub(crate) fn new(memory_bytes: u64, backend: Arc<Backend>, state_bytes: u64) -> Arc<MemoryPool> {
        let memory_bytes =
            if memory_bytes == 0 { process::machine_bytes() } else { memory_bytes.max(MEMORY_BYTES_MIN) };
        // A program that embeds the broker may have more memory than it gives to it.
        let is_process_limit = process::anonymous_bytes().unwrap_or(0) < memory_bytes;
        pattern_memory::set_limit_bytes(usize::try_from(memory_bytes / 8).unwrap_or(usize::MAX));
        Arc::new(MemoryPool {
            memory_bytes,
            backend,
            state_bytes: AtomicU64::new(state_bytes),
            reserved_bytes: AtomicU64::new(0),
            plan_bytes: AtomicU64::new(0),
            reported_evictions: AtomicU64::new(0),
            accounts: Mutex::default(),
            queue: Arc::default(),
            spill_queues: SpillQueues::default(),
            monitor: Monitor::new(if is_process_limit { memory_bytes } else { process::machine_bytes() }),
            is_under_pressure: AtomicBool::new(false),
        })
    }

    /// A new account for a query.
    pub fn query(self: &Arc<Self>) -> Arc<Account> {
        self.open(None)
    }

    /// A new account for a script's syntax tree. It is never cancelled to free memory, because a
    /// statement that makes changes cannot be interrupted.
    pub fn script(self: &Arc<Self>) -> Arc<Account> {
        Arc::new(Account::new(self.clone(), None))
    }

    /// The account that a pipeline's leaders share. A cancelled one is replaced.
    pub fn pipeline(self: &Arc<Self>, number: u64) -> Arc<Account> {
        self.find_pipeline(number).filter(|account| account.check().is_ok()).unwrap_or_else(|| self.open(Some(number)))
    }

    /// The latest account of a pipeline, if it has tasks on this broker.
    pub fn find_pipeline(&self, number: u64) -> Option<Arc<Account>> {
        self.accounts_of(number).into_iter().rfind(|account| !account.is_standby)
    }

    /// The accounts of a pipeline's leaders and standbys, oldest first.
    pub(crate) fn accounts_of(&self, number: u64) -> Vec<Arc<Account>> {
        self.accounts
            .lock()
            .iter()
            .filter_map(Weak::upgrade)
            .filter(|account| account.pipeline == Some(number))
            .collect()
    }

    fn open(self: &Arc<Self>, pipeline: Option<u64>) -> Arc<Account> {
        self.register(Account::new(self.clone(), pipeline))
    }

    pub(super) fn register(&self, account: Account) -> Arc<Account> {
        let account = Arc::new(account);
        let mut accounts = self.accounts.lock();
        accounts.retain(|account| account.strong_count() > 0);
        accounts.push(Arc::downgrade(&account));
        account
    }

    /// The limit of all reservations. With state, SQL gets a quarter of a small broker's memory.
    pub fn limit_bytes(&self) -> u64 {
        self.memory_bytes / 8
    }

    /// The sum of all reservations.
    pub fn reserved_bytes(&self) -> u64 {
        self.reserved_bytes.load(Relaxed)
    }

    /// The memory of the stored statements.
    pub fn plan_bytes(&self) -> u64 {
        self.plan_bytes.load(Relaxed)
    }

    pub(crate) fn charge_plans(&self, image: &Image) {
        self.plan_bytes.store(super::plans::estimate_bytes(image), Relaxed);
    }

    /// The reservations, and what no single account holds: plans and regular expressions.
    fn charged_bytes(&self) -> u64 {
        self.reserved_bytes() + self.plan_bytes() + pattern_memory::used_bytes() as u64
    }

    /// The process's memory that is neither charged nor the state of a graph.
    pub(crate) fn unaccounted_bytes(&self) -> u64 {
        process::anonymous_bytes().unwrap_or(0).saturating_sub(self.charged_bytes() + self.backend.memory_bytes())
    }

    /// The most that one unit of work may reserve.
    pub fn request_bytes_max(&self) -> u64 {
        2 * self.limit_bytes()
    }

    /// Whether the process is near its limit.
    pub(crate) fn is_under_pressure(&self) -> bool {
        self.is_under_pressure.load(Relaxed)
    }

    /// What can be reserved without a wait.
    pub fn free_bytes(&self) -> u64 {
        if self.is_under_pressure.load(Relaxed) { 0 } else { self.limit_bytes().saturating_sub(self.reserved_bytes()) }
    }

    /// What each account gets even from a full pool.
    pub(super) fn guaranteed_bytes(&self) -> u64 {
        self.limit_bytes() / 4 / self.accounts.lock().len().max(1) as u64
    }

    pub(super) fn resize(&self, previous_bytes: u64, bytes: u64) {
        self.reserved_bytes.fetch_add(bytes.wrapping_sub(previous_bytes), Relaxed);
        if bytes < previous_bytes {
            self.queue.notify();
        }
    }

    /// Sets the memory for the state of graphs.
    pub(crate) fn set_state_bytes(&self, bytes: u64) {
        self.state_bytes.store(bytes, Relaxed);
        self.resize_backend();
        self.check_process();
    }

    /// State gives up what is charged beyond the limit, but keeps a quarter of its memory.
    fn resize_backend(&self) {
        let bytes = self.state_bytes.load(Relaxed).min(self.memory_bytes / 2);
        let excess_bytes = match self.is_under_pressure.load(Relaxed) {
            true => bytes,
            false => self.charged_bytes().saturating_sub(self.limit_bytes()),
        };
        self.backend.set_memory_bytes(bytes.saturating_sub(excess_bytes).max(bytes / 4));
    }

    /// Measures the process, if that is due. This covers whatever reservations underestimate.
    pub(crate) fn check_process(&self) {
        if let Some(pressure) = self.monitor.poll() {
            self.relieve(pressure);
            self.report_evictions();
        }
    }

    /// Warns each time that the evictions have doubled.
    fn report_evictions(&self) {
        let evictions = pattern_memory::evictions();
        if evictions > 2 * self.reported_evictions.load(Relaxed) + 100 {
            self.reported_evictions.store(evictions, Relaxed);
            tracing::warn!(
                evictions,
                limit_bytes = self.limit_bytes(),
                "regular expressions exceed their memory, and are compiled repeatedly: raise leat.memory.bytes, or use \
                 fewer or smaller ones"
            );
        }
    }

    pub(super) fn relieve(&self, pressure: Pressure) {
        self.is_under_pressure.store(pressure != Pressure::Low, Relaxed);
        self.resize_backend();
        let Pressure::Critical { used_bytes } = pressure else { return };
        let mut accounts: Vec<_> =
            self.accounts.lock().iter().filter_map(Weak::upgrade).map(|it| (it.memory_bytes(), it)).collect();
        // If the log has taken the memory, stopping statements helps so little that it comes last.
        let sql_bytes: u64 = accounts.iter().map(|(bytes, _)| bytes).sum();
        let is_emergency = used_bytes >= self.memory_bytes / 8 * 7;
        if sql_bytes < self.memory_bytes / 16 && !is_emergency {
            return;
        }
        // The memory of cancelled accounts counts first, since it is about to be freed.
        accounts.sort_by_cached_key(|(bytes, account)| (account.check().is_ok(), !account.is_standby, Reverse(*bytes)));
        let needed_bytes = if is_emergency { sql_bytes / 8 * 7 } else { self.memory_bytes / 16 };
        let mut freed_bytes = 0;
        for (bytes, account) in accounts.into_iter().filter(|(bytes, _)| *bytes >= VICTIM_BYTES_MIN) {
            account.cancel(format!(
                "the broker was running out of memory ({} of {} MiB), and this was among its largest statements \
                 ({} MiB): raise leat.memory.bytes, or run fewer or smaller statements",
                used_bytes >> 20,
                self.memory_bytes >> 20,
                bytes >> 20
            ));
            freed_bytes += bytes;
            if freed_bytes >= needed_bytes {
                break;
            }
        }
    }
}
