//! `DROP`, and `TERMINATE`, which stops pipelines and leaves their results as streams and tables
//! over their topics. A terminated view stays a view, until what it reads is dropped.

use std::collections::BTreeSet;
use std::sync::Arc;

use leat_config::Overrides;
use leat_metadata::record::{StatementDropped, StatementStored, TopicRole};
use leat_metadata::{ErrorKind, Image, Kind, RESOLUTION_BYTES_MAX, Record, Statement};
use leat_node::server::Server;
use leat_planner::compile::{
    self, Action, Corrections, Definition, JOINED_SUFFIX, MATERIALIZED_SETTING, Resolution, TYPE_ORIGIN_SETTING,
};
use leat_planner::notice::{Code, Notice};
use leat_planner::sql::ObjectKind;
use leat_protocol::Uuid;
use leat_sql_catalog::recompile;
use leat_sql_catalog::topics::topics_to_delete;
use leat_sql_runtime::{Catalog, CatalogEntry, ORPHANED_SETTING, Pipelines};
use leat_values::SqlState;

use super::stored::{StoredStatement, add_all, to_record};
use super::{
    Event, EventSender, Failure, ScriptError, boxed, cleanup, connectors, ownership, pipeline_topics, restart, schemas,
    topics,
};

/// What becomes of the topic of a dropped definition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TopicFate {
    Kept,
    /// It is deleted, and created again with its settings.
    Emptied,
    /// It is deleted, unless it has rows that a sink has yet to deliver.
    DeletedIfDelivered,
    Deleted,
}

/// Drops a definition whose topic goes with it even without `DELETE TOPIC`, unless that is somebody else's.
pub(super) async fn with_own_topic(
    pipelines: &Pipelines,
    catalog: &Catalog,
    name: String,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let (server, image, dropped) = (&pipelines.server, pipelines.server.image(), catalog.find(&name)?);
    let Some(topic) = ownership::borrowed_topic(&image, dropped) else {
        return boxed(run(pipelines, catalog, &name, TopicFate::DeletedIfDelivered, out)).await;
    };
    // A materialized view can only be created again over an empty topic.
    let has_only_results =
        dropped.statement.topics.is_some() && !restart::has_foreign_rows(server, topic, dropped).await?;
    let (fate, outcome) =
        if has_only_results { (TopicFate::Emptied, "is only emptied") } else { (TopicFate::Kept, "keeps its records") };
    boxed(run(pipelines, catalog, &name, fate, out)).await?;
    let topic = &topic.name;
    let message =
        format!("Topic {topic} {outcome}, because {name} did not create it. `leat topic delete {topic}` deletes it.");
    out.send(Event::Notice(Notice::new(Code::Topic, message))).await
}

/// Drops a stream, a table, a view or a pipeline.
pub(super) async fn run(
    pipelines: &Pipelines,
    catalog: &Catalog,
    name: &str,
    fate: TopicFate,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let (dropped, delete_topic) = (catalog.find(name)?, fate != TopicFate::Kept);
    check_unread(pipelines, catalog, &dropped.statement, false)?;
    let server = &pipelines.server;
    let current = pipelines.catalog(&server.image());
    if let Some(table) = dropped.definition().filter(|it| delete_topic && it.owns_topic) {
        check_topic_deletable(server, (&current, catalog), table)?;
    }
    if let Some(Definition { topic, .. }) = dropped.definition().filter(|_| delete_topic) {
        let is_readers_own =
            |it: &&CatalogEntry| it.definition().is_some_and(|it| it.alias.is_some() && it.topic == *topic);
        current
            .all_including_hidden()
            .filter(is_readers_own)
            .try_for_each(|it| check_unread(pipelines, catalog, &it.statement, false))?;
    }
    let removal = |keeps_topic: bool| {
        let fate = if keeps_topic { TopicFate::Kept } else { fate };
        boxed(remove(pipelines, catalog, dropped, terminated_readers(pipelines, dropped), fate, out))
    };
    connectors::drop_table(pipelines, (&dropped.statement.name, fate == TopicFate::Deleted), removal, out).await?;
    out.send(Event::Done(format!("{} is dropped.", dropped.statement.name))).await
}

