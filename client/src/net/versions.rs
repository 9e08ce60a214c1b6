//! The API versions that a broker supports.

use leat_protocol::ApiKey;

/// The reason that a broker and this client have no version of an API in common. Each message is
/// displayed after the broker's address.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum VersionError {
    #[error("does not serve {}", .api.name())]
    UnsupportedApi { api: ApiKey },
    #[error("serves {} v{oldest} to v{latest}, this client supports v{} to v{}", .api.name(), .min, .max)]
    Disjoint { api: ApiKey, oldest: i16, latest: i16, min: i16, max: i16 },
}

/// A broker's range of versions per API.
#[derive(Debug, Clone, Default)]
pub(crate) struct Versions {
    ranges: Vec<(i16, i16, i16)>,
    /// Whether the cluster bumps the producer epoch at the end of each transaction (KIP-890).
    pub(crate) has_transaction_v2: bool,
}

impl Versions {
    /// Builds the table from (API key, minimum version, maximum version) entries.
    pub(crate) fn new(ranges: impl IntoIterator<Item = (i16, i16, i16)>) -> Self {
        Self { ranges: ranges.into_iter().collect(), has_transaction_v2: false }
    }

    pub(crate) fn serves(&self, api_key: i16) -> bool {
        self.ranges.iter().any(|(key, _, _)| *key == api_key)
    }

    pub(crate) fn range(&self, api: ApiKey) -> Option<(i16, i16)> {
        let entry = self.ranges.iter().find(|(key, _, _)| *key == api as i16);
        entry.map(|(_, min_version, max_version)| (*min_version, *max_version))
    }

    /// Returns the highest version that both sides support, capped at `max_version`.
    pub(crate) fn negotiate(&self, api: ApiKey, max_version: Option<i16>) -> Result<i16, VersionError> {
        let client_range = api.versions();
        let Some(broker_range) = self.range(api) else {
            return Err(VersionError::UnsupportedApi { api });
        };
        let version = client_range.max.min(broker_range.1).min(max_version.unwrap_or(i16::MAX));
        if version < client_range.min || version < broker_range.0 {
            let (oldest, latest) = broker_range;
            return Err(VersionError::Disjoint {
                api,
                oldest,
                latest,
                min: client_range.min,
                max: client_range.max.min(max_version.unwrap_or(i16::MAX)),
            });
        }
        Ok(version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_common_version_wins_and_no_overlap_is_an_error() {
        let versions = Versions::new([(3, 0, 9), (0, 90, 99)]);
        assert_eq!(versions.negotiate(ApiKey::Metadata, None), Ok(9));
        assert_eq!(versions.negotiate(ApiKey::Metadata, Some(4)), Ok(4));
        assert!(versions.negotiate(ApiKey::Produce, None).unwrap_err().to_string().contains("v90 to v99"));
        assert!(versions.negotiate(ApiKey::Fetch, None).unwrap_err().to_string().contains("does not serve"));
    }
}
