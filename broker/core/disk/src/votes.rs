//! Group commit for the terms and votes of all shards.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use leat_storage::{Error, GroupId, HardState, HardStateStore};
use parking_lot::{Mutex, MutexGuard};

/// The hard state of every group in this data directory. Cheap to clone.
#[derive(Debug, Clone)]
pub struct SharedHardStateStore(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    store: Mutex<HardStateStore>,
    /// What has arrived during the running sync, and the number of calls so far.
    waiting: Mutex<(Vec<(GroupId, HardState)>, u64)>,
    synced_calls: AtomicU64,
}

impl SharedHardStateStore {
    pub fn new(store: HardStateStore) -> Self {
        Self(Arc::new(Shared { store: Mutex::new(store), waiting: Mutex::default(), synced_calls: AtomicU64::new(0) }))
    }

    /// Blocks while a sync runs.
    pub fn lock(&self) -> MutexGuard<'_, HardStateStore> {
        self.0.store.lock()
    }

    pub fn try_lock(&self) -> Option<MutexGuard<'_, HardStateStore>> {
        self.0.store.try_lock()
    }

    /// Makes hard states durable. The threads that call this during one sync share the next.
    pub(super) fn save(&self, hard_states: impl IntoIterator<Item = (GroupId, HardState)>) -> Result<(), Error> {
        let mut waiting = self.0.waiting.lock();
        waiting.0.extend(hard_states);
        waiting.1 += 1;
        let call = waiting.1;
        drop(waiting);
        let mut store = self.lock();
        let mut result = Ok(());
        if self.0.synced_calls.load(Ordering::Relaxed) < call {
            let mut waiting = self.0.waiting.lock();
            waiting.0.drain(..).for_each(|(group, hard_state)| store.record(group, hard_state));
            let calls = waiting.1;
            drop(waiting);
            result = store.sync().inspect(|()| self.0.synced_calls.store(calls, Ordering::Relaxed));
        }
        // The threads that this sync has served leave before another one starts.
        MutexGuard::unlock_fair(store);
        result
    }
}
