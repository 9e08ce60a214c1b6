//! Compiles a statement of a script: chooses its rules version, and infers the columns that it
//! needs. Stores nothing.

use std::sync::Arc;

use leat_config::Overrides;
use leat_planner::compile::{Action, Compiled, Corrections, JOIN_ORDER_SETTING, TYPE_ORIGIN_SETTING, TypeOrigin};
use leat_planner::notice::Notice;
use leat_planner::optimize::needs_statistics;
use leat_planner::sql::Statement;
use leat_sql_runtime::Catalog;

use super::infer::{self, UndeclaredTopics};
use super::schemas::CallerSubjects;
use super::{Failure, ScriptError, boxed, rules, settings, shadowing, statistics, subject_types, system_catalog};

pub(super) struct PreparedStatement {
    pub(super) compiled: Compiled,
    /// The types of `$1`, `$2` and so on.
    pub(super) parameters: Vec<leat_values::postgres::PgType>,
    /// The effective settings.
    pub(super) settings: Overrides,
    /// The catalog that it is compiled with.
    pub(super) catalog: Arc<Catalog>,
    /// The statement with its inferred columns, if it had none.
    pub(super) with_columns: Option<Statement>,
    pub(super) undeclared: UndeclaredTopics,
    /// The view that has to become a pipeline before the statement inserts into it.
    pub(super) target_view: Option<leat_metadata::Statement>,
    pub(super) rules_notice: Option<Notice>,
}

/// `session` has the settings of the session. With `later_refusal`, the script needs version 2 of
/// this statement.
pub(super) async fn prepare(
    session: infer::Context<'_>,
    mut catalog: Arc<Catalog>,
    statement: &Statement,
    later_refusal: Option<&Failure>,
    until_end: bool,
) -> Result<PreparedStatement, ScriptError> {
    let (authorizer, server) = (session.authorizer, session.authorizer.server);
    session.out.send_notices(shadowing::resolve_names(authorizer, &mut catalog, statement)?).await?;
    let settings = settings::effective_settings(server, &catalog, statement, session.settings);
    let cx = infer::Context { settings: &settings, ..session };
    if !rules::is_default(server, &catalog, statement, session.settings) {
        return compile(cx, catalog, statement, until_end).await;
    }
    let fall_back = |refusal| rules::fall_back(authorizer, catalog.clone(), statement, &settings, refusal);
    let fallback = match later_refusal.and_then(|refusal| fall_back(refusal.clone()).ok()) {
        Some(fallback) => fallback,
        None => match compile(cx, catalog.clone(), statement, until_end).await {
            Ok(prepared) => {
                let (statement, action) =
                    (prepared.with_columns.as_ref().unwrap_or(statement), &prepared.compiled.action);
                let rules_notice = rules::difference_notice(authorizer, &catalog, statement, &settings, action);
                return Ok(PreparedStatement { rules_notice, ..prepared });
            }
            Err(ScriptError::Failed(refusal)) => fall_back(refusal)?,
            Err(ScriptError::Disconnected) => return Err(ScriptError::Disconnected),
        },
    };
    let cx = infer::Context { settings: &fallback.settings, ..session };
    let prepared = compile(cx, fallback.catalog, statement, until_end).await?;
    Ok(PreparedStatement { target_view: fallback.view, rules_notice: Some(fallback.notice), ..prepared })
}

async fn compile(
    cx: infer::Context<'_>,
    mut catalog: Arc<Catalog>,
    statement: &Statement,
    until_end: bool,
) -> Result<PreparedStatement, ScriptError> {
    let types = boxed(infer::record_types(cx, statement)).await;
    let with_columns = boxed(infer::add_columns(cx, &catalog, statement, &types)).await?;
    let statement = with_columns.as_ref().unwrap_or(statement);
    if system_catalog::is_read_by(cx, statement) {
        boxed(system_catalog::add_to(cx, &mut catalog, statement)).await?;
    }
    let undeclared = boxed(UndeclaredTopics::add_to(cx, &mut catalog, statement)).await?;
    let with_units = subject_types::with_units(cx, &catalog, statement);
    let cx = infer::Context { settings: &with_units, ..cx };
    let compile = |catalog: &Catalog| {
        settings::compile_with_parameters(cx.authorizer.server, catalog, statement, cx.settings, until_end)
    };
    let mut result = compile(&catalog);
    if result.is_err() && system_catalog::may_be_missing(cx, &catalog, statement) {
        boxed(system_catalog::add_to(cx, &mut catalog, statement)).await?;
        result = compile(&catalog);
    }
    let (mut compiled, parameters) =
        result.map_err(|failure| infer::stored_streams::explain(cx, &catalog, statement, failure))?;
    // The first plan shows which columns of which topics the statement reads.
    if let Some(graph) = compiled.action.graph().filter(|graph| needs_statistics(graph)) {
        let sources = graph.sources().filter(|source| cx.authorizer.can_read(&source.topic)).collect();
        let account = cx.pipelines.memory.script();
        let statistics = boxed(statistics::collect(cx.pipelines, &account, sources)).await;
        cx.out.meter.charge_time(account.cpu_time());
        Arc::make_mut(&mut catalog).definitions.set_statistics(statistics);
        compiled = settings::compile(cx.authorizer.server, &catalog, statement, cx.settings, until_end)?;
    }
    if let Action::Define { definition, .. } = &mut compiled.action {
        types.apply_to(definition);
    }
    let mut settings = cx.settings.clone();
    if let Some(fitted) = boxed(subject_types::compile_for_subjects(cx, &catalog, statement, &compiled.action)).await {
        (compiled, settings) = fitted;
    }
    if let Some(graph) = compiled.action.graph().filter(|graph| !graph.join_order.is_empty()) {
        settings.insert(JOIN_ORDER_SETTING.to_owned(), graph.join_order.clone());
    }
    if let Action::Define { definition, .. } = &mut compiled.action
        && with_columns.is_some()
        && definition.dialect.is_standard()
        && definition.has_schemas()
    {
        let subjects = boxed(CallerSubjects::open(cx.authorizer.server, cx.out.caller())).await?;
        definition.type_origin = TypeOrigin::of_registered(definition, &subjects);
        settings.insert(TYPE_ORIGIN_SETTING.to_owned(), definition.type_origin.setting());
    }
    if let Action::Define { definition, .. } = &mut compiled.action
        && with_columns.is_some()
        && Corrections::of(&settings).has_logical_types
        && infer::has_header_types(definition)
    {
        definition.type_origin = TypeOrigin::Header;
        settings.insert(TYPE_ORIGIN_SETTING.to_owned(), definition.type_origin.setting());
    }
    shadowing::assign_name(cx.authorizer, &catalog, statement, &mut compiled, &mut settings)?;
    Ok(PreparedStatement {
        parameters,
        compiled,
        settings,
        catalog,
        with_columns,
        undeclared,
        target_view: None,
        rules_notice: None,
    })
}
