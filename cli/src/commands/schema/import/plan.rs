//! Compares the source with the target, and orders the changes. Nothing here writes.

use std::collections::{BTreeMap, HashSet, VecDeque};

use leat_client::Error as ClientError;
use leat_client::schema_registry::{Deleted, SchemaDefinition, SchemaRegistry, SubjectVersion, Version};

use super::super::list::{self, is_missing};
use super::snapshot::{Config, Entry, Snapshot, Subject};
use crate::terminal::error::{Context, Result};

#[derive(Debug)]
pub(super) enum Step<'a> {
    Import(&'a SubjectVersion),
    SoftDelete(&'a SubjectVersion),
    /// Sets the configuration of a subject, or the global one.
    Configure(Option<&'a str>, &'a Config),
}

#[derive(Debug, Default)]
pub(super) struct Plan<'a> {
    pub(super) steps: Vec<Step<'a>>,
    /// The subjects that are changed or were left in IMPORT, and the own mode that each ends with.
    pub(super) modes: BTreeMap<&'a str, Option<String>>,
    pub(super) conflicts: Vec<String>,
    overwrites_configs: bool,
}

#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) imported: u64,
    pub(super) deleted: u64,
    pub(super) configs: u64,
}

/// A subject and a version.
type Key<'a> = (&'a str, i32);

fn key(version: &SubjectVersion) -> Key<'_> {
    (&version.subject, version.version)
}

fn references(version: &SubjectVersion) -> impl Iterator<Item = Key<'_>> {
    version.definition.references.iter().map(|reference| (reference.subject.as_str(), reference.version))
}

/// What the target lacks.
#[derive(Debug, Default)]
struct Difference<'a> {
    missing: HashSet<Key<'a>>,
    undeleted: HashSet<Key<'a>>,
    configs: Vec<Step<'a>>,
}

impl<'a> Plan<'a> {
    pub(super) async fn new(
        snapshot: &'a Snapshot,
        source: &SchemaRegistry,
        target: &SchemaRegistry,
        overwrites_configs: bool,
    ) -> Result<Self> {
        let (mut plan, mut difference) = (Plan { overwrites_configs, ..Plan::default() }, Difference::default());
        let global_mode = target.mode(None).await?.unwrap_or_default();
        let mut checked_ids = HashSet::new();
        for (name, subject) in &snapshot.subjects {
            for Entry { version, .. } in &subject.versions {
                if checked_ids.insert(version.id) {
                    plan.check_id(version, source, target).await?;
                }
            }
            let has_changes = plan.compare(name, subject, target, &mut difference).await.context(name)?;
            // Only an interrupted import leaves a subject in IMPORT.
            let own_mode = target.mode(Some(name)).await?;
            let is_left_over = own_mode.as_deref() == Some("IMPORT");
            let mode = own_mode.as_ref().filter(|_| global_mode != "READONLY_OVERRIDE").unwrap_or(&global_mode);
            if has_changes && mode.starts_with("READONLY") {
                plan.conflicts.push(format!("{name} is in the mode {mode}: change it with `leat schema mode`"));
            }
            if has_changes || is_left_over {
                plan.modes.insert(name, own_mode.filter(|_| !is_left_over));
            }
        }
        plan.compare_global_config(snapshot, target, &mut difference).await?;
        plan.order(snapshot, &difference);
        // Last, because a configuration can change how schemas are registered, and deleting a
        // subject's last version removes its configuration.
        plan.steps.extend(difference.configs);
        Ok(plan)
    }

    pub(super) fn counts(&self) -> Counts {
        let mut counts = Counts::default();
        for step in &self.steps {
            *match step {
                Step::Import(_) => &mut counts.imported,
                Step::SoftDelete(_) => &mut counts.deleted,
                Step::Configure(..) => &mut counts.configs,
            } += 1;
        }
        counts
    }

    /// Checks that a schema is valid, and that its id is free or means the same in the target.
    async fn check_id(
        &mut self,
        version: &SubjectVersion,
        source: &SchemaRegistry,
        target: &SchemaRegistry,
    ) -> Result<()> {
        let (name, id) = (format!("{} version {}", version.subject, version.version), version.id);
        let text = match source.canonical_text(&version.definition).await {
            Err(error) if is_missing(&error) || matches!(error, ClientError::Unsupported(_)) => {
                self.conflicts.push(format!("{name}: {error}"));
                return Ok(());
            }
            text => text.context("reading the source")?,
        };
        let existing = match target.schema(id).await {
            Err(error) if is_missing(&error) => return Ok(()),
            existing => existing?,
        };
        let same_references = |a: &SchemaDefinition, b: &SchemaDefinition| {
            a.references.len() == b.references.len() && a.references.iter().all(|it| b.references.contains(it))
        };
        let is_same = existing.schema_type == version.definition.schema_type
            && same_references(&existing, &version.definition)
            && properties(&existing) == properties(&version.definition)
            && (existing.text == version.definition.text || target.canonical_text(&existing).await? == text);
        if !is_same {
            self.conflicts
                .push(format!("{name} has id {id}, which is another schema here: `leat schema show --id {id}`"));
        }
        Ok(())
    }

