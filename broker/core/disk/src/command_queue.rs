//! A write thread's command queue.
//!
//! A sender wakes the thread only after releasing the queue's lock. If both share a core, the woken
//! thread runs immediately, and would otherwise find the lock held and sleep again.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::{Condvar, Mutex};

/// A handle to a write thread's queue. Cheap to clone.
#[derive(Debug)]
pub(super) struct CommandQueue<T>(Arc<Queue<T>>);

#[derive(Debug)]
struct Queue<T> {
    commands: Mutex<VecDeque<T>>,
    changed: Condvar,
}

impl<T> Clone for CommandQueue<T> {
    fn clone(&self) -> Self {
        CommandQueue(self.0.clone())
    }
}

impl<T> CommandQueue<T> {
    pub(super) fn new() -> CommandQueue<T> {
        CommandQueue(Arc::new(Queue { commands: Mutex::default(), changed: Condvar::new() }))
    }

    pub(super) fn send(&self, command: T) {
        self.push(command);
        self.0.changed.notify_one();
    }

    /// Queues a command for which a sleeping thread is not woken until [`CommandQueue::wake`].
    pub(super) fn push(&self, command: T) {
        self.0.commands.lock().push_back(command);
    }

    pub(super) fn wake(&self) {
        if !self.0.commands.lock().is_empty() {
            self.0.changed.notify_one();
        }
    }

    /// Returns a function that sends commands for as long as the queue exists.
    pub(super) fn weak_sender(&self) -> impl Fn(T) + use<T> {
        let queue = Arc::downgrade(&self.0);
        move |command| _ = queue.upgrade().map(|queue| CommandQueue(queue).send(command))
    }

    /// Moves all queued commands to `batch`.
    pub(super) fn drain_into(&self, batch: &mut VecDeque<T>) {
        let mut commands = self.0.commands.lock();
        if batch.is_empty() {
            // Back to the start of the ring, which is in the CPU's cache.
            batch.clear();
            std::mem::swap(batch, &mut commands);
        } else {
            batch.append(&mut commands);
        }
    }

    /// Blocks until the queue is non-empty, or until `deadline`.
    pub(super) fn wait(&self, deadline: Option<Instant>) {
        let mut commands = self.0.commands.lock();
        while commands.is_empty() {
            match deadline {
                None => self.0.changed.wait(&mut commands),
                Some(deadline) if self.0.changed.wait_until(&mut commands, deadline).timed_out() => return,
                Some(_) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::thread;
    use std::time::Duration;

    use super::*;

    #[test]
    fn commands_arrive_in_order_and_wake_the_receiver() {
        let (queue, mut received) = (CommandQueue::new(), VecDeque::new());
        queue.wait(Some(Instant::now()));
        queue.drain_into(&mut received);
        assert!(received.is_empty(), "the deadline ended the wait");
        let sender = queue.clone();
        let sending = thread::spawn(move || {
            for number in 0..1000 {
                sender.send(number);
            }
        });
        while received.len() < 1000 {
            queue.wait(Some(Instant::now() + Duration::from_secs(60)));
            queue.drain_into(&mut received);
        }
        sending.join().unwrap();
        assert!(received.into_iter().eq(0..1000));
    }
}
