//! Tracks up to where the targets have acknowledged all of a stage's results. Readers of the
//! results can rely on it, and so can standbys.

use leat_pipeline::operator::{Control, Delivered, Standby};
use leat_rows::MIN_TIMESTAMP;

use super::ActiveTask;
use crate::output_channel::OutputChannel;

/// How far a stage has got.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct DeliveryMark {
    /// The input offset before which all changes were emitted.
    pub(super) offset: i64,
    /// The stage's watermark when no change was last waiting for a flush.
    pub(super) watermark: i64,
    /// No later result has an earlier time.
    pub(super) output_watermark: Option<i64>,
    /// The last entry that was applied, and the size of this task's emissions up to there.
    last_index: u64,
    emitted_bytes: usize,
}

#[derive(Debug)]
pub(super) struct Deliveries {
    /// Everything that was emitted before this mark is acknowledged.
    pub(super) delivered: DeliveryMark,
    /// The next mark, and the sequence number that each output channel must reach for it.
    pending: Option<(DeliveryMark, Vec<(OutputChannel, u32)>)>,
    /// Whether some emissions are not in the channels yet, because they wait for a snapshot.
    pub(super) has_deferred: bool,
    /// The size of this task's emissions, and of those that it has confirmed to the standbys.
    pub(super) emitted_bytes: usize,
    confirmed_bytes: usize,
    /// The last watermark that this task has recorded in the output, and `emitted_bytes` then.
    pub(super) recorded: (i64, usize),
}

impl Default for Deliveries {
    fn default() -> Deliveries {
        let delivered = DeliveryMark {
            offset: i64::MIN,
            watermark: MIN_TIMESTAMP,
            output_watermark: None,
            last_index: 0,
            emitted_bytes: 0,
        };
        Deliveries {
            delivered,
            pending: None,
            has_deferred: false,
            emitted_bytes: 0,
            confirmed_bytes: 0,
            recorded: (MIN_TIMESTAMP, 0),
        }
    }
}

impl Deliveries {
    pub(super) fn is_pending(&self) -> bool {
        self.pending.is_some()
    }
}

impl ActiveTask<'_> {
    /// Advances the delivered mark. One delivery is tracked at a time: the next starts when the
    /// previous one completes.
    pub(super) fn update_delivered(&mut self) {
        // What a deferred flush holds back has no results yet.
        let is_deferred = self.is_deferred(self.operator.watermark());
        let offset = if is_deferred { self.operator.next_offset() } else { self.operator.flushed_offset() };
        let deliveries = &mut self.deliveries;
        loop {
            if let Some((mark, channels)) = &deliveries.pending {
                if !channels.iter().all(|(channel, sequence)| channel.is_acked_before(*sequence)) {
                    return;
                }
                (deliveries.delivered, deliveries.pending) = (*mark, None);
            }
            if deliveries.has_deferred || self.operator.is_paused() {
                return;
            }
            let delivered = deliveries.delivered;
            let mark = DeliveryMark {
                offset: offset.max(delivered.offset),
                watermark: if self.operator.has_pending_flush() && !is_deferred {
                    delivered.watermark
                } else {
                    self.operator.watermark()
                },
                output_watermark: self.operator.output_watermark().max(delivered.output_watermark),
                last_index: self.operator.next_index().saturating_sub(1),
                emitted_bytes: deliveries.emitted_bytes,
            };
            if mark == delivered {
                return;
            }
            let channels = self.channels.values().map(|channel| (channel.clone(), channel.end_sequence()));
            deliveries.pending = Some((mark, channels.collect()));
        }
    }

    /// Waits until the pending delivery completes.
    pub(super) async fn wait_for_delivery(&self) {
        let Some((_, channels)) = &self.deliveries.pending else { return std::future::pending().await };
        for (channel, sequence) in channels {
            channel.wait_until_acked(*sequence).await;
        }
    }

    /// Tells the standbys of an exchange stage which emissions they no longer need.
    pub(super) fn confirm_delivery(&mut self) {
        let DeliveryMark { last_index, emitted_bytes, .. } = self.deliveries.delivered;
        if emitted_bytes - self.deliveries.confirmed_bytes >= Standby::CONFIRMATION_INTERVAL_BYTES
            && self.operator.is_exchange()
            && self.task.server.peers.is_clustered()
        {
            self.deliveries.confirmed_bytes = emitted_bytes;
            self.exports.confirmed_index.set(last_index);
            // If the entry is lost, the standbys wait for the next one.
            drop(self.task.propose(&Control::Delivered(Delivered { pipeline: self.task.id().pipeline, last_index })));
        }
    }
}
