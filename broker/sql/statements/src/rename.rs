//! `ALTER VIEW ... RENAME TO`. As in PostgreSQL, the statements that read the view follow it: their texts get
//! the new name, and their pipelines continue.

use leat_config::Overrides;
use leat_metadata::record::StatementStored;
use leat_metadata::{ATOMIC_REPLACEMENT_LEVEL, ErrorKind, GENERATIONS_MAX, Record, Statement};
use leat_planner::compile::{DIALECT_SETTING, Dialect};
use leat_planner::sql::{self, Identifier, StatementKind};
use leat_sql_catalog::types_of;
use leat_sql_runtime::{Catalog, CatalogEntry, Pipelines};
use leat_values::SqlState;

use super::stored::{StoredStatement, add_all, to_record};
use super::{Event, EventSender, Failure, ScriptError, ownership, readers, topics};

/// A view, and its new name.
pub(super) struct Renaming<'a> {
    pub(super) view: &'a CatalogEntry,
    name: String,
}

impl<'a> Renaming<'a> {
    pub(super) fn check(
        pipelines: &Pipelines,
        catalog: &'a Catalog,
        (old, new): (&Identifier, &Identifier),
        session: &Overrides,
    ) -> Result<Renaming<'a>, Failure> {
        let (image, definition) = (pipelines.server.image(), catalog.definitions.find(old));
        let view = catalog.find(definition.map_or(&old.text, |definition| &definition.name))?;
        let folds = !new.quoted
            && session.get(DIALECT_SETTING).and_then(|it| Dialect::from_name(it)) == Some(Dialect::Postgres);
        let name = if folds { new.text.to_ascii_lowercase() } else { new.text.clone() };
        let obstacle = if !view.is_view() {
            "only a view without a topic can get another name, since a topic keeps its own: drop it instead"
        } else if !view.statement.is_virtual_view() {
            "a pipeline writes its topic: drop it with DELETE TOPIC CASCADE, and create it again"
        } else if definition.is_none_or(|it| it.alias.is_some()) {
            "its name is qualified with its owner's: create it again under the other name"
        } else if image.topic(&name).is_some_and(|topic| !ownership::is_created_by_namesake(topic)) {
            "a topic has the new name"
        } else if image.level() < ATOMIC_REPLACEMENT_LEVEL {
            "that needs feature level 6: finish the upgrade of the cluster"
        } else {
            return Ok(Renaming { view, name });
        };
        Err(refusal(&view.statement.name, obstacle))
    }

    /// The statement that would create the view under its new name, for which the client needs the permissions.
    pub(super) fn creation(&self, catalog: &Catalog) -> Result<sql::Statement, Failure> {
        let view = &self.view.statement;
        let parsed = sql::parse_with(&self.rewrite(catalog, view)?, &types_of(&view.settings))?.pop();
        let mut statement = parsed.ok_or_else(|| refusal(&view.name, "it has no text"))?;
        if let StatementKind::CreateAs(create) = &mut statement.kind {
            (create.or_replace, create.if_not_exists) = (false, false);
        }
        Ok(statement)
    }

    pub(super) async fn run(&self, pipelines: &Pipelines, out: &EventSender) -> Result<(), ScriptError> {
        let old = &self.view.statement;
        // Other statements may create, rewrite or drop the readers until then.
        topics::transact(&pipelines.server, out.caller(), |transaction| {
            let catalog = pipelines.catalog(&pipelines.server.image());
            if transaction.image().statement(&old.name).is_none_or(|current| current.created_ms != old.created_ms) {
                return Err(Failure::new(
                    ErrorKind::Retriable,
                    format!("{} has changed meanwhile: try again", old.name),
                ));
            }
            add_all(pipelines, transaction, self.records(pipelines, &catalog)?)?;
            let (image, before) = (transaction.image(), catalog.before_change(old));
            let after = catalog.with_statements(image.statements().cloned().collect(), &|_| {});
            let after = after.before_change(image.statement(&self.name).unwrap_or(old));
            match readers::affected(&before, &after, old).first() {
                Some((reader, _)) => {
                    Err(refusal(&old.name, &format!("{} would change: drop it first", reader.statement.name)))
                }
                None => Ok(()),
            }
        })
        .await?;
        out.send(Event::Done(format!("View {} is renamed to {}.", old.name, self.name))).await
    }

    fn records(&self, pipelines: &Pipelines, catalog: &Catalog) -> Result<Vec<Record>, Failure> {
        let (old, mut records) = (&self.view.statement, Vec::new());
        for entry in std::iter::once(self.view).chain(catalog.dependents(old)) {
            let (statement, text) = (&entry.statement, self.rewrite(catalog, &entry.statement)?);
            let stored = StoredStatement { text: &text, ..StoredStatement::of(&pipelines.server, statement) };
            records.push(to_record(match &entry.plan {
                _ if statement.number == old.number => {
                    StatementStored { previous_name: old.name.clone(), view: old.number, ..stored.record(&self.name) }
                }
                _ if text == statement.text => continue,
                // Its earlier generations would be compiled from their texts.
                Some(plan) if plan.graph().is_none() => {
                    return Err(refusal(&old.name, &format!("{0} reads it: UPGRADE {0} first", statement.name)));
                }
                Some(_) if statement.previous_generations.len() >= GENERATIONS_MAX => {
                    return Err(refusal(
                        &old.name,
                        &format!("its reader {} was changed too often: drop it first", statement.name),
                    ));
                }
                Some(plan) => stored.generation_record(statement, plan)?,
                None => StatementStored { replaces: true, keeps_state: true, ..stored.record(&statement.name) },
            }));
        }
        Ok(records)
    }

    fn rewrite(&self, catalog: &Catalog, statement: &Statement) -> Result<String, Failure> {
        let is_old =
            |name: &Identifier| catalog.definitions.find(name).is_some_and(|it| it.name == self.view.statement.name);
        Ok(sql::with_renamed(&statement.text, &types_of(&statement.settings), is_old, &self.name)?)
    }
}

fn refusal(view: &str, reason: &str) -> Failure {
    Failure::new(ErrorKind::Conflict, format!("cannot rename {view}: {reason}"))
        .with_state(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE)
}
