//! Changes of the whole cluster: its feature level, and whether it balances itself.

use leat_cluster_api::Plan;
use leat_metadata::record::{BrokerConfigChanged, ConfigEntry, FeatureSet};
use leat_metadata::{ApiError, Kind, LEAT_FEATURE_NAME, Record, SUPPORTED_LEVELS};
use leat_protocol::ErrorCode;

use super::effect::ReplicaMove;
use super::selection::{all_partitions, is_alive};
use super::warnings::plan_with_warnings;
use super::{PlannedChange, broker_list, count};
use crate::{Cluster, Settings, planner};

const BALANCER_KEY: &str = "leat.balancer.enable";

pub(super) fn raise_feature_level(cluster: Cluster<'_>, requested: Option<u32>) -> Result<PlannedChange, ApiError> {
    let (image, current) = (cluster.image, cluster.image.level());
    let supported = || image.brokers().map(|broker| broker.levels.max_level);
    let newest = supported().max().unwrap_or(0).max(SUPPORTED_LEVELS.max_level);
    if let Some(level) = requested.filter(|level| *level > newest) {
        let message = format!("No broker supports feature level {level}; the highest is {newest}.");
        return Err(ApiError::new(ErrorCode::INVALID_UPDATE_VERSION, message));
    }
    // If an outdated broker allows no higher level, aim for the next one so that the error names it.
    let highest = supported().min().unwrap_or(0).max(current + 1).min(newest);
    let level = requested.unwrap_or(highest);
    if level == current {
        return Ok(PlannedChange::unchanged(format!("The cluster is already at feature level {level}.")));
    }
    let record = Record::from(Kind::FeatureSet(FeatureSet { name: LEAT_FEATURE_NAME.to_owned(), level }));
    image.clone().apply(&record)?;

    let mut warnings =
        vec![format!("This cannot be undone: releases that do not support level {level} can no longer be started.")];
    let down: Vec<i32> = image.brokers().map(|it| it.node_id).filter(|node| !is_alive(cluster, *node)).collect();
    if !down.is_empty() {
        warnings.push(format!("The release of {} is known only from before it went down.", broker_list(down)));
    }
    let summary = format!("Raise the feature level from {current} to {level}.");
    Ok(PlannedChange::new(Plan { summary, warnings, ..Plan::default() }, vec![record]))
}

pub(super) fn set_balancing(cluster: Cluster<'_>, is_enabled: bool) -> Result<PlannedChange, ApiError> {
    let records = balancing_records(cluster, is_enabled);
    if !is_enabled {
        let summary = match records.is_empty() {
            true => "Automatic balancing is already off.",
            false => "Turn automatic balancing off; the moves in progress will finish.",
        };
        return Ok(PlannedChange { records, ..PlannedChange::unchanged(summary) });
    }

    let settings = Settings { is_balancing_enabled: true, ..cluster.settings.clone() };
    let moves = ReplicaMove::from_planner(cluster, planner::balance(Cluster { settings: &settings, ..cluster }));
    let state = if records.is_empty() { "Automatic balancing is on" } else { "Turn automatic balancing on" };
    let summary = match moves.len() {
        0 => format!("{state}; it has nothing to move."),
        number => format!("{state}; it will move {}.", count(number, "partition")),
    };
    let mut plan = plan_with_warnings(cluster, summary, &moves);
    plan.warnings.extend(balancing_warnings(cluster));
    Ok(PlannedChange::new(plan, records))
}

/// Sets the key for the cluster, and removes the overrides of single brokers that contradict it,
/// because any broker can be the one that balances.
fn balancing_records(cluster: Cluster<'_>, is_enabled: bool) -> Vec<Record> {
    let (image, value) = (cluster.image, is_enabled.to_string());
    let record = |node_id, entry| Kind::BrokerConfigChanged(BrokerConfigChanged { node_id, changes: vec![entry] });
    let is_set = match image.cluster_configs().get(BALANCER_KEY) {
        Some(current) => *current == value,
        None => image.balances_by_default() == is_enabled && cluster.settings.is_balancing_enabled == is_enabled,
    };
    let contradicts = |node: &i32| {
        image.broker_configs(*node).and_then(|configs| configs.get(BALANCER_KEY)).is_some_and(|own| *own != value)
    };
    let overrides = image.configured_brokers().filter(contradicts);
    let removals = overrides.map(|node| record(Some(node), ConfigEntry::unset(BALANCER_KEY)));
    let setting = (!is_set).then(|| record(None, ConfigEntry::set(BALANCER_KEY, &value)));
    setting.into_iter().chain(removals).map(Record::from).collect()
}

fn balancing_warnings(cluster: Cluster<'_>) -> Vec<String> {
    let (image, mut warnings) = (cluster.image, Vec::new());
    if !image.balances_by_default() && !cluster.settings.is_balancing_enabled {
        warnings.push(
            "Replicas that were placed manually below feature level 4 are not pinned, so \
             they may move: run `leat cluster pin` for their topics first."
                .to_owned(),
        );
    }
    let pinned = all_partitions(image).filter(|source| source.partition.is_pinned).count();
    if pinned > 0 {
        warnings.push(format!("{} will not move; see `leat cluster unpin`.", count(pinned, "pinned partition")));
    }
    let is_absent = |node: &i32| !is_alive(cluster, *node) || image.inactive_brokers().any(|it| it.node_id == *node);
    let absent: Vec<i32> = image.brokers().map(|broker| broker.node_id).filter(is_absent).collect();
    if !absent.is_empty() {
        warnings.push(format!(
            "Balancing waits while a broker is down, in maintenance or being decommissioned: {}.",
            broker_list(absent)
        ));
    }
    warnings
}
