//! Reads several partitions of a bounded scan at once from other brokers, so that they share a round
//! trip. It uses only free memory, and moves no cursor, so a response can be discarded at any time.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use leat_storage::GroupId;
use prost::Message as _;

use super::fetch::{Fetch, FetchResponse};
use super::replica;
use crate::Pipelines;
use crate::account::{Account, Reservation};
use crate::budget::max_message_bytes;

/// The most responses that a query holds.
pub(super) const PARTITIONS_MAX: usize = 32;

/// The size of a read, for a scan that accepts any.
const READ_BYTES: u32 = 1 << 20;

/// The next responses of some cursors, by their indexes, each with the node that has served it.
#[derive(Debug, Default)]
pub(super) struct Prefetcher {
    responses: BTreeMap<usize, ((FetchResponse, i32), Reservation)>,
}

impl Prefetcher {
    pub(super) fn contains(&self, index: usize) -> bool {
        self.responses.contains_key(&index)
    }

    pub(super) fn take(&mut self, index: usize) -> Option<((FetchResponse, i32), Reservation)> {
        self.responses.remove(&index)
    }

    /// Leaves a quarter of the pool to work that cannot do without.
    pub(super) fn release_if_memory_is_short(&mut self, account: &Account) {
        if !self.responses.is_empty() && account.pool().free_bytes() < account.pool().limit_bytes() / 4 {
            self.responses.clear();
        }
    }

    /// Runs as many of these reads as the memory allows. A cursor repeats a read that fails.
    pub(super) async fn fetch(
        &mut self,
        pipelines: &Pipelines,
        account: &Arc<Account>,
        reads: impl Iterator<Item = (usize, GroupId, Fetch)>,
        accepts_any_size: bool,
    ) {
        let pool = account.pool();
        let mut budget = pool.free_bytes().saturating_sub(pool.limit_bytes() / 4) / 4;
        let reads = reads.filter(|(index, ..)| !self.contains(*index)).take(PARTITIONS_MAX - self.responses.len());
        let reads = reads.map_while(|(index, group, mut fetch)| {
            // A read returns at least one batch.
            let bytes = (max_message_bytes(&pipelines.server, group.topic_id) as u64).max(READ_BYTES.into());
            budget = budget.checked_sub(bytes)?;
            let mut memory = account.try_reserve(bytes)?;
            if accepts_any_size {
                fetch.bytes_max = READ_BYTES;
            }
            Some(async move {
                let (response, node) = replica::read(pipelines, account, group, &fetch).await.ok()?;
                memory.set((response.encoded_len() + size_of_val(&response.entries[..])) as u64);
                Some((index, ((response, node), memory)))
            })
        });
        let responses = join_all(reads).await;
        self.responses.extend(responses.into_iter().flatten());
    }
}
