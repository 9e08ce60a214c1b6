//! Statements that define streams, tables, views and types, which have no pipeline.

use leat_metadata::record::{StatementDropped, StatementStored};
use leat_metadata::topics::NewTopic;
use leat_metadata::{ErrorKind, Kind, Record};
use leat_node::server::Server;
use leat_planner::compile::{Corrections, Definition, SourceKind};
use leat_planner::notice::{Code, Notice};
use leat_planner::sql;
use leat_sql_catalog::type_statement_name;
use leat_sql_runtime::Pipelines;
use leat_values::logical::LogicalType;

use super::authorization::SqlAuthorizer;
use super::infer::stored_streams;
use super::readers::{self, Readers};
use super::stored::{StoredStatement, commit, store};
use super::topics::{self, new_topic};
use super::{Event, EventSender, Failure, ScriptError, ownership, progress, views};

/// Defines a stream or a table over a topic.
pub(super) async fn create_source(
    pipelines: &Pipelines,
    stored: &StoredStatement<'_>,
    definition: &Definition,
    replaces: bool,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let (server, kind, name) = (&pipelines.server, kind_name(definition), &definition.name);
    let checked = check_definition(pipelines, stored, definition, replaces).await;
    // The views over an inferred stream follow a replacement if they can, and otherwise keep their columns.
    let (record, readers) = match stored_streams::move_aside(pipelines, name) {
        Some(moved) if !replaces || checked.is_err() => {
            (StatementStored { replaces: true, ..stored.record(name) }, Readers::default().followed_by(moved))
        }
        _ => checked?,
    };
    if server.image().topic(&definition.topic).is_none() {
        let auto_create = server.config().auto_create_topics_enable || definition.owns_topic;
        let Some(partitions) = definition.partitions.or(auto_create.then_some(-1)) else {
            let message = format!("there is no topic '{}'; create it, or set partitions= in WITH", definition.topic);
            return Err(Failure::new(ErrorKind::NotFound, message).into());
        };
        let retention_ms = definition.retention_ms.map(|ms| ms.to_string());
        let mut configs: Vec<_> = retention_ms.iter().map(|ms| ("retention.ms", ms.as_str())).collect();
        // Retention would delete the rows of a table that have not changed for a while.
        let has_upserts = definition.kind == SourceKind::Table && !definition.is_changelog();
        if has_upserts && retention_ms.is_none() && Corrections::of(stored.settings).compacts_tables {
            configs.push(("cleanup.policy", "compact"));
        } else if definition.owns_topic {
            configs.push(("retention.ms", "-1"));
        }
        let request = new_topic(&definition.topic, partitions, definition.replicas.unwrap_or(-1), &configs);
        let creator = definition.owns_topic.then(|| ownership::creator_name(definition));
        let request = NewTopic { created_by: creator.as_deref(), ..request };
        topics::transact(server, out.caller(), |transaction| topics::create(transaction, &request)).await?;
        if !definition.owns_topic {
            out.add_outcome(format!("Topic {} is created.", definition.topic));
        } else if has_upserts {
            out.add_outcome(format!("An INSERT into {name} replaces the row with the same primary key."));
        }
    } else if definition.owns_topic
        && !pipelines.catalog(&server.image()).definitions.get(name).is_some_and(|old| old.owns_topic)
    {
        let message = format!(
            "topic '{name}' already exists: choose another name, or declare its columns WITH (kafka_topic='{name}')"
        );
        return Err(Failure::new(ErrorKind::AlreadyExists, message)
            .with_state(leat_values::SqlState::DUPLICATE_TABLE)
            .into());
    }
    // For a definition that others need, `readers` has the warning.
    let catalog = pipelines.catalog(&server.image());
    let old = catalog.definitions.get(name).filter(|_| !record.keeps_state);
    let warning = old.and_then(|old| readers::format_warning((old, definition)));
    readers.replace_with(pipelines, vec![record], Vec::from_iter(warning), out).await?;
    out.send_created(format!("{kind} {name} reads topic {}.", definition.topic), definition.dialect).await
}

/// For a Flink table whose topic is in another cluster, and not here.
pub(super) fn other_cluster_notice(server: &Server, define: &sql::Define, table: &Definition) -> Option<Notice> {
    let servers = &define.settings.iter().find(|it| it.name == "properties.bootstrap.servers")?.value;
    let (image, is_loopback) = (server.image(), |host: &str| ["localhost", "127.0.0.1"].contains(&host));
    let is_own = |address: &str| {
        let Some((host, port)) = address.trim().rsplit_once(':') else { return false };
        let mut endpoints = image.brokers().flat_map(|broker| &broker.listeners);
        endpoints
            .any(|it| it.port.to_string() == port && (it.host == host || (is_loopback(host) && is_loopback(&it.host))))
    };
    let (topic, message) = (&table.topic, "This table reads a topic of this cluster. To copy that of");
    (image.topic(topic).is_none() && !servers.split(',').any(is_own)).then(|| {
        let command = format!("leat mirror create NAME --source {servers} --topics {topic}");
        Notice::new(Code::Topic, format!("{message} {servers} instead, delete it and run `{command}`."))
    })
}

