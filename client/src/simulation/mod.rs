//! Runs the client on tokio's paused clock against an in-memory model of a Kafka cluster.
//!
//! ```text
//! tests ─► client ─ frames ─► network: delays and faults ─► model: logs, coordinators, offsets
//! ```
//!
//! A simulation belongs to its thread. Once it has started, the thread's clients open no sockets
//! to brokers.

mod faults;
mod model;
mod network;
mod tests;
pub(crate) mod watch;

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use leat_protocol::ApiKey;
use parking_lot::{Mutex, MutexGuard};
use rand::RngExt as _;
use tokio::time::Instant;

use crate::random::{self, rng};
use crate::{AdminConfig, ConsumerConfig, OffsetReset, ProducerConfig};
use faults::{Fault, Faults};
use model::Model;
pub(crate) use network::RequestWriter;

const BROKERS: [&str; 3] = ["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"];
const TOPIC: &str = "events";
const PARTITIONS: i32 = 3;

thread_local! {
    static CURRENT: RefCell<Option<Simulation>> = const { RefCell::new(None) };
}

#[derive(Clone)]
pub(crate) struct Simulation(Arc<Mutex<State>>);

struct State {
    model: Model,
    faults: Faults,
    started_at: Instant,
    trace: Vec<(Duration, Event)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Event {
    Connect { node: usize },
    Request { node: usize, api: ApiKey, fault: Option<Fault> },
}

impl State {
    fn record(&mut self, event: Event) {
        self.trace.push((self.started_at.elapsed(), event));
    }
}

impl Simulation {
    /// Starts a cluster without faults.
    pub(crate) fn start(seed: u64) -> Self {
        random::set_seed(seed);
        let state =
            State { model: Model::new(), faults: Faults::default(), started_at: Instant::now(), trace: Vec::new() };
        let simulation = Self(Arc::new(Mutex::new(state)));
        CURRENT.set(Some(simulation.clone()));
        simulation
    }

    pub(crate) fn current() -> Option<Self> {
        CURRENT.with_borrow(Clone::clone)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    fn admin(&self) -> AdminConfig {
        AdminConfig::default().bootstrap(BROKERS.join(","))
    }

    fn producer(&self) -> ProducerConfig {
        ProducerConfig::default().bootstrap(BROKERS.join(","))
    }

    pub(crate) fn consumer(&self) -> ConsumerConfig {
        let config = ConsumerConfig::default().bootstrap(BROKERS.join(",")).group_id("group".to_owned());
        config.enable_auto_commit(false).auto_offset_reset(OffsetReset::Earliest)
    }

    /// When the requests of an API arrived.
    pub(crate) fn requests(&self, key: ApiKey) -> Vec<Duration> {
        self.times(|event| matches!(event, Event::Request { api, .. } if api == key))
    }

    /// When clients tried to connect to a broker.
    fn connects(&self, node: usize) -> Vec<Duration> {
        self.times(|event| event == Event::Connect { node })
    }

    fn times(&self, filter: impl Fn(Event) -> bool) -> Vec<Duration> {
        self.state().trace.iter().filter(|(_, event)| filter(*event)).map(|(time, _)| *time).collect()
    }
}

/// Delays the start of a task, as a descheduled worker thread does.
pub(crate) fn delay_task<F: Future>(task: F) -> impl Future<Output = F::Output> {
    let delay = Simulation::current().and_then(|simulation| simulation.state().faults.next_task_delay());
    async move {
        if let Some(delay) = delay {
            tokio::time::sleep(delay).await;
        }
        task.await
    }
}

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// A duration of at most `max_ms`. Short ones are more likely, so that all magnitudes occur.
fn random_delay(max_ms: u64) -> Duration {
    ms(rng().random_range(0..=max_ms) >> rng().random_range(0..=max_ms.ilog2()))
}
