//! A broker's part in a backup: it holds, captures and uploads when the coordinator requests it.

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, HashSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use leat_node::partition::State;
use leat_node::server::Server;
use leat_node::shard::Capture;
use leat_object_store::Store;
use leat_storage::GroupId;
use prost::Message as _;
use tokio::task::AbortHandle;

use crate::retention::{HeldLogs, PendingLogs, Phase};
use crate::upload::{Upload, is_corrupt};
use crate::wire::{self, CaptureReport, CutReport, FailureReport, Progress, Step, TermReport};
use crate::{Error, Result};

/// An attempt ends if its coordinator sends no request for this long.
pub(crate) const SESSION_TIMEOUT: Duration = Duration::from_secs(15);

/// How long a broker waits for the newest metadata before a cut.
const SYNC_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct Participant {
    server: Arc<Server>,
    store: Store,
    pending_logs: Arc<PendingLogs>,
    session: RefCell<Option<Rc<Session>>>,
}

/// The state of one attempt, from its hold on.
struct Session {
    cut: u64,
    store: Store,
    renewed_at: Cell<Instant>,
    /// Until the upload replaces it.
    held_logs: Arc<HeldLogs>,
    captures: RefCell<HashMap<GroupId, Capture>>,
    progress: RefCell<Progress>,
    upload: RefCell<Option<AbortHandle>>,
}

impl Participant {
    pub(crate) fn new(server: Arc<Server>, store: Store, pending_logs: Arc<PendingLogs>) -> Participant {
        Participant { server, store, pending_logs, session: RefCell::new(None) }
    }

    pub(crate) async fn handle(&self, term: u64, cut: u64, step: Step) -> Result<Bytes> {
        if term < u64::from(self.server.metadata.leader_epoch().unsigned_abs()) && !matches!(step, Step::End(())) {
            return Err(Error::Failed("the metadata leader changed".to_owned()));
        }
        match step {
            Step::Prepare(()) => {
                // Otherwise the newest topics could be missing here, which only costs an attempt.
                let _ = self.server.sync_image(SYNC_TIMEOUT).await;
                self.server.open_all(self.server.partitions.all()).await;
            }
            Step::Hold(()) => self.hold(cut).await?,
            Step::Capture(()) => return Ok(self.capture(&*self.session(cut)?).await?.encode_to_vec().into()),
            Step::Upload(upload) => self.start_upload(&self.session(cut)?, &upload)?,
            Step::Progress(()) => return Ok(self.progress(&*self.session(cut)?)),
            Step::End(()) => self.end_if(|session| session.cut == cut),
            Step::Forwarded(_) => return Err(Error::Failed("unexpected request".to_owned())),
        }
        Ok(Bytes::new())
    }

    /// The metadata image at the cut. Only the metadata leader has it.
    pub(crate) fn captured_image(&self, cut: u64) -> Option<Bytes> {
        let capture = self.session(cut).ok()?.captures.borrow_mut().remove(&GroupId::METADATA)?;
        // The checkpoint of a group with a state machine stores that in place of the producers.
        Some(capture.checkpoint.producers)
    }

    pub(crate) fn end_abandoned_session(&self) {
        self.end_if(|session| session.renewed_at.get().elapsed() > SESSION_TIMEOUT);
    }

    fn end_if(&self, should_end: impl FnOnce(&Session) -> bool) {
        let Some(session) = self.session.borrow_mut().take_if(|session| should_end(session)) else { return };
        self.server.shards().iter().for_each(|shard| shard.release(session.cut));
        session.upload.take().iter().for_each(AbortHandle::abort);
    }

    fn session(&self, cut: u64) -> Result<Rc<Session>> {
        let session = self.session.borrow().clone().filter(|session| session.cut == cut);
        let session = session.ok_or_else(|| Error::Failed("it restarted, or lost contact for too long".to_owned()))?;
        session.renewed_at.set(Instant::now());
        Ok(session)
    }

