//! Background work, on threads that run only while no other thread needs the CPU.
//!
//! These threads never modify files themselves: at their priority, that would block all syncs
//! (`leat_storage::fs::io_proxy`).

mod quota;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::fs::File;
use std::ops::{Deref, DerefMut};
use std::os::unix::fs::FileExt as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{io, thread};

use leat_storage::fs::io_proxy;
use parking_lot::{Condvar, Mutex};
use thread_priority::ThreadPriority;
use thread_priority::unix::{
    NormalThreadSchedulePolicy, ThreadSchedulePolicy, set_thread_priority_and_policy, thread_native_id,
};
use tokio::sync::oneshot;

use self::quota::CpuQuota;

/// The CPU time deficit is how much less CPU time the background threads got than their jobs'
/// shares. Above this value, callers run the work themselves. Below it, work waits, since other
/// threads may be busy only briefly.
const CPU_DEFICIT_MAX: Duration = Duration::from_millis(50);

/// How long a job runs before it yields.
const YIELD_INTERVAL: Duration = Duration::from_micros(100);

/// A job whose yield takes this long does not yield again: on a CPU that is always busy, Linux
/// delays it more each time.
const SLOW_YIELD_THRESHOLD: Duration = Duration::from_millis(5);

thread_local! {
    /// When the job on this thread last yielded; `None` if it does not yield.
    static LAST_YIELD: Cell<Option<Instant>> = const { Cell::new(None) };
    /// The container's CPU quota; set only on background threads.
    static QUOTA: RefCell<Option<CpuQuota>> = const { RefCell::new(None) };
}

/// An idle thread exits after this time. When the process is killed, its background threads exit
/// slowly if the CPUs are busy, and the process holds its ports until all have exited.
const THREAD_IDLE_TIMEOUT: Duration = Duration::from_secs(1);

const STACK_BYTES: usize = 2 << 20;

/// A job, and the minimum share of a CPU that it should get.
type Job = (Box<dyn FnOnce() + Send>, f64);

/// A few threads under Linux's `SCHED_IDLE` policy. Any other thread that wakes up preempts them
/// immediately. With a merely niced thread it would have to wait until the end of a time slice,
/// which is longer than a produce takes. But if all CPUs are always busy, an idle thread gets
/// almost no time, and leaving the idle policy needs privileges. The pool therefore tracks its CPU
/// time deficit, and the callers' threads make up for it.
#[derive(Debug)]
pub struct IdlePool {
    name: String,
    threads_max: usize,
    stack_bytes: usize,
    io_proxy: io_proxy::IoProxy,
    shared: Arc<Shared>,
}

/// The state that the threads share.
#[derive(Debug, Default)]
struct Shared {
    queue: Mutex<JobQueue>,
    job_available: Condvar,
    deficit: Mutex<Duration>,
}

#[derive(Default)]
struct JobQueue {
    jobs: VecDeque<Job>,
    threads: usize,
    /// Number of threads waiting for a job.
    idle_threads: usize,
    shutdown: bool,
}

impl std::fmt::Debug for JobQueue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} jobs, {} threads", self.jobs.len(), self.threads)
    }
}

impl Drop for IdlePool {
    fn drop(&mut self) {
        self.shared.queue.lock().shutdown = true;
        self.shared.job_available.notify_all();
    }
}

impl IdlePool {
    /// Starts a pool of at most `threads_max` threads, which exist only while there is work. An I/O
    /// proxy thread at the caller's priority modifies files for them.
    pub fn start(name: &str, threads_max: usize) -> io::Result<Self> {
        let io_proxy = io_proxy::IoProxy::start(&format!("{name}-io"))?;
        Ok(Self { name: name.to_owned(), threads_max, stack_bytes: STACK_BYTES, io_proxy, shared: Arc::default() })
    }

    /// Sets the size of the threads' stacks.
    pub fn with_stack_bytes(mut self, stack_bytes: usize) -> Self {
        self.stack_bytes = stack_bytes;
        self
    }

    /// Queues work for a background thread, even if the pool [is starved](Self::is_starved).
    pub fn spawn(&self, cpu_share: f64, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
        self.send((Box::new(work), cpu_share))
    }

    /// Records that background work has run on another thread.
    pub fn reduce_deficit(&self, cpu_share: f64, run_time: Duration) {
        let mut deficit = self.shared.deficit.lock();
        *deficit = CpuTimes { run_time, wait_time: Duration::ZERO }.deficit_after(*deficit, cpu_share);
    }

