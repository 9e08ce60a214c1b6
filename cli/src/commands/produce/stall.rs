//! Explains why no record is acknowledged while `leat produce` waits.

use std::time::Duration;

use tokio::sync::Notify;

use crate::lost_quorum;
use crate::session::{Connection, WithProducer};
use crate::terminal::error::{Error, Result};
use crate::terminal::report;

/// Delay before the first check of the topic. Later checks are `CHECK_INTERVAL` apart.
const FIRST_CHECK_DELAY: Duration = Duration::from_millis(1_200);
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Checks the topic periodically, once there is a record to send. Returns only if the topic does
/// not exist. If a partition has lost its quorum, prints once which brokers are down, and keeps
/// waiting.
pub(crate) async fn watch(connection: &Connection<WithProducer>, topic: &str, first_record: &Notify) -> Error {
    first_record.notified().await;
    tokio::time::sleep(FIRST_CHECK_DELAY).await;
    loop {
        match diagnose(connection, topic).await {
            Ok(Some(diagnosis)) => {
                report!("{diagnosis}. Waiting for them; press Ctrl-C to stop");
                return std::future::pending().await;
            }
            Err(error @ Error::NotFound(_)) => return error,
            // Errors are left to the producer, which sees them too and has a longer timeout.
            Ok(None) | Err(_) => tokio::time::sleep(CHECK_INTERVAL).await,
        }
    }
}

async fn diagnose(connection: &Connection<WithProducer>, topic: &str) -> Result<Option<String>> {
    let admin = connection.admin().await?;
    let described = admin.describe_topics(&[topic]).await?.pop().transpose()?;
    admin.close().await;
    Ok(described.as_ref().and_then(lost_quorum::describe_lost_quorum))
}
