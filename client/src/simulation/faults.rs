//! Decides which faults occur: those that a test has scheduled, and random ones.

use std::collections::BTreeSet;
use std::time::Duration;

use leat_protocol::ApiKey;
use rand::RngExt as _;
use tokio::time::sleep;

use super::{BROKERS, PARTITIONS, Simulation, ms, random_delay};
use crate::random::rng;

/// What happens to one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The connection closes before the broker handles the request.
    LostRequest,
    /// The connection closes after the broker has handled the request.
    LostResponse,
    SlowRequest(Duration),
    SlowResponse(Duration),
    /// The broker returns a retriable error instead of handling the request.
    Error,
    /// The broker handles the request, but returns a retriable error.
    ErrorAfterWrite,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum BrokerState {
    #[default]
    Up,
    /// Refuses new connections, and closes open ones.
    Down,
    /// Drops all packets.
    Unresponsive,
}

/// The names of the faults that [`Simulation::start_random_faults`] causes in every workload.
pub(super) const RANDOM_FAULTS: &[&str] = &[
    "lost request",
    "lost response",
    "slow request",
    "slow response",
    "error",
    "error after write",
    "refused connection",
    "dropped packet",
];

#[derive(Default)]
pub(super) struct Faults {
    pub(super) brokers: [BrokerState; BROKERS.len()],
    /// Each entry applies to one request.
    pub(super) scheduled: Vec<(ApiKey, Fault)>,
    /// The ids of the clients that can fetch, but whose heartbeats and joins are lost.
    pub(super) isolated_members: BTreeSet<String>,
    /// Applies to one task.
    pub(super) task_delay: Option<Duration>,
    /// Whether a broker handles a request although the client has closed its connection.
    pub(super) has_late_requests: bool,
    pub(super) coverage: BTreeSet<&'static str>,
    is_random: bool,
}

impl Faults {
    pub(super) fn next_fault(&mut self, api: ApiKey, client_id: &str) -> Option<Fault> {
        let renews_session = matches!(api, ApiKey::JoinGroup | ApiKey::Heartbeat | ApiKey::ConsumerGroupHeartbeat);
        if renews_session && self.isolated_members.contains(client_id) {
            return Some(Fault::LostRequest);
        }
        if let Some(index) = self.scheduled.iter().position(|(key, _)| *key == api) {
            return Some(self.scheduled.remove(index).1);
        }
        let delay = ms(rng().random_range(0..1500));
        let (name, fault) = match self.is_random.then(|| rng().random_range(0..30))? {
            0 => ("lost request", Fault::LostRequest),
            1 => ("lost response", Fault::LostResponse),
            2 => ("slow request", Fault::SlowRequest(delay)),
            3 => ("slow response", Fault::SlowResponse(delay)),
            4 => ("error", Fault::Error),
            5 => ("error after write", Fault::ErrorAfterWrite),
            _ => return None,
        };
        self.coverage.insert(name);
        Some(fault)
    }

    pub(super) fn next_task_delay(&mut self) -> Option<Duration> {
        if self.is_random && rng().random_bool(0.5) {
            self.coverage.insert("delayed task");
            return Some(random_delay(2000));
        }
        self.task_delay.take()
    }

    /// The one-way latency of a message.
    pub(super) fn latency(&self) -> Duration {
        if self.is_random { random_delay(20) } else { ms(1) }
    }
}

impl Simulation {
    /// Applies a fault to the next `count` requests of an API.
    pub(super) fn inject(&self, api: ApiKey, fault: Fault, count: usize) {
        self.state().faults.scheduled.extend(std::iter::repeat_n((api, fault), count));
    }

    /// Notes that a case has occurred, for tests that require it.
    pub(super) fn cover(&self, case: &'static str) {
        self.state().faults.coverage.insert(case);
    }

    /// The faults and other cases that have occurred.
    pub(super) fn coverage(&self) -> BTreeSet<&'static str> {
        let state = self.state();
        &state.faults.coverage | &state.model.coverage
    }

    pub(super) fn start_random_faults(&self) {
        self.state().faults.is_random = true;
        let simulation = self.clone();
        tokio::spawn(async move {
            while simulation.state().faults.is_random {
                simulation.change_cluster();
                sleep(ms(rng().random_range(1..1000))).await;
            }
        });
    }

    pub(super) fn stop_faults(&self) {
        let faults = &mut self.state().faults;
        *faults = Faults { coverage: std::mem::take(&mut faults.coverage), ..Faults::default() };
    }

    fn change_cluster(&self) {
        let (mut state, node) = (self.state(), rng().random_range(0..BROKERS.len()));
        match rng().random_range(0..12) {
            0 => state.faults.brokers[node] = BrokerState::Down,
            1 => state.faults.brokers[node] = BrokerState::Unresponsive,
            2..=4 => state.model.partitions[rng().random_range(0..PARTITIONS as usize)].elect(node),
            5 => state.model.coordinator = node,
            // In protocol v1, a timeout fences the producer for good.
            6 if state.model.is_transaction_v2 => state.model.time_out_transaction(),
            _ => state.faults.brokers.fill(BrokerState::Up),
        }
    }
}
