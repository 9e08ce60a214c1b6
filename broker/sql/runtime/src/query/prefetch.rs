//! Reads several partitions of a bounded scan at once from other brokers, so that they share a round
//! trip. It uses only free memory, and moves no position, so a response can be discarded at any time.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use leat_storage::GroupId;

use super::replica::{self, Read};
use crate::Pipelines;
use crate::account::{Account, Reservation};
use crate::budget::max_message_bytes;

/// The most responses that a query holds.
pub(super) const PARTITIONS_MAX: usize = 32;

/// The largest size that a read requests.
pub(super) const READ_BYTES: u32 = 1 << 20;

/// The next responses of some partitions, by an index, each with the node that has served it.
#[derive(Debug, Default)]
pub(super) struct Prefetcher<T> {
    responses: BTreeMap<usize, ((T, i32), Reservation)>,
}

impl<T> Prefetcher<T> {
    pub(super) fn contains(&self, index: usize) -> bool {
        self.responses.contains_key(&index)
    }

    pub(super) fn take(&mut self, index: usize) -> Option<((T, i32), Reservation)> {
        self.responses.remove(&index)
    }

    /// Leaves a quarter of the pool to work that cannot do without.
    pub(super) fn release_if_memory_is_short(&mut self, account: &Account) {
        if !self.responses.is_empty() && account.pool().free_bytes() < account.pool().limit_bytes() / 4 {
            self.responses.clear();
        }
    }

    /// Runs as many of these reads as the memory allows. The scan repeats a read that fails.
    pub(super) async fn fetch<R: Read<Response = T>>(
        &mut self,
        pipelines: &Pipelines,
        account: &Arc<Account>,
        reads: impl Iterator<Item = (usize, GroupId, R)>,
        memory_bytes: fn(&T) -> u64,
    ) {
        let pool = account.pool();
        let mut budget = pool.free_bytes().saturating_sub(pool.limit_bytes() / 4) / 4;
        let reads = reads.filter(|(index, ..)| !self.contains(*index)).take(PARTITIONS_MAX - self.responses.len());
        let reads = reads.map_while(|(index, group, request)| {
            // A read returns at least one batch.
            let bytes = (max_message_bytes(&pipelines.server, group.topic_id) as u64).max(READ_BYTES.into());
            budget = budget.checked_sub(bytes)?;
            let mut memory = account.try_reserve(bytes)?;
            Some(async move {
                let (response, node) = replica::read(pipelines, account, group, &request).await.ok()?;
                memory.set(memory_bytes(&response));
                Some((index, ((response, node), memory)))
            })
        });
        let responses = join_all(reads).await;
        self.responses.extend(responses.into_iter().flatten());
    }
}
