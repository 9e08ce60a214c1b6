//! A share consumer's state, guarded by one briefly held lock: its assignment, its broker sessions,
//! and its buffered records.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use leat_protocol::Str;
use tokio::time::Instant;

use super::record::{GAP_ACK_TYPE, RecordAcquisitionLock};
use super::session::{PartitionKey, ShareSession};
use super::{Acknowledgement, ShareRecord};
use crate::log_limit::{LogLimit, warn_limited};
use crate::{AcquireMode, Error, ShareConsumerConfig};

/// The assigned partitions, grouped by leader.
pub(super) type PartitionsByLeader = BTreeMap<i32, BTreeSet<PartitionKey>>;

/// With several brokers, how long a fetch waits for records before moving on to the next broker.
const MULTI_BROKER_FETCH_WAIT: Duration = Duration::from_millis(100);

/// Acknowledgements are sent with the next fetch, or after this delay.
const ACK_LINGER: Duration = Duration::from_millis(5);

#[derive(Debug, Default)]
pub(super) struct State {
    log_limit: LogLimit,
    pub(super) topics: BTreeSet<Str>,
    pub(super) assigned: BTreeSet<PartitionKey>,
    pub(super) sessions: BTreeMap<i32, ShareSession>,
    /// Records fetched but not yet polled.
    buffered_records: VecDeque<ShareRecord>,
    /// Records that were returned to the application and that the next poll or commit accepts
    /// implicitly, by partition and offset.
    awaiting_implicit_ack: BTreeMap<(PartitionKey, i64), RecordAcquisitionLock>,
    /// The number of records that the waiting polls have requested.
    demand: usize,
    /// The record count of a poll that timed out while no fetch was in flight. It is still fetched,
    /// so that polls with a short timeout eventually get records.
    unserved_demand: usize,
    pub(super) is_fetching: bool,
    /// The broker fetched from last, and the number of consecutive empty fetches.
    last_node: i32,
    empty_fetches: usize,
    /// When the application last polled.
    pub(super) last_poll_at: Option<Instant>,
    /// The group's acquisition lock timeout.
    pub(super) lock_timeout: Option<Duration>,
    /// The number of waiting commits. While there are any, acknowledgements are sent immediately.
    pub(super) pending_commits: usize,
    /// The error for the next poll.
    error: Option<Error>,
    /// The error for the next commit: an acknowledgement has failed.
    ack_error: Option<Error>,
    /// Whether the coordinator may consider this consumer a member.
    pub(super) has_joined: bool,
    pub(super) is_closing: bool,
}

/// A fetch from one broker.
#[derive(Debug)]
pub(super) struct FetchPlan {
    pub(super) node: i32,
    pub(super) partitions: BTreeSet<PartitionKey>,
    pub(super) max_records: usize,
    pub(super) mode: AcquireMode,
    pub(super) max_wait: Duration,
}

impl State {
    /// Accepts the previously returned records that the application has not acknowledged.
    pub(super) fn accept_returned(&mut self, now: Instant) {
        for ((key, offset), acquisition_lock) in std::mem::take(&mut self.awaiting_implicit_ack) {
            self.add_ack(key, (offset, offset), acquisition_lock, Acknowledgement::Accept.wire(), now);
        }
    }

    pub(super) fn add_demand(&mut self, max_records: usize) {
        self.demand += max_records;
    }

    /// Whether a poll is waiting for records.
    pub(super) fn is_polling(&self) -> bool {
        self.demand > 0
    }

    /// Removes a poll's demand. If the poll got no records and no fetch is in flight, that many
    /// records are still fetched, for the next poll.
    pub(super) fn end_demand(&mut self, max_records: usize, is_served: bool) {
        self.demand -= max_records;
        self.unserved_demand = if is_served || self.is_fetching { 0 } else { max_records };
    }

    /// Takes buffered records whose locks are still valid. With `is_implicit_ack`, the next poll
    /// accepts them.
    pub(super) fn take_records(&mut self, max_records: usize, is_implicit_ack: bool, now: Instant) -> Vec<ShareRecord> {
        let mut records = Vec::new();
        while records.len() < max_records
            && let Some(record) = self.buffered_records.pop_front()
        {
            if record.acquisition_lock.expires_at <= now || !self.is_lock_valid(&record.acquisition_lock) {
                continue;
            }
            if is_implicit_ack {
                let key = (record.acquisition_lock.topic_id, record.partition);
                self.awaiting_implicit_ack.insert((key, record.offset), record.acquisition_lock);
            }
            records.push(record);
        }
        records
    }

