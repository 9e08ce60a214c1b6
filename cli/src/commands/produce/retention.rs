//! Warns about records that are already past the topic's retention: the broker deletes by record
//! timestamp, within minutes.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::topic_config::{TopicConfig, format_retention};
use crate::session::{Connection, WithProducer};
use crate::terminal::instant;
use crate::terminal::report;

/// Warns if `oldest_timestamp_ms` is older than the topic's retention. Stays silent if the
/// retention cannot be fetched.
pub(super) async fn warn_if_expired(connection: &Connection<WithProducer>, topic: &str, oldest_timestamp_ms: i64) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let age = now.saturating_sub(Duration::from_millis(oldest_timestamp_ms.unsigned_abs()));
    let Ok(admin) = connection.admin().await else { return };
    let config = TopicConfig::fetch(&admin, topic).await;
    let Some(retention_ms) = config.retention("retention.ms").filter(|_| config.uses_create_time()) else { return };
    if age > Duration::from_millis(retention_ms) {
        report!(
            "note: the oldest record is from {}, and {topic} retains records for {} (retention.ms): \
             the broker will soon delete older ones.\n\
             `leat topic alter {topic} --config retention.ms=-1` retains them",
            instant::format_iso(oldest_timestamp_ms),
            format_retention(retention_ms)
        );
    }
}
