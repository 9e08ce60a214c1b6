//! Topics that a statement names without a declaration. Each is a stream in the standard dialect,
//! in the catalog of that statement alone, unless a stored statement needs it.

use std::sync::Arc;

use leat_config::Overrides;
use leat_formats::infer::ValueSchema;
use leat_metadata::{ErrorKind, QUALIFIED_NAMES_LEVEL};
use leat_planner::compile::{
    ALIAS_PREFIX, Action, Aliases, Definition, FUNCTION_PREFIX, TYPE_ORIGIN_SETTING, TypeOrigin,
};
use leat_planner::notice::{Code, Notice};
use leat_planner::sql::{self, Identifier, Statement, StatementKind};
use leat_sql_catalog::names::needs_qualified_name;
use leat_sql_catalog::{CatalogError, INFERRED_SETTING};
use leat_sql_runtime::{Catalog, CatalogEntry};
use leat_values::SqlState;
use serde_json::json;

use super::declaration::{self, Declaration, VALUE_COLUMN};
use super::sample::Extent;
use super::usage::{InferredSchema, Usage};
use super::{Context, names, registered, stored_streams};
use crate::stored::{self, StoredStatement};
use crate::{Event, EventSender, Failure, ScriptError, settings, shadowing};

/// The maximum number of topics that are sampled for one statement.
const TOPICS_MAX: usize = 64;

/// The undeclared topics of a statement.
#[derive(Default)]
pub(crate) struct UndeclaredTopics(Vec<InferredStream>);

struct InferredStream {
    /// The `CREATE STREAM` that declares it.
    text: String,
    definition: Definition,
    extent: Extent,
    /// What the client has to know about the columns.
    notices: Vec<Notice>,
}

impl UndeclaredTopics {
    /// Infers a stream for each name in a statement that is only a topic, and adds it to `catalog`.
    pub(crate) async fn add_to(
        cx: Context<'_>,
        catalog: &mut Arc<Catalog>,
        statement: &Statement,
    ) -> Result<UndeclaredTopics, ScriptError> {
        let mut streams = Vec::new();
        for topic in undeclared_topics(cx, catalog, statement)? {
            streams.extend(InferredStream::new(cx, &topic, &Usage::of(statement)).await?);
        }
        for stored in stored_streams::to_infer_again(cx, catalog, statement) {
            // The stored columns are better than none.
            let stream = match InferredStream::new(cx, &stored.topic, &Usage::of(statement)).await {
                Err(ScriptError::Failed(_)) => None,
                stream => stream?.filter(|stream| stream.origin().is_some()),
            };
            streams.extend(stream.map(|stream| stream.named_like(&stored)));
        }
        for stream in &streams {
            Arc::make_mut(catalog).definitions.put(stream.definition.clone());
        }
        if streams.iter().any(|stream| !stream.extent.is_whole) && names_unknown_column(cx, catalog, statement) {
            let usage = Usage::UnknownColumn { text: statement.text.to_lowercase() };
            for stream in streams.iter_mut().filter(|stream| !stream.extent.is_whole) {
                if let Some(scanned) = InferredStream::new(cx, &stream.definition.topic, &usage).await? {
                    *stream = scanned.named_like(&stream.definition);
                    Arc::make_mut(catalog).definitions.put(stream.definition.clone());
                }
            }
        }
        let stored = cx.pipelines.catalog(&cx.server().image());
        for stream in &mut streams {
            let mut others = stored.all_including_hidden().filter_map(CatalogEntry::definition);
            let can_widen = others.all(|it| it.topic != stream.definition.topic);
            Arc::make_mut(catalog).definitions.mark_undeclared(&stream.definition.name, can_widen);
            stream.notices.extend(super::debezium::table_notice(&stream.definition));
        }
        for notice in streams.iter().flat_map(|stream| &stream.notices) {
            cx.out.send(Event::Notice(notice.clone())).await?;
        }
        Ok(UndeclaredTopics(streams))
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.0.iter().any(|stream| stream.definition.name == name)
    }

