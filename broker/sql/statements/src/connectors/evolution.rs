//! Replaces a table whose task has found other columns, as its creator would with `CREATE OR REPLACE TABLE`.

use std::collections::BTreeSet;

use leat_admin::authentication::Session;
use leat_admin::{Caller, Meter};
use leat_connector_api::Column;
use leat_metadata::{Connector, ErrorKind, Image, Statement};
use leat_planner::compile::{Action, Definition};
use leat_planner::notice::{Code, Notice};
use leat_planner::sql;
use leat_sql_catalog::{CatalogError, recompile, types_of};
use leat_sql_runtime::connectors::evolution::Evolution;
use leat_sql_runtime::{Catalog, CatalogEntry, Pipelines, connectors};
use leat_values::decimal::DIGITS_MAX;
use leat_values::logical::LogicalType;
use tokio::sync::mpsc;

use super::conflict;
use crate::{BUFFERED_EVENTS_MAX, EventSender, Failure, Script, ScriptError, boxed, execute_statements};

type Columns = Vec<(String, LogicalType)>;

/// How often a refused change is tried at once, while other statements keep changing.
const ATTEMPTS_MAX: u32 = 10;

/// What the broker's own statement was derived from.
#[derive(Debug)]
pub(crate) struct Evolved {
    pub(crate) connector: Connector,
    readers: BTreeSet<u64>,
}

impl Evolved {
    fn new(catalog: &Catalog, connector: &Connector) -> Evolved {
        Evolved { connector: connector.clone(), readers: readers(catalog, &connector.name) }
    }

    /// It gives way to the statements of users.
    pub(super) fn check(&self, pipelines: &Pipelines) -> Result<(), Failure> {
        let (image, name) = (pipelines.server.image(), &self.connector.name);
        if !is_current(&image, &self.connector) {
            return Err(Failure::new(ErrorKind::Retriable, format!("{name} was changed meanwhile")));
        }
        // A reader that has started meanwhile may need another sink to be widened.
        if readers(&pipelines.catalog(&image), name).is_subset(&self.readers) {
            Ok(())
        } else {
            Err(Failure::outdated())
        }
    }
}

/// What depends on a table, by numbers that a migration keeps.
fn readers(catalog: &Catalog, table: &str) -> BTreeSet<u64> {
    let dependents = catalog.find(table).map(|it| catalog.dependents(&it.statement)).unwrap_or_default();
    dependents.into_iter().map(|it| it.statement.compile_order).collect()
}

/// Runs until the broker stops.
pub(crate) async fn serve(pipelines: &Pipelines) {
    loop {
        let (connector, evolution) = pipelines.connectors.evolutions.next().await;
        let (name, mut attempts) = (&connector.name, 1..ATTEMPTS_MAX);
        let result = loop {
            let current_readers = || readers(&pipelines.catalog(&pipelines.server.image()), name);
            let before = current_readers();
            let result = boxed(evolve(pipelines, &connector, evolution.clone())).await;
            let is_contended = result.as_ref().is_err_and(|it| it.is_outdated() || before != current_readers());
            if !is_contended || attempts.next().is_none() {
                break result;
            }
        };
        match &result {
            Ok(()) => tracing::info!(connector = %name, "a table has got new columns"),
            Err(reason) => tracing::debug!(connector = %name, %reason, "could not give a table new columns"),
        }
        // The other tables of a source wait with it, so it runs on, and repeats a refused request later.
        let waits = matches!(evolution, Evolution::Schema(_)) || !is_current(&pipelines.server.image(), &connector);
        let is_final = !waits || result.as_ref().err().is_none_or(|it| it.kind() != ErrorKind::Retriable);
        let outcome = is_final.then(|| result.map_err(|it| it.message.trim_end_matches('.').to_owned()));
        pipelines.connectors.evolutions.finish(connector.id(), &evolution, outcome);
    }
}

fn is_current(image: &Image, connector: &Connector) -> bool {
    image
        .connector(&connector.name)
        .is_some_and(|it| (&it.id, it.version, it.state()) == (&connector.id, connector.version, connector.state()))
}

