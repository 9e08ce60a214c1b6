//! Has replicas verify their logs before other replicas are dropped (docs/internals/scrubbing.md).

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use leat_metadata::Replica;
use leat_protocol::Uuid;
use leat_replica::wire::VerifyReplica;
use leat_storage::GroupId;

use crate::partition::{Partition, State};
use crate::peers::PeerRequest;
use crate::server::Server;
use crate::shard::ReplicaCommand;
use crate::verification::{RemovalCheck, RetainedVerifier, Verdict};

const POLL_BACKOFF_MIN: Duration = Duration::from_millis(20);
const POLL_BACKOFF_MAX: Duration = Duration::from_secs(1);
/// A failed check of chunks is repeated after this many times its duration.
const CHUNK_CHECK_BACKOFF_FACTOR: u32 = 4;
const STRAY_CHECK_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

pub fn retained_verifier(server: &Arc<Server>) -> RetainedVerifier {
    let server = server.clone();
    Arc::new(move |check| drop(tokio::task::spawn_local(verify_retained(server.clone(), check))))
}

async fn verify_retained(server: Arc<Server>, check: Weak<RemovalCheck>) {
    let Some((group, retained, dropped)) =
        check.upgrade().map(|it| (it.group, it.retained.clone(), it.dropped.clone()))
    else {
        return;
    };
    server.wait_for_intact_chunks(group, &dropped, || check.strong_count() == 0).await;
    let is_dropped = |verdicts: &[(Replica, Verdict)]| {
        let Some(check) = check.upgrade() else { return true };
        check.has_damage.store(verdicts.iter().any(|(_, verdict)| *verdict == Verdict::Damaged), Ordering::Release);
        check.has_passed.store(has_passed(verdicts, &retained), Ordering::Release);
        false
    };
    server.poll_verdicts(group, &retained, is_dropped).await;
}

/// Whether all live replicas are intact, and are a majority of the retained ones.
fn has_passed(verdicts: &[(Replica, Verdict)], retained: &[Replica]) -> bool {
    verdicts.len() * 2 > retained.len() && verdicts.iter().all(|(_, verdict)| *verdict == Verdict::Intact)
}