/// What `CASCADE` drops before a statement, readers first: for each, whether it has a topic that goes with it.
/// Fails for whatever would stop a later drop.
pub(super) fn cascade(
    pipelines: &Pipelines,
    catalog: &Catalog,
    (kind, name): (ObjectKind, &str),
    delete_topic: bool,
) -> Result<Vec<(String, bool)>, Failure> {
    let (server, image, dropped) = (&pipelines.server, pipelines.server.image(), catalog.find(name)?);
    let current = pipelines.catalog(&image);
    let mut readers = current.dependents(&dropped.statement);
    readers.retain(|reader| !only_inserts(reader, name));
    if readers.is_empty() || (kind == ObjectKind::View && !is_any_view(dropped)) {
        return Ok(Vec::new());
    }
    if let Some(other) = readers.iter().find(|it| !is_any_view(it) || catalog.is_hidden(&it.statement.name)) {
        return Err(read_by(catalog, other, name));
    }
    if let Some(table) = dropped.definition().filter(|it| delete_topic && it.owns_topic) {
        check_topic_deletable(server, (&current, catalog), table)?;
    }
    if readers.iter().any(|reader| reader.statement.topics.is_some()) {
        leat_metadata::topics::check_deletion_enabled(&server.config())?;
    }
    readers.sort_by_cached_key(|reader| current.dependents(&reader.statement).len());
    // The topic of a view would stay as a table of its name, with every version of its rows.
    let has_topic = |it: &CatalogEntry| {
        it.is_view() && image.topic(&it.statement.name).is_some_and(|it| ownership::is_created_by_namesake(it))
    };
    Ok(readers.into_iter().map(|reader| (reader.statement.name.clone(), has_topic(reader))).collect())
}

fn is_any_view(entry: &CatalogEntry) -> bool {
    entry.is_view() || entry.definition().is_some_and(|it| it.is_materialized_view)
}

/// `DROP VIEW` drops any definition, as earlier releases did.
pub(super) fn kind_warning(catalog: &Catalog, kind: ObjectKind, name: &str) -> Option<Notice> {
    let table = catalog.find(name).ok()?.definition().filter(|it| kind == ObjectKind::View && it.owns_topic)?;
    let message = format!("{name} was a table, and its rows stay in topic {}, without its key and types.", table.topic);
    Some(Notice::warning(Code::Topic, message))
}

/// The removal of a pipeline that another one replaces. Its output and side outputs stay.
pub(super) fn replaced(pipelines: &Pipelines, catalog: &Catalog, old: &CatalogEntry) -> Result<Removal, Failure> {
    check_unread(pipelines, catalog, &old.statement, false)?;
    Ok(Removal::of(&pipelines.server.image(), &old.statement, terminated_readers(pipelines, old)))
}

/// The plain definitions that the terminated views over a dropped statement become.
fn terminated_readers(pipelines: &Pipelines, dropped: &CatalogEntry) -> Vec<StatementStored> {
    let (server, current) = (&pipelines.server, pipelines.catalog(&pipelines.server.image()));
    let views = current.dependents(&dropped.statement).into_iter().filter(|it| is_terminated_view(it));
    views.filter_map(|view| Some(StatementStored { replaces: true, ..over_its_topic(server, view)? })).collect()
}

/// Checks that the topic of a table without options can be deleted with it.
fn check_topic_deletable(
    server: &Server,
    (catalog, visible): (&Catalog, &Catalog),
    table: &Definition,
) -> Result<(), Failure> {
    let image = server.image();
    let Some(topic) = image.topic(&table.topic).filter(|_| table.sink_input().is_none()) else { return Ok(()) };
    if !server.config().delete_topic_enable {
        let message = format!("dropping {} deletes its topic, which requires delete.topic.enable=true", table.name);
        return Err(Failure::new(ErrorKind::Conflict, message).with_state(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE));
    }
    let mut others = catalog.all_including_hidden().filter_map(CatalogEntry::definition);
    let message = if let Some(writer) = image.pipeline_writing_to(topic.id) {
        format!("pipeline {} writes to {}; drop it first", shown_name(visible, &writer.name), table.name)
    } else if let Some(other) = others.find(|it| it.topic == table.topic && it.name != table.name && it.view.is_none())
    {
        format!("{} reads the topic of {}; drop it first", shown_name(visible, &other.name), table.name)
    } else {
        return Ok(());
    };
    Err(Failure::new(ErrorKind::Conflict, message).with_state(SqlState::DEPENDENT_OBJECTS_STILL_EXIST))
}

