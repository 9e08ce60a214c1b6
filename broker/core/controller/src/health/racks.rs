//! Racks whose loss would cost the metadata or a partition its majority.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use leat_cluster_api::{Problem, ProblemKind, Severity};
use leat_metadata::{Image, Partition};

use super::problem::{AffectedPartitions, problem};
use super::text::counted;
use super::{Evidence, metadata_partition};

/// The fewest racks, or replicas, of which a majority survives the loss of one.
const REDUNDANT_COUNT_MIN: usize = 3;

/// The number of racks of the brokers that have registered theirs.
pub(crate) fn rack_count(image: &Image) -> usize {
    let registered = image.brokers().filter(|broker| broker.levels.max_level > 0);
    registered.map(|broker| &broker.rack).collect::<BTreeSet<_>>().len()
}

pub(crate) fn rack_name(rack: Option<&str>) -> String {
    rack.map_or("the brokers without a rack".to_owned(), |rack| format!("rack {rack}"))
}

/// Brokers without a rack, if others have one.
pub(crate) fn missing(image: &Image) -> Option<Problem> {
    let brokers = image.brokers().filter(|broker| broker.levels.max_level > 0 && broker.rack.is_none());
    let ids: Vec<_> = brokers.map(|broker| broker.node_id.to_string()).collect();
    let detail = "They count as a rack of their own, so a real rack may get a majority of the replicas or voters.";
    let remedy = "Set `broker.rack` on them, and restart them.";
    let summary = format!("Some brokers have no rack: {}", ids.join(", "));
    (!ids.is_empty() && rack_count(image) > 1).then(|| problem(ProblemKind::MissingRacks, summary, detail, remedy))
}

/// Ignores a cluster in one rack, and unreplicated partitions: neither is meant to survive the loss.
pub(super) fn majorities(evidence: Evidence<'_>) -> Option<Problem> {
    let image = evidence.cluster.image;
    let rack_count = Some(rack_count(image)).filter(|count| *count > 1)?;
    // Many partitions have the same brokers.
    let (mut cache, mut severity) = (HashMap::new(), Severity::Notice);
    let mut critical_racks = |partition: &Partition| {
        let nodes: Vec<i32> = partition.replicas.iter().map(|replica| replica.node_id).collect();
        let racks = cache.entry(nodes).or_insert_with_key(|nodes| image.critical_racks(nodes)).clone();
        if !racks.is_empty() && partition.replicas.len() >= REDUNDANT_COUNT_MIN {
            severity = Severity::Warning;
        }
        racks
    };
    let of_metadata = critical_racks(&metadata_partition(evidence.cluster));
    let mut counts: BTreeMap<_, usize> = of_metadata.iter().map(|rack| (*rack, 0)).collect();
    let mut affected = AffectedPartitions::default();
    for topic in image.topics() {
        for rack in topic.partitions.iter().filter(|it| it.replicas.len() > 1).flat_map(&mut critical_racks) {
            *counts.entry(rack).or_default() += 1;
            affected.add(evidence, topic);
        }
    }
    let (remedy, command) = match () {
        () if counts.is_empty() => return None,
        () if rack_count < REDUNDANT_COUNT_MIN => ("Add a broker in a third rack.", None),
        () if of_metadata.is_empty() => ("Give them three or five replicas, in at least three racks.", Some("balance")),
        () if image.pinned_voters().is_empty() => ("The voters are spread once all brokers are up.", None),
        () => ("Pin voters in other racks, or let the cluster choose them.", Some("voters --auto")),
    };
    let details = counts.iter().map(|(rack, count)| {
        let metadata = of_metadata.contains(rack).then(|| "the metadata".to_owned());
        let groups: Vec<_> = metadata.into_iter().chain((*count > 0).then(|| counted(*count, "partition"))).collect();
        format!("Without {}, {} would be offline.", rack_name(*rack), groups.join(" and "))
    });
    let names: Vec<_> = counts.keys().copied().map(rack_name).collect();
    let summary = format!("The loss of {} would cost a majority", names.join(" or "));
    Some(Problem {
        severity,
        command: command.map(|command| format!("leat cluster {command}")),
        topics: affected.topics,
        ..problem(ProblemKind::RackMajority, summary, details.collect::<Vec<_>>().join(" "), remedy)
    })
}
