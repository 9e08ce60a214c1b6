//! One topic of the image. Immutable: a change creates a new value.

use std::borrow::Cow;

use leat_config::Overrides;
use leat_protocol::{Str, Uuid};

use super::partition::Partition;
use super::record::TopicRole;

/// A topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// Its name.
    pub name: Str,
    /// Its id. A topic that is recreated under the same name gets a new one.
    pub id: Uuid,
    /// Its partitions, by index.
    pub partitions: Vec<Partition>,
    /// Its overrides of the broker's configuration.
    pub configs: Overrides,
    /// What it was created for.
    pub role: TopicRole,
    /// The stream, table or view that has created it for its results. Unknown before feature level 6.
    pub created_by: Option<String>,
}

impl Topic {
    /// The number of partitions, as the `i32` of Kafka's protocol.
    pub fn partition_count(&self) -> i32 {
        i32::try_from(self.partitions.len()).unwrap_or(i32::MAX)
    }

    /// A partition by its index.
    pub fn partition(&self, index: i32) -> Option<&Partition> {
        usize::try_from(index).ok().and_then(|index| self.partitions.get(index))
    }

    /// The replica count of the first partition, as the `i16` of Kafka's protocol.
    pub fn replication_factor(&self) -> i16 {
        self.partitions.first().map_or(0, |first| i16::try_from(first.replicas.len()).unwrap_or(i16::MAX))
    }

    /// The effective configuration overrides. Internal topics always have `flush.messages=1`,
    /// whatever is configured, because clients rely on acknowledged commits.
    pub fn settings(&self) -> Cow<'_, Overrides> {
        let mut settings = Cow::Borrowed(&self.configs);
        if self.is_internal() {
            settings.to_mut().insert("flush.messages".to_owned(), "1".to_owned());
        }
        settings
    }

    /// Whether this is one of the cluster's internal topics.
    pub fn is_internal(&self) -> bool {
        is_internal(&self.name)
    }
}

/// The topic of the audit log.
pub const AUDIT_TOPIC: &str = "__leat_audit";

/// The topic with the positions of connectors. The leaders of its partitions run their tasks.
pub const CONNECTOR_STATE_TOPIC: &str = "__leat_connectors";

/// Tasks are spread over this many partitions, even if the topic has more.
pub const CONNECTOR_STATE_PARTITIONS: i32 = 8;

/// Whether only the cluster writes to this topic.
pub fn is_internal(name: &str) -> bool {
    matches!(
        name,
        "__consumer_offsets" | "__transaction_state" | "__share_group_state" | AUDIT_TOPIC | CONNECTOR_STATE_TOPIC
    )
}

/// What is lost with the records of an internal topic.
pub fn deletion_warning(name: &str) -> Option<&'static str> {
    Some(match name {
        "__consumer_offsets" => {
            "Every group loses its committed offsets, so its consumers will skip records or read them again."
        }
        "__transaction_state" => {
            "The state of all transactions is lost. Open ones may never end, which blocks read_committed consumers."
        }
        "__share_group_state" => "Any state of share groups that it holds is lost.",
        CONNECTOR_STATE_TOPIC => "Every connector loses its position, and may copy its records again.",
        AUDIT_TOPIC => "The cluster's audit log is lost.",
        _ => return None,
    })
}
