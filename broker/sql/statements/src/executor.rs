//! Takes the statements of a script from their syntax to their results. [`Executor::run`] has the steps.
//!
//! A statement is compiled again only when a step has changed what it is compiled from: its sources
//! have been stored, or its schemas have got ids. It starts anew if a connector's table changes meanwhile.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use leat_admin::authentication::Session;
use leat_config::Overrides;
use leat_metadata::{ErrorKind, VIEW_SETTING};
use leat_planner::compile::{self, Action, SchemaNeed};
use leat_planner::notice::{Code, Notice};
use leat_planner::sql::{self, CreateAs, Identifier, ObjectKind, Show, Statement, StatementKind};
use leat_sql_runtime::{Catalog, Pipelines};

use super::action::execute;
use super::prepare::{PreparedStatement, prepare};
use super::rename::Renaming;
use super::stored::StoredStatement;
use super::upstream::Upstream;
use super::{
    Event, EventSender, Failure, Script, ScriptError, SqlAuthorizer, alter, authorization, boxed, connectors, create,
    dialects, infer, ownership, read_only, reader_schemas, readers, rules, running_queries, schemas, script_memory,
    settings, shadowing, topics, views, warnings,
};

/// How often a statement is compiled again because a connector's table has changed before its commit.
const RETRIES_MAX: u32 = 5;

/// `plan` is that of the first statement, if it is already compiled.
pub(super) async fn execute_statements(
    pipelines: &Pipelines,
    session: &Session,
    script: &Script,
    parsed: &[Statement],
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
    let mut executor = Executor { pipelines, authorizer, script, settings, out };
    let refusals = boxed(rules::later_refusals(server, || executor.catalog(), parsed, &executor.settings, out)).await;
    for (index, statement) in parsed.iter().enumerate() {
        out.meter.wait_for_time().await;
        executor.check_statement_set(parsed, index, &refusals).await?;
        let mut retries = 0..RETRIES_MAX;
        loop {
            let result = match &statement.kind {
                StatementKind::Rename { name, to } => boxed(executor.rename(name, to)).await,
                StatementKind::Drop { cascades: true, .. } => boxed(executor.drop_with_readers(statement)).await,
                StatementKind::CreateAs(create) if create.sink_settings.is_some() => {
                    boxed(executor.create_sink(statement, create)).await
                }
                _ => executor.run(statement, plan.take(), refusals.get(&index)).await,
            };
            let is_outdated = matches!(&result, Err(ScriptError::Failed(it)) if it.is_outdated());
            // A broker's own replacement may need another text by now.
            if !is_outdated || out.evolved.is_some() || retries.next().is_none() {
                break result?;
            }
        }
        plan = None;
    }
    Ok(())
}

struct Executor<'a> {
    pipelines: &'a Pipelines,
    authorizer: SqlAuthorizer<'a>,
    script: &'a Script,
    /// The session's settings, as the statements so far have left them.
    settings: Overrides,
    out: &'a EventSender,
}

