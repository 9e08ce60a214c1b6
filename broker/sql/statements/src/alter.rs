//! `ALTER STREAM | TABLE ... ADD COLUMN`, which runs as a `CREATE OR REPLACE` of the stored statement.

use leat_config::Overrides;
use leat_metadata::ErrorKind;
use leat_planner::compile::{DIALECT_SETTING, Dialect};
use leat_planner::sql::{self, Statement, StatementKind};
use leat_sql_catalog::types_of;
use leat_sql_runtime::Catalog;

use super::authorization::SqlAuthorizer;
use super::{Failure, shadowing};

/// The statement that an `ALTER` stands for, and its settings; `None` for any other statement.
pub(super) fn expand(
    authorizer: &SqlAuthorizer<'_>,
    catalog: &Catalog,
    statement: &Statement,
    settings: &Overrides,
) -> Result<Option<(Statement, Overrides)>, Failure> {
    let StatementKind::AddColumns { name, columns } = &statement.kind else { return Ok(None) };
    // The client would become its owner. Like the lookup below, this check ignores quotes.
    shadowing::check_not_ignored(authorizer, catalog, &sql::Identifier { quoted: false, ..name.clone() })?;
    let aliases = &catalog.definitions.aliases;
    let entry = catalog.find(aliases.resolve(name).as_ref().unwrap_or(&name.text))?;
    let stored = &entry.statement;
    if let Some(definition) = entry.definition().filter(|it| it.alias.is_some()) {
        // Its text has the alias, which means something else to other users.
        if !aliases.contains(definition) {
            return Err(Failure::new(ErrorKind::Denied, format!("only its owner can alter {}", stored.name)));
        }
    } else if settings.get(DIALECT_SETTING).and_then(|name| Dialect::from_name(name)) == Some(Dialect::Postgres) {
        let folded = if name.quoted { name.text.clone() } else { name.text.to_ascii_lowercase() };
        if stored.name != folded && (name.quoted || catalog.find(&folded)?.statement.name == folded) {
            let message = format!("'{folded}' and '{}' differ only in case: quote the exact name", stored.name);
            return Err(Failure::new(ErrorKind::Invalid, message));
        }
    }
    let mut types = catalog.definitions.types().clone();
    types.extend(types_of(&stored.settings));
    let replacement = sql::add_columns(&stored.text, columns, &types)?.ok_or_else(|| {
        let message = format!("the columns of {} come from its query: change that with CREATE OR REPLACE", stored.name);
        Failure::new(ErrorKind::Invalid, message)
    })?;
    Ok(Some((replacement, stored.settings.clone())))
}
