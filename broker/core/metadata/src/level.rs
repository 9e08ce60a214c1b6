//! The feature level: the messages and log formats that every broker of the cluster supports.
//!
//! A release supports a range of levels, and the metadata records the cluster's current one. A new
//! cluster starts at the newest level of the first broker that registers. An operator can raise the
//! level once every broker supports the higher one. It cannot be lowered, since logs may have
//! entries that need it.
//!
//! A broker serves only from [`SERVING_LEVEL_MIN`], so only the replay of records checks lower levels.

use std::fmt;

use super::apply::{Outcome, RecordError};
use super::image::Image;
use super::record::FeatureSet;

/// The name of Leat's feature level in Kafka's feature APIs.
pub const LEAT_FEATURE_NAME: &str = "leat.version";

/// The levels whose data this release opens. Add a level when brokers start to send messages or write
/// log entries that the previous release would misinterpret. They must not do so before the cluster
/// is at that level.
pub const SUPPORTED_LEVELS: Levels = Levels { min_level: 1, max_level: 6 };

/// The lowest level at which this release serves: the previous release's newest. A starting broker
/// raises a lower one with [`Image::plan_upgrade`].
pub const SERVING_LEVEL_MIN: u32 = 5;

/// The level from which applying a record enforces that the topics that a pipeline writes to exist.
/// Below it, only the proposer checks this, because all brokers must apply a record alike.
pub(crate) const PIPELINE_TOPICS_LEVEL: u32 = 4;

/// The level from which new SQL statements have semantics version 3: their plans are stored in the
/// metadata, and run as operator graphs with log entries of their own.
pub(crate) const SQL_SEMANTICS_V3_LEVEL: u32 = 4;

/// The level from which a user's credentials are numbered in the order in which they are set.
pub(crate) const CREDENTIAL_SEQUENCE_LEVEL: u32 = 4;

/// The level from which the metadata can have schemas and subjects. Releases that support only lower
/// levels do not know their records.
pub(crate) const SCHEMA_REGISTRY_LEVEL: u32 = 4;

/// The level from which brokers have modes, partitions can be pinned, and replicas are balanced.
/// Releases that support only lower levels do not know these records and keys.
pub(crate) const CLUSTER_OPERATIONS_LEVEL: u32 = 4;

/// The level from which topics can be tiered. Releases that support only lower levels would ignore
/// the keys, and do not know the log entries.
pub(crate) const TIERED_STORAGE_LEVEL: u32 = 4;

/// The level from which brokers verify copies before they delete others, the object store has an
/// owner, and the metadata records how the cluster is secured. Releases that support only lower
/// levels do not know these records, files and requests.
pub const INTEGRITY_LEVEL: u32 = 5;

/// The level from which a stream or table can be stored under a name that is qualified by its user.
/// Releases that support only lower levels would apply such a declaration to all users.
pub const QUALIFIED_NAMES_LEVEL: u32 = 6;

/// The level from which small writes are synced through a journal. Releases that support only lower
/// levels would not replay it.
pub const JOURNAL_LEVEL: u32 = 6;

/// A data directory records when its machine's clock was behind.
pub const CLOCK_LAG_LEVEL: u32 = 6;

/// The level from which a topic records the definition that has created it, and a watermark entry can
/// be limited to the existing declarations. Releases that support only lower levels would ignore both.
pub const OWNERSHIP_LEVEL: u32 = 6;

/// The level from which SQL statements are stored with the revision of their rules, and pauses with
/// their cause. Releases that support only lower levels would compile such statements differently.
pub const SQL_REVISION_LEVEL: u32 = 6;

/// The level from which SQL statements are stored with their definitions and dependencies. Releases
/// that support only lower levels do not know the `StatementResolved` record.
pub const RESOLUTIONS_LEVEL: u32 = 6;

/// The level from which the records of an entry can be atomic, a view can be renamed, and a pipeline can
/// wait for the deletion of its predecessor's rows. Releases that support only lower levels would ignore those fields.
pub const ATOMIC_REPLACEMENT_LEVEL: u32 = 6;

