//! The configs of a topic.

use std::collections::BTreeMap;

use leat_admin::configs::{
    AlterMode, ConfigAlteration, ConfigChange, ConfigOperation, ConfigResource, ConfigValue, ResourceType,
};
use leat_config::key::{Effect, Kind};
use leat_config::{Config, Overrides, Source, topic};
use leat_metadata::acl::Operation;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::lookup::{TopicParameters, find};
use crate::administration::{rejection, run_to_completion, single};
use crate::call::Call;
use crate::error::Error;
use crate::operation::Json;

/// The most configs in one request. A topic has fewer.
pub(super) const CONFIGS_MAX: usize = 100;

/// The value of a config. A number or a boolean stands for its text.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(from = "ConfigScalar")]
#[schemars(with = "ConfigScalar")]
pub(super) struct ConfigText(pub(super) String);

#[derive(Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected a string, a number or a boolean")]
enum ConfigScalar {
    String(String),
    Number(serde_json::Number),
    Boolean(bool),
}

impl From<ConfigScalar> for ConfigText {
    fn from(scalar: ConfigScalar) -> ConfigText {
        ConfigText(match scalar {
            ConfigScalar::String(text) => text,
            ConfigScalar::Number(number) => number.to_string(),
            ConfigScalar::Boolean(boolean) => boolean.to_string(),
        })
    }
}

#[derive(Serialize, JsonSchema)]
pub(super) struct TopicConfigList {
    /// Sorted by name.
    configs: Vec<TopicConfig>,
}

#[derive(Serialize, JsonSchema)]
struct TopicConfig {
    name: String,
    value: Option<String>,
    source: TopicConfigSource,
    /// The value after a reset: the broker's setting, or else the built-in default.
    default: String,
    /// Kafka's name of the type, such as `long` or `list`.
    #[serde(rename = "type")]
    kind: &'static str,
    /// Such as `ms` or `bytes`.
    unit: Option<&'static str>,
    /// The valid values, in words.
    valid_values: String,
    /// All valid values, if there are few; for a list, those of its items.
    choices: &'static [&'static str],
    /// False for a config that is only accepted for compatibility with Kafka.
    has_effect: bool,
    documentation: &'static str,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum TopicConfigSource {
    Topic,
    /// A dynamic config of the whole cluster.
    Cluster,
    /// A setting of the broker that serves the request.
    Broker,
    Default,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct TopicConfigChange {
    /// The new values by name. Null resets a config, and those that are not named stay as they
    /// are. Either all changes apply, or none.
    #[schemars(extend("maxProperties" = CONFIGS_MAX))]
    configs: BTreeMap<String, Option<ConfigText>>,
    /// Validates the request, but changes nothing.
    #[serde(default)]
    validate_only: bool,
}

impl TopicConfig {
    fn new(ConfigValue { name, value, source, .. }: ConfigValue, broker: &Config) -> Option<TopicConfig> {
        let definition = topic::key(&name)?;
        let key = &definition.key;
        Some(TopicConfig {
            name,
            value,
            source: match source {
                Source::Topic => TopicConfigSource::Topic,
                Source::Cluster => TopicConfigSource::Cluster,
                Source::Default => TopicConfigSource::Default,
                _ => TopicConfigSource::Broker,
            },
            default: broker.topic_value(definition, &Overrides::new()).0,
            kind: key.kind.name(),
            unit: Some(key.unit.describe()).filter(|unit| !unit.is_empty()),
            valid_values: key.kind.describe(),
            choices: match key.kind {
                Kind::Bool => &["true", "false"],
                Kind::Choice(words) | Kind::ChoiceIgnoringCase(words) | Kind::Choices(words) => words,
                _ => &[],
            },
            has_effect: key.effect == Effect::Acts,
            documentation: key.doc,
        })
    }
}

pub(super) fn check_count(count: usize) -> Result<(), Error> {
    match count {
        0..=CONFIGS_MAX => Ok(()),
        _ => Err(Error::invalid(format!("configs has {count} entries; the maximum is {CONFIGS_MAX}"))),
    }
}

pub(super) async fn get(call: Call, parameters: TopicParameters, (): ()) -> Result<Json<TopicConfigList>, Error> {
    let topic = find(&call, Operation::DescribeConfigs, &parameters.topic).await?;
    let resource = ConfigResource { kind: ResourceType::Topic, name: &topic.name };
    let values = call.admin_service().describe_config(call.caller(), resource).map_err(rejection)?;
    let broker = call.server().config();
    let mut configs: Vec<_> = values.into_iter().filter_map(|value| TopicConfig::new(value, &broker)).collect();
    configs.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(Json(TopicConfigList { configs }))
}

pub(super) async fn alter(
    call: Call,
    TopicParameters { topic }: TopicParameters,
    Json(TopicConfigChange { configs, validate_only }): Json<TopicConfigChange>,
) -> Result<(), Error> {
    check_count(configs.len())?;
    run_to_completion(async move {
        let changes = configs.iter().map(|(key, value)| {
            let operation = if value.is_some() { ConfigOperation::Set } else { ConfigOperation::Delete };
            ConfigChange { key, operation, value: value.as_ref().map(|it| it.0.as_str()) }
        });
        let resource = ConfigResource { kind: ResourceType::Topic, name: &topic };
        let alterations = [ConfigAlteration { resource, changes: changes.collect() }];
        let admin = call.admin_service();
        single(admin.alter_configs(call.caller(), &alterations, AlterMode::Incremental, validate_only).await)
    })
    .await
}
