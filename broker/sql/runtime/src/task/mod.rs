//! One stage of a pipeline on one partition: reads the log while this node leads it, has the
//! [`Operator`] apply it, and sends the results. The operator makes all decisions; the task does
//! all the I/O and waiting.

mod active;
mod admission;
mod boundaries;
mod compacted;
mod delivered;
pub(crate) mod faults;
mod forward;
mod idle;
mod load;
pub(crate) mod lookups;
mod memory;
mod paused;
mod remote;
mod restore;
mod rollback;
mod savepoint;
mod scheduling;
mod schemas;
mod snapshots;
mod stall;
mod standby;
mod start;
mod ticks;

use leat_metadata::record::ReasonCode;
use leat_operators::RestoreError;
use leat_operators::stage::Target;
use leat_pipeline::operator::{Control, Operator, OperatorError, OperatorId, RestoredOperator, Role};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use leat_replica::ProposalOutcome;
use leat_storage::log::ROLL_FRAME;
use tokio::sync::{Notify, oneshot, watch};
use tokio::task::JoinHandle;

use self::boundaries::Boundaries;
use self::delivered::Deliveries;
use self::memory::StateAccount;
use self::remote::{STORE_BACKOFF, StoreWait};
use self::savepoint::Alignment;
use self::snapshots::Exports;
use super::Pipelines;
use super::output_channel::{LostResults, OutputChannel};
use super::quarantine::Quarantine;
use super::registry::PipelineRegistry;
use super::scheduler::{Interrupted, Worker};
use super::status::StatusBoard;
use super::supervisor::InputCounts;
use super::usage::{Share, Usage};
use super::watermark_routes::WatermarkRoutes;
use leat_disk::background::Lendable;
use leat_node::partition::{Partition, State};
use leat_node::server::Server;

/// The wait before the state is rebuilt from the log after a disk error. It doubles with each
/// error, until the task has run for `REBUILD_BACKOFF_RESET` without one.
const REBUILD_BACKOFF_MIN: Duration = Duration::from_millis(10);
const REBUILD_BACKOFF_MAX: Duration = Duration::from_secs(10);
const REBUILD_BACKOFF_RESET: Duration = Duration::from_secs(600);

/// The task that drives an operator. There is one on each node that has a replica of the operator's
/// partition.
#[derive(Clone)]
pub(super) struct Task {
    pub(super) server: Arc<Server>,
    pub(super) pipelines: Arc<Pipelines>,
    /// Set if the stage has the stream of a lookup join.
    pub(super) lookup_tables: Option<Rc<lookups::LookupTables>>,
    pub(super) status_board: Arc<StatusBoard>,
    pub(super) role: Role,
    pub(super) registry: Arc<PipelineRegistry>,
    pub(super) partition: Arc<Partition>,
    /// When the partition's last entry was written or seen. Shared by all tasks that commit ticks
    /// to the partition.
    pub(super) last_entry_at: Rc<Cell<Instant>>,
    /// Until when a pipeline upstream owes results, as far as those tasks know.
    pub(super) awaited_until: Rc<Cell<Instant>>,
    /// Runs the operator on the pipeline's account.
    pub(super) worker: Worker,
    pub(super) quarantine: Arc<Quarantine>,
    /// What all tasks of this node use together.
    pub(super) usage: Rc<Usage>,
    pub(super) routes: watch::Receiver<WatermarkRoutes>,
    /// Why this node treats the pipeline as paused: a missing permission, or its quarantine.
    pub(super) denial: Option<Arc<str>>,
}

/// A task's state while this node leads its partition.
struct ActiveTask<'a> {
    task: &'a Task,
    operator: Lendable<Operator>,
    pace: Pace,
    /// When this stage, or an input stage of its pipeline, was last far behind.
    last_behind_at: Option<Instant>,
    channels: BTreeMap<Target, OutputChannel>,
    senders: Vec<JoinHandle<()>>,
    losses: watch::Sender<Option<LostResults>>,
    last_data_at: Instant,
    /// When all the other source partitions were last seen idle.
    others_idle_at: Option<Instant>,
    /// When this partition last advanced to the watermark of the others.
    idle_advanced_at: Option<Instant>,
    /// When the oldest change that the operator has not yet emitted arrived.
    unflushed_since: Option<Instant>,
    deliveries: Deliveries,
    exports: Exports,
    /// The emissions in `channels`.
    queued: Share,
    /// The last watermark that was sent to each pipeline that reads the results.
    forwarded_watermarks: BTreeMap<u64, i64>,
    /// The last watermark of the source's writers that was committed, and when they were checked.
    writers_watermark: i64,
    writers_checked_at: Option<Instant>,
    alignment: Option<Alignment>,
    boundaries: Option<Boundaries>,
    /// The number of the source's partitions that the next stages know of.
    announced_partitions: i32,
    /// The wall-clock time in the last tick that this leader committed.
    committed_wall_ms: i64,
    account: StateAccount,
    /// The smallest size of the state since the broker was last within its limit.
    admitted_bytes: u64,
    /// Why the stage applies no records for now.
    stall_reason: Option<(ReasonCode, String)>,
    store_wait: StoreWait,
    input_counts: InputCounts,
    long_steps: u64,
    reported_at: Instant,
}