    /// Whether the session that acquired the record still exists.
    fn is_lock_valid(&self, acquisition_lock: &RecordAcquisitionLock) -> bool {
        self.sessions
            .get(&acquisition_lock.node)
            .is_some_and(|session| session.generation == acquisition_lock.session_generation)
    }

    /// Records the application's acknowledgement of a record.
    pub(super) fn acknowledge(&mut self, record: &ShareRecord, acknowledgement: Acknowledgement, now: Instant) {
        let key = (record.acquisition_lock.topic_id, record.partition);
        if acknowledgement != Acknowledgement::Renew {
            self.awaiting_implicit_ack.remove(&(key, record.offset));
        }
        self.add_ack(key, (record.offset, record.offset), record.acquisition_lock, acknowledgement.wire(), now);
    }

    pub(super) fn add_ack(
        &mut self,
        key: PartitionKey,
        range: (i64, i64),
        acquisition_lock: RecordAcquisitionLock,
        ack_type: i8,
        now: Instant,
    ) {
        if self.is_lock_valid(&acquisition_lock) {
            self.sessions.entry(acquisition_lock.node).or_default().add_ack(key, range, ack_type, now);
        } else if ![GAP_ACK_TYPE, Acknowledgement::Release.wire()].contains(&ack_type) {
            self.set_ack_error(session_lost(acquisition_lock.node));
        }
    }

    pub(super) fn add_records(&mut self, records: Vec<ShareRecord>) {
        self.empty_fetches = if records.is_empty() { self.empty_fetches + 1 } else { 0 };
        self.buffered_records.extend(records);
    }

    /// Releases records that have gone unpolled for half their lock timeout, so that other members
    /// can process them.
    pub(super) fn release_unpolled(&mut self, now: Instant) {
        let half_lock_timeout = self.lock_timeout.unwrap_or_default() / 2;
        while let Some(record) =
            self.buffered_records.pop_front_if(|record| record.acquisition_lock.expires_at <= now + half_lock_timeout)
        {
            self.acknowledge(&record, Acknowledgement::Release, now);
        }
    }

    /// Plans the next fetch, if the application wants records and one of these brokers is ready.
    /// Only one fetch is in flight at a time, so that no record is buffered here that another
    /// member could process.
    pub(super) fn next_fetch(
        &mut self,
        by_leader: &PartitionsByLeader,
        config: &ShareConsumerConfig,
        now: Instant,
    ) -> Option<FetchPlan> {
        let max_records = self.demand.max(self.unserved_demand).min(config.max_poll_records);
        if self.is_fetching || !self.buffered_records.is_empty() || max_records == 0 {
            return None;
        }
        let is_ready = |node: &i32| self.sessions.get(node).is_none_or(|session| session.is_ready(now));
        let mut ready_nodes = by_leader.keys().copied().filter(is_ready);
        let first = ready_nodes.next()?;
        let node = if first > self.last_node {
            first
        } else {
            ready_nodes.find(|node| *node > self.last_node).unwrap_or(first)
        };
        let max_wait = match by_leader.len() {
            1 => config.fetch_max_wait,
            // Don't long-poll until every broker in turn has returned no records.
            broker_count if self.empty_fetches < broker_count => Duration::ZERO,
            _ => config.fetch_max_wait.min(MULTI_BROKER_FETCH_WAIT),
        };
        let mode = if max_records < config.max_poll_records { AcquireMode::RecordLimit } else { config.acquire_mode };
        (self.last_node, self.unserved_demand, self.is_fetching) = (node, 0, true);
        self.sessions.entry(node).or_default().has_request_in_flight = true;
        Some(FetchPlan { node, partitions: by_leader[&node].clone(), max_records, mode, max_wait })
    }

    /// Returns the brokers whose acknowledgements are due, and marks their sessions busy.
    pub(super) fn take_nodes_with_due_acks(&mut self, now: Instant) -> Vec<i32> {
        let is_committing = self.pending_commits > 0;
        let is_due = |session: &ShareSession| {
            session.is_ready(now)
                && session
                    .oldest_pending_ack_at
                    .is_some_and(|at| is_committing || session.has_renewals() || at + ACK_LINGER <= now)
        };
        let due_sessions = self.sessions.iter_mut().filter(|(_, session)| is_due(session));
        due_sessions
            .map(|(node, session)| {
                session.has_request_in_flight = true;
                *node
            })
            .collect()
    }

