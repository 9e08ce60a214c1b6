//! Decides whether a definition may write an existing topic that merely has its name. A statement
//! that sets `kafka_topic` has chosen its topic, and is not checked. Also decides whose topic it is to delete.

use leat_metadata::acl::{Operation, Pattern, Permission, Resource};
use leat_metadata::{ErrorKind, Image, Topic};
use leat_planner::compile::{Action, Corrections, Definition};
use leat_planner::notice::{Code, Notice};
use leat_planner::sql::{self, Statement, StatementKind};
use leat_sql_catalog::{feeds, types_of};
use leat_sql_runtime::{Catalog, CatalogEntry, Pipelines};

use super::{Failure, topic_rows};

/// Checks the topic of a `CREATE ... AS` that starts a pipeline. Returns a warning if it is shared.
pub(super) async fn check(
    pipelines: &Pipelines,
    statement: &Statement,
    action: &Action,
) -> Result<Option<Notice>, Failure> {
    let (StatementKind::CreateAs(create), Action::Create { definition, already_exists: false, .. }) =
        (&statement.kind, action)
    else {
        return Ok(None);
    };
    let (image, name) = (pipelines.server.image(), &definition.name);
    let is_explicit = create.settings.iter().any(|option| option.name == "kafka_topic" || option.name == "topic");
    let current_output = image.statement(name).and_then(|old| Some(old.topics.as_ref()?.output));
    let Some(topic) = image.topic(&definition.topic).filter(|it| !is_explicit && current_output != Some(it.id)) else {
        return Ok(None);
    };
    check_acyclic(&image, action)?;
    if create.is_view {
        return check_available_to_view(pipelines, topic).await.map(|()| None);
    }
    // A materialized view refuses any records.
    let is_shared = !definition.is_materialized_view && has_foreign_records(pipelines, topic).await.unwrap_or(false);
    Ok(is_shared.then(|| {
        Notice::warning(
            Code::Topic,
            format!(
                "others have written topic {name}, and it now also gets the results of {name}. If that is not \
                 intended, drop {name} without DELETE TOPIC, and choose another name."
            ),
        )
    }))
}

/// Refuses a view or a restarted table that reads the definition which it replaces. That is gone before the
/// query runs, and so are the rows of a table.
pub(super) fn check_reads_others(catalog: &Catalog, statement: &Statement, action: &Action) -> Result<(), Failure> {
    let (name, has_only_own_topic) = match action {
        Action::DefineView { definition, replaces: true, .. } => (&definition.name, false),
        Action::Create { definition, plan, replaces: true, has_start_position: true, .. } if plan.output().is_table => {
            let topic = &plan.output().topic;
            let keeps_topic = catalog.definitions.get(&definition.name).is_some_and(|old| old.topic == *topic);
            (&definition.name, keeps_topic && plan.sources().all(|source| source.topic == *topic))
        }
        _ => return Ok(()),
    };
    let mut sources = statement.kind.used_source_names().into_iter().filter_map(|it| catalog.definitions.find(it));
    let reads_itself = has_only_own_topic || sources.any(|it| it.name == *name);
    if !reads_itself || catalog.visible().all(|it| it.statement.name != *name) {
        return Ok(());
    }
    let message = format!("{name} cannot be replaced by a query that reads {name}: give the query another name");
    Err(Failure::new(ErrorKind::Invalid, message))
}

/// Refuses a pipeline whose results would come back to it through the topic of its name.
pub(super) fn check_acyclic(image: &Image, action: &Action) -> Result<(), Failure> {
    let Action::Create { plan, .. } = action else { return Ok(()) };
    let sources = action.sources().into_iter().filter_map(|source| Some(image.topic(&source.topic)?.id)).collect();
    let name = &plan.output().topic;
    if !image.topic(name).is_some_and(|topic| feeds(image, topic.id, sources)) {
        return Ok(());
    }
    let message = format!(
        "{name} has the name of a topic that its rows come from, so it would read its own output: choose another \
         name, or add WITH (kafka_topic='{name}') if that is intended"
    );
    Err(Failure::new(ErrorKind::Invalid, message))
}