/// Whether a view was terminated, and can become a plain definition over its topic.
fn is_terminated_view(entry: &CatalogEntry) -> bool {
    entry.statement.is_virtual_view()
        && entry.statement.settings.contains_key(ORPHANED_SETTING)
        && entry.definition().is_some_and(|definition| definition.to_sql().is_some())
}

/// What drops a statement with its upstream join.
pub(super) struct Removal {
    pub(super) records: Vec<Record>,
    pub(super) internal_topics: Vec<Uuid>,
}

impl Removal {
    /// `successors` are stored in the same commit.
    fn of(image: &Image, statement: &Statement, successors: Vec<StatementStored>) -> Removal {
        let join = image.statement(&format!("{}{JOINED_SUFFIX}", statement.name)).map(|join| &**join);
        let drops = std::iter::once(statement).chain(join).map(|statement| {
            let record = StatementDropped { name: statement.name.clone(), number: statement.number };
            Record::from(Kind::StatementDropped(record))
        });
        let join_topics = join.iter().flat_map(|join| &join.topics).flat_map(|it| [Some(it.output), it.partials]);
        Removal {
            records: drops.chain(successors.into_iter().map(to_record)).collect(),
            internal_topics: statement.topics.iter().map(|it| it.partials).chain(join_topics).flatten().collect(),
        }
    }
}

/// Removes a statement and its internal topics. `successors` are stored in the same commit.
async fn remove(
    pipelines: &Pipelines,
    catalog: &Catalog,
    dropped: &CatalogEntry,
    successors: Vec<StatementStored>,
    fate: TopicFate,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let (server, mut image) = (&pipelines.server, Image::clone(&pipelines.server.image()));
    let stays_defined = successors.iter().any(|it| it.name == dropped.statement.name);
    let Removal { records, internal_topics: mut unused } = Removal::of(&image, &dropped.statement, successors);
    image.apply_batch(&records.clone().into());
    let (mut notices, delete_topic) = (Vec::new(), fate != TopicFate::Kept);
    if delete_topic {
        unused.extend(own_topics(server, (&image, catalog), dropped, &mut notices).await);
    } else if let Err(cause) = boxed(cleanup::finish(pipelines, &dropped.statement.name)).await {
        let message =
            format!("the topic keeps stale rows of a replaced pipeline ({cause}): delete it before it is used again.");
        notices.push(Notice::warning(Code::ExistingData, message));
    }
    let is_affected =
        |it: &&Arc<Statement>| it.topics.as_ref().is_some_and(|it| it.inputs().any(|id| unused.contains(&id)));
    let readers = BTreeSet::from_iter(image.statements().filter(is_affected).map(|it| shown_name(catalog, &it.name)));
    if !readers.is_empty() {
        let readers = super::infer::list(readers.into_iter().map(str::to_owned));
        let message =
            format!("these pipelines read a deleted topic, and stop: {readers}. Drop them, or create them again.");
        notices.push(Notice::warning(Code::Topic, message));
    }
    let emptied = ownership::borrowed_topic(&image, dropped).filter(|_| fate == TopicFate::Emptied);
    let deleted = topics::transact(server, out.caller(), |transaction| {
        if let Some(statement) = transaction.image().statement(&dropped.statement.name) {
            if statement.number != dropped.statement.number {
                return Err(Failure::new(
                    ErrorKind::Retriable,
                    format!("{} was replaced meanwhile: try again", statement.name),
                ));
            }
            // A reader may have been created since the first check.
            check_unread(pipelines, catalog, statement, stays_defined)?;
        }
        add_all(pipelines, transaction, records.clone())?;
        // The statement goes even if its topics cannot.
        let deleted = topics::delete(transaction, &unused);
        if let Some(topic) = emptied.filter(|_| deleted.is_ok()) {
            topics::recreate(transaction, topic, topic.partition_count())?;
        }
        Ok(deleted)
    });
    deleted.await??;
    if let Some(definition) = dropped.definition().filter(|_| delete_topic) {
        notices.extend(schemas::delete_subjects(server, out.caller(), definition).await);
    }
    out.send_notices(notices).await
}

