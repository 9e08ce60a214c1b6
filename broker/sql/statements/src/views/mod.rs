//! Gives a view its own pipeline and topic once something needs them. Its readers inline its query
//! before and after.
//!
//! The pipeline is created as the view's creator, whoever asks for it.

mod completeness;

use std::collections::HashMap;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use leat_admin::Caller;
use leat_authorizer::is_reserved_for_view;
use leat_config::Overrides;
use leat_metadata::{ErrorKind, Image, Statement, VIEW_SETTING};
use leat_node::views::ViewRequest;
use leat_plan::{Source, StartPosition};
use leat_planner::compile::{Action, MATERIALIZED_SETTING, schema_needs};
use leat_planner::sql::{self, AssertTarget, StatementKind};
use leat_protocol::Uuid;
use leat_sql_catalog::query_topics;
use leat_sql_runtime::{Catalog, ORPHANED_SETTING, PLANNER_STACK_BYTES, Pipelines};
use tokio::sync::mpsc;

pub(super) use self::completeness::wait_for_topics;
use super::authorization::authorize_as;
use super::create::{CreateAs, NewPipeline};
use super::stored::StoredStatement;
use super::{Failure, boxed, counts, migration, ownership, progress, readers, schemas, statistics, unused_topics};

/// After a failure, a view is not tried again for this long, unless the metadata changes. Clients
/// poll for missing topics.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// How long a view's topic may exist without its pipeline: another broker may be creating that.
const RECOVERY_DELAY: Duration = Duration::from_secs(2);

/// Makes a view's statement compile to its pipeline.
pub(super) fn mark_materialized(settings: &mut Overrides) {
    settings.remove(ORPHANED_SETTING);
    settings.extend([VIEW_SETTING, MATERIALIZED_SETTING].map(|name| (name.to_owned(), "true".to_owned())));
}

/// Whether the view's pipeline was terminated. Its topic then keeps the results, and gets no more.
fn is_terminated(view: &Statement) -> bool {
    view.settings.contains_key(ORPHANED_SETTING)
}

/// Whether a `CREATE VIEW` continues with the state of a pipeline or savepoint.
pub(super) fn continues_state(catalog: &Catalog, statement: &sql::Statement, name: &str, replaces: bool) -> bool {
    let StatementKind::CreateAs(create) = &statement.kind else { return false };
    matches!(create.query.start, Some(StartPosition::Savepoint(_)))
        || (replaces && catalog.pipelines().any(|entry| entry.statement.name == name))
}

/// Creates the pipelines of the views whose pipeline or topic a statement needs. Returns whether
/// there were any. A read-only request fails instead.
pub(super) async fn materialize_for(
    pipelines: &Pipelines,
    catalog: &Catalog,
    action: &Action,
    read_only: bool,
) -> Result<bool, Failure> {
    let image = pipelines.server.image();
    let pipeline = match action {
        Action::Pause(Some(name)) | Action::Savepoint { pipeline: name, .. } => catalog.pipeline_or_view(name).ok(),
        Action::Pull(pull) if pull.table.view.is_some() => catalog.pipeline_or_view(&pull.table.name).ok(),
        Action::Pull(pull) => counts::pipeline_name(&pull.table).and_then(|name| catalog.pipeline_or_view(name).ok()),
        _ => None,
    };
    let topics = match action {
        Action::Define { definition, already_exists: false, .. } if let Some(input) = definition.sink_input() => {
            vec![input.source.topic.as_str()]
        }
        Action::Define { definition, already_exists: false, .. }
            if definition.name != definition.topic
                && is_reserved_for_view(&pipelines.server.config(), &image, &definition.topic) =>
        {
            vec![definition.topic.as_str()]
        }
        Action::Create { already_exists: false, .. } => {
            action.sources().into_iter().map(|source| source.topic.as_str()).collect()
        }
        Action::Insert { plan, .. } => {
            plan.sources().map(|source| source.topic.as_str()).chain([plan.output().topic.as_str()]).collect()
        }
        Action::InsertValues { topic, .. } => vec![topic.as_str()],
        Action::Assert(assert) if assert.kind == AssertTarget::Topic && !assert.negated => {
            vec![output_topic(&image, catalog, &assert.name)]
        }
        Action::Print(print) => vec![output_topic(&image, catalog, &print.topic)],
        _ => query_topics(action),
    };
    let pipeline =
        pipeline.filter(|entry| entry.statement.is_virtual_view()).map(|entry| entry.statement.name.as_str());
    let missing = topics.into_iter().filter(|name| image.is_missing_view_topic(name));
    let views: Vec<&str> = missing.chain(pipeline).chain(scanned_views(catalog, action)).collect();
    if read_only && let Some(name) = views.first() {
        let message = format!(
            "the request is read-only, and this statement would start a pipeline for the view {name}: run it once \
             without read_only"
        );
        return Err(Failure::new(ErrorKind::Denied, message));
    }
    for name in &views {
        materialize(pipelines, name).await.map_err(|reason| match reason.is_outdated() {
            true => reason,
            false => {
                Failure::new(reason.kind(), format!("the view {name} cannot get its pipeline and topic: {reason}"))
            }
        })?;
    }
    Ok(!views.is_empty())
}

