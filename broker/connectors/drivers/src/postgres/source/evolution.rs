//! Gives a table the wider types and the added columns of its counterpart in PostgreSQL.

use leat_connector_api::{self as api, Error, Table};

use leat_values::logical::LogicalType;

use super::capture::Capture;
use super::task::{Exit, Result, Task};
use crate::postgres::types::Attribute;

/// The name is that of Flink CDC.
const OPTION: &str = "schema.change.behavior";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Behavior {
    Ignore,
    Widen,
    Evolve,
}

impl Behavior {
    pub(super) fn of(table: &Table) -> api::Result<Behavior> {
        match table.options.get(OPTION).map(str::to_ascii_lowercase).as_deref() {
            Some("ignore") => Ok(Behavior::Ignore),
            Some("widen") | None => Ok(Behavior::Widen),
            Some("evolve") => Ok(Behavior::Evolve),
            Some(_) => Err(Error::Fatal(format!("the option '{OPTION}' must be widen, evolve or ignore"))),
        }
    }
}

/// The columns whose attributes have got wider types. One that was declared narrower stays so until its attribute changes.
pub(super) fn widened<'c>(
    task: &'c Task<'_>,
    index: usize,
    capture: &'c Capture,
) -> impl Iterator<Item = (usize, &'c Attribute)> {
    let table = &task.tables[index];
    let fingerprint = task.position.index_of(table).map(|entry| &task.position.tables[entry].fingerprint);
    let present = capture.attributes.iter().enumerate().filter_map(|(position, it)| Some((position, it.as_ref()?)));
    present.filter(move |(position, it)| {
        fingerprint.is_some_and(|known| known.is_retyped(it))
            && it.logical_type().is_wider_than(&table.columns[*position].data_type)
    })
}

/// Ends the run if the table is about to get wider types.
pub(super) fn check(task: &Task<'_>, index: usize, capture: &Capture) -> Result<()> {
    let (table, behavior) = (&task.tables[index], Behavior::of(&task.tables[index])?);
    if behavior == Behavior::Ignore || !task.output.has_level_6() {
        return Ok(());
    }
    let mut columns = table.columns.clone();
    for (position, attribute) in widened(task, index, capture) {
        let (column, wider) = (&mut columns[position], attribute.logical_type());
        if !table.primary_key.contains(&position) || wider.has_text_of(&column.data_type) {
            column.data_type = wider;
        } else if column.data_type == LogicalType::Float {
            return Err(Exit::Stop(
                index,
                format!("the key {} is no longer a real, so different keys could become equal", column.name),
            ));
        }
    }
    let is_taken = |name: &str| table.columns.iter().any(|it| it.name.eq_ignore_ascii_case(name));
    let added = capture.relation.attributes.iter().filter(|it| {
        let is_read = capture.present().any(|read| read.number == it.number);
        behavior == Behavior::Evolve && !is_read && !it.is_generated && !is_taken(&it.name)
    });
    // Wider types come first and alone, since a sink may refuse added columns.
    let widens = columns != table.columns;
    if !widens {
        columns.extend(added.map(Attribute::column));
    }
    let refusal = if columns == table.columns { None } else { task.output.evolve(index, columns) };
    // The next snapshot fills added columns, so the stream need not wait for those.
    if widens && refusal.is_none() {
        return Err(Exit::Evolve);
    }
    let warning = refusal.map(|reason| format!("it cannot follow the columns in PostgreSQL: {reason}"));
    if warning.is_some() || capture.narrow_columns(table).is_none() {
        task.cx.reporter.set_warning(table.id, OPTION, warning.as_deref());
    }
    Ok(())
}
