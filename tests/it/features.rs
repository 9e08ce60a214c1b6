//! The cluster's feature level: told by ApiVersions, raised by UpdateFeatures, and known to whoever wants to be a broker of it.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use leat_protocol::ErrorCode;
use leat_protocol::messages::{ApiVersionsRequest, FeatureUpdateKey, UpdateFeaturesRequest, UpdateFeaturesResponse};

use crate::harness::{Cluster, Connection, skip_unless_leat, target};

const LEVEL: &str = "leat.version";

pub(crate) fn raise(connection: &mut Connection, level: i16, validate_only: bool) -> UpdateFeaturesResponse {
    let update = FeatureUpdateKey { feature: LEVEL.into(), max_version_level: level, ..Default::default() };
    let request = UpdateFeaturesRequest { feature_updates: vec![update], validate_only, ..Default::default() };
    connection.call(1, &request)
}

/// What a broker speaks, from and to, and the cluster's level.
pub(crate) fn levels(connection: &mut Connection) -> (i16, i16, i16) {
    let request = ApiVersionsRequest {
        client_software_name: "leat-tests".into(),
        client_software_version: "1".into(),
        ..ApiVersionsRequest::default()
    };
    let told = connection.call(4, &request);
    assert!(told.finalized_features_epoch > 0, "{told:?}");
    let spoken = told.supported_features.iter().find(|feature| *feature.name == *LEVEL).expect("what it speaks");
    let level = told.finalized_features.iter().find(|feature| *feature.name == *LEVEL).expect("the cluster's level");
    (spoken.min_version, spoken.max_version, level.max_version_level)
}

#[test]
fn a_new_cluster_is_at_the_newest_level_and_neither_sinks_nor_rises_past_its_brokers() {
    if skip_unless_leat("a_new_cluster_is_at_the_newest_level_and_neither_sinks_nor_rises_past_its_brokers") {
        return;
    }
    let mut connection = target().connect();
    let (_, newest, level) = levels(&mut connection);
    assert_eq!(newest, level);
    assert_eq!(raise(&mut connection, level, false).error_code, ErrorCode::NONE, "where it is already");
    for (wanted, reason) in [(level + 1, "speaks feature levels"), (level - 1, "be lowered"), (0, "be lowered")] {
        for validate_only in [true, false] {
            let refused = raise(&mut connection, wanted, validate_only);
            assert_eq!(refused.error_code, ErrorCode::INVALID_UPDATE_VERSION);
            let said = refused.error_message.expect("a reason");
            assert!(said.contains(reason), "{said}");
        }
    }
    assert_eq!(levels(&mut connection).2, level);
}

/// Consoles tell the release by it.
#[test]
fn kafkas_release_is_among_the_features() {
    let request = ApiVersionsRequest {
        client_software_name: "leat-tests".into(),
        client_software_version: "1".into(),
        ..ApiVersionsRequest::default()
    };
    let told = target().connect().call(3, &request);
    let supported =
        told.supported_features.iter().find(|feature| &*feature.name == "metadata.version").expect("a range");
    let finalized =
        told.finalized_features.iter().find(|feature| &*feature.name == "metadata.version").expect("a level");
    let level = finalized.max_version_level;
    // 4.0-IV3
    assert!(level >= 25 && (supported.min_version..=supported.max_version).contains(&level), "{told:?}");
}

/// The first frame of a broker's connection, as every release reads it: its feature levels from 9 to 9.
fn hello(purpose: u8) -> Vec<u8> {
    let head = [0x08, 9, 0x18, 7, 0x28, purpose, 0x48, 9];
    let lengths = [4 + head.len() as u32, head.len() as u32].map(u32::to_be_bytes).concat();
    [&lengths[..], &head].concat()
}

#[test]
fn a_broker_that_does_not_speak_the_clusters_level_is_told_why_and_what_to_do() {
    if skip_unless_leat("a_broker_that_does_not_speak_the_clusters_level_is_told_why_and_what_to_do") {
        return;
    }
    let cluster = Cluster::start(1, &[]);
    let mut stranger = TcpStream::connect(cluster.peer_address(1)).expect("a connection");
    stranger.set_read_timeout(Some(Duration::from_secs(30))).expect("a timeout");
    stranger.write_all(&hello(1)).expect("the broker reads");
    let mut answer = Vec::new();
    stranger.read_to_end(&mut answer).expect("an answer, and the end");
    let answer = String::from_utf8_lossy(&answer);
    assert!(answer.contains("node 7 speaks feature levels 9 to 9, the cluster is at 4: start an older"), "{answer}");
}
