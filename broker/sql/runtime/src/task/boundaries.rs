//! What a sequencer's leader does for [boundaries](crate::boundary): it gives those of its output, and gets
//! those of its sources.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::{join_all, try_join_all};
use leat_metadata::Image;
use leat_operators::stage::Target;
use leat_operators::{Boundary, BoundaryDemand};
use leat_pipeline::operator::{Control, OperatorId};
use leat_protocol::Uuid;
use leat_storage::GroupId;
use tokio::sync::{Mutex, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, sleep_until, timeout};

use super::stall::is_long;
use super::{ActiveTask, Task, TaskExit};
use crate::boundary::{BARRIER_TIMEOUT_MAX, CommonBoundary, CommonRequest, Gate, NoBoundary, Upstream, Writer};
use crate::reports;

/// The boundaries of sources are this far apart, or as far as their partitions demand.
const INTERVAL_MIN: Duration = Duration::from_millis(50);
const INTERVAL_PER_PARTITION: Duration = Duration::from_micros(250);

/// The timeout is twice the time that the last request has taken. A writer that is behind takes no new input while it is
/// waited for.
const TIMEOUT_MIN: Duration = Duration::from_secs(2);

/// Pipelines that are further behind get no barrier.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(16);

/// How often a boundary that the sources do not reach is compared with their logs, which a rollback can shorten.
const ROLLBACK_CHECK_INTERVAL: Duration = Duration::from_secs(10);

const RETRY_BACKOFF: Duration = Duration::from_millis(200);

/// After this long, a wait for the last stage ends at any stage that has stopped, since that may owe it rows.
const STOPPED_SENDER_TIMEOUT: Duration = Duration::from_secs(1);

/// How long the sequencer stays at a cut for a pause that has not been committed.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The topics of the scans that have common boundaries.
type Sources = BTreeMap<usize, Uuid>;

#[derive(Debug)]
pub(super) struct Boundaries {
    gate: Gate,
    /// Requests wait until this entry is applied. An earlier leader may have sent its cuts, or it releases a barrier.
    awaited_index: u64,
    /// For each partition of the last stage, a sequence number before which it has written the results of all cuts.
    written: BTreeMap<Target, u32>,
    demands: watch::Sender<Option<BoundaryDemand>>,
    follower: JoinHandle<()>,
}

impl Drop for Boundaries {
    fn drop(&mut self) {
        self.follower.abort();
    }
}

impl Boundaries {
    /// `None` unless the task is a sequencer with boundaries.
    pub(super) fn new(task: &Task) -> Option<Boundaries> {
        let (pipeline, partition) = (&task.role.pipeline, &task.partition);
        pipeline.plan.graph().filter(|graph| task.role.is_sequencer() && graph.has_boundaries())?;
        let (demands, receiver) = watch::channel(None);
        Some(Boundaries {
            gate: task.pipelines.gates.register([pipeline.topics.output], partition.group, partition.leader_epoch()),
            awaited_index: partition.applied(),
            written: BTreeMap::new(),
            demands,
            follower: tokio::task::spawn_local(task.clone().follow_boundaries(receiver)),
        })
    }
}

impl ActiveTask<'_> {
    /// Between two entries: passes on what the sequencer needs, and serves the requests for a boundary of its output.
    pub(super) async fn exchange_boundaries(&mut self) -> Result<(), TaskExit> {
        let Some(Boundaries { gate, awaited_index, written, demands, .. }) = &mut self.boundaries else {
            return Ok(());
        };
        let demand = self.operator.boundary_demand();
        demands.send_if_modified(|current| std::mem::replace(current, demand.clone()) != demand);
        gate.set_barriers(self.operator.cut_barriers().unwrap_or_default());
        if self.operator.next_index() <= *awaited_index {
            return Ok(());
        }
        for id in gate.unused_barriers() {
            self.task.commit(&Control::CutRelease { pipeline: self.task.id().pipeline, id }).await?;
            *awaited_index = self.task.partition.applied();
        }
        if !gate.has_requests() {
            return Ok(());
        }
        // No further cut is sent meanwhile, so the output ends with a whole one once the last stage has caught up.
        let (task, (_, sinks)) = (self.task, self.task.role.pipeline.sink_partitions());
        let unwritten = Vec::from_iter(sinks.filter_map(|partition| {
            let (target, channel) = self.channels.get_key_value(&Target::Merge(partition))?;
            (written.get(target) != Some(&channel.end_sequence())).then_some((partition, channel))
        }));
        let catch_up = async {
            join_all(unwritten.iter().map(|(_, channel)| channel.wait_until_acked(channel.end_sequence()))).await;
            task.wait_for_results(&Vec::from_iter(unwritten.iter().map(|(partition, _)| *partition))).await
        };
        let is_written = tokio::select! {
            biased;
            is_written = task.show_wait(catch_up, || None) => is_written,
            () = gate.wait_for_requests(false) => return Ok(()),
        };
        if is_written {
            written.extend(unwritten.iter().map(|(partition, it)| (Target::Merge(*partition), it.end_sequence())));
        }
        let (output, before) = (task.role.pipeline.topics.output, task.server.image());
        gate.serve(output, !is_written).await;
        if gate.take_pausing() {
            // The pause ends this task, unless a quick `RESUME` hides it.
            let name = &task.role.pipeline.name;
            let is_resumed = |image: &Image| {
                image
                    .statement(name)
                    .zip(before.statement(name))
                    .is_none_or(|(now, before)| !now.paused && !Arc::ptr_eq(now, before))
            };
            let serve = async {
                loop {
                    gate.wait_for_requests(true).await;
                    gate.serve(output, false).await;
                }
            };
            tokio::select! {
                _ = timeout(PAUSE_TIMEOUT, task.wait_for_image(is_resumed)) => {}
                () = serve => {}
            }
            gate.close().await;
            gate.take_pausing();
        }
        Ok(())
    }

    /// Waits until a boundary of the output is requested, or a barrier is no longer needed.
    pub(super) async fn wait_for_boundary_request(&self) {
        match &self.boundaries {
            Some(Boundaries { gate, .. }) => tokio::select! {
                () = gate.wait_for_requests(true) => {}
                () = gate.wait_for_unused_barrier() => {}
            },
            None => std::future::pending().await,
        }
    }
}

