//! The cluster's feature level: reported by ApiVersions, raised by UpdateFeatures, and checked when
//! a broker joins.

use std::io::{Read, Write};
use std::net::TcpStream;

use leat_protocol::ErrorCode;
use leat_protocol::messages::{ApiVersionsRequest, FeatureUpdateKey, UpdateFeaturesRequest, UpdateFeaturesResponse};

use crate::harness::{Cluster, Connection, TIMEOUT, skip_unless_leat, target};

const FEATURE_NAME: &str = "leat.version";

pub(crate) fn update_feature_level(
    connection: &mut Connection,
    level: i16,
    validate_only: bool,
) -> UpdateFeaturesResponse {
    let update = FeatureUpdateKey { feature: FEATURE_NAME.into(), max_version_level: level, ..Default::default() };
    let request = UpdateFeaturesRequest { feature_updates: vec![update], validate_only, ..Default::default() };
    connection.call(1, &request)
}

/// The broker's minimum and maximum supported levels, and the cluster's level.
pub(crate) fn levels(connection: &mut Connection) -> (i16, i16, i16) {
    let request = ApiVersionsRequest {
        client_software_name: "leat-tests".into(),
        client_software_version: "1".into(),
        ..ApiVersionsRequest::default()
    };
    let response = connection.call(4, &request);
    assert!(response.finalized_features_epoch > 0, "{response:?}");
    let supported =
        response.supported_features.iter().find(|feature| *feature.name == *FEATURE_NAME).expect("the supported range");
    let level =
        response.finalized_features.iter().find(|feature| *feature.name == *FEATURE_NAME).expect("the cluster's level");
    (supported.min_version, supported.max_version, level.max_version_level)
}

#[test]
fn new_cluster_has_the_newest_level_and_rejects_lower_or_unsupported_ones() {
    if skip_unless_leat("new_cluster_has_the_newest_level_and_rejects_lower_or_unsupported_ones") {
        return;
    }
    let mut connection = target().connect();
    let (_, newest, level) = levels(&mut connection);
    assert_eq!(newest, level);
    assert_eq!(
        update_feature_level(&mut connection, level, false).error_code,
        ErrorCode::NONE,
        "raising to the current level"
    );
    for (requested, reason) in [(level + 1, "supports feature levels"), (level - 1, "be lowered"), (0, "be lowered")] {
        for validate_only in [true, false] {
            let rejected = update_feature_level(&mut connection, requested, validate_only);
            assert_eq!(rejected.error_code, ErrorCode::INVALID_UPDATE_VERSION);
            let message = rejected.error_message.expect("a reason");
            assert!(message.contains(reason), "{message}");
        }
    }
    assert_eq!(levels(&mut connection).2, level);
}

/// Web consoles derive the Kafka release from this feature.
#[test]
fn metadata_version_is_among_the_supported_features() {
    let request = ApiVersionsRequest {
        client_software_name: "leat-tests".into(),
        client_software_version: "1".into(),
        ..ApiVersionsRequest::default()
    };
    let response = target().connect().call(3, &request);
    let supported =
        response.supported_features.iter().find(|feature| &*feature.name == "metadata.version").expect("a range");
    let finalized =
        response.finalized_features.iter().find(|feature| &*feature.name == "metadata.version").expect("a level");
    let level = finalized.max_version_level;
    // 4.0-IV3
    assert!(level >= 25 && (supported.min_version..=supported.max_version).contains(&level), "{response:?}");
}

/// The first frame of a peer connection, in the format that every release reads. It announces
/// feature levels 9 to 9.
fn peer_hello_frame(purpose: u8) -> Vec<u8> {
    let head = [0x08, 9, 0x18, 7, 0x28, purpose, 0x48, 9];
    let lengths = [4 + head.len() as u32, head.len() as u32].map(u32::to_be_bytes).concat();
    [&lengths[..], &head].concat()
}

#[test]
fn broker_without_the_clusters_level_gets_the_reason_and_remedy() {
    if skip_unless_leat("broker_without_the_clusters_level_gets_the_reason_and_remedy") {
        return;
    }
    let cluster = Cluster::start(1, &[]);
    let mut peer = TcpStream::connect(cluster.peer_address(1)).expect("a connection");
    peer.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    peer.write_all(&peer_hello_frame(1)).expect("the broker reads");
    let mut response = Vec::new();
    peer.read_to_end(&mut response).expect("a response, then EOF");
    let response = String::from_utf8_lossy(&response);
    assert!(
        response.contains("node 7 supports feature levels 9 to 9, the cluster is at 6: start an older"),
        "{response}"
    );
}
