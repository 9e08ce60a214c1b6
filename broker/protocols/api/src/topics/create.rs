//! Creates a topic.

use std::collections::BTreeMap;

use leat_admin::MutationOptions;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::configs::{CONFIGS_MAX, ConfigText, check_count};
use super::lookup::NAME_PATTERN;
use crate::administration::{run_to_completion, single};
use crate::call::Call;
use crate::error::Error;
use crate::operation::{Json, NoParameters};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewTopic {
    #[schemars(regex(pattern = NAME_PATTERN))]
    name: String,
    /// By default the broker's `num.partitions`.
    #[schemars(range(min = 1, max = i32::MAX))]
    partition_count: Option<i32>,
    /// By default the broker's `default.replication.factor`.
    #[schemars(range(min = 1, max = i16::MAX))]
    replication_factor: Option<i16>,
    /// Topic configs by name, such as `{"retention.ms": "-1"}`.
    #[serde(default)]
    #[schemars(extend("maxProperties" = CONFIGS_MAX))]
    configs: BTreeMap<String, ConfigText>,
    /// Validates the request, but creates nothing.
    #[serde(default)]
    validate_only: bool,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct CreatedTopic {
    name: String,
    /// Null with `validate_only`.
    id: Option<String>,
    /// Like `replication_factor`, null without DescribeConfigs on the topic.
    partition_count: Option<i32>,
    replication_factor: Option<i16>,
}

pub(super) async fn create(
    call: Call,
    _: NoParameters,
    Json(new): Json<NewTopic>,
) -> Result<Json<CreatedTopic>, Error> {
    check_count(new.configs.len())?;
    for (field, count) in
        [("partition_count", new.partition_count), ("replication_factor", new.replication_factor.map(i32::from))]
    {
        if let Some(count @ ..1) = count {
            return Err(Error::invalid(format!("{field}={count} is below the minimum of 1; omit it for the default")));
        }
    }
    run_to_completion(async move {
        let topics = [leat_admin::topics::NewTopic {
            name: &new.name,
            partitions: new.partition_count.unwrap_or(-1),
            replication_factor: new.replication_factor.unwrap_or(-1),
            assignments: Vec::new(),
            configs: new.configs.iter().map(|(key, value)| (key.as_str(), Some(value.0.as_str()))).collect(),
            ..Default::default()
        }];
        let options = MutationOptions { validate_only: new.validate_only, permissive_quota: false };
        let results = call.admin_service().create_topics(call.caller(), &topics, options).await.results;
        let created = single(results.into_iter().map(|(_, result)| result))?;
        Ok(Json(CreatedTopic {
            name: new.name.clone(),
            id: (!new.validate_only).then(|| created.id.to_string()),
            partition_count: created.settings.as_ref().map(|settings| settings.partitions),
            replication_factor: created.settings.as_ref().map(|settings| settings.replication_factor),
        }))
    })
    .await
}