    fn progress(&self, session: &Session) -> Bytes {
        let mut progress = session.progress.borrow_mut();
        progress.waiting_for = session.store.waiting_for();
        progress.encode_to_vec().into()
    }

    async fn hold(&self, cut: u64) -> Result<()> {
        self.end_if(|_| true);
        let (renewed_at, captures, progress, upload) =
            (Cell::new(Instant::now()), RefCell::default(), RefCell::default(), RefCell::default());
        let offsets = self.server.partitions.all().into_iter().map(|it| (it.group, it.log_start()));
        self.session.replace(Some(Rc::new(Session {
            cut,
            store: self.store.for_job(),
            renewed_at,
            held_logs: self.pending_logs.hold(Phase::Cut, offsets),
            captures,
            progress,
            upload,
        })));
        for started in Vec::from_iter(self.server.shards().iter().map(|shard| shard.hold(cut))) {
            started.await.map_err(|_| Error::Failed("it is shutting down".to_owned()))?;
        }
        Ok(())
    }

    async fn capture(&self, session: &Session) -> Result<CutReport> {
        let mut report = CutReport::default();
        for shard_cut in Vec::from_iter(self.server.shards().iter().map(|shard| shard.capture(session.cut))) {
            let shard_cut =
                shard_cut.await.map_err(|_| Error::Failed("its lease expired before the cut".to_owned()))?;
            for (group, replica_id, term) in shard_cut.terms {
                report.terms.push(TermReport { group: group.into(), replica_id, term });
            }
            for (group, reason) in shard_cut.failures {
                report.failures.push(FailureReport { group: group.into(), reason: reason.to_owned() });
            }
            for capture in shard_cut.captures {
                let (group, membership) = (capture.partition.group, capture.checkpoint.membership.clone());
                report.captures.push(CaptureReport { group: group.into(), term: capture.term, membership });
                session.captures.borrow_mut().insert(group, capture);
            }
        }
        session.held_logs.retain(|group| *group != GroupId::METADATA && session.captures.borrow().contains_key(group));
        for partition in self.server.partitions.all() {
            if let Some(reason) = partition.offline_reason().filter(|_| partition.state() == State::Offline) {
                let reason = format!("it is offline on broker {}: {reason}", self.server.node_id);
                report.failures.push(FailureReport { group: partition.group.into(), reason });
            }
        }
        Ok(report)
    }

    fn start_upload(&self, session: &Rc<Session>, request: &wire::Upload) -> Result<()> {
        let (point, base) = (request.point.parse()?, request.base.as_deref().map(str::parse).transpose()?);
        let groups: HashSet<GroupId> = request.groups.iter().map(|group| (*group).into()).collect();
        let captures = session.captures.take().into_values();
        let captures: Vec<Capture> = captures.filter(|capture| groups.contains(&capture.partition.group)).collect();
        if captures.len() != groups.len() {
            return Err(Error::Failed("it does not have the requested captures".to_owned()));
        }
        let (server, store, pending_logs) = (self.server.clone(), session.store.clone(), self.pending_logs.clone());
        let (task_session, skips_lost) = (session.clone(), request.skips_lost);
        let partitions = Vec::from_iter(captures.iter().map(|capture| capture.partition.clone()));
        let task = tokio::task::spawn_local(async move {
            let (cut, progress) = (task_session.cut, &task_session.progress);
            let upload = Upload {
                server: &server,
                store: &store,
                pending_logs: &pending_logs,
                point,
                base,
                cut,
                skips_lost,
                progress,
            };
            let result = upload.run(captures).await;
            let mut progress = progress.borrow_mut();
            match result {
                Ok(entries) => {
                    progress.partitions = entries.into_iter().map(Into::into).collect();
                    progress.is_complete = true;
                }
                Err(error) => {
                    progress.error = Some(error.to_string());
                    progress.needs_other_replica =
                        partitions.iter().any(|it| it.may_have_better_copy() && is_corrupt(it));
                }
            }
        });
        session.upload.replace(Some(task.abort_handle()));
        Ok(())
    }
}
