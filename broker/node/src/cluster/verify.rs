//! Has replicas verify their logs before other replicas are dropped (docs/internals/scrubbing.md).

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use leat_metadata::{INTEGRITY_LEVEL, Replica};
use leat_protocol::Uuid;
use leat_replica::wire::VerifyReplica;
use leat_storage::GroupId;

use crate::partition::State;
use crate::peers::PeerRequest;
use crate::server::Server;
use crate::verification::{RemovalCheck, RetainedVerifier, Verdict};

const POLL_BACKOFF_MIN: Duration = Duration::from_millis(20);
const POLL_BACKOFF_MAX: Duration = Duration::from_secs(1);

pub fn retained_verifier(server: &Arc<Server>) -> RetainedVerifier {
    let server = server.clone();
    Arc::new(move |check| drop(tokio::task::spawn_local(verify_retained(server.clone(), check))))
}

/// The check passes while all live replicas are intact, and are a majority of the retained ones.
async fn verify_retained(server: Arc<Server>, check: Weak<RemovalCheck>) {
    let Some((group, retained)) = check.upgrade().map(|check| (check.group, check.retained.clone())) else { return };
    // A new replica has not copied the uploaded segments, so the chunks replace those that are dropped.
    let tiered = server.partition_of(group).filter(|it| server.store().is_some() && !it.remote().is_empty());
    let chunk_check = tiered.map(|partition| partition.request_chunk_check());
    let is_dropped = |verdicts: &[(Replica, Verdict)]| {
        let has_passed = verdicts.len() * 2 > retained.len() && verdicts.iter().all(|(_, it)| *it == Verdict::Intact);
        let has_passed = has_passed && chunk_check.as_ref().is_none_or(|check| check.get().is_some());
        check.upgrade().inspect(|check| check.has_passed.store(has_passed, Ordering::Release)).is_none()
    };
    server.poll_verdicts(group, &retained, is_dropped).await;
}

impl Server {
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
        } else if self.image().level() < INTEGRITY_LEVEL {
            // Heartbeats carry only known damage, and do not distinguish it from a recovery.
            if self.peers.is_corrupt(node, group) { Verdict::Pending } else { Verdict::Intact }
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
            || partition.is_start_missing() && self.peers.is_corrupt(self.node_id, partition.group);
        match (is_damaged, is_complete) {
            (true, _) => Verdict::Damaged,
            (false, true) => Verdict::Intact,
            (false, false) => Verdict::Pending,
        }
    }
}
