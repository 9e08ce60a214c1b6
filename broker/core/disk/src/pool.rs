//! Thread pools for work that would block a shard, other than writes: one for syncs and
//! checkpoints, one for opening, deleting and reading, and one for CPU-bound work.
//!
//! They are separate so that no sync waits for reads, of which a catching-up replica can cause
//! many, and neither waits for a computation. The queues are unbounded: every caller has at most
//! one task in progress per partition or connection.
//!
//! A waiting thread sleeps immediately. Most channels yield first, in case a message arrives soon,
//! but a thread that yields to idle-priority work may get the CPU back only at the next tick,
//! milliseconds later. A sleeping thread is woken within microseconds.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

type Task = Box<dyn FnOnce() + Send>;

/// Concurrent syncs share the file system's commits and the disk's flushes, so there can be many on any
/// machine. Threads start as they are needed.
const SYNC_THREADS_MIN: usize = 64;
const IO_THREADS_PER_CORE: usize = 4;

/// Maximum time a background read waits for the journal, which may never let up, and how often it polls.
const READ_WAIT_MAX: Duration = Duration::from_millis(2);
const READ_POLL_INTERVAL: Duration = Duration::from_micros(50);

/// The sync, I/O and compute threads. Cheap to clone; `stop` shuts them down.
#[derive(Debug, Clone)]
pub struct Pool {
    sync_workers: Arc<WorkerGroup>,
    io_workers: Arc<WorkerGroup>,
    compute_workers: Arc<WorkerGroup>,
    is_committing: Arc<AtomicBool>,
    has_panicked: Arc<AtomicBool>,
}

/// Threads that share one queue.
#[derive(Debug)]
struct WorkerGroup {
    queue: Arc<Queue>,
}

struct Queue {
    name: &'static str,
    threads: Mutex<Vec<JoinHandle<()>>>,
    tasks: Mutex<Tasks>,
    /// One for each thread.
    wakeups: Vec<Condvar>,
}

#[derive(Default)]
struct Tasks {
    waiting: VecDeque<Task>,
    /// The sleeping threads. The lowest is woken first, so that a light load uses the stack and
    /// the heap of a single thread.
    idle_threads: BTreeSet<usize>,
    /// No more tasks are accepted.
    shutdown: bool,
}

impl Pool {
    pub fn start() -> std::io::Result<Pool> {
        // At least two, so that one long computation does not block all others.
        let cores = thread::available_parallelism().map_or(2, |cores| cores.get().max(2));
        Ok(Pool {
            sync_workers: Arc::new(WorkerGroup::start("sync", SYNC_THREADS_MIN.max(IO_THREADS_PER_CORE * cores))?),
            io_workers: Arc::new(WorkerGroup::start("disk", IO_THREADS_PER_CORE * cores)?),
            compute_workers: Arc::new(WorkerGroup::start("compute", cores)?),
            is_committing: Arc::default(),
            has_panicked: Arc::default(),
        })
    }

    /// Runs a sync, or a task that ends with a sync and is short otherwise.
    pub fn sync(&self, task: impl FnOnce() + Send + 'static) {
        self.sync_workers.run(Box::new(task));
    }

    /// On a background thread, waits until a disk read would not delay a sync that a client is
    /// waiting for.
    pub fn wait_before_background_read(&self) {
        let deadline = Instant::now() + READ_WAIT_MAX;
        while crate::background::is_background_thread()
            && self.is_committing.load(Ordering::Relaxed)
            && Instant::now() < deadline
        {
            thread::sleep(READ_POLL_INTERVAL);
        }
    }

    /// Runs a commit of the journal, which background reads wait for.
    pub(crate) fn before_background_reads<R>(&self, commit: impl FnOnce() -> R) -> R {
        self.is_committing.store(true, Ordering::Relaxed);
        let result = commit();
        self.is_committing.store(false, Ordering::Relaxed);
        result
    }

    /// Starts a thread of its own, whose panic counts as one of the pool.
    pub(crate) fn spawn_watched(
        &self,
        name: String,
        run: impl FnOnce() + Send + 'static,
    ) -> std::io::Result<JoinHandle<()>> {
        let has_panicked = self.has_panicked.clone();
        let run = move || _ = has_panicked.fetch_or(catch_unwind(AssertUnwindSafe(run)).is_err(), Ordering::Relaxed);
        thread::Builder::new().name(name).spawn(run)
    }

    /// Runs a task on the I/O threads: opening, deleting or reading. After `stop` it is dropped.
    pub fn spawn(&self, task: impl FnOnce() + Send + 'static) {
        self.io_workers.run(Box::new(task));
    }

    /// Runs a long CPU-bound task. After `stop` it is dropped.
    pub fn compute(&self, task: impl FnOnce() + Send + 'static) {
        self.compute_workers.run(Box::new(task));
    }

