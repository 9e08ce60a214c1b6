//! The table of legacy versions: how each differs from the oldest current version of its API.
//!
//! Source: the message definitions of Apache Kafka 3.9.

use leat_protocol::messages::*;
use leat_protocol::table::layout::{Layout, Versions};
use leat_protocol::wire::{Error, Reader, Writer};
use leat_protocol::{ApiKey, Bytes, ErrorCode};

use crate::transcode::Transcoder;

/// A field of the oldest current version that some legacy versions encode differently.
#[derive(Debug)]
struct Difference {
    versions: Versions,
    structure: &'static str,
    field: &'static str,
    rule: Rule,
}

/// How a legacy version differs in one field.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Rule {
    /// The legacy request lacks the field, which gets this encoded value.
    Implied(&'static [u8]),
    /// In the legacy request, this many obsolete bytes follow the field.
    FollowedBy(usize),
    /// The legacy response lacks the field.
    Omitted,
    /// In place of this int8, the legacy response has a boolean: whether it has this value.
    Equals(i8),
}

const fn differs(versions: [i16; 2], structure: &'static str, field: &'static str, rule: Rule) -> Difference {
    Difference { versions: Versions { min: versions[0], max: versions[1] }, structure, field, rule }
}

#[derive(Debug)]
struct LegacyApi {
    key: ApiKey,
    request: &'static Layout,
    response: &'static Layout,
    differences: &'static [Difference],
}

const fn api<R: Request>(differences: &'static [Difference]) -> LegacyApi {
    LegacyApi { key: R::KEY, request: R::LAYOUT, response: <R::Response as Message>::LAYOUT, differences }
}

const ZERO_INT8: Rule = Rule::Implied(&[0]);
const NO_INT32: Rule = Rule::Implied(&(-1_i32).to_be_bytes());
const NO_INT64: Rule = Rule::Implied(&(-1_i64).to_be_bytes());
const MAX_INT32: Rule = Rule::Implied(&i32::MAX.to_be_bytes());
const EMPTY_STRING: Rule = Rule::Implied(&[0, 0]);
/// ACLs had only literal patterns before KIP-290.
const LITERAL_PATTERN: Rule = Rule::Implied(&[3]);
/// The `config_source` of a value that is not set anywhere.
const DEFAULT_CONFIG_SOURCE: i8 = 5;

/// Each API's legacy versions are those from 0 up to its oldest current version. A version without
/// differences was superseded only to signal a change in throttling (KIP-219) or the flexible
/// encoding (KIP-482).
static LEGACY_APIS: &[LegacyApi] = &[
    // `crate::produce` decodes the request.
    api::<ProduceRequest>(&[
        differs([0, 0], "ProduceResponse", "throttle_time_ms", Rule::Omitted),
        differs([0, 1], "PartitionProduceResponse", "log_append_time_ms", Rule::Omitted),
    ]),
    // `crate::fetch` encodes the response.
    api::<FetchRequest>(&[
        differs([0, 2], "FetchRequest", "max_bytes", MAX_INT32),
        differs([0, 3], "FetchRequest", "isolation_level", ZERO_INT8),
    ]),
    // `crate::list_offsets` translates both.
    api::<ListOffsetsRequest>(&[]),
    api::<OffsetCommitRequest>(&[
        differs([0, 0], "OffsetCommitRequest", "generation_id_or_member_epoch", NO_INT32),
        differs([0, 0], "OffsetCommitRequest", "member_id", EMPTY_STRING),
        differs([0, 1], "OffsetCommitRequest", "retention_time_ms", NO_INT64),
        // The client's commit timestamp. Offsets expire by the broker's clock.
        differs([1, 1], "OffsetCommitRequestPartition", "committed_offset", Rule::FollowedBy(8)),
    ]),
    api::<OffsetFetchRequest>(&[]),
    api::<CreateTopicsRequest>(&[
        differs([0, 0], "CreateTopicsRequest", "validate_only", ZERO_INT8),
        differs([0, 1], "CreateTopicsResponse", "throttle_time_ms", Rule::Omitted),
        differs([0, 0], "CreatableTopicResult", "error_message", Rule::Omitted),
    ]),
    api::<DeleteTopicsRequest>(&[differs([0, 0], "DeleteTopicsResponse", "throttle_time_ms", Rule::Omitted)]),
    api::<OffsetForLeaderEpochRequest>(&[
        differs([0, 1], "OffsetForLeaderPartition", "current_leader_epoch", NO_INT32),
        differs([0, 1], "OffsetForLeaderEpochResponse", "throttle_time_ms", Rule::Omitted),
        differs([0, 0], "EpochEndOffset", "leader_epoch", Rule::Omitted),
    ]),
    api::<WriteTxnMarkersRequest>(&[]),
    api::<DescribeAclsRequest>(&[
        differs([0, 0], "DescribeAclsRequest", "pattern_type_filter", LITERAL_PATTERN),
        differs([0, 0], "DescribeAclsResource", "pattern_type", Rule::Omitted),
    ]),
    api::<CreateAclsRequest>(&[differs([0, 0], "AclCreation", "resource_pattern_type", LITERAL_PATTERN)]),
    api::<DeleteAclsRequest>(&[
        differs([0, 0], "DeleteAclsFilter", "pattern_type_filter", LITERAL_PATTERN),
        differs([0, 0], "DeleteAclsMatchingAcl", "pattern_type", Rule::Omitted),
    ]),
    api::<DescribeConfigsRequest>(&[
        differs([0, 0], "DescribeConfigsRequest", "include_synonyms", ZERO_INT8),
        differs([0, 0], "DescribeConfigsResourceResult", "config_source", Rule::Equals(DEFAULT_CONFIG_SOURCE)),
        differs([0, 0], "DescribeConfigsResourceResult", "synonyms", Rule::Omitted),
    ]),
    api::<AlterReplicaLogDirsRequest>(&[]),
    api::<DescribeLogDirsRequest>(&[]),
    api::<CreateDelegationTokenRequest>(&[]),
    api::<RenewDelegationTokenRequest>(&[]),
    api::<ExpireDelegationTokenRequest>(&[]),
    api::<DescribeDelegationTokenRequest>(&[]),
];

