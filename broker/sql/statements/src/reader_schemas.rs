//! Chooses the reader schemas of a statement in the broker's registry, and adds them to its settings.

use std::sync::Arc;

use leat_admin::Caller;
use leat_config::Overrides;
use leat_node::server::Server;
use leat_plan::Source;
use leat_planner::compile::{self, Action, Definition, READER_SETTING_PREFIX, Session, SubjectVersions, Subjects};
use leat_schema::Schema;
use leat_sql_runtime::Catalog;

use super::schemas::CallerSubjects;

/// The subjects in this broker's metadata.
pub(super) struct ImageVersions<'a> {
    server: &'a Server,
    /// A declaration needs only DESCRIBE on its topic, and can name any subject.
    author: Option<CallerSubjects<'a>>,
}

impl<'a> ImageVersions<'a> {
    /// All subjects, for the sources that a statement reads.
    pub(super) fn new(server: &'a Server) -> Self {
        Self { server, author: None }
    }

    /// The subjects that the author of a declaration may read; `None` if it needs none.
    pub(super) async fn for_author(server: &'a Server, caller: &'a Caller, definition: &Definition) -> Option<Self> {
        if !definition.key_format.is_framed() && !definition.value_format.is_framed() {
            return None;
        }
        Some(ImageVersions { server, author: Some(CallerSubjects::open(server, caller).await.ok()?) })
    }
}

impl SubjectVersions for ImageVersions<'_> {
    fn ids(&self, subject: &str) -> Vec<i32> {
        let image = self.server.image();
        let name = match &self.author {
            Some(author) if author.latest(subject).is_err() => return Vec::new(),
            Some(_) => image.schemas().resolve_alias(subject),
            None => subject,
        };
        let versions = image.schemas().subject(name).into_iter().flat_map(|it| &it.versions);
        versions.filter(|it| !it.is_deleted).map(|it| it.id).collect()
    }

    fn schema(&self, id: i32) -> Option<Arc<Schema>> {
        let image = self.server.image();
        self.server.schemas.parsed(image.schemas(), image.schemas().by_id(id)?).ok()
    }
}

/// The settings that store the reader schemas of a declaration.
pub(super) async fn of_declaration(
    server: &Server,
    caller: &Caller,
    catalog: &Catalog,
    definition: &Definition,
    is_altered: bool,
) -> Vec<(String, String)> {
    let versions = ImageVersions::for_author(server, caller, definition).await;
    versions.map_or_else(Vec::new, |it| compile::declared_readers(definition, &catalog.definitions, is_altered, &it))
}

/// Gives the sources of an authorized query or pipeline their current reader schemas.
pub(super) fn choose(server: &Server, catalog: &Catalog, action: &mut Action, settings: &mut Overrides) {
    if Session::from_settings(settings.clone()).resolves_schemas() {
        settings.retain(|name, _| !name.starts_with(READER_SETTING_PREFIX));
        settings.extend(compile::source_readers(action, &catalog.definitions, &ImageVersions::new(server)));
        Session::from_settings(settings.clone()).apply_readers(action, &catalog.definitions);
    }
}

/// The warning about windows over a stream for which release 0.3.0 has inferred no event time.
pub(super) fn absent_event_time(server: &Server, catalog: &Catalog, source: &Source) -> Option<String> {
    let entry = catalog.find(&source.name).ok()?;
    let has = |setting: &str| entry.statement.settings.contains_key(setting);
    let definition =
        entry.definition().filter(|_| has(leat_sql_catalog::INFERRED_SETTING) && !has(compile::TYPE_ORIGIN_SETTING))?;
    let (name, column) = (&source.name, compile::absent_event_time(definition, &ImageVersions::new(server))?);
    Some(format!(
        "The event time of {name} is the timestamp of its records, because '{column}' was inferred as a BIGINT. To \
         use that column, drop the stream {name} and its readers, and create the readers again."
    ))
}

/// The warning about a source in JSON Schema whose columns are misspelt, or were renamed or removed.
pub(super) fn absent_properties(server: &Server, source: &Source) -> Option<String> {
    let names = compile::absent_properties(source, &ImageVersions::new(server));
    names.first()?;
    Some(format!(
        "The latest schema of subject {}-value lacks {}, which is null in the records without it.",
        source.topic,
        super::infer::list(names.iter().map(|name| format!("'{name}'")))
    ))
}
