//! UpdateFeatures is atomic, and changes nothing with `validate_only`.

use leat_metadata::LEAT_FEATURE_NAME;
use leat_metadata::record::{BrokerRegistered, Kind};
use leat_protocol::ErrorCode;

use super::{Cluster, codes};
use crate::features::{self, FeatureUpdate};
use crate::plan::Plan;

fn plan(cluster: &Cluster, updates: &[(&str, i16)]) -> Plan<()> {
    let updates: Vec<_> = updates.iter().map(|&(feature, level)| FeatureUpdate { feature, level }).collect();
    let authorized = cluster.authorizer().authorize(leat_authorizer::Cluster).expect("no ACLs");
    features::plan(&authorized, &cluster.image, &updates)
}

#[test]
fn a_feature_level_is_raised_only_if_every_broker_supports_it() {
    let mut cluster = Cluster::with_brokers(0);
    for (node_id, max_supported_level) in [(0, 3), (1, 2)] {
        let record =
            BrokerRegistered { node_id, min_supported_level: 1, max_supported_level, ..BrokerRegistered::default() };
        cluster.image.apply(&Kind::BrokerRegistered(record).into()).expect("registered");
    }
    let dry_run = plan(&cluster, &[(LEAT_FEATURE_NAME, 2)]).validate_only(true);
    assert!(dry_run.records.is_empty());
    assert_eq!(codes(&cluster.apply(dry_run))[0], ErrorCode::NONE);
    assert_eq!(cluster.image.level(), 0);
    let raised = plan(&cluster, &[(LEAT_FEATURE_NAME, 2)]);
    assert_eq!(codes(&cluster.apply(raised))[0], ErrorCode::NONE);
    for rejected in [
        &[(LEAT_FEATURE_NAME, 3)][..],
        &[(LEAT_FEATURE_NAME, -1)],
        &[("metadata.version", 20)],
        &[(LEAT_FEATURE_NAME, 2), ("b", 1)],
    ] {
        let rejected = plan(&cluster, rejected);
        assert!(rejected.records.is_empty());
        assert_eq!(codes(&cluster.apply(rejected))[0], ErrorCode::INVALID_UPDATE_VERSION);
    }
    assert_eq!(cluster.image.level(), 2);
}