    /// Returns when the next request or release is due, if no event comes first.
    pub(super) fn next_deadline(&self, now: Instant) -> Option<Instant> {
        let sessions = self.sessions.values().filter(|session| !session.has_request_in_flight);
        let sessions = sessions.flat_map(|session| {
            [session.oldest_pending_ack_at.map(|at| at + ACK_LINGER).max(session.retry_at), session.retry_at]
        });
        let half_lock_timeout = self.lock_timeout.unwrap_or_default() / 2;
        let release_at =
            self.buffered_records.front().map(|record| record.acquisition_lock.expires_at - half_lock_timeout);
        sessions.chain([release_at]).flatten().filter(|at| *at > now).min()
    }

    /// Returns each broker's `ShareSession::ack_target`, which a commit waits for.
    pub(super) fn ack_targets(&self) -> Vec<(i32, u64)> {
        self.sessions.iter().map(|(node, session)| (*node, session.ack_target())).collect()
    }

    pub(super) fn is_confirmed(&self, ack_targets: &[(i32, u64)]) -> bool {
        ack_targets
            .iter()
            .all(|(node, target)| self.sessions.get(node).is_none_or(|session| session.is_confirmed(*target)))
    }

    pub(super) fn set_ack_error(&mut self, error: Error) {
        warn_limited!(self.log_limit, "", %error, "an acknowledgement failed; its records are delivered again");
        self.ack_error.get_or_insert(error);
    }

    pub(super) fn take_ack_error(&mut self) -> Option<Error> {
        self.ack_error.take()
    }

    pub(super) fn set_poll_error(&mut self, error: Error) {
        self.error = Some(error);
    }

    pub(super) fn take_error(&mut self) -> Option<Error> {
        self.error.take()
    }

    /// Binds a broker's session to this connection, which ends any session on another one.
    pub(super) fn bind_connection(&mut self, node: i32, connection_id: u64) -> &mut ShareSession {
        if self.sessions.entry(node).or_default().bind_connection(connection_id) {
            self.set_ack_error(session_lost(node));
        }
        self.sessions.entry(node).or_default()
    }

    /// Resets the session with a broker after it has ended.
    pub(super) fn reset_session(&mut self, node: i32) {
        if self.sessions.entry(node).or_default().reset() {
            self.set_ack_error(session_lost(node));
        }
    }
}

fn session_lost(node: i32) -> Error {
    let reason = "its share session has ended, so unacknowledged records will be redelivered";
    Error::Connection { address: format!("node {node}"), reason: reason.to_owned() }
}

#[cfg(test)]
mod tests {
    use leat_protocol::Uuid;

    use super::*;

    fn by_leader(nodes: &[i32]) -> PartitionsByLeader {
        nodes.iter().map(|node| (*node, BTreeSet::from([(Uuid::from_u128(1), *node)]))).collect()
    }

    #[test]
    fn brokers_are_fetched_one_at_a_time_in_rotation() {
        let (mut state, config, now) = (State::default(), ShareConsumerConfig::default(), Instant::now());
        let assignment = by_leader(&[1, 2, 3]);
        assert!(state.next_fetch(&assignment, &config, now).is_none(), "no poll is waiting");
        state.add_demand(1);
        let mut fetched = Vec::new();
        for _ in 0..5 {
            let plan = state.next_fetch(&assignment, &config, now).unwrap();
            assert_eq!((plan.max_records, plan.mode), (1, AcquireMode::RecordLimit));
            assert!(state.next_fetch(&assignment, &config, now).is_none(), "a fetch is in flight");
            fetched.push((plan.node, plan.max_wait.is_zero()));
            state.is_fetching = false;
            state.sessions.get_mut(&plan.node).unwrap().has_request_in_flight = false;
            state.add_records(Vec::new());
        }
        assert_eq!(fetched, [(1, true), (2, true), (3, true), (1, false), (2, false)]);
    }

    #[test]
    fn a_poll_that_does_not_wait_finds_records_the_next_time() {
        let (mut state, config, now) = (State::default(), ShareConsumerConfig::default(), Instant::now());
        state.add_demand(500);
        state.end_demand(500, false);
        assert_eq!(state.next_fetch(&by_leader(&[1]), &config, now).unwrap().max_records, 500);
        state.is_fetching = false;
        assert!(state.next_fetch(&by_leader(&[1]), &config, now).is_none(), "no poll is waiting any more");
    }
}