/// The views without a pipeline that a statement reads from their topics, instead of inlining them.
/// An existing topic of such a name has other rows.
fn scanned_views<'a>(catalog: &Catalog, action: &'a Action) -> Vec<&'a str> {
    let sources: Vec<&Source> = match action {
        Action::Create { plan, already_exists: false, .. } | Action::Insert { plan, .. } => plan.sources().collect(),
        Action::Query(query) => query.graph.sources().collect(),
        Action::Define { definition, already_exists: false, .. } => {
            Vec::from_iter(definition.sink_input().map(|input| &input.source))
        }
        _ => Vec::new(),
    };
    let views =
        || catalog.visible().map(|entry| &entry.statement).filter(|it| it.is_virtual_view() && !is_terminated(it));
    sources.into_iter().map(|source| source.name.as_str()).filter(|name| views().any(|it| it.name == *name)).collect()
}

/// The view of `catalog` that a missing side output would belong to; for any other topic, that topic.
fn output_topic<'a>(image: &Image, catalog: &Catalog, topic: &'a str) -> &'a str {
    let is_missing = image.topic(topic).is_none() && !image.is_missing_view_topic(topic);
    let output = topic.strip_suffix("-rejected").or(topic.strip_suffix("-late"));
    output.filter(|view| is_missing && catalog.find(view).is_ok()).unwrap_or(topic)
}

/// Creates the pipeline of a view, unless it has one.
pub(super) async fn materialize(pipelines: &Pipelines, name: &str) -> Result<(), Failure> {
    materialize_into(pipelines, name, None).await
}

/// Creates the pipeline of a new view whose topic exists, if that was created for it.
pub(super) async fn adopt_topic(pipelines: &Pipelines, name: &str) -> Result<(), Failure> {
    let image = pipelines.server.image();
    let topic = crate::topics::require(&image, name)?;
    ownership::check_adoption(pipelines, topic).await?;
    materialize_into(pipelines, name, Some(topic.id)).await
}

async fn materialize_into(pipelines: &Pipelines, name: &str, adopted: Option<Uuid>) -> Result<(), Failure> {
    let server = &pipelines.server;
    let _guard = server.view_requests.creation_lock.lock().await;
    let image = server.image();
    let Some(view) = image.statement(name).filter(|view| view.is_virtual_view()) else { return Ok(()) };
    if is_terminated(view) && image.topic(name).is_some() {
        return Err(Failure::new(
            ErrorKind::Conflict,
            "its pipeline was terminated; CREATE OR REPLACE VIEW starts a new one",
        ));
    }
    let result = create_pipeline(pipelines, &pipelines.catalog(&image), view, adopted).await;
    // Another broker may have been faster.
    if server.image().statement(name).is_some_and(|view| view.topics.is_some()) { Ok(()) } else { result }
}

/// Replaces an inlined view by an ordinary pipeline. `view` has the settings of that pipeline.
pub(super) async fn replace_by_pipeline(pipelines: &Pipelines, view: &Statement) -> Result<(), Failure> {
    let server = &pipelines.server;
    let catalog = pipelines.catalog(&server.image());
    materialize_for(pipelines, &catalog, &catalog.view_pipeline(view)?, false).await?;
    let _guard = server.view_requests.creation_lock.lock().await;
    let image = server.image();
    // A concurrent INSERT may have been faster.
    if image
        .statement(&view.name)
        .is_some_and(|current| current.number == view.number && !current.settings.contains_key(VIEW_SETTING))
    {
        return Ok(());
    }
    readers::check_unused(pipelines, view)?;
    create_pipeline(pipelines, &pipelines.catalog(&image), view, None).await
}

/// Writes to no existing topic, except one that the view has created, or the `adopted` one.
async fn create_pipeline(
    pipelines: &Pipelines,
    catalog: &Catalog,
    view: &Statement,
    adopted: Option<Uuid>,
) -> Result<(), Failure> {
    let server = &pipelines.server;
    // The view may be from an earlier release, but its pipeline is new.
    let mut view = view.clone();
    crate::edition::mark_new_pipeline(&mut view.settings);
    let view = &view;
    let mut action = catalog.view_pipeline(view)?;
    // A statement that was stored without an authorizer has no creator, and is unrestricted.
    let creator = view.creator.as_ref().map_or_else(Caller::internal, |it| Caller::new(&it.principal, it.host));
    authorize_as(server, &creator, catalog, &action)?;
    let image = server.image();
    if image.topic(&view.name).is_some_and(|it| adopted != Some(it.id) && !ownership::is_created_by_namesake(it)) {
        return Err(ownership::foreign_topic(&view.name));
    }
    ownership::check_acyclic(&image, &action)?;
    let (needs, mut settings) = (schema_needs(&action), view.settings.clone());
    crate::reader_schemas::choose(server, catalog, &mut action, &mut settings);
    if !needs.is_empty() {
        schemas::register(server, &creator, &needs, &mut settings).await?;
        action = catalog.view_pipeline(&Statement { settings: settings.clone(), ..view.clone() })?;
    }
    if let Some(graph) = action.graph().filter(|graph| !graph.join_order.is_empty()) {
        let (account, mut sampled) = (pipelines.memory.script(), catalog.clone());
        let sources = graph.sources().collect();
        sampled.definitions.set_statistics(boxed(statistics::collect(pipelines, &account, sources)).await);
        action = sampled.view_pipeline(&Statement { settings: settings.clone(), ..view.clone() })?;
    }
    let create_as = CreateAs::of(action).ok_or_else(|| Failure::new(ErrorKind::Internal, "it has no plan"))?;
    if settings.contains_key(VIEW_SETTING) {
        mark_materialized(&mut settings);
    }
    let stored = StoredStatement { settings: &settings, ..StoredStatement::of(server, view) };
    let mut pipeline = NewPipeline::check(server, catalog, &stored, create_as).await?;
    (pipeline.record.view, pipeline.record.replaces) = (view.number, true);
    pipeline.start(pipelines, &creator, None).await.map(|_| ())
}

