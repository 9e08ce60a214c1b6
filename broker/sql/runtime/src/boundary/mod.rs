//! Boundaries: the end offsets of some topics at a moment when their writer is between two units, which
//! are the cuts of a pipeline, or the transactions of a PostgreSQL connection.
//!
//! ```text
//!   a query, a sink or a sequencer --request--> the writer's broker: passes its gate, and reads the ends
//! ```
//! Nothing of this is stored, and a writer whose boundaries nobody requests does no work for them.

mod common;
mod gate;
mod request;
mod upstream;

use std::time::{Duration, Instant};

use leat_connector_api::descriptors::{Descriptor, Role};
use leat_metadata::{CONNECTOR_STATE_TOPIC, ConnectorState, Image, Statement};
use leat_pipeline::operator::Control;
use leat_plan::graph::Graph;
use leat_protocol::Uuid;
use leat_sql_catalog::{Catalog, CatalogEntry};
use leat_storage::GroupId;

pub use self::common::{CommonBoundary, CommonRequest};
use self::gate::Moment;
pub use self::gate::{Gate, Gates};
use self::request::BoundaryResponse;
pub(crate) use self::request::{BARRIER_TIMEOUT_MAX, BoundaryRequest};
pub use self::upstream::{Upstream, unaligned_sources_notice, with_boundary_scans};
use crate::Pipelines;

const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// A longer chain of projections passes no boundary on. This also ends a cycle.
const PROJECTIONS_MAX: usize = 16;

/// The end offset of each partition of a topic.
pub type Ends = Vec<i64>;

/// What writes a topic in units.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Writer {
    /// Such as `pipeline totals`. If a projection is paused or has stopped, this names it.
    pub name: String,
    /// Topics with the same key have common boundaries.
    pub key: Uuid,
    /// The number of a pipeline; `None` for a connector.
    pipeline: Option<u64>,
    /// The partition whose leader has the gate.
    group: Option<GroupId>,
    /// It or a projection is paused, and whether that is a pipeline, which may have stopped within a unit.
    pub is_paused: bool,
    has_paused_projection: bool,
    /// The topic that it writes, and the projections from there to the requested one.
    topic: Uuid,
    projections: Vec<Projection>,
}

/// A pipeline that filters, projects or copies one source. Its output is at a boundary once it has read its source up to one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Projection {
    pipeline: u64,
    partials: Option<Uuid>,
    output: Uuid,
}

/// Why there is no boundary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NoBoundary {
    /// The topic has no writer with units, or more than one writer.
    NoWriter,
    /// The writer is paused or has stopped, possibly within a unit.
    Halted(Writer),
    /// It is behind, failing over, or within a large unit.
    Timeout(Writer),
    /// A partition of a topic without such a writer is unavailable, for this reason.
    Unavailable(String),
    /// A wrong clock has moved `NOW()` far ahead in the pipeline with this description.
    ClockAhead(String),
}

impl Writer {
    /// The writer of a topic, or of the one of which it is a filter or projection.
    pub fn of(image: &Image, catalog: &Catalog, mut topic: Uuid) -> Option<Writer> {
        let (mut projections, mut paused) = (Vec::new(), None);
        while projections.len() <= PROJECTIONS_MAX {
            if let Some(writer) = Writer::of_own_topic(image, catalog, topic) {
                let writer = Writer { projections, ..writer };
                return Some(paused.map_or(writer.clone(), |it: &Statement| Writer {
                    name: format!("pipeline {}", it.name),
                    is_paused: true,
                    has_paused_projection: true,
                    ..writer
                }));
            }
            let (entry, graph) = sole_pipeline(catalog, topic)?;
            let is_copy = graph.stages.len() == 2 && graph.is_table_copy() && !graph.has_cuts;
            // The readers of one from before feature level 6 continue as they did.
            if !(graph.stages.len() == 1 || is_copy) || !graph.limits.awaits_upstream {
                return None;
            }
            let topics = entry.statement.topics.as_ref()?;
            projections
                .insert(0, Projection { pipeline: entry.statement.number, partials: topics.partials, output: topic });
            paused = paused.or(Some::<&Statement>(&entry.statement).filter(|it| it.paused));
            topic = topics.source;
        }
        None
    }

    fn of_own_topic(image: &Image, catalog: &Catalog, topic: Uuid) -> Option<Writer> {
        let is_table_source = |kind: &str| Descriptor::find(kind).is_some_and(|it| it.role == Role::TableSource);
        if let Some(connector) = image.live_connectors().find(|it| it.topic_id() == topic && is_table_source(&it.kind))
        {
            let partition = connector.state_partition();
            return Some(Writer {
                name: format!("the connector of {}", connector.name),
                key: connector.task_id(),
                pipeline: None,
                group: image.topic(CONNECTOR_STATE_TOPIC).map(|state| GroupId { topic_id: state.id, partition }),
                is_paused: connector.state() != ConnectorState::Running,
                has_paused_projection: false,
                topic,
                projections: Vec::new(),
            });
        }
        let (entry, _) = sole_pipeline(catalog, topic).filter(|(_, graph)| graph.has_boundaries())?;
        Some(Writer {
            name: format!("pipeline {}", entry.statement.name),
            key: topic,
            pipeline: Some(entry.statement.number),
            group: sequencer_group(image, entry),
            is_paused: entry.statement.paused,
            has_paused_projection: false,
            topic,
            projections: Vec::new(),
        })
    }

