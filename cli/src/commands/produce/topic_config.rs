//! The configs of a topic that decide whether it accepts a record, and for how long it keeps it.

use std::time::Duration;

use crate::records::produce::limits::{Limit, Limits};
use leat_client::{Admin, ConfigEntry, ConfigResource, ProducerConfig};

/// The configs of a topic. They are empty if the caller is not authorized to describe them, since
/// producing does not require that.
#[derive(Debug, Default)]
pub(crate) struct TopicConfig {
    entries: Vec<ConfigEntry>,
}

impl TopicConfig {
    /// Fetches the configs of `topic`, or the broker's defaults if it does not exist yet.
    pub(crate) async fn fetch(admin: &Admin, topic: &str) -> TopicConfig {
        let describe = async |resource| admin.describe_configs(&[resource]).await.ok()?.pop();
        let entries = match describe(ConfigResource::topic(topic)).await {
            Some(Ok(entries)) => Some(entries),
            Some(Err(error)) if is_unknown_topic(&error) => {
                let broker = admin.describe_cluster().await.ok().and_then(|cluster| Some(cluster.brokers.first()?.id));
                match broker {
                    Some(id) => describe(ConfigResource::broker(id)).await.and_then(Result::ok),
                    None => None,
                }
            }
            _ => None,
        };
        TopicConfig { entries: entries.unwrap_or_default() }
    }

    /// The value of a topic config, or of the broker config that is its default.
    fn get(&self, name: &str) -> Option<&str> {
        let broker_name =
            if name == "max.message.bytes" { "message.max.bytes".to_owned() } else { format!("log.{name}") };
        self.entries.iter().find(|entry| *entry.name == *name || *entry.name == *broker_name)?.value.as_deref()
    }

    fn has_policy(&self, policy: &str) -> bool {
        self.get("cleanup.policy").is_some_and(|policies| policies.split(',').any(|other| other.trim() == policy))
    }

    pub(crate) fn is_compacted(&self) -> bool {
        self.has_policy("compact")
    }

    /// Whether the topic is only compacted, which rules out deleting records by offset.
    pub(crate) fn forbids_deletion(&self) -> bool {
        self.is_compacted() && !self.has_policy("delete")
    }

    /// Whether the broker replaces the timestamp that the producer gives a record.
    pub(crate) fn uses_log_append_time(&self) -> bool {
        self.get("message.timestamp.type") == Some("LogAppendTime")
    }

    /// Whether records keep the timestamp that the producer gives them.
    pub(crate) fn uses_create_time(&self) -> bool {
        self.get("message.timestamp.type") == Some("CreateTime")
    }

    /// The value of `retention.ms` or `retention.bytes`; `None` if it deletes nothing.
    pub(crate) fn retention(&self, name: &str) -> Option<u64> {
        // -1 means unlimited, and does not parse as u64.
        self.get(name)?.parse().ok().filter(|_| self.has_policy("delete"))
    }

    /// The size limit of a batch as it is sent.
    pub(crate) fn batch_bytes_max(&self) -> Option<usize> {
        self.get("max.message.bytes")?.parse().ok()
    }

    /// The limits that this topic and `producer` place on a record.
    pub(crate) fn limits(&self, topic: &str, producer: &ProducerConfig) -> Limits {
        let alter = |name: &str| format!("`leat topic alter {topic} --config {name}=N` raises it");
        let of_producer = ["max.request.size", "buffer.memory"].into_iter().filter_map(|name| {
            Some((producer.get(name)?.parse::<usize>().ok()?, format!("the producer's {name}: -X {name}=N raises it")))
        });
        // The topic's limit applies after compression, whose effect is not known in advance.
        let of_topic = self.batch_bytes_max().filter(|_| producer.get("compression.type").as_deref() == Some("none"));
        let of_topic =
            of_topic.map(|bytes| (bytes, format!("the topic's max.message.bytes: {}", alter("max.message.bytes"))));
        let distance = |name: &str, direction: &str| -> Limit<i64> {
            let millis = self.get(name)?.parse().ok().filter(|_| self.uses_create_time())?;
            Some((millis, format!("further in the {direction} than {name}={millis} allows: {}", alter(name))))
        };
        Limits {
            batch_bytes: of_producer.chain(of_topic).min_by_key(|(bytes, _)| *bytes),
            ahead_ms: distance("message.timestamp.after.max.ms", "future"),
            behind_ms: distance("message.timestamp.before.max.ms", "past"),
            needs_key: self.is_compacted(),
            headers: Vec::new(),
        }
    }
}

fn is_unknown_topic(error: &leat_client::Error) -> bool {
    matches!(error, leat_client::Error::UnknownTopic(_))
        || error.code() == Some(leat_client::ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
}

/// Formats a retention time as hours or days.
pub(crate) fn format_retention(millis: u64) -> String {
    let hours = Duration::from_millis(millis).as_secs_f64() / 3600.0;
    if hours < 48.0 { format!("{hours:.1} hours") } else { format!("{:.0} days", hours / 24.0) }
}