async fn evolve(pipelines: &Pipelines, connector: &Connector, evolution: Evolution) -> Result<(), Failure> {
    let image = pipelines.server.image();
    if !is_current(&image, connector) {
        return Err(Failure::new(ErrorKind::Retriable, "it was changed meanwhile"));
    }
    let catalog = pipelines.catalog(&image);
    let entry = image.statement(&connector.name).and_then(|it| catalog.by_number(it.number));
    let (entry, definition) = entry.and_then(|it| Some((it, it.definition()?))).ok_or(CatalogError::NoDefinition)?;
    let Evolution::Columns(columns) = evolution else {
        check_follows_schemas(&catalog, entry, definition)?;
        return replace(pipelines, Evolved::new(&catalog, connector), &entry.statement, &entry.statement.text).await;
    };
    let columns = Vec::from_iter(columns.into_iter().map(|Column { name, data_type }| (name, data_type)));
    let (old, key) = definition.physical_columns();
    let text = sql::with_physical_columns(&entry.statement.text, &columns, &key)?;
    // The sinks come first, since the source's snapshot fills their columns.
    for (sink, text) in sink_statements(pipelines, &catalog, (&entry.statement, &text), (&old, &columns))? {
        let Some(connector) = image.connector(&sink.name) else { continue };
        let evolved = Evolved::new(&catalog, connector);
        let Err(reason) = boxed(replace(pipelines, evolved, &sink, &text)).await else { continue };
        if reason.kind() == ErrorKind::Retriable {
            return Err(reason);
        }
        if !is_current(&pipelines.server.image(), connector) {
            return Err(Failure::new(ErrorKind::Retriable, reason.message));
        }
        // Its pipeline rejects a value that does not fit, but would omit a column without a sign.
        if columns.len() > old.len() {
            return Err(conflict(format!("the sink {} cannot follow: {}", sink.name, reason.message)));
        }
        tracing::warn!(connector = %sink.name, %reason, "a sink keeps types that are narrower than its source's");
    }
    replace(pipelines, Evolved::new(&catalog, connector), &entry.statement, &text).await
}

fn check_follows_schemas(catalog: &Catalog, sink: &CatalogEntry, definition: &Definition) -> Result<(), Failure> {
    let (is_sink, topic) = (
        |it: &&CatalogEntry| it.statement.number == sink.statement.number,
        definition.sink_input().map(|it| &it.source.topic),
    );
    let mut inputs = catalog.all_including_hidden().filter(|it| it.is_inferred());
    let (is_inferred, is_automatic) = (
        inputs.any(|it| {
            catalog.dependents(&it.statement).iter().any(is_sink) && it.definition().map(|it| &it.topic) == topic
        }),
        definition.connector_kind().is_some_and(|it| it.evolves_target),
    );
    Err(conflict(format!(
        "to write them, {}",
        match (is_inferred, is_automatic) {
            (true, true) => return Ok(()),
            (true, false) => "repeat the sink's statement with OR REPLACE",
            (false, true) => "add them to the input",
            (false, false) => "add them to the input, and repeat the sink's statement with OR REPLACE",
        }
    )))
}

/// The new texts of the sinks that pipelines write from a source. A column with the name and type of a widened one is
/// widened too, and so is one that would round or no longer hold a result. The added columns go to a sink whose
/// `INSERT INTO` would no longer compile without them.
fn sink_statements(
    pipelines: &Pipelines,
    catalog: &Catalog,
    (source, text): (&Statement, &str),
    (old, new): (&Columns, &Columns),
) -> Result<Vec<(Statement, String)>, Failure> {
    let (image, mut statements) = (pipelines.server.image(), Vec::new());
    let unchanged = catalog.before_change(source);
    let after = unchanged.with_change(&Statement { text: text.to_owned(), ..source.clone() });
    let readers = catalog.dependents(source);
    for sink in image.live_connectors().filter(|it| !connectors::is_inherited(&pipelines.server, it)) {
        let writers = catalog.writers(sink.topic_id()).map(|it| it.statement.number);
        let writers = Vec::from_iter(writers.filter(|number| readers.iter().any(|it| it.statement.number == *number)));
        let entry = image.statement(&sink.name).and_then(|it| catalog.by_number(it.number));
        let entry = entry.filter(|_| !writers.is_empty() && super::has_own_topic(&image, sink));
        let Some((entry, definition)) = entry.and_then(|it| Some((it, it.definition()?))) else { continue };
        let (before, key) = definition.physical_columns();
        let keeps_scale = definition.connector_kind().is_some_and(|it| it.evolves_target);
        let fits = |index: usize, column: &LogicalType, new: &LogicalType| {
            !(keeps_scale || key.contains(&index)) || new.data_type().stored() == column.data_type().stored()
        };
        let widened = |(index, column): (usize, &(String, LogicalType))| {
            let wider = old.iter().zip(new).find(|(old, _)| *old == column).map(|(_, new)| new);
            wider.filter(|it| fits(index, &column.1, &it.1)).unwrap_or(column).clone()
        };
        let mut columns = Vec::from_iter(before.iter().enumerate().map(widened));
        for writer in writers.iter().filter_map(|&it| catalog.by_number(it)) {
            let [old, new] = [&unchanged, &after].map(|it| selected_types(it, &writer.statement));
            for ((name, new), (_, old)) in new.iter().zip(&old).filter(|(new, old)| new.1 != old.1) {
                let Some(index) = columns.iter().position(|it| it.0 == *name) else { continue };
                let column = &mut columns[index].1;
                let wider = match with_places_of(column, new).filter(|_| rounds(old, new)) {
                    None if new.is_wider_than(column) && !old.is_wider_than(column) => Some(new.clone()),
                    with_places => with_places,
                };
                *column = wider.filter(|it| fits(index, column, it)).unwrap_or_else(|| column.clone());
            }
        }
        if writers.iter().any(|&it| after.by_number(it).is_some_and(|it| it.recompiled_plan().is_err())) {
            let is_missing = |added: &&(String, _)| before.iter().all(|it| !it.0.eq_ignore_ascii_case(&added.0));
            columns.extend(new.iter().skip(old.len()).filter(is_missing).cloned());
        }
        if columns != before {
            let text = sql::with_physical_columns(&entry.statement.text, &columns, &key)?;
            statements.push((Statement::clone(&entry.statement), text));
        }
    }
    Ok(statements)
}

