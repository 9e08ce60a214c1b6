//! Chooses the voters of the metadata: an odd number up to five, spread over the racks, unless an
//! operator has pinned them (docs/internals/metadata.md).

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::apply::{Outcome, RecordError};
use super::image::Image;
use super::level::INTEGRITY_LEVEL;
use super::partition::{Partition, Replica};
use super::record::{Kind, MetadataReplica, Record, VotersChanged, VotersPinned};

/// The maximum number of metadata voters.
pub const METADATA_VOTERS_MAX: usize = 5;

/// The fewest voters that tolerate a failure.
const REDUNDANT_VOTERS_MIN: usize = 3;

/// The number of voters among this many brokers. One more would not tolerate more failures.
fn voter_count(brokers: usize) -> usize {
    brokers.saturating_sub((brokers + 1) % 2).min(METADATA_VOTERS_MAX)
}

fn nodes(replicas: &[Replica]) -> Vec<i32> {
    replicas.iter().map(|replica| replica.node_id).collect()
}

impl Image {
    /// The replicas of the metadata, which are its initial voters until they first change.
    pub fn metadata_or(&self, initial_voters: &[MetadataReplica]) -> Cow<'_, Partition> {
        if !self.metadata.replicas.is_empty() {
            return Cow::Borrowed(&self.metadata);
        }
        let replicas = initial_voters.iter().map(|voter| Replica { id: voter.replica_id, node_id: voter.node_id });
        Cow::Owned(Partition::new(replicas.collect()))
    }

    /// The voters that an operator has chosen; empty once one of them is removed from the cluster.
    pub fn pinned_voters(&self) -> &[i32] {
        if self.pinned_voters.iter().all(|node| self.brokers.contains_key(node)) { &self.pinned_voters } else { &[] }
    }

    /// The racks without which a Raft group on these brokers has no majority. Brokers without a
    /// rack count as one rack.
    pub fn critical_racks(&self, nodes: &[i32]) -> BTreeSet<Option<&str>> {
        let is_critical = |node: &&i32| self.count_in_rack_of(**node, nodes) * 2 >= nodes.len();
        nodes.iter().filter(is_critical).map(|node| self.rack_of(*node)).collect()
    }

    /// The voters if only these brokers remain, which are listed with the current voters first.
    pub fn voters_among(&self, brokers: &[i32]) -> Vec<i32> {
        let count = voter_count(brokers.len());
        match self.pinned_voters() {
            // Records are applied with this, and earlier releases ignore racks.
            _ if self.level() < INTEGRITY_LEVEL => brokers[..count].to_vec(),
            pinned @ [_, ..] if pinned.iter().all(|node| brokers.contains(node)) => pinned.to_vec(),
            _ => self.choose_voters(&[], brokers.to_vec(), Vec::new(), count),
        }
    }

    /// The record that changes the voters, if they should change. A broker that is `down` does not
    /// become a voter, and one that is `lost` is replaced if possible.
    pub fn plan_voters(&self, initial_voters: &[MetadataReplica], down: &[i32], lost: &[i32]) -> Option<Record> {
        let metadata = self.metadata_or(initial_voters);
        let (current, has_racks) = (nodes(&metadata.replicas), self.has_racks());
        // An initial voter may never have started, and a broker's rack is unknown until it registers.
        let is_known = |node: i32| self.broker(node).is_some_and(|broker| !has_racks || broker.levels.max_level > 0);
        let is_up = |node: &i32| !down.contains(node) && is_known(*node);
        let up_count = current.iter().filter(|node| is_up(node)).count();
        let is_changing = metadata.reassignment.is_some();
        if is_changing && up_count == current.len() {
            return None;
        }
        // A change needs a majority of the new voters. If that is down, replace them at once.
        let lost = if is_changing && up_count * 2 <= current.len() { down } else { lost };
        let is_eligible = |node: &i32| is_up(node) || metadata.adding().all(|added| added.node_id != *node);
        let (lost, mut candidates): (Vec<i32>, Vec<i32>) =
            current.iter().copied().filter(is_eligible).partition(|node| lost.contains(node));
        // A loss alone does not reduce the number of voters: commits must reach as many disks.
        let count_min = voter_count(candidates.len() + lost.len());
        candidates.sort_by_key(|node| !is_up(node));
        candidates.extend(nodes(&metadata.observers).into_iter().filter(is_up));
        let count = voter_count(candidates.len()).max(count_min);
        let nodes = self.choose_voters(self.pinned_voters(), candidates, lost, count);

        let is_unchanged = nodes.len() == current.len() && nodes.iter().all(|node| current.contains(node));
        let demotes_live_voter = current.iter().any(|node| is_up(node) && !nodes.contains(node));
        let is_risky = !is_changing && demotes_live_voter && !nodes.iter().all(is_up);
        if is_unchanged || is_risky || self.keeps_initial_voters(&current, &nodes) {
            return None;
        }
        Some(Kind::VotersChanged(VotersChanged { nodes, initial_voters: initial_voters.to_vec() }).into())
    }

    /// Two or four initial voters all keep their vote, unless fewer would survive the loss of a rack.
    fn keeps_initial_voters(&self, current: &[i32], chosen: &[i32]) -> bool {
        let has_reason = current.len() > METADATA_VOTERS_MAX
            || !self.pinned_voters().is_empty()
            || self.tolerates_more(chosen, current);
        self.metadata.replicas.is_empty() && !has_reason
    }

    /// Takes the pinned candidates, then repeatedly the first candidate of the least used racks, and
    /// lost brokers last. Pins override `count`.
    fn choose_voters(&self, pinned: &[i32], mut candidates: Vec<i32>, lost: Vec<i32>, count: usize) -> Vec<i32> {
        let available = candidates.len() + lost.len();
        let count = if pinned.is_empty() { count } else { voter_count(pinned.len().min(available)) };
        let mut voters = Vec::new();
        while voters.len() < count {
            let rank = |node: &i32| (!pinned.contains(node), self.count_in_rack_of(*node, &voters));
            let Some(best) = candidates.iter().copied().min_by_key(rank) else { break };
            candidates.retain(|node| *node != best);
            voters.push(best);
        }
        voters.extend(lost);
        voters.truncate(count);
        if pinned.is_empty() && voters.get(..REDUNDANT_VOTERS_MIN).is_some_and(|it| self.tolerates_more(it, &voters)) {
            voters.truncate(REDUNDANT_VOTERS_MIN);
        }
        voters
    }

    /// Whether `voters` survive the loss of any rack, and `others` do not.
    fn tolerates_more(&self, voters: &[i32], others: &[i32]) -> bool {
        self.critical_racks(voters).is_empty() && !self.critical_racks(others).is_empty()
    }

    fn rack_of(&self, node: i32) -> Option<&str> {
        self.broker(node)?.rack.as_deref()
    }

    fn count_in_rack_of(&self, node: i32, nodes: &[i32]) -> usize {
        let rack = self.rack_of(node);
        nodes.iter().filter(|other| self.rack_of(**other) == rack).count()
    }

    fn has_racks(&self) -> bool {
        self.brokers().any(|broker| broker.rack.is_some())
    }

    /// Adds a new broker's replica. Its rack is not known yet, so where racks or pins decide, the
    /// choice is left to [`Image::plan_voters`].
    pub(super) fn add_metadata_replica(&mut self, replica: Replica) {
        let members = [&self.metadata.replicas[..], &self.metadata.observers[..], &[replica][..]].concat();
        let is_deferred = self.level() >= INTEGRITY_LEVEL && (self.has_racks() || !self.pinned_voters().is_empty());
        let voters = if is_deferred { nodes(&self.metadata.replicas) } else { self.voters_among(&nodes(&members)) };
        self.assign_votes(members, &voters);
    }

    pub(super) fn remove_metadata_replica(&mut self, node_id: i32) {
        let removed = self.metadata.replica_on(node_id);
        let mut members = [&self.metadata.replicas[..], &self.metadata.observers[..]].concat();
        members.retain(|replica| replica.node_id != node_id);
        let voters = self.voters_among(&nodes(&members));
        self.assign_votes(members, &voters);
        if let (Some(removed), Some(reassignment)) = (removed, &mut self.metadata.reassignment)
            && !reassignment.leaving.contains(&removed)
        {
            reassignment.leaving.push(removed);
        }
    }

    pub(super) fn change_voters(
        &mut self,
        voters: &[i32],
        initial_voters: &[MetadataReplica],
    ) -> Result<Outcome, RecordError> {
        let metadata = self.metadata_or(initial_voters).into_owned();
        let members = [metadata.replicas, metadata.observers].concat();
        if voters.is_empty() || members.iter().filter(|it| voters.contains(&it.node_id)).count() != voters.len() {
            return Err(RecordError::Invalid("a voter has no replica"));
        }
        self.init_metadata_replicas(initial_voters);
        self.assign_votes(members, voters);
        Ok(Outcome::Done)
    }

    pub(super) fn pin_voters(&mut self, record: &VotersPinned) -> Result<Outcome, RecordError> {
        if let Some(unknown) = record.nodes.iter().find(|node| self.broker(**node).is_none()) {
            return Err(RecordError::UnknownBroker(*unknown));
        }
        self.pinned_voters.clone_from(&record.nodes);
        Ok(Outcome::Done)
    }

    /// Makes the members on these brokers the voters, and all others observers.
    fn assign_votes(&mut self, members: Vec<Replica>, voters: &[i32]) {
        let (voters, observers) = members.into_iter().partition(|replica| voters.contains(&replica.node_id));
        self.metadata.observers = observers;
        self.metadata.reassign(voters);
    }
}

#[cfg(test)]
mod tests;
