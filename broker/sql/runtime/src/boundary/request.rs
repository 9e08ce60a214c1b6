//! The request for a boundary, and how the writer's broker serves it.

use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::try_join_all;
use leat_node::partition::NO_LEADER;
use leat_node::server::Server;
use leat_pipeline::operator::{Control, OperatorId};
use leat_plan::Stage;
use leat_protocol::Uuid;
use leat_protocol::records::entry::EntryKind;
use leat_storage::GroupId;
use prost::Message;

use super::gate::Moment;
use super::{Ends, Projection, Writer};
use crate::query::{self, unavailable};
use crate::{Error, Pipelines, StageReport, punctuate, records_from, reports};

/// The longest that a request keeps a writer waiting, whatever its own timeout.
const TIMEOUT_MAX: Duration = Duration::from_secs(30);

/// The same for a cut barrier, which can be behind an open Kafka transaction. Kafka's limit for those is as long.
pub(crate) const BARRIER_TIMEOUT_MAX: Duration = Duration::from_secs(900);

/// From feature level 6.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct BoundaryRequest {
    #[prost(message, repeated, tag = "1")]
    topics: Vec<RequestedTopic>,
    #[prost(uint64, optional, tag = "2")]
    pipeline: Option<u64>,
    #[prost(uint64, tag = "3")]
    timeout_ms: u64,
    /// These two are the [`Moment`].
    #[prost(uint64, optional, tag = "4")]
    cut_barrier: Option<u64>,
    #[prost(bool, tag = "5")]
    precedes_pause: bool,
    /// It asks for no boundary, but that the pipeline's clock stops until this cut barrier.
    #[prost(uint64, optional, tag = "6")]
    clock_hold: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
struct RequestedTopic {
    #[prost(bytes = "vec", tag = "1")]
    id: Vec<u8>,
    /// The payload of an entry of the kind `Pipeline`.
    #[prost(bytes = "bytes", optional, tag = "2")]
    punctuation: Option<Bytes>,
    /// With these, the ends and the punctuation are those of the last one's output.
    #[prost(message, repeated, tag = "3")]
    projections: Vec<RequestedProjection>,
}

#[derive(Clone, PartialEq, Message)]
struct RequestedProjection {
    #[prost(uint64, tag = "1")]
    pipeline: u64,
    #[prost(bytes = "vec", tag = "2")]
    output: Vec<u8>,
    #[prost(bytes = "vec", optional, tag = "3")]
    partials: Option<Vec<u8>>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct BoundaryResponse {
    #[prost(message, repeated, tag = "1")]
    topics: Vec<TopicEnds>,
    /// In place of them: the number of a pipeline that has stopped.
    #[prost(uint64, optional, tag = "2")]
    stopped: Option<u64>,
    /// Where the clock has stopped.
    #[prost(int64, optional, tag = "3")]
    clock_ms: Option<i64>,
}

impl BoundaryResponse {
    pub(super) fn into_ends(self) -> Outcome<Vec<Ends>> {
        self.stopped.map_or_else(|| Ok(self.topics.into_iter().map(|it| it.offsets).collect()), Err)
    }
}

/// The ends, or the number of a pipeline that has stopped.
pub(super) type Outcome<T> = Result<T, u64>;

#[derive(Clone, PartialEq, Message)]
struct TopicEnds {
    #[prost(int64, repeated, tag = "1")]
    offsets: Vec<i64>,
}

impl BoundaryRequest {
    /// Each topic comes with its punctuation.
    pub(super) fn new<'a>(
        topics: impl Iterator<Item = (&'a Writer, &'a Option<Control>)>,
        pipeline: Option<u64>,
        moment: Moment,
        deadline: Instant,
    ) -> BoundaryRequest {
        let projection = |it: &Projection| RequestedProjection {
            pipeline: it.pipeline,
            partials: it.partials.map(|id| id.as_bytes().to_vec()),
            output: it.output.as_bytes().to_vec(),
        };
        let topic = |(writer, control): (&Writer, &Option<Control>)| RequestedTopic {
            id: writer.topic.as_bytes().to_vec(),
            punctuation: control.as_ref().map(|control| control.encode().1),
            projections: writer.projections.iter().map(projection).collect(),
        };
        let timeout_ms = deadline.saturating_duration_since(Instant::now()).as_millis() as u64;
        let cut_barrier = if let Moment::AtBarrier(id) = moment { Some(id) } else { None };
        let precedes_pause = moment == Moment::BeforePause;
        let topics = topics.map(topic).collect();
        BoundaryRequest { topics, pipeline, timeout_ms, cut_barrier, precedes_pause, clock_hold: None }
    }

    fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_ms).min(if self.cut_barrier.is_some() {
            BARRIER_TIMEOUT_MAX
        } else {
            TIMEOUT_MAX
        })
    }

    /// Makes one attempt at the leader of a partition.
    pub(super) async fn send(self, pipelines: &Pipelines, group: Option<GroupId>) -> Result<BoundaryResponse, Error> {
        let (server, timeout) = (&pipelines.server, self.timeout());
        match group.and_then(|group| server.leader_of(group)).map_or(NO_LEADER, |it| it.leader) {
            NO_LEADER => Err(unavailable("its writer has no leader")),
            leader if leader == server.node_id => self.serve(pipelines).await,
            leader => query::boundary(server, leader, group, self, timeout).await,
        }
    }

    pub(crate) async fn serve(&self, pipelines: &Pipelines) -> Result<BoundaryResponse, Error> {
        let (server, timeout) = (&pipelines.server, self.timeout());
        let ids = Vec::from_iter(self.topics.iter().map(|topic| uuid(&topic.id)));
        let stopped = self.pipeline.filter(|&pipeline| pipelines.status_board.has_stopped(pipeline));
        if stopped.is_some() && !ids.iter().any(|id| pipelines.gates.contains(id)) {
            return Ok(BoundaryResponse { stopped, ..BoundaryResponse::default() });
        }
        if let Some((pipeline, id)) = self.pipeline.zip(self.clock_hold) {
            let hold = pipelines.gates.hold_clock(server, &ids, (pipeline, id));
            let clock_ms = tokio::time::timeout(timeout, hold).await.map_err(|_| timed_out())??;
            return Ok(BoundaryResponse { clock_ms: Some(clock_ms), ..BoundaryResponse::default() });
        }
        let next = if self.precedes_pause { Moment::BeforePause } else { Moment::Next };
        let read = async {
            // Projections with a backlog catch up first, while the writer continues. If they cannot, it waits for them.
            // The request for a barrier has to arrive before that.
            let projected = self.topics.iter().filter(|it| !it.projections.is_empty() && self.cut_barrier.is_none());
            let catch_up = try_join_all(projected.map(|topic| topic.ends(pipelines, false)));
            if let Ok(ends) = tokio::time::timeout(timeout / 2, catch_up).await
                && let Some(stopped) = ends?.into_iter().find_map(Result::err)
            {
                return Ok(Err(stopped));
            }
            let Some(mut passage) =
                pipelines.gates.pass(&ids, self.cut_barrier.map_or(next, Moment::AtBarrier)).await?
            else {
                return Ok(Err(self.pipeline.unwrap_or_default()));
            };
            if self.pipeline.is_none() {
                try_join_all(self.topics.iter().map(|topic| topic.wait_for_markers(server))).await?;
            }
            let ends = try_join_all(self.topics.iter().map(|topic| topic.ends(pipelines, true))).await?;
            let ends = ends.into_iter().collect::<Outcome<Vec<Ends>>>();
            passage.confirm(server, self.topics.iter().any(|topic| topic.punctuation.is_some())).await?;
            try_join_all(
                self.topics.iter().zip(ends.iter().flatten()).map(|(topic, ends)| topic.punctuate(server, ends)),
            )
            .await?;
            Ok::<_, Error>(ends)
        };
        let outcome = tokio::time::timeout(timeout, read).await.map_err(|_| timed_out())??;
        let stopped = outcome.as_ref().err().copied();
        Ok(BoundaryResponse {
            topics: outcome.into_iter().flatten().map(|offsets| TopicEnds { offsets }).collect(),
            stopped,
            clock_ms: None,
        })
    }
}

impl RequestedTopic {
    /// The markers of a connector's transaction follow its commit, and would come between the ends and a barrier.
    async fn wait_for_markers(&self, server: &Server) -> Result<(), Error> {
        if self.punctuation.is_none() || !self.projections.is_empty() {
            return Ok(());
        }
        let topic_id = uuid(&self.id);
        // A read waits for the transactions that are open before its offset.
        let read = |(partition, end)| records_from(server, GroupId { topic_id, partition }, end);
        try_join_all((0..).zip(current_ends(server, topic_id, None).await?).map(read)).await.map(drop)
    }

