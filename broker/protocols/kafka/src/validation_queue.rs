//! Per-connection FIFO that validates batches on the thread pool instead of the shard's thread.
//! Tasks run in arrival order, so that a producer's batches reach their partition in order.

use std::collections::VecDeque;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;

use leat_disk::Pool;

pub(super) type Task = Box<dyn FnOnce() -> Progress + Send>;

/// How far a task got.
pub(super) enum Progress {
    Done,
    /// The task has to wait, and the tasks behind it with it, but no pool thread does. `runtime`
    /// awaits `resumption`, which yields the rest of the task.
    Suspended {
        runtime: Handle,
        resumption: BoxFuture<'static, Task>,
    },
}

/// Number of tasks that a connection runs in a row before it yields the thread to other
/// connections.
const TASKS_BEFORE_YIELD: usize = 16;

/// A queue whose tasks run one at a time on the pool.
#[derive(Clone, Default)]
pub(crate) struct ValidationQueue(Arc<Mutex<QueueState>>);

#[derive(Default)]
struct QueueState {
    tasks: VecDeque<Task>,
    /// A pool thread is draining the queue, is scheduled to, or will be once a task resumes.
    is_running: bool,
}

impl ValidationQueue {
    /// Whether all queued tasks have finished. The caller can then run the next task inline.
    pub(super) fn is_empty(&self) -> bool {
        !self.0.lock().is_running
    }

    /// Runs a task on the pool, after all tasks that were queued before it.
    pub(super) fn push(&self, pool: &Pool, task: impl FnOnce() -> Progress + Send + 'static) {
        let mut state = self.0.lock();
        state.tasks.push_back(Box::new(task));
        if !std::mem::replace(&mut state.is_running, true) {
            drop(state);
            self.clone().run(pool.clone());
        }
    }

    fn run(self, pool: Pool) {
        pool.clone().compute(move || {
            for _ in 0..TASKS_BEFORE_YIELD {
                let Some(task) = self.next() else { return };
                if let Progress::Suspended { runtime, resumption } = task() {
                    runtime.spawn(async move {
                        let rest = resumption.await;
                        self.0.lock().tasks.push_front(rest);
                        self.run(pool);
                    });
                    return;
                }
            }
            self.run(pool);
        });
    }

    fn next(&self) -> Option<Task> {
        let mut state = self.0.lock();
        let next = state.tasks.pop_front();
        state.is_running = next.is_some();
        next
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;

    fn report(sender: mpsc::Sender<i32>, number: i32) -> Task {
        Box::new(move || sender.send(number).map(|()| Progress::Done).unwrap())
    }

    #[test]
    fn a_suspended_task_holds_up_its_queue_and_no_thread() {
        let (pool, runtime) = (Pool::start().unwrap(), tokio::runtime::Builder::new_current_thread().build().unwrap());
        let (queue, (sender, done)) = (ValidationQueue::default(), mpsc::channel());
        let (handle, rest, started) = (runtime.handle().clone(), report(sender.clone(), 1), report(sender.clone(), 0));
        queue.push(&pool, move || {
            started();
            Progress::Suspended { runtime: handle, resumption: Box::pin(async { rest }) }
        });
        let (last, finished) = tokio::sync::oneshot::channel();
        queue.push(&pool, report(sender.clone(), 2));
        queue.push(&pool, move || last.send(()).map(|()| Progress::Done).unwrap());
        // Nothing resumes until the runtime runs.
        assert_eq!(done.recv_timeout(Duration::from_secs(60)), Ok(0));
        ValidationQueue::default().push(&pool, report(sender, -1));
        assert_eq!(done.recv_timeout(Duration::from_secs(60)), Ok(-1));
        assert!(!queue.is_empty());
        runtime.block_on(finished).unwrap();
        assert_eq!(done.try_iter().collect::<Vec<_>>(), [1, 2]);
        pool.stop();
    }

    #[test]
    fn tasks_run_in_order_within_a_queue_and_concurrently_across_queues() {
        let pool = Pool::start().unwrap();
        let (queue, other) = (ValidationQueue::default(), ValidationQueue::default());
        let (sender, done) = mpsc::channel();
        let (release, blocker) = mpsc::channel::<()>();
        queue.push(&pool, move || blocker.recv().map(|()| Progress::Done).unwrap());
        for number in 0..100 {
            let sender = sender.clone();
            queue.push(&pool, report(sender, number));
        }
        assert!(!queue.is_empty());
        let other_sender = sender.clone();
        other.push(&pool, report(other_sender, -1));
        assert_eq!(done.recv_timeout(Duration::from_secs(60)), Ok(-1));
        release.send(()).unwrap();
        drop(sender);
        assert_eq!(done.iter().collect::<Vec<_>>(), (0..100).collect::<Vec<_>>());
        pool.stop();
        assert!(queue.is_empty() && other.is_empty());
    }
}