    /// Stores the streams if the statement is stored, because that is compiled again at every start.
    /// Returns their names.
    pub(crate) async fn store_for(
        &self,
        cx: Context<'_>,
        catalog: &Catalog,
        action: &Action,
    ) -> Result<Vec<String>, ScriptError> {
        let is_stored = matches!(
            action,
            Action::Create { already_exists: false, .. }
                | Action::DefineView { already_exists: false, .. }
                | Action::Insert { .. }
        ) || matches!(action, Action::Define { definition, already_exists: false, .. } if definition.sink_input().is_some());
        if !is_stored || self.0.is_empty() {
            return Ok(Vec::new());
        }
        cx.authorizer.check(catalog, action)?;
        if let Some(InferredStream { definition, .. }) = self.0.iter().find(|stream| stream.origin().is_none()) {
            let message = format!(
                "topic {} has no records to infer columns from: declare them with CREATE STREAM, or produce a record",
                definition.topic
            );
            return Err(Failure::new(ErrorKind::Invalid, message).into());
        }
        let mut names = Vec::new();
        for stream in &self.0 {
            let same = catalog.visible().find(|entry| stream.can_share(entry));
            names.push(match same {
                Some(entry) => entry.statement.name.clone(),
                None => stream.store(cx, catalog).await?,
            });
        }
        Ok(names)
    }

    /// Says where the columns of `DESCRIBE` or `SHOW CREATE` come from. Returns whether that has
    /// executed the statement, as it does for `SHOW CREATE`.
    pub(crate) async fn describe(&self, action: &Action, out: &EventSender) -> Result<bool, ScriptError> {
        let ([stream], Action::Describe { .. } | Action::ShowCreate(_)) = (&self.0[..], action) else {
            return Ok(false);
        };
        if let Some(origin) = stream.origin() {
            let topic = &stream.definition.topic;
            out.send(Event::Notice(Notice::new(
                Code::Detail,
                format!("Topic {topic} is not declared. Its columns are inferred from {origin}."),
            )))
            .await?;
        }
        let shows_text = matches!(action, Action::ShowCreate(_));
        if shows_text {
            out.send_table(&["statement"], [vec![json!(format!("{};", stream.text))]]).await?;
        }
        Ok(shows_text)
    }
}

impl InferredStream {
    /// What the columns are inferred from; `None` if from nothing.
    fn origin(&self) -> Option<String> {
        match self.definition.has_schemas() {
            true => Some("the latest schema".to_owned()),
            false => (self.extent.record_count > 0).then(|| self.extent.to_string()),
        }
    }

    /// `None` if the topic has been deleted meanwhile.
    async fn new(cx: Context<'_>, topic: &str, usage: &Usage) -> Result<Option<InferredStream>, ScriptError> {
        let Some(InferredSchema { schema, mut notices }) = usage.schema_of(cx, topic).await? else {
            return Ok(None);
        };
        if !matches!(schema.values, ValueSchema::Objects(_))
            && let Some((statement, types)) = registered::declare(cx, topic, &schema).await?
        {
            let (mut definition, extent) = (compile_registered(cx, &statement).await?, schema.extent);
            types.apply_to(&mut definition);
            notices.extend(types.notice(topic));
            return Ok(Some(InferredStream { text: statement.text, definition, extent, notices }));
        }
        let name = sql::quote_identifier(topic);
        let bare =
            declaration::parse(&format!("CREATE STREAM {name} WITH (kafka_topic='{topic}', dialect='standard')"))?;
        let StatementKind::Define(define) = &bare.kind else { return Ok(None) };
        let Some(Declaration { statement, notice, outliers }) =
            Declaration::new(cx, define, &compile(cx, &bare)?, &schema, true)?
        else {
            let message = format!(
                "the values of topic {topic} are neither JSON objects nor text, so no columns can be inferred: \
                 declare them with CREATE STREAM, for example as ({VALUE_COLUMN} BYTES) with value_format='KAFKA'"
            );
            return Err(Failure::new(ErrorKind::Invalid, message).into());
        };
        notices.extend(outliers.warnings(topic, usage));
        let is_empty = schema.values == ValueSchema::Empty;
        let empty_notice = || {
            Notice::new(
                Code::InferredColumns,
                format!("Topic {topic} has no records to infer columns from, so its only column is '{VALUE_COLUMN}'."),
            )
        };
        notices.extend(notice.or_else(|| is_empty.then(empty_notice)));
        let origin = if schema.profile.has_declared_types() { TypeOrigin::Header } else { TypeOrigin::Statement };
        Ok(Some(InferredStream {
            definition: Definition { type_origin: origin, ..compile(cx, &statement)? },
            text: statement.text,
            extent: schema.extent,
            notices,
        }))
    }

