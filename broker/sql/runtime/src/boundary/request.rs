//! The request for a boundary, and how the writer's broker serves it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::try_join_all;
use leat_node::partition::NO_LEADER;
use leat_node::server::Server;
use leat_pipeline::operator::Control;
use leat_plan::Stage;
use leat_protocol::Uuid;
use leat_protocol::records::entry::EntryKind;
use leat_storage::GroupId;
use prost::Message;

use super::{Ends, Projection, Writer};
use crate::query::{self, unavailable};
use crate::task::poll_interval;
use crate::{Error, Pipelines, StageReport, punctuate, reports};

/// The longest that a request keeps a writer waiting, whatever its own timeout.
const TIMEOUT_MAX: Duration = Duration::from_secs(30);

/// From feature level 6.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct BoundaryRequest {
    #[prost(message, repeated, tag = "1")]
    topics: Vec<RequestedTopic>,
    #[prost(uint64, optional, tag = "2")]
    pipeline: Option<u64>,
    #[prost(uint64, tag = "3")]
    timeout_ms: u64,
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

/// It has no topics if the pipeline has stopped.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct BoundaryResponse {
    #[prost(message, repeated, tag = "1")]
    topics: Vec<TopicEnds>,
}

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
        let timeout_ms = deadline.saturating_duration_since(Instant::now()).min(TIMEOUT_MAX).as_millis() as u64;
        BoundaryRequest { topics: topics.map(topic).collect(), pipeline, timeout_ms }
    }

    /// Makes one attempt at the leader of a partition. Returns `None` if the pipeline has stopped.
    pub(super) async fn send(
        self,
        pipelines: &Pipelines,
        group: Option<GroupId>,
        deadline: Instant,
    ) -> Result<Option<Vec<Ends>>, Error> {
        let server = &pipelines.server;
        let response = match group.and_then(|group| server.leader_of(group)).map_or(NO_LEADER, |it| it.leader) {
            NO_LEADER => return Err(unavailable("its writer has no leader")),
            leader if leader == server.node_id => self.serve(pipelines).await?,
            leader => {
                let response = query::boundary::<BoundaryResponse>(server, leader, group, self);
                tokio::time::timeout_at(deadline.into(), response).await.map_err(|_| timed_out())??
            }
        };
        Ok(Some(Vec::from_iter(response.topics.into_iter().map(|it| it.offsets))).filter(|it| !it.is_empty()))
    }

    pub(crate) async fn serve(&self, pipelines: &Pipelines) -> Result<BoundaryResponse, Error> {
        let (server, timeout) = (&pipelines.server, Duration::from_millis(self.timeout_ms).min(TIMEOUT_MAX));
        let ids = Vec::from_iter(self.topics.iter().map(|topic| uuid(&topic.id)));
        let has_stopped = self.pipeline.is_some_and(|pipeline| pipelines.status_board.has_stopped(pipeline));
        if has_stopped && !ids.iter().any(|id| pipelines.gates.contains(id)) {
            return Ok(BoundaryResponse::default());
        }
        let read = async {
            // Projections with a backlog catch up first, while the writer continues. If they cannot, it waits for them.
            let projected = self.topics.iter().filter(|topic| !topic.projections.is_empty());
            let catch_up = try_join_all(projected.map(|topic| topic.ends(pipelines, false)));
            if let Ok(ends) = tokio::time::timeout(timeout / 2, catch_up).await
                && ends?.contains(&None)
            {
                return Ok(None);
            }
            let read = try_join_all(self.topics.iter().map(|topic| topic.ends(pipelines, true)));
            let topics = pipelines.gates.pass(server, &ids, read).await?;
            Ok::<_, Error>(topics.and_then(|topics| topics.into_iter().collect::<Option<Vec<Ends>>>()))
        };
        let topics = tokio::time::timeout(timeout, read).await.map_err(|_| timed_out())??;
        Ok(BoundaryResponse { topics: topics.into_iter().flatten().map(|offsets| TopicEnds { offsets }).collect() })
    }
}

impl RequestedTopic {
    fn barrier(&self) -> Option<Control> {
        let control = Control::decode(EntryKind::Pipeline, self.punctuation.clone()?).ok()?;
        control.filter(|control| matches!(control, Control::Barrier(_)))
    }

    /// Returns `None` if a projection has stopped.
    async fn ends(&self, pipelines: &Pipelines, has_passed: bool) -> Result<Option<Ends>, Error> {
        let mut topic = &self.id;
        for projection in &self.projections {
            let exchange = projection.partials.as_ref().map(|partials| (Stage::Merge, partials));
            for (stage, input) in [(Stage::Source, topic)].into_iter().chain(exchange) {
                let ends = current_ends(&pipelines.server, uuid(input), None).await?;
                if !projection.wait_until_delivered(pipelines, stage, &ends, has_passed).await {
                    return Ok(None);
                }
            }
            topic = &projection.output;
        }
        current_ends(&pipelines.server, uuid(topic), self.barrier().filter(|_| has_passed).as_ref()).await.map(Some)
    }
}

impl RequestedProjection {
    /// Returns false if it has stopped. While the writer waits, this does not wait for a flush, which sends only a
    /// watermark.
    async fn wait_until_delivered(&self, pipelines: &Pipelines, stage: Stage, ends: &[i64], has_passed: bool) -> bool {
        let (started_at, mut ends) = (Instant::now(), BTreeMap::from_iter((0..).zip(ends.iter().copied())));
        while !ends.is_empty() {
            for StageReport { id, status, .. } in reports::collect(pipelines, Some(self.pipeline)).await.0 {
                let Some(&end) = ends.get(&id.partition).filter(|_| id.stage == stage) else { continue };
                let is_sent = status.delivered_offset >= 0 && status.next_offset >= end && !status.is_delivering;
                if status.delivered_offset >= end || (has_passed && is_sent) {
                    ends.remove(&id.partition);
                } else if status.stop_reason.is_some() {
                    return false;
                }
            }
            if !ends.is_empty() {
                tokio::time::sleep(poll_interval(started_at)).await;
            }
        }
        true
    }
}

/// The current ends of a topic, each after the barrier.
pub(crate) async fn current_ends(server: &Server, topic_id: Uuid, barrier: Option<&Control>) -> Result<Ends, Error> {
    let count = server.image().topic_by_id(topic_id).map(|topic| topic.partition_count());
    let end = async |partition: i32| -> Result<i64, Error> {
        let group = GroupId { topic_id, partition };
        if let Some(barrier) = barrier {
            punctuate(server, group, barrier).await?;
        }
        Ok(server.read_index_with_retry(group, Instant::now()).await?)
    };
    try_join_all((0..count.ok_or_else(|| unavailable("the topic was deleted"))?).map(end)).await
}

fn uuid(bytes: &[u8]) -> Uuid {
    Uuid::from_slice(bytes).unwrap_or_default()
}

fn timed_out() -> Error {
    unavailable("its writer has not reached a boundary in time")
}
