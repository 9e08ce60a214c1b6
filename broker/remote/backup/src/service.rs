//! The state of the backup thread, and the requests that it serves. The metadata leader runs jobs
//! and deletions; any broker lists and describes restore points.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use leat_cluster_api::wire::ExtendedBackupResponse as BackupResponse;
use leat_cluster_api::{BackupJob, BackupRequest, Details, JobState, RestorePoint};
use leat_metadata::ApiError;
use leat_node::clock::now_ms;
use leat_node::peers::PeerRequest;
use leat_node::server::Server;
use leat_object_store::{ClaimError, Error as StoreError, Store};
use leat_protocol::ErrorCode;
use leat_storage::GroupId;
use prost::Message as _;
use tokio::sync::Mutex;

use crate::coordinator::{Coordinator, Options};
use crate::damage::KnownDamage;
use crate::jobs::{Job, Jobs, PROBE_TIMEOUT};
use crate::participant::Participant;
use crate::retention::PendingLogs;
use crate::schedule::Schedule;
use crate::scrub::Scrub;
use crate::upload::ignore_damage;
use crate::wire::{self, Step};
use crate::{Error, Manifest, PointId, Result};

/// How long a leader tries to reach a majority.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(10);
const CONFIRM_BACKOFF: Duration = Duration::from_millis(100);

type ApiResult<T> = std::result::Result<T, ApiError>;

/// Removes the secrets from the SQL statements of an image, and returns whether there were any.
pub type Redactor = fn(&mut leat_metadata::Image) -> bool;

pub(crate) struct Service {
    pub(crate) server: Arc<Server>,
    pub(crate) store: Store,
    pub(crate) redact: Redactor,
    pub(crate) participant: Participant,
    pub(crate) schedule: Schedule,
    pub(crate) scrub: Scrub,
    pub(crate) damage: KnownDamage,
    /// Held during a backup and during a cleanup.
    pub(crate) write_lock: Mutex<()>,
    /// Keeps a listing from recording a point that is being deleted.
    pub(crate) inventory_lock: Mutex<()>,
    verify_lock: Mutex<()>,
    jobs: Jobs,
    /// The time in the last id that this broker assigned.
    last_started_ms: Cell<i64>,
}

impl Service {
    pub(crate) fn new(server: Arc<Server>, store: Store, pending_logs: Arc<PendingLogs>, redact: Redactor) -> Service {
        Service {
            participant: Participant::new(server.clone(), store.clone(), pending_logs),
            server,
            store,
            redact,
            schedule: Schedule::default(),
            scrub: Scrub::default(),
            damage: KnownDamage::default(),
            write_lock: Mutex::default(),
            inventory_lock: Mutex::default(),
            verify_lock: Mutex::default(),
            jobs: Jobs::default(),
            last_started_ms: Cell::new(0),
        }
    }

    pub(crate) async fn handle_peer_request(self: &Rc<Self>, request: Bytes) -> ApiResult<Bytes> {
        let invalid = |reason: String| ApiError::new(ErrorCode::INVALID_REQUEST, reason);
        let wire::Request { term, cut, step, skips_lost } =
            wire::Request::decode(request).map_err(|it| invalid(it.to_string()))?;
        match step.ok_or_else(|| invalid("unknown backup request".to_owned()))? {
            Step::Forwarded(json) => {
                let request = serde_json::from_slice(&json).map_err(|error| invalid(error.to_string()))?;
                Ok(serde_json::to_vec(&self.handle_locally(request, skips_lost).await?).unwrap_or_default().into())
            }
            step => Ok(self.participant.handle(term, cut, step).await?),
        }
    }

    pub(crate) async fn handle_client_request(
        self: &Rc<Self>,
        request: BackupRequest,
        skips_lost: bool,
    ) -> ApiResult<BackupResponse> {
        let leader = self.server.metadata.leader().0;
        let is_local = match &request {
            BackupRequest::List | BackupRequest::Describe { .. } => true,
            BackupRequest::Job { job } if self.jobs.get(job).is_some() => true,
            _ => leader == self.server.node_id,
        };
        if is_local {
            return self.handle_locally(request, skips_lost).await;
        }
        let step = Step::Forwarded(serde_json::to_vec(&request).unwrap_or_default().into());
        let request = wire::Request { step: Some(step), skips_lost, ..wire::Request::default() }.encode_to_vec();
        let response = self.server.peers.request(leader, PeerRequest::Backup(request.into())).await?;
        serde_json::from_slice(&response.body).map_err(|error| Error::Failed(error.to_string()).into())
    }

