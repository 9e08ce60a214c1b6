//! The schema of a request, in the form in which it would be stored. Everything here parses, and
//! runs on a compute thread.

use std::time::{Duration, Instant};

use leat_metadata::RecordError;
use leat_metadata::record::{SchemaDefinition, SchemaReference};
use leat_metadata::schemas::{DEFINITION_BYTES_MAX, SchemaError, Schemas, StoredSchema, Version};
use leat_node::schemas::{SchemaCache, imports};
use leat_schema::limits::{IMPORTS_MAX, SCHEMA_BYTES_MAX};
use leat_schema::{Schema, SchemaType};
use md5::{Digest as _, Md5};

use super::contract::{self, SplitMetadata};
use super::view::{select_version, subject_version};
use super::{Config, Error, NewSchema, Reference, Result, SubjectVersion, VersionSelector};

/// A compatibility check stops at the version that brings it to this many reasons.
const REASONS_MAX: usize = 50;

/// How long a schema may be compared with a subject's versions. Only each comparison has a bound.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(10);

/// A valid schema, and the subject that it is compared with.
pub(super) struct Candidate<'a> {
    cache: &'a SchemaCache,
    schemas: &'a Schemas,
    subject: &'a str,
    config: Config,
    schema_type: SchemaType,
    pub(super) is_normalized: bool,
    avro_identity: Option<String>,
    pub(super) deadline: Instant,
    /// Its GUID is not set.
    pub(super) definition: SchemaDefinition,
}

impl<'a> Candidate<'a> {
    pub(super) fn new(
        cache: &'a SchemaCache,
        schemas: &'a Schemas,
        subject: &'a str,
        new: &NewSchema,
        can_normalize: bool,
    ) -> Result<Candidate<'a>> {
        if let bytes @ 1.. = new.text.len().saturating_sub(SCHEMA_BYTES_MAX) {
            let message = format!("The schema is {bytes} bytes larger than the limit of {SCHEMA_BYTES_MAX}.");
            return Err(Error::TooLarge(message));
        }
        if new.text.trim().is_empty() {
            return Err(Error::EmptySchema);
        }
        let deadline = Instant::now() + COMPARISON_TIMEOUT;
        let config = Config::in_effect(schemas, Some(subject));
        let mut references = resolve_references(schemas, &new.references)?;
        let parsed = Schema::parse(new.schema_type, &new.text, &imports(schemas, &references)?)?;
        let is_normalized = can_normalize && (new.normalize || config.normalize == Some(true));
        let text = if is_normalized {
            references.sort_by(|a, b| (&a.subject, a.version).cmp(&(&b.subject, b.version)));
            references.dedup();
            parsed.normalized_text()
        } else {
            parsed.canonical_text()
        };
        let definition = SchemaDefinition {
            schema_type: new.schema_type.name().to_owned(),
            text,
            references,
            metadata: new.metadata.as_ref().map(contract::canonical_metadata).transpose()?,
            rule_set: new.rule_set.as_ref().map(contract::canonical_rule_set).transpose()?,
            guid: Vec::new(),
        };
        let parts = [Some(&definition.text), definition.metadata.as_ref(), definition.rule_set.as_ref()];
        let bytes: usize = parts.into_iter().flatten().map(String::len).sum();
        if bytes > DEFINITION_BYTES_MAX {
            return Err(RecordError::from(SchemaError::TooLarge(bytes)).into());
        }
        let (schema_type, avro_identity) = (new.schema_type, avro_identity(&parsed, &definition));
        Ok(Candidate {
            cache,
            schemas,
            subject,
            config,
            schema_type,
            is_normalized,
            avro_identity,
            deadline,
            definition,
        })
    }

    fn versions(&self) -> &'a [Version] {
        self.schemas.subject(self.subject).map_or(&[], |subject| &subject.versions)
    }

    fn check_deadline(&self) -> Result<()> {
        if Instant::now() < self.deadline {
            return Ok(());
        }
        Err(Error::NotPermitted(format!(
            "Comparing the schema with the versions of subject '{}' takes more than {} s: delete old versions.",
            self.subject,
            COMPARISON_TIMEOUT.as_secs()
        )))
    }

    /// The highest of the accepted versions that has this schema. Failing that, it inherits the
    /// latest version's contract if `inherits` is set, and searches again.
    pub(super) fn find(
        &mut self,
        accepts: &dyn Fn(&Version) -> bool,
        inherits: bool,
    ) -> Result<Option<SubjectVersion>> {
        match self.search(accepts)? {
            None if inherits && self.inherit_contract() => self.search(accepts),
            found => Ok(found),
        }
    }

    fn search(&self, accepts: &dyn Fn(&Version) -> bool) -> Result<Option<SubjectVersion>> {
        let (own, mut others) = (&self.definition, Vec::new());
        let own_metadata = contract::split_version(own.metadata.as_deref());
        let accepted = self.versions().iter().rev().filter(|version| accepts(version));
        for version in accepted.filter_map(|version| subject_version(self.schemas, self.subject, version)) {
            self.check_deadline()?;
            if !self.has_same_contract(&own_metadata, &version) {
                continue;
            }
            let stored = &version.schema.definition;
            if (&stored.text, &stored.references) == (&own.text, &own.references) {
                return Ok(Some(version));
            }
            others.push(version);
        }
        for version in others {
            self.check_deadline()?;
            if self.is_equivalent(&version.schema) {
                return Ok(Some(version));
            }
        }
        Ok(None)
    }

    /// Whether the stored text is this schema in another form: it was imported as it is, or printed
    /// by another release. An Avro schema also matches one that references the types it defines.
    fn is_equivalent(&self, stored: &StoredSchema) -> bool {
        let has_same_references = stored.definition.references == self.definition.references;
        let parsed = || self.cache.parsed(self.schemas, stored);
        if self.avro_identity.is_none() {
            return has_same_references && parsed().is_ok_and(|schema| schema.canonical_text() == self.definition.text);
        }
        (has_same_references || self.definition.references.is_empty())
            && parsed().is_ok_and(|schema| avro_identity(&schema, &stored.definition) == self.avro_identity)
    }

    /// Compares type, rules and metadata. A version property that only one side has is ignored if
    /// it is right.
    fn has_same_contract(&self, (own_version, own_rest): &SplitMetadata, other: &SubjectVersion) -> bool {
        let (own, stored) = (&self.definition, &other.schema.definition);
        if (&own.schema_type, &own.rule_set) != (&stored.schema_type, &stored.rule_set) {
            return false;
        }
        own.metadata == stored.metadata || {
            let (stored_version, stored_rest) = contract::split_version(stored.metadata.as_deref());
            *own_rest == stored_rest
                && match (own_version, stored_version) {
                    (None, Some(_)) => true,
                    (Some(version), None) => *version == other.version.to_string(),
                    _ => false,
                }
        }
    }

    /// Takes the metadata and the rules of the latest version, unless it has its own. Returns
    /// whether that has changed it.
    pub(super) fn inherit_contract(&mut self) -> bool {
        let Ok(latest) = select_version(self.schemas, self.subject, VersionSelector::Latest, false) else {
            return false;
        };
        let (own, latest) = (&mut self.definition, &latest.schema.definition);
        let mut is_changed = false;
        for (own, latest) in [(&mut own.metadata, &latest.metadata), (&mut own.rule_set, &latest.rule_set)] {
            if own.is_none() && latest.is_some() {
                own.clone_from(latest);
                is_changed = true;
            }
        }
        is_changed
    }

    /// Parses the text that would be stored, which may be longer than the request's.
    pub(super) fn parse(&self) -> Result<Schema> {
        let SchemaDefinition { text, references, .. } = &self.definition;
        let schema = Schema::parse(self.schema_type, text, &imports(self.schemas, references)?)?;
        if let (Schema::Avro(avro), true) = (&schema, self.is_normalized) {
            avro.check_defaults()?;
        }
        Ok(schema)
    }

    /// Why the subject's compatibility level forbids this schema; empty if it does not. With `only`,
    /// no other version is compared.
    pub(super) fn incompatibilities(&self, only: Option<i32>) -> Result<Vec<String>> {
        let (new, level) = (self.parse()?, self.config.compatibility);
        let group_of = |definition: &SchemaDefinition| {
            contract::property(definition.metadata.as_deref(), self.config.compatibility_group.as_deref()?)
        };
        let group = group_of(&self.definition);
        let is_compared = |it: &&Version| !it.is_deleted && only.is_none_or(|only| only == it.version);
        let versions = self.versions().iter().rev().filter(is_compared);
        let earlier = versions.filter_map(|it| Some((it.version, self.schemas.by_id(it.id)?)));
        let mut remaining = match level {
            leat_schema::CompatibilityLevel::None => 0,
            _ if level.is_transitive() => usize::MAX,
            _ => 1,
        };
        let mut reasons = Vec::new();
        for (version, old) in earlier {
            if remaining == 0 || reasons.len() >= REASONS_MAX {
                break;
            }
            self.check_deadline()?;
            if group_of(&old.definition) != group {
                continue;
            }
            remaining -= 1;
            match self.cache.parsed(self.schemas, old) {
                Ok(old) => reasons.extend(level.check(&new, &old, version)),
                Err(error) => reasons.push(format!("version {version} cannot be parsed: {error}")),
            }
        }
        if !reasons.is_empty() {
            reasons.push(format!("the compatibility level is {}", level.name()));
        }
        Ok(reasons)
    }
}

