//! Keeps a writer from starting its next unit while the ends of its topics are read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use leat_node::server::Server;
use leat_operators::CutBarriers;
use leat_pipeline::operator::Control;
use leat_protocol::Uuid;
use leat_storage::GroupId;
use parking_lot::Mutex;
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock, watch};

use crate::query::unavailable;
use crate::{Error, punctuate};

/// No row of a view expires while its clock is held, and the requester may have failed.
const CLOCK_HOLD_TIMEOUT: Duration = Duration::from_secs(2);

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
    /// The topics that are not at the boundary will not get there.
    is_stuck: AtomicBool,
    /// A request of [`Moment::BeforePause`] has passed.
    is_pausing: AtomicBool,
    /// A sequencer's cut barriers, and those that are awaited: by a request, or so far only by a hold of the clock.
    barriers: watch::Sender<CutBarriers>,
    awaited_barriers: watch::Sender<BTreeMap<u64, Awaiter>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Awaiter {
    ClockHold,
    Request,
}

/// Between which two units a request passes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Moment {
    Next,
    /// The same, and the sequencer then waits for its pause.
    BeforePause,
    /// After the cut of the barrier with this id.
    AtBarrier(u64),
}

/// Keeps a cut barrier from being released.
struct BarrierRequest {
    gate: Arc<Shared>,
    id: u64,
}

/// Keeps a writer between two units.
pub(super) struct Passage {
    gate: Arc<Shared>,
    hold: Option<(OwnedRwLockReadGuard<BTreeSet<Uuid>>, Option<BarrierRequest>)>,
}

/// Counts a request until it ends or is dropped.
struct Request<'a>(&'a watch::Sender<usize>);

impl Gates {
    /// The gate starts closed.
    pub fn register(&self, topics: impl IntoIterator<Item = Uuid>, group: GroupId, leader_epoch: i32) -> Gate {
        let shared = Arc::new(Shared {
            lock: Arc::default(),
            requests: watch::Sender::default(),
            group,
            leader_epoch,
            has_ended: AtomicBool::default(),
            is_halted: AtomicBool::default(),
            is_stuck: AtomicBool::default(),
            is_pausing: AtomicBool::default(),
            barriers: watch::Sender::default(),
            awaited_barriers: watch::Sender::default(),
        });
        let (closure, mut gates) = (shared.lock.clone().try_write_owned().ok(), self.0.lock());
        gates.retain(|_, gate| gate.strong_count() > 0);
        gates.extend(topics.into_iter().map(|topic| (topic, Arc::downgrade(&shared))));
        Gate { shared, closure }
    }

    pub(super) fn contains(&self, topic: &Uuid) -> bool {
        self.0.lock().get(topic).is_some_and(|gate| gate.strong_count() > 0)
    }

    fn of(&self, topics: &[Uuid]) -> Result<Arc<Shared>, Error> {
        let gates = topics.iter().map(|topic| self.0.lock().get(topic)?.upgrade()).collect::<Option<Vec<_>>>();
        let gates = gates.ok_or_else(moved)?;
        gates.first().filter(|first| gates.iter().all(|it| Arc::ptr_eq(it, first))).cloned().ok_or_else(moved)
    }

    /// Stops the clock of a pipeline for the cut barrier `id`, and returns its value. The request for that barrier has to
    /// arrive within [`CLOCK_HOLD_TIMEOUT`].
    pub(super) async fn hold_clock(
        &self,
        server: &Server,
        topics: &[Uuid],
        (pipeline, id): (u64, u64),
    ) -> Result<i64, Error> {
        let gate = self.of(topics)?;
        let awaited = gate.awaited_barriers.clone();
        awaited.send_modify(|awaited| _ = awaited.entry(id).or_insert(Awaiter::ClockHold));
        tokio::spawn(async move {
            tokio::time::sleep(CLOCK_HOLD_TIMEOUT).await;
            awaited.send_if_modified(|it| it.get(&id) == Some(&Awaiter::ClockHold) && it.remove(&id).is_some());
        });
        punctuate(server, gate.group, &Control::ClockHold { pipeline, id }).await?;
        let is_held = |it: &CutBarriers| it.pending.contains(&id) || gate.has_ended.load(Ordering::SeqCst);
        let mut barriers = gate.barriers.subscribe();
        let clock_ms = barriers.wait_for(is_held).await.map_or(0, |it| it.clock_ms);
        gate.check_running().map(|()| clock_ms)
    }