    async fn handle_locally(self: &Rc<Self>, request: BackupRequest, skips_lost: bool) -> ApiResult<BackupResponse> {
        let (store, cluster_id) = (&self.store, &*self.server.store_prefix());
        let job = match request {
            BackupRequest::List => return Ok(BackupResponse::List(crate::summaries(store, cluster_id).await?)),
            BackupRequest::Describe { point } => {
                let id = crate::find(store, cluster_id, point.as_deref()).await?;
                return Ok(BackupResponse::Describe(crate::load(store, cluster_id, id).await?.description()));
            }
            BackupRequest::Delete { point } => {
                self.require_leader()?;
                let id = match self.recorded_points().into_iter().find(|id| id.to_string() == point) {
                    Some(id) => id,
                    None => crate::find(store, cluster_id, Some(&point)).await?,
                };
                if let Some(topic) = self.server.image().topic_restored_from(cluster_id, &id.to_string()) {
                    let reason =
                        format!("topic {topic} is being restored from {id}; complete that, or delete the topic");
                    return Err(Error::Failed(reason).into());
                }
                let deleted = self.delete_points(&[id]).await;
                // The cleanup waits for a running backup, which may share the point's pieces.
                self.schedule.request_cleanup();
                deleted?;
                self.scrub.request_pass();
                tracing::info!(%id, "deleted a restore point");
                return Ok(BackupResponse::Deleted);
            }
            BackupRequest::Create { job, full } => {
                self.spawn_backup(job, Options { is_full: full, skips_lost, ..Options::default() })?
            }
            BackupRequest::Verify { job, point } => {
                self.require_leader()?;
                if let Some(id) = self.recorded_points().into_iter().find(|id| Some(id.to_string()) == point)
                    && let name = crate::layout::manifest(cluster_id, id)
                    && let Ok(Ok(None)) = tokio::time::timeout(PROBE_TIMEOUT, store.size(&name)).await
                {
                    return Err(Error::Failed(format!(
                        "object {name} is missing; put it back, or run `leat backup delete {id}`"
                    ))
                    .into());
                }
                // An unknown point is refused at once. During an outage, the job waits instead.
                if let Ok(Err(error)) =
                    tokio::time::timeout(PROBE_TIMEOUT, crate::find(store, cluster_id, point.as_deref())).await
                    && !matches!(error, Error::Store(_))
                {
                    return Err(error.into());
                }
                self.spawn_job(job, async move |service, job| service.verify(job, point.as_deref()).await)?
            }
            BackupRequest::Job { job } => job,
        };
        let unknown = || {
            let reason = "the metadata leader changed or restarted, and does not know the job; \
                          `leat backup list` shows whether a backup was completed";
            let state = JobState::Failed { reason: reason.into() };
            self.require_leader().map(|_| Details::new(BackupJob { id: job.clone(), state }))
        };
        self.jobs.get(&job).map_or_else(unknown, Ok).map(BackupResponse::Job)
    }

    fn spawn_backup(self: &Rc<Self>, id: String, options: Options) -> ApiResult<String> {
        let term = self.require_leader()?;
        Ok(self.spawn_job(id, async move |service, job| {
            service.create(job, term, options).await.map(|point| point.map(JobState::Created))
        })?)
    }

    /// Starts a job, unless it exists. Returns its id.
    fn spawn_job(
        self: &Rc<Self>,
        id: String,
        run: impl AsyncFnOnce(&Service, &Job) -> Result<Details<JobState>> + 'static,
    ) -> Result<String> {
        if let Some(job) = self.jobs.add(&id, &self.store)? {
            let service = self.clone();
            tokio::task::spawn_local(async move {
                let result = run(&service, &job).await;
                job.state.replace(
                    result.unwrap_or_else(|error| Details::new(JobState::Failed { reason: error.to_string() })),
                );
            });
        }
        Ok(id)
    }

    async fn verify(&self, job: &Job, point: Option<&str>) -> Result<Details<JobState>> {
        let cluster_id = &self.server.store_prefix();
        let id = crate::find(&job.store, cluster_id, point).await?;
        let _turn = self.verify_lock.lock().await;
        job.set_progress(0, 0);
        let result = crate::verify(&job.store, cluster_id, id, &|done, total| job.set_progress(done, total)).await?;
        if let Some(term) = self.leader_term() {
            self.damage.load(&self.server, term);
            // The pass updates the health, also for the points that share these objects.
            let was_damaged = !self.damage.of(id).is_empty();
            self.damage.set(id, &result.damaged);
            self.damage.store(&self.server).await;
            if was_damaged || result.damaged_count > 0 {
                self.scrub.request_pass();
            }
        }
        Ok(Details::new(JobState::Verified(result)))
    }