/// How far a task is behind its log. This determines the priority of its work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Pace {
    /// One read returns all pending entries.
    CaughtUp,
    /// More entries are pending than one read returns, but only those after the last snapshot: the
    /// task has just started, and results are waiting for it.
    Recovering,
    /// An unbounded backlog of entries is pending.
    Behind,
}

impl Pace {
    /// The pace after a read. `has_more` is whether more entries are pending than one read returns.
    fn after_read(self, has_more: bool) -> Pace {
        match (has_more, self) {
            (false, _) => Pace::CaughtUp,
            (true, Pace::Recovering) => Pace::Recovering,
            (true, _) => Pace::Behind,
        }
    }

    /// The pace after a snapshot was saved: the following entries have never been applied before.
    fn after_snapshot(self) -> Pace {
        if self == Pace::Recovering { Pace::Behind } else { self }
    }
}

/// The pending outcome of a proposed entry.
type PendingProposal = oneshot::Receiver<ProposalOutcome>;

/// Why a task's run loop exits.
enum TaskExit {
    /// Another node is the leader, or the partition is being reopened.
    LeadershipLost,
    /// A spilled part of the state cannot be written or read back.
    SpillUnreadable(String),
    /// The object store failed a read. The state is loaded again.
    StoreUnavailable(String),
    /// Continuing would give wrong results.
    Stopped(String),
    /// The results of one entry exceed the memory of a linear stage.
    EntryTooLarge(String),
    /// The log has reached the entry at which the pipeline's next generation (plan version) starts.
    GenerationSwitched,
    /// A target has lost results that a replay from the last snapshot may produce again.
    Replay,
    /// The log and a target disagree, because one of them was rolled back.
    RolledBack(String),
}

impl TaskExit {
    /// Stops the stage, with the error's message as the reason that its status reports.
    fn stopped(error: impl std::error::Error) -> TaskExit {
        TaskExit::Stopped(error.to_string())
    }
}

impl From<OperatorError> for TaskExit {
    fn from(error: OperatorError) -> TaskExit {
        match error {
            OperatorError::SpillUnreadable(reason) => TaskExit::SpillUnreadable(reason),
            OperatorError::Fatal(reason) => TaskExit::Stopped(reason),
            OperatorError::EntryTooLarge(reason) => TaskExit::EntryTooLarge(reason),
        }
    }
}

impl From<RestoreError> for TaskExit {
    fn from(error: RestoreError) -> TaskExit {
        OperatorError::from(error).into()
    }
}

impl Task {
    pub(super) fn id(&self) -> OperatorId {
        self.role.id()
    }

    fn is_graph(&self) -> bool {
        self.role.pipeline.plan.graph().is_some()
    }

