//! Savepoints: a named copy of a pipeline's state, from which other pipelines can start.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use leat_admin::Caller;
use leat_metadata::record::{SavepointDropped, SavepointStarted};
use leat_metadata::{ErrorKind, Image, Kind, Record, Savepoint, StagePartition, Statement};
use leat_operators::stage::Barrier;
use leat_pipeline::operator::{Control, SavepointBarrier};
use leat_plan::graph::Graph;
use leat_plan::{PhysicalPlan, Stage, StartPosition};
use leat_planner::compile::JOINED_SUFFIX;
use leat_planner::notice::Notice;
use leat_planner::optimize;
use leat_protocol::Uuid;
use leat_storage::GroupId;
use serde_json::{Value as Json, json};
use tokio::time::Instant;

use super::progress::end_offsets;
use super::replace::{Continuation, check_delays, conflict, continuation};
use super::stored::{commit, commit_all};
use super::topics;
use super::{Event, EventSender, Failure, ScriptError, boxed};
use leat_node::clock::now_ms;
use leat_node::server::Server;
use leat_sql_runtime::boundary::{CommonRequest, NoBoundary, Upstream};
use leat_sql_runtime::{Catalog, Pipelines, inputs, punctuate};

/// How long a pipeline's stages may take to restore from a savepoint, or go without saving more of
/// one, and how long it waits for the writer of a source to end its cut or transaction.
const SAVEPOINT_TIMEOUT: Duration = Duration::from_secs(60);

/// How often a barrier is sent to an input again. A barrier can be lost if the pipeline had not yet
/// started reading that input.
const BARRIER_RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Waits until `done` returns a result for the metadata image; `None` if the deadline passes first.
async fn wait_for_image<R>(server: &Server, deadline: Instant, done: impl Fn(&Image) -> Option<R>) -> Option<R> {
    let mut metadata_changes = server.applied();
    loop {
        if let Some(done) = done(&server.image()) {
            return Some(done);
        }
        tokio::time::timeout_at(deadline, metadata_changes.changed()).await.ok()?.ok()?;
    }
}

/// `SAVEPOINT pipeline 'name'`. The savepoint includes everything acknowledged before the
/// statement.
pub(super) async fn take(
    pipelines: &Pipelines,
    catalog: &Catalog,
    pipeline: &str,
    name: &str,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let (server, statement) = (&pipelines.server, &catalog.pipeline(pipeline)?.statement);
    let (pipeline, image) = (&statement.name, server.image());
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if name.is_empty() || name.len() > 100 || !name.bytes().all(is_allowed) {
        return Err(Failure::new(
            ErrorKind::Invalid,
            format!("invalid savepoint name '{name}': use 1 to 100 letters, digits, '.', '_' and '-'"),
        )
        .into());
    }
    if image.savepoint(name).is_some() {
        return Err(Failure::new(
            ErrorKind::AlreadyExists,
            format!("savepoint '{name}' already exists; DROP SAVEPOINT it, or choose another name"),
        )
        .into());
    }
    if pipeline.ends_with(JOINED_SUFFIX) {
        return Err(Failure::new(
            ErrorKind::Conflict,
            format!("{pipeline} is an internal join pipeline; take a savepoint of the pipeline that reads it"),
        )
        .into());
    }
    if statement.paused {
        return Err(Failure::new(
            ErrorKind::Conflict,
            format!("{pipeline} is paused and cannot take a savepoint: RESUME it first"),
        )
        .into());
    }
    let deadline = Instant::now() + SAVEPOINT_TIMEOUT;
    loop {
        // The join pipeline comes first: its barriers flow through both pipelines.
        let (image, mut prepared) = (server.image(), Vec::new());
        if let Some(join_statement) = image.statement(&join_name(pipeline)) {
            prepared.push(prepare(server, out.caller(), &image, join_statement, join_name(name), None).await?);
        }
        prepared.push(prepare(server, out.caller(), &image, statement, name.to_owned(), None).await?);
        let (records, inputs): (Vec<Record>, Vec<BarrierInputs>) = prepared.into_iter().unzip();
        commit_all(server, records).await?;
        let Err(reason) = send_barriers(pipelines, name, &inputs[0]).await else { break };
        delete(server, out.caller(), name).await?;
        // Barriers at a boundary cannot be sent again, as after the election of a leader, but those of a new savepoint can.
        if reason.kind() != ErrorKind::Retriable || Instant::now() >= deadline {
            return Err(Failure::new(reason.kind(), format!("cannot take a savepoint of {pipeline}: {reason}")).into());
        }
        tokio::time::sleep(BARRIER_RETRY_INTERVAL).await;
    }
    out.send(Event::Done(format!("Savepoint {name} of {pipeline} is taken."))).await
}

