//! The cluster's claim to its store: each broker helps to establish it, and reports if its own store
//! does not confirm it (docs/internals/tiering.md, "Identity and ownership").

use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use leat_cluster_api::ProblemKind;
use leat_metadata::record::{Kind, StoreClaimed};
use leat_node::server::Server;
use leat_object_store::{Claim, ClaimError, Error as StoreError, Store, layout};
use leat_replica::{TERMS_SKIPPED_PER_LOSS, is_rollback};

use crate::error::{Error, Result};
use crate::generation::{self, Renewal};
use crate::problems;
use crate::service::Service;
use crate::status::FAILURES_MIN;

/// How long a new claim may take to get its marker before that counts as a failure.
const MARKER_TIMEOUT: Duration = Duration::from_secs(10);
const MARKER_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Deletes objects if the cluster owns the store.
pub async fn delete(server: &Server, store: &Store, names: Vec<String>) -> leat_object_store::Result<()> {
    if names.is_empty() {
        return Ok(());
    }
    wait_for_marker(server).await;
    generation::check(server, store).await?;
    store.delete(&current_claim(server), names).await
}

/// Fails with [`StoreError::Claim`] unless the cluster owns the store.
pub async fn check_ownership(server: &Server, store: &Store) -> leat_object_store::Result<()> {
    store.check_ownership(&current_claim(server)).await?;
    generation::check(server, store).await
}

/// Waits a while if the marker of the cluster's claim is still being written.
pub async fn wait_for_marker(server: &Server) {
    let deadline = Instant::now() + MARKER_TIMEOUT;
    while is_pending(server) && Instant::now() < deadline && !*server.stopping.borrow() {
        tokio::time::sleep(MARKER_POLL_INTERVAL).await;
    }
}

/// The record with which the cluster takes over the store that most of its brokers use.
pub fn takeover_record(server: &Server) -> StoreClaimed {
    let (previous_token, term) = (server.image().store_claim().map(|claim| claim.token), metadata_term(server));
    let (token, prefix) = (rand::random::<u64>().max(1), server.store_prefix());
    StoreClaimed { token, previous_token, term, prefix, is_takeover: true, ..StoreClaimed::default() }
}

/// The claim that the marker must confirm.
pub(crate) fn current_claim(server: &Server) -> Claim {
    let image = server.image();
    let is_copy = image.store_claim().is_some_and(|claim| is_copy(server, claim));
    let token = match image.store_claim() {
        // A copy writes no marker, and continues to use a store that has none.
        Some(claim) => (claim.is_written || !is_copy).then_some(claim.token),
        // No marker has this token, so nothing is uploaded before the first claim.
        None => Some(0),
    };
    Claim { cluster_id: server.store_prefix(), token, is_copy }
}

/// The nonce of a new chunk. Its low half is the cluster's tag, which the first upload commits.
pub(crate) async fn new_nonce(service: &Service) -> Result<u64> {
    let server = &service.server;
    let Some(claim) = server.image().store_claim().cloned() else { return Ok(rand::random()) };
    let mut key = metadata_term(server) / TERMS_SKIPPED_PER_LOSS;
    if generation::is_outdated(service).await? {
        key |= claim.generation.saturating_add(1) << 32;
    }
    if !claim.chunk_tags.contains_key(&key) {
        commit(server, StoreClaimed { chunk_tags: [(key, rand::random::<u32>())].into(), ..claim }).await?;
    }
    let tag = server.image().store_claim().and_then(|claim| claim.chunk_tags.get(&key).copied());
    let tag = tag.ok_or_else(|| Error::NotCommitted("the object store was claimed meanwhile".to_owned()))?;
    Ok((rand::random::<u64>() << 32) | u64::from(tag))
}

fn is_pending(server: &Server) -> bool {
    let image = server.image();
    image.store_claim().is_none_or(|it| !it.is_written && !is_copy(server, it))
}

/// The metadata group skips terms before it serves anything from restored disks, so no crash and no
/// race lets a copy act as its original.
fn is_copy(server: &Server, claim: &StoreClaimed) -> bool {
    claim.is_survivor || is_rollback(claim.term, metadata_term(server))
}

/// Whether this broker has another URL than before. That may be a copy of the store, while other
/// brokers still use the first, so the cluster needs a new token before this broker uploads.
pub(crate) fn has_moved(server: &Server) -> bool {
    let image = server.image();
    let claim = image.store_claim().filter(|claim| !is_copy(server, claim));
    claim.and_then(|claim| claim.locations.get(&server.node_id)).is_some_and(|known| *known != location(server))
}

fn location(server: &Server) -> String {
    let config = server.config();
    [&config.leat_remote_url, &config.leat_remote_endpoint].map(|part| part.as_deref().unwrap_or("")).join(" ")
}

fn metadata_term(server: &Server) -> u64 {
    u64::try_from(server.metadata.leader_epoch()).unwrap_or(0)
}