/// A version of an API that the broker serves by translation.
#[derive(Debug, Clone, Copy)]
pub struct LegacyVersion {
    api: &'static LegacyApi,
    version: i16,
}

impl LegacyVersion {
    /// `None` unless `version` is a legacy version of the API.
    pub fn find(key: ApiKey, version: i16) -> Option<LegacyVersion> {
        let api = LEGACY_APIS.iter().find(|api| api.key == key)?;
        (0..key.versions().min).contains(&version).then_some(LegacyVersion { api, version })
    }

    pub fn number(self) -> i16 {
        self.version
    }

    /// The version that requests are translated to, and responses from.
    pub fn current(self) -> i16 {
        self.api.key.versions().min
    }

    /// Translates the body of a request to the [current](Self::current) version.
    pub fn upgrade_request(self, body: Bytes) -> Result<Bytes, Error> {
        let mut writer = Writer::new();
        let transcoder =
            Transcoder { legacy: self, reads_flexible: false, writes_flexible: self.is_current_flexible() };
        transcoder.structure(self.api.request, &mut Reader::new(body), &mut writer)?;
        writer.finish_bytes()
    }

    /// Translates the body of a response from the [current](Self::current) version.
    pub fn downgrade_response(self, body: Bytes) -> Result<Bytes, Error> {
        let mut writer = Writer::new();
        let transcoder =
            Transcoder { legacy: self, reads_flexible: self.is_current_flexible(), writes_flexible: false };
        transcoder.structure(self.api.response, &mut Reader::new(body), &mut writer)?;
        writer.finish_bytes()
    }

    /// No legacy version is flexible, but the one that follows may be.
    fn is_current_flexible(self) -> bool {
        self.current() >= self.api.key.flexible_since()
    }

    pub(crate) fn rule(self, structure: &str, field: &str) -> Option<Rule> {
        let applies = |difference: &&Difference| {
            difference.versions.contains(self.version) && difference.field == field && difference.structure == structure
        };
        self.api.differences.iter().find(applies).map(|difference| difference.rule)
    }

    /// Replaces an error code that is newer than this version with the one that its clients handle
    /// in the same way. They treat an unknown code as fatal, or crash.
    pub(crate) fn error_code(self, code: ErrorCode) -> ErrorCode {
        match (self.api.key, code) {
            (
                ApiKey::Produce | ApiKey::Fetch | ApiKey::ListOffsets,
                ErrorCode::KAFKA_STORAGE_ERROR | ErrorCode::OFFSET_NOT_AVAILABLE,
            ) => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            (ApiKey::Produce, ErrorCode::INVALID_RECORD) => ErrorCode::CORRUPT_MESSAGE,
            _ => code,
        }
    }
}
