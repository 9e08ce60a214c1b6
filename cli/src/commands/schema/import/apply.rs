//! Writes a plan to the target.
//!
//! Only the subjects that change are put into IMPORT, never the whole registry. So other subjects
//! stay writable, and a run that is killed loses no setting that the next one would have to
//! restore.

use std::collections::HashSet;

use futures_util::FutureExt;
use leat_client::RegistryErrorCode;
use leat_client::schema_registry::{Deleted, SchemaRegistry, SubjectVersion, Version};

use super::plan::{Plan, Step};
use super::snapshot::Config;
use crate::terminal::error::{Context, Error, Result};
use crate::terminal::report;
use crate::terminal::signals::Signals;

/// Runs the steps, and restores the modes even after a failure or a signal.
pub(super) async fn apply(plan: &Plan<'_>, target: &SchemaRegistry) -> Result<()> {
    let mut signals = Signals::catch()?;
    let written = write(plan, target, &mut signals).await;
    let restored = tokio::select! {
        restored = restore_modes(plan, target) => restored,
        _ = signals.next() => Err(Error::Interrupted),
    };
    Error::all([written, restored].into_iter().filter_map(Result::err).collect())
}

async fn write(plan: &Plan<'_>, target: &SchemaRegistry, signals: &mut Signals) -> Result<()> {
    let mut importing = HashSet::new();
    for step in &plan.steps {
        // An abandoned request could set IMPORT after the mode has been restored.
        if signals.next().now_or_never().is_some() {
            return Err(Error::Interrupted);
        }
        match *step {
            Step::Import(version) => {
                let subject = version.subject.as_str();
                if importing.insert(subject) {
                    target.set_mode(Some(subject), "IMPORT", true).await.context(subject)?;
                }
                import(version, target).await.context(format_args!("{subject} version {}", version.version))?;
            }
            Step::SoftDelete(SubjectVersion { subject, version, .. }) => {
                let deleted = target.delete_version(subject, *version, false).await;
                deleted.context(format_args!("deleting {subject} version {version}"))?;
            }
            Step::Configure(subject, config) => {
                let name = format!("the configuration of {}", subject.unwrap_or("the registry"));
                configure(subject, config, target, &name).await.context(&name)?;
            }
        }
    }
    Ok(())
}

/// Reads the version back, because a registry that already has the schema may report success
/// without using the id or the version.
async fn import(version: &SubjectVersion, target: &SchemaRegistry) -> Result<()> {
    target.import(version).await?;
    match target.version(&version.subject, Version::Number(version.version), Deleted::Include).await?.id {
        id if id == version.id => Ok(()),
        id => Err(Error::Failed(format!("the registry stored it with id {id} instead of {}", version.id))),
    }
}

/// Sets each key on its own, because registries differ in which they support. Only the
/// compatibility level is essential; any other key that the target refuses or ignores is reported.
async fn configure(subject: Option<&str>, config: &Config, target: &SchemaRegistry, name: &str) -> Result<()> {
    for (key, value) in config {
        let is_unsupported = |code| key != "compatibility" && code == RegistryErrorCode::OPERATION_NOT_PERMITTED;
        match target.set_config(subject, &Config::from_iter([(key.clone(), value.clone())])).await {
            Err(error) if error.registry_code().is_some_and(is_unsupported) => {}
            result => result?,
        }
    }
    let stored = target.config(subject).await?;
    for (key, value) in config.iter().filter(|(key, value)| **value != false && !stored.contains_key(*key)) {
        report!("note: {name} has {key} {value} in the source, which is not supported here");
    }
    Ok(())
}

async fn restore_modes(plan: &Plan<'_>, target: &SchemaRegistry) -> Result<()> {
    for (&subject, mode) in &plan.modes {
        let restored = match mode {
            Some(mode) => target.set_mode(Some(subject), mode, false).await,
            None => target.delete_mode(subject).await,
        };
        restored.context(format_args!("restoring the mode of {subject}"))?;
    }
    Ok(())
}