impl Server {
    /// A new replica has not copied the uploaded segments, so chunks replace those that are dropped.
    async fn wait_for_intact_chunks(&self, group: GroupId, dropped: &[Replica], is_cancelled: impl Fn() -> bool) {
        let Some(partition) = self.partition_of(group).filter(|it| !it.remote().is_empty()) else { return };
        'attempts: while !is_cancelled() {
            let (mut start, alive, started) = (self.first_local_offset(group), self.peers.alive(), Instant::now());
            let can_respond = |node: &i32| *node != self.node_id && alive.contains_key(node);
            for node in dropped.iter().map(|replica| replica.node_id).filter(can_respond) {
                let Ok(offset) = self.peers.call(node, PeerRequest::FirstLocalOffset(group.into())).await else {
                    tokio::time::sleep(POLL_BACKOFF_MAX).await;
                    continue 'attempts;
                };
                start = start.min(offset.cast_signed());
            }
            let check = partition.request_chunk_check(&partition.remote(), start..i64::MAX);
            while check.are_intact.get().is_none() && !is_cancelled() {
                tokio::time::sleep(POLL_BACKOFF_MIN).await;
            }
            if check.are_intact.get() != Some(&false) {
                return;
            }
            tokio::time::sleep(POLL_BACKOFF_MAX.max(started.elapsed() * CHUNK_CHECK_BACKOFF_FACTOR)).await;
        }
    }

    /// The first offset of a partition on this broker's disk; `i64::MAX` if none is readable.
    pub fn first_local_offset(&self, group: GroupId) -> i64 {
        let reader = self.partition_of(group).and_then(|it| it.reader()).filter(|it| it.end_offset() > 0);
        reader.map_or(i64::MAX, |reader| reader.local_start_offset())
    }

    /// Whether another replica may have the oldest segments, which the local leader has lost. One that
    /// has lost fewer gets the leadership, since only a leader sends snapshots.
    pub(super) async fn may_peer_start_earlier(&self, partition: &Arc<Partition>) -> bool {
        let (group, placement, alive) = (partition.group, partition.placement(), self.peers.alive());
        let original = placement.reassignment.as_ref().map_or(&placement.replicas, |it| &it.original);
        let nodes: Vec<i32> = original.iter().map(|it| it.node_id).filter(|node| *node != self.node_id).collect();
        for node in nodes {
            if !alive.contains_key(&node) || !self.peers.is_corrupt(node, group) {
                return true;
            }
            let Ok(start) = self.peers.call(node, PeerRequest::FirstLocalOffset(group.into())).await else {
                return true;
            };
            if start.cast_signed() < self.first_local_offset(group) {
                self.shard(partition).send_to(partition, ReplicaCommand::TransferTo { node });
                return true;
            }
        }
        false
    }

    /// Whether a stray's partition is deleted, or its replicas pass the check of a move.
    pub async fn can_drop_stray(&self, group: GroupId) -> bool {
        let image = self.image();
        let Some(placement) = image.topic_by_id(group.topic_id).and_then(|topic| topic.partition(group.partition))
        else {
            return true;
        };
        has_passed(&self.verify(group, &placement.replicas, STRAY_CHECK_TIMEOUT).await, &placement.replicas)
    }

    /// Verifies the live ones of `replicas`. Some verdicts may be pending after `timeout`.
    pub(super) async fn verify(
        &self,
        group: GroupId,
        replicas: &[Replica],
        timeout: Duration,
    ) -> Vec<(Replica, Verdict)> {
        let started = Instant::now();
        let is_done = |verdicts: &[(Replica, Verdict)]| {
            started.elapsed() >= timeout || verdicts.iter().all(|(_, verdict)| *verdict != Verdict::Pending)
        };
        self.poll_verdicts(group, replicas, is_done).await
    }

    async fn poll_verdicts(
        &self,
        group: GroupId,
        replicas: &[Replica],
        is_done: impl Fn(&[(Replica, Verdict)]) -> bool,
    ) -> Vec<(Replica, Verdict)> {
        let (nonce, mut backoff) = (Uuid::new_v4().as_u64_pair().1, POLL_BACKOFF_MIN);
        loop {
            let alive = self.peers.alive();
            let live = replicas.iter().filter(|replica| alive.contains_key(&replica.node_id));
            let polls: Vec<_> = live.map(|replica| self.poll_verdict(group, *replica, nonce)).collect();
            let verdicts = join_all(polls).await;
            if is_done(&verdicts) {
                return verdicts;
            }
            tokio::time::sleep(backoff).await;
            backoff = POLL_BACKOFF_MAX.min(backoff * 2);
        }
    }

    async fn poll_verdict(&self, group: GroupId, replica: Replica, nonce: u64) -> (Replica, Verdict) {
        let (node, request) = (replica.node_id, VerifyReplica { group: group.into(), replica_id: replica.id, nonce });
        let verdict = if node == self.node_id {
            self.verify_local_replica(request)
        } else {
            let code = self.peers.call(node, PeerRequest::VerifyReplica(request)).await.ok();
            [Verdict::Intact, Verdict::Damaged]
                .into_iter()
                .find(|it| code == Some(*it as u64))
                .unwrap_or(Verdict::Pending)
        };
        (replica, verdict)
    }

    /// Starts or polls the verification of a replica on this broker.
    pub fn verify_local_replica(&self, request: VerifyReplica) -> Verdict {
        let partition = self.partition_of(request.group.into()).filter(|it| it.replica_id == request.replica_id);
        let Some(partition) = partition else { return Verdict::Pending };
        let is_complete = self.verifications.poll(&partition, request.nonce);
        let is_damaged = partition.state() == State::Offline
            || partition.reader().is_some_and(|reader| reader.is_corrupt())
            || partition.awaits_oldest_segments();
        match (is_damaged, is_complete) {
            (true, _) => Verdict::Damaged,
            (false, true) => Verdict::Intact,
            (false, false) => Verdict::Pending,
        }
    }
}