/// Whether the pipeline of a view would skip the rows from before it is created.
pub(super) fn starts_at_latest(pipelines: &Pipelines, name: &str) -> bool {
    let image = pipelines.server.image();
    let action = image.statement(name).and_then(|view| pipelines.catalog(&image).view_pipeline(view).ok());
    let Some(create_as) = action.and_then(CreateAs::of) else { return false };
    progress::starts_at_latest(&create_as.plan)
}

/// Starts the thread that creates the pipelines of views for Kafka clients, finishes interrupted
/// migrations, and imports older statements. It exits when the broker stops.
pub fn start(pipelines: Arc<Pipelines>) -> std::io::Result<JoinHandle<()>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (requests, mut stop) = (pipelines.server.view_requests.take_receiver(), pipelines.server.stopping.subscribe());
    std::thread::Builder::new().name("leat-views".into()).stack_size(PLANNER_STACK_BYTES).spawn(move || {
        let Some(requests) = requests else { return };
        runtime.block_on(async {
            tokio::select! {
                () = serve_requests(&pipelines, requests) => {}
                () = completeness::track(&pipelines) => {}
                () = migration::recover(&pipelines) => {}
                () = migration::recomputation::finish_all(&pipelines) => {}
                () = unused_topics::delete_periodically(&pipelines) => {}
                () = crate::resolutions::import(&pipelines) => {}
                () = crate::connectors::writers::correct_older(&pipelines) => {}
                () = crate::connectors::evolution::serve(&pipelines) => {}
                () = recover(&pipelines) => {}
                _ = stop.wait_for(|stop| *stop) => {}
            }
        });
    })
}

/// Serves the clients' requests that name missing topics of views.
async fn serve_requests(pipelines: &Pipelines, mut requests: mpsc::Receiver<ViewRequest>) {
    let applied_index = || *pipelines.server.applied().borrow();
    let mut failures: HashMap<String, (u64, Instant)> = HashMap::new();
    while let Some(ViewRequest { views, done: _done }) = requests.recv().await {
        failures.retain(|_, (index, at)| *index == applied_index() && at.elapsed() < RETRY_INTERVAL);
        for view in views {
            if !failures.contains_key(&view) && !materialize_or_log(pipelines, &view).await {
                failures.insert(view, (applied_index(), Instant::now()));
            }
        }
    }
}

/// On the metadata leader, creates the pipeline of each view that has created its topic, if a broker
/// stopped between the two steps.
async fn recover(pipelines: &Pipelines) {
    let server = &pipelines.server;
    let candidates = |image: &Image| -> Vec<_> {
        let views = image.statements().filter(|statement| statement.is_virtual_view() && !is_terminated(statement));
        let own_topic =
            |name: &str| image.topic(name).filter(|it| ownership::is_created_by_namesake(it)).map(|it| it.id);
        views.filter_map(|view| Some((view.name.clone(), view.number, own_topic(&view.name)?))).collect()
    };
    let (mut metadata_changes, mut attempted) = (server.applied(), Vec::new());
    loop {
        metadata_changes.mark_unchanged();
        let found = candidates(&server.image());
        attempted.retain(|view| found.contains(view));
        if found.len() == attempted.len() {
            if metadata_changes.changed().await.is_err() {
                return;
            }
            continue;
        }
        tokio::time::sleep(RECOVERY_DELAY).await;
        let remaining = candidates(&server.image());
        for view in found.into_iter().filter(|view| remaining.contains(view)) {
            if server.metadata.is_local_leader() && !attempted.contains(&view) {
                materialize_or_log(pipelines, &view.0).await;
                attempted.push(view);
            }
        }
    }
}

async fn materialize_or_log(pipelines: &Pipelines, view: &str) -> bool {
    let result = materialize(pipelines, view).await;
    result.inspect_err(|reason| tracing::warn!(view, %reason, "could not create the pipeline of a view")).is_ok()
}