    /// Whether a thread has panicked. A caller waiting for that thread's task would wait forever.
    pub fn has_panicked(&self) -> bool {
        let has_exited = |group: &WorkerGroup| group.queue.threads.lock().iter().any(JoinHandle::is_finished);
        self.has_panicked.load(Ordering::Relaxed)
            || has_exited(&self.sync_workers)
            || has_exited(&self.io_workers)
            || has_exited(&self.compute_workers)
    }

    /// Finishes the queued tasks, then stops the threads.
    pub fn stop(&self) {
        self.compute_workers.stop();
        self.io_workers.stop();
        self.sync_workers.stop();
    }
}

impl WorkerGroup {
    fn start(name: &'static str, threads_max: usize) -> std::io::Result<WorkerGroup> {
        let wakeups = (0..threads_max).map(|_| Condvar::new()).collect();
        let queue = Arc::new(Queue { name, threads: Mutex::default(), tasks: Mutex::default(), wakeups });
        queue.add_thread()?;
        Ok(WorkerGroup { queue })
    }

    fn run(&self, task: Task) {
        let mut tasks = self.queue.tasks.lock();
        if !tasks.shutdown {
            tasks.waiting.push_back(task);
            let idle_thread = tasks.idle_threads.pop_first();
            drop(tasks);
            if let Some(thread_index) = idle_thread {
                self.queue.wakeups[thread_index].notify_one();
            }
        }
    }

    fn stop(&self) {
        self.queue.tasks.lock().shutdown = true;
        for wakeup in &self.queue.wakeups {
            wakeup.notify_one();
        }
        let threads = std::mem::take(&mut *self.queue.threads.lock());
        for thread in threads {
            let _ = thread.join();
        }
    }
}

impl Queue {
    /// Each thread starts the next before its first task, so that one is always spare. A caller does
    /// not, because the new thread would inherit its priority.
    fn add_thread(self: &Arc<Self>) -> std::io::Result<()> {
        let mut threads = self.threads.lock();
        let (queue, index) = (self.clone(), threads.len());
        if index == self.wakeups.len() || self.tasks.lock().shutdown {
            return Ok(());
        }
        let run = move || {
            let mut tasks = std::iter::from_fn(|| queue.next(index)).peekable();
            if let Some(Err(error)) = tasks.peek().map(|_| queue.add_thread()) {
                tracing::warn!(%error, "cannot start another {} thread", queue.name);
            }
            tasks.for_each(|task| task());
        };
        threads.push(thread::Builder::new().name(format!("leat-{}-{index}", self.name)).spawn(run)?);
        Ok(())
    }

    /// Waits for a task; `None` once the queue is empty and shut down.
    fn next(&self, thread_index: usize) -> Option<Task> {
        let mut tasks = self.tasks.lock();
        while tasks.waiting.is_empty() && !tasks.shutdown {
            tasks.idle_threads.insert(thread_index);
            self.wakeups[thread_index].wait(&mut tasks);
        }
        tasks.waiting.pop_front()
    }
}

impl fmt::Debug for Queue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Queue").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::{Barrier, mpsc};
    use std::time::Duration;

    use super::*;

    #[test]
    fn tasks_use_only_as_many_threads_as_run_at_once() {
        let group = WorkerGroup::start("test", 4).unwrap();
        for concurrency in [1, 4, 2] {
            let (barrier, (sender, ids)) = (Arc::new(Barrier::new(concurrency)), mpsc::channel());
            let mut used = HashSet::new();
            for _ in 0..5 {
                let started = group.queue.threads.lock().len();
                while group.queue.tasks.lock().idle_threads.len() < started {
                    thread::sleep(Duration::from_millis(1));
                }
                for _ in 0..concurrency {
                    let (barrier, sender) = (barrier.clone(), sender.clone());
                    group.run(Box::new(move || {
                        barrier.wait();
                        sender.send(thread::current().id()).unwrap();
                    }));
                }
                used.extend((0..concurrency).map(|_| ids.recv_timeout(Duration::from_secs(60)).unwrap()));
            }
            assert_eq!(used.len(), concurrency);
        }
        group.stop();
    }

    #[test]
    fn a_sync_is_not_blocked_by_reads() {
        let pool = Pool::start().unwrap();
        let gate = Arc::new(Mutex::new(()));
        let gate_guard = gate.lock();
        for _ in 0..2 * pool.io_workers.queue.wakeups.len() {
            let gate = gate.clone();
            pool.spawn(move || drop(gate.lock()));
        }
        let (done, synced) = mpsc::channel();
        pool.sync(move || done.send(()).unwrap());
        assert_eq!(synced.recv_timeout(Duration::from_secs(60)), Ok(()));
        drop(gate_guard);
        pool.stop();
    }
}
