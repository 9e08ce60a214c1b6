//! What statements do in the schema registry, each with the permissions of its author.

use std::sync::Arc;

use leat_admin::registry::{self, NewSchema, Reference, RegisterOptions, Registry, StoredSchema, VersionSelector};
use leat_admin::{Admin, Caller};
use leat_config::Overrides;
use leat_metadata::ErrorKind;
use leat_node::server::Server;
use leat_planner::compile::{
    Candidate, ColumnInference, Definition, RecordTypes, RegisteredSchema, SchemaNeed, Session, Subjects,
};
use leat_planner::notice::{Code, Notice};
use leat_planner::sql::{self, Statement};
use leat_schema::framing::SchemaKey;
use leat_sql_runtime::Catalog;

use super::Failure;

/// The registry as a caller sees it, with every change that was acknowledged before it was opened.
pub(super) struct CallerSubjects<'a> {
    server: &'a Server,
    caller: &'a Caller,
    view: Registry<'a>,
}

impl<'a> CallerSubjects<'a> {
    pub(super) async fn open(server: &'a Server, caller: &'a Caller) -> Result<CallerSubjects<'a>, Failure> {
        Ok(CallerSubjects { server, caller, view: Admin::new(server).registry(caller).await? })
    }

    /// The schema that a record or an option names.
    pub(super) fn find(&self, key: SchemaKey) -> Result<RegisteredSchema, Failure> {
        self.parse(&*self.stored(key)?)
    }

    fn stored(&self, key: SchemaKey) -> Result<Arc<StoredSchema>, Failure> {
        self.view.usages(key)?;
        let stored = leat_node::schemas::find(self.server.image().schemas(), key, u64::MAX).cloned();
        stored.ok_or_else(|| Failure::new(ErrorKind::NotFound, "the schema does not exist"))
    }

    fn parse(&self, stored: &StoredSchema) -> Result<RegisteredSchema, Failure> {
        let schema = self.server.schemas.parsed(self.server.image().schemas(), stored);
        let invalid = |reason| Failure::new(ErrorKind::Invalid, format!("schema {} is invalid: {reason}", stored.id));
        Ok(RegisteredSchema { id: stored.id, schema: schema.map_err(invalid)? })
    }

    /// Whether a subject has this schema in a version that is not soft-deleted.
    fn has_live_version(&self, subject: &str, id: i32) -> bool {
        let image = self.server.image();
        let subject = image.schemas().subject(image.schemas().resolve_alias(subject));
        subject.is_some_and(|it| it.versions.iter().any(|version| version.id == id && !version.is_deleted))
    }

    /// Registers the first schema for a need that the subject's compatibility level allows, and
    /// returns its id.
    async fn register(&self, need: &SchemaNeed, notices: &mut Vec<Notice>) -> Result<Option<i32>, Failure> {
        let (subject, mut refusal) = (&need.subject, None);
        for candidate in need.candidates(self, notices)? {
            let (schema, id) =
                match candidate {
                    Candidate::Text(text) => (NewSchema::new(need.schema_type(), text), None),
                    Candidate::OfType(id) => return Ok(Some(id)),
                    Candidate::Id(id) if self.has_live_version(subject, id) => {
                        notices.extend(refusal.map(|_| {
                        Notice::new(Code::Schema, format!(
                            "Subject {subject} does not accept the schema that is derived from the columns, so its \
                             latest schema is used, which has the same columns."
                        ))
                    }));
                        return Ok(Some(id));
                    }
                    Candidate::Id(id) => (copy_of(&*self.stored(SchemaKey::Id(id))?, need), Some(id)),
                };
            let admin = Admin::new(self.server);
            match admin.register_schema(self.caller, subject, schema, RegisterOptions::default()).await {
                Ok(version) => {
                    // The subject can normalize a copy, or add metadata. Its readers may see only that.
                    let registered = version.schema.id;
                    notices.extend(id.filter(|id| *id != registered).map(|id| {
                        Notice::new(
                            Code::Schema,
                            format!(
                                "Subject {subject} has schema {id} under the id {registered}, which records will \
                                 name."
                            ),
                        )
                    }));
                    return Ok(Some(registered));
                }
                Err(error @ registry::Error::Incompatible { .. }) => refusal = refusal.or(Some(error)),
                Err(error) => return Err(error.into()),
            }
        }
        let remedy = "Keep the types of the columns, register a version with a field for each, write to another \
                      topic, or change the subject's compatibility level.";
        refusal.map_or(Ok(None), |error| Err(Failure::from(error).with_hint(remedy)))
    }
}

