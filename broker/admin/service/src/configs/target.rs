//! A configuration resource in the image: its current values, and the record that changes them.

use std::sync::Arc;

use leat_config::key::items;
use leat_config::{Config, Key, Overrides, broker, group, topic};
use leat_metadata::record::{BrokerConfigChanged, ConfigEntry, GroupConfigChanged, Kind, TopicConfigChanged};
use leat_metadata::topics::{check_configs, name};
use leat_metadata::{Image, Topic};
use leat_protocol::ErrorCode;

use super::resource::unknown_type_error;
use super::{ConfigOperation, ConfigResource, ResourceType};
use crate::{Error, Result};

/// A resource whose configuration is stored in the metadata.
#[derive(Debug)]
pub(super) enum Target<'a> {
    Topic(&'a Arc<Topic>),
    /// The cluster-wide defaults for all brokers.
    Cluster,
    Broker(i32),
    /// A group, which need not exist.
    Group(&'a str),
}

impl<'a> Target<'a> {
    pub(super) fn find(image: &'a Image, ConfigResource { kind, name }: ConfigResource<'a>) -> Result<Self> {
        match kind {
            ResourceType::Topic if name.is_empty() => Err(Error::invalid("Default topic resources are not allowed.")),
            ResourceType::Topic => {
                check_topic_name(name)?;
                image.topic(name).map(Target::Topic).ok_or_else(|| {
                    let message = format!("The topic '{name}' does not exist.");
                    Error::rejected(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message)
                })
            }
            ResourceType::Broker if name.is_empty() => Ok(Target::Cluster),
            ResourceType::Broker => broker_id(image, name).map(Target::Broker),
            ResourceType::BrokerLogger => Err(loggers_not_stored_error()),
            ResourceType::Group if name.is_empty() => Err(missing_name_error()),
            ResourceType::Group => Ok(Target::Group(name)),
            ResourceType::ClientMetrics => Err(Error::invalid("Leat does not support client metrics yet.")),
            ResourceType::Unknown(id) => Err(unknown_type_error(id)),
        }
    }

    /// The values that are set on the resource itself.
    pub(super) fn overrides(&self, image: &Image) -> Overrides {
        match self {
            Self::Topic(topic) => topic.configs.clone(),
            Self::Cluster => image.cluster_configs().clone(),
            Self::Broker(node_id) => image.broker_configs(*node_id).cloned().unwrap_or_default(),
            Self::Group(name) => image.group_configs(name).clone(),
        }
    }

    /// Validates a value for this resource and returns its canonical form.
    fn validate_value(&self, config: &Config, key: &str, value: &str) -> Result<String> {
        if let Self::Group(_) = self {
            return group::check(key, value, config).map_err(invalid_config);
        }
        if let Self::Topic(_) = self {
            return topic::check(key, value).map_err(invalid_config);
        }
        let Some(definition) = broker::key(key) else {
            let hint = leat_config::suggest_broker_key(key);
            return Err(invalid_config(format!("Unknown broker config name: {key}{hint}")));
        };
        let value = definition
            .check(value)
            .map_err(|problem| Error::invalid(format!("Invalid value {value} for configuration {key}: {problem}")))?;
        match definition.is_dynamic() {
            true => Ok(value),
            false => Err(Error::invalid(format!("Cannot update these configs dynamically: [{key}]"))),
        }
    }

    /// The key's definition and its current value, which APPEND and SUBTRACT need.
    fn current_value(&self, config: &Config, overrides: &Overrides, key: &str) -> Option<(&'static Key, String)> {
        if let Self::Topic(_) | Self::Group(_) = self {
            let definition = topic::key(key).or_else(|| group::key(key))?;
            return Some((&definition.key, config.topic_value(definition, overrides).0));
        }
        let definition = broker::key(key)?;
        let overridden = overrides.get(key).cloned();
        Some((definition, overridden.unwrap_or_else(|| config.value(definition).0.unwrap_or_default().to_owned())))
    }

    /// Computes the entry that results from applying an operation to a key.
    pub(super) fn apply_operation(
        &self,
        config: &Config,
        overrides: &Overrides,
        operation: ConfigOperation,
        key: &str,
        value: Option<&str>,
    ) -> Result<ConfigEntry> {
        if operation == ConfigOperation::Delete {
            return Ok(ConfigEntry::unset(key));
        }
        let value = value.ok_or_else(|| null_value_error(key))?;
        if operation == ConfigOperation::Set {
            return Ok(ConfigEntry::set(key, &self.validate_value(config, key, value)?));
        }
        let Some((definition, current)) = self.current_value(config, overrides, key) else {
            return self.validate_value(config, key, value).map(|value| ConfigEntry::set(key, &value));
        };
        if !definition.kind.is_list() {
            let verb = if operation == ConfigOperation::Append { "APPEND to" } else { "SUBTRACT from" };
            let message = format!("Can't {verb} key {key} because its type is not LIST.");
            return Err(invalid_config(message));
        }
        let operands: Vec<&str> = items(value).collect();
        let mut list: Vec<&str> = items(&current).collect();
        if operation == ConfigOperation::Append {
            for item in operands {
                if !list.contains(&item) {
                    list.push(item);
                }
            }
        } else {
            list.retain(|item| !operands.contains(item));
        }
        Ok(ConfigEntry::set(key, &self.validate_value(config, key, &list.join(","))?))
    }

    /// Checks that the values after `changes` are consistent with each other.
    pub(super) fn check_consistency(
        &self,
        image: &Image,
        config: &Config,
        current_overrides: &Overrides,
        changes: &[ConfigEntry],
    ) -> Result<()> {
        let mut new_overrides = current_overrides.clone();
        for ConfigEntry { key, value } in changes {
            match value {
                Some(value) => new_overrides.insert(key.clone(), value.clone()),
                None => new_overrides.remove(key),
            };
        }
        if let Self::Topic(topic) = self {
            return check_configs(&topic.name, current_overrides, &new_overrides, config)
                .map_err(|error| invalid_config(error.message));
        }
        if matches!(self, Self::Group(_)) {
            return group::check_together(&new_overrides, config).map_err(invalid_config);
        }
        check_default_cleanup_policy(image, changes)?;
        let values = new_overrides.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        config.check_dynamic(values).map_err(|error| Error::invalid(error.to_string()))
    }

    /// Builds the metadata record for these changes.
    pub(super) fn to_record(&self, changes: Vec<ConfigEntry>) -> Kind {
        match self {
            Self::Topic(topic) => {
                Kind::TopicConfigChanged(TopicConfigChanged { topic_id: topic.id.as_bytes().to_vec(), changes })
            }
            Self::Group(name) => Kind::GroupConfigChanged(GroupConfigChanged { group: (*name).to_owned(), changes }),
            Self::Cluster => Kind::BrokerConfigChanged(BrokerConfigChanged { node_id: None, changes }),
            Self::Broker(node_id) => {
                Kind::BrokerConfigChanged(BrokerConfigChanged { node_id: Some(*node_id), changes })
            }
        }
    }
}

/// Rejects compaction as the brokers' default while a tiered topic would inherit it.
fn check_default_cleanup_policy(image: &Image, changes: &[ConfigEntry]) -> Result<()> {
    let policy = changes.iter().find(|change| change.key == "log.cleanup.policy");
    if !policy.and_then(|change| change.value.as_deref()).is_some_and(|value| value.contains("compact")) {
        return Ok(());
    }
    let is_tiered = |topic: &Topic| topic.configs.get("remote.storage.enable").is_some_and(|value| value == "true");
    match image.topics().find(|topic| is_tiered(topic) && !topic.configs.contains_key("cleanup.policy")) {
        Some(_) => Err(invalid_config(
            "A tiered topic cannot be compacted: set cleanup.policy=delete on every topic with \
             remote.storage.enable=true before log.cleanup.policy includes compact.",
        )),
        None => Ok(()),
    }
}

/// The id of the registered broker that a resource names.
pub(super) fn broker_id(image: &Image, name: &str) -> Result<i32> {
    let not_a_number = |_| Error::invalid(format!("Broker id must be an integer, but it is: {name}"));
    let node_id = name.parse().map_err(not_a_number)?;
    if image.broker(node_id).is_none() {
        return Err(Error::invalid(format!("There is no broker {node_id}.")));
    }
    Ok(node_id)
}

pub(super) fn check_topic_name(topic: &str) -> Result<()> {
    name::check(topic).map_err(|reason| Error::rejected(ErrorCode::INVALID_TOPIC_EXCEPTION, reason.to_string()))
}

pub(super) fn missing_name_error() -> Error {
    Error::invalid("The resource must have a name.")
}

pub(super) fn null_value_error(key: &str) -> Error {
    Error::invalid(format!("Null value not supported for : {key}"))
}

pub(super) fn loggers_not_stored_error() -> Error {
    Error::invalid("Log levels can only be changed with IncrementalAlterConfigs.")
}

fn invalid_config(reason: impl ToString) -> Error {
    Error::InvalidConfig(reason.to_string().into())
}
