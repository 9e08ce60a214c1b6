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

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use parking_lot::{Condvar, Mutex};

use crate::sync_scheduler::SyncScheduler;

type Task = Box<dyn FnOnce() + Send>;

/// Number of threads in each group that does disk I/O. Concurrent syncs let the file system merge
/// its journal commits; concurrent reads let the disk reorder them.
const IO_THREADS_PER_GROUP: usize = 4;

/// The sync, I/O and compute threads. Cheap to clone; `stop` shuts them down.
#[derive(Debug, Clone)]
pub struct Pool {
    sync_workers: Arc<WorkerGroup>,
    io_workers: Arc<WorkerGroup>,
    compute_workers: Arc<WorkerGroup>,
    pub(crate) sync_scheduler: SyncScheduler,
}

/// A few threads that share one queue.
#[derive(Debug)]
struct WorkerGroup {
    queue: Arc<Queue>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

struct Queue {
    tasks: Mutex<Tasks>,
    /// One for each thread.
    wakeups: Vec<Condvar>,
}

#[derive(Default)]
struct Tasks {
    waiting: VecDeque<Task>,
    /// The sleeping threads. The last one is woken first, so that a light load uses the stack and
    /// the heap of a single thread.
    idle_threads: Vec<usize>,
    /// No more tasks are accepted.
    shutdown: bool,
}

impl Pool {
    pub fn start() -> std::io::Result<Pool> {
        // At least two, so that one long computation does not block all others.
        let cores = thread::available_parallelism().map_or(2, |cores| cores.get().max(2));
        Ok(Pool {
            sync_workers: Arc::new(WorkerGroup::start("sync", IO_THREADS_PER_GROUP)?),
            io_workers: Arc::new(WorkerGroup::start("disk", IO_THREADS_PER_GROUP)?),
            compute_workers: Arc::new(WorkerGroup::start("compute", cores)?),
            sync_scheduler: SyncScheduler::default(),
        })
    }

    /// Runs a sync, or a task that ends with a sync and is short otherwise.
    pub fn sync(&self, task: impl FnOnce() + Send + 'static) {
        self.sync_workers.run(Box::new(task));
    }

    /// On a background thread, waits until a disk read would not delay a sync that a client is
    /// waiting for.
    pub fn wait_before_background_read(&self) {
        if crate::background::is_background_thread() {
            self.sync_scheduler.wait_for_small_syncs();
        }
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
        let has_exited = |group: &WorkerGroup| group.threads.lock().iter().any(JoinHandle::is_finished);
        has_exited(&self.sync_workers) || has_exited(&self.io_workers) || has_exited(&self.compute_workers)
    }

    /// Finishes the queued tasks, then stops the threads.
    pub fn stop(&self) {
        self.compute_workers.stop();
        self.io_workers.stop();
        self.sync_workers.stop();
    }
}

impl WorkerGroup {
    fn start(name: &str, threads: usize) -> std::io::Result<WorkerGroup> {
        let wakeups = (0..threads).map(|_| Condvar::new()).collect();
        let queue = Arc::new(Queue { tasks: Mutex::default(), wakeups });
        let threads = (0..threads)
            .map(|thread_index| {
                let queue = queue.clone();
                let run = move || std::iter::from_fn(|| queue.next(thread_index)).for_each(|task| task());
                thread::Builder::new().name(format!("leat-{name}-{thread_index}")).spawn(run)
            })
            .collect::<Result<_, _>>()?;
        Ok(WorkerGroup { queue, threads: Mutex::new(threads) })
    }

    fn run(&self, task: Task) {
        let mut tasks = self.queue.tasks.lock();
        if !tasks.shutdown {
            tasks.waiting.push_back(task);
            let idle_thread = tasks.idle_threads.pop();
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
        for thread in self.threads.lock().drain(..) {
            let _ = thread.join();
        }
    }
}

impl Queue {
    /// Waits for a task; `None` once the queue is empty and shut down.
    fn next(&self, thread_index: usize) -> Option<Task> {
        let mut tasks = self.tasks.lock();
        while tasks.waiting.is_empty() && !tasks.shutdown {
            // `parking_lot` has no spurious wakeups, so no thread is listed twice.
            tasks.idle_threads.push(thread_index);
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
                while group.queue.tasks.lock().idle_threads.len() < 4 {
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
        for _ in 0..10 * IO_THREADS_PER_GROUP {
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
