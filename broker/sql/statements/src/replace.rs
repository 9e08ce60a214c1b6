//! `CREATE OR REPLACE`. A pipeline starts its next generation (plan version), which continues with
//! the current state. No replacement may break the statements that read its results.

use std::sync::Arc;

use leat_metadata::record::StatementStored;
use leat_metadata::{ErrorKind, Statement};
use leat_node::server::Server;
use leat_pipeline::plan::PhysicalPlan;
use leat_planner::compile::{self, JOINED_SUFFIX, NewRecord};
use leat_planner::optimize;
use leat_sql_runtime::query::{KeyRange, TableScan};
use leat_sql_runtime::{Catalog, CatalogEntry, Pipelines};
use leat_storage::GroupId;

use super::create::CreateAs;
use super::define::kind_name;
use super::stored::{StoredStatement, store};
use super::topics::require;
use super::{Event, EventSender, Failure, ScriptError, progress, values};

/// The remedy for incompatible state.
const INCOMPATIBLE_STATE_REMEDY: &str = "use START FROM EARLIEST, LATEST, OFFSET or TIMESTAMP to recreate it";

/// The maximum number of tombstones in one batch.
const TOMBSTONES_PER_BATCH: usize = 1_000;

pub(super) async fn pipeline(
    pipelines: &Pipelines,
    stored: &StoredStatement<'_>,
    catalog: &Catalog,
    old: &CatalogEntry,
    new: &CreateAs,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let (kind, name) = (kind_name(&new.definition), &new.definition.name);
    let join_entry = check_continues(catalog, old, new)?;
    let mut records = replace_readers(pipelines, old, stored)?;
    for (entry, plan) in join_entry.zip(new.upstream_join.as_ref()).into_iter().chain([(old, &new.plan)]) {
        records.push(stored.generation_record(&entry.statement, plan)?);
    }
    let names: Vec<String> = records.iter().map(|record| record.name.clone()).collect();
    store(&pipelines.server, records).await?;
    progress::wait_until_switched(pipelines, &names).await;
    out.send(Event::Done(format!("{kind} {name} is replaced and continues with its state."))).await
}

/// [`check_replaceable`], with the error for the author of a `CREATE OR REPLACE`.
pub(super) fn check_continues<'a>(
    catalog: &'a Catalog,
    old: &CatalogEntry,
    new: &CreateAs,
) -> Result<Option<&'a CatalogEntry>, Failure> {
    check_replaceable(catalog, old, new).map_err(|reason| {
        let name = &new.definition.name;
        let message = format!("{name} cannot continue with its state: {reason}; {INCOMPATIBLE_STATE_REMEDY}");
        Failure::new(reason.kind(), message)
    })
}

/// Checks that a pipeline, and its upstream join pipeline if there is one, can continue with a new
/// plan. Returns the join pipeline.
pub(super) fn check_replaceable<'a>(
    catalog: &'a Catalog,
    old: &CatalogEntry,
    new: &CreateAs,
) -> Result<Option<&'a CatalogEntry>, Failure> {
    check_compatible(old, &new.plan)?;
    let Some(upstream_join) = &new.upstream_join else { return Ok(None) };
    let join_entry = catalog.pipelines().find(|entry| entry.statement.name == upstream_join.output().name);
    let join_entry = join_entry.ok_or_else(|| conflict("the existing pipeline has no join"))?;
    check_compatible(join_entry, upstream_join)?;
    Ok(Some(join_entry))
}

/// Checks that a plan can continue with the state and the topics of a pipeline.
fn check_compatible(old: &CatalogEntry, new: &PhysicalPlan) -> Result<(), Failure> {
    let old = old.plan.as_ref().ok_or_else(|| conflict("this release cannot compile the existing statement"))?;
    if let (PhysicalPlan::Linear(old), PhysicalPlan::Linear(new)) = (old, new) {
        return Ok(compile::check_compatible(old, new)?);
    }
    check_state_compatible(old, new)?;
    match (&old.output().topic, old.output().is_table) == (&new.output().topic, new.output().is_table) {
        true => Ok(()),
        false => Err(conflict("the output's topic would change")),
    }
}

/// Checks that a plan can continue with the state of another. Their outputs may differ.
pub(super) fn check_state_compatible(old: &PhysicalPlan, new: &PhysicalPlan) -> Result<(), Failure> {
    match (old, new) {
        (PhysicalPlan::Linear(old), PhysicalPlan::Linear(new)) => Ok(compile::check_state_compatible(old, new)?),
        (PhysicalPlan::Graph(old), PhysicalPlan::Graph(new)) => optimize::check_compatible(old, new).map_err(conflict),
        _ => Err(conflict("the kind of query would change")),
    }
}

fn conflict(message: impl ToString) -> Failure {
    Failure::new(ErrorKind::Conflict, message.to_string())
}

