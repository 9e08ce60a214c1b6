//! Alters configurations. Log levels are local to this broker; all other configurations are stored
//! in the cluster metadata.

use leat_authorizer::operation::{AlterConfigs, ClusterAction};
use leat_authorizer::{Authorized, Authorizer, Caller, HasAclResource};
use leat_config::Config;
use leat_metadata::Image;
use leat_metadata::acl::Resource;
use leat_metadata::record::ConfigEntry;
use leat_node::loggers;
use serde_json::json;

use super::target::{self, Target};
use super::{ConfigResource, ResourceType};
use crate::audit::Changes;
use crate::duplicates::duplicates;
use crate::plan::{Change, Plan};
use crate::service::errors;
use crate::{Admin, Error, Result};

/// What happens to the keys that an alteration does not name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AlterMode {
    /// They keep their values.
    Incremental,
    /// They revert to their defaults.
    Replace,
}

/// An operation on one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigOperation {
    Set,
    Delete,
    Append,
    Subtract,
    /// An operation that this release does not know, with its id.
    Unknown(i8),
}

impl ConfigOperation {
    /// Converts Kafka's wire value to an operation.
    pub fn from_id(id: i8) -> Self {
        match id {
            0 => Self::Set,
            1 => Self::Delete,
            2 => Self::Append,
            3 => Self::Subtract,
            other => Self::Unknown(other),
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub struct ConfigChange<'a> {
    pub key: &'a str,
    pub operation: ConfigOperation,
    pub value: Option<&'a str>,
}

/// The changes to one resource. They apply together or not at all.
#[derive(Debug, Clone)]
pub struct ConfigAlteration<'a> {
    pub resource: ConfigResource<'a>,
    pub changes: Vec<ConfigChange<'a>>,
}

impl HasAclResource for ConfigAlteration<'_> {
    fn resource(&self) -> (Resource, &str) {
        self.resource.resource()
    }
}

/// An authorized alteration, of a configuration in the metadata (`Stored`) or of log levels
/// (`Loggers`).
#[derive(Debug)]
pub(crate) enum Entry<'a> {
    Stored(Authorized<AlterConfigs, &'a ConfigAlteration<'a>>),
    Loggers(Authorized<ClusterAction, &'a ConfigAlteration<'a>>),
}

impl Admin<'_> {
    /// Alters configurations, and returns one result per alteration. Needs AlterConfigs on the
    /// topic, group or cluster; log levels need ClusterAction.
    pub async fn alter_configs(
        self,
        caller: &Caller,
        alterations: &[ConfigAlteration<'_>],
        mode: AlterMode,
        validate_only: bool,
    ) -> Vec<Result<()>> {
        let mut entries = self.with_authorizer(caller, |authorizer| authorize(authorizer, alterations));
        let mut changes = Changes::default();
        // Log levels do not wait for other metadata changes: they help to debug a stuck cluster.
        for entry in entries.iter_mut().filter(|_| mode == AlterMode::Incremental) {
            if let Ok(Entry::Loggers(alteration)) = entry
                && let Err(error) = self.alter_loggers(alteration, validate_only, &mut changes)
            {
                *entry = Err(error);
            }
        }
        let config = self.server.config();
        let build_plan = |image: &_| plan(image, &config, &entries, mode).validate_only(validate_only);
        let results = if entries.iter().flatten().all(|entry| matches!(entry, Entry::Loggers(_))) {
            build_plan(&self.server.image()).finish(Ok(Vec::new()))
        } else {
            self.commit(&mut changes, build_plan).await
        };
        let operation = if mode == AlterMode::Replace { "AlterConfigs" } else { "IncrementalAlterConfigs" };
        let names = alterations.iter().flat_map(|alteration| {
            alteration.changes.iter().map(|change| format!("{:.255} {:.255}", alteration.resource.name, change.key))
        });
        self.audit(caller, operation, names, errors(&results), changes);
        results
    }

    fn alter_loggers(
        &self,
        alteration: &Authorized<ClusterAction, &ConfigAlteration<'_>>,
        validate_only: bool,
        changes: &mut Changes,
    ) -> Result<()> {
        let (node_id, local_id) =
            (target::broker_id(&self.server.image(), alteration.resource.name)?, self.server.node_id);
        if node_id != local_id {
            return Err(Error::invalid(format!("Unexpected broker id, expected {local_id}, but received {node_id}")));
        }
        let duplicates = duplicates(alteration.changes.iter().map(|change| change.key));
        let levels = alteration.changes.iter().map(|change| match (change.operation, change.value) {
            _ if duplicates.contains(change.key) => Err(duplicate_keys_error()),
            (ConfigOperation::Set, Some(level)) => Ok((change.key, Some(level))),
            (ConfigOperation::Delete, _) => Ok((change.key, None)),
            (ConfigOperation::Set, None) => Err(target::null_value_error(change.key)),
            _ => Err(Error::invalid("Log levels support only SET (0) and DELETE (1).")),
        });
        let levels = levels.collect::<Result<Vec<_>>>()?;
        loggers::change(&levels, validate_only)?;
        if !validate_only {
            let change = |(logger, level): (&str, Option<&str>)| json!({ "action": "set_log_level", "broker": node_id, "logger": logger, "level": level });
            changes.0.extend(levels.into_iter().map(change));
        }
        Ok(())
    }
}

