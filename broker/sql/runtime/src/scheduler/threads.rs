//! The scheduler's threads. Linux lets a thread lower its priority but not raise it again, so each
//! priority has threads of its own, which take slices from the same queue.
//!
//! A thread of idle priority never locks that queue, because it could starve with the lock. Another
//! thread takes its slices for it.

use std::iter::repeat_n;
use std::sync::{Arc, mpsc};
use std::time::Duration;
use std::{fmt, io, thread};

use leat_disk::background::IdlePool;
use leat_storage::quarantine::abort;
use parking_lot::{Condvar, Mutex, MutexGuard};
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::Notify;

use super::Priority;
use super::queue::FairQueue;
use super::slice_memory::RunningSlice;
use crate::PLANNER_STACK_BYTES;
use crate::account::Account;

/// With this nice value, a thread gets a quarter of a core that the log could use entirely.
const NICE_INCREMENT: i32 = 5;

type Work = Box<dyn FnOnce(&Account) + Send>;

struct Job {
    account: Arc<Account>,
    work: Work,
}

struct State {
    queue: FairQueue<Job>,
    running: Vec<Arc<RunningSlice>>,
    cpu_share: f64,
    is_stopping: bool,
}

/// A thread per core, shared fairly between accounts.
pub struct Scheduler {
    cores: usize,
    state: Mutex<State>,
    /// By priority.
    job_available: [Condvar; 2],
    busy: Notify,
}

impl fmt::Debug for Scheduler {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Scheduler").field("cores", &self.cores).finish_non_exhaustive()
    }
}

/// Ends the scheduler's threads when it is dropped, without waiting for their slices.
#[derive(Debug)]
pub(crate) struct Threads(Arc<Scheduler>);

impl Drop for Threads {
    fn drop(&mut self) {
        self.0.state.lock().is_stopping = true;
        for condvar in &self.0.job_available {
            condvar.notify_all();
        }
    }
}

impl Scheduler {
    /// No account gets all threads of normal priority, so one that overruns its slices blocks no
    /// other. So there is one more of them than there are cores.
    pub(crate) fn new(cores: usize) -> Arc<Scheduler> {
        let cores = cores.max(1);
        let queue = FairQueue::new(cores);
        Arc::new(Scheduler {
            cores,
            state: Mutex::new(State { queue, running: Vec::new(), cpu_share: 1.0, is_stopping: false }),
            job_available: Default::default(),
            busy: Notify::new(),
        })
    }

    /// How many slices of one account can run at once.
    pub fn cores(&self) -> usize {
        self.cores
    }

    /// Starts the threads. Until then, slices wait.
    pub(crate) fn start(self: &Arc<Self>) -> io::Result<Threads> {
        let background_count = self.cores.max(2);
        let idle_pool = IdlePool::start("leat-backlog", background_count)?.with_stack_bytes(PLANNER_STACK_BYTES);
        let (threads, idle_pool) = (Threads(self.clone()), Arc::new(idle_pool));
        for priority in
            repeat_n(Priority::Normal, self.cores + 1).chain(repeat_n(Priority::Background, background_count))
        {
            let (scheduler, idle_pool) = (self.clone(), idle_pool.clone());
            let builder = thread::Builder::new().name("leat-operators".into()).stack_size(PLANNER_STACK_BYTES);
            builder.spawn(move || scheduler.serve(priority, &idle_pool))?;
        }
        Ok(threads)
    }

    /// Sets the share of one core that background slices get on a busy machine.
    pub(crate) fn set_cpu_share(&self, cpu_share: f64) {
        self.state.lock().cpu_share = cpu_share;
    }

    pub(crate) fn running_slices(&self) -> Vec<Arc<RunningSlice>> {
        self.state.lock().running.clone()
    }

    /// Completes once a slice is queued or in progress. It has a single caller.
    pub(crate) async fn wait_until_busy(&self) {
        let is_idle = self.state.lock().queue.is_idle();
        if is_idle {
            self.busy.notified().await;
        }
    }

    pub(super) fn submit(&self, account: Arc<Account>, priority: Priority, work: Work) {
        let mut state = self.state.lock();
        if state.is_stopping {
            return;
        }
        // A thread that finishes one of the account's slices takes the next one.
        let must_wait = priority == Priority::Normal && state.queue.is_at_limit(account.cpu_key());
        state.queue.push(account.cpu_key(), priority, Job { account, work });
        drop(state);
        if !must_wait {
            self.job_available[priority as usize].notify_one();
        }
        self.busy.notify_one();
    }

    /// The main loop of a thread.
    fn serve(&self, priority: Priority, idle_pool: &IdlePool) {
        // On Linux, this affects only the calling thread.
        if let Err(error) = rustix::process::nice(NICE_INCREMENT) {
            tracing::debug!(%error, "could not lower the priority of a thread");
        }
        let mut state = self.state.lock();
        loop {
            while let Some((key, Job { account, work })) = state.queue.pop(priority) {
                let (slice, cpu_share) = (RunningSlice::new(account), state.cpu_share);
                state.running.push(slice.clone());
                let cpu_time = MutexGuard::unlocked(&mut state, || {
                    let cpu_time = match priority {
                        Priority::Normal => run(&slice, work),
                        Priority::Background => run_in_background(idle_pool, cpu_share, slice.clone(), work),
                    };
                    slice.account.add_cpu_time(cpu_time);
                    cpu_time
                });
                state.running.retain(|other| !Arc::ptr_eq(other, &slice));
                state.queue.finish(key, priority, cpu_time);
            }
            if state.is_stopping {
                return;
            }
            self.job_available[priority as usize].wait(&mut state);
        }
    }
}

/// Returns the slice's CPU time.
fn run(slice: &RunningSlice, work: Work) -> Duration {
    let before = thread_cpu_time();
    slice.attach_to_current_thread();
    abort::set_owner(slice.account.pipeline().and_then(|number| usize::try_from(number).ok()));
    work(&slice.account);
    abort::set_owner(None);
    thread_cpu_time().saturating_sub(before)
}

/// Like [`run`], on a thread of idle priority unless those get less than their share.
fn run_in_background(idle_pool: &IdlePool, cpu_share: f64, slice: Arc<RunningSlice>, work: Work) -> Duration {
    let ((sender, jobs), (reply, result)) = (mpsc::channel::<(Arc<RunningSlice>, Work)>(), mpsc::channel());
    // The work follows separately, so that it is not lost if no thread can be started.
    let serve = move || {
        if let Ok((slice, work)) = jobs.recv() {
            let _ = reply.send(run(&slice, work));
        }
    };
    if idle_pool.is_starved() || idle_pool.spawn(cpu_share, serve).is_err() {
        let cpu_time = run(&slice, work);
        idle_pool.reduce_deficit(cpu_share, cpu_time);
        return cpu_time;
    }
    let _ = sender.send((slice, work));
    result.recv().unwrap_or_default()
}

fn thread_cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}
