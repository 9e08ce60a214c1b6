//! Reads of the registry. Each needs Describe on a subject, and lists omit the other subjects.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use leat_authorizer::operation::{Describe, Operation};
use leat_authorizer::{Authorized, Authorizer, Caller, SubjectName};
use leat_metadata::Image;
use leat_metadata::schemas::{Schemas, Subject, Version};
use leat_node::partition::NO_LEADER;
use leat_node::schemas::SchemaCache;
use leat_schema::Schema;
use leat_schema::framing::SchemaKey;

use super::{Error, Result, StoredSchema, SubjectVersion, VersionSelector, contract};
use crate::Admin;

/// How long an operation waits for a metadata leader.
const SYNC_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a read waits to learn whether a schema that this broker has was deleted.
const KNOWN_SCHEMA_SYNC_TIMEOUT: Duration = Duration::from_secs(2);

/// The registry at one moment, as one caller may see it.
#[derive(Debug)]
pub struct Registry<'a> {
    pub(super) admin: Admin<'a>,
    caller: &'a Caller,
    pub(super) image: Arc<Image>,
}

/// Which subjects or versions a list has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Visibility {
    Active,
    SoftDeleted,
    All,
}

impl Visibility {
    pub fn includes(self, is_deleted: bool) -> bool {
        self == Visibility::All || is_deleted == (self == Visibility::SoftDeleted)
    }
}

impl<'a> Admin<'a> {
    /// The registry with every change that any broker has acknowledged.
    pub async fn registry(self, caller: &'a Caller) -> Result<Registry<'a>> {
        self.sync_registry(caller, false).await
    }

    /// Like [`Self::registry`], but needs no quorum if this broker has the schema: consumers must
    /// be able to decode what they can still fetch.
    pub async fn registry_for_schema(self, caller: &'a Caller, key: SchemaKey) -> Result<Registry<'a>> {
        let is_known = !ids_of(self.server.image().schemas(), key).is_empty();
        self.sync_registry(caller, is_known).await
    }

    /// Like [`Self::registry_for_schema`], for a version by its number, as a reference names it.
    pub async fn registry_for_version(
        self,
        caller: &'a Caller,
        subject: &str,
        version: VersionSelector,
    ) -> Result<Registry<'a>> {
        let is_known = version != VersionSelector::Latest
            && select_version(self.server.image().schemas(), subject, version, true).is_ok();
        self.sync_registry(caller, is_known).await
    }

    async fn sync_registry(self, caller: &'a Caller, is_optional: bool) -> Result<Registry<'a>> {
        let has_leader = self.server.metadata.leader().0 != NO_LEADER;
        if !is_optional {
            let too_many =
                |_| Error::NoLeader("the metadata has no leader, and too many requests wait for one".to_owned());
            let _permit =
                (!has_leader).then(|| self.server.registry_waiters.try_acquire()).transpose().map_err(too_many)?;
            self.server.sync_image(SYNC_TIMEOUT).await.map_err(|error| Error::NoLeader(error.message))?;
        } else if has_leader {
            // After a failure, the image can only lack a deletion.
            let _ = self.server.sync_image(KNOWN_SCHEMA_SYNC_TIMEOUT).await;
        }
        Ok(Registry { admin: self, caller, image: self.server.image() })
    }
}

impl Registry<'_> {
    pub(super) fn with_authorizer<R>(&self, check: impl FnOnce(&Authorizer<'_>) -> R) -> R {
        check(&Authorizer::new(&self.admin.server.config(), &self.image, self.caller, &self.admin))
    }

    /// Authorizes an operation on the subject that `name` stands for.
    pub(super) fn authorize<'s, O: Operation>(&'s self, name: &'s str) -> Result<Authorized<O, SubjectName<'s>>> {
        self.authorize_name(self.image.schemas().resolve_alias(name))
    }

    /// Authorizes an operation on `name` itself, even if it is an alias.
    pub(super) fn authorize_name<'s, O: Operation>(&self, name: &'s str) -> Result<Authorized<O, SubjectName<'s>>> {
        Ok(self.with_authorizer(|authorizer| authorizer.authorize(SubjectName(name)))?)
    }

