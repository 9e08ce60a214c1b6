//! Adds partitions to the open transaction before their first batch is sent, and adds consumer
//! offsets.
//!
//! A single task sends these requests in order, so a later offset commit overrides an earlier one.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use leat_protocol::Str;
use tokio::sync::oneshot;

use super::{Sender, State, TransactionManager};
use crate::committed::ConsumerGroupMetadata;
use crate::{CommittedOffset, Error, TopicPartition};

/// Offsets of one group, and the caller that waits for the outcome.
#[derive(Debug)]
pub(super) struct PendingTxnOffsets {
    pub(super) group: Str,
    pub(super) group_metadata: ConsumerGroupMetadata,
    pub(super) offsets: HashMap<TopicPartition, CommittedOffset>,
    pub(super) topic_ids: crate::committed::TopicIds,
    pub(super) result_sender: oneshot::Sender<Result<(), Error>>,
}

enum PendingAddition {
    Partitions(BTreeSet<TopicPartition>),
    Offsets(PendingTxnOffsets),
}

impl TransactionManager {
    /// Returns whether the partition is in the transaction, so that its batches may be sent. If
    /// not, adds it in the background and then wakes the sender.
    pub(in super::super) fn ensure_added(self: &Arc<Self>, partition: &TopicPartition, sender: &Arc<Sender>) -> bool {
        let mut state = self.state.lock();
        if state.added_partitions.contains(partition) {
            return true;
        }
        if state.is_v2 {
            state.is_started = true;
            return state.added_partitions.insert(partition.clone());
        }
        state.pending_partitions.insert(partition.clone());
        self.spawn_add_task(&mut state, sender);
        false
    }

    /// Queues offsets to commit in the transaction. They belong to it from now on, whether or not
    /// the outcome is awaited.
    pub(super) fn enqueue_offsets(
        self: &Arc<Self>,
        offsets: PendingTxnOffsets,
        sender: &Arc<Sender>,
    ) -> Result<(), Error> {
        let mut state = self.state.lock();
        state.phase.check_open()?;
        state.pending_offsets.push_back(offsets);
        self.spawn_add_task(&mut state, sender);
        Ok(())
    }

    fn spawn_add_task(self: &Arc<Self>, state: &mut State, sender: &Arc<Sender>) {
        if !std::mem::replace(&mut state.is_adding, true) {
            sender.spawn(self.clone().add_pending(sender.clone()));
        }
    }

    /// Adds the pending partitions and offsets to the transaction until none are left.
    async fn add_pending(self: Arc<Self>, sender: Arc<Sender>) {
        while let Some(addition) = self.next_addition() {
            match addition {
                PendingAddition::Partitions(partitions) => match self.add_partitions(&sender, &partitions).await {
                    Ok(()) => self.state.lock().added_partitions.extend(partitions),
                    Err(error) => _ = self.set_abort_only(error),
                },
                PendingAddition::Offsets(offsets) => {
                    let result = self.commit_offsets(&sender, &offsets).await;
                    let result = result.map_err(|error| self.set_abort_only(error));
                    // The caller may be gone.
                    _ = offsets.result_sender.send(result);
                }
            }
            sender.wake_up();
        }
    }

    fn next_addition(&self) -> Option<PendingAddition> {
        let mut state = self.state.lock();
        if !state.pending_partitions.is_empty() {
            return Some(PendingAddition::Partitions(std::mem::take(&mut state.pending_partitions)));
        }
        let next = state.pending_offsets.pop_front().map(PendingAddition::Offsets);
        if next.is_none() {
            state.is_adding = false;
            self.all_added.notify_waiters();
        }
        next
    }

    /// Waits until all pending partitions and offsets are added. An add request sent after EndTxn
    /// would begin another transaction.
    pub(super) async fn wait_until_added(&self) {
        loop {
            let done = self.all_added.notified();
            if !self.state.lock().is_adding {
                return;
            }
            done.await;
        }
    }
}
