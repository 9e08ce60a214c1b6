//! The operations that take a schema: registration, lookup and the compatibility check.

use leat_authorizer::operation::{AlterConfigs, Describe, Write};
use leat_authorizer::{Caller, Cluster};
use leat_metadata::record::SchemaRegistered;
use leat_metadata::schemas::{Schemas, Version};
use leat_metadata::{Kind, Outcome};
use leat_node::schemas::SchemaCache;
use leat_schema::SchemaType;

use super::candidate::{self, Candidate};
use super::commit::Plan;
use super::contract::{self, VERSION_PROPERTY};
use super::view::{require_subject, select_version};
use super::{Error, Mode, NewSchema, Reference, RegisterOptions, Registry, Result, SubjectVersion, VersionSelector};
use crate::Admin;
use crate::audit::Changes;

/// What a registration amounts to.
enum Registration {
    Existing(SubjectVersion),
    NewVersion(i32),
}

impl Admin<'_> {
    /// Adds a version to a subject, or returns the version that has this schema already. Needs
    /// Write on the subject, and Describe on the subjects that it references, also indirectly.
    pub async fn register_schema(
        self,
        caller: &Caller,
        subject: &str,
        schema: NewSchema,
        options: RegisterOptions,
    ) -> Result<SubjectVersion> {
        let mut changes = Changes::default();
        let result = self.register(caller, subject, schema, options, &mut changes).await;
        self.audit_schemas(caller, "RegisterSchema", Some(subject), result.as_ref().err(), changes);
        result
    }

    async fn register(
        self,
        caller: &Caller,
        subject: &str,
        schema: NewSchema,
        options: RegisterOptions,
        changes: &mut Changes,
    ) -> Result<SubjectVersion> {
        super::check_subject_name(subject)?;
        let registry = self.registry(caller).await?;
        let subject = registry.authorize::<Write>(subject)?.0.to_owned();
        if options.force {
            registry.authorize_name::<AlterConfigs>(&subject)?;
        }
        if options.id.is_some() {
            registry.with_authorizer(|authorizer| authorizer.authorize::<AlterConfigs, _>(Cluster))?;
        }
        let (name, schema) = (subject.clone(), registry.authorize_references(schema)?);
        let bytes_max = self.server.config().leat_schemas_bytes_max;
        let plan =
            move |cache: &SchemaCache, schemas: &Schemas| plan(cache, schemas, &name, &schema, options, bytes_max);
        let registered = match self.change_schemas(changes, plan).await? {
            (Registration::Existing(existing), _) => Some(existing),
            (Registration::NewVersion(version), Some(Outcome::SchemaId(id))) => {
                let schema = self.server.image().schemas().by_id(id).cloned();
                schema.map(|schema| SubjectVersion { subject, version, is_deleted: false, schema })
            }
            (Registration::NewVersion(_), _) => None,
        };
        registered.ok_or_else(|| Error::Internal("The registered schema has no id.".to_owned()))
    }
}

impl Registry<'_> {
    /// The version of a subject that has this schema. Needs Describe.
    pub async fn lookup(&self, subject: &str, schema: NewSchema, include_deleted: bool) -> Result<SubjectVersion> {
        let subject = self.authorize::<Describe>(subject)?.0.to_owned();
        require_subject(self.image.schemas(), &subject, include_deleted)?;
        let schema = self.authorize_references(schema)?;
        let lookup = move |cache: &SchemaCache, schemas: &Schemas| {
            let accepts = |version: &Version| include_deleted || !version.is_deleted;
            let mut deadline = None;
            // A version that was registered without normalization is still found by its own text.
            for can_normalize in [true, false] {
                if schema.text.trim().is_empty() {
                    break;
                }
                let mut candidate = Candidate::new(cache, schemas, &subject, &schema, can_normalize)?;
                candidate.deadline = *deadline.get_or_insert(candidate.deadline);
                if let Some(found) = candidate.find(&accepts, true)? {
                    return Ok(found);
                }
                if !candidate.is_normalized {
                    break;
                }
            }
            Err(Error::SchemaNotFound(None))
        };
        self.admin.compute_schemas(self.image.clone(), lookup).await
    }

    /// Why the subject's compatibility level forbids this schema; empty if it does not. With
    /// `version`, no other version is compared. Needs Describe.
    pub async fn check_compatibility(
        &self,
        subject: &str,
        schema: NewSchema,
        version: Option<VersionSelector>,
    ) -> Result<Vec<String>> {
        let subject = self.authorize::<Describe>(subject)?.0.to_owned();
        let only =
            match version.map(|version| (version, select_version(self.image.schemas(), &subject, version, false))) {
                Some((_, Ok(found))) => Some(found.version),
                Some((VersionSelector::Number(number), Err(_))) => return Err(Error::VersionNotFound(number)),
                Some((VersionSelector::Latest, Err(_))) | None => None,
            };
        let schema = self.authorize_references(schema)?;
        let check = move |cache: &SchemaCache, schemas: &Schemas| {
            let mut candidate = Candidate::new(cache, schemas, &subject, &schema, true)?;
            candidate.inherit_contract();
            candidate.incompatibilities(only)
        };
        self.admin.compute_schemas(self.image.clone(), check).await
    }

    /// Also replaces aliases, so that a later plan uses the subjects that were authorized.
    fn authorize_references(&self, mut schema: NewSchema) -> Result<NewSchema> {
        let mut referenced = Vec::new();
        for reference in &mut schema.references {
            reference.subject = self.authorize::<Describe>(&reference.subject)?.0.to_owned();
            let found = select_version(self.image.schemas(), &reference.subject, reference.version, true);
            referenced.extend(found.ok().map(|it| it.schema.id));
        }
        self.authorize_references_of(referenced)?;
        Ok(schema)
    }
}