    /// Adds what a subject lacks to `difference`, and returns whether that is anything.
    async fn compare(
        &mut self,
        name: &'a str,
        subject: &'a Subject,
        target: &SchemaRegistry,
        difference: &mut Difference<'a>,
    ) -> Result<bool> {
        let mut existing: BTreeMap<i32, bool> = match list::versions(target, name, Deleted::Include).await {
            Err(error) if is_missing(&error) => BTreeMap::new(),
            versions => versions?.into_iter().collect(),
        };
        let (mut has_missing, mut has_deletions) = (false, false);
        for Entry { version, is_deleted } in &subject.versions {
            let number = version.version;
            let is_deleted_here = existing.remove(&number);
            if *is_deleted && is_deleted_here != Some(true) {
                has_deletions |= difference.undeleted.insert(key(version));
            }
            let Some(is_deleted_here) = is_deleted_here else {
                has_missing |= difference.missing.insert(key(version));
                continue;
            };
            let id = target.version(name, Version::Number(number), Deleted::Include).await?.id;
            if id != version.id {
                self.conflicts
                    .push(format!("{name} version {number} has id {} in the source, but {id} here", version.id));
            } else if is_deleted_here && !is_deleted {
                self.conflicts.push(format!("{name} version {number} is soft-deleted here, but not in the source"));
            }
        }
        // An extra version that is soft-deleted has been deleted permanently in the source.
        if let Some((number, _)) = existing.iter().find(|(_, is_deleted)| has_missing && !**is_deleted) {
            self.conflicts.push(format!("{name} has a version {number} here that the source does not have"));
        }
        let config = target.config(Some(name)).await?;
        if let Some(setting) = contradiction(&subject.config, &config) {
            self.config_conflict(name, &setting);
        }
        let needs_config = !subject.config.is_empty() && (has_deletions || !is_subset(&subject.config, &config));
        if needs_config {
            difference.configs.push(Step::Configure(Some(name), &subject.config));
        }
        Ok(has_missing || has_deletions || needs_config)
    }

    /// The global configuration is replaced only if it applies to no subjects but the source's.
    async fn compare_global_config(
        &mut self,
        snapshot: &'a Snapshot,
        target: &SchemaRegistry,
        difference: &mut Difference<'a>,
    ) -> Result<()> {
        let config = target.config(None).await?;
        if is_subset(&snapshot.config, &config) {
            return Ok(());
        }
        let other = target.subjects(Deleted::Exclude).await?.into_iter().find(|it| !snapshot.subjects.contains_key(it));
        if let (Some(other), Some(setting)) = (other, contradiction(&snapshot.config, &config)) {
            self.config_conflict(&format!("the global configuration, which also applies to {other},"), &setting);
        }
        difference.configs.push(Step::Configure(None, &snapshot.config));
        Ok(())
    }

    fn config_conflict(&mut self, name: &str, setting: &str) {
        if !self.overwrites_configs {
            let remedy = "--overwrite-configs takes the former, and --skip-configs keeps the latter";
            self.conflicts.push(format!("{name} has {setting}: {remedy}"));
        }
    }

    /// Orders the versions so that each follows its references and its subject's earlier versions.
    fn order(&mut self, snapshot: &'a Snapshot, difference: &Difference<'a>) {
        let mut queues: Vec<VecDeque<&SubjectVersion>> =
            snapshot.subjects.values().map(|it| it.versions.iter().map(|entry| &entry.version).collect()).collect();
        let (mut done, mut deletions) = (HashSet::new(), Vec::new());
        loop {
            let done_before = done.len();
            for queue in &mut queues {
                while let Some(&version) = queue.front().filter(|it| references(it).all(|it| done.contains(&it))) {
                    queue.pop_front();
                    done.insert(key(version));
                    if difference.missing.contains(&key(version)) {
                        self.steps.push(Step::Import(version));
                    }
                    if difference.undeleted.contains(&key(version)) {
                        deletions.push(Step::SoftDelete(version));
                    }
                }
            }
            queues.retain(|queue| !queue.is_empty());
            if done.len() == done_before {
                break;
            }
        }
        // A version can be deleted only after those that reference it.
        self.steps.extend(deletions.into_iter().rev());
        for SubjectVersion { subject, version, .. } in queues.iter().filter_map(VecDeque::front) {
            self.conflicts.push(format!("{subject} version {version} has references that are missing or form a cycle"));
        }
    }
}

/// The properties in a schema's metadata. Registries differ in whether they return empty ones.
fn properties(schema: &SchemaDefinition) -> Option<&Config> {
    schema.metadata.as_ref()?["properties"].as_object().filter(|properties| !properties.is_empty())
}

fn is_subset(source: &Config, target: &Config) -> bool {
    source.iter().all(|(key, value)| target.get(key) == Some(value))
}

/// Describes a setting that both have, with different values.
fn contradiction(source: &Config, target: &Config) -> Option<String> {
    source.iter().find_map(|(key, value)| {
        let other = target.get(key).filter(|other| *other != value)?;
        Some(format!("{key} {value} in the source, but {other} here"))
    })
}
