//! The scheduler's threads. Linux lets a thread lower its priority but not raise it again, so each
//! priority has threads of its own, which take slices from the same queue.

use std::sync::{Arc, OnceLock};
use std::thread::{self, ThreadId};
use std::time::{Duration, Instant};
use std::{fmt, io};

use leat_disk::background::IdlePool;
use leat_storage::quarantine::abort;
use parking_lot::{Condvar, Mutex, MutexGuard};
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::Notify;

use super::Priority;
use super::queue::FairQueue;
use crate::PLANNER_STACK_BYTES;
use crate::account::Account;

/// With this nice value, a thread gets a quarter of a core that the log could use entirely.
const NICE_INCREMENT: i32 = 5;

type Work = Box<dyn FnOnce(&Account) + Send>;

struct Job {
    account: Arc<Account>,
    requested: Priority,
    work: Work,
}

struct State {
    queue: FairQueue<Job>,
    /// The slices in progress, oldest first.
    running: Vec<(ThreadId, Arc<Account>, Instant)>,
    cpu_share: f64,
    is_stopping: bool,
}

/// A thread per core, shared fairly between accounts.
pub struct Scheduler {
    thread_count: usize,
    state: Mutex<State>,
    job_available: Condvar,
    busy: Notify,
    idle_pool: OnceLock<IdlePool>,
}

impl fmt::Debug for Scheduler {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Scheduler").field("thread_count", &self.thread_count).finish_non_exhaustive()
    }
}

/// Ends the scheduler's threads when it is dropped, without waiting for their slices.
#[derive(Debug)]
pub(crate) struct Threads(Arc<Scheduler>);

impl Drop for Threads {
    fn drop(&mut self) {
        self.0.state.lock().is_stopping = true;
        self.0.job_available.notify_all();
    }
}

impl Scheduler {
    /// No account gets all threads of normal priority, so one that overruns its slices blocks no
    /// other. That takes at least two threads.
    pub(crate) fn new(cores: usize) -> Arc<Scheduler> {
        let thread_count = cores.max(2);
        let queue = FairQueue::new(thread_count - 1);
        Arc::new(Scheduler {
            thread_count,
            state: Mutex::new(State { queue, running: Vec::new(), cpu_share: 1.0, is_stopping: false }),
            job_available: Condvar::new(),
            busy: Notify::new(),
            idle_pool: OnceLock::new(),
        })
    }

    /// Starts the threads. Until then, slices wait.
    pub(crate) fn start(self: &Arc<Self>) -> io::Result<Threads> {
        let idle_pool = IdlePool::start("leat-backlog", self.thread_count)?.with_stack_bytes(PLANNER_STACK_BYTES);
        self.idle_pool.get_or_init(|| idle_pool);
        let threads = Threads(self.clone());
        for _ in 0..self.thread_count {
            let scheduler = self.clone();
            let builder = thread::Builder::new().name("leat-operators".into()).stack_size(PLANNER_STACK_BYTES);
            builder.spawn(move || scheduler.serve())?;
        }
        Ok(threads)
    }

    /// Sets the share of one core that background slices get on a busy machine.
    pub(crate) fn set_cpu_share(&self, cpu_share: f64) {
        self.state.lock().cpu_share = cpu_share;
    }

    /// The account of the oldest slice in progress, and when that started.
    pub(crate) fn oldest_slice(&self) -> Option<(Arc<Account>, Instant)> {
        self.state.lock().running.first().map(|(_, account, started_at)| (account.clone(), *started_at))
    }

    /// Completes once a slice is queued or in progress. It has a single caller.
    pub(crate) async fn wait_until_busy(&self) {
        let is_idle = self.state.lock().queue.is_idle();
        if is_idle {
            self.busy.notified().await;
        }
    }

    pub(super) fn submit(self: &Arc<Self>, account: Arc<Account>, requested: Priority, work: Work) {
        let mut state = self.state.lock();
        if state.is_stopping {
            return;
        }
        let idle_pool = self.idle_pool.get().filter(|pool| requested == Priority::Background && !pool.is_starved());
        let is_background = idle_pool.is_some_and(|pool| {
            let scheduler = self.clone();
            let run_next = move || {
                scheduler.run_next(&mut scheduler.state.lock(), Priority::Background);
            };
            pool.spawn(state.cpu_share, run_next).is_ok()
        });
        let priority = if is_background { Priority::Background } else { Priority::Normal };
        state.queue.push(Arc::as_ptr(&account).addr(), priority, Job { account, requested, work });
        drop(state);
        if !is_background {
            self.job_available.notify_one();
        }
        self.busy.notify_one();
    }

    /// The main loop of a thread of normal priority.
    fn serve(&self) {
        // On Linux, this affects only the calling thread.
        if let Err(error) = rustix::process::nice(NICE_INCREMENT) {
            tracing::debug!(%error, "could not lower the priority of a thread");
        }
        let mut state = self.state.lock();
        loop {
            while self.run_next(&mut state, Priority::Normal) {}
            if state.is_stopping {
                return;
            }
            self.job_available.wait(&mut state);
        }
    }

    /// Runs the next slice, without the lock. Returns false if there is none.
    fn run_next(&self, state: &mut MutexGuard<'_, State>, priority: Priority) -> bool {
        let Some((key, Job { account, requested, work })) = state.queue.pop(priority) else { return false };
        let (id, started_at, cpu_share) = (thread::current().id(), Instant::now(), state.cpu_share);
        state.running.push((id, account.clone(), started_at));
        let cpu_time = MutexGuard::unlocked(state, || {
            let before = thread_cpu_time();
            abort::set_owner(account.pipeline().and_then(|number| usize::try_from(number).ok()));
            work(&account);
            abort::set_owner(None);
            let cpu_time = thread_cpu_time().saturating_sub(before);
            account.add_cpu_time(cpu_time);
            if let Some(idle_pool) = self.idle_pool.get().filter(|_| requested != priority) {
                idle_pool.reduce_deficit(cpu_share, cpu_time);
            }
            cpu_time
        });
        state.running.retain(|(other, ..)| *other != id);
        state.queue.finish(key, priority, cpu_time);
        true
    }
}

fn thread_cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}