/// Whether a column would round the values of another type.
pub(crate) fn rounds(column: &LogicalType, values: &LogicalType) -> bool {
    with_places_of(column, values).is_some()
}

fn selected_types(catalog: &Catalog, insert: &Statement) -> Columns {
    match recompile(&insert.text, &insert.settings, &catalog.definitions) {
        Ok(Action::Insert { selected, .. }) => selected,
        _ => Vec::new(),
    }
}

fn columns_of(catalog: &Catalog, table: &str) -> Columns {
    catalog.definitions.get(table).map(|it| it.physical_columns().0).unwrap_or_default()
}

/// The columns of a table that would round the values with their names.
fn rounded_columns(catalog: &Catalog, table: &str, selected: &[(String, LogicalType)]) -> Columns {
    let mut columns = columns_of(catalog, table);
    columns.retain(|(name, column)| selected.iter().any(|it| it.0 == *name && rounds(column, &it.1)));
    columns
}

/// The target may have gained places while no pipeline wrote its sink.
pub(crate) fn rounding_notices(catalog: &Catalog, sink: &str, selected: &[(String, LogicalType)]) -> Vec<Notice> {
    let notice = |(name, column): (String, LogicalType)| {
        let remedy = format!("If its target has more places, run CREATE OR REPLACE TABLE {sink} first");
        Notice::new(Code::ExistingData, format!("The values of {name} are rounded to {column}. {remedy}."))
    };
    rounded_columns(catalog, sink, selected).into_iter().map(notice).collect()
}

/// Fails if a change would make an `INSERT INTO` round the values that it has written to a sink as they were.
pub(crate) fn check_keeps_places(
    [before, after]: [&Catalog; 2],
    source: &str,
    reader: &CatalogEntry,
) -> Result<(), Failure> {
    let sink = reader.plan.as_ref().filter(|_| reader.definition().is_none()).map(|it| &it.output().name);
    let Some((sink, kind)) = sink.and_then(|it| Some((it, after.definitions.get(it)?.connector_kind()?))) else {
        return Ok(());
    };
    let [old, new] = [before, after].map(|it| selected_types(it, &reader.statement));
    let mut rounded = rounded_columns(after, sink, &new);
    // A `SELECT *` does not compile while only its sink has an added column.
    if old.is_empty() {
        let gaining = rounded_columns(before, source, &columns_of(after, source));
        rounded.retain(|column| gaining.iter().any(|it| it.0 == column.0));
    }
    let already_rounded = rounded_columns(before, sink, &old);
    rounded.retain(|column| already_rounded.iter().all(|it| it.0 != column.0));
    let Some((name, column)) = rounded.first() else { return Ok(()) };
    let reader = &reader.statement.name;
    let remedy = match kind.evolves_target {
        true => format!("TERMINATE {reader}, and then write another table or CAST the value"),
        false => format!("give {sink} the places first, or TERMINATE {reader}"),
    };
    Err(conflict(format!("{reader} would round {name} to {column}: {remedy}")))
}

/// The type that holds a column's values and those of another type, if the column would round these.
fn with_places_of(column: &LogicalType, values: &LogicalType) -> Option<LogicalType> {
    match (column, values) {
        (LogicalType::Array(column), LogicalType::Array(values)) => {
            Some(LogicalType::Array(Box::new(with_places_of(column, values)?)))
        }
        (LogicalType::Float, LogicalType::Double) => Some(LogicalType::Double),
        (_, &LogicalType::Decimal(precision, scale)) => {
            let (digits, _) = column.digits_and_places().filter(|(_, places)| *places < scale)?;
            Some(LogicalType::Decimal(DIGITS_MAX.min(precision.max(digits + scale)), scale))
        }
        _ => None,
    }
}

async fn replace(pipelines: &Pipelines, evolved: Evolved, old: &Statement, text: &str) -> Result<(), Failure> {
    let statement = sql::as_replacement(text, &types_of(&old.settings))?.ok_or(CatalogError::NoDefinition)?;
    let creator = old.creator.as_ref().map_or_else(Caller::internal, |it| Caller::new(&it.principal, it.host));
    let (sender, mut events) = mpsc::channel(BUFFERED_EVENTS_MAX);
    let mut out = EventSender::new(sender, Meter::new(pipelines.server.clone(), creator.clone()));
    out.evolved = Some(evolved);
    let (session, script) =
        (Session::of_gateway(creator), Script { settings: old.settings.clone(), ..Script::default() });
    let discard = async { while events.recv().await.is_some() {} };
    let execution = async move { execute_statements(pipelines, &session, &script, &[statement], None, &out).await };
    tokio::join!(boxed(execution), discard).0.map_err(ScriptError::into_failure)
}
