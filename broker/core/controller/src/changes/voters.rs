//! Pins the voters of the metadata. The record only stores the choice: the metadata leader changes
//! the voters, one change at a time.

use leat_cluster_api::Plan;
use leat_metadata::record::VotersPinned;
use leat_metadata::{ApiError, Kind, METADATA_VOTERS_MAX};

use super::{PlannedChange, broker_list, conflict, invalid, selection};
use crate::{Cluster, health};

pub(super) fn pin(cluster: Cluster<'_>, brokers: &[i32]) -> Result<PlannedChange, ApiError> {
    let (image, count) = (cluster.image, brokers.len());
    if count > METADATA_VOTERS_MAX || count > 0 && count.is_multiple_of(2) {
        return Err(invalid(format!("The metadata cannot have {count} voters: name one, three or five brokers.")));
    }
    selection::check_targets(image, brokers)?;
    let mut nodes = brokers.to_vec();
    nodes.sort_unstable();
    let state = |nodes: &[i32]| match nodes {
        [] => "chosen by the cluster".to_owned(),
        _ => format!("pinned to {}", broker_list(nodes.iter().copied())),
    };
    if nodes == image.pinned_voters() {
        return Ok(PlannedChange::unchanged(format!("The metadata voters are {}.", state(&nodes))));
    }
    if let Some(node) = nodes.iter().find(|node| !selection::is_alive(cluster, **node)) {
        return Err(conflict(format!("Broker {node} is down: start it, or choose another voter.")));
    }
    let mut warnings = Vec::new();
    if let [voter] = nodes[..] {
        warnings.push(format!("Broker {voter} will be the only metadata voter: nothing can change without it."));
    } else if health::rack_count(image) > 1 {
        let racks = image.critical_racks(&nodes).into_iter().map(health::rack_name);
        warnings.extend(racks.map(|rack| format!("The loss of {rack} would cost the metadata its majority.")));
    }
    let summary = format!("The metadata voters are {}, and will be {}.", state(image.pinned_voters()), state(&nodes));
    let record = Kind::VotersPinned(VotersPinned { nodes });
    Ok(PlannedChange::new(Plan { summary, warnings, ..Plan::default() }, vec![record.into()]))
}