/// Takes a savepoint at which a pipeline stops until the savepoint is dropped, also after an error.
pub(super) async fn stop(
    pipelines: &Pipelines,
    caller: &Caller,
    statement: &Statement,
    name: &str,
) -> Result<Arc<Savepoint>, Failure> {
    let server = &pipelines.server;
    let (record, inputs) =
        prepare(server, caller, &server.image(), statement, name.to_owned(), Some(server.node_id)).await?;
    commit(server, record).await?;
    let version = |statement: &Statement| (statement.number, statement.previous_generations.len());
    let savepoint = server.image().savepoint(name).filter(|it| version(&it.pipeline) == version(statement)).cloned();
    let savepoint = savepoint.ok_or_else(|| conflict("it was replaced meanwhile"))?;
    send_barriers(pipelines, name, &inputs).await.map(|()| savepoint)
}

/// The name of a pipeline's upstream join pipeline, or of that join pipeline's savepoint.
fn join_name(name: &str) -> String {
    format!("{name}{JOINED_SUFFIX}")
}

/// The savepoints stored for one name: first that of the join pipeline, if any, then that of the
/// pipeline itself.
fn savepoints_named(image: &Image, name: &str) -> Vec<Arc<Savepoint>> {
    [join_name(name), name.to_owned()].iter().filter_map(|name| image.savepoint(name).cloned()).collect()
}

/// The partitions that receive a savepoint's barrier, with their stages.
type BarrierInputs = Vec<(StagePartition, GroupId)>;

/// Creates a savepoint's topic. Returns the record that starts the savepoint, and the pipeline's
/// inputs.
async fn prepare(
    server: &Arc<Server>,
    caller: &Caller,
    image: &Image,
    statement: &Statement,
    name: String,
    coordinator: Option<i32>,
) -> Result<(Record, BarrierInputs), Failure> {
    let pipeline = &statement.name;
    let topics = statement
        .topics
        .as_ref()
        .ok_or_else(|| Failure::new(ErrorKind::Invalid, format!("{pipeline} is not a pipeline")))?;
    let partition_count = |id: Uuid| image.topic_by_id(id).map_or(0, |topic| topic.partition_count());
    let inputs: BarrierInputs = inputs(topics)
        .filter(|(stage, _)| *stage != Stage::Merge)
        .flat_map(|(stage, topic_id)| {
            (0..partition_count(topic_id)).map(move |partition| (stage, GroupId { topic_id, partition }))
        })
        .map(|(stage, group)| ((stage.to_disk().into(), group.partition), group))
        .collect();
    let merge_partitions = topics.partials.map_or(0, partition_count);
    let output = image
        .topic_by_id(topics.output)
        .ok_or_else(|| Failure::new(ErrorKind::Conflict, format!("the output of {pipeline} was deleted")))?;
    let replication_factor = output.partition(0).map_or(1, |partition| partition.replicas.len());
    let state_topic = &format!("{}-savepoint-{}", output.name, name.trim_end_matches(JOINED_SUFFIX));
    let (partitions, replication_factor) = (merge_partitions.max(1), i16::try_from(replication_factor).unwrap_or(1));
    let request = topics::state_topic(state_topic, partitions, replication_factor);
    let state_topic = topics::transact(server, caller, |transaction| topics::create(transaction, &request)).await?;
    let started = SavepointStarted {
        name,
        pipeline: pipeline.clone(),
        created_ms: now_ms(),
        state_topic: state_topic.as_bytes().to_vec(),
        part_count: to_u32(inputs.len()) + merge_partitions.unsigned_abs(),
        coordinator,
    };
    Ok((Record::from(Kind::SavepointStarted(started)), inputs))
}

