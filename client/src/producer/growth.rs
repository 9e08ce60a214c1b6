//! Larger batches for a busy topic, unless the application has set `batch.size`. A broker's cost is
//! mostly per batch. `linger.ms` still bounds the wait, so only load fills them.
//!
//! A burst fills its batches before the first response shows how fast the link is. So a batch that is
//! too large for what is known when its turn comes is split before it is sent.

use std::sync::Arc;
use std::time::Duration;

use leat_protocol::Str;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::sender::Sender;
use crate::{Acks, Admin, ConfigResource, Error, ProducerConfig};

/// librdkafka's `batch.size`, which is within the default limits of all brokers.
const GROWN_BYTES_MAX: usize = 1_000_000;

/// A topic is busy once it gets this many bytes in one window, and until a window has fewer.
const BUSY_BYTES: usize = 256 << 10;
const WINDOW: Duration = Duration::from_secs(1);

/// With a longer `linger.ms`, an application may rely on full batches being sent early.
const LINGER_MAX: Duration = Duration::from_millis(100);

/// Records without keys must still be spread evenly. So their batches do not grow in a short burst, and
/// then have at most a third of what each partition has received since.
const SHORT_BURST_BYTES: usize = 2 << 20;
const STICKY_BATCHES_PER_PARTITION: usize = 3;

/// The batch size of one topic.
#[derive(Debug, Default)]
pub(super) struct BatchGrowth {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    window_start: Option<Instant>,
    window_bytes: usize,
    is_busy: bool,
    busy_bytes: usize,
    is_limit_requested: bool,
    /// The largest batch that the topic accepts; 0 if that is unknown.
    limit: usize,
    /// The size of a batch that the link has carried quickly.
    proven_bytes: usize,
}

impl BatchGrowth {
    /// Called when a partition starts a batch, with the size of its previous one. Returns the
    /// uncompressed size that the batch may reach, or 0 if `batch.size` applies. If the producer
    /// chooses the partition, `sticky_partitions` is their number.
    pub(super) fn on_batch(
        self: &Arc<Self>,
        topic: &Str,
        bytes: usize,
        sticky_partitions: Option<usize>,
        sender: &Sender,
    ) -> usize {
        let config = &sender.config;
        // The limit may be lowered. A rejected batch is then split, and no later one may overtake it.
        let retries_in_order = config.is_idempotent() || (config.max_in_flight == 1 && config.acks != Acks::None);
        if config.has_batch_size || !retries_in_order || config.linger > LINGER_MAX {
            return 0;
        }
        let (mut state, now) = (self.state.lock(), Instant::now());
        let elapsed = now - *state.window_start.get_or_insert(now);
        if elapsed >= WINDOW {
            state.is_busy = state.window_bytes >= BUSY_BYTES && elapsed < 2 * WINDOW;
            (state.window_start, state.window_bytes) = (Some(now), 0);
        } else {
            state.window_bytes += bytes;
            state.is_busy |= state.window_bytes >= BUSY_BYTES;
        }
        // Early, so that the request does not wait behind many batches.
        if bytes > config.batch_size / 2 && !std::mem::replace(&mut state.is_limit_requested, true) {
            let (growth, admin, topic) = (self.clone(), Admin::of(sender.cluster.clone()), topic.clone());
            sender.spawn(async move {
                let limit = fetch_limit(&admin, &topic).await;
                tracing::debug!(%topic, ?limit, "looked up max.message.bytes");
                growth.state.lock().limit = limit.ok().flatten().unwrap_or(usize::MAX);
            });
        }
        state.busy_bytes = if state.is_busy { state.busy_bytes.saturating_add(bytes) } else { 0 };
        let since_burst = state.busy_bytes.saturating_sub(SHORT_BURST_BYTES);
        let share = sticky_partitions.map_or(usize::MAX, |count| since_burst / (count * STICKY_BATCHES_PER_PARTITION));
        if state.is_busy { grown_size(state.limit, config).min(share) } else { 0 }
    }

    /// The size above which a grown batch is split before it is sent.
    pub(super) fn sendable_size(&self, config: &ProducerConfig) -> usize {
        let state = self.state.lock();
        (4 * state.proven_bytes).min(state.limit).max(config.batch_size)
    }

    /// Called when an attempt to send a batch has ended, after `elapsed`.
    pub(super) fn on_attempt(&self, bytes: usize, elapsed: Duration, is_written: bool, config: &ProducerConfig) {
        let (mut state, timeout) = (self.state.lock(), config.common.request_timeout);
        // Five requests of four times the size still fit into the timeout.
        if is_written && elapsed < timeout / 30 {
            state.proven_bytes = state.proven_bytes.max(bytes);
        } else if elapsed > timeout / 3 {
            state.proven_bytes = state.proven_bytes.min(bytes / 8);
        }
    }

    /// Called when the broker has rejected a batch as too large.
    pub(super) fn on_too_large(&self, bytes: usize) {
        let mut state = self.state.lock();
        state.limit = state.limit.min(bytes / 2);
    }
}

fn grown_size(topic_limit: usize, config: &ProducerConfig) -> usize {
    let limit = topic_limit.min(config.max_request_size);
    // Compression enlarges random data. The buffer has to hold the batches in flight, and the next.
    (limit - limit / 32).min(config.buffer_memory / 8).min(GROWN_BYTES_MAX)
}

async fn fetch_limit(admin: &Admin, topic: &str) -> Result<Option<usize>, Error> {
    let mut described = admin.describe_config_key(&[ConfigResource::topic(topic)], None).await?;
    let entries = described.pop().transpose()?.into_iter().flatten();
    // Before version 4, Kafka allows segments that are smaller than a batch may be.
    let limits = entries.filter(|entry| matches!(&*entry.name, "max.message.bytes" | "segment.bytes"));
    Ok(limits.filter_map(|entry| entry.value?.parse().ok()).min())
}
