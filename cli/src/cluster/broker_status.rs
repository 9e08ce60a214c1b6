//! A broker's replication status, scraped from its `/metrics`.

use std::collections::BTreeMap;
use std::path::Path;

use super::directory::secure_dir;
use super::http;
use crate::secure;

/// Size limit of a scrape, large enough for a broker with very many partitions.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// What a broker reports about itself and its followers.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct BrokerStatus {
    /// Number of partitions with a replica on this broker, and how many of them it leads.
    pub(crate) replica_count: u64,
    pub(crate) leader_count: u64,
    /// The metadata leader according to this broker, if any.
    pub(crate) metadata_leader: Option<u32>,
    pub(crate) metadata_term: u64,
    /// The cluster's feature level, and the highest that the node supports.
    pub(crate) feature_level: u32,
    pub(crate) max_supported_feature_level: u32,
    /// Per follower: its highest lag, in entries, among the partitions that this broker leads.
    pub(crate) follower_lags: BTreeMap<u32, u64>,
}

/// Scrapes a broker of the cluster in `cluster_dir`. `None` if that fails.
pub(crate) fn status(http_port: u16, cluster_dir: &Path) -> Option<BrokerStatus> {
    let auth_header = secure::http_auth_header(&secure_dir(cluster_dir));
    let mut parsed = BrokerStatus::default();
    let mut has_samples = false;
    let (_, body) = http::get(http_port, "/metrics", auth_header, RESPONSE_BYTES_MAX).ok()?;
    for line in body.lines() {
        has_samples |= parsed.apply_sample(line).is_some();
    }
    has_samples.then_some(parsed)
}

impl BrokerStatus {
    /// Applies one sample. `None` if the line is not a relevant metric.
    fn apply_sample(&mut self, line: &str) -> Option<()> {
        let (name, value) = line.rsplit_once(' ')?;
        match name {
            "kafka_server_replicamanager_partitioncount" => self.replica_count = value.parse().ok()?,
            "kafka_server_replicamanager_leadercount" => self.leader_count = value.parse().ok()?,
            "leat_metadata_leader" => self.metadata_leader = value.parse().ok(),
            "leat_metadata_term" => self.metadata_term = value.parse().ok()?,
            "leat_feature_level" => self.feature_level = value.parse().ok()?,
            "leat_feature_level_newest" => self.max_supported_feature_level = value.parse().ok()?,
            _ => {
                let follower = name.strip_prefix("leat_follower_lag_max{follower=\"")?.strip_suffix("\"}")?;
                self.follower_lags.insert(follower.parse().ok()?, value.parse().ok()?);
            }
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replication_metrics_are_picked_from_the_scrape() {
        let text = "HTTP/1.0 200 OK\n\n# HELP leat_metadata_term T.\nkafka_server_replicamanager_partitioncount 7\n\
            kafka_server_replicamanager_leadercount 3\nleat_metadata_leader 2\nleat_metadata_term 5\n\
            leat_feature_level 1\nleat_feature_level_newest 2\nleat_follower_lag_max{follower=\"1\"} 40\nleat_follower_lag_max{follower=\"x\"} 4\nother{a=\"b c\"} 1.5\n";
        let mut parsed = BrokerStatus::default();
        assert_eq!(text.lines().filter_map(|line| parsed.apply_sample(line)).count(), 7);
        let follower_lags = BTreeMap::from([(1, 40)]);
        let (metadata_leader, metadata_term) = (Some(2), 5);
        let expected = BrokerStatus {
            replica_count: 7,
            leader_count: 3,
            metadata_leader,
            metadata_term,
            feature_level: 1,
            max_supported_feature_level: 2,
            follower_lags,
        };
        assert_eq!(parsed, expected);
        parsed.apply_sample("leat_metadata_leader -1");
        assert_eq!(parsed.metadata_leader, None);
    }
}