/// Authorizes each alteration, and returns one entry per alteration. As in Kafka, each occurrence
/// of a duplicate resource is an error.
pub(crate) fn authorize<'a>(
    authorizer: &Authorizer<'_>,
    alterations: &'a [ConfigAlteration<'a>],
) -> Vec<Result<Entry<'a>>> {
    let duplicates = duplicates(alterations.iter().map(|alteration| alteration.resource));
    let entry = |alteration: &'a ConfigAlteration<'a>| {
        let entry = alteration.resource.check_type().and_then(|()| match alteration.resource.kind {
            ResourceType::BrokerLogger => Ok(Entry::Loggers(authorizer.authorize(alteration)?)),
            _ => Ok(Entry::Stored(authorizer.authorize(alteration)?)),
        });
        match duplicates.contains(&alteration.resource) {
            true => Err(Error::invalid("Each resource must appear at most once.")),
            false => entry,
        }
    };
    alterations.iter().map(entry).collect()
}

pub(crate) fn plan(image: &Image, config: &Config, entries: &[Result<Entry<'_>>], mode: AlterMode) -> Plan<()> {
    Plan::for_entries(entries, |entry| match (entry, mode) {
        (Entry::Stored(alteration), _) => plan_one(image, config, alteration, mode),
        (Entry::Loggers(_), AlterMode::Incremental) => Ok(((), Vec::new())),
        (Entry::Loggers(_), AlterMode::Replace) => Err(target::loggers_not_stored_error()),
    })
}

fn plan_one(
    image: &Image,
    config: &Config,
    alteration: &Authorized<AlterConfigs, &ConfigAlteration<'_>>,
    mode: AlterMode,
) -> Result<Change<()>> {
    let target = Target::find(image, alteration.resource)?;
    let current_overrides = target.overrides(image);
    let duplicates = duplicates(alteration.changes.iter().map(|change| change.key));
    let mut entries = Vec::new();
    for &ConfigChange { key, operation, value } in &alteration.changes {
        if duplicates.contains(key) {
            return Err(duplicate_keys_error());
        }
        if let ConfigOperation::Unknown(id) = operation {
            let message = format!("Unknown operation {id} on {key}: 0 sets, 1 deletes, 2 appends, 3 subtracts.");
            return Err(Error::invalid(message));
        }
        entries.push(target.apply_operation(config, &current_overrides, operation, key, value)?);
    }
    if mode == AlterMode::Replace {
        let omitted = current_overrides.keys().filter(|key| alteration.changes.iter().all(|change| change.key != *key));
        entries.extend(omitted.map(|key| ConfigEntry::unset(key)));
    }
    target.check_consistency(image, config, &current_overrides, &entries)?;
    Ok(((), if entries.is_empty() { Vec::new() } else { vec![target.to_record(entries).into()] }))
}

fn duplicate_keys_error() -> Error {
    Error::invalid("Error due to duplicate config keys")
}