    /// Lets it take the place of another stream of its topic, in the catalog of one statement.
    fn named_like(mut self, other: &Definition) -> InferredStream {
        (self.definition.name, self.definition.alias) = (other.name.clone(), other.alias.clone());
        self
    }

    fn can_share(&self, stored: &CatalogEntry) -> bool {
        let has_name = stored.is_inferred() && stored.statement.name == self.definition.name;
        (has_name || stored.is_private()) && stored.statement.text == self.text
    }

    /// Returns the name that it is stored under.
    async fn store(&self, cx: Context<'_>, catalog: &Catalog) -> Result<String, ScriptError> {
        let define = |definition| Action::Define { definition, already_exists: false, replaces: false };
        let (topic, mut settings) = (&self.definition.topic, stream_settings(cx));
        let mut definition = Definition { name: topic.clone(), alias: None, ..self.definition.clone() };
        let is_taken = catalog.is_hidden(topic);
        if is_taken && cx.server().image().level() < QUALIFIED_NAMES_LEVEL {
            return Err(CatalogError::NameInUse { name: definition.name }.into());
        }
        let shared = define(definition.clone());
        if catalog.inferred_entry(&self.definition).is_some() {
            definition.qualify(&catalog.private_qualifier(topic));
            settings.extend(Aliases::of([&definition]).settings_for(topic));
        } else if is_taken
            || cx.authorizer.with_auth_context(|auth| needs_qualified_name(auth, catalog, &shared).is_some())
        {
            settings.extend(shadowing::qualify(cx.authorizer, &mut definition));
        }
        let name = &definition.name.clone();
        cx.authorizer.authorize(catalog, &define(definition))?;
        let owner = cx.authorizer.owner();
        settings.insert(INFERRED_SETTING.to_owned(), "true".to_owned());
        settings.insert(TYPE_ORIGIN_SETTING.to_owned(), self.definition.type_origin.setting());
        let (server, caller, empty) = (cx.server(), cx.out.caller(), Catalog::default());
        settings.extend(crate::reader_schemas::of_declaration(server, caller, &empty, &self.definition, false).await);
        let stored = StoredStatement {
            text: &self.text,
            settings: &settings,
            start_savepoint: None,
            resolution: &[],
            flush_rows: cx.server().config().leat_pipeline_flush_rows,
            owner: owner.as_ref(),
        };
        // In one commit, because a concurrent statement may be about to use the removed stream.
        let mut records = stored_streams::removals(cx.pipelines, |other| other == name);
        records.push(stored::to_record(stored.record(name)));
        match stored::store_all(cx.pipelines, records).await {
            // The statement is compiled again, with the stream that a concurrent one has stored.
            Err(failure) if failure.kind() == ErrorKind::AlreadyExists => return Ok(name.clone()),
            stored => stored?,
        }
        let origin = self.origin().unwrap_or_default();
        cx.out.add_outcome(format!("Stream {name} is created, with the columns inferred from {origin} of its topic."));
        Ok(name.clone())
    }
}

/// The stream that a sample of a topic gives; `None` if its records have no columns.
pub(crate) async fn definition_of(cx: Context<'_>, topic: &str) -> Result<Option<Definition>, ScriptError> {
    match InferredStream::new(cx, topic, &Usage::Query { text: String::new(), has_wildcard: false, reads_rows: true })
        .await
    {
        Err(ScriptError::Failed(failure)) if matches!(failure.kind(), ErrorKind::Invalid | ErrorKind::Denied) => {
            Ok(None)
        }
        stream => Ok(stream?.map(|stream| stream.definition)),
    }
}