/// Checks that no view or pipeline reads what a statement defines. An `INSERT INTO` it does not
/// prevent the drop, and stops. Nor does a terminated view, or any view without a pipeline if the
/// name stays defined.
fn check_unread(
    pipelines: &Pipelines,
    visible: &Catalog,
    statement: &Statement,
    stays_defined: bool,
) -> Result<(), Failure> {
    let (catalog, name) = (pipelines.catalog(&pipelines.server.image()), &statement.name);
    let is_harmless = |entry: &CatalogEntry| {
        only_inserts(entry, name) || is_terminated_view(entry) || (stays_defined && entry.statement.is_virtual_view())
    };
    let reader = catalog.dependents(statement).into_iter().find(|entry| !is_harmless(entry));
    reader.map_or(Ok(()), |reader| Err(read_by(visible, reader, name)))
}

fn only_inserts(entry: &CatalogEntry, name: &str) -> bool {
    let plan = entry.plan.as_ref().filter(|plan| plan.output().name == name);
    plan.is_some_and(|plan| plan.sources().all(|source| source.name != name))
}

fn read_by(visible: &Catalog, reader: &CatalogEntry, name: &str) -> Failure {
    let kind = match reader.definition() {
        Some(table) if table.sink_input().is_some() => "sink",
        _ if reader.is_view() => "view",
        _ => "pipeline",
    };
    let reader = shown_name(visible, &reader.statement.name);
    Failure::new(ErrorKind::Conflict, format!("{kind} {reader} reads {name}; drop it first"))
        .with_state(SqlState::DEPENDENT_OBJECTS_STILL_EXIST)
}

/// The name of a statement, unless the client may not see it.
fn shown_name<'a>(visible: &Catalog, name: &'a str) -> &'a str {
    let name = name.trim_end_matches(JOINED_SUFFIX);
    if visible.is_hidden(name) { "(hidden)" } else { name }
}

/// The topics that `DELETE TOPIC` deletes: the statement's own, and the side outputs that SQL has
/// created. Adds a notice for each of the others. The image no longer has the statement.
async fn own_topics(
    server: &Server,
    (image, catalog): (&Image, &Catalog),
    dropped: &CatalogEntry,
    notices: &mut Vec<Notice>,
) -> Vec<Uuid> {
    let mut own = Vec::new();
    for topic in topics_to_delete(image, catalog, dropped).into_iter().filter_map(|id| image.topic_by_id(id)) {
        let is_output = dropped.statement.topics.as_ref().is_some_and(|topics| topics.output == topic.id)
            || dropped.definition().is_some_and(|definition| definition.topic == *topic.name);
        // A connector writes its rejected rows as a client does.
        let is_connectors = catalog.has_connector(&dropped.statement.name) && topic.role == TopicRole::SideOutput;
        if is_output || is_connectors || pipeline_topics::is_side_output(server, image, topic).await {
            own.push(topic.id);
        } else {
            notices.push(Notice::new(
                Code::Topic,
                format!("Topic {} is not deleted, because it may hold other data.", topic.name),
            ));
        }
    }
    own
}

/// Terminates one pipeline, or all of them if `name` is `None`.
pub(super) async fn terminate(
    pipelines: &Pipelines,
    catalog: &Catalog,
    name: Option<&str>,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let mut remaining: Vec<&CatalogEntry> = match name {
        Some(name) => vec![catalog.pipeline_or_view(name)?],
        // A join pipeline is terminated together with the pipeline that reads it.
        None => catalog.pipelines_and_views().filter(|entry| !entry.statement.name.ends_with(JOINED_SUFFIX)).collect(),
    };
    while !remaining.is_empty() {
        // A reader has to be terminated first. It is newer, unless it was replaced in place.
        let unread =
            remaining.iter().rposition(|entry| check_unread(pipelines, catalog, &entry.statement, true).is_ok());
        let entry = remaining.remove(unread.unwrap_or(remaining.len() - 1));
        let (statement, name) = (&entry.statement, &entry.statement.name);
        if statement.is_virtual_view() {
            if !statement.settings.contains_key(ORPHANED_SETTING)
                && check_unread(pipelines, catalog, statement, true).is_ok()
            {
                replace_by_successor(pipelines, catalog, entry, out).await?;
            }
            out.send(Event::Done(format!("View {name} has no pipeline."))).await?;
            continue;
        }
        let stays_defined = boxed(terminate_pipeline(pipelines, catalog, entry, out)).await?;
        let message =
            if stays_defined { format!("Pipeline {name} is terminated.") } else { format!("{name} is dropped.") };
        out.send(Event::Done(message)).await?;
    }
    Ok(())
}

