//! Decides about a table or columns that PostgreSQL no longer has under their names.

use leat_connector_api::Table;

use super::capture::{self, Capture};
use super::task::{Exit, Result, Task};
use crate::postgres::client::quote_identifier;

const WARNING: &str = "dropped columns";

const NAME: &str =
    "SELECT nspname, relname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid = $1";

/// Halts a table that PostgreSQL has under another name.
pub(super) async fn check_table(task: &mut Task<'_>, index: usize) -> Result<()> {
    let table = &task.tables[index];
    let Some(entry) = task.position.index_of(table) else { return Ok(()) };
    let oid = task.position.tables[entry].fingerprint.oid.to_string();
    if capture::describe(&mut task.sql, table).await?.is_err()
        && let Some(row) = task.sql.query(NAME, &[&oid]).await?.pop()
    {
        let name = format!("{}.{}", quote_identifier(row.text(0)), quote_identifier(row.text(1)));
        let statement = alter(table, &[("table-name".to_owned(), name.as_str())]);
        return Err(Exit::Halt(index, format!("the table was renamed to {name}; to continue, run {statement}")));
    }
    Ok(())
}

/// Halts a table unless each missing column was dropped, and no pipeline reads it.
pub(super) fn check_columns(task: &Task<'_>, index: usize, capture: &Capture) -> Result<()> {
    let (table, mut options, mut causes) = (&task.tables[index], Vec::new(), Vec::new());
    let fingerprint = task.position.index_of(table).map(|entry| &task.position.tables[entry].fingerprint);
    for &missing in &capture.missing {
        let (column, attributes) = (&table.columns[missing], &capture.relation.attributes);
        let renamed = fingerprint.and_then(|stored| attributes.iter().find(|it| stored.has_values(missing, it)));
        options.push((capture::column_option(column), renamed.map_or("", |it| it.name.as_str())));
        if let Some(renamed) = renamed {
            causes.push(format!("the column {} was renamed to {}", column.name, renamed.name));
        } else if table.primary_key.contains(&missing) {
            return Err(Exit::Stop(index, capture.missing_column(table).unwrap_or_default()));
        } else if let Some(reader) = task.output.reader_of(index, &column.name) {
            let effect = "would read null for it, which can change or delete its results";
            causes.push(format!("the column {} was dropped, so {reader} {effect}", column.name));
        }
    }
    if !causes.is_empty() {
        return Err(Exit::Halt(index, format!("{}; to continue, run {}", causes.join("; "), alter(table, &options))));
    }
    let names = Vec::from_iter(capture.missing.iter().map(|it| table.columns[*it].name.as_str())).join(", ");
    let warning = format!(
        "PostgreSQL has dropped {names}, which is null in the rows that change; remove it with CREATE OR REPLACE TABLE {}",
        table.name
    );
    task.cx.reporter.set_warning(table.id, WARNING, (!names.is_empty()).then_some(warning.as_str()));
    Ok(())
}

fn alter(table: &Table, options: &[(String, &str)]) -> String {
    let literal = |text: &str| format!("'{}'", text.replace('\'', "''"));
    let options = Vec::from_iter(options.iter().map(|(key, value)| format!("{}={}", literal(key), literal(value))));
    format!("ALTER TABLE `{}` SET ({})", table.name.replace('`', "``"), options.join(", "))
}
