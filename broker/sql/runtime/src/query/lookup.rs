//! Reads the few records of a key from all partitions at once.

use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use leat_metadata::Topic;
use leat_storage::GroupId;

use super::key_index::CACHED_RECORDS_MAX;
use super::table::{KeyRange, KeyedRecord, TableScan};
use crate::Pipelines;
use crate::account::Account;

/// How many partitions are read concurrently.
const CONCURRENT_READS_MAX: usize = 16;

/// A larger result needs a query that can spill.
const RESULT_BYTES_MAX: usize = 64 << 10;

/// What a [`TableScan`] would return.
#[derive(Debug, Default)]
pub struct LookupResult {
    /// With their partitions.
    pub records: Vec<(i32, KeyedRecord)>,
    pub ends_at_open_transaction: bool,
}

/// `None` if there are many records, or a read fails. The partitions that `ends` has end there.
pub async fn look_up(
    pipelines: &Pipelines,
    account: &Arc<Account>,
    topic: &Topic,
    range: &KeyRange,
    ends: &[i64],
) -> Option<LookupResult> {
    let (mut found, mut remaining) = (LookupResult::default(), Vec::new());
    for partition in 0..topic.partition_count() {
        match ends.is_empty().then(|| cached(pipelines, GroupId { topic_id: topic.id, partition }, range)).flatten() {
            Some(records) => add(&mut found, records.into_iter().map(|record| (partition, record)))?,
            None => remaining.push(partition),
        }
    }
    if !remaining.is_empty() {
        let reads =
            stream::iter(remaining).map(|partition| read(pipelines, account, topic, partition, range.clone(), ends));
        let mut reads = reads.buffer_unordered(CONCURRENT_READS_MAX);
        while let Some(result) = reads.next().await {
            let LookupResult { records, ends_at_open_transaction } = result?;
            found.ends_at_open_transaction |= ends_at_open_transaction;
            add(&mut found, records)?;
        }
    }
    Some(found)
}

/// Succeeds if the partition needs no other thread or broker.
fn cached(pipelines: &Pipelines, group: GroupId, range: &KeyRange) -> Option<Vec<KeyedRecord>> {
    let partition = pipelines.server.partition_of(group)?;
    match partition.sole_read_index()? {
        0 => Some(Vec::new()),
        end_offset => pipelines.queries.key_indexes.cached(&partition, range, end_offset),
    }
}

async fn read(
    pipelines: &Pipelines,
    account: &Arc<Account>,
    topic: &Topic,
    partition: i32,
    mut range: KeyRange,
    ends: &[i64],
) -> Option<LookupResult> {
    let mut scan = TableScan::of_partitions(pipelines, topic, partition..partition + 1, ends).await.ok()?;
    let mut found = LookupResult::default();
    while let Some((_, records, _)) = scan.next_page(account, &mut range).await.ok()? {
        add(&mut found, records.into_iter().map(|record| (partition, record)))?;
    }
    Some(LookupResult { ends_at_open_transaction: scan.ends_at_open_transaction(), ..found })
}

fn add(found: &mut LookupResult, records: impl IntoIterator<Item = (i32, KeyedRecord)>) -> Option<()> {
    found.records.extend(records);
    let bytes: usize = found.records.iter().map(|(_, record)| prost::Message::encoded_len(record)).sum();
    (found.records.len() <= CACHED_RECORDS_MAX && bytes <= RESULT_BYTES_MAX).then_some(())
}