    /// Authorizes Describe on the subjects that these schemas reference, directly or indirectly.
    pub(super) fn authorize_references_of(&self, mut ids: Vec<i32>) -> Result<()> {
        let (mut visited, mut authorized) = (HashSet::new(), HashSet::new());
        while let Some(id) = ids.pop() {
            let Some(schema) = self.image.schemas().by_id(id).filter(|_| visited.insert(id)) else { continue };
            for reference in &schema.definition.references {
                if authorized.insert(&reference.subject) {
                    self.authorize_name::<Describe>(&reference.subject)?;
                }
                ids.push(reference.id);
            }
        }
        Ok(())
    }

    fn can_describe(&self, subject: &str) -> bool {
        self.with_authorizer(|authorizer| authorizer.try_authorize::<Describe, _>(SubjectName(subject)).is_some())
    }

    /// The subjects that have versions, ordered by name. A subject is soft-deleted if all its
    /// versions are.
    pub fn subjects<'s>(&'s self, prefix: &'s str, visibility: Visibility) -> impl Iterator<Item = &'s Arc<Subject>> {
        let is_visible =
            move |it: &&Arc<Subject>| !it.versions.is_empty() && visibility.includes(it.latest().is_none());
        self.image.schemas().subjects(prefix).filter(is_visible).filter(|subject| self.can_describe(&subject.name))
    }

    /// The versions of the subjects that `is_listed` accepts, ordered by subject and version.
    pub fn all_versions(
        &self,
        is_listed: &dyn Fn(&str) -> bool,
        visibility: Visibility,
        is_latest_only: bool,
    ) -> Vec<SubjectVersion> {
        let (schemas, mut all) = (self.image.schemas(), Vec::new());
        for subject in schemas.subjects("").filter(|it| is_listed(&it.name) && self.can_describe(&it.name)) {
            let versions: Vec<_> = subject.versions.iter().filter(|it| visibility.includes(it.is_deleted)).collect();
            let first = if is_latest_only { versions.len().saturating_sub(1) } else { 0 };
            all.extend(versions[first..].iter().filter_map(|it| subject_version(schemas, &subject.name, it)));
        }
        all
    }

    /// The aliases, each after the subject that it stands for.
    pub fn aliases(&self) -> Vec<(&str, &str)> {
        let subjects = self.image.schemas().subjects("");
        let aliases = subjects.filter_map(|it| Some((it.settings.alias.as_deref()?, it.name.as_str())));
        aliases.filter(|(_, alias)| self.can_describe(alias)).collect()
    }

    /// All versions of a subject in ascending order, including soft-deleted ones. Without
    /// `include_deleted`, it fails if there are no others.
    pub fn versions(&self, subject: &str, include_deleted: bool) -> Result<Vec<SubjectVersion>> {
        let (schemas, name) = (self.image.schemas(), self.authorize::<Describe>(subject)?.0);
        let versions = require_subject(schemas, name, include_deleted)?.versions.iter();
        Ok(versions.filter_map(|version| subject_version(schemas, name, version)).collect())
    }

    pub fn version(&self, subject: &str, version: VersionSelector, include_deleted: bool) -> Result<SubjectVersion> {
        select_version(self.image.schemas(), self.authorize::<Describe>(subject)?.0, version, include_deleted)
    }

    /// The highest version whose metadata has all these properties.
    pub fn latest_with_metadata(
        &self,
        subject: &str,
        properties: &[(&str, &str)],
        include_deleted: bool,
    ) -> Result<SubjectVersion> {
        let mut compared = HashSet::new();
        let matches = |version: &SubjectVersion| {
            let metadata = version.schema.definition.metadata.as_deref();
            (include_deleted || !version.is_deleted)
                && compared.insert(version.schema.id)
                && metadata.is_some_and(|metadata| contract::has_properties(metadata, properties))
        };
        self.versions(subject, include_deleted)?.into_iter().rfind(matches).ok_or(Error::SchemaNotFound(None))
    }