impl Executor<'_> {
    async fn run(
        &mut self,
        statement: &Statement,
        plan: Option<PreparedStatement>,
        refusal: Option<&Failure>,
    ) -> Result<(), ScriptError> {
        let (pipelines, out, catalog) = (self.pipelines, self.out, self.catalog());

        let stored_text = |name: &_| Some(&*catalog.find(&catalog.definitions.find(name)?.name).ok()?.statement.text);
        let repeated = statement.as_repeated(stored_text);
        let statement = repeated.as_ref().unwrap_or(statement);

        // Compile. `ALTER` stands for the stored statement with its changes.
        let altered = alter::expand(&self.authorizer, &catalog, statement, &self.settings)?;
        let (statement, session) =
            altered.as_ref().map_or((statement, &self.settings), |(it, settings)| (it, settings));
        let mut plan = match plan {
            Some(plan) => plan,
            None => boxed(prepare(self.context(session), catalog, statement, refusal, self.script.until_end)).await?,
        };
        let with_columns = plan.with_columns.take();
        let statement = with_columns.as_ref().unwrap_or(statement);
        self.make_storable(statement, &mut plan).await?;
        self.report_compilation(statement, &mut plan).await?;

        // Authorize. Running queries have their own permissions.
        if let Some(id) = running_queries::terminated_by(&plan.catalog, &plan.compiled.action) {
            return boxed(running_queries::terminate(pipelines, &self.authorizer, id, out)).await;
        }
        self.admit(statement, &plan).await?;
        if boxed(plan.undeclared.describe(&plan.compiled.action, out)).await? {
            return Ok(());
        }
        self.report_sources(statement, &plan, with_columns.is_some()).await?;
        if altered.is_some() {
            let cx = self.context(&plan.settings);
            boxed(infer::stored_streams::report_stale_types(cx, &plan.catalog, &plan.compiled.action)).await?;
        }
        if let Action::Set { name, value } = plan.compiled.action {
            settings::set(&mut self.settings, &name, value.as_ref());
            return out.send(Event::Setting(name, value)).await;
        }

        // Create what the statement needs, and execute it.
        let catalog = self.start_views(&plan).await?;
        self.choose_reader_schemas(&mut plan, &catalog, altered.is_some()).await?;
        let needs = compile::schema_needs(&plan.compiled.action);
        if !needs.is_empty() {
            plan = self.register_schemas(statement, plan, &catalog, &needs).await?;
        }
        self.execute(statement, plan, &catalog).await?;
        out.send_notices(boxed(schemas::publish(&pipelines.server, out.caller(), &needs)).await).await
    }

    /// Needs the permissions to drop the view and its readers, and to create it under the new name.
    async fn rename(&self, name: &Identifier, to: &Identifier) -> Result<(), ScriptError> {
        let (pipelines, catalog) = (self.pipelines, self.catalog());
        let renaming = Renaming::check(pipelines, &catalog, (name, to), &self.settings)?;
        let (view, current) = (&renaming.view.statement, pipelines.catalog(&pipelines.server.image()));
        let mut names = vec![to.text.as_str()];
        for changed in std::iter::once(renaming.view).chain(current.dependents(view)) {
            let name = changed.statement.name.clone();
            if catalog.is_hidden(&name) {
                let message = format!("cannot rename {}: a view or pipeline that you may not see reads it", view.name);
                return Err(Failure::new(ErrorKind::Denied, message).into());
            }
            names.push(&changed.statement.name);
            let action = Action::Drop { kind: ObjectKind::View, name, is_missing: false, delete_topic: false };
            self.authorizer.check(&catalog, &action)?;
        }
        let creation = renaming.creation(&catalog)?;
        let plan = boxed(prepare(self.context(&view.settings), catalog.clone(), &creation, None, false)).await?;
        if leat_sql_catalog::names::new_definition(&plan.compiled.action).is_some_and(|it| it.alias.is_some()) {
            let message = format!("renaming {} needs the permission to create a topic with the new name", view.name);
            return Err(Failure::new(ErrorKind::Denied, message).into());
        }
        self.admit(&creation, &plan).await?;
        names.swap(0, 1);
        pipelines.server.audit.statement(self.out.caller().client(), "RENAME VIEW", &names);
        renaming.run(pipelines, self.out).await
    }

    /// Drops nothing unless the client may drop everything.
    async fn drop_with_readers(&mut self, statement: &Statement) -> Result<(), ScriptError> {
        let check = async |statement: &Statement| {
            let plan = boxed(prepare(self.context(&self.settings), self.catalog(), statement, None, false)).await?;
            self.authorizer.check(&plan.catalog, &plan.compiled.action).map(|()| plan)
        };
        let (plan, mut readers) = (check(statement).await?, Vec::new());
        if let Action::Drop { kind, name, is_missing: false, delete_topic } = &plan.compiled.action {
            for (text, delete_topic) in
                crate::drop::cascade(self.pipelines, &plan.catalog, (*kind, name), *delete_topic)?
            {
                let name = Identifier { text, quoted: true, schema: None, at: statement.at };
                let kind = ObjectKind::View;
                let kind =
                    StatementKind::Drop { kind, name: name.clone(), if_exists: true, delete_topic, cascades: false };
                let drop = Statement { kind, ..statement.clone() };
                check(&drop).await?;
                readers.push((name.text, drop));
            }
        }
        for (name, drop) in readers {
            boxed(self.run(&drop, None, None)).await?;
            self.out
                .send(Event::Notice(Notice::new(Code::ExistingData, format!("The drop cascades to view {name}."))))
                .await?;
        }
        boxed(self.run(statement, None, None)).await
    }

    /// Creates a sink and then its pipeline.
    async fn create_sink(&mut self, statement: &Statement, create: &CreateAs) -> Result<(), ScriptError> {
        connectors::query::check(create)?;
        let plan = boxed(prepare(self.context(&self.settings), self.catalog(), statement, None, false)).await?;
        self.authorizer.check(&plan.catalog, &plan.compiled.action)?;
        let Action::DefineView { definition, already_exists: false, .. } = &plan.compiled.action else {
            let (name, image) = (&create.name.text, self.pipelines.server.image());
            let sink = plan.catalog.definitions.find(&create.name).and_then(|it| image.connector(&it.name));
            // As after a broker has failed between the two steps.
            let is_unused = sink.is_some_and(|it| image.pipeline_writing_to(it.topic_id()).is_none());
            let remedy = if is_unused { " No pipeline writes it: INSERT INTO starts one." } else { "" };
            return self.out.send(Event::Done(format!("{name} already exists.{remedy}"))).await;
        };
        let expansion =
            connectors::query::expand(self.context(&self.settings), self.catalog(), statement, create, definition);
        let [declaration, insertion, removal] = boxed(expansion).await?;
        boxed(self.run(&declaration, None, None)).await?;
        let outcome = boxed(self.run(&insertion, None, None)).await;
        if outcome.is_err() {
            // If this fails too, the pipeline exists or the first error is the cause.
            _ = boxed(self.run(&removal, None, None)).await;
        }
        outcome
    }

    /// The current definitions that the client may see.
    fn catalog(&self) -> Arc<Catalog> {
        self.authorizer.filter_catalog(self.pipelines.catalog(&self.pipelines.server.image()))
    }

    fn context<'c>(&'c self, settings: &'c Overrides) -> infer::Context<'c> {
        infer::Context { authorizer: &self.authorizer, settings, out: self.out, pipelines: self.pipelines }
    }

    /// No statement of the set that starts at `first` runs unless all of them compile and are authorized.
    async fn check_statement_set(
        &self,
        parsed: &[Statement],
        first: usize,
        refusals: &BTreeMap<usize, Failure>,
    ) -> Result<(), ScriptError> {
        let check = async |index: usize| {
            let cx = self.context(&self.settings);
            let plan = boxed(prepare(cx, self.catalog(), &parsed[index], refusals.get(&index), false)).await?;
            self.authorizer.check(&plan.catalog, &plan.compiled.action)?;
            Ok::<_, ScriptError>(plan)
        };
        let mut target_views = Vec::new();
        for index in (first..parsed.len()).take(parsed[first].statement_set_len).skip(1) {
            let plan = check(index).await?;
            if !matches!(plan.compiled.action, Action::Explain(_)) {
                target_views.extend(plan.target_view.zip(plan.rules_notice));
            }
        }
        // A view cannot become a pipeline once an earlier statement of the set reads it.
        if !target_views.is_empty() {
            check(first).await?;
        }
        for (view, notice) in target_views {
            self.out.send(Event::Notice(notice)).await?;
            boxed(views::replace_by_pipeline(self.pipelines, &view)).await?;
        }
        Ok(())
    }

    /// Stores the inferred streams that a pipeline or view reads, and lets a view keep the pipeline that it replaces.
    async fn make_storable(&self, statement: &Statement, plan: &mut PreparedStatement) -> Result<(), ScriptError> {
        let PreparedStatement { compiled, settings, catalog, undeclared, .. } = plan;
        let streams = boxed(undeclared.store_for(self.context(settings), catalog, &compiled.action)).await?;
        let mut is_outdated = !streams.is_empty();
        if is_outdated {
            *catalog = self.catalog();
            streams.iter().for_each(|name| Arc::make_mut(catalog).select_stream(name));
            shadowing::resolve_names(&self.authorizer, catalog, statement)?;
            settings.extend(catalog.definitions.aliases.settings_for(&statement.text));
        }
        if let Action::DefineView { definition, already_exists: false, replaces } = &compiled.action {
            settings.insert(VIEW_SETTING.to_owned(), "true".to_owned());
            if views::continues_state(catalog, statement, &definition.name, *replaces) {
                views::mark_materialized(settings);
                is_outdated = true;
            }
        }
        if is_outdated {
            *compiled = settings::compile(&self.pipelines.server, catalog, statement, settings, false)?;
        }
        Ok(())
    }

    async fn report_compilation(&self, statement: &Statement, plan: &mut PreparedStatement) -> Result<(), ScriptError> {
        let (mut notices, action) = (std::mem::take(&mut plan.compiled.notices), &plan.compiled.action);
        notices.extend(dialects::disagreement(&plan.catalog, statement, action, &plan.settings, self.out.port_dialect));
        if self.out.accepts_status_notices { self.out.send_notices(notices).await } else { Ok(()) }
    }

    /// Checks permissions, ownership, memory and quotas.
    async fn admit(&self, statement: &Statement, plan: &PreparedStatement) -> Result<(), ScriptError> {
        let (pipelines, out, catalog, action) = (self.pipelines, self.out, &plan.catalog, &plan.compiled.action);
        self.authorizer.authorize(catalog, action)?;
        connectors::check(pipelines, catalog, action)?;
        ownership::check_reads_others(catalog, statement, action)?;
        if let Some(definition) = leat_sql_catalog::names::new_definition(action) {
            out.send_notices(Vec::from_iter(boxed(ownership::check(pipelines, statement, action)).await?)).await?;
            boxed(infer::stored_streams::release_name(pipelines, &definition.name)).await?;
        }
        out.send_notices(Vec::from_iter(connectors::statement_notice(pipelines, catalog, action))).await?;
        script_memory::check_stored(pipelines, action, &statement.text, &plan.settings)?;
        topics::check_mutation_quota(&pipelines.server, &out.meter, action)?;
        Ok(())
    }

    /// Sends the notices that only an authorized client may get.
    async fn report_sources(
        &self,
        statement: &Statement,
        plan: &PreparedStatement,
        has_inferred_columns: bool,
    ) -> Result<(), ScriptError> {
        let (cx, action) = (self.context(&plan.settings), &plan.compiled.action);
        boxed(infer::report_hidden_topics(cx, &plan.catalog, statement, action)).await?;
        if !has_inferred_columns {
            boxed(infer::report_absent_columns(cx, &plan.catalog, &plan.undeclared, action)).await?;
        }
        self.out.send_notices(Vec::from_iter(plan.rules_notice.clone())).await
    }

    /// Gives a pipeline to each view whose topic the statement uses. Returns the catalog to execute it with.
    async fn start_views(&self, plan: &PreparedStatement) -> Result<Arc<Catalog>, ScriptError> {
        let action = &plan.compiled.action;
        if let Some(view) = plan.target_view.as_ref().filter(|_| !matches!(action, Action::Explain(_))) {
            boxed(views::replace_by_pipeline(self.pipelines, view)).await?;
        }
        let has_started =
            boxed(views::materialize_for(self.pipelines, &plan.catalog, action, self.script.read_only)).await?;
        if !has_started {
            return Ok(plan.catalog.clone());
        }
        // A precondition that is taken from the new catalog must hold for the plan too.
        let (catalog, image) = (self.catalog(), self.pipelines.server.image());
        let tables = plan.catalog.all_including_hidden().map(|it| &it.statement);
        let mut tables = tables.filter(|it| image.connector(&it.name).is_some());
        let is_outdated = tables.any(|old| image.statement(&old.name).is_some_and(|it| it.text != old.text));
        if is_outdated { Err(Failure::outdated().into()) } else { Ok(catalog) }
    }

    async fn choose_reader_schemas(
        &self,
        plan: &mut PreparedStatement,
        catalog: &Catalog,
        is_altered: bool,
    ) -> Result<(), ScriptError> {
        let server = &self.pipelines.server;
        if let Action::Define { definition, already_exists: false, .. } = &plan.compiled.action
            && definition.sink_input().is_none()
        {
            let readers = reader_schemas::of_declaration(server, self.out.caller(), catalog, definition, is_altered);
            plan.settings.extend(boxed(readers).await);
            return Ok(());
        }
        reader_schemas::choose(server, &plan.catalog, &mut plan.compiled.action, &mut plan.settings);
        self.out.send_notices(warnings::of_query(server, &plan.compiled.action)).await
    }

    /// Returns the plan with the ids of its schemas.
    async fn register_schemas(
        &self,
        statement: &Statement,
        mut plan: PreparedStatement,
        catalog: &Catalog,
        needs: &[SchemaNeed],
    ) -> Result<PreparedStatement, ScriptError> {
        let (server, action) = (&self.pipelines.server, plan.compiled.action);
        boxed(readers::check_before_registration(self.pipelines, &action, &statement.text, &plan.settings)).await?;
        boxed(create::check_before_registration(server, catalog, action)).await?;
        let notices = boxed(schemas::register(server, self.out.caller(), needs, &mut plan.settings)).await?;
        self.out.send_notices(notices).await?;
        // The catalog that the statement was authorized with gives the same action.
        plan.compiled = settings::compile(server, &plan.catalog, statement, &plan.settings, false)?;
        Ok(plan)
    }

    async fn execute(
        &self,
        statement: &Statement,
        plan: PreparedStatement,
        catalog: &Catalog,
    ) -> Result<(), ScriptError> {
        let (pipelines, out, until_end) = (self.pipelines, self.out, self.script.until_end);
        let (action, owner) = (plan.compiled.action, self.authorizer.owner());
        out.parameter_changes
            .replace(plan.catalog.definitions.system().map(|it| it.parameter_changes()).unwrap_or_default());
        // Only this text is stored or listed. That of inserted rows is neither, and can be long.
        let text = match action {
            Action::InsertValues { .. } => Cow::Borrowed(statement.text.as_str()),
            _ => Cow::Owned(sql::redact(&statement.text)),
        };
        let stored = StoredStatement {
            text: &text,
            settings: if action == Action::Show(Show::Variables) { &self.settings } else { &plan.settings },
            start_savepoint: None,
            resolution: &[],
            flush_rows: settings::flush_rows(&pipelines.server, &plan.settings),
            owner: owner.as_ref(),
        };
        let owner_notice = authorization::owner_notice(catalog, &action, stored.owner);
        let upstream = Upstream::of(pipelines, catalog, &action, stored.settings, until_end);
        let defines = matches!(action, Action::Define { .. } | Action::Create { .. } | Action::Insert { .. });
        if let (StatementKind::Define(define), Action::Define { definition, .. }) = (&statement.kind, &action) {
            out.send_notices(Vec::from_iter(crate::define::other_cluster_notice(
                &pipelines.server,
                define,
                definition,
            )))
            .await?;
        }
        let execution = match (&statement.kind, action) {
            (StatementKind::Define(define), Action::Define { definition, already_exists: false, replaces })
                if definition.connector.is_some() =>
            {
                boxed(connectors::create_table(pipelines, catalog, &stored, define, definition, replaces, out))
            }
            (
                StatementKind::Drop { delete_topic: false, .. },
                Action::Drop { name, is_missing: false, delete_topic: true, .. },
            ) => boxed(crate::drop::with_own_topic(pipelines, catalog, name, out)),
            (_, action) => boxed(execute(pipelines, &self.authorizer, catalog, &stored, action, until_end, out)),
        };
        boxed(upstream.report_with(execution, out)).await?;
        if defines {
            boxed(readers::catch_up(pipelines, &plan.catalog, &text, out)).await?;
        }
        out.send_deferred().await?;
        out.send_notices(Vec::from_iter(owner_notice)).await
    }
}