/// The level from which the metadata leader sends its commit index with its read index.
pub const METADATA_READ_INDEX_LEVEL: u32 = 6;

/// The level from which an `INSERT` can send the order of its markers to another broker. Releases that
/// support only lower levels also validate its records like a client's.
pub const INSERT_LEVEL: u32 = 6;

/// The level from which a cluster can have mirrors.
pub const MIRROR_LEVEL: u32 = 6;

/// From this level, a trim entry can drop the control frames of a partition without records.
pub const CONTROL_FRAME_RETENTION_LEVEL: u32 = 6;

/// The range of feature levels that a broker supports; zeros if it has not reported it yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Levels {
    /// The lowest level.
    pub min_level: u32,
    /// The highest level.
    pub max_level: u32,
}

impl fmt::Display for Levels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.max_level {
            0 => f.write_str("that it has not reported yet"),
            max_level => write!(f, "{} to {max_level}", self.min_level),
        }
    }
}

/// A node's feature levels are incompatible with the cluster's level or with another node's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LevelError {
    #[error("node {node_id} supports feature levels {levels}, the cluster is at {level}: {remedy}", remedy = .levels.remedy(*.level))]
    Unsupported { node_id: i32, levels: Levels, level: u32 },
    #[error(
        "node {node_id} supports feature levels {levels}, node {other_id} {other}: bootstrap a cluster with \
         brokers of one release"
    )]
    Disjoint { node_id: i32, levels: Levels, other_id: i32, other: Levels },
    #[error(
        "node {node_id} runs an older release, and a rolling upgrade needs Leat 0.4 at feature level \
         {SERVING_LEVEL_MIN}: either stop all brokers and start them with the new release, which cannot be undone, \
         or first run 0.4 on all of them and then `leat cluster upgrade --execute`"
    )]
    OlderPeer { node_id: i32 },
}

impl Levels {
    /// What an operator must do to run a node with these levels in a cluster at `level`.
    fn remedy(self, level: u32) -> String {
        match level > self.max_level {
            true => "start a newer release there".to_owned(),
            false => format!("start an older release there until {LEAT_FEATURE_NAME} is raised to {}", self.min_level),
        }
    }

    pub(super) fn contains(self, level: u32) -> bool {
        (self.min_level..=self.max_level).contains(&level)
    }

    /// Fails, with a remedy, if a node that supports these levels cannot join a cluster at `level`.
    /// Level 0 means not set yet.
    pub fn check(self, node_id: i32, level: u32) -> Result<(), LevelError> {
        if level == 0 || self.contains(level) {
            return Ok(());
        }
        Err(LevelError::Unsupported { node_id, levels: self, level })
    }

    /// Fails if a peer of an older release would serve below [`SERVING_LEVEL_MIN`]. A node with these
    /// levels could not serve beside it, and must not raise the level under it.
    pub fn check_rolling_upgrade(self, peer: Levels, peer_id: i32, level: u32) -> Result<(), LevelError> {
        let peer_level = if level == 0 { peer.max_level } else { level };
        if peer.max_level < self.max_level && peer_level < SERVING_LEVEL_MIN {
            return Err(LevelError::OlderPeer { node_id: peer_id });
        }
        Ok(())
    }

    /// Fails if two nodes support no common level, and so cannot bootstrap a cluster together.
    pub fn check_common(self, node_id: i32, other: Levels, other_id: i32) -> Result<(), LevelError> {
        if self.min_level.max(other.min_level) <= self.max_level.min(other.max_level) {
            return Ok(());
        }
        Err(LevelError::Disjoint { node_id, levels: self, other_id, other })
    }
}

impl Image {
    /// The cluster's level; 0 until its first broker is registered.
    pub fn level(&self) -> u32 {
        self.feature(LEAT_FEATURE_NAME)
    }