impl Task {
    /// Waits until some partitions of the internal topic have delivered the results of all their records. Returns false
    /// if a stage has stopped before that.
    async fn wait_for_results(&self, partitions: &[i32]) -> bool {
        let (started_at, topic_id, id) = (Instant::now(), self.partition.group.topic_id, self.id());
        let end = async |&partition: &i32| {
            let end = self.server.read_index_with_retry(GroupId { topic_id, partition }, Instant::now()).await;
            end.map(|end| (OperatorId { partition, ..id }, end))
        };
        let ends = loop {
            match try_join_all(partitions.iter().map(end)).await {
                Ok(ends) => break BTreeMap::from_iter(ends),
                Err(_) => sleep(RETRY_BACKOFF).await,
            }
        };
        let wait = reports::wait_until_delivered(&self.pipelines, ends, |report, end| {
            let may_owe_rows = end.is_some() || started_at.elapsed() > STOPPED_SENDER_TIMEOUT;
            if may_owe_rows && report.status.stop_reason.is_some() {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(false)
            }
        });
        wait.await.is_continue()
    }

    /// Commits a boundary whenever the sequencer needs one. A writer that gives none delays no other.
    async fn follow_boundaries(self, demands: watch::Receiver<Option<BoundaryDemand>>) {
        loop {
            let (groups, turn) = (self.source_groups(&self.server.image()), Mutex::new(()));
            tokio::select! {
                _ = join_all(groups.iter().map(|sources| self.follow_group(sources, demands.clone(), &turn))) => return,
                changed = self.wait_for_image(|image| self.source_groups(image) != groups) => if changed.is_err() {
                    return;
                },
            }
        }
    }

    fn sources(&self, image: &Image) -> (Sources, Upstream) {
        let (catalog, pipeline) = (self.pipelines.catalog(&self.server.image()), &self.role.pipeline);
        let scans = pipeline.plan.graph().into_iter().flat_map(|graph| &graph.boundary_scans);
        let sources = Sources::from_iter(scans.filter_map(|&scan| Some((scan, pipeline.topics.inputs().nth(scan)?))));
        let upstream = Upstream::new(image, &catalog, sources.values().copied());
        (sources, upstream)
    }

    fn source_groups(&self, image: &Image) -> BTreeSet<Sources> {
        let (sources, upstream) = self.sources(image);
        let groups = upstream.groups(sources.values().copied());
        let scans_of =
            |group: BTreeSet<Uuid>| sources.clone().into_iter().filter(|(_, it)| group.contains(it)).collect();
        groups.into_iter().map(scans_of).collect()
    }