/// Deletes the rows of a table whose pipeline is recreated with a different key encoding, because
/// no new row would overwrite them.
pub(super) async fn clear_table(pipelines: &Pipelines, old: &CatalogEntry, new: &PhysicalPlan) -> Result<(), Failure> {
    let Some(old_output) = old.plan.as_ref().map(PhysicalPlan::output) else { return Ok(()) };
    let output = new.output();
    let has_same_key_encoding = old_output.key_encoding() == output.key_encoding();
    if has_same_key_encoding || !old_output.is_table || old_output.topic != output.topic {
        return Ok(());
    }
    let server = &pipelines.server;
    let image = server.image();
    let topic = require(&image, &output.topic)?;
    let (mut scan, account) = (TableScan::open(pipelines, topic).await?, pipelines.memory.query());
    while let Some((partition, records, _reservation)) = scan.next_page(&account, &mut KeyRange::default()).await? {
        let group = GroupId { topic_id: topic.id, partition };
        let tombstones: Vec<NewRecord> = (records.into_iter().filter(|row| row.value.is_some()))
            .map(|row| NewRecord { key: Some(row.key), value: None, timestamp: Some(row.timestamp) })
            .collect();
        write_tombstones(server, group, &tombstones).await?;
    }
    Ok(())
}

pub(super) async fn write_tombstones(server: &Arc<Server>, group: GroupId, all: &[NewRecord]) -> Result<(), Failure> {
    for records in all.chunks(TOMBSTONES_PER_BATCH) {
        values::write(server, group, records).await?;
    }
    Ok(())
}

/// The other statements that would compile differently, or not at all, after a change: each as it
/// is in `before` and in `after`.
pub(super) fn affected<'a>(
    before: &'a Catalog,
    after: &'a Catalog,
    changed: &Statement,
) -> Vec<(&'a CatalogEntry, &'a CatalogEntry)> {
    let view_plan = |catalog: &Catalog, view: &Statement| Some(CreateAs::of(catalog.view_pipeline(view).ok()?)?.plan);
    let is_affected = |(old, new): &(&CatalogEntry, &CatalogEntry)| match (old.recompiled_plan(), new.recompiled_plan())
    {
        (Err(_), _) => false,
        (Ok(_), Err(_)) => true,
        (Ok(_), Ok(_)) if old.statement.is_virtual_view() && old.definition() != new.definition() => {
            view_plan(before, &old.statement).is_none_or(|plan| Some(plan) != view_plan(after, &new.statement))
        }
        (Ok(old), Ok(new)) => old != new,
    };
    let is_other = |entry: &&CatalogEntry| entry.statement.name.trim_end_matches(JOINED_SUFFIX) != changed.name;
    let others = before.all_including_hidden().filter(is_other);
    others.filter_map(|old| Some((old, after.by_number(old.statement.number)?))).filter(is_affected).collect()
}

/// Checks that a stream, table or view may be replaced by one without a pipeline. Returns whether
/// other statements need it.
///
/// # Errors
/// Fails if one of those would change, because a running plan cannot follow its source.
pub(super) fn check_definition_replaceable(
    pipelines: &Pipelines,
    stored: &StoredStatement<'_>,
    name: &str,
) -> Result<bool, Failure> {
    let image = pipelines.server.image();
    let Some(old) = image.statement(name) else { return Ok(false) };
    if old.topics.is_some() {
        return check_unused(pipelines, old).map(|()| false);
    }
    let before = pipelines.catalog(&image);
    if before.dependents(old).is_empty() {
        return Ok(false);
    }
    let after = before.with_change(old.number, Some(stored.replacing(old)));
    affected(&before, &after, old).first().map_or(Ok(true), |(dependent, _)| Err(would_change(dependent, name)))
}

/// Checks that no other statement needs a definition that is about to be dropped for a new one.
pub(super) fn check_unused(pipelines: &Pipelines, old: &Statement) -> Result<(), Failure> {
    let catalog = pipelines.catalog(&pipelines.server.image());
    catalog.dependents(old).first().map_or(Ok(()), |dependent| Err(would_change(dependent, &old.name)))
}

fn would_change(dependent: &CatalogEntry, name: &str) -> Failure {
    let verb = if dependent.plan.as_ref().is_some_and(|plan| plan.output().name == name) { "writes" } else { "reads" };
    let dependent = dependent.statement.name.trim_end_matches(JOINED_SUFFIX);
    conflict(format!("{dependent} {verb} {name}, and its plan would change: drop {dependent} first"))
}

/// Checks the readers of a pipeline that is replaced in place. A stored graph does not follow its
/// source's columns by itself, so this returns the next generation of each that has to change.
fn replace_readers(
    pipelines: &Pipelines,
    old: &CatalogEntry,
    stored: &StoredStatement<'_>,
) -> Result<Vec<StatementStored>, Failure> {
    let (server, name) = (&pipelines.server, &old.statement.name);
    let before = pipelines.catalog(&server.image());
    let after = before.with_change(old.statement.number, Some(stored.replacing(&old.statement)));
    if let Some(Err(error)) = after.by_number(old.statement.number).map(CatalogEntry::recompiled_plan) {
        return Err(conflict(format!("{name} would depend on itself, or on a newer statement: {error}")));
    }
    let mut records = Vec::new();
    for (reader, recompiled) in affected(&before, &after, &old.statement) {
        let statement = &reader.statement;
        match (&reader.plan, recompiled.recompiled_plan()) {
            (_, Err(error)) => {
                return Err(conflict(format!("{} reads it, and would no longer compile: {error}", statement.name)));
            }
            _ if old.is_view() => return Err(would_change(reader, name)),
            (None, _) | (Some(PhysicalPlan::Linear(_)), Ok(Some(PhysicalPlan::Linear(_)))) => {}
            (Some(_), Ok(Some(plan))) if check_compatible(reader, plan).is_ok() => {
                records.push(StoredStatement::of(server, statement).generation_record(statement, plan)?);
            }
            (Some(_), Ok(_)) => return Err(would_change(reader, name)),
        }
    }
    Ok(records)
}