    /// Takes a restore point, after any backup that is running.
    pub(crate) async fn create(&self, job: &Job, term: u64, options: Options) -> Result<Details<RestorePoint>> {
        let _turn = self.write_lock.lock().await;
        job.set_progress(0, 0);
        let (metrics, started_at) = (&self.server.metrics, Instant::now());
        match self.coordinate(job, term, options).await {
            Ok(manifest) => {
                let (point, took) = (manifest.summary(), started_at.elapsed());
                if manifest.omissions.is_empty() {
                    metrics.backup_last_success.set(manifest.created_ms / 1000);
                }
                metrics.backup_duration.set(took.as_secs_f64());
                let RestorePoint { id, bytes, uploaded_bytes, .. } = &point.value;
                tracing::info!(id, bytes, uploaded_bytes, took_ms = took.as_millis(), "created a restore point");
                self.scrub.has_points.set(true);
                if let Err(error) = self.inventory().await {
                    tracing::warn!(id, %error, "could not record a restore point; the next check does");
                }
                Ok(point)
            }
            Err(error) => {
                metrics.backup_failures.inc();
                tracing::error!(%error, "a backup failed");
                self.schedule.on_failed_attempt();
                Err(error)
            }
        }
    }

    async fn coordinate(&self, job: &Job, term: u64, mut options: Options) -> Result<Manifest> {
        let newest = crate::list(&job.store, &self.server.store_prefix()).await?.pop();
        leat_tiering::wait_for_marker(&self.server).await;
        match leat_tiering::check_ownership(&self.server, &job.store).await {
            // A scheduled point of a copy would make those of its original expire.
            Err(StoreError::Claim(ClaimError::Copy)) if !options.is_scheduled => options.is_from_copy = true,
            Err(StoreError::Claim(error @ (ClaimError::Copy | ClaimError::OtherOwner))) => {
                let remedy = "if no other cluster with this id uses the store, run `leat cluster take-over-store`";
                return Err(Error::Failed(format!("{error}; {remedy}")));
            }
            checked => checked?,
        }
        // A copy and its original can have different entries of the same index and term.
        if let Some(newest) = newest.filter(|_| !options.is_full) {
            let newest = ignore_damage(crate::load(&job.store, &self.server.store_prefix(), newest).await)?;
            options.is_full = options.is_from_copy || newest.is_some_and(|newest| newest.is_from_copy);
        }
        // Ids must ascend even if this broker's clock is behind the previous leader's.
        let previous_ms = newest.map_or(0, |id| id.started_ms).max(self.last_started_ms.get());
        let id = PointId { started_ms: now_ms().max(previous_ms + 1), term };
        self.last_started_ms.set(id.started_ms);
        self.damage.load(&self.server, term);
        let base = newest.filter(|base| !options.is_full && !self.damage.has_corrupt_piece(*base));
        Coordinator { service: self, job, id, base, options }.run().await
    }

    /// Deletes objects, if the cluster owns the store.
    pub(crate) async fn delete(&self, names: Vec<String>) -> Result<()> {
        Ok(leat_tiering::delete(&self.server, &self.store, names).await?)
    }

    /// This broker's term, if it leads the metadata.
    pub(crate) fn leader_term(&self) -> Option<u64> {
        let (leader, epoch) = self.server.metadata.leader();
        (leader == self.server.node_id && self.server.metadata.is_ready_leader()).then(|| epoch.unsigned_abs().into())
    }

    fn require_leader(&self) -> ApiResult<u64> {
        self.leader_term().ok_or_else(|| ApiError::new(ErrorCode::NOT_CONTROLLER, "the metadata has no leader"))
    }

    pub(crate) fn check_leader(&self, term: u64) -> Result<()> {
        match self.leader_term() == Some(term) {
            true => Ok(()),
            false => Err(Error::Failed("the metadata leader changed; try again".to_owned())),
        }
    }

    /// Succeeds only if no later leader existed when it was called.
    pub(crate) async fn confirm_leader(&self, term: u64) -> Result<()> {
        let deadline = Instant::now() + CONFIRM_TIMEOUT;
        while self.server.peers.is_clustered() && self.server.local_read_index(GroupId::METADATA).await.is_err() {
            self.check_leader(term)?;
            if Instant::now() >= deadline {
                return Err(Error::Failed("no majority of brokers confirms the metadata leader".to_owned()));
            }
            tokio::time::sleep(CONFIRM_BACKOFF).await;
        }
        self.check_leader(term)
    }
}