    /// Whether the units are the cuts of a pipeline, or a projection is paused.
    pub fn is_pipeline(&self) -> bool {
        self.pipeline.is_some() || self.has_paused_projection
    }
}

/// The partition that the sequencer of a pipeline with cuts reads.
fn sequencer_group(image: &Image, entry: &CatalogEntry) -> Option<GroupId> {
    let partials = image.topic_by_id(entry.statement.topics.as_ref()?.partials?)?;
    Some(GroupId { topic_id: partials.id, partition: partials.partition_count() - 1 })
}

fn sole_pipeline(catalog: &Catalog, topic: Uuid) -> Option<(&CatalogEntry, &Graph)> {
    let mut writers = catalog.writers(topic);
    let entry = writers.next().filter(|_| writers.next().is_none())?;
    Some((entry, entry.plan.as_ref()?.graph()?))
}

/// The ends of a topic at a boundary. They include everything that was acknowledged before the call.
/// Like all functions that request a boundary, this may compile statements, which needs [`crate::PLANNER_STACK_BYTES`].
pub async fn find(pipelines: &Pipelines, topic: Uuid, timeout: Duration) -> Result<Ends, NoBoundary> {
    let ends = request(pipelines, &[(topic, None)], Moment::Next, Instant::now() + timeout).await?;
    Ok(ends.into_iter().next().unwrap_or_default())
}

/// Lets a pipeline with boundaries complete its cut, and keeps it from writing another for a few seconds, in which the
/// caller pauses it.
pub async fn prepare_pause(pipelines: &Pipelines, entry: &CatalogEntry, timeout: Duration) -> Result<(), NoBoundary> {
    let has_boundaries = entry.plan.as_ref().and_then(|plan| plan.graph()).is_some_and(|it| it.has_boundaries());
    let topics = entry.statement.topics.as_ref().filter(|_| has_boundaries).ok_or(NoBoundary::NoWriter)?;
    request(pipelines, &[(topics.output, None)], Moment::BeforePause, Instant::now() + timeout).await.map(drop)
}

/// The ends of topics that have one writer. Each punctuation is committed to all partitions of its topic, exactly at the
/// boundary. After an error, some of them may have it.
async fn request(
    pipelines: &Pipelines,
    topics: &[(Uuid, Option<Control>)],
    moment: Moment,
    deadline: Instant,
) -> Result<Vec<Ends>, NoBoundary> {
    // A second attempt would put a barrier at another boundary in some partitions.
    let is_repeatable = !matches!(moment, Moment::AtBarrier(_)) && topics.iter().all(|(_, control)| control.is_none());
    loop {
        let image = pipelines.server.image();
        let catalog = pipelines.catalog(&image);
        let writers = topics.iter().map(|(topic, _)| Writer::of(&image, &catalog, *topic)).collect::<Option<Vec<_>>>();
        let writers = writers.ok_or(NoBoundary::NoWriter)?;
        let writer =
            writers.iter().max_by_key(|it| (it.is_paused, it.is_pipeline())).ok_or(NoBoundary::NoWriter)?.clone();
        // The stored position of a connector tells whether it has halted at a boundary.
        if writer.is_paused && writer.is_pipeline() {
            return Err(NoBoundary::Halted(writer));
        }
        let requested = writers.iter().zip(topics.iter().map(|(_, it)| it));
        let request = BoundaryRequest::new(requested, writer.pipeline, moment, deadline);
        match request.send(pipelines, writer.group).await.map(BoundaryResponse::into_ends) {
            Ok(Ok(ends)) => return Ok(ends),
            Ok(Err(stopped)) => {
                let name = catalog.by_number(stopped).map(|entry| format!("pipeline {}", entry.statement.name));
                return Err(NoBoundary::Halted(Writer { name: name.unwrap_or(writer.name), ..writer }));
            }
            Err(_) if writer.is_paused => return Err(NoBoundary::Halted(writer)),
            Err(_) if is_repeatable && Instant::now() + RETRY_BACKOFF < deadline => {
                tokio::time::sleep(RETRY_BACKOFF).await
            }
            Err(error) => {
                tracing::debug!(writer = writer.name, %error, "could not get a boundary");
                return Err(NoBoundary::Timeout(writer));
            }
        }
    }
}
