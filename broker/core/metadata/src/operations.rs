//! What operators have decided about brokers and replicas, and the cluster must respect when it
//! moves replicas by itself.

use super::apply::{Outcome, RecordError, partition_mut};
use super::image::Image;
use super::record::{BrokerMode, BrokerModeChanged, PartitionsPinned};

/// The node id and mode of each broker, in the order of the ids.
pub type BrokerModes = Vec<(i32, BrokerMode)>;

impl Image {
    /// A broker's mode; `Active` also for an unknown broker.
    pub fn broker_mode(&self, node_id: i32) -> BrokerMode {
        self.broker_modes.get(&node_id).map_or(BrokerMode::Active, BrokerModeChanged::mode)
    }

    /// The registered brokers and their modes.
    pub fn broker_modes(&self) -> BrokerModes {
        self.brokers().map(|broker| (broker.node_id, self.broker_mode(broker.node_id))).collect()
    }

    /// The last mode change of each broker that is not active, by node id.
    pub fn inactive_brokers(&self) -> impl Iterator<Item = &BrokerModeChanged> {
        self.broker_modes.values()
    }

    /// Whether an operator has moved replicas off this broker, since its mode last changed or a
    /// partition was last unpinned. If it is empty now, it is probably about to be unregistered.
    pub fn is_vacated(&self, node_id: i32) -> bool {
        self.vacated_brokers.contains(&node_id)
    }

    /// Whether the cluster was created by a release that has the balancer.
    pub fn balances_by_default(&self) -> bool {
        self.balances_by_default
    }

    pub(super) fn change_broker_mode(&mut self, record: &BrokerModeChanged) -> Result<Outcome, RecordError> {
        let node_id = record.node_id;
        if !self.brokers.contains_key(&node_id) {
            return Err(RecordError::UnknownBroker(node_id));
        }
        let is_other_in_maintenance =
            |other: &BrokerModeChanged| other.node_id != node_id && other.mode() == BrokerMode::Maintenance;
        if record.is_exclusive && self.inactive_brokers().any(is_other_in_maintenance) {
            return Err(RecordError::Invalid("another broker is in maintenance"));
        }
        let remains = |other: &i32| *other != node_id && self.broker_mode(*other) != BrokerMode::Decommissioning;
        if record.mode() == BrokerMode::Decommissioning && !self.brokers.keys().any(remains) {
            return Err(RecordError::Invalid("the last broker cannot be removed"));
        }
        self.forget_mode(node_id);
        if record.mode() != BrokerMode::Active {
            self.broker_modes.insert(node_id, *record);
        }
        Ok(Outcome::Done)
    }

    pub(super) fn forget_mode(&mut self, node_id: i32) {
        self.broker_modes.remove(&node_id);
        self.vacated_brokers.remove(&node_id);
    }

    pub(super) fn pin_partitions(&mut self, record: &PartitionsPinned) -> Result<Outcome, RecordError> {
        let mut topic = self.clone_topic_by_id(&record.topic_id)?;
        for &index in &record.partitions {
            let partition = partition_mut(&mut topic, index)?;
            partition.is_pinned = record.is_pinned;
            if let Some(reassignment) = &mut partition.reassignment {
                reassignment.was_pinned = record.is_pinned;
            }
        }
        if !record.is_pinned {
            self.vacated_brokers.clear();
        }
        self.replace_topic(topic);
        Ok(Outcome::Done)
    }
}

#[cfg(test)]
mod tests;
