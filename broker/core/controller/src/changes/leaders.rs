//! Changes that move leadership and no data: elections, and the start and end of maintenance.

use leat_metadata::record::{BrokerMode, BrokerModeChanged};
use leat_metadata::{ApiError, Kind, Record};

use super::selection::{self, TopicPartition, all_partitions};
use super::{PlannedChange, conflict, count, effect};
use crate::{Cluster, health};

pub(super) fn elect(cluster: Cluster<'_>, selected: &[TopicPartition<'_>]) -> PlannedChange {
    let (mut transfers, mut inactive, mut unavailable) = (Vec::new(), 0, 0);
    for source in selected {
        let Some(preferred) = source.partition.replicas.first().map(|replica| replica.node_id) else { continue };
        match source.leader(cluster) {
            Some(leader) if leader == preferred => {}
            _ if cluster.image.broker_mode(preferred) != BrokerMode::Active => inactive += 1,
            Some(_) if source.is_in_sync(cluster, preferred) => transfers.push((*source, preferred)),
            _ => unavailable += 1,
        }
    }
    let summary = match transfers.len() {
        0 if inactive + unavailable == 0 => "Every partition is led by its preferred replica.".to_owned(),
        0 => "No leadership can be transferred now.".to_owned(),
        number => format!("Transfer the leadership of {} to the preferred replica.", count(number, "partition")),
    };
    let mut plan = effect::of_transfers(cluster, summary, &transfers);
    for (number, reason) in [(unavailable, "is down or not in sync"), (inactive, "is in maintenance or leaving")] {
        if number > 0 {
            plan.warnings.push(format!("Skipped {} whose preferred replica {reason}.", count(number, "partition")));
        }
    }
    PlannedChange { plan, records: Vec::new(), elections: transfers.iter().map(|(source, _)| source.id()).collect() }
}

pub(super) fn start_maintenance(cluster: Cluster<'_>, node: i32, force: bool) -> Result<PlannedChange, ApiError> {
    let image = cluster.image;
    if maintenance_mode(cluster, node)? == BrokerMode::Maintenance {
        return Ok(PlannedChange::unchanged(format!("Broker {node} is already in maintenance.")));
    }
    let in_maintenance = image.inactive_brokers().filter(|other| other.mode() == BrokerMode::Maintenance);
    if let Some(other) = in_maintenance.map(|other| other.node_id).next().filter(|_| !force) {
        return Err(conflict(format!(
            "Broker {other} is in maintenance: end that with `leat cluster maintenance end {other}`, or use --force."
        )));
    }
    let check = health::check_restart(cluster, node);
    if !check.blockers.is_empty() && !force {
        return Err(conflict(format!(
            "It is not safe to stop broker {node}. {} Wait with `leat cluster wait-safe {node}`, or use --force.",
            check.blockers.join(" ")
        )));
    }

    let led = all_partitions(image).filter(|source| source.leader(cluster) == Some(node));
    let successor = |source: &TopicPartition<'_>| {
        let can_lead =
            |other: &i32| image.broker_mode(*other) == BrokerMode::Active && source.is_in_sync(cluster, *other);
        source.nodes().into_iter().filter(|other| *other != node).find(can_lead)
    };
    let transfers: Vec<_> = led.filter_map(|source| Some((source, successor(&source)?))).collect();
    let partitions = count(transfers.len(), "partition");
    let summary = format!("Put broker {node} in maintenance, and transfer its leadership of {partitions}.");
    let mut plan = effect::of_transfers(cluster, summary, &transfers);
    plan.warnings.extend(check.blockers.into_iter().chain(check.outages).chain(check.warnings));
    let record = BrokerModeChanged { is_exclusive: !force, ..mode_change(cluster, node, BrokerMode::Maintenance) };
    Ok(PlannedChange::new(plan, vec![Kind::BrokerModeChanged(record).into()]))
}

pub(super) fn end_maintenance(cluster: Cluster<'_>, node: i32) -> Result<PlannedChange, ApiError> {
    if maintenance_mode(cluster, node)? == BrokerMode::Active {
        return Ok(PlannedChange::unchanged(format!("Broker {node} is not in maintenance.")));
    }
    let returns = |source: &TopicPartition<'_>| {
        source.partition.replicas.first().is_some_and(|preferred| preferred.node_id == node)
            && source.leader(cluster).is_some_and(|leader| leader != node)
    };
    let transfers: Vec<_> = all_partitions(cluster.image).filter(returns).map(|source| (source, node)).collect();
    let partitions = count(transfers.len(), "partition");
    let summary = format!("End the maintenance of broker {node}, which leads {partitions} again once it is in sync.");
    let mut plan = effect::of_transfers(cluster, summary, &transfers);
    if !selection::is_alive(cluster, node) {
        plan.warnings.push(format!(
            "Broker {node} is down. Out of maintenance, it loses its replicas after leat.replica.repair.after.ms."
        ));
    }
    Ok(PlannedChange::new(plan, vec![activation(cluster, node)]))
}

/// The mode of a broker whose maintenance can start or end.
fn maintenance_mode(cluster: Cluster<'_>, node: i32) -> Result<BrokerMode, ApiError> {
    selection::check_broker(cluster.image, node)?;
    match cluster.image.broker_mode(node) {
        BrokerMode::Decommissioning => Err(conflict(format!(
            "Broker {node} is being decommissioned; `leat cluster decommission {node} --cancel` returns it to service."
        ))),
        mode => Ok(mode),
    }
}

pub(super) fn mode_change(cluster: Cluster<'_>, node_id: i32, mode: BrokerMode) -> BrokerModeChanged {
    BrokerModeChanged { node_id, mode: mode.into(), since_ms: cluster.observed.now_ms, ..BrokerModeChanged::default() }
}

/// The record that returns a broker to service.
pub(super) fn activation(cluster: Cluster<'_>, node: i32) -> Record {
    Kind::BrokerModeChanged(mode_change(cluster, node, BrokerMode::Active)).into()
}
