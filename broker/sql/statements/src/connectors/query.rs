//! `CREATE TABLE sink WITH (...) AS query`, which is short for a declaration and an `INSERT INTO`.

use std::sync::Arc;

use leat_metadata::ErrorKind;
use leat_planner::compile::{Action, Definition};
use leat_planner::sql::{self, CreateAs, Statement};
use leat_sql_runtime::Catalog;

use crate::prepare::prepare;
use crate::{Failure, ScriptError, boxed, infer};

pub(crate) fn check(create: &CreateAs) -> Result<(), Failure> {
    if !create.or_replace {
        return Ok(());
    }
    let message = format!(
        "a sink cannot be replaced with its query: TERMINATE its pipeline, and INSERT INTO {} again. Without a key, \
         end the query with START FROM LATEST or a time, or rows repeat. CREATE OR REPLACE TABLE with a column list \
         changes its columns",
        create.name.text
    );
    Err(Failure::new(ErrorKind::Invalid, message))
}

/// The declaration, the insertion, and the statement that undoes the first. `view` has the query's
/// columns. The sink has its key only if the query replaces rows.
pub(crate) async fn expand(
    cx: infer::Context<'_>,
    catalog: Arc<Catalog>,
    statement: &Statement,
    create: &CreateAs,
    view: &Definition,
) -> Result<[Statement; 3], ScriptError> {
    let (columns, key) = view.physical_columns();
    let (head, query) = sql::split_query(&statement.text)?;
    let name = if create.name.quoted { sql::quote_identifier(&create.name.text) } else { create.name.text.clone() };
    let parse = |text: String| {
        let parsed = sql::parse_with(&text, catalog.definitions.types())?
            .pop()
            .ok_or_else(|| Failure::new(ErrorKind::Internal, "the statement is empty"));
        parsed.map(|it| Statement { parameters: statement.parameters.clone(), ..it })
    };
    let (insertion, removal) =
        (parse(format!("INSERT INTO {name} {query}"))?, parse(format!("DROP TABLE {name} DELETE TOPIC"))?);
    let check = async |key: &[usize]| {
        let (declaration, mut catalog) = (parse(sql::with_physical_columns(head, &columns, key)?)?, catalog.clone());
        let plan = boxed(prepare(cx, catalog.clone(), &declaration, None, false)).await?;
        if let Action::Define { definition, .. } = plan.compiled.action {
            Arc::make_mut(&mut catalog).definitions.put(definition);
        }
        Ok::<_, ScriptError>(boxed(prepare(cx, catalog, &insertion, None, false)).await.map(|_| declaration))
    };
    let declaration = match (check(&[]).await?, Some(key).filter(|it| !it.is_empty())) {
        (Ok(declaration), _) => declaration,
        (Err(_), Some(key)) => check(&key).await??,
        (Err(ScriptError::Failed(failure)), None) if failure.message.contains("has no primary key") => {
            let message = format!(
                "the query replaces rows, and no selected columns identify them; select its key, or create a \
                 materialized view and CREATE TABLE {name} FROM that"
            );
            return Err(Failure::new(ErrorKind::Invalid, message).into());
        }
        (Err(error), None) => return Err(error),
    };
    Ok([declaration, insertion, removal])
}
