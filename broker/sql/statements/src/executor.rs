//! Takes the statements of a script from their syntax to their results.

use std::borrow::Cow;
use std::sync::Arc;

use leat_admin::authentication::Session;
use leat_metadata::VIEW_SETTING;
use leat_planner::compile::{self, Action, Compiled};
use leat_planner::sql::{self, Show};
use leat_sql_runtime::Pipelines;

use super::action::execute;
use super::prepare::{PreparedStatement, prepare};
use super::stored::StoredStatement;
use super::upstream::Upstream;
use super::{
    Event, EventSender, Script, ScriptError, SqlAuthorizer, alter, authorization, boxed, connectors, create, dialects,
    infer, ownership, read_only, reader_schemas, readers, rules, running_queries, schemas, script_memory, settings,
    shadowing, topics, views, warnings,
};

/// Compiles, authorizes and executes statements. `plan` is that of the first, if it is already compiled.
pub(super) async fn execute_statements(
    pipelines: &Pipelines,
    session: &Session,
    script: &Script,
    parsed: &[sql::Statement],
    mut plan: Option<PreparedStatement>,
    out: &EventSender,
) -> Result<(), ScriptError> {
    let (server, mut settings) = (&pipelines.server, script.settings.clone());
    // Only the catalog provides functions.
    settings.retain(|name, _| !name.starts_with(compile::FUNCTION_PREFIX));
    let authorizer = SqlAuthorizer { server, session };
    authorizer.check_script(parsed)?;
    if script.read_only {
        read_only::check(parsed)?;
    }
    let visible_catalog = || authorizer.filter_catalog(pipelines.catalog(&server.image()));
    let refusals = boxed(rules::later_refusals(server, visible_catalog, parsed, &settings, out)).await;
    for (index, statement) in parsed.iter().enumerate() {
        out.meter.wait_for_time().await;
        let (cx, mut catalog) =
            (infer::Context { authorizer: &authorizer, settings: &settings, out, pipelines }, visible_catalog());
        // No statement of a statement set starts unless all of them compile and are authorized.
        let mut target_views = Vec::new();
        for (index, other) in parsed.iter().enumerate().skip(index).take(statement.statement_set_len).skip(1) {
            let other = boxed(prepare(cx, catalog.clone(), other, refusals.get(&index), false)).await?;
            authorizer.check(&other.catalog, &other.compiled.action)?;
            if !matches!(other.compiled.action, Action::Explain(_)) {
                target_views.extend(other.target_view.zip(other.rules_notice));
            }
        }
        // A view cannot become a pipeline once an earlier statement of the set reads it.
        if !target_views.is_empty() {
            let first = boxed(prepare(cx, catalog, statement, refusals.get(&index), false)).await?;
            authorizer.check(&first.catalog, &first.compiled.action)?;
            for (view, notice) in target_views {
                out.send(Event::Notice(notice)).await?;
                boxed(views::replace_by_pipeline(pipelines, &view)).await?;
            }
            catalog = visible_catalog();
        }
        let altered = alter::expand(&authorizer, &catalog, statement, cx.settings)?;
        let (statement, cx) =
            altered.as_ref().map_or((statement, cx), |(it, settings)| (it, infer::Context { settings, ..cx }));
        let PreparedStatement {
            mut compiled,
            settings: mut statement_settings,
            mut catalog,
            with_columns,
            undeclared,
            target_view,
            rules_notice,
            ..
        } = match plan.take() {
            Some(plan) => plan,
            None => boxed(prepare(cx, catalog, statement, refusals.get(&index), script.until_end)).await?,
        };
        let statement = with_columns.as_ref().unwrap_or(statement);
        let cx = infer::Context { authorizer: &authorizer, settings: &statement_settings, out, pipelines };
        let streams = boxed(undeclared.store_for(cx, &catalog, &compiled.action)).await?;
        if !streams.is_empty() {
            catalog = visible_catalog();
            streams.iter().for_each(|name| Arc::make_mut(&mut catalog).select_stream(name));
            shadowing::resolve_names(&authorizer, &mut catalog, statement)?;
            statement_settings.extend(catalog.definitions.aliases.settings_for(&statement.text));
            compiled = settings::compile(server, &catalog, statement, &statement_settings, script.until_end)?;
        }
        let Compiled { mut action, mut notices } = compiled;
        if let Action::DefineView { definition, already_exists: false, replaces } = &action {
            statement_settings.insert(VIEW_SETTING.to_owned(), "true".to_owned());
            if views::continues_state(&catalog, statement, &definition.name, *replaces) {
                views::mark_materialized(&mut statement_settings);
                action = settings::compile(server, &catalog, statement, &statement_settings, false)?.action;
            }
        }
        notices.extend(dialects::disagreement(&catalog, statement, &action, &statement_settings, out.port_dialect));
        for notice in notices.into_iter().filter(|_| out.accepts_status_notices) {
            out.send(Event::Notice(notice)).await?;
        }
        if let Some(id) = running_queries::terminated_by(&catalog, &action) {
            boxed(running_queries::terminate(pipelines, &authorizer, id, out)).await?;
            continue;
        }
        authorizer.authorize(&catalog, &action)?;
        connectors::check(pipelines, &catalog, &action)?;
        if let Some(definition) = leat_sql_catalog::names::new_definition(&action) {
            out.send_notices(Vec::from_iter(boxed(ownership::check(pipelines, statement, &action)).await?)).await?;
            boxed(infer::stored_streams::release_name(pipelines, &definition.name)).await?;
        }
        out.send_notices(Vec::from_iter(connectors::statement_notice(pipelines, &catalog, &action))).await?;
        out.parameter_changes
            .replace(catalog.definitions.system().map(|it| it.parameter_changes()).unwrap_or_default());
        script_memory::check_stored(pipelines, &action, &statement.text, &statement_settings)?;
        topics::check_mutation_quota(server, &out.meter, &action)?;
        if boxed(undeclared.describe(&action, out)).await? {
            continue;
        }
        let cx = infer::Context { authorizer: &authorizer, settings: &statement_settings, out, pipelines };
        boxed(infer::report_hidden_topics(cx, &catalog, statement, &action)).await?;
        if with_columns.is_none() {
            boxed(infer::report_absent_columns(cx, &catalog, &undeclared, &action)).await?;
        }
        out.send_notices(Vec::from_iter(rules_notice)).await?;
        if let Some(view) = target_view.filter(|_| !matches!(action, Action::Explain(_))) {
            boxed(views::replace_by_pipeline(pipelines, &view)).await?;
        }
        let authorized = catalog.clone();
        if boxed(views::materialize_for(pipelines, &catalog, &action, script.read_only)).await? {
            catalog = visible_catalog();
        }
        if let Action::Set { name, value } = action {
            settings::set(&mut settings, &name, value.as_ref());
            out.send(Event::Setting(name, value)).await?;
            continue;
        }
        if let Action::Define { definition, already_exists: false, .. } = &action {
            let readers = reader_schemas::of_declaration(server, out.caller(), &catalog, definition, altered.is_some());
            statement_settings.extend(boxed(readers).await);
        } else {
            reader_schemas::choose(server, &authorized, &mut action, &mut statement_settings);
            out.send_notices(warnings::of_query(server, &action)).await?;
        }
        let needs = compile::schema_needs(&action);
        if !needs.is_empty() {
            boxed(readers::check_before_registration(pipelines, &action, &statement.text, &statement_settings)).await?;
            boxed(create::check_before_registration(server, &catalog, action)).await?;
            let notices = boxed(schemas::register(server, out.caller(), &needs, &mut statement_settings)).await?;
            out.send_notices(notices).await?;
            // The catalog that the statement was authorized with gives the same action, with the ids.
            action = settings::compile(server, &authorized, statement, &statement_settings, false)?.action;
        }
        let owner = authorizer.owner();
        // Only this text is stored or listed. That of inserted rows is neither, and can be long.
        let text = match action {
            Action::InsertValues { .. } => Cow::Borrowed(statement.text.as_str()),
            _ => Cow::Owned(sql::redact(&statement.text)),
        };
        let stored = StoredStatement {
            text: &text,
            settings: if action == Action::Show(Show::Variables) { &settings } else { &statement_settings },
            start_savepoint: None,
            resolution: &[],
            flush_rows: server.config().leat_pipeline_flush_rows,
            owner: owner.as_ref(),
        };
        let owner_notice = authorization::owner_notice(&catalog, &action, stored.owner);
        let upstream = Upstream::of(pipelines, &catalog, &action, stored.settings, script.until_end);
        let execution = match (&statement.kind, action) {
            (sql::StatementKind::Define(define), Action::Define { definition, already_exists: false, replaces })
                if definition.connector.is_some() =>
            {
                boxed(connectors::create_table(pipelines, &stored, define, definition, replaces, out))
            }
            (_, action) => boxed(execute(pipelines, &authorizer, &catalog, &stored, action, script.until_end, out)),
        };
        boxed(upstream.report_with(execution, out)).await?;
        out.send_deferred().await?;
        out.send_notices(Vec::from_iter(owner_notice)).await?;
        out.send_notices(boxed(schemas::publish(server, out.caller(), &needs)).await).await?;
    }
    Ok(())
}