    pub(super) fn set_feature(&mut self, record: &FeatureSet) -> Result<Outcome, RecordError> {
        if record.name == LEAT_FEATURE_NAME {
            self.check_upgrade(record.level)?;
            if self.level() == 0 && record.level >= CLUSTER_OPERATIONS_LEVEL {
                self.balances_by_default = true;
            }
            if self.level() < INTEGRITY_LEVEL && record.level >= INTEGRITY_LEVEL {
                self.infer_topic_roles();
            }
        }
        if record.level == 0 {
            self.features.remove(&record.name);
        } else {
            self.features.insert(record.name.clone(), record.level);
        }
        Ok(Outcome::Done)
    }

    fn check_upgrade(&self, level: u32) -> Result<(), RecordError> {
        if level < self.level() {
            return Err(RecordError::LevelDowngrade { level, current: self.level() });
        }
        match self.brokers().find(|broker| !broker.levels.contains(level)) {
            Some(broker) => {
                Err(RecordError::UnsupportedLevel { node_id: broker.node_id, levels: broker.levels, level })
            }
            None => Ok(()),
        }
    }

    /// A broker can register only if it supports the cluster's level.
    pub(super) fn check_registration(&self, node_id: i32, levels: Levels) -> Result<(), RecordError> {
        let level = self.level();
        if level == 0 || levels.contains(level) {
            return Ok(());
        }
        Err(RecordError::UnsupportedLevel { node_id, levels, level })
    }
}

#[cfg(test)]
mod tests {
    use super::super::record::{BrokerRegistered, Kind, Record};
    use super::*;

    fn registered(node_id: i32, min_supported_level: u32, max_supported_level: u32) -> Record {
        let registered =
            BrokerRegistered { node_id, min_supported_level, max_supported_level, ..BrokerRegistered::default() };
        Kind::BrokerRegistered(registered).into()
    }

    fn level_record(level: u32) -> Record {
        Kind::FeatureSet(FeatureSet { name: LEAT_FEATURE_NAME.to_owned(), level }).into()
    }

    #[test]
    fn the_feature_level_rises_once_every_broker_supports_it_and_is_never_lowered() {
        let mut image = Image::default();
        image.apply(&registered(1, 1, 1)).expect("a broker");
        image.apply(&level_record(1)).expect("the first level");
        image.apply(&registered(2, 1, 1)).expect("a broker");

        // A rolling upgrade: the new release continues at the old level.
        image.apply(&registered(1, 1, 2)).expect("the new release");
        let behind =
            RecordError::UnsupportedLevel { node_id: 2, levels: Levels { min_level: 1, max_level: 1 }, level: 2 };
        assert_eq!(image.apply(&level_record(2)), Err(behind));
        image.apply(&registered(1, 1, 1)).expect("the old release again");
        image.apply(&registered(1, 1, 2)).expect("the new release");
        image.apply(&registered(2, 1, 2)).expect("the new release");
        assert_eq!(image.level(), 1);
        image.apply(&level_record(2)).expect("a level that all support");
        assert_eq!(image.apply(&level_record(2)), Ok(Outcome::Done), "requested twice");

        for level in [0, 1] {
            assert_eq!(image.apply(&level_record(level)), Err(RecordError::LevelDowngrade { level, current: 2 }));
        }
        assert!(matches!(
            image.apply(&registered(2, 1, 1)),
            Err(RecordError::UnsupportedLevel { node_id: 2, level: 2, .. })
        ));
        assert!(matches!(
            image.apply(&registered(3, 3, 4)),
            Err(RecordError::UnsupportedLevel { node_id: 3, level: 2, .. })
        ));
        assert_eq!(Image::from_snapshot(&image.to_snapshot()), Ok(image));
    }

    #[test]
    fn an_unsupported_level_error_names_the_remedy() {
        let levels = Levels { min_level: 2, max_level: 3 };
        for level in [0, 2, 3] {
            assert_eq!(levels.check(5, level), Ok(()));
        }
        let newer = levels.check(5, 4).expect_err("too new a cluster").to_string();
        assert!(newer.contains("node 5 supports feature levels 2 to 3, the cluster is at 4: start a newer"), "{newer}");
        let older = levels.check(5, 1).expect_err("too old a cluster").to_string();
        assert!(older.contains("the cluster is at 1: start an older release there until leat.version is raised to 2"));
    }
}