fn plan(
    cache: &SchemaCache,
    schemas: &Schemas,
    subject: &str,
    schema: &NewSchema,
    options: RegisterOptions,
    bytes_max: u64,
) -> Result<Plan<Registration>> {
    let mode = Mode::in_effect(schemas, Some(subject));
    let is_import = mode == Mode::Import;
    let repeated =
        if schema.text.trim().is_empty() && !is_import { latest_with(schemas, subject, schema) } else { None };
    let mut candidate = Candidate::new(cache, schemas, subject, repeated.as_ref().unwrap_or(schema), !is_import)?;
    let state = schemas.subject(subject);
    let accepts = |version: &Version| {
        let is_selected = match options.version {
            None => true,
            Some(VersionSelector::Latest) => state.and_then(|state| state.latest()) == Some(version),
            Some(VersionSelector::Number(number)) => version.version == number,
        };
        is_selected && !version.is_deleted && options.id.is_none_or(|id| id == version.id)
    };
    if let Some(it) = candidate.find(&accepts, !is_import)? {
        return Ok((Registration::Existing(it), None));
    }
    mode.check_registration(subject, options.id.is_some())?;
    let version = choose_version(state.and_then(|state| state.versions.last()), options.version, is_import)?;
    if !is_import {
        check_references_are_not_deleted(schemas, &candidate)?;
        let metadata = candidate.definition.metadata.as_deref();
        if options.version.is_some() || contract::property(metadata, VERSION_PROPERTY).is_some() {
            candidate.definition.metadata = Some(contract::with_version(metadata, version)?);
        }
    }
    if is_import || options.force {
        candidate.parse()?;
    } else if let reasons @ [_, ..] = &candidate.incompatibilities(None)?[..] {
        return Err(Error::Incompatible { subject: subject.to_owned(), reasons: reasons.to_vec() });
    }
    let mut definition = candidate.definition;
    // Records may name an imported schema by its GUID, which depends on how the text is printed.
    if is_import && options.guid == Some(candidate::guid(&schema.text, &definition)) {
        definition.text.clone_from(&schema.text);
    }
    definition.guid = candidate::guid(&definition.text, &definition).to_vec();
    let (subject, revision) = (subject.to_owned(), schemas.revision());
    let record =
        SchemaRegistered { subject, revision, version, id: options.id, definition, bytes_max, erased_ids: Vec::new() };
    Ok((Registration::NewVersion(version), Some(Kind::SchemaRegistered(Box::new(record)))))
}

/// The schema of the latest version, with the metadata and rules of `new`.
fn latest_with(schemas: &Schemas, subject: &str, new: &NewSchema) -> Option<NewSchema> {
    let latest = select_version(schemas, subject, VersionSelector::Latest, false).ok()?;
    let latest = &latest.schema.definition;
    let references = latest.references.iter().map(|it| Reference {
        name: it.name.clone(),
        subject: it.subject.clone(),
        version: VersionSelector::Number(it.version),
    });
    let (schema_type, text) = (SchemaType::from_name(&latest.schema_type)?, latest.text.clone());
    Some(NewSchema { schema_type, text, references: references.collect(), ..new.clone() })
}

fn choose_version(highest: Option<&Version>, requested: Option<VersionSelector>, is_import: bool) -> Result<i32> {
    match (requested, highest.map_or(0, |it| it.version).checked_add(1)) {
        (Some(VersionSelector::Number(number)), next) if is_import || Some(number) == next => Ok(number),
        (Some(VersionSelector::Number(_)), _) => {
            Err(Error::InvalidSchema("Version is not one more than previous version".to_owned()))
        }
        (_, Some(next)) => Ok(next),
        (_, None) => Err(Error::NotPermitted(format!("Version {} is the highest: delete it permanently.", i32::MAX))),
    }
}

fn check_references_are_not_deleted(schemas: &Schemas, candidate: &Candidate<'_>) -> Result<()> {
    for reference in &candidate.definition.references {
        let (subject, version) = (&reference.subject, VersionSelector::Number(reference.version));
        select_version(schemas, subject, version, false).map_err(|_| candidate::missing_reference(subject, version))?;
    }
    Ok(())
}