/// Like [`replace_by_successor`], also if a broker migrates an `INSERT INTO` meanwhile, as it does when a source gets wider types.
async fn terminate_pipeline(
    pipelines: &Pipelines,
    catalog: &Catalog,
    entry: &CatalogEntry,
    out: &EventSender,
) -> Result<bool, ScriptError> {
    let mut entry = entry.clone();
    loop {
        let result = replace_by_successor(pipelines, catalog, &entry, out).await;
        let current = pipelines.catalog(&pipelines.server.image());
        let is_migrated = |it: &&CatalogEntry| {
            it.definition().is_none()
                && it.statement.name == entry.statement.name
                && it.statement.lineage.contains(&entry.statement.number)
        };
        match current.pipelines().find(is_migrated) {
            Some(migrated) if result.is_err() => entry = migrated.clone(),
            _ => return result,
        }
    }
}

/// Replaces a pipeline or view by what remains of it. Returns whether its name stays defined.
async fn replace_by_successor(
    pipelines: &Pipelines,
    catalog: &Catalog,
    entry: &CatalogEntry,
    out: &EventSender,
) -> Result<bool, ScriptError> {
    let (server, statement) = (&pipelines.server, &entry.statement);
    let mut successors = Vec::from_iter(successor(server, entry));
    let stays_defined = !successors.is_empty();
    check_unread(pipelines, catalog, statement, stays_defined)?;
    // Statements are compiled in the order in which they are stored, so the views that read it
    // are stored again after it.
    let current = pipelines.catalog(&server.image());
    for view in current.dependents(statement).into_iter().filter(|it| it.statement.is_virtual_view()) {
        let record = StoredStatement::of(server, &view.statement).record(&view.statement.name);
        successors.push(StatementStored { replaces: true, ..record });
    }
    remove(pipelines, catalog, entry, successors, TopicFate::Kept, out).await?;
    Ok(stays_defined)
}

/// What remains of a terminated pipeline: its view, or else a plain stream or table over its topic,
/// so that the results can be read, or dropped with the topic.
fn successor(server: &Server, terminated: &CatalogEntry) -> Option<StatementStored> {
    if !terminated.is_view() {
        return over_its_topic(server, terminated);
    }
    let mut settings = terminated.statement.settings.clone();
    settings.remove(MATERIALIZED_SETTING);
    Some(orphan(server, &terminated.statement, &terminated.statement.text, settings))
}

/// A plain stream or table over the topic of a pipeline or view.
fn over_its_topic(server: &Server, entry: &CatalogEntry) -> Option<StatementStored> {
    let (definition, mut settings) = (entry.definition()?, super::edition::of_results(&entry.statement.settings));
    if Corrections::of(&settings).has_logical_types {
        settings.insert(TYPE_ORIGIN_SETTING.to_owned(), definition.type_origin.setting());
    }
    let text = definition.to_sql()?;
    let can_resolve = server.image().level() >= leat_metadata::RESOLUTIONS_LEVEL;
    let resolution = with_coercions(&text, &settings, definition).filter(|_| can_resolve).unwrap_or_default().into();
    Some(StatementStored { resolution, ..orphan(server, &entry.statement, &text, settings) })
}

/// The resolution of a declaration, with the conversions of a pipeline's columns, which no text has.
fn with_coercions(text: &str, settings: &Overrides, results: &Definition) -> Option<Vec<u8>> {
    results.columns.iter().find(|it| !it.coercions.is_empty())?;
    let Action::Define { mut definition, .. } = recompile(text, settings, &compile::Catalog::default()).ok()? else {
        return None;
    };
    for column in &mut definition.columns {
        if let Some(own) = results.columns.iter().find(|it| it.name == column.name && it.data_type == column.data_type)
        {
            column.coercions.clone_from(&own.coercions);
        }
    }
    let resolution = Resolution { definition: Some(definition), ..Resolution::default() };
    resolution.encode().filter(|bytes| bytes.len() <= RESOLUTION_BYTES_MAX)
}

/// A definition under a statement's name, which a new statement may replace.
fn orphan(server: &Server, statement: &Statement, text: &str, mut settings: Overrides) -> StatementStored {
    settings.insert(ORPHANED_SETTING.to_owned(), "true".to_owned());
    StoredStatement { text, settings: &settings, ..StoredStatement::of(server, statement) }.record(&statement.name)
}