/// A text that is equal for Avro schemas that Java considers equal: it has referenced types in
/// place, and does not depend on the order of properties.
fn avro_identity(schema: &Schema, definition: &SchemaDefinition) -> Option<String> {
    let Schema::Avro(avro) = schema else { return None };
    if definition.references.is_empty() {
        return Some(avro.normalized_text());
    }
    Some(Schema::parse(SchemaType::Avro, &avro.resolved_text().ok()?, &[]).ok()?.normalized_text())
}

/// Resolves references, also to soft-deleted versions.
fn resolve_references(schemas: &Schemas, references: &[Reference]) -> Result<Vec<SchemaReference>> {
    if references.len() > IMPORTS_MAX {
        return Err(Error::InvalidSchema(format!("the schema has more than {IMPORTS_MAX} references")));
    }
    let resolve =
        |Reference { name, subject, version }: &Reference| match select_version(schemas, subject, *version, true) {
            Ok(found) => Ok(SchemaReference {
                name: name.clone(),
                subject: found.subject,
                version: found.version,
                id: found.schema.id,
            }),
            Err(_) => Err(missing_reference(subject, *version)),
        };
    references.iter().map(resolve).collect()
}

pub(super) fn missing_reference(subject: &str, version: VersionSelector) -> Error {
    let version = if let VersionSelector::Number(number) = version { number } else { -1 };
    Error::InvalidSchema(format!("No schema reference found for subject \"{subject}\" and version {version}"))
}

/// The GUID that Confluent's registry computes for a schema.
pub(super) fn guid(text: &str, definition: &SchemaDefinition) -> [u8; 16] {
    let mut digest = Md5::new_with_prefix(text);
    for reference in &definition.references {
        digest.update(&reference.name);
        digest.update(&reference.subject);
        digest.update(reference.version.to_be_bytes());
    }
    contract::hash(&mut digest, definition.metadata.as_deref(), definition.rule_set.as_deref());
    digest.finalize().into()
}