fn to_u32(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

/// Sends a barrier to all inputs of the upstream join pipeline, or of the pipeline itself if it has
/// none, and waits until every stage has saved its part.
async fn send_barriers(pipelines: &Pipelines, name: &str, inputs: &BarrierInputs) -> Result<(), Failure> {
    let server = &pipelines.server;
    let pending = savepoints_named(&server.image(), name);
    let current_savepoints = |image: &Image| -> Option<Vec<Arc<Savepoint>>> {
        // A terminated pipeline saves no further part.
        let can_complete = |it: &&Arc<Savepoint>| {
            it.is_complete() || image.statement(&it.pipeline.name).is_some_and(|now| now.number == it.pipeline.number)
        };
        pending.iter().map(|it| image.savepoint_by_number(it.number).filter(can_complete).cloned()).collect()
    };
    let mut partition_counts = BTreeMap::<Uuid, u32>::new();
    for (_, group) in inputs {
        let count = partition_counts.entry(group.topic_id).or_default();
        *count = (*count).max(group.partition.unsigned_abs() + 1);
    }
    // A partition without a barrier would be read from its start, though the state has its rows.
    let has_new_partitions = |image: &Image| {
        partition_counts.iter().any(|(id, count)| {
            image.topic_by_id(*id).is_some_and(|topic| topic.partition_count().unsigned_abs() > *count)
        })
    };
    let graph = pending.first().and_then(|it| optimize::decode(&it.pipeline.plan).ok()).unwrap_or_default();
    if let Some(savepoint) = pending.first() {
        boxed(send_barriers_at_boundaries(pipelines, savepoint, &graph)).await?;
    }
    // The stream of a lookup join may still need table rows, so the table gets its barrier once the stream is saved.
    let [streams, tables] = graph.lookup_stages().map(|stages| {
        BTreeSet::from_iter(stages.into_iter().filter_map(Stage::of_scan).map(|stage| u32::from(stage.to_disk())))
    });
    let has_unsaved_stream = |savepoint: &Savepoint| {
        inputs.iter().any(|(part, _)| streams.contains(&part.0) && !savepoint.parts.contains_key(part))
    };
    let dropped_error = || Failure::new(ErrorKind::Conflict, "it was dropped in the meantime, or its pipeline was");
    let (mut deadline, mut saved) = (Instant::now() + SAVEPOINT_TIMEOUT, 0);
    let mut reason = format!(
        "the pipeline did not reach it within {} s: it is behind, stopped, or waits for an open transaction; \
         see DESCRIBE EXTENDED",
        SAVEPOINT_TIMEOUT.as_secs()
    );
    while Instant::now() < deadline {
        let savepoints = current_savepoints(&server.image()).unwrap_or_default();
        let Some(first) = savepoints.first() else { return Err(dropped_error()) };
        let is_graph = !first.pipeline.plan.is_empty();
        // One barrier serves all scans of a partition.
        let awaits_streams = has_unsaved_stream(first);
        let is_due =
            |part: &StagePartition| !(first.parts.contains_key(part) || (awaits_streams && tables.contains(&part.0)));
        let unsaved = inputs.iter().filter(|(part, _)| is_due(part));
        for (topic_id, partition) in
            unsaved.map(|(_, group)| (group.topic_id, group.partition)).collect::<BTreeSet<_>>()
        {
            let senders = if is_graph { partition_counts[&topic_id] } else { to_u32(inputs.len()) };
            let barrier = Barrier { savepoint: first.number, inputs: senders };
            let control = Control::Barrier(SavepointBarrier { pipeline: first.pipeline.number, barrier });
            if let Err(error) = punctuate(server, GroupId { topic_id, partition }, &control).await {
                reason = format!("cannot write the barrier to partition {partition} of a source: {error}");
            }
        }
        let outcome =
            wait_for_image(server, Instant::now() + BARRIER_RETRY_INTERVAL, |image| match current_savepoints(image) {
                None => Some(Err(dropped_error())),
                Some(_) if has_new_partitions(image) => {
                    Some(Err(Failure::new(ErrorKind::Retriable, "partitions were added to a source: try again")))
                }
                Some(now) if awaits_streams && !now.iter().any(|it| has_unsaved_stream(it)) => Some(Ok(false)),
                Some(now) => now.iter().all(|savepoint| savepoint.is_complete()).then_some(Ok(true)),
            });
        if outcome.await.transpose()? == Some(true) {
            return Ok(());
        }
        let now_saved = saved_records(server, &savepoints).await;
        if now_saved > saved {
            (deadline, saved) = (Instant::now() + SAVEPOINT_TIMEOUT, now_saved);
        }
    }
    Err(Failure::new(ErrorKind::Retriable, reason))
}

/// Puts the barriers of sources with boundaries at one, since the cut of a savepoint is always written. If a writer
/// has halted, the barriers that follow are the first.
async fn send_barriers_at_boundaries(
    pipelines: &Pipelines,
    savepoint: &Savepoint,
    graph: &Graph,
) -> Result<(), Failure> {
    let (image, reader) = (pipelines.server.image(), savepoint.pipeline.number);
    let inputs = savepoint.pipeline.topics.iter().flat_map(|topics| topics.inputs()).enumerate();
    let topics = Vec::from_iter(inputs.filter(|(scan, _)| graph.boundary_scans.contains(scan)).map(|(_, topic)| topic));
    for topics in Upstream::new(&image, &pipelines.catalog(&image), topics.clone()).groups(topics) {
        let request = CommonRequest { reader, topics, savepoint: Some(savepoint.number), clock_ms: 0 };
        let commit = async {
            request.catch_up(pipelines, SAVEPOINT_TIMEOUT).await?;
            request.find(pipelines, SAVEPOINT_TIMEOUT).await
        };
        let reason = match commit.await {
            Ok(_) | Err(NoBoundary::Halted(_) | NoBoundary::NoWriter) => continue,
            Err(NoBoundary::Timeout(writer)) => {
                format!("{} has not completed a cut, a transaction or a snapshot", writer.name)
            }
            Err(NoBoundary::ClockAhead(name)) => {
                return Err(conflict(format!("a wrong clock has moved NOW() ahead in {name}; try again")));
            }
            Err(NoBoundary::Unavailable(reason)) => format!("a partition of a source is unavailable: {reason}"),
        };
        return Err(Failure::new(ErrorKind::Retriable, format!("{reason}; try again")));
    }
    Ok(())
}

/// The number of records in the state topics. Saving a large state takes minutes.
async fn saved_records(server: &Server, savepoints: &[Arc<Savepoint>]) -> i64 {
    let (image, mut count) = (server.image(), 0);
    for topic in savepoints.iter().filter_map(|savepoint| image.topic_by_id(savepoint.state_topic)) {
        let deadline = std::time::Instant::now() + BARRIER_RETRY_INTERVAL;
        let ends = end_offsets(server, topic.id, 0..topic.partition_count(), deadline).await.unwrap_or_default();
        count += ends.iter().map(|(_, end)| end).sum::<i64>();
    }
    count
}

/// Drops a savepoint and the topic that holds its state.
pub(super) async fn delete(server: &Arc<Server>, caller: &Caller, name: &str) -> Result<(), Failure> {
    for savepoint in savepoints_named(&server.image(), name) {
        let dropped = SavepointDropped { name: savepoint.name.clone(), number: savepoint.number };
        commit(server, Record::from(Kind::SavepointDropped(dropped))).await?;
        topics::transact(server, caller, |transaction| topics::delete(transaction, &[savepoint.state_topic])).await?;
    }
    Ok(())
}

/// `DROP SAVEPOINT [IF EXISTS] 'name'`.
pub(super) async fn drop(
    server: &Arc<Server>,
    name: &str,
    if_exists: bool,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let exists = server.image().savepoint(name).is_some();
    if !exists && !if_exists {
        return Err(Failure::new(ErrorKind::NotFound, format!("there is no savepoint '{name}'")).into());
    }
    delete(server, out.caller(), name).await?;
    out.send(Event::Done(if exists {
        format!("Savepoint {name} is dropped.")
    } else {
        format!("Savepoint {name} does not exist.")
    }))
    .await
}

/// The savepoint that a pipeline starts from, if any. Fails if the savepoint is incompatible with
/// the plan.
pub(super) fn resolve_start(
    server: &Server,
    catalog: &Catalog,
    plan: &mut PhysicalPlan,
    notices: &mut Vec<Notice>,
) -> Result<Option<Arc<Savepoint>>, Failure> {
    let StartPosition::Savepoint(name) = &plan.source().start.clone() else { return Ok(None) };
    let image = server.image();
    let savepoint =
        image.savepoint(name).filter(|savepoint| savepoint.is_complete() && savepoint.coordinator.is_none());
    let savepoint = savepoint.ok_or_else(|| {
        Failure::new(ErrorKind::NotFound, format!("there is no savepoint '{name}'; see SHOW SAVEPOINTS"))
    })?;
    let incompatible =
        |reason: String| Failure::new(ErrorKind::Conflict, format!("cannot start from savepoint {name}: {reason}"));
    let savepoint_plan = catalog
        .plan_of(&savepoint.pipeline)
        .map_err(|error| incompatible(format!("its original statement does not compile: {error}")))?;
    check_delays(server, &savepoint_plan, plan).map_err(|it| incompatible(it.to_string()))?;
    if let Continuation::Migration(warnings) =
        continuation(&savepoint_plan, plan).map_err(|it| incompatible(it.to_string()))?
    {
        notices.extend(warnings);
    }
    let has_same_sources = || {
        let topics = plan.sources().map(|source| image.topic(&source.topic).map(|topic| topic.id));
        topics.eq(savepoint.pipeline.topics.iter().flat_map(|topics| topics.inputs()).map(Some))
    };
    // A join's results are in an internal topic of the pipeline, so that topic's id need not match.
    if !plan.source().upstream_watermark && !has_same_sources() {
        return Err(incompatible("the topic that it reads was recreated".to_owned()));
    }
    let merges = savepoint.parts.keys().filter(|(stage, _)| *stage == u32::from(Stage::Merge.to_disk())).count();
    if let Some(saved) = plan.with_cuts(savepoint_plan.has_cuts()).output_partitions(merges) {
        let existing = image.topic(&plan.output().topic).map(|topic| topic.partition_count());
        let count = existing.unwrap_or_else(|| *plan.output_mut().partitions.get_or_insert(saved));
        if count != saved {
            let reason = format!("its state has {saved} partitions, but the output has {count}");
            plan.graph().ok_or_else(|| incompatible(format!("{reason}; UPGRADE its pipeline, and take another")))?;
        }
    }
    Ok(Some(savepoint.clone()))
}

/// Waits until a pipeline no longer needs the savepoint that it starts from, so that the savepoint
/// can be dropped.
pub(super) async fn wait_until_restored(server: &Server, name: &str) {
    let is_restored = |image: &Image| {
        let Some(statement) = image.statement(name).filter(|statement| statement.savepoint != 0) else { return true };
        let savepoint = image.savepoint_by_number(statement.savepoint);
        !savepoint
            .is_some_and(|savepoint| savepoint.pending_restores.iter().any(|(number, _)| *number == statement.number))
    };
    // A timeout is harmless: a partition may have no leader, and the pipeline then starts later.
    let _ = wait_for_image(server, Instant::now() + SAVEPOINT_TIMEOUT, |image| is_restored(image).then_some(())).await;
}

/// One row for each savepoint whose pipeline is selected by `is_selected`.
pub(super) fn rows(image: &Image, is_selected: impl Fn(&Statement) -> bool) -> Vec<Vec<Json>> {
    let time = |ms: i64| {
        let (time, data_type) = (leat_values::value::Value::Int(ms), leat_values::value::Type::Timestamp);
        leat_values::expr::format_value(&time, &data_type)
    };
    let savepoints = image.savepoints().filter(|savepoint| is_selected(&savepoint.pipeline));
    let state = |savepoint: &Savepoint| if savepoint.is_complete() { "whole" } else { "being taken" };
    let row = |it: &Arc<Savepoint>| {
        vec![
            json!(it.name),
            json!(it.pipeline.name),
            json!(time(it.created_ms)),
            json!(state(it)),
            json!(leat_planner::sql::redact(&it.pipeline.text)),
        ]
    };
    savepoints.map(row).collect()
}

/// The columns of [`rows`].
pub(super) const COLUMNS: [&str; 6] = ["savepoint", "pipeline", "taken at", "state", "statement", "held bytes"];