    /// The versions that have a schema, including soft-deleted ones; at least one. Needs Describe on
    /// one of their subjects.
    pub fn usages(&self, key: SchemaKey) -> Result<Vec<SubjectVersion>> {
        let schemas = self.image.schemas();
        let all: Vec<_> = ids_of(schemas, key).into_iter().flat_map(|id| schemas.usages(id)).collect();
        let (first, _) = all.first().ok_or_else(|| Error::SchemaNotFound(Some(key.to_string())))?;
        let permitted = all.iter().filter(|(subject, _)| self.can_describe(subject));
        let permitted: Vec<_> = permitted.filter_map(|(name, it)| subject_version(schemas, name, it)).collect();
        if permitted.is_empty() {
            self.authorize_name::<Describe>(first).map_err(|_| Error::SchemaDenied(key.to_string()))?;
        }
        Ok(permitted)
    }

    /// The ids of the schemas that reference a version, in ascending order.
    pub fn referenced_by(&self, subject: &str, version: VersionSelector, include_deleted: bool) -> Result<Vec<i32>> {
        let (schemas, target) = (self.image.schemas(), self.version(subject, version, true)?);
        let is_visible = |(name, it): (&str, Version)| (include_deleted || !it.is_deleted) && self.can_describe(name);
        let ids = schemas.referrers(&target.subject, &[target.version]).into_iter().map(|schema| schema.id);
        Ok(ids.filter(|id| schemas.usages(*id).any(is_visible)).collect())
    }

    /// The highest id.
    pub fn max_id(&self) -> i32 {
        self.image.schemas().max_id()
    }

    /// Parses a schema that this view has returned, and passes it to `work` on a compute thread.
    /// The parsed schema contains its references, so this needs Describe on their subjects.
    pub async fn with_parsed<T: Send + 'static>(
        &self,
        schema: &Arc<StoredSchema>,
        work: impl FnOnce(Arc<Schema>) -> T + Send + 'static,
    ) -> Result<T> {
        self.authorize_references_of(vec![schema.id])?;
        let schema = schema.clone();
        let parse = move |cache: &SchemaCache, schemas: &Schemas| Ok(work(cache.parsed(schemas, &schema)?));
        self.admin.compute_schemas(self.image.clone(), parse).await
    }
}

/// The ids that `key` stands for, unless they are hard-deleted.
fn ids_of(schemas: &Schemas, key: SchemaKey) -> Vec<i32> {
    match key {
        SchemaKey::Id(id) => schemas.usages(id).take(1).map(|_| id).collect(),
        SchemaKey::Guid(guid) => schemas.all_by_guid(guid).into_iter().map(|schema| schema.id).collect(),
    }
}

/// A subject that has a version.
pub(super) fn require_subject<'a>(schemas: &'a Schemas, name: &str, include_deleted: bool) -> Result<&'a Subject> {
    let subject = schemas.subject(name).filter(|it| it.versions.iter().any(|it| include_deleted || !it.is_deleted));
    subject.map(Arc::as_ref).ok_or_else(|| Error::SubjectNotFound(name.to_owned()))
}

pub(super) fn select_version(
    schemas: &Schemas,
    name: &str,
    selector: VersionSelector,
    include_deleted: bool,
) -> Result<SubjectVersion> {
    let subject = require_subject(schemas, name, include_deleted)?;
    let (number, found) = match selector {
        VersionSelector::Latest => (-1, subject.latest()),
        VersionSelector::Number(number) => {
            (number, subject.version(number).filter(|it| include_deleted || !it.is_deleted))
        }
    };
    found.and_then(|version| subject_version(schemas, name, version)).ok_or(Error::VersionNotFound(number))
}

pub(super) fn subject_version(schemas: &Schemas, subject: &str, version: &Version) -> Option<SubjectVersion> {
    let schema = schemas.by_id(version.id)?.clone();
    Some(SubjectVersion {
        subject: subject.to_owned(),
        version: version.version,
        is_deleted: version.is_deleted,
        schema,
    })
}
