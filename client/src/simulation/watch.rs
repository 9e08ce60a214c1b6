//! tokio's `watch` channel, but receivers wake in the order in which they began to wait.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use tokio::sync::watch::error::RecvError;
use tokio::sync::{Notify, watch};

#[derive(Debug, Default)]
pub(crate) struct Sender<T>(watch::Sender<T>, Arc<Notify>);

#[derive(Debug)]
pub(crate) struct Receiver<T>(watch::Receiver<T>, Arc<Notify>);

impl<T> Sender<T> {
    pub(crate) fn subscribe(&self) -> Receiver<T> {
        Receiver(self.0.subscribe(), self.1.clone())
    }

    pub(crate) fn borrow(&self) -> watch::Ref<'_, T> {
        self.0.borrow()
    }

    pub(crate) fn send_modify(&self, modify: impl FnOnce(&mut T)) {
        self.1.notify_waiters();
        self.0.send_modify(modify);
    }

    pub(crate) fn send_replace(&self, value: T) {
        self.send_modify(|current| *current = value);
    }
}

impl<T> Receiver<T> {
    pub(crate) async fn changed(&mut self) -> Result<(), RecvError> {
        in_order(&self.1, self.0.changed()).await
    }

    pub(crate) async fn wait_for(&mut self, holds: impl FnMut(&T) -> bool) -> Result<(), RecvError> {
        in_order(&self.1, self.0.wait_for(holds)).await.map(drop)
    }
}

/// `wake` schedules the task first, so the channel's own wakeup changes nothing.
async fn in_order<T>(wake: &Notify, wait: impl Future<Output = T>) -> T {
    tokio::pin!(wait);
    loop {
        tokio::select! {
            biased;
            output = &mut wait => return output,
            () = wake.notified() => {}
        }
    }
}

impl<T> Deref for Receiver<T> {
    type Target = watch::Receiver<T>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<T> DerefMut for Receiver<T> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}