    async fn follow_group(
        &self,
        sources: &Sources,
        mut demands: watch::Receiver<Option<BoundaryDemand>>,
        turn: &Mutex<()>,
    ) {
        let is_needed =
            |it: &Option<BoundaryDemand>| it.iter().flat_map(|it| &it.scans).any(|it| sources.contains_key(it));
        let is_reached = |it: &Option<BoundaryDemand>| it.as_ref().is_none_or(|it| it.is_reached);
        let (mut limit, mut failure) = (TIMEOUT_MIN, None::<(Instant, String)>);
        while demands.wait_for(is_needed).await.is_ok() {
            drop(timeout(ROLLBACK_CHECK_INTERVAL, demands.wait_for(is_reached)).await);
            let Some(demand) = demands.borrow().clone() else { continue };
            let started_at = Instant::now();
            let (reader, topics) = (self.id().pipeline, sources.values().copied().collect());
            let request = CommonRequest { reader, topics, savepoint: None, clock_ms: demand.clock_ms };
            let shown = || match &failure {
                Some((since, reason)) => is_long(*since).then(|| reason.clone()),
                None => is_long(started_at).then(|| describe_wait(&request.writer_names(&self.pipelines))),
            };
            let is_first = sources.keys().any(|scan| !demand.current.ends.contains_key(scan));
            let find = self.find_boundary(&request, is_first, &mut limit, failure.is_some());
            let found = match self.show_wait(find, shown).await {
                Ok(found) => found,
                Err(reason) => {
                    failure = Some((failure.map_or(started_at, |(since, _)| since), reason));
                    sleep(RETRY_BACKOFF).await;
                    continue;
                }
            };
            failure = None;
            let ends = sources.iter().filter_map(|(&scan, topic)| Some((scan, found.ends.get(topic)?.clone())));
            let mut ends = BTreeMap::from_iter(ends);
            // The clock can be that of another group, until no source has one any more.
            let clock_ms = |current: &Boundary| {
                let is_kept = |_: &i64| self.sources(&self.server.image()).1.reads_clock();
                found.clock_ms.or_else(|| current.clock_ms.filter(is_kept))
            };
            let partitions: usize = ends.values().map(Vec::len).sum();
            ends.retain(|scan, ends| demand.current.ends.get(scan) != Some(ends));
            let is_rolled_back = ends.iter().any(|(scan, ends)| {
                demand.current.ends.get(scan).is_some_and(|old| ends.iter().zip(old).any(|(end, old)| end < old))
            });
            let is_new = !ends.is_empty() || clock_ms(&demand.current) != demand.current.clock_ms;
            if is_rolled_back || (demand.is_reached && is_new) {
                let _turn = turn.lock().await;
                // Another group's boundary may have been committed meanwhile.
                let latest = demands.wait_for(|it| is_rolled_back || is_reached(it));
                let latest = timeout(ROLLBACK_CHECK_INTERVAL, latest).await.ok().and_then(Result::ok);
                if let Some(current) = latest.and_then(|it| Some(it.as_ref()?.current.clone())) {
                    let (number, clock_ms) = (current.number, clock_ms(&current));
                    let entry = Control::Boundary { pipeline: reader, boundary: Boundary { number, ends, clock_ms } };
                    if self.commit(&entry).await.is_ok() {
                        drop(demands.wait_for(|it| it.as_ref().is_none_or(|it| it.current.number != number)).await);
                    }
                }
            }
            let interval = INTERVAL_MIN.max(INTERVAL_PER_PARTITION.saturating_mul(partitions as u32));
            sleep_until((started_at + interval).into()).await;
        }
    }

    /// A boundary of one group of sources, or what it waits for.
    async fn find_boundary(
        &self,
        request: &CommonRequest,
        is_first: bool,
        limit: &mut Duration,
        has_failed: bool,
    ) -> Result<CommonBoundary, String> {
        let find = async {
            if is_first || has_failed {
                request.catch_up(&self.pipelines, CATCH_UP_TIMEOUT).await?;
            }
            let started_at = Instant::now();
            let ends = request.find(&self.pipelines, *limit).await;
            *limit = (2 * started_at.elapsed()).clamp(TIMEOUT_MIN, BARRIER_TIMEOUT_MAX);
            ends
        };
        match find.await {
            Ok(found) => Ok(found),
            Err(NoBoundary::Halted(writer)) => {
                // Nothing tells whether it has halted within a cut, and a new pipeline would show nothing until it resumes.
                let is_read_as_is = is_first && writer.is_pipeline();
                let ends = if is_read_as_is { request.ends_of_one_pipeline(&self.pipelines).await } else { None };
                let state = if writer.is_paused && writer.is_pipeline() {
                    "is paused"
                } else {
                    "does not run and may have written a part of a cut, a transaction or a snapshot"
                };
                let ends = ends.ok_or_else(|| format!("it waits for {}, which {state}: resume it", writer.name))?;
                Ok(CommonBoundary { ends, clock_ms: None })
            }
            Err(NoBoundary::Timeout(Writer { name, .. })) => Err(describe_wait(&[name])),
            Err(NoBoundary::Unavailable(reason)) => Err(format!("a partition of its source is unavailable: {reason}")),
            Err(NoBoundary::ClockAhead(name)) => {
                Err(format!("a wrong clock has moved NOW() ahead in {name}: drop and create that again"))
            }
            Err(NoBoundary::NoWriter) => Err("the writer of its source has changed".to_owned()),
        }
    }
}

fn describe_wait(writers: &[String]) -> String {
    match writers {
        [] => "it waits for the partitions of its sources".to_owned(),
        _ => format!("it waits for {} to complete a cut, a transaction or a snapshot", writers.join(" or ")),
    }
}
