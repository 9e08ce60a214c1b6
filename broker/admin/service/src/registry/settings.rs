//! The configuration and the mode of a subject, or of the registry if the subject is `None`.
//! Aliases do not apply here, because an alias is itself part of a configuration.

use leat_authorizer::operation::{AlterConfigs, Describe};
use leat_authorizer::{Caller, Cluster};
use leat_metadata::Kind;
use leat_metadata::record::{SubjectSettings, SubjectSettingsChanged};
use leat_metadata::schemas::Schemas;
use leat_node::schemas::SchemaCache;
use leat_schema::CompatibilityLevel;

use super::{Error, NAME_BYTES_MAX, Registry, Result, check_subject_name};
use crate::Admin;
use crate::audit::Changes;

/// Which changes are permitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    ReadWrite,
    ReadOnly,
    /// As the registry's mode, it also overrides the modes of subjects.
    ReadOnlyOverride,
    /// Schemas are registered with their ids, and without a compatibility check.
    Import,
}

/// A configuration. Its level is always the one in effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    pub compatibility: CompatibilityLevel,
    pub normalize: Option<bool>,
    pub alias: Option<String>,
    pub compatibility_group: Option<String>,
}

/// Changes to a configuration: `None` keeps a value, and `Some(None)` removes it.
#[derive(Debug, Clone, Default)]
pub struct ConfigUpdate {
    pub compatibility: Option<Option<CompatibilityLevel>>,
    pub normalize: Option<Option<bool>>,
    pub alias: Option<Option<String>>,
    pub compatibility_group: Option<Option<String>>,
}

fn own_settings(schemas: &Schemas, subject: Option<&str>) -> SubjectSettings {
    match subject {
        None => schemas.settings().clone(),
        Some(name) => schemas.subject(name).map(|subject| subject.settings.clone()).unwrap_or_default(),
    }
}

fn has_config(settings: &SubjectSettings) -> bool {
    SubjectSettings { mode: None, ..settings.clone() } != SubjectSettings::default()
}

impl Mode {
    /// The name in the REST API.
    pub fn name(self) -> &'static str {
        match self {
            Mode::ReadWrite => "READWRITE",
            Mode::ReadOnly => "READONLY",
            Mode::ReadOnlyOverride => "READONLY_OVERRIDE",
            Mode::Import => "IMPORT",
        }
    }

    /// The mode with this name, in any case.
    pub fn from_name(name: &str) -> Option<Mode> {
        let all = [Mode::ReadWrite, Mode::ReadOnly, Mode::ReadOnlyOverride, Mode::Import];
        all.into_iter().find(|mode| mode.name().eq_ignore_ascii_case(name))
    }

    fn of(settings: &SubjectSettings) -> Option<Mode> {
        settings.mode.as_deref().and_then(Mode::from_name)
    }

    pub(super) fn in_effect(schemas: &Schemas, subject: Option<&str>) -> Mode {
        match Mode::of(schemas.settings()) {
            Some(Mode::ReadOnlyOverride) => Mode::ReadOnlyOverride,
            global => Mode::of(&own_settings(schemas, subject)).or(global).unwrap_or(Mode::ReadWrite),
        }
    }

    pub(super) fn check_writable(self, subject: Option<&str>) -> Result<()> {
        match (self, subject) {
            (Mode::ReadWrite | Mode::Import, _) => Ok(()),
            (_, Some(subject)) => Err(Error::NotPermitted(format!("Subject {subject} is in read-only mode"))),
            (_, None) => Err(Error::NotPermitted("The registry is in read-only mode".to_owned())),
        }
    }

    pub(super) fn check_registration(self, subject: &str, has_id: bool) -> Result<()> {
        self.check_writable(Some(subject))?;
        let reason = match (self == Mode::Import, has_id) {
            (false, true) => "import mode, so the request cannot have an id",
            (true, false) => "read-write mode, so the request needs an id",
            _ => return Ok(()),
        };
        Err(Error::NotPermitted(format!("Subject {subject} is not in {reason}")))
    }
}

impl Config {
    /// The configuration in `own`, with the registry's level if it has none.
    fn of(schemas: &Schemas, own: SubjectSettings) -> Config {
        let level = own.compatibility.as_ref().or(schemas.settings().compatibility.as_ref());
        let compatibility = level.and_then(|name| CompatibilityLevel::from_name(name)).unwrap_or_default();
        Config {
            compatibility,
            normalize: own.normalize,
            alias: own.alias,
            compatibility_group: own.compatibility_group,
        }
    }

    pub(super) fn in_effect(schemas: &Schemas, subject: Option<&str>) -> Config {
        let (own, global) = (Config::of(schemas, own_settings(schemas, subject)), schemas.settings());
        let compatibility_group = own.compatibility_group.or_else(|| global.compatibility_group.clone());
        Config { normalize: own.normalize.or(global.normalize), compatibility_group, ..own }
    }
}

impl Registry<'_> {
    /// A subject's configuration needs Describe. The registry's needs no permission, because it is
    /// in effect for every subject.
    pub fn config(&self, subject: Option<&str>, default_to_global: bool) -> Result<Config> {
        subject.map(|name| self.authorize_name::<Describe>(name)).transpose()?;
        let schemas = self.image.schemas();
        match (subject.filter(|_| !default_to_global), own_settings(schemas, subject)) {
            (None, _) => Ok(Config::in_effect(schemas, subject)),
            (Some(_), own) if has_config(&own) => Ok(Config::of(schemas, own)),
            (Some(name), _) => Err(Error::NoSubjectConfig(name.to_owned())),
        }
    }

    /// Needs the same permission as [`Registry::config`].
    pub fn mode(&self, subject: Option<&str>, default_to_global: bool) -> Result<Mode> {
        subject.map(|name| self.authorize_name::<Describe>(name)).transpose()?;
        let schemas = self.image.schemas();
        match subject.filter(|_| !default_to_global) {
            None => Ok(Mode::in_effect(schemas, subject)),
            Some(name) => {
                Mode::of(&own_settings(schemas, subject)).ok_or_else(|| Error::NoSubjectMode(name.to_owned()))
            }
        }
    }
}

