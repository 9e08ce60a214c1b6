//! Bounded waits for the records of a consumer.

use std::time::Duration;

use leat_client::{Consumer, ConsumerRecord};

use super::wait_until_async;

/// Polls until at least one record arrives.
pub(crate) async fn next_records(consumer: &Consumer) -> Vec<ConsumerRecord> {
    wait_until_async("records arrive", async || {
        Some(consumer.poll(Duration::from_secs(1)).await.expect("records")).filter(|records| !records.is_empty())
    })
    .await
}
