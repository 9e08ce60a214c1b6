//! The events for one shard. They are delivered in batches, because each delivery may wake its thread.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::WriterEvent;

/// Delivers events from the write thread, the journal and the pool to a shard.
pub type EventSink = Box<dyn Fn(Vec<WriterEvent>) + Send + Sync>;

/// Events arrive in the order in which they were added, by whichever threads. Cheap to clone.
#[derive(Clone)]
pub(super) struct Outbox(Arc<(Mutex<Vec<WriterEvent>>, EventSink)>);

impl Outbox {
    pub(super) fn new(sink: EventSink) -> Self {
        Self(Arc::new((Mutex::default(), sink)))
    }

    /// Adds an event to the next delivery.
    pub(super) fn push(&self, event: WriterEvent) {
        self.0.0.lock().push(event);
    }

    /// Delivers the waiting events, and then these.
    pub(super) fn send(&self, events: impl IntoIterator<Item = WriterEvent>) {
        let (waiting, sink) = &*self.0;
        let mut waiting = waiting.lock();
        waiting.extend(events);
        if !waiting.is_empty() {
            sink(std::mem::take(&mut waiting));
        }
    }
}