    fn send(&self, job: Job) -> io::Result<()> {
        let mut queue = self.shared.queue.lock();
        queue.jobs.push_back(job);
        if queue.idle_threads >= queue.jobs.len() || queue.threads == self.threads_max {
            self.shared.job_available.notify_one();
            return Ok(());
        }
        let (io_proxy, shared) = (self.io_proxy.clone(), self.shared.clone());
        let thread = thread::Builder::new().name(self.name.clone()).stack_size(self.stack_bytes).spawn(move || {
            io_proxy.attach_to_current_thread();
            shared.run();
        });
        queue.threads += usize::from(thread.is_ok());
        // If another thread exists, it will run the job.
        if queue.threads == 0 { thread.map(drop) } else { Ok(()) }
    }

    /// Whether the threads recently got so little CPU time that callers run the work themselves.
    pub fn is_starved(&self) -> bool {
        *self.shared.deficit.lock() > CPU_DEFICIT_MAX
    }

    /// Runs `work` on a background thread, or inline if the background threads recently got less
    /// than `cpu_share` of a CPU. Returns an error if the work panicked.
    pub async fn run<R: Send + 'static>(
        &self,
        cpu_share: f64,
        work: impl FnOnce() -> R + Send + 'static,
    ) -> io::Result<R> {
        if self.is_starved() {
            let started = Instant::now();
            let result = work();
            self.reduce_deficit(cpu_share, started.elapsed());
            return Ok(result);
        }
        let (done, result) = oneshot::channel();
        // The caller may be gone.
        self.spawn(cpu_share, move || drop(done.send(work())))?;
        result.await.map_err(|_| io::Error::other("a background job panicked"))
    }
}

/// Whether the calling thread is a background thread, whose work delays no other thread.
pub fn is_background_thread() -> bool {
    QUOTA.with_borrow(Option::is_some)
}

/// Yields the CPU if a yield is due. Long-running background work calls this regularly.
///
/// A waking thread preempts a `SCHED_IDLE` thread, but a thread that Linux migrates from another
/// CPU may have to wait for the next tick, 4 ms at 250 Hz.
pub fn maybe_yield() {
    let backoff = QUOTA.with_borrow_mut(|quota| quota.as_mut().and_then(CpuQuota::backoff));
    if let Some(backoff) = backoff {
        thread::sleep(backoff);
    }
    if let Some(last) = LAST_YIELD.get()
        && last.elapsed() > YIELD_INTERVAL
    {
        let started = Instant::now();
        thread::yield_now();
        let now = Instant::now();
        LAST_YIELD.set((now - started < SLOW_YIELD_THRESHOLD).then_some(now));
    }
}

impl Shared {
    /// The main loop of one thread.
    fn run(&self) {
        let policy = ThreadSchedulePolicy::Normal(NormalThreadSchedulePolicy::Idle);
        if let Err(error) = set_thread_priority_and_policy(thread_native_id(), ThreadPriority::Min, policy) {
            tracing::debug!(%error, "could not set the idle priority");
        }
        QUOTA.set(Some(CpuQuota::of_this_process()));
        let schedstat = SchedStat::of_this_thread();
        let cpu_times = || schedstat.as_ref().and_then(SchedStat::cpu_times);
        let mut before = cpu_times();
        while let Some((job, cpu_share)) = self.next() {
            LAST_YIELD.set(Some(Instant::now()));
            // The caller sees a panic as an error.
            let _ = catch_unwind(AssertUnwindSafe(job));
            let cpu_times = cpu_times();
            let mut deficit = self.deficit.lock();
            *deficit = match (before, cpu_times) {
                (Some(before), Some(cpu_times)) => cpu_times.since(before).deficit_after(*deficit, cpu_share),
                // Without kernel statistics, the threads cannot be relied on.
                _ => Duration::MAX,
            };
            before = cpu_times;
        }
    }

    /// Waits for a job. `None` if the thread should exit.
    fn next(&self) -> Option<Job> {
        let mut queue = self.queue.lock();
        loop {
            if let Some(job) = queue.jobs.pop_front() {
                return Some(job);
            }
            queue.idle_threads += 1;
            let waited =
                if queue.shutdown { None } else { Some(self.job_available.wait_for(&mut queue, THREAD_IDLE_TIMEOUT)) };
            queue.idle_threads -= 1;
            if queue.jobs.is_empty() && waited.is_none_or(|waited| waited.timed_out()) {
                queue.threads -= 1;
                return None;
            }
        }
    }
}

/// How long a thread ran, and how long it waited for a CPU. Waits for I/O do not count.
#[derive(Debug, Clone, Copy)]
struct CpuTimes {
    run_time: Duration,
    /// Time spent on the run queue.
    wait_time: Duration,
}

/// A thread's `schedstat` file.
struct SchedStat(File);

impl SchedStat {
    /// `None` if the kernel does not provide the file.
    fn of_this_thread() -> Option<SchedStat> {
        File::open("/proc/thread-self/schedstat").ok().map(SchedStat)
    }