/// Defines a view. If a topic was created for it, consumers may be waiting there, so it gets its
/// pipeline. So does a view that starts at the latest offsets, whose topic would otherwise miss rows.
pub(super) async fn create_view(
    pipelines: &Pipelines,
    authorizer: &SqlAuthorizer<'_>,
    stored: &StoredStatement<'_>,
    definition: &Definition,
    replaces: bool,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let (server, name) = (&pipelines.server, &definition.name);
    let (record, readers) = check_definition(pipelines, stored, definition, replaces).await?;
    readers.replace_with(pipelines, vec![record], Vec::new(), out).await?;
    if authorizer.with_auth_context(|auth| leat_sql_catalog::is_view_exposed(auth, definition)) {
        let notice = Notice::warning(
            Code::Access,
            format!(
                "users who may not read the sources of {name} may read topic {name}, which has the rows of the view. \
                 If they must not, choose another name, or add an ACL that denies it."
            ),
        );
        out.send(Event::Notice(notice)).await?;
    }
    if server.image().topic(name).is_some() && authorizer.can_describe(name) {
        let notice = match views::adopt_topic(pipelines, name).await {
            Ok(()) => Notice::new(
                Code::Topic,
                format!(
                    "Topic {name} exists, so a pipeline writes the rows of the view to it. If it is meant for other \
                     records, drop the view and choose another name."
                ),
            ),
            Err(reason) => Notice::new(
                Code::Topic,
                format!("Topic {name} exists, but does not get the rows of the view: {reason}."),
            ),
        };
        out.send(Event::Notice(notice)).await?;
    } else if server.image().topic(name).is_none() && views::starts_at_latest(pipelines, name) {
        match views::materialize(pipelines, name).await {
            Ok(()) => out.add_outcome(format!(
                "The view starts at the latest offsets, so a pipeline writes topic {name} from now on."
            )),
            Err(reason) => {
                let message = format!("Topic {name} does not get the rows of the view yet: {reason}.");
                out.send(Event::Notice(Notice::new(Code::Topic, message))).await?;
            }
        }
    }
    progress::report_unknown_start(pipelines, name, out).await?;
    out.send_created(format!("View {name} is created."), definition.dialect).await
}

pub(super) async fn check_definition(
    pipelines: &Pipelines,
    stored: &StoredStatement<'_>,
    definition: &Definition,
    replaces: bool,
) -> Result<(StatementStored, Readers), Failure> {
    let (image, name) = (pipelines.server.image(), &definition.name);
    let (catalog, record) = (pipelines.catalog(&image), StatementStored { replaces, ..stored.record(name) });
    let gains_columns = definition.view.is_none()
        && catalog.definitions.get(name).is_some_and(|old| {
            old.view.is_none()
                && !catalog.definitions.is_orphaned(name)
                && readers::only_gains_columns((old, definition))
        });
    match image.statement(name).filter(|_| replaces) {
        Some(old) if old.topics.is_some() => {
            readers::check_unused(pipelines, old).map(|()| (record, Readers::default()))
        }
        // A definition that others need keeps its statement number, so that it is still compiled
        // before them. So does one that a reader could follow which is being created.
        Some(old) if gains_columns || !catalog.dependents(old).is_empty() => {
            Ok((StatementStored { keeps_state: true, ..record }, Readers::check(pipelines, old, stored).await?))
        }
        Some(old) => Ok((record, Readers::none(&image, old))),
        None => Ok((record, Readers::default())),
    }
}

/// Reports that a definition of that name already exists and is left unchanged.
pub(super) async fn report_already_exists(definition: &Definition, out: &EventSender) -> Result<(), ScriptError> {
    out.send(Event::Done(format!("{} {} already exists.", kind_name(definition), definition.name))).await
}

pub(super) fn kind_name(definition: &Definition) -> &'static str {
    match definition.kind {
        _ if definition.view.is_some() => "View",
        _ if definition.is_materialized_view => "Materialized view",
        SourceKind::Stream => "Stream",
        SourceKind::Table => "Table",
    }
}

/// `CREATE TYPE`.
pub(super) async fn create_type(
    pipelines: &Pipelines,
    stored: &StoredStatement<'_>,
    name: &str,
    data_type: &LogicalType,
    exists: bool,
    out: &EventSender,
) -> Result<(), ScriptError> {
    if exists {
        return out.send(Event::Done(format!("Type {name} already exists."))).await;
    }
    // Statements that use the type are stored with its SQL text, so that text must parse back to
    // the same type.
    let plain = data_type.data_type();
    if sql::parse_type(&plain.to_string()).ok() != Some(plain) {
        return Err(Failure::new(
            ErrorKind::Invalid,
            format!("the field names of type {name} may contain only letters, digits and '_'"),
        )
        .into());
    }
    store(pipelines, StatementStored { replaces: true, ..stored.record(&type_statement_name(name)) }).await?;
    out.send(Event::Done(format!("Type {name} is {data_type}."))).await
}

/// `DROP TYPE`. Streams and tables that use the type keep their columns.
pub(super) async fn drop_type(
    server: &Server,
    name: &str,
    is_missing: bool,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let statement = server.image().statement(&type_statement_name(name)).cloned();
    let Some(statement) = statement.filter(|_| !is_missing) else {
        return out.send(Event::Done(format!("Type {name} does not exist."))).await;
    };
    let dropped = StatementDropped { name: statement.name.clone(), number: statement.number };
    commit(server, Record::from(Kind::StatementDropped(dropped))).await?;
    out.send(Event::Done(format!("Type {name} is dropped."))).await
}
