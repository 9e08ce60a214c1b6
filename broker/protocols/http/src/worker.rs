//! A thread that runs the handlers of one API. A handler may take CPU time, and its future need not
//! be `Send`.

use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use futures_util::future::LocalBoxFuture;
use leat_sql_runtime::PLANNER_STACK_BYTES;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::{LocalSet, spawn_local};

type Job = Box<dyn FnOnce() -> LocalBoxFuture<'static, ()> + Send>;

/// The thread exits when this is dropped.
#[derive(Debug)]
pub(crate) struct Worker {
    /// Bounded by `permits`, since each job holds one.
    jobs: mpsc::UnboundedSender<Job>,
    permits: Arc<Semaphore>,
}

/// The right to run one job. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Permit {
    _permit: Arc<OwnedSemaphorePermit>,
}

impl Worker {
    pub(crate) fn start(name: &str, jobs_max: usize, threads: &mut Vec<JoinHandle<()>>) -> io::Result<Worker> {
        let (jobs, mut queue) = mpsc::unbounded_channel::<Job>();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        threads.push(thread::Builder::new().name(name.to_owned()).stack_size(PLANNER_STACK_BYTES).spawn(
            move || {
                LocalSet::new().block_on(&runtime, async move {
                    while let Some(job) = queue.recv().await {
                        spawn_local(job());
                    }
                });
            },
        )?);
        Ok(Worker { jobs, permits: Arc::new(Semaphore::new(jobs_max)) })
    }

    pub(crate) async fn acquire(&self) -> Permit {
        let permit = self.permits.clone().acquire_owned().await.expect("the semaphore is never closed");
        Permit { _permit: Arc::new(permit) }
    }

    /// Runs a job to its end, even if its client disconnects: a change is never left half done.
    pub(crate) fn spawn(&self, permit: Permit, job: Job) {
        let job: Job = Box::new(move || {
            Box::pin(async move {
                job().await;
                drop(permit);
            })
        });
        // If the thread has panicked, the job is dropped, and its caller notices that.
        let _ = self.jobs.send(job);
    }
}
