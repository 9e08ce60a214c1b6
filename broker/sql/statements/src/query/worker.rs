//! Runs the stages of a query on the scheduler, one slice at a time, and sends their results. A query
//! that waits for its client, its quota or a schema holds no thread.

use std::time::Duration;

use leat_formats::Warning;
use leat_operators::stage::Emission;
use leat_planner::notice::{Code, Notice};
use leat_sql_runtime::account::Reservation;
use leat_sql_runtime::latest_schema_sequence;
use leat_sql_runtime::scheduler::{Priority, Slice};

use super::Context;
use super::results::Results;
use crate::upstream::TIE_WARNING;
use crate::{Failure, ScriptError};

/// Why [`Steps::step`] has returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// All queued input is applied.
    Idle,
    Paused,
    /// A record names a schema that this broker does not have.
    AwaitsSchemas,
    /// The query has called `PG_SLEEP`.
    Sleeps(Duration),
}

/// The work of a query. It never waits.
pub(crate) trait Steps: Send + 'static {
    /// Does a bounded amount of work, and appends its results and side outputs.
    fn step(&mut self, out: &mut Vec<Emission>) -> Result<Step, Failure>;

    /// After [`Step::AwaitsSchemas`]: a queued record that names a later schema is rejected.
    fn set_latest_schemas(&mut self, sequence_max: u64);

    /// Charges the state to the query's account after each slice. Fails if it is too large.
    fn measure(&mut self, reservation: &mut Reservation) -> Result<(), Failure>;

    /// After the last row that `LIMIT` allows: reports the rows that were dropped before it.
    fn report_dropped(&mut self, _out: &mut Vec<Emission>) {}

    /// Whether a key has had different rows with the same timestamp in several partitions.
    fn has_ties(&self) -> bool;

    /// What the formats could not carry exactly.
    fn warnings(&self) -> Vec<Warning>;
}

/// What moves to a thread of the scheduler for each slice.
struct Job<S: ?Sized> {
    stages: Box<S>,
    results: Results,
    reservation: Reservation,
}

impl<S: Steps + ?Sized> Job<S> {
    fn run_slice(&mut self) -> Result<Step, Failure> {
        let (slice, mut step, mut emissions) = (Slice::start(), Step::Paused, Vec::new());
        while self.results.convert()? && step == Step::Paused && !self.results.is_complete() && !slice.is_over() {
            step = self.stages.step(&mut emissions)?;
            self.results.extend(emissions.drain(..));
        }
        if self.results.is_complete() {
            self.stages.report_dropped(&mut emissions);
            self.results.extend(emissions.drain(..));
            self.results.convert()?;
        }
        self.stages.measure(&mut self.reservation)?;
        Ok(if step == Step::Idle && self.results.has_backlog() { Step::Paused } else { step })
    }
}

pub(crate) struct Worker<'a, S: ?Sized> {
    pub(crate) cx: Context<'a>,
    /// `None` during a slice, and after one that was interrupted.
    job: Option<Job<S>>,
    /// The CPU time that has been charged to the client's quota.
    charged_time: Duration,
    has_reported_ties: bool,
}

impl<'a, S: Steps + ?Sized> Worker<'a, S> {
    pub(crate) fn new(cx: Context<'a>, stages: Box<S>, mut results: Results) -> Worker<'a, S> {
        results.is_typed = cx.out.client.is_some();
        let job = Some(Job { stages, results, reservation: cx.account.reservation() });
        Worker { cx, job, charged_time: cx.account.cpu_time(), has_reported_ties: false }
    }

    fn job(&mut self) -> &mut Job<S> {
        self.job.as_mut().expect("a query ends when a slice is interrupted")
    }

    pub(crate) fn stages(&mut self) -> &mut S {
        &mut self.job().stages
    }

    /// Whether the client has all rows that `LIMIT` allows.
    pub(crate) fn is_complete(&mut self) -> bool {
        self.job().results.is_complete()
    }

    /// Applies the input that is queued in the stages, unless the query is complete before.
    pub(crate) async fn run(&mut self) -> Result<(), ScriptError> {
        let Context { pipelines, account, .. } = self.cx;
        while let Some(mut job) = self.job.take_if(|job| !job.results.is_complete()) {
            let slice = pipelines.scheduler.run(account, Priority::Normal, move || (job.run_slice(), job)).await;
            let (step, job) = slice.map_err(Failure::from)?;
            self.job = Some(job);
            self.flush().await?;
            match step? {
                Step::Idle => break,
                Step::Paused => {}
                Step::Sleeps(delay) => tokio::time::sleep(delay).await,
                Step::AwaitsSchemas => {
                    let sequence_max = latest_schema_sequence(&pipelines.server).await?;
                    self.stages().set_latest_schemas(sequence_max);
                }
            }
        }
        Ok(())
    }

    /// Sends the pending events, and waits for the client's quota.
    pub(crate) async fn flush(&mut self) -> Result<(), ScriptError> {
        let Context { account, out, .. } = self.cx;
        let mut reservation = account.reservation();
        reservation.set(self.job().results.bytes() as u64);
        let time = account.cpu_time();
        out.throttle(out.meter.charge_time(time - std::mem::replace(&mut self.charged_time, time))).await?;
        for event in self.job().results.flush() {
            out.send(event).await?;
        }
        if !self.has_reported_ties && out.accepts_status_notices && self.stages().has_ties() {
            self.has_reported_ties = true;
            out.send_updates(vec![Notice::warning(Code::Semantics, TIE_WARNING)]).await?;
        }
        let Job { stages, results, .. } = self.job();
        let updates = results.updates(|| stages.warnings());
        out.send_updates(updates).await
    }

    /// Sends the notices about dropped rows.
    pub(crate) async fn finish(mut self) -> Result<(), ScriptError> {
        let warnings = if self.cx.out.accepts_status_notices { self.stages().warnings() } else { Vec::new() };
        let notices = self.job().results.summary(&warnings);
        self.cx.out.send_notices(notices).await
    }
}
