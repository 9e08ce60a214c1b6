//! Creates, replaces and alters a table with a connector. Its driver first checks the other system,
//! and the statement is stored with the columns that it has found.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use leat_connector_api::{Column, Context, Descriptor, Dialer, Driver, Error, Reporter, Role, Table};
use leat_metadata::record::StatementStored;
use leat_metadata::{Connector, ConnectorState, ErrorKind, Image, SQL_REVISION_LEVEL, SealedOptions};
use leat_planner::compile::{self, Action, Definition, TABLE_OPTIONS};
use leat_planner::notice::{Code, Notice};
use leat_planner::sql::{self, Define, Setting, Statement, StatementKind};
use leat_protocol::Uuid;
use leat_sql_catalog::{CatalogError, recompile, types_of};
use leat_sql_runtime::{Catalog, CatalogEntry, Pipelines, connectors};
use leat_values::decimal::DIGITS_MAX;
use leat_values::logical::LogicalType;

use super::options::{OptionChange, redacted};
use super::planned_with::PlannedWith;
use super::{conflict, connection, control, require, topics};
use crate::authorization::SqlAuthorizer;
use crate::define::check_definition;
use crate::stored::{StoredStatement, store_all, to_record};
use crate::{Event, EventSender, Failure, ScriptError, boxed};

/// How long a driver can take to check the other system.
const PREPARE_TIMEOUT: Duration = Duration::from_secs(30);

/// For how long, and how often, a replacement is repeated that has met another one, such as a source's own.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_BACKOFF: Duration = Duration::from_millis(300);