impl Admin<'_> {
    /// Returns the new configuration. Like the other changes of settings, it needs AlterConfigs on
    /// the subject, or on the cluster for the registry's.
    pub async fn update_schema_config(
        self,
        caller: &Caller,
        subject: Option<&str>,
        update: ConfigUpdate,
    ) -> Result<Config> {
        let change = move |schemas: &Schemas, subject: Option<&str>, settings: &mut SubjectSettings| {
            Mode::in_effect(schemas, subject).check_writable(subject)?;
            let ConfigUpdate { compatibility, normalize, alias, compatibility_group } = update.clone();
            if let Some(level) = compatibility {
                settings.compatibility = level.map(|level| level.name().to_owned());
            }
            settings.normalize = normalize.unwrap_or(settings.normalize);
            settings.alias = alias.unwrap_or(settings.alias.take()).filter(|alias| !alias.is_empty());
            let group = compatibility_group.unwrap_or(settings.compatibility_group.take());
            settings.compatibility_group = group.filter(|group| !group.is_empty());
            settings.alias.as_deref().map(check_subject_name).transpose()?;
            if settings.alias.is_some() && subject.is_none() {
                return Err(Error::NotPermitted("Only a subject can have an alias".to_owned()));
            }
            if settings.compatibility_group.as_ref().is_some_and(|group| group.len() > NAME_BYTES_MAX) {
                return Err(Error::NotPermitted(format!("compatibilityGroup is longer than {NAME_BYTES_MAX} bytes")));
            }
            Ok(Config::of(schemas, settings.clone()))
        };
        self.change_settings(caller, "UpdateSchemaConfig", subject, Box::new(change)).await
    }

    /// Returns the configuration that was deleted.
    pub async fn delete_schema_config(self, caller: &Caller, subject: Option<&str>) -> Result<Config> {
        let change = |schemas: &Schemas, subject: Option<&str>, settings: &mut SubjectSettings| {
            if let Some(name) = subject.filter(|_| !has_config(settings)) {
                return Err(Error::SubjectNotFound(name.to_owned()));
            }
            Mode::in_effect(schemas, subject).check_writable(subject)?;
            let only_mode = SubjectSettings { mode: settings.mode.clone(), ..SubjectSettings::default() };
            Ok(Config::of(schemas, std::mem::replace(settings, only_mode)))
        };
        self.change_settings(caller, "DeleteSchemaConfig", subject, Box::new(change)).await
    }

    /// Sets or deletes a mode, and returns the previous one. Without `force`, `Import` is refused if
    /// there are versions.
    pub async fn set_schema_mode(
        self,
        caller: &Caller,
        subject: Option<&str>,
        mode: Option<Mode>,
        force: bool,
    ) -> Result<Option<Mode>> {
        let change = move |schemas: &Schemas, subject: Option<&str>, settings: &mut SubjectSettings| {
            let has_versions = match subject {
                Some(name) => schemas.subject(name).is_some_and(|subject| subject.latest().is_some()),
                None => schemas.subjects("").any(|subject| subject.latest().is_some()),
            };
            if mode == Some(Mode::Import) && Mode::in_effect(schemas, subject) != Mode::Import && has_versions && !force
            {
                return Err(Error::NotPermitted("Cannot import since found existing subjects".to_owned()));
            }
            let previous = Mode::of(settings);
            settings.mode = mode.map(|mode| mode.name().to_owned());
            Ok(previous)
        };
        self.change_settings(caller, "SetSchemaMode", subject, Box::new(change)).await
    }

    async fn change_settings<T: Send + 'static>(
        self,
        caller: &Caller,
        operation: &str,
        subject: Option<&str>,
        change: SettingsChange<T>,
    ) -> Result<T> {
        let (mut changes, name) = (Changes::default(), subject.map(str::to_owned));
        let plan = move |_: &SchemaCache, schemas: &Schemas| {
            let previous = own_settings(schemas, name.as_deref());
            let mut settings = previous.clone();
            let result = change(schemas, name.as_deref(), &mut settings)?;
            let record = SubjectSettingsChanged { subject: name.clone(), revision: schemas.revision(), settings };
            Ok((result, (record.settings != previous).then(|| Kind::SubjectSettingsChanged(Box::new(record)))))
        };
        let commit = async {
            subject.map(check_subject_name).transpose()?;
            let registry = self.registry(caller).await?;
            match subject {
                Some(name) => registry.authorize_name::<AlterConfigs>(name).map(drop)?,
                None => registry.with_authorizer(|it| it.authorize::<AlterConfigs, _>(Cluster).map(drop))?,
            }
            self.change_schemas(&mut changes, plan).await.map(|(result, _)| result)
        };
        let result = commit.await;
        self.audit_schemas(caller, operation, subject, result.as_ref().err(), changes);
        result
    }
}

/// Edits the settings of a subject, and returns the operation's result.
type SettingsChange<T> = Box<dyn Fn(&Schemas, Option<&str>, &mut SubjectSettings) -> Result<T> + Send + Sync>;
