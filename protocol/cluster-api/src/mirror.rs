//! Mirrors, which copy topics, group offsets and schemas from another cluster (docs/guides/migration.md).

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

/// What to do with mirrors. `topics` has regular expressions for whole names; if it is empty, the whole mirror is meant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum MirrorRequest {
    Create {
        mirror: NewMirror,
        dry_run: bool,
    },
    /// Replaces the settings that it has.
    Alter {
        name: String,
        source: Option<String>,
        properties: Option<ClientProperties>,
        bytes_per_second: Option<u64>,
    },
    /// All mirrors, unless it names one.
    Describe {
        name: Option<String>,
    },
    Pause {
        name: String,
        topics: Vec<String>,
    },
    /// Also retries stopped partitions. With `skips_lost`, they continue although the source has removed unread records.
    Resume {
        name: String,
        topics: Vec<String>,
        skips_lost: bool,
    },
    /// Makes topics writable, if nothing is missing.
    Promote {
        name: String,
        topics: Vec<String>,
    },
    /// Makes topics writable at once, without the source.
    Failover {
        name: String,
        topics: Vec<String>,
    },
    Delete {
        name: String,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NewMirror {
    pub name: String,
    /// Bootstrap servers, separated by commas.
    pub source: String,
    pub properties: ClientProperties,
    /// Regular expressions for whole names, like `groups`.
    pub topics: Vec<String>,
    pub groups: Vec<String>,
    /// Earlier records are not copied.
    pub from_ms: Option<i64>,
    /// For each broker; 0 is no limit.
    pub bytes_per_second: u64,
    pub replication_factor: Option<i16>,
}

/// Kafka's client properties, and those of a registry with the prefix `schema.registry.`. None may name a file.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientProperties(pub BTreeMap<String, String>);

impl fmt::Debug for ClientProperties {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_list().entries(self.0.keys()).finish()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct MirrorDescription {
    pub name: String,
    pub source: String,
    /// `following`, `paused` or `promoted`.
    pub state: String,
    pub topics: Vec<MirroredTopic>,
    /// The source's topics that match, and of which this cluster has no copy.
    pub missing_topics: Vec<String>,
    pub groups: Vec<MirroredGroup>,
    /// What keeps it from following the source.
    pub errors: Vec<String>,
    /// What it does not copy, and what may be lost.
    pub warnings: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct MirroredTopic {
    pub name: String,
    /// `following`, `paused`, `promoted`, or `stopped` if a partition has. In a dry run, `new`.
    pub state: String,
    pub partitions: i32,
    /// The offsets that it has yet to copy; absent if the source did not respond.
    pub lag: Option<u64>,
    /// Why partitions have stopped, by their numbers.
    pub stop_reasons: BTreeMap<i32, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct MirroredGroup {
    pub name: String,
    /// `copied`, `behind`, or `moved` once it has joined or committed in this cluster.
    pub state: String,
}