/// `CREATE [OR REPLACE] TABLE`. Only `define` has the secrets.
pub(crate) async fn create(
    pipelines: &Pipelines,
    catalog: &Catalog,
    stored: &StoredStatement<'_>,
    define: &Define,
    declared: Definition,
    replaces: bool,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let is_migrating = |image: &Image| image.savepoints().any(|it| it.coordinator.is_some());
    let deadline = Instant::now() + RETRY_TIMEOUT;
    loop {
        let before = pipelines.server.image();
        let result = boxed(try_create(pipelines, catalog, stored, define, declared.clone(), replaces, out)).await;
        let after = pipelines.server.image();
        let is_contended = is_migrating(&before) || is_migrating(&after) || !before.has_same_statements(&after);
        let can_retry = replaces && matches!(result, Err(ScriptError::Failed(_))) && Instant::now() < deadline;
        if !(can_retry && is_contended && check_unchanged(pipelines, out).is_ok()) {
            return result;
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
}

async fn try_create(
    pipelines: &Pipelines,
    catalog: &Catalog,
    stored: &StoredStatement<'_>,
    define: &Define,
    declared: Definition,
    replaces: bool,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let (server, image, name) = (&pipelines.server, pipelines.server.image(), &declared.name);
    let driver = driver_of(pipelines, &declared)?;
    let Descriptor { name: kind, feature_level, .. } = *driver.descriptor();
    if image.level() < feature_level {
        return Err(conflict(format!(
            "the connector '{kind}' needs feature level {feature_level}: upgrade all brokers"
        ))
        .into());
    }
    let connection = define.connection.as_ref().map(|it| connection::require(&image, &it.text)).transpose()?;
    if !replaces {
        boxed(super::input::check(pipelines, &declared)).await?;
        out.send_notices(Vec::from_iter(super::input::hidden_key_warning(&declared))).await?;
    }
    let mut connector = if replaces {
        Arc::unwrap_or_clone(require(&image, name)?)
    } else {
        topics::check_unused(&image, &declared)?;
        connectors::new_connector(server, &*driver, name, connection.as_deref())
    };
    let keys = [driver.option_keys(), &TABLE_OPTIONS[..]].concat();
    let change = OptionChange::replacing(connector.options.clone(), &Vec::from_iter(define.driver_options()), &keys)?;
    connector.options = apply(pipelines, &connector, change).await?;
    let (table, warnings) = match &out.evolved {
        // A target that is down must not keep its source from following. It rejects the values that it cannot hold.
        Some(evolved) if only_retypes_sink(pipelines, &declared) => {
            let (columns, primary_key) = declared.physical_columns();
            let columns = columns.into_iter().map(|(name, data_type)| Column { name, data_type }).collect();
            (
                Table { columns, primary_key, details: evolved.connector.details.clone().into(), ..Table::default() },
                Vec::new(),
            )
        }
        _ => boxed(prepare(pipelines, &*driver, &connector, &declared)).await?,
    };
    check_unchanged(pipelines, out)?;
    let (text, definition) = with_columns_of(&table, stored, &declared)?;
    let stored = StoredStatement { text: &text, ..stored.clone() };
    if replaces {
        boxed(replace(pipelines, &stored, &definition, connector, &table, out)).await?;
    } else {
        connector.details = table.details.to_vec();
        let input = Vec::from_iter(definition.sink_input().map(|it| &it.source));
        let (record, planned_with) = (stored.record(name), PlannedWith::of_reader(&image, catalog, &input, name));
        boxed(topics::create_and_store(pipelines, out.caller(), &definition, record, connector, &planned_with)).await?;
    }
    // The task may wait for the replacement of another table, which comes next.
    if out.evolved.is_none() {
        control::report_start(pipelines, name, warnings, out).await?;
    }
    let verb = if driver.descriptor().is_source() { "writes" } else { "reads" };
    let outcome = if replaces { "replaced" } else { "created" };
    let topic = definition.sink_input().map_or(name, |input| &input.source.topic);
    out.send_created(format!("Table {name} is {outcome}. Its connector {verb} topic {topic}."), definition.dialect)
        .await
}

fn only_retypes_sink(pipelines: &Pipelines, new: &Definition) -> bool {
    let catalog = pipelines.catalog(&pipelines.server.image());
    new.connector_kind().is_some_and(|it| !it.is_source())
        && catalog.definitions.get(&new.name).is_some_and(|old| super::input::has_same_names(old, new))
}

/// The connector keeps its topic and its position.
async fn replace(
    pipelines: &Pipelines,
    stored: &StoredStatement<'_>,
    new: &Definition,
    mut connector: Connector,
    table: &Table,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let (server, name) = (&pipelines.server, &new.name);
    let catalog = pipelines.catalog(&server.image());
    let old = catalog.find(name)?.definition().ok_or(CatalogError::NoDefinition)?;
    if let Some(part) = incompatible_part(old, new, server.image().level() >= SQL_REVISION_LEVEL) {
        return Err(conflict(format!("{name} has records, so its {part} cannot change: drop it first")).into());
    }
    let (mut resync, mut notices) = (Vec::new(), Vec::new());
    // Otherwise the old details stay, by which the driver detects changes of the other system.
    if old.physical_columns() != new.physical_columns() {
        connector.details = table.details.to_vec();
        if new.connector_role() == Some(Role::TableSource) {
            if connector.state() == ConnectorState::Paused || connectors::is_inherited(server, &connector) {
                return Err(conflict(format!("other columns need a new snapshot: RESUME {name} first")).into());
            }
            resync = connectors::resume_records(server, &connector, true);
            notices.push(Notice::new(
                Code::ConnectorState,
                format!("Connector {name} takes a new snapshot, because its columns have changed."),
            ));
        } else if new.sink_input().is_some() && new.connector_role() == Some(Role::TableSink) {
            let message =
                format!("Delivered rows keep their old columns. With a key, RESUME {name} RESYNC writes them again.");
            notices.push(Notice::warning(Code::ExistingData, message));
        } else if new.connector_role() == Some(Role::TableSink) && super::input::has_same_names(old, new) {
            let message = format!(
                "A row that did not fit the old types is written when it next changes. To write all rows now, TERMINATE \
                 the pipeline, and INSERT INTO {name} again."
            );
            notices.push(Notice::new(Code::ExistingData, message));
        }
    }
    let (record, readers) = check_definition(pipelines, stored, new, true).await?;
    let record = StatementStored { connector: Some(Box::new(connector)), ..record };
    // A pipeline would read the snapshot with its old columns until its migration is complete.
    let readers = if resync.is_empty() { readers } else { readers.migrate_first(pipelines, &mut notices, out).await? };
    check_unchanged(pipelines, out)?;
    readers.followed_by(resync).replace_with(pipelines, vec![record], notices, out).await
}

/// The broker's own statement gives way to those of users.
fn check_unchanged(pipelines: &Pipelines, out: &EventSender) -> Result<(), Failure> {
    out.evolved.as_ref().map_or(Ok(()), |it| it.check(pipelines))
}

/// What prevents `new` from continuing with the topic of `old`.
pub(super) fn incompatible_part(old: &Definition, new: &Definition, can_widen: bool) -> Option<String> {
    let [(old_columns, _), (columns, _)] = [old, new].map(Definition::physical_columns);
    let is_sink = new.connector_kind().is_some_and(|it| !it.is_source() && !it.evolves_target);
    // A sum that gains places loses digits before the point.
    let gains_places = |old: &LogicalType, new: &LogicalType| {
        let is_larger = |scale| old.digits_and_places().is_some_and(|(_, places)| places < scale);
        can_widen && is_sink && matches!(*new, LogicalType::Decimal(DIGITS_MAX, scale) if is_larger(scale))
    };
    let fits = |old: &LogicalType, new: &LogicalType| follows(old, new, can_widen) || gains_places(old, new);
    let is_narrowed = |new: &&(String, _)| old_columns.iter().any(|old| old.0 == new.0 && !fits(&old.1, &new.1));
    // A queue's messages are stored as they arrive, whatever the columns are.
    let narrowed = columns.iter().find(is_narrowed).filter(|_| new.connector_role() != Some(Role::MessageSource));
    changed_layout(old, new, can_widen).map(str::to_owned).or(narrowed.map(|it| format!("type of '{}'", it.0)))
}

fn follows(old: &LogicalType, new: &LogicalType, can_widen: bool) -> bool {
    old == new || (can_widen && new.is_wider_than(old))
}

/// Like [`incompatible_part`], without the types of other columns than the key's.
pub(super) fn changed_layout(old: &Definition, new: &Definition, can_widen: bool) -> Option<&'static str> {
    let [(old_columns, old_key), (columns, key)] = [old, new].map(Definition::physical_columns);
    // The text of a key must stay the same.
    let is_same_key = |(&old, &new): (&usize, &usize)| {
        let ((old_name, old), (name, new)) = (&old_columns[old], &columns[new]);
        old_name == name && (old == new || (follows(old, new, can_widen) && new.has_text_of(old)))
    };
    if old_key.len() != key.len() || !old_key.iter().zip(&key).all(is_same_key) {
        return Some("primary key");
    }
    ((old.partitions, old.replicas, old.retention_ms) != (new.partitions, new.replicas, new.retention_ms))
        .then_some("partitions, replicas and retention_ms")
}

/// `ALTER TABLE ... SET`.
pub(super) async fn alter(
    pipelines: &Pipelines,
    authorizer: &SqlAuthorizer<'_>,
    entry: &CatalogEntry,
    set: &[Setting],
    reset: &[String],
    out: &EventSender,
) -> Result<(), ScriptError> {
    let (server, old, name) = (&pipelines.server, &entry.statement, &entry.statement.name);
    let parsed = sql::parse_with(&old.text, &types_of(&old.settings))?.pop();
    let (Some(definition), Some(Statement { kind: StatementKind::Define(define), .. })) = (entry.definition(), parsed)
    else {
        return Err(CatalogError::NoDefinition.into());
    };
    let driver = driver_of(pipelines, definition)?;
    let mut connector = Arc::unwrap_or_clone(require(&server.image(), name)?);
    let change = OptionChange::new(connector.options.clone(), set, reset, driver.option_keys())?;
    connector.options = apply(pipelines, &connector, change).await?;
    let warnings = match boxed(prepare(pipelines, &*driver, &connector, definition)).await {
        Ok((_, warnings)) => warnings,
        Err(Error::Transient(reason)) => vec![format!("the new options could not be checked: {reason}")],
        Err(error) => return Err(error.into()),
    };
    let own = define.settings.iter().filter(|setting| define.driver_options().all(|it| it.name != setting.name));
    let own = own.map(|it| (it.name.as_str(), it.value.as_str()));
    let (text, owner) = (sql::with_options(&old.text, own.chain(redacted(&connector.options)))?, authorizer.owner());
    // The input of a sink may have other columns by now.
    let resolution = if definition.sink_input().is_some() { &old.resolution[..] } else { &[] };
    let stored = StoredStatement { text: &text, owner: owner.as_ref(), resolution, ..StoredStatement::of(server, old) };
    let record = stored.record(name);
    // Such options are the remedy for a source that has halted.
    let continues = connector.state() == ConnectorState::Failed
        && !connectors::is_inherited(server, &connector)
        && set.iter().any(|it| it.name == "table-name" || it.name.starts_with("column."));
    let resumed = if continues { connectors::resume_records(server, &connector, false) } else { Vec::new() };
    let record = StatementStored { replaces: true, keeps_state: true, connector: Some(Box::new(connector)), ..record };
    store_all(pipelines, std::iter::once(to_record(record)).chain(resumed).collect()).await?;
    control::report_start(pipelines, name, warnings, out).await?;
    out.send(Event::Done(format!("Table {name} is altered."))).await
}

/// Why the table cannot reach the other system with its stored options, or does not fit it.
pub(super) async fn check(pipelines: &Pipelines, connector: &Connector) -> Option<Error> {
    let catalog = pipelines.catalog(&pipelines.server.image());
    let definition = catalog.find(&connector.name).ok()?.definition()?;
    let driver = pipelines.connectors.driver(&connector.kind)?;
    boxed(prepare(pipelines, &*driver, connector, definition)).await.err()
}

fn driver_of(pipelines: &Pipelines, table: &Definition) -> Result<Arc<dyn Driver>, Failure> {
    let driver = table.connector_kind().and_then(|kind| pipelines.connectors.driver(kind.name));
    driver.ok_or_else(|| Failure::new(ErrorKind::Internal, format!("this broker has no driver for {}", table.name)))
}

async fn apply(pipelines: &Pipelines, connector: &Connector, change: OptionChange) -> Result<SealedOptions, Failure> {
    let image = pipelines.server.image();
    if let Some(connection) = image.connection_of(connector) {
        change.check_no_override(connection)?;
    }
    if image.connector_by_id(connector.id()).is_some() {
        change.check_keeps_position(pipelines, connector)?;
    }
    change.apply(pipelines).await
}

/// The table as its driver has completed it, and the driver's warnings.
async fn prepare(
    pipelines: &Pipelines,
    driver: &dyn Driver,
    connector: &Connector,
    declared: &Definition,
) -> Result<(Table, Vec<String>), Error> {
    let (server, (columns, primary_key)) = (&pipelines.server, declared.physical_columns());
    let mut sealed = server.image().connection_of(connector).map(|it| it.options.clone()).unwrap_or_default();
    sealed.set_all(connector.options.clone());
    let catalog = pipelines.catalog(&server.image());
    let mut table = Table {
        has_new_input: declared.sink_input().is_some() && catalog.definitions.get(&declared.name).is_none(),
        keeps_columns: catalog.definitions.get(&declared.name) == Some(declared),
        id: connector.id(),
        name: declared.name.clone(),
        options: connectors::unseal(pipelines, &sealed).await?,
        columns: columns.into_iter().map(|(name, data_type)| Column { name, data_type }).collect(),
        primary_key,
        ..Table::default()
    };
    let warnings = Warnings::default();
    let cx = Context {
        dialer: &Dialer::new(&server.config()),
        cluster_id: &server.cluster_id,
        task_id: connector.task_id(),
        message_bytes_max: topics::ROW_BYTES_MAX,
        reporter: &warnings,
    };
    let result = tokio::time::timeout(PREPARE_TIMEOUT, driver.prepare(cx, &mut table)).await;
    let scrub = |text: &String| connectors::scrub(&table.options, text);
    let warnings = warnings.0.take().iter().map(scrub).collect();
    match result {
        Ok(Ok(())) => Ok((table, warnings)),
        Ok(Err(Error::Fatal(reason))) => Err(Error::Fatal(scrub(&reason))),
        Ok(Err(Error::Transient(reason))) => Err(Error::Transient(scrub(&reason))),
        Err(_) => Err(Error::Transient(format!(
            "the other system did not respond within {} s: check its address, and whether its table is locked",
            PREPARE_TIMEOUT.as_secs()
        ))),
    }
}

/// The text and the definition of a statement with the driver's columns and key.
fn with_columns_of(
    table: &Table,
    stored: &StoredStatement<'_>,
    declared: &Definition,
) -> Result<(String, Definition), Failure> {
    if declared.columns.is_empty() && table.columns.is_empty() {
        let message = format!("{} has no columns: list them in parentheses after the name", table.name);
        return Err(Failure::new(ErrorKind::Invalid, message));
    }
    if declared.sink_input().is_some() {
        return Ok((stored.text.to_owned(), declared.clone()));
    }
    let columns = Vec::from_iter(table.columns.iter().map(|it| (it.name.clone(), it.data_type.clone())));
    let (declared_columns, declared_key) = declared.physical_columns();
    let text = match declared_columns == columns && declared_key == table.primary_key {
        true => stored.text.to_owned(),
        false => sql::with_physical_columns(stored.text, &columns, &table.primary_key)?,
    };
    match recompile(&text, stored.settings, &compile::Catalog::default())? {
        Action::Define { definition, .. } => Ok((text, definition)),
        _ => Err(CatalogError::NoDefinition.into()),
    }
}

/// Collects a driver's warnings. A statement has no other status.
#[derive(Debug, Default)]
struct Warnings(RefCell<Vec<String>>);

impl Reporter for Warnings {
    fn warn(&self, _table: Uuid, message: &str) {
        self.0.borrow_mut().push(message.to_owned());
    }

    fn set_warning(&self, _table: Uuid, _key: &'static str, message: Option<&str>) {
        self.0.borrow_mut().extend(message.map(str::to_owned));
    }

    fn running(&self) {}
    fn retrying(&self, _error: &str) {}
    fn snapshotting(&self, _table: Uuid, _is_snapshotting: bool) {}
    fn lag_records(&self, _records: u64) {}
    fn lag_bytes(&self, _unread: u64, _retained: u64) {}
}
