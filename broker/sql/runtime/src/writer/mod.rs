//! Writes the records of a statement, all or none, through Kafka producers over the gateway. They act
//! as the broker, so the caller authorizes and validates the records, and applies quotas.
//!
//! The producers have a thread of their own, which starts with the first write. So neither a
//! cancelled statement nor a long compilation leaves a transaction open.

mod joins;
mod mixed_cluster;
mod pool;
mod write_set;

use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use leat_metadata::ErrorKind;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinSet, LocalSet};

pub(crate) use self::joins::DELIVERY_TIMEOUT;
use self::joins::JoinOrder;
use self::pool::{IDLE_TIMEOUT, Pool};
pub use self::write_set::{WriteSet, fits_batch};
use crate::Pipelines;

/// How long each step of a write waits: for leaders, a producer, in-sync replicas or the coordinator.
const TIMEOUT: Duration = Duration::from_secs(15);

/// How long a broker that stops waits for the writes in progress.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

const STOPPING: &str = "the broker is shutting down";

/// Why a write has failed.
#[derive(Debug)]
pub enum WriteError {
    /// No record is committed, or ever will be.
    NotWritten(ErrorKind, String),
    /// Either all records are committed, or none.
    UnknownOutcome(String),
    /// Any of the records may be committed. Only in a cluster with brokers of release 0.4.0.
    Incomplete(String),
}

impl WriteError {
    fn retriable(reason: impl Into<String>) -> WriteError {
        WriteError::NotWritten(ErrorKind::Retriable, reason.into())
    }
}

type Request = (WriteSet, oneshot::Sender<Result<(), WriteError>>);

/// The writer of one broker.
#[derive(Debug)]
pub struct Writer {
    pipelines: Weak<Pipelines>,
    state: Mutex<State>,
}

#[derive(Debug)]
enum State {
    Unused,
    /// The limits on scripts and connections bound the channel.
    Running(mpsc::UnboundedSender<Request>, JoinHandle<()>),
    Stopped,
}

impl Writer {
    pub(crate) fn new(pipelines: Weak<Pipelines>) -> Writer {
        Writer { pipelines, state: Mutex::new(State::Unused) }
    }

    /// Returns once the records are committed. The write continues if the future is dropped.
    pub async fn write(&self, records: WriteSet) -> Result<(), WriteError> {
        let (reply, result) = oneshot::channel();
        self.submit((records, reply))?;
        result.await.unwrap_or_else(|_| Err(WriteError::UnknownOutcome(STOPPING.to_owned())))
    }

    fn submit(&self, request: Request) -> Result<(), WriteError> {
        let mut state = self.state.lock();
        if matches!(*state, State::Unused) {
            *state = self.start().map_err(|error| WriteError::retriable(format!("cannot start a thread: {error}")))?;
        }
        match &*state {
            State::Running(requests, _) if requests.send(request).is_ok() => Ok(()),
            _ => Err(WriteError::retriable(STOPPING)),
        }
    }

    fn start(&self) -> std::io::Result<State> {
        let pipelines = self.pipelines.upgrade().ok_or_else(|| std::io::Error::other(STOPPING))?;
        let (requests, receiver) = mpsc::unbounded_channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let run = move || LocalSet::new().block_on(&runtime, serve(pipelines, receiver));
        Ok(State::Running(requests, thread::Builder::new().name("leat-sql-writer".into()).spawn(run)?))
    }

    /// Refuses new writes, and blocks until the others have ended.
    pub fn stop(&self) {
        let state = std::mem::replace(&mut *self.state.lock(), State::Stopped);
        if let State::Running(requests, thread) = state {
            drop(requests);
            let _ = thread.join();
        }
    }
}

/// The state of the writer's thread.
struct Worker {
    pipelines: Arc<Pipelines>,
    idempotent: Pool,
    transactional: Pool,
    join_order: JoinOrder,
}

impl Worker {
    async fn write(&self, records: &WriteSet) -> Result<(), WriteError> {
        let (server, joins) = (&self.pipelines.server, self.join_order.joins_of(&self.pipelines, records));
        joins.wait_for_earlier_writes().await;
        if mixed_cluster::needs_appends(server, records) {
            return mixed_cluster::append(server, records).await;
        }
        let pool = if records.needs_transaction() { &self.transactional } else { &self.idempotent };
        pool.write(server, records, &joins).await
    }
}

async fn serve(pipelines: Arc<Pipelines>, mut requests: mpsc::UnboundedReceiver<Request>) {
    let (idempotent, transactional) = (Pool::new(), Pool::new());
    let worker = Rc::new(Worker { pipelines, idempotent, transactional, join_order: JoinOrder::default() });
    let (mut writes, mut expiry) = (JoinSet::new(), tokio::time::interval(IDLE_TIMEOUT));
    loop {
        tokio::select! {
            request = requests.recv() => {
                let Some((records, reply)) = request else { break };
                let worker = worker.clone();
                writes.spawn_local(async move { drop(reply.send(Box::pin(worker.write(&records)).await)) });
            }
            Some(_) = writes.join_next() => {}
            _ = expiry.tick() => {
                worker.idempotent.close_idle();
                worker.transactional.close_idle();
                worker.join_order.remove_dropped(&worker.pipelines.server.image());
            }
        }
    }
    let _ = tokio::time::timeout(DRAIN_TIMEOUT, writes.join_all()).await;
}