    /// Runs until it is dropped, or the pipeline's account is cancelled.
    pub(super) async fn run(self) {
        let run = async {
            if let Err(payload) = AssertUnwindSafe(self.follow_and_lead()).catch_unwind().await {
                self.report_stop(ReasonCode::Unspecified, Interrupted::from_panic(payload).to_string());
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            cancellation = self.worker.account.cancelled() => self.quarantine.add(self.id().pipeline, cancellation.0),
            () = run => {}
        }
    }

    async fn follow_and_lead(&self) {
        if !self.partition.is_ready_leader() {
            self.status_board.remove(self.id());
        }
        let (mut rebuild_backoff, mut failed_at) = (REBUILD_BACKOFF_MIN, Instant::now());
        loop {
            let standby = self.wait_for_leadership().await;
            if self.partition.state() == State::Deleted {
                return self.status_board.remove(self.id());
            }
            let leader_epoch = self.partition.leader_epoch();
            let exit = tokio::select! {
                Err(exit) = self.lead(standby, leader_epoch) => exit,
                () = self.wait_until_deposed(leader_epoch) => TaskExit::LeadershipLost,
            };
            let (pipeline, partition) = (&self.role.pipeline.name, self.partition.dir_name());
            match exit {
                TaskExit::GenerationSwitched | TaskExit::Replay => {}
                TaskExit::RolledBack(reason) => self.stop_as_leader(reason, leader_epoch).await,
                TaskExit::SpillUnreadable(reason) => {
                    tracing::warn!(
                        pipeline, %partition, reason,
                        "could not read spilled state, or write it; rebuilding the state from the log"
                    );
                    if std::mem::replace(&mut failed_at, Instant::now()).elapsed() > REBUILD_BACKOFF_RESET {
                        rebuild_backoff = REBUILD_BACKOFF_MIN;
                    }
                    let reason = format!("its state cannot be kept on disk ({reason}): it resumes when that is fixed");
                    self.status_board.stop(self.id(), reason);
                    tokio::time::sleep(rebuild_backoff).await;
                    rebuild_backoff = (rebuild_backoff * 2).min(REBUILD_BACKOFF_MAX);
                    self.status_board.remove(self.id());
                }
                TaskExit::StoreUnavailable(reason) => {
                    self.status_board.stop(self.id(), reason);
                    tokio::time::sleep(STORE_BACKOFF).await;
                    self.status_board.remove(self.id());
                }
                TaskExit::LeadershipLost => {
                    self.status_board.remove(self.id());
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                TaskExit::EntryTooLarge(reason) => {
                    self.report_stop(ReasonCode::LinearMemory, reason);
                    return std::future::pending().await;
                }
                // Its log is deleted with it, and fails a read.
                TaskExit::Stopped(_) if self.server.image().has_ended(self.role.pipeline.number, pipeline) => {
                    return std::future::pending().await;
                }
                TaskExit::Stopped(reason) => {
                    self.report_stop(ReasonCode::Unspecified, reason);
                    // The task stays stopped until the pipeline is paused and resumed, or replaced.
                    return std::future::pending().await;
                }
            }
        }
    }

    async fn lead(&self, standby: Option<RestoredOperator>, leader_epoch: i32) -> Result<Infallible, TaskExit> {
        if self.role.pipeline.paused {
            return self.lead_paused(leader_epoch).await;
        }
        let standby = standby.filter(|(operator, _)| !self.may_be_past_stop(operator));
        let was_standby = standby.is_some();
        let mut active = self.load(standby, leader_epoch).await?;
        Err(active.run_while_targets_agree(leader_epoch, was_standby).await)
    }

    /// Ends a former leader's task whatever it waits for, such as a target that is down.
    async fn wait_until_deposed(&self, leader_epoch: i32) {
        let changed = Arc::new(Notify::new());
        let _watch = self.partition.watch(&changed);
        while !self.has_lost_leadership(leader_epoch) {
            changed.notified().await;
        }
    }

    fn report_stop(&self, code: ReasonCode, reason: String) {
        let (pipeline, partition) = (&self.role.pipeline.name, self.partition.dir_name());
        tracing::error!(pipeline, %partition, %reason, "a pipeline has stopped");
        self.status_board.stop_with_code(self.id(), code, reason);
    }

    fn has_lost_leadership(&self, leader_epoch: i32) -> bool {
        let partition = &self.partition;
        !partition.is_ready_leader() || partition.leader_epoch() != leader_epoch || partition.state() != State::Open
    }

    async fn commit(&self, control: &Control) -> Result<(), TaskExit> {
        Task::wait_for_commit(self.propose(control)).await
    }

    /// Proposes an entry, ordered after all earlier proposals.
    fn propose(&self, control: &Control) -> PendingProposal {
        let (kind, payload) = control.encode();
        self.server.shard(&self.partition).propose(&self.partition, kind, payload)
    }

    fn propose_roll(&self) -> PendingProposal {
        self.server.shard(&self.partition).propose(&self.partition, ROLL_FRAME.0, ROLL_FRAME.1.into())
    }

    async fn wait_for_commit(proposal: PendingProposal) -> Result<(), TaskExit> {
        match proposal.await {
            Ok(ProposalOutcome::Appended { .. } | ProposalOutcome::Duplicate { .. }) => Ok(()),
            _ => Err(TaskExit::LeadershipLost),
        }
    }
}
