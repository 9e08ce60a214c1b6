//! Compiles `CREATE FUNCTION`, `DROP FUNCTION` and `SHOW CREATE FUNCTION`.

use super::{Settings, UserFunction, UserFunctions, expansion, inline};
use crate::compile::context::CompileContext;
use crate::compile::edition::EDITION_SETTINGS;
use crate::compile::edition::needs_newer_rules;
use crate::compile::scope::Scope;
use crate::compile::typer::{RowResolver, compile_expr};
use crate::compile::{Catalog, DIALECT_SETTING, Dialect, DialectRules, Session, TYPE_PREFIX, ZONE_SETTING};
use crate::sql::{self, Error, ErrorKind, FunctionStatement, FunctionSyntax, Identifier, StatementKind, walk};
use leat_values::SqlState;
use std::collections::BTreeSet;
use std::sync::Arc;

const FUNCTIONS_MAX: usize = 1000;
const NAME_BYTES_MAX: usize = 128;

/// Names that only some clauses know, so that [`is_built_in`] cannot find them by a call.
const RESERVED_NAMES: &str = "AS_VALUE CLASSIFIER CUBE CUMULATE DESCRIPTOR FINAL FIRST GROUPING GROUPING_ID HOP LAST \
    MATCH_NUMBER MATCH_PROCTIME MATCH_RECOGNIZE MATCH_ROWTIME MATCH_TIMED_OUT NEXT PREV ROLLUP RUNNING SESSION TUMBLE \
    HOP_START HOP_END HOP_ROWTIME HOP_PROCTIME SESSION_START SESSION_END SESSION_ROWTIME SESSION_PROCTIME \
    TUMBLE_START TUMBLE_END TUMBLE_ROWTIME TUMBLE_PROCTIME WINDOWSTART WINDOWEND PG_SLEEP \
    AND ANY ARRAY AS BETWEEN CASE ELSE FROM IN LIKE OR OVER SELECT SOME TABLE THEN VALUES WHEN WHERE WITH";

/// What a statement about a function does.
#[derive(Debug, Clone, PartialEq)]
pub enum FunctionAction {
    Create {
        function: Arc<UserFunction>,
        replaces: bool,
    },
    Drop(Arc<UserFunction>),
    ShowCreate(Arc<UserFunction>),
    /// `IF EXISTS` or `IF NOT EXISTS` leaves nothing to do, as this sentence reports.
    Skip(String),
}

pub(in crate::compile) fn compile(
    statement: &FunctionStatement,
    catalog: &Catalog,
    session: &Session,
    context: &CompileContext,
) -> Result<FunctionAction, Error> {
    let functions = &catalog.functions;
    match statement {
        FunctionStatement::Create { function, or_replace, if_not_exists } => {
            let (name, replaces) = (&function.name, functions.get(&function.name.text).is_some());
            if !session.corrections().has_user_functions {
                return Err(needs_newer_rules(name.at, "CREATE FUNCTION"));
            }
            if !replaces {
                check_new_name(name, functions)?;
            } else if *if_not_exists {
                return Ok(FunctionAction::Skip(format!("Function {} already exists.", name.text)));
            } else if !or_replace {
                let error =
                    Error::of(SqlState::DUPLICATE_OBJECT, name.at, format!("function '{}' already exists", name.text));
                return Err(error.expected("OR REPLACE, IF NOT EXISTS or another name: functions are not overloaded"));
            }
            let function = Arc::new(define(function, catalog, session));
            check_with_callers(&function, functions, context)?;
            Ok(FunctionAction::Create { function, replaces })
        }
        FunctionStatement::Drop { name, if_exists: true, .. } if functions.get(&name.text).is_none() => {
            Ok(FunctionAction::Skip(format!("Function {} does not exist.", name.text)))
        }
        FunctionStatement::Drop { name, parameters, if_exists } => {
            let function = find(name, functions)?;
            // Scripts for PostgreSQL drop the previous signature after they have created a new one.
            if let Some(written) = parameters
                && !written.iter().map(|it| function.pg_type(it)).eq(function.pg_parameters().map(|it| it.1))
            {
                let message = format!("{} has other parameters: {}", name.text, function.signature());
                return match if_exists {
                    true => Ok(FunctionAction::Skip(format!("Nothing is dropped, because {message}."))),
                    false => Err(Error::of(SqlState::UNDEFINED_FUNCTION, name.at, message)),
                };
            }
            let callers: Vec<&str> = functions.callers(&function).into_iter().map(|it| it.name()).collect();
            if callers.is_empty() {
                return Ok(FunctionAction::Drop(function));
            }
            let message = format!(
                "function '{}' is called by {}: drop or replace the callers first",
                name.text,
                callers.join(", ")
            );
            Err(Error::of(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, name.at, message))
        }
        FunctionStatement::ShowCreate(name) => find(name, functions).map(FunctionAction::ShowCreate),
    }
}

