//! Stores, drops and lists user-defined functions.

use leat_metadata::record::{StatementDropped, StatementStored};
use leat_metadata::{Kind, Record};
use leat_planner::compile::{DIALECT_SETTING, FunctionAction, UserFunction};
use leat_planner::notice::{Code, Notice};
use leat_sql_catalog::function_statement_name;
use leat_sql_runtime::{Catalog, Pipelines};
use serde_json::{Value as Json, json};

use super::stored::{StoredStatement, commit, store};
use super::{Event, EventSender, ScriptError};

/// The columns of `SHOW USER FUNCTIONS`.
pub(super) const COLUMNS: [&str; 7] =
    ["function", "usage", "dialect", "owner", "used by", "earlier version used by", "statement"];

pub(super) async fn execute(
    pipelines: &Pipelines,
    catalog: &Catalog,
    stored: &StoredStatement<'_>,
    action: FunctionAction,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let server = &pipelines.server;
    let outcome = match action {
        FunctionAction::Create { function, replaces } => {
            let name = function.name();
            // A function runs with its caller's permissions, so a replacement can keep the owner.
            let owner = catalog.function_statement(&function).map_or(stored.owner, |old| old.creator.as_ref());
            let stored =
                StoredStatement { text: function.text(), settings: function.settings(), owner, ..stored.clone() };
            store(pipelines, StatementStored { replaces, ..stored.record(&function_statement_name(&function)) })
                .await?;
            if let Some(users) = users(catalog, &function, |is_current| !is_current) {
                let notice = Notice::new(
                    Code::ExistingData,
                    format!(
                        "An earlier version of {name} stays in use by {users}. To use this one, repeat each statement \
                         with CREATE OR REPLACE, or drop and repeat an INSERT INTO."
                    ),
                );
                out.send(Event::Notice(notice)).await?;
            }
            format!("Function {name} is {}.", if replaces { "replaced" } else { "created" })
        }
        FunctionAction::Drop(function) => {
            let name = function.name();
            if let Some(statement) = catalog.function_statement(&function) {
                let dropped = StatementDropped { name: statement.name.clone(), number: statement.number };
                commit(server, Record::from(Kind::StatementDropped(dropped))).await?;
            }
            if let Some(users) = users(catalog, &function, |_| true) {
                out.send(Event::Notice(Notice::new(
                    Code::ExistingData,
                    format!("A copy of {name} stays in use by {users}."),
                )))
                .await?;
            }
            format!("Function {name} is dropped.")
        }
        FunctionAction::ShowCreate(function) => {
            if let Some(dialect) = function.settings().get(DIALECT_SETTING) {
                out.send(Event::Notice(Notice::new(
                    Code::Detail,
                    format!("{} was created after SET 'dialect' = '{dialect}'.", function.name()),
                )))
                .await?;
            }
            return out.send_table(&["statement"], [vec![json!(format!("{};", function.text()))]]).await;
        }
        FunctionAction::Skip(outcome) => outcome,
    };
    out.send(Event::Done(outcome)).await
}

/// The values of [`COLUMNS`].
pub(super) fn row(catalog: &Catalog, function: &UserFunction) -> Vec<Json> {
    let owner = catalog.function_statement(function).and_then(|statement| statement.creator.as_ref());
    vec![
        json!(function.name()),
        json!(function.signature()),
        json!(function.rules().dialect.name()),
        json!(owner.map_or("", |owner| owner.principal.as_str())),
        json!(users(catalog, function, |is_current| is_current).unwrap_or_default()),
        json!(users(catalog, function, |is_current| !is_current).unwrap_or_default()),
        json!(function.text()),
    ]
}

/// The visible statements that have a version of a function, selected by whether it is this one.
fn users(catalog: &Catalog, function: &UserFunction, is_selected: fn(bool) -> bool) -> Option<String> {
    let users =
        catalog.visible().filter(|entry| function.is_current_in(&entry.statement.settings).is_some_and(is_selected));
    let names: Vec<&str> = users.map(|entry| entry.statement.name.as_str()).collect();
    (!names.is_empty()).then(|| names.join(", "))
}
