//! Raises the feature level of an older cluster to the lowest at which this release serves. It uses
//! only records that the previous release applies alike, because that may replay them.

use super::image::{Broker, Image};
use super::level::{LEAT_FEATURE_NAME, SERVING_LEVEL_MIN};
use super::record::{AccessControl, AccessControlChanged, BrokerRegistered, FeatureSet, Kind, ProposalId, Record};

impl Image {
    /// Whether the cluster has a level, but one at which this release does not serve.
    pub fn needs_upgrade(&self) -> bool {
        (1..SERVING_LEVEL_MIN).contains(&self.level())
    }

    /// The records of one entry that raises the level; none unless the cluster needs that.
    ///
    /// A broker that has not started yet may be gone for good, and cannot be removed before the
    /// cluster serves. So all count as supporting the level: the handshake rejects any that does not.
    pub fn plan_upgrade(&self) -> Vec<Record> {
        if !self.needs_upgrade() {
            return Vec::new();
        }
        let mut records = Vec::new();
        for broker in self.brokers().filter(|broker| !broker.levels.contains(SERVING_LEVEL_MIN)) {
            let node_id = broker.node_id;
            // This can only be inferred at the old level.
            if let Some(enforced) = self.inferred_access_control(node_id).filter(|it| *it != AccessControl::default()) {
                records.push(once(node_id, 1, Kind::AccessControlChanged(AccessControlChanged { node_id, enforced })));
            }
            let registered =
                BrokerRegistered { max_supported_level: SERVING_LEVEL_MIN, ..Broker::clone(broker).into() };
            records.push(once(node_id, 2, Kind::BrokerRegistered(registered)));
        }
        records
            .push(Kind::FeatureSet(FeatureSet { name: LEAT_FEATURE_NAME.to_owned(), level: SERVING_LEVEL_MIN }).into());
        records
    }
}

/// A record on behalf of a broker. Every proposer gives it the same id, that of a node that cannot
/// exist, so a late entry does not overwrite what the broker has since recorded itself.
fn once(node_id: i32, sequence: u64, kind: Kind) -> Record {
    Record { proposal: Some(ProposalId { node_id: -1 - node_id, process_id: 0, sequence }), ..Record::from(kind) }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::record::{Batch, Endpoint};

    fn register(image: &mut Image, node_id: i32, max_supported_level: u32) {
        let listeners = vec![Endpoint { name: "SASL_SSL".to_owned(), ..Endpoint::default() }];
        let broker = BrokerRegistered { node_id, listeners, max_supported_level, ..BrokerRegistered::default() };
        image.apply(&Kind::BrokerRegistered(broker).into()).unwrap();
    }

    fn old_cluster() -> Image {
        let mut image = Image::default();
        (0..3).for_each(|node_id| register(&mut image, node_id, 4));
        image.apply(&Kind::FeatureSet(FeatureSet { name: LEAT_FEATURE_NAME.to_owned(), level: 4 }).into()).unwrap();
        image
    }

    #[test]
    fn a_late_upgrade_keeps_newer_registrations() {
        let mut image = old_cluster();
        let upgrade = Batch::from(image.plan_upgrade());
        assert!(image.apply_batch(&upgrade).iter().all(Result::is_ok));
        assert_eq!((image.level(), image.plan_upgrade().len()), (5, 0));
        register(&mut image, 1, 6);
        let mut image = Image::from_snapshot(&image.to_snapshot()).unwrap();
        image.apply_batch(&upgrade);
        assert_eq!(image.brokers().map(|broker| broker.levels.max_level).collect::<Vec<_>>(), [5, 6, 5]);
    }

    #[test]
    fn restored_brokers_must_still_authenticate() {
        let brokers = [(1, String::new()), (2, String::new())];
        let mut image = old_cluster().for_new_cluster(&brokers, &BTreeMap::new(), None, 0);
        image.apply_batch(&Batch::from(image.plan_upgrade()));
        assert_eq!(image.level(), 5);
        assert!((1..=2).all(|node| image.is_newly_restored(node) && image.access_control(node).authenticates));
    }
}