fn find(name: &Identifier, functions: &UserFunctions) -> Result<Arc<UserFunction>, Error> {
    functions.get(&name.text).cloned().ok_or_else(|| {
        Error::of(SqlState::UNDEFINED_FUNCTION, name.at, format!("there is no user-defined function '{}'", name.text))
            .suggest(&name.text, functions.iter().map(|it| it.name()))
    })
}

fn define(syntax: &FunctionSyntax, catalog: &Catalog, session: &Session) -> UserFunction {
    let names = EDITION_SETTINGS.into_iter().chain([DIALECT_SETTING, ZONE_SETTING, "identifier.case"]);
    let mut settings: Settings =
        names.filter_map(|name| Some((name.to_owned(), session.get(name)?.to_owned()))).collect();
    let text = syntax.text.to_lowercase();
    let types = catalog.types().iter().filter(|(name, _)| sql::has_word(&text, name));
    settings.extend(types.map(|(name, data_type)| (format!("{TYPE_PREFIX}{name}"), data_type.to_string())));
    UserFunction { syntax: syntax.clone(), settings }
}

/// Checks a function, and that those which call its previous version can call it.
fn check_with_callers(
    function: &Arc<UserFunction>,
    existing: &UserFunctions,
    context: &CompileContext,
) -> Result<(), Error> {
    let (mut functions, at) = (existing.clone(), function.syntax.name.at);
    functions.put(function.clone());
    let _functions = expansion::enter_with(functions, context);
    inline::check(function, context)?;
    let (mut pending, mut checked) = (existing.callers(function), BTreeSet::from([function.key()]));
    while let Some(caller) = pending.pop() {
        if checked.insert(caller.key()) {
            context.muted(|| inline::check(caller, context)).map_err(|error| {
                let message =
                    format!("function '{}' calls it, and would no longer compile: {}", caller.name(), error.message);
                Error { line: at.line, column: at.column, message, ..error }
            })?;
            pending.extend(existing.callers(caller));
        }
    }
    Ok(())
}

fn check_new_name(Identifier { text, at, .. }: &Identifier, functions: &UserFunctions) -> Result<(), Error> {
    let is_word = text.starts_with(|char: char| !char.is_ascii_digit())
        && text.chars().all(|char| char.is_ascii_alphanumeric() || char == '_');
    if !is_word || text.len() > NAME_BYTES_MAX {
        let error = Error::at(*at, "this is not a valid name for a function");
        return Err(
            error.expected(format!("at most {NAME_BYTES_MAX} ASCII letters, digits and '_', without a digit first"))
        );
    }
    if is_built_in(&text.to_uppercase()) {
        let error = Error::of(SqlState::DUPLICATE_OBJECT, *at, format!("'{text}' is a built-in function or a keyword"));
        return Err(error.expected("another name"));
    }
    if functions.iter().count() >= FUNCTIONS_MAX {
        let message = format!("the cluster has the maximum of {FUNCTIONS_MAX} functions: drop one first");
        return Err(Error::of(SqlState::PROGRAM_LIMIT_EXCEEDED, *at, message));
    }
    Ok(())
}

/// Whether a call of this name means something in any dialect. No single table has all such names.
fn is_built_in(name: &str) -> bool {
    let context = &CompileContext::default();
    let unknown = ErrorKind::UnknownFunction(name.to_owned());
    let is_unknown = |arguments: &str| {
        let statement = sql::parse(&format!("SELECT {name}({arguments})")).ok().and_then(|mut all| all.pop());
        let Some(StatementKind::Select(query)) = statement.map(|it| it.kind) else { return false };
        let Some(call) = query.select.projection.first().and_then(walk::item_expr) else { return false };
        [Dialect::Ksql, Dialect::Flink, Dialect::Standard, Dialect::Postgres].into_iter().all(|dialect| {
            compile_expr(call, &mut RowResolver(&Scope::empty(DialectRules::latest(dialect), context)))
                .is_err_and(|error| error.kind.as_deref() == Some(&unknown))
        })
    };
    RESERVED_NAMES.split_whitespace().any(|reserved| reserved == name)
        || !["", "NULL", "NULL, NULL", "NULL, NULL, NULL"].into_iter().all(is_unknown)
}
