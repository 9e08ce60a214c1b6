//! Which topics a sink can read with `FROM`. It keeps no rows, so their records must simply be its changes.

use leat_connector_api::Role;
use leat_metadata::record::StatementStored;
use leat_metadata::{Connector, SQL_REVISION_LEVEL, Statement};
use leat_plan::Source;
use leat_planner::compile::{Definition, SourceKind, is_hidden_column};
use leat_planner::notice::{Code, Notice};
use leat_sql_runtime::{CatalogEntry, Pipelines};
use leat_values::logical::LogicalType;

use super::conflict;
use crate::stored::StoredStatement;
use crate::{Failure, readers, topic_rows, topics};

/// Checks the input of a new table, if it has one.
pub(super) async fn check(pipelines: &Pipelines, table: &Definition) -> Result<(), Failure> {
    let (Some(input), image) = (table.sink_input(), pipelines.server.image()) else { return Ok(()) };
    if image.level() < SQL_REVISION_LEVEL {
        return Err(conflict(format!(
            "a sink with FROM needs feature level {SQL_REVISION_LEVEL}: upgrade all brokers"
        )));
    }
    let (name, catalog) = (&input.source.name, pipelines.catalog(&image));
    let topic = topics::require(&image, &input.source.topic)?;
    let passes_upserts = |it: &CatalogEntry| it.plan.iter().filter_map(|it| it.graph()).any(|it| it.passes_upserts());
    let places_keys = |it: &CatalogEntry| {
        it.definition().is_some_and(|it| !it.windowed && it.key_window.is_none())
            && it.plan.iter().filter_map(|it| it.graph()).any(|it| !it.is_lowered)
    };
    let reason = match table.kind {
        SourceKind::Stream => return Ok(()),
        _ if catalog.writers(topic.id).any(passes_upserts) => {
            "it has a record for each change of its source, so a sink would delete rows that it has never written"
        }
        _ if catalog.definitions.is_orphaned(name) => "its pipeline has ended, and may have left any deletions",
        _ if !input.is_placed
            && topic_rows::has_moved_key(pipelines, topic, catalog.writers(topic.id).any(places_keys)).await? =>
        {
            "some keys have records in several partitions, as after a rescaling"
        }
        _ => return Ok(()),
    };
    let remedy = "Use a materialized view of it, or INSERT INTO a sink with columns";
    Err(conflict(format!("a sink cannot read {name} directly: {reason}. {remedy}")))
}

/// A table format has no columns of others, which a deletion would erase.
pub(super) fn hidden_key_warning(table: &Definition) -> Option<Notice> {
    let (input, (columns, key)) = (&table.sink_input()?.source.name, table.physical_columns());
    let is_hidden = !key.is_empty() && key.iter().all(|&index| is_hidden_column(&columns[index].0));
    let message = format!(
        "{input} has only a hidden key, so a row can be deleted and inserted again when one of its values or types \
         changes. To keep other columns of the target, select a key in {input}."
    );
    let is_shared = table.connector_kind().is_some_and(|it| it.role == Role::TableSink && !it.evolves_target);
    (is_hidden && is_shared).then(|| Notice::warning(Code::ExistingData, message))
}

/// Whether a sink that has the first definition of its input still reads the records of the second.
pub(crate) fn can_read((old, new): (&Definition, &Definition)) -> bool {
    let layout = |sink: &Definition| {
        let Source { topic, key_format, value_format, unwrapped, timestamps, .. } = sink.sink_input()?.source.clone();
        let (columns, key) = sink.physical_columns();
        let key = Vec::from_iter(key.iter().map(|&index| columns[index].0.clone()));
        Some((topic, key_format, value_format, unwrapped, timestamps, sink.kind, key))
    };
    let is_positional = old.sink_input().is_some_and(|it| readers::is_positional(it.source.value_format));
    layout(old) == layout(new) && (!is_positional || old.physical_columns() == new.physical_columns())
}

/// The record that gives a sink the second definition, if it adapts its target to the new columns, or only types change.
pub(crate) fn follow(
    pipelines: &Pipelines,
    sink: &Statement,
    (old, new): (&Definition, &Definition),
) -> Option<StatementStored> {
    let can_follow = match new.connector_kind()?.evolves_target {
        true => super::table::incompatible_part(old, new, true).is_none(),
        // Its input writes all rows again.
        false => has_same_names(old, new) && super::table::changed_layout(old, new, true).is_none(),
    };
    if !can_follow {
        return None;
    }
    let old_columns = old.physical_columns().0;
    let rescales = |(name, new): &(String, LogicalType)| {
        let is_rescaled = |old: &(String, LogicalType)| old.0 == *name && !new.has_text_of(&old.1);
        matches!(new, LogicalType::Decimal(..)) && old_columns.iter().any(is_rescaled)
    };
    // A table format can only add integer digits.
    if new.connector_kind()?.evolves_target && new.physical_columns().0.iter().any(rescales) {
        return None;
    }
    let connector = Some(Box::new(Connector::clone(pipelines.server.image().connector(&sink.name)?)));
    let record = StoredStatement::of(&pipelines.server, sink).record(&sink.name);
    Some(StatementStored { replaces: true, keeps_state: true, connector, ..record })
}

pub(crate) fn has_same_names(old: &Definition, new: &Definition) -> bool {
    old.columns.iter().map(|it| &it.name).eq(new.columns.iter().map(|it| &it.name))
}
