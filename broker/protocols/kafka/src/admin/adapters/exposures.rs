//! A broker's exposures, as a resource of DescribeConfigs, for `leat doctor`.
//!
//! Kafka has no API for them. A resource type of Leat's own keeps them out of what Kafka's tools
//! list, and Kafka and earlier releases reject it with INVALID_REQUEST. The resource's name is the
//! broker's id. Each value is JSON: `brokers` has the ids of all registered brokers, and each
//! `exposure.N` has one object.

use leat_admin::Result;
use leat_admin::configs::ConfigValue;
use leat_admin::exposure::Exposure;
use leat_config::Source;
use serde_json::{Value, json};

use super::Session;

/// Kafka's resource types are powers of two.
pub(super) const RESOURCE_TYPE: i8 = 127;

pub(super) fn describe(session: &Session<'_>, broker: &str) -> Result<Vec<ConfigValue>> {
    let report = session.admin.describe_exposures(session.caller, broker)?;
    let exposures = report.exposures.into_iter().enumerate().map(|(index, Exposure { kind, key, problem, remedy })| {
        let object =
            json!({ "exposed": kind.is_exposed(), "kind": kind.name(), "key": key, "problem": problem, "remedy": remedy });
        entry(format!("exposure.{index}"), &object)
    });
    Ok([entry("brokers".to_owned(), &json!(report.brokers))].into_iter().chain(exposures).collect())
}

fn entry(name: String, value: &Value) -> ConfigValue {
    let value = Some(value.to_string());
    ConfigValue { name, key: None, value, source: Source::Default, synonyms: Vec::new(), read_only: true }
}
