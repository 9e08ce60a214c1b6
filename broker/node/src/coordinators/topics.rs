//! The topics that store the coordinators' logs. Each is created when a client first needs it.

use leat_config::{Config, topic};
use leat_coordinator::groups::OFFSETS_TOPIC;
use leat_coordinator::transactions::STATE_TOPIC;
use leat_metadata::topics::{TopicPlan, placement, record};
use leat_metadata::{ApiError, CONNECTOR_STATE_PARTITIONS, CONNECTOR_STATE_TOPIC, Image, Kind, Placer};
use leat_protocol::Uuid;

use crate::peers::LiveNodes;

/// Returns the record that creates a coordinator topic; `None` if `name` is not one.
pub fn create(
    name: &str,
    image: &Image,
    writable_brokers: &LiveNodes,
    config: &Config,
    new_id: impl FnOnce() -> Uuid,
) -> Option<Result<Kind, ApiError>> {
    let (partitions, replication_factor, overrides) = match name {
        OFFSETS_TOPIC => (
            config.offsets_topic_num_partitions,
            config.offsets_topic_replication_factor,
            vec![
                ("compression.type", "producer".to_owned()),
                ("segment.bytes", config.offsets_topic_segment_bytes.to_string()),
            ],
        ),
        STATE_TOPIC => (
            config.transaction_state_log_num_partitions,
            config.transaction_state_log_replication_factor,
            vec![
                ("compression.type", "uncompressed".to_owned()),
                ("min.insync.replicas", config.transaction_state_log_min_isr.to_string()),
                ("segment.bytes", config.transaction_state_log_segment_bytes.to_string()),
            ],
        ),
        // Each commit leaves a transaction marker, which stays as long as a tombstone.
        CONNECTOR_STATE_TOPIC => (
            CONNECTOR_STATE_PARTITIONS,
            config.transaction_state_log_replication_factor,
            vec![
                ("delete.retention.ms", "600000".to_owned()),
                ("max.message.bytes", "4194304".to_owned()),
                ("min.insync.replicas", config.transaction_state_log_min_isr.to_string()),
                ("segment.bytes", "8388608".to_owned()),
            ],
        ),
        _ => return None,
    };
    let settings = [("cleanup.policy", "compact".to_owned())].into_iter().chain(overrides);
    let configs = settings.map(|(key, value)| (key.to_owned(), topic::check(key, &value).unwrap_or_default()));
    let assign = || {
        let mut placer = Placer::new(image, |node| writable_brokers.contains_key(&node));
        let replication_factor = i16::try_from(placer.brokers()).unwrap_or(i16::MAX).min(replication_factor);
        let partitions = placement::assign_new_topic(&mut placer, config, partitions, replication_factor)?;
        if name != STATE_TOPIC {
            placement::check_capacity(image, 0, partitions.len(), config.leat_max_partitions)?;
        }
        Ok(partitions)
    };
    Some(assign().map(|partitions| {
        record(name, new_id(), TopicPlan { partitions, configs: configs.collect(), ..TopicPlan::default() })
    }))
}
