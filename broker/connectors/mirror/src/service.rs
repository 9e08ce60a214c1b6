//! The thread that runs a broker's mirrors and their commands. It starts with the first of either.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use futures_util::future::BoxFuture;
use leat_admin::mirrors::{MirrorMetrics, Mirrors};
use leat_cluster_api::{MirrorDescription, MirrorRequest, Problem};
use leat_metadata::ApiError;
use leat_metadata::record::{Mirror, MirrorState};
use leat_node::shard::Command;
use leat_protocol::ErrorCode;
use leat_sql_runtime::Pipelines;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{self, AbortHandle, LocalSet};
use tokio::time::sleep;

use crate::link::{self, Link};
use crate::status::{self, Part, Status};
use crate::{commands, fetcher, sync};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

type Response = Result<Vec<MirrorDescription>, ApiError>;
type Call = (MirrorRequest, oneshot::Sender<Response>);
/// Of the mirrors that run, by name.
type Statuses = Arc<Mutex<BTreeMap<String, Arc<Status>>>>;

#[derive(Debug)]
pub struct MirrorService {
    pipelines: Weak<Pipelines>,
    statuses: Statuses,
    thread: Mutex<Thread>,
}

#[derive(Debug)]
enum Thread {
    Idle,
    /// It ends when the sender is dropped.
    Running(mpsc::UnboundedSender<Call>, JoinHandle<()>),
    Stopped,
}

impl MirrorService {
    pub fn install(pipelines: &Arc<Pipelines>) -> Arc<MirrorService> {
        let (statuses, thread) = (Statuses::default(), Mutex::new(Thread::Idle));
        let service = Arc::new(MirrorService { pipelines: Arc::downgrade(pipelines), statuses, thread });
        leat_admin::mirrors::install(&pipelines.server, service.clone());
        service
    }

    /// Call this once the broker serves clients.
    pub fn start(self: &Arc<Self>) {
        let (service, Some(pipelines)) = (self.clone(), self.pipelines.upgrade()) else { return };
        let server = pipelines.server.clone();
        let start_with_first_mirror = async move {
            let mut changes = server.applied();
            while server.image().mirrors().next().is_none() || service.send(None).is_err() {
                if changes.changed().await.is_err() {
                    return;
                }
            }
        };
        pipelines.server.shards()[0]
            .send(Command::Run(Box::new(move || drop(task::spawn_local(start_with_first_mirror)))));
    }

    /// Blocks until the thread has ended.
    pub fn stop(&self) {
        let thread = std::mem::replace(&mut *self.thread.lock(), Thread::Stopped);
        if let Thread::Running(calls, handle) = thread {
            drop(calls);
            let _ = handle.join();
        }
    }

    pub fn problems(&self) -> Vec<Problem> {
        let Some(pipelines) = self.pipelines.upgrade() else { return Vec::new() };
        let (server, image, statuses) = (&pipelines.server, pipelines.server.image(), self.statuses.lock());
        let stopped = image.mirrors().filter_map(|it| status::stopped_problem(server, &image, &it.name));
        stopped.chain(statuses.iter().filter_map(|(name, it)| it.problem(server, name))).collect()
    }

    /// Starts the thread if it has not run yet.
    fn send(&self, call: Option<Call>) -> Result<(), ApiError> {
        let mut thread = self.thread.lock();
        if let (Thread::Idle, Some(pipelines)) = (&*thread, self.pipelines.upgrade()) {
            let ((sender, calls), statuses) = (mpsc::unbounded_channel(), self.statuses.clone());
            let spawned = tokio::runtime::Builder::new_current_thread().enable_all().build().and_then(|runtime| {
                thread::Builder::new().name("leat-mirrors".into()).spawn(move || {
                    LocalSet::new().block_on(&runtime, run(pipelines, statuses, calls));
                    // A DNS lookup cannot be cancelled.
                    runtime.shutdown_background();
                })
            });
            let cannot_start =
                |error| ApiError::new(ErrorCode::UNKNOWN_SERVER_ERROR, format!("cannot start a thread: {error}"));
            *thread = Thread::Running(sender, spawned.map_err(cannot_start)?);
        }
        let Thread::Running(calls, _) = &*thread else { return Err(stopping()) };
        call.map_or(Ok(()), |call| calls.send(call).map_err(|_| stopping()))
    }
}

fn stopping() -> ApiError {
    ApiError::new(ErrorCode::REQUEST_TIMED_OUT, "The broker is stopping.")
}

impl Mirrors for MirrorService {
    fn handle(&self, request: MirrorRequest) -> BoxFuture<'_, Response> {
        Box::pin(async move {
            let (sender, response) = oneshot::channel();
            self.send(Some((request, sender)))?;
            response.await.map_err(|_| stopping())?
        })
    }

    fn metrics(&self) -> Vec<MirrorMetrics> {
        let Some(pipelines) = self.pipelines.upgrade() else { return Vec::new() };
        let (image, statuses) = (pipelines.server.image(), self.statuses.lock());
        let metrics = |mirror: &Arc<Mirror>| {
            let counts = statuses.get(&mirror.name).map(|it| it.0.lock());
            let (bytes, lag) = counts.map_or((0, 0), |it| (it.bytes, it.lags.values().sum()));
            let stopped_partitions = status::stopped_partitions(&pipelines.server, &image, &mirror.name).len() as u64;
            MirrorMetrics { name: mirror.name.clone(), bytes, lag, stopped_partitions }
        };
        image.mirrors().map(metrics).collect()
    }
}

async fn run(pipelines: Arc<Pipelines>, statuses: Statuses, mut calls: mpsc::UnboundedReceiver<Call>) {
    let (server, mut running) = (&pipelines.server, BTreeMap::<String, (Arc<Mirror>, AbortHandle)>::new());
    let mut changes = server.applied();
    loop {
        let image = server.image();
        let is_active = |it: &&Arc<Mirror>| {
            server.is_caught_up() && it.state() != MirrorState::Promoted && !link::is_inherited(server, it)
        };
        running.retain(|name, (old, task)| {
            let is_same = |new: &Arc<Mirror>| {
                (&new.source, &new.properties, new.term) == (&old.source, &old.properties, old.term)
            };
            let continues = !task.is_finished() && image.mirror(name).filter(is_active).is_some_and(is_same);
            if !continues {
                task.abort();
                statuses.lock().remove(name);
            }
            continues
        });
        for mirror in image.mirrors().filter(is_active) {
            running.entry(mirror.name.clone()).or_insert_with(|| {
                let status = statuses.lock().entry(mirror.name.clone()).or_default().clone();
                (
                    mirror.clone(),
                    task::spawn_local(run_mirror(pipelines.clone(), mirror.clone(), status)).abort_handle(),
                )
            });
        }
        tokio::select! {
            call = calls.recv() => {
                let (Some((request, response)), pipelines) = (call, pipelines.clone()) else { return };
                task::spawn_local(async move { response.send(commands::handle(&pipelines, request).await.map_err(ApiError::from)) });
            }
            Ok(()) = changes.changed() => {}
            () = sleep(CHECK_INTERVAL) => {}
        }
    }
}

async fn run_mirror(pipelines: Arc<Pipelines>, mirror: Arc<Mirror>, status: Arc<Status>) {
    let link = loop {
        let opened = Link::open(&pipelines, &mirror).await;
        status.report(&mirror.name, Part::Connection, opened.as_ref().err());
        match opened {
            Ok(link) => break Rc::new(link),
            Err(_) => sleep(CHECK_INTERVAL).await,
        }
    };
    tokio::join!(sync::run(&link, &status), fetcher::run(&link, &status));
}