impl Subjects for CallerSubjects<'_> {
    type Error = Failure;

    fn latest(&self, subject: &str) -> Result<Option<RegisteredSchema>, Failure> {
        match self.view.version(subject, VersionSelector::Latest, false) {
            Ok(version) => self.parse(&version.schema).map(Some),
            Err(registry::Error::SubjectNotFound(_) | registry::Error::VersionNotFound(_)) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    fn by_id(&self, id: i32) -> Result<RegisteredSchema, Failure> {
        self.find(SchemaKey::Id(id))
    }

    fn with_subjects(&self, key: SchemaKey) -> Result<(RegisteredSchema, Vec<String>), Failure> {
        Ok((self.find(key)?, self.view.usages(key)?.into_iter().map(|version| version.subject).collect()))
    }
}

/// A request to register a schema under another subject.
fn copy_of(stored: &StoredSchema, need: &SchemaNeed) -> NewSchema {
    let references = stored.definition.references.iter().map(|reference| Reference {
        name: reference.name.clone(),
        subject: reference.subject.clone(),
        version: VersionSelector::Number(reference.version),
    });
    let json = |text: &Option<String>| serde_json::from_str(text.as_deref()?).ok();
    NewSchema {
        references: references.collect(),
        metadata: json(&stored.definition.metadata),
        rule_set: json(&stored.definition.rule_set),
        ..NewSchema::new(need.schema_type(), &*stored.definition.text)
    }
}

/// A declaration with the columns that it leaves to the registry, and notices about them. `None` for
/// any other statement.
pub(super) async fn add_columns(
    server: &Server,
    caller: &Caller,
    catalog: &Catalog,
    statement: &Statement,
    settings: &Overrides,
    types: &RecordTypes,
) -> Result<Option<(Statement, Vec<Notice>)>, Failure> {
    let exists = matches!(&statement.kind, sql::StatementKind::Define(define)
        if !define.or_replace && catalog.definitions.find(&define.name).is_some_and(|it| !catalog.definitions.is_orphaned(&it.name)));
    let inference = ColumnInference::of(statement, &Session::from_settings(settings.clone()));
    let Some(inference) = inference.filter(|_| !exists) else { return Ok(None) };
    let Some((text, notices)) = inference.run(&CallerSubjects::open(server, caller).await?, types)? else {
        return Ok(None);
    };
    Ok(sql::parse_with(&text, catalog.definitions.types())?.pop().map(|statement| (statement, notices)))
}

/// Registers the schemas that a statement depends on, and adds their ids to its settings, with which
/// it has to be compiled again. Returns notices.
pub(super) async fn register(
    server: &Server,
    caller: &Caller,
    needs: &[SchemaNeed],
    settings: &mut Overrides,
) -> Result<Vec<Notice>, Failure> {
    let (subjects, mut notices) = (CallerSubjects::open(server, caller).await?, Vec::new());
    // Nothing is registered for a statement whose key or value can have no schema.
    for need in needs {
        need.candidates(&subjects, &mut Vec::new())?;
    }
    for (need, setting) in needs.iter().filter_map(|need| Some((need, need.setting()?))) {
        if let Some(id) = subjects.register(need, &mut notices).await? {
            // The caller's view is older than the registration.
            let stored = leat_node::schemas::find(server.image().schemas(), SchemaKey::Id(id), u64::MAX).cloned();
            notices.extend(stored.and_then(|stored| need.loss_notice(&subjects.parse(&stored).ok()?.schema)));
            settings.insert(setting.to_owned(), id.to_string());
            let (setting, reader) = need.target_setting(id, &subjects);
            settings.remove(setting);
            settings.extend(reader.map(|id| (setting.to_owned(), id)));
        }
    }
    Ok(notices)
}

/// Registers the schemas that a completed statement does not depend on. Returns notices.
pub(super) async fn publish(server: &Server, caller: &Caller, needs: &[SchemaNeed]) -> Vec<Notice> {
    let mut notices = Vec::new();
    for need in needs.iter().filter(|need| need.setting().is_none()) {
        let registered = async { CallerSubjects::open(server, caller).await?.register(need, &mut Vec::new()).await };
        if let Err(reason) = registered.await {
            notices
                .push(Notice::new(Code::Schema, format!("No schema is registered under {}: {reason}", need.subject)));
        }
    }
    notices
}

/// Soft-deletes the subjects of a topic that has been deleted with its stream or table, so that a
/// new one can have other columns. Returns notices.
pub(super) async fn delete_subjects(server: &Server, caller: &Caller, dropped: &Definition) -> Vec<Notice> {
    let mut notices = Vec::new();
    for (part, format) in [("key", dropped.key_format), ("value", dropped.value_format)] {
        let subject = format!("{}-{part}", dropped.topic);
        let image = server.image();
        if format.is_framed()
            && image.topic(&dropped.topic).is_none()
            && image.schemas().latest(&subject).is_some()
            && let Err(reason) = Admin::new(server).delete_schema_versions(caller, &subject, None, false).await
        {
            notices.push(Notice::new(Code::Schema, format!("Subject {subject} is not deleted: {reason}")));
        }
    }
    notices
}