/// Runs until the broker stops.
pub(crate) async fn run(service: Rc<Service>) {
    let mut monitor = ClaimMonitor { service: &service, owned_token: None, vote: None, renewal: Renewal::default() };
    let (server, mut failures, mut settled_at) = (&service.server, 0u32, Instant::now());
    loop {
        let (claim, checked_at) = (current_claim(server), Instant::now());
        let result = monitor.step().await;
        failures = if result.is_ok() { 0 } else { failures.saturating_add(1) };
        if !is_pending(server) {
            settled_at = Instant::now();
        }
        // During a takeover, the marker and this broker's image change at different times.
        let is_transient =
            (failures < 2 && !claim.is_copy) || (is_pending(server) && settled_at.elapsed() < MARKER_TIMEOUT);
        match &result {
            Ok(()) => problems::report_claim(server, None),
            Err(_) if is_transient => {}
            Err(error) => {
                if let Error::Store(StoreError::Claim(error)) = error {
                    problems::report_claim(server, Some(*error));
                }
                if failures.is_power_of_two() {
                    tracing::warn!(url = service.store.url(), %error, "could not confirm the ownership of the object store");
                }
            }
        }
        problems::report_access(server, result.as_ref().err().filter(|_| failures >= FAILURES_MIN));
        let deletion_error = service.store.deletion_error().await;
        server
            .problems
            .set(ProblemKind::FailingDeletions, deletion_error.map(|it| problems::failing_deletions(server, &it)));
        let is_stable = !is_pending(server) && failures != 1;
        loop {
            tokio::time::sleep(service.poll_interval()).await;
            if !is_stable || current_claim(server) != claim || checked_at.elapsed() >= service.check_interval() {
                break;
            }
            settled_at = Instant::now();
        }
    }
}

struct ClaimMonitor<'a> {
    service: &'a Service,
    /// The token with which this process has been part of the owner.
    owned_token: Option<u64>,
    /// The name of this broker's vote, until it is deleted.
    vote: Option<String>,
    renewal: Renewal,
}

impl ClaimMonitor<'_> {
    /// Advances the claim, and succeeds if it owns this broker's store.
    async fn step(&mut self) -> Result<()> {
        let Service { server, store, .. } = self.service;
        if is_pending(server) && server.image().store_claim().is_none() {
            let term = self.original_term().await?;
            commit(server, StoreClaimed { previous_token: None, term, is_takeover: false, ..takeover_record(server) })
                .await?;
        }
        if let Some(claim) = server.image().store_claim().cloned() {
            if !is_copy(server, &claim) {
                self.owned_token = Some(claim.token);
                if !claim.is_written {
                    self.write_marker(claim).await?;
                }
            } else if self.owned_token == Some(claim.token) {
                // Other brokers were restored while this one ran, so the cluster is the original.
                commit(server, StoreClaimed { term: metadata_term(server), ..claim }).await?;
            }
        }
        // In this order, so that the cluster was no copy in that term.
        let (term, claim) = (metadata_term(server), current_claim(server));
        store.check_ownership(&claim).await?;
        if has_moved(server) {
            generation::check(server, store).await?;
            let record =
                StoreClaimed { previous_token: claim.token, term, is_takeover: false, ..takeover_record(server) };
            return commit(server, record).await;
        }
        self.renewal.step(self.service, term).await?;
        // A failure is reported like that of any deletion.
        if store.delete(&claim, Vec::from_iter(self.vote.clone())).await.is_ok() {
            self.vote = None;
        }
        Ok(())
    }

    /// The term of the first claim. If the store has objects already, it is the term in which the
    /// cluster was created, so that a copy does not become the owner by being upgraded first.
    async fn original_term(&self) -> Result<u64> {
        let Service { server, store, .. } = self.service;
        Ok(match &store.list_prefixes(&server.store_prefix()).await?[..] {
            [] => metadata_term(server),
            prefixes if prefixes.contains(&layout::restore(&server.store_prefix())) => TERMS_SKIPPED_PER_LOSS,
            _ => 0,
        })
    }

    /// Writes the marker if a majority of the brokers uses this store.
    async fn write_marker(&mut self, record: StoreClaimed) -> Result<()> {
        let Service { server, store, .. } = self.service;
        match store.check_identity(&Claim { token: Some(record.token), ..current_claim(server) }).await {
            Err(StoreError::Claim(error)) => {
                if !record.is_takeover && (error != ClaimError::NoMarker || record.previous_token.is_some()) {
                    store.check_identity(&Claim { token: record.previous_token, ..current_claim(server) }).await?;
                }
                if !self.has_majority(record.token).await? {
                    return Ok(());
                }
                store.write_marker(&server.store_prefix(), record.token).await?;
            }
            checked => checked?,
        }
        commit(server, StoreClaimed { is_written: true, ..record }).await
    }

    async fn has_majority(&mut self, token: u64) -> Result<bool> {
        let Service { server, store, .. } = self.service;
        // The voters of a new cluster may not have registered yet.
        let brokers = server.image().brokers().count().max(server.metadata.placement().replicas.len());
        if brokers <= 1 {
            return Ok(true);
        }
        let prefix = layout::votes(&server.store_prefix(), token);
        let (votes, vote) = (store.list(&prefix).await?, format!("{prefix}/{}", server.node_id));
        let others = votes.iter().filter(|object| object.name != vote).count();
        if others == votes.len() {
            store.put(&vote, Bytes::new()).await?;
        }
        self.vote = Some(vote);
        Ok(others + 1 > brokers / 2)
    }
}

/// The record is rejected if another broker's claim came first, which is as good.
pub(crate) async fn commit(server: &Server, record: StoreClaimed) -> Result<()> {
    let record = StoreClaimed { locations: [(server.node_id, location(server))].into(), ..record };
    let committed = server.commit_records(vec![Kind::StoreClaimed(record).into()]).await;
    committed.map(drop).map_err(|error| Error::NotCommitted(error.message))
}