/// What [`Topic::created_by`] is for a definition's own topic. A table of inserted rows differs from a
/// query of its name, which must not take those rows for its results.
pub(super) fn creator_name(definition: &Definition) -> String {
    if definition.owns_topic { format!("TABLE {}", definition.name) } else { definition.name.clone() }
}

/// The topic of a definition, if it is known that something else has created it.
pub(super) fn borrowed_topic<'a>(image: &'a Image, entry: &CatalogEntry) -> Option<&'a Topic> {
    let definition = entry.definition().filter(|it| it.connector.is_none())?;
    let topic = image.topic(&definition.topic)?;
    let is_borrowed = match &topic.created_by {
        Some(creator) => *creator != creator_name(definition),
        None => Corrections::of(&entry.statement.settings).records_topic_creator,
    };
    is_borrowed.then_some(topic)
}

/// Whether the definition with a topic's name has created it.
pub(super) fn is_created_by_namesake(topic: &Topic) -> bool {
    topic.created_by.as_deref() == Some(&*topic.name)
}

/// Checks that the existing topic with the name of a new view was created by that view, or for it:
/// nothing else writes or declares it.
async fn check_available_to_view(pipelines: &Pipelines, topic: &Topic) -> Result<(), Failure> {
    let image = pipelines.server.image();
    let catalog = pipelines.catalog(&image);
    let is_foreign = !is_created_by_namesake(topic)
        && (catalog.definitions.iter().any(|other| other.topic == *topic.name && other.name != other.topic)
            || image.pipeline_writing_to(topic.id).is_some()
            || has_foreign_records(pipelines, topic).await?);
    if is_foreign { Err(foreign_topic(&topic.name)) } else { Ok(()) }
}

/// Checks that a new view may start to write the existing topic of its name. A topic without results
/// does not say what it is for. But nobody prepares one for a temporary view, and ACLs can name its writers.
pub(super) async fn check_adoption(pipelines: &Pipelines, topic: &Topic) -> Result<(), Failure> {
    let image = pipelines.server.image();
    if let Some(view) = image.statement(&topic.name).filter(|_| !image.has_results(topic)) {
        let parsed = sql::parse_with(&view.text, &types_of(&view.settings))?;
        let is_temporary = parsed.iter().any(|it| matches!(&it.kind, StatementKind::CreateAs(it) if it.is_temporary));
        if is_temporary || view.creator.as_ref().is_some_and(|it| has_only_other_writers(&image, topic, &it.principal))
        {
            return Err(foreign_topic(&topic.name));
        }
    }
    check_available_to_view(pipelines, topic).await
}

/// Whether the ACLs for exactly this topic let some users write it, but not `principal`.
fn has_only_other_writers(image: &Image, topic: &Topic, principal: &str) -> bool {
    let grants = image.acls().iter().filter(|acl| {
        (acl.resource, acl.pattern, acl.permission) == (Resource::Topic, Pattern::Literal, Permission::Allow)
            && *acl.name == *topic.name
            && matches!(acl.operation, Operation::Write | Operation::All)
    });
    let mut writers = grants.map(|acl| &*acl.principal).peekable();
    writers.peek().is_some() && writers.all(|writer| writer != principal && writer != "User:*")
}

pub(super) fn foreign_topic(view: &str) -> Failure {
    let message = format!(
        "topic {view} does not belong to the view: choose another name, or create the view WITH \
         (kafka_topic='{view}') to write to that topic"
    );
    Failure::new(ErrorKind::Conflict, message)
}

/// Whether a topic is for other records than the results of the definition with its name. Without a
/// recorded creator, its first row decides.
async fn has_foreign_records(pipelines: &Pipelines, topic: &Topic) -> Result<bool, Failure> {
    let server = &pipelines.server;
    if topic.created_by.is_some() {
        return Ok(!is_created_by_namesake(topic));
    }
    if !server.image().has_results(topic) {
        return topic_rows::was_written(server, topic).await;
    }
    Ok(topic_rows::find(server, topic, |_| true).await?.is_some_and(|row| row.writer.is_none()))
}