    /// Commits the barrier, if there is one, at these ends.
    async fn punctuate(&self, server: &Server, ends: &[i64]) -> Result<(), Error> {
        let control =
            self.punctuation.clone().and_then(|payload| Control::decode(EntryKind::Pipeline, payload).ok()?);
        let Some(barrier @ (Control::Barrier(_) | Control::CutBarrier { .. })) = control else { return Ok(()) };
        let topic_id = uuid(self.projections.last().map_or(&self.id, |projection| &projection.output));
        let commit = async |(partition, &end): (i32, &i64)| {
            let mut barrier = barrier.clone();
            if let Control::CutBarrier { offset, .. } = &mut barrier {
                *offset = end;
            }
            let offset = punctuate(server, GroupId { topic_id, partition }, &barrier).await?;
            if offset == end { Ok(()) } else { Err(unavailable("records were appended before its barrier")) }
        };
        try_join_all((0..).zip(ends).map(commit)).await.map(drop)
    }

    async fn ends(&self, pipelines: &Pipelines, has_passed: bool) -> Result<Outcome<Ends>, Error> {
        let mut topic = &self.id;
        for projection in &self.projections {
            let exchange = projection.partials.as_ref().map(|partials| (Stage::Merge, partials));
            for (stage, input) in [(Stage::Source, topic)].into_iter().chain(exchange) {
                if catch_up(pipelines, (projection.pipeline, stage), uuid(input), has_passed).await?.is_break() {
                    return Ok(Err(projection.pipeline));
                }
            }
            topic = &projection.output;
        }
        current_ends(&pipelines.server, uuid(topic), None).await.map(Ok)
    }
}

/// Stops the clock of a pipeline until a cut barrier, and returns its value. After a failure, the request for the barrier
/// tells the cause.
pub(super) async fn hold_clock(pipelines: &Pipelines, writer: &Writer, id: u64, deadline: Instant) -> Option<i64> {
    let request = BoundaryRequest::new([(writer, &None)].into_iter(), writer.pipeline, Moment::Next, deadline);
    BoundaryRequest { clock_hold: Some(id), ..request }.send(pipelines, writer.group).await.ok()?.clock_ms
}

/// Waits until a stage has delivered the results of what its topic has now, or breaks if it has stopped. With
/// `skips_flush`, this does not wait for the flush of a projection, which sends only a watermark.
pub(super) async fn catch_up(
    pipelines: &Pipelines,
    (pipeline, stage): (u64, Stage),
    topic: Uuid,
    skips_flush: bool,
) -> Result<ControlFlow<()>, Error> {
    let tasks = (0..).map(|partition| OperatorId { pipeline, stage, partition });
    let ends = tasks.zip(current_ends(&pipelines.server, topic, None).await?).collect();
    let check = |StageReport { status, .. }: &StageReport, end: Option<i64>| match end {
        Some(end)
            if skips_flush && status.delivered_offset >= 0 && status.next_offset >= end && !status.is_delivering =>
        {
            ControlFlow::Continue(true)
        }
        Some(_) if status.stop_reason.is_some() => ControlFlow::Break(()),
        _ => ControlFlow::Continue(false),
    };
    Ok(reports::wait_until_delivered(pipelines, ends, check).await)
}

/// The current ends of a topic, or the positions of a barrier that is committed to it.
pub(super) async fn current_ends(server: &Server, topic_id: Uuid, barrier: Option<&Control>) -> Result<Ends, Error> {
    let count = server.image().topic_by_id(topic_id).map(|topic| topic.partition_count());
    let end = async |partition: i32| -> Result<i64, Error> {
        let group = GroupId { topic_id, partition };
        match barrier {
            Some(barrier) => punctuate(server, group, barrier).await,
            None => Ok(server.read_index_with_retry(group, Instant::now()).await?),
        }
    };
    try_join_all((0..count.ok_or_else(|| unavailable("the topic was deleted"))?).map(end)).await
}

fn uuid(bytes: &[u8]) -> Uuid {
    Uuid::from_slice(bytes).unwrap_or_default()
}

fn timed_out() -> Error {
    unavailable("its writer has not reached a boundary in time")
}
