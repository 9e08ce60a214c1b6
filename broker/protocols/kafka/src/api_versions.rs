//! ApiVersions: the APIs and versions that this broker serves. If the client uses an unknown
//! version, the response is in version 0, with UNSUPPORTED_VERSION and the list of supported
//! versions, so that the client can choose. No other API responds in a version other than that of
//! its request.

use bytes::Bytes;
use leat_metadata::{Image, LEAT_FEATURE_NAME, SERVING_LEVEL_MIN, SUPPORTED_LEVELS};
use leat_net::{CloseReason, Reply};
use leat_protocol::Message as _;
use leat_protocol::header::RequestHeader;
use leat_protocol::messages::api_versions::{
    ApiVersion, ApiVersionsRequest, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};
use leat_protocol::wire::Reader;
use leat_protocol::{APIS, Api, ApiKey, ErrorCode};

use super::{context::Context, encode};
use leat_node::partition::NO_LEADER;

/// Kafka's `metadata.version` feature, by which consoles and tools identify the release. Level 25
/// is Kafka 4.0, the latest that most of them know. It promises nothing to clients, which negotiate
/// the version of each API.
const METADATA_VERSION: (&str, i16) = ("metadata.version", 25);

/// Kafka's group and transaction features, each with its highest level. Producers switch to
/// transaction protocol version 2 (KIP-890) if `transaction.version` is finalized.
const PROTOCOL_FEATURES: [(&str, i16); 4] =
    [("group.version", 1), ("share.version", 2), ("streams.version", 1), ("transaction.version", 2)];

/// Handles ApiVersions. The response is in version 0 if the request's version is unknown (KIP-511).
pub(crate) fn handle(context: &Context, header: &RequestHeader, body: Bytes) -> Result<Reply, CloseReason> {
    let request_version = header.api_version;
    let version = response_version(request_version);
    if version != request_version {
        return encode(context, ApiKey::ApiVersions, version, header.correlation_id, unsupported_version_response());
    }
    let request = ApiVersionsRequest::decode(&mut Reader::new(body), version)
        .map_err(|error| CloseReason::malformed(ApiKey::ApiVersions, error))?;
    let mut response = respond(&context.server.image(), version, &request);
    if !response.error_code.is_err() && is_misrouted(&request, &context.server.cluster_id, context.server.node_id) {
        response =
            ApiVersionsResponse { error_code: ErrorCode::REBOOTSTRAP_REQUIRED, ..ApiVersionsResponse::default() };
    }
    if version >= 3 && !response.error_code.is_err() {
        let (name, software_version) = (request.client_software_name, request.client_software_version);
        tracing::debug!(peer = %context.peer, principal = %context.caller().principal(), listener = %context.listener, client = %name, version = %software_version, "client");
        *context.software.borrow_mut() = Some((name, software_version));
    }
    encode(context, ApiKey::ApiVersions, version, header.correlation_id, response)
}

/// Whether the client meant to reach another broker or cluster (KIP-1242). It then used a stale
/// address or a wrong route, and has to rebootstrap.
fn is_misrouted(request: &ApiVersionsRequest, cluster_id: &str, node_id: i32) -> bool {
    request.cluster_id.as_deref().is_some_and(|expected| expected != cluster_id || request.node_id != node_id)
}

/// The version in which a request of `version` is decoded and its response encoded.
pub(crate) fn response_version(version: i16) -> i16 {
    if ApiKey::ApiVersions.versions().contains(version) { version } else { 0 }
}

/// The response to a request of an unknown version. The caller must encode it in version 0.
pub(crate) fn unsupported_version_response() -> ApiVersionsResponse {
    ApiVersionsResponse {
        error_code: ErrorCode::UNSUPPORTED_VERSION,
        api_keys: supported_apis(),
        ..ApiVersionsResponse::default()
    }
}

/// Builds the response to a request of a supported version: the API versions and the feature
/// levels.
pub(crate) fn respond(image: &Image, version: i16, request: &ApiVersionsRequest) -> ApiVersionsResponse {
    let has_valid_software = is_valid_software_field(&request.client_software_name)
        && is_valid_software_field(&request.client_software_version);
    // The cluster id and the node id must be set together or not at all.
    let is_partial_target = request.cluster_id.is_some() != (request.node_id != NO_LEADER);
    if version >= 3 && (is_partial_target || !has_valid_software) {
        return ApiVersionsResponse { error_code: ErrorCode::INVALID_REQUEST, ..ApiVersionsResponse::default() };
    }
    let [min_level, max_level, level] =
        [SERVING_LEVEL_MIN, SUPPORTED_LEVELS.max_level, image.level()].map(level_to_i16);
    let (metadata_feature, metadata_level) = METADATA_VERSION;
    let supported = |name: &'static str, min_version, max_version| SupportedFeatureKey {
        name: name.into(),
        min_version,
        max_version,
    };
    let finalized = |name: &'static str, level| FinalizedFeatureKey {
        name: name.into(),
        max_version_level: level,
        min_version_level: level,
    };
    let mut supported_features = vec![
        supported(LEAT_FEATURE_NAME, min_level, max_level),
        supported(metadata_feature, metadata_level, metadata_level),
    ];
    let mut finalized_features = vec![finalized(LEAT_FEATURE_NAME, level), finalized(metadata_feature, metadata_level)];
    for (name, max_level) in PROTOCOL_FEATURES {
        supported_features.push(supported(name, 0, max_level));
        finalized_features.push(finalized(name, max_level));
    }
    let mut api_keys = supported_apis();
    api_keys.extend(crate::admin::cluster_api::advertised_to(&request.client_software_name));
    ApiVersionsResponse {
        api_keys,
        supported_features,
        finalized_features_epoch: i64::try_from(image.version()).unwrap_or(i64::MAX),
        finalized_features,
        ..ApiVersionsResponse::default()
    }
}

/// Converts a feature level to Kafka's wire type.
fn level_to_i16(level: u32) -> i16 {
    i16::try_from(level).unwrap_or(i16::MAX)
}

fn supported_apis() -> Vec<ApiVersion> {
    let to_api_version = |api: &Api| ApiVersion {
        api_key: api.key as i16,
        min_version: api.announced_min,
        max_version: api.versions.max,
    };
    APIS.iter().filter(|api| api.served).map(to_api_version).collect()
}

/// Whether a client software name or version is valid (KIP-511): letters, digits, `-` and `.`, with
/// a letter or a digit at both ends.
fn is_valid_software_field(field: &str) -> bool {
    let ends = [field.chars().next(), field.chars().next_back()];
    ends.iter().all(|c| c.is_some_and(|c| c.is_ascii_alphanumeric()))
        && field.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '.'))
}