    /// The times since the thread started.
    fn cpu_times(&self) -> Option<CpuTimes> {
        let mut buffer = [0; 64];
        let len = self.0.read_at(&mut buffer, 0).ok()?;
        let mut fields = std::str::from_utf8(&buffer[..len]).ok()?.split_whitespace();
        let mut next = || Some(Duration::from_nanos(fields.next()?.parse().ok()?));
        Some(CpuTimes { run_time: next()?, wait_time: next()? })
    }
}

impl CpuTimes {
    fn since(self, before: CpuTimes) -> CpuTimes {
        CpuTimes {
            run_time: self.run_time.saturating_sub(before.run_time),
            wait_time: self.wait_time.saturating_sub(before.wait_time),
        }
    }

    /// The CPU time deficit after this period, given `previous_deficit`. A surplus does not carry
    /// over.
    fn deficit_after(self, previous_deficit: Duration, cpu_share: f64) -> Duration {
        previous_deficit
            .saturating_add(self.wait_time.mul_f64(cpu_share))
            .saturating_sub(self.run_time.mul_f64(1.0 - cpu_share))
    }
}

/// A value that can be moved to another thread while its owner waits.
#[derive(Debug)]
pub struct Lendable<T>(Option<Box<T>>);

impl<T: Send + 'static> Lendable<T> {
    pub fn new(value: T) -> Lendable<T> {
        Lendable(Some(Box::new(value)))
    }

    /// Lends the value to `work`. It is lost after an error, or if the future is cancelled.
    pub async fn lend<R>(&mut self, work: impl AsyncFnOnce(Box<T>) -> io::Result<(R, Box<T>)>) -> io::Result<R> {
        let lent = self.0.take().ok_or_else(|| io::Error::other("the value was lost when its work panicked"))?;
        let (result, lent) = work(lent).await?;
        self.0 = Some(lent);
        Ok(result)
    }
}

const VALUE_PRESENT_INVARIANT: &str = "the owner awaits every loan, and stops if one fails";

impl<T> Lendable<T> {
    pub fn into_inner(self) -> T {
        *self.0.expect(VALUE_PRESENT_INVARIANT)
    }
}

impl<T> Deref for Lendable<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_deref().expect(VALUE_PRESENT_INVARIANT)
    }
}

impl<T> DerefMut for Lendable<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.as_deref_mut().expect(VALUE_PRESENT_INVARIANT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block_on<R>(future: impl Future<Output = R>) -> R {
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(future)
    }

    #[test]
    fn work_runs_inline_while_the_pool_is_starved() {
        let idle = IdlePool::start("idle", 2).unwrap();
        let (caller_thread, run_thread) =
            (thread::current().id(), || block_on(idle.run(0.5, || thread::current().id())).unwrap());
        assert_ne!(run_thread(), caller_thread);
        *idle.shared.deficit.lock() = Duration::from_secs(3600);
        assert_eq!(run_thread(), caller_thread);
        assert!(*idle.shared.deficit.lock() < Duration::from_secs(3600), "inline work reduces the deficit");
    }

    #[test]
    fn there_is_no_deficit_if_work_gets_its_share() {
        let ms = Duration::from_millis;
        let deficit_after =
            |before, ran, waited| CpuTimes { run_time: ms(ran), wait_time: ms(waited) }.deficit_after(ms(before), 0.25);
        assert_eq!(deficit_after(0, 100, 300), ms(0));
        assert_eq!(deficit_after(0, 0, 400), ms(100));
        assert_eq!(deficit_after(100, 100, 0), ms(25));
        assert_eq!(deficit_after(0, 100, 0), ms(0), "a surplus does not carry over");
    }

    #[test]
    fn the_kernel_reports_thread_cpu_times() {
        let schedstat = SchedStat::of_this_thread().unwrap();
        let before = schedstat.cpu_times().unwrap();
        while schedstat.cpu_times().unwrap().since(before).run_time.is_zero() {}
    }

    #[test]
    fn a_panic_is_an_error_and_loses_only_the_lent_value() {
        let idle = IdlePool::start("idle", 2).unwrap();
        let mut lent = Lendable::new(1);
        let mut lend = |work: fn(&mut i32) -> i32| {
            block_on(lent.lend(async |mut value| idle.run(0.5, move || (work(&mut value), value)).await))
        };
        assert_eq!(lend(|value| std::mem::replace(value, 2)).unwrap(), 1);
        assert_eq!(lend(|value| *value).unwrap(), 2);
        assert!(lend(|_| panic!("on purpose")).is_err());
        assert!(lend(|value| *value).is_err());
        assert!(block_on(idle.run(0.5, || ())).is_ok());
    }
}