    /// Waits until the writer of some topics is between two units. Returns `None` if it has halted within one.
    pub(super) async fn pass(&self, topics: &[Uuid], moment: Moment) -> Result<Option<Passage>, Error> {
        let gate = &self.of(topics)?;
        let barrier = if let Moment::AtBarrier(id) = moment { Some(BarrierRequest::new(gate, id).await) } else { None };
        let check_barrier = || match &barrier {
            Some(request) if gate.barriers.borrow().reached != Some(request.id) => {
                Err(unavailable("its writer has not ended a cut at the barrier"))
            }
            _ => Ok(()),
        };
        check_barrier()?;
        let request = Request::new(&gate.requests);
        let guard = gate.lock.clone().read_owned().await;
        drop(request);
        gate.check_running()?;
        if gate.is_halted.load(Ordering::SeqCst) {
            return Ok(None);
        }
        if !topics.iter().all(|topic| guard.contains(topic)) {
            let is_stuck = gate.is_stuck.load(Ordering::SeqCst);
            return if is_stuck { Ok(None) } else { Err(unavailable("its snapshot is not complete")) };
        }
        // Its release may have been committed before the request arrived.
        check_barrier()?;
        gate.is_pausing.fetch_or(moment == Moment::BeforePause, Ordering::SeqCst);
        Ok(Some(Passage { gate: gate.clone(), hold: Some((guard, barrier)) }))
    }
}

fn moved() -> Error {
    unavailable("its writer is starting or has moved")
}

impl Shared {
    fn check_running(&self) -> Result<(), Error> {
        if self.has_ended.load(Ordering::SeqCst) { Err(moved()) } else { Ok(()) }
    }
}

impl Passage {
    /// Checks that nothing was written up to this call: a successor, here or on another broker, does not know of this
    /// gate. Unless `keeps_holding`, the writer continues meanwhile.
    pub(super) async fn confirm(&mut self, server: &Server, keeps_holding: bool) -> Result<(), Error> {
        self.gate.check_running()?;
        self.hold.take_if(|_| !keeps_holding);
        server.local_read_index(self.gate.group).await?;
        let partition = server.partition_of(self.gate.group);
        partition.filter(|it| it.leader_epoch() == self.gate.leader_epoch).map(drop).ok_or_else(moved)
    }
}

impl Gate {
    /// Opens a closed gate for the topics that are at the boundary.
    pub fn open(&mut self, topics: impl IntoIterator<Item = Uuid>) {
        if let Some(mut closure) = self.closure.take() {
            *closure = topics.into_iter().collect();
        }
    }

    /// Opens it for good. For any other than these topics, the writer has halted.
    pub async fn halt(&mut self, topics: impl IntoIterator<Item = Uuid>) {
        self.close().await;
        self.shared.is_stuck.store(true, Ordering::SeqCst);
        self.open(topics);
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

    /// Whether a request has passed since the last call that precedes a pause.
    pub(crate) fn take_pausing(&self) -> bool {
        self.shared.is_pausing.swap(false, Ordering::SeqCst)
    }

    pub(crate) fn set_barriers(&self, barriers: CutBarriers) {
        self.shared.barriers.send_if_modified(|current| std::mem::replace(current, barriers) != *current);
    }

    /// The pending barriers for which there is no request.
    pub(crate) fn unused_barriers(&self) -> Vec<u64> {
        let (mut pending, awaited) =
            (self.shared.barriers.borrow().pending.clone(), self.shared.awaited_barriers.borrow());
        pending.retain(|id| !awaited.contains_key(id));
        pending
    }

    /// Waits until there are [`Gate::unused_barriers`].
    pub(crate) async fn wait_for_unused_barrier(&self) {
        let (pending, mut awaited) =
            (self.shared.barriers.borrow().pending.clone(), self.shared.awaited_barriers.subscribe());
        let _ = awaited.wait_for(|awaited| pending.iter().any(|id| !awaited.contains_key(id))).await;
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
        self.shared.barriers.send_replace(CutBarriers::default());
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

impl BarrierRequest {
    /// Waits until the barrier is reached, or no longer can be.
    async fn new(gate: &Arc<Shared>, id: u64) -> BarrierRequest {
        gate.awaited_barriers.send_modify(|awaited| _ = awaited.insert(id, Awaiter::Request));
        let request = BarrierRequest { gate: gate.clone(), id };
        let is_decided = |it: &CutBarriers| {
            it.reached == Some(id) || it.ended.contains(&id) || gate.has_ended.load(Ordering::SeqCst)
        };
        let _ = gate.barriers.subscribe().wait_for(is_decided).await;
        request
    }
}

impl Drop for BarrierRequest {
    fn drop(&mut self) {
        self.gate.awaited_barriers.send_modify(|awaited| _ = awaited.remove(&self.id));
    }
}
