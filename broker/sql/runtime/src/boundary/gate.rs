//! Keeps a writer from starting its next unit while the ends of its topics are read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use leat_node::server::Server;
use leat_protocol::Uuid;
use leat_storage::GroupId;
use parking_lot::Mutex;
use tokio::sync::{OwnedRwLockWriteGuard, RwLock, watch};

use crate::Error;
use crate::query::unavailable;

/// The gates of the writers that run on this broker, by their topics.
#[derive(Debug, Default)]
pub struct Gates(Mutex<BTreeMap<Uuid, Weak<Shared>>>);

/// A writer's side. It opens the gate between two units, and closes it before it writes again.
#[derive(Debug)]
pub struct Gate {
    shared: Arc<Shared>,
    closure: Option<OwnedRwLockWriteGuard<BTreeSet<Uuid>>>,
}

#[derive(Debug)]
struct Shared {
    /// It is fair, so a request that waits gets through however briefly the gate is open.
    /// It has the topics that are at the boundary.
    lock: Arc<RwLock<BTreeSet<Uuid>>>,
    requests: watch::Sender<usize>,
    /// The writer runs while this broker leads the partition in this epoch.
    group: GroupId,
    leader_epoch: i32,
    has_ended: AtomicBool,
    /// It is open only because the writer cannot complete its unit.
    is_halted: AtomicBool,
}

/// Counts a request until it ends or is dropped.
struct Request<'a>(&'a watch::Sender<usize>);

impl Gates {
    /// The gate starts closed.
    pub fn register(&self, topics: impl IntoIterator<Item = Uuid>, group: GroupId, leader_epoch: i32) -> Gate {
        let (lock, requests, has_ended) = (Arc::<RwLock<_>>::default(), watch::Sender::new(0), AtomicBool::new(false));
        let is_halted = AtomicBool::new(false);
        let closure = lock.clone().try_write_owned().ok();
        let (shared, mut gates) =
            (Arc::new(Shared { lock, requests, group, leader_epoch, has_ended, is_halted }), self.0.lock());
        gates.retain(|_, gate| gate.strong_count() > 0);
        gates.extend(topics.into_iter().map(|topic| (topic, Arc::downgrade(&shared))));
        Gate { shared, closure }
    }

    pub(super) fn contains(&self, topic: &Uuid) -> bool {
        self.0.lock().get(topic).is_some_and(|gate| gate.strong_count() > 0)
    }

    /// Runs `work` while the writer of some topics is between two units. Returns `None` if it has halted within one.
    pub(super) async fn pass<T>(
        &self,
        server: &Server,
        topics: &[Uuid],
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<Option<T>, Error> {
        let moved = || unavailable("its writer is starting or has moved");
        let gates = topics.iter().map(|topic| self.0.lock().get(topic)?.upgrade()).collect::<Option<Vec<_>>>();
        let gates = gates.ok_or_else(moved)?;
        let gate = gates.first().filter(|first| gates.iter().all(|it| Arc::ptr_eq(it, first))).ok_or_else(moved)?;
        let request = Request::new(&gate.requests);
        let passage = gate.lock.read().await;
        drop(request);
        let check = || if gate.has_ended.load(Ordering::SeqCst) { Err(moved()) } else { Ok(()) };
        check()?;
        if gate.is_halted.load(Ordering::SeqCst) {
            return Ok(None);
        }
        if !topics.iter().all(|topic| passage.contains(topic)) {
            return Err(unavailable("its snapshot is not complete"));
        }
        let result = work.await?;
        // A successor, here or on another broker, does not know of this gate.
        check()?;
        drop(passage);
        server.local_read_index(gate.group).await?;
        server.partition_of(gate.group).filter(|it| it.leader_epoch() == gate.leader_epoch).ok_or_else(moved)?;
        Ok(Some(result))
    }
}

impl Gate {
    /// Opens a closed gate for the topics that are at the boundary.
    pub fn open(&mut self, topics: impl IntoIterator<Item = Uuid>) {
        if let Some(mut closure) = self.closure.take() {
            *closure = topics.into_iter().collect();
        }
    }

    /// Lets the waiting requests through, or with `is_halted` turns them away.
    pub(crate) async fn serve(&mut self, topic: Uuid, is_halted: bool) {
        self.shared.is_halted.store(is_halted, Ordering::SeqCst);
        self.open([topic]);
        self.close().await;
    }

    /// Waits for the requests that have passed.
    pub async fn close(&mut self) {
        if self.closure.is_none() {
            self.closure = Some(self.shared.lock.clone().write_owned().await);
        }
    }

    pub fn leader_epoch(&self) -> i32 {
        self.shared.leader_epoch
    }

    pub(crate) fn has_requests(&self) -> bool {
        *self.shared.requests.borrow() > 0
    }

    /// Waits until [`Gate::has_requests`] has this value.
    pub(crate) async fn wait_for_requests(&self, has_requests: bool) {
        // The sender lives as long as `self`.
        let _ = self.shared.requests.subscribe().wait_for(|count| (*count > 0) == has_requests).await;
    }
}

impl Drop for Gate {
    fn drop(&mut self) {
        self.shared.has_ended.store(true, Ordering::SeqCst);
    }
}

impl Request<'_> {
    fn new(count: &watch::Sender<usize>) -> Request<'_> {
        count.send_modify(|count| *count += 1);
        Request(count)
    }
}

impl Drop for Request<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}