/// Says how to change a type of a stored stream.
pub(crate) fn widening_hint(stream: &str) -> String {
    format!(
        "To widen a type, edit the statement that SHOW CREATE STREAM {} prints, drop the stream's readers, run it, and \
         create them again.",
        sql::quote_identifier(stream)
    )
}

fn names_unknown_column(cx: Context<'_>, catalog: &Catalog, statement: &Statement) -> bool {
    let compiled = settings::compile(cx.server(), catalog, statement, cx.settings, false);
    compiled.is_err_and(|failure| failure.sql_state() == SqlState::UNDEFINED_COLUMN)
}

/// Nobody has declared how far the records of such a stream are out of order, and those of a loaded
/// file can be in any.
fn stream_settings(cx: Context<'_>) -> Overrides {
    let mut settings = cx.settings.clone();
    settings.retain(|name, _| !name.starts_with(FUNCTION_PREFIX) && !name.starts_with(ALIAS_PREFIX));
    settings.entry("history".to_owned()).or_insert_with(|| "unordered".to_owned());
    settings
}

async fn compile_registered(cx: Context<'_>, statement: &Statement) -> Result<Definition, Failure> {
    let subjects = crate::schemas::CallerSubjects::open(cx.server(), cx.out.caller()).await?;
    let definition = compile(cx, statement)?;
    Ok(Definition { type_origin: TypeOrigin::of_registered(&definition, &subjects), ..definition })
}

pub(super) fn compile(cx: Context<'_>, statement: &Statement) -> Result<Definition, Failure> {
    match settings::compile(cx.server(), &Catalog::default(), statement, &stream_settings(cx), false)?.action {
        Action::Define { definition, .. } => Ok(definition),
        _ => Err(Failure::new(ErrorKind::Internal, "the inferred statement defines nothing")),
    }
}

/// The topics that a statement names without a declaration. An unknown name is left to the planner,
/// unless a topic is similar to it.
fn undeclared_topics(cx: Context<'_>, catalog: &Catalog, statement: &Statement) -> Result<Vec<String>, Failure> {
    let shows_statement = matches!(statement.kind, StatementKind::Describe { .. } | StatementKind::ShowCreate { .. });
    let is_declared = |name: &Identifier| {
        catalog.definitions.find(name).is_some()
            || catalog.definitions.is_system_name(name)
            || (shows_statement && catalog.find(&name.text).is_ok())
    };
    let mut topics: Vec<String> = Vec::new();
    for name in statement.kind.source_names().into_iter().filter(|name| !is_declared(name)) {
        let error = |message: String| Failure::from(sql::Error::at(name.at, message).with_source(&statement.script));
        let unknown = || match shows_statement {
            true => CatalogError::UnknownName { name: name.text.clone() }.into(),
            false => {
                error(format!("there is no stream or table '{}'", name.text)).with_state(SqlState::UNDEFINED_TABLE)
            }
        };
        let Some(topic) = names::resolve(cx.authorizer, name)? else {
            if cx.can_infer() {
                names::check_readable(cx.authorizer, name)?;
            }
            return match names::similar_topic(cx.authorizer, catalog, &name.text) {
                Some(topic) => Err(unknown().with_hint(&format!("Did you mean the topic {topic}?"))),
                None => Ok(topics),
            };
        };
        if !cx.can_infer() {
            let remedy = crate::edition::latest_rules_remedy();
            let hint =
                format!("Declare topic {topic} with CREATE STREAM, or have its columns inferred. That needs {remedy}.");
            return Err(unknown().with_hint(&hint));
        }
        if matches!(&statement.kind, StatementKind::CreateAs(create) if create.name.matches(&topic)) {
            return Err(error(format!(
                "the result has the name of topic {topic}, which it reads: choose another name"
            )));
        }
        if !topics.contains(&topic) {
            topics.push(topic);
        }
        if topics.len() > TOPICS_MAX {
            return Err(error(format!("the statement has more than {TOPICS_MAX} topics without a declaration")));
        }
    }
    Ok(topics)
}
