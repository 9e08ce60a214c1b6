//! Counts and samples the sources of a statement, so that the optimizer can order its joins. A source
//! that does not respond in time has no statistics.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use leat_formats::{BATCH_BYTES_MAX, Decoder};
use leat_plan::graph::ScanRange;
use leat_plan::{Source, StartPosition};
use leat_planner::optimize::{SourceStatistics, Statistics};
use leat_protocol::records;
use leat_sql_runtime::account::Account;
use leat_sql_runtime::query::Cursors;
use leat_sql_runtime::sample_cache::SampleKey;
use leat_sql_runtime::scheduler::Priority;
use leat_sql_runtime::{Pipelines, sample_from};
use leat_storage::GroupId;
use tokio::time::{Instant, timeout_at};

use crate::query::known_schemas;

/// The size of the sample of a source, and of those of all sources of a statement.
const SOURCE_BYTES_MAX: usize = 256 << 10;
const STATEMENT_BYTES_MAX: usize = 4 << 20;

/// Only the largest partitions are sampled.
const PARTITIONS_MAX: usize = 4;

const CONCURRENT_SOURCES_MAX: usize = 4;
const TIMEOUT: Duration = Duration::from_secs(3);

/// The client must be allowed to read the sources.
pub(super) async fn collect(pipelines: &Pipelines, account: &Arc<Account>, sources: Vec<&Source>) -> Statistics {
    let bytes = (STATEMENT_BYTES_MAX / sources.len().max(1)).min(SOURCE_BYTES_MAX);
    let deadline = Instant::now() + TIMEOUT;
    let requests = sources.into_iter().map(|source| async move {
        let statistics = timeout_at(deadline, of_source(pipelines, account, source, bytes)).await.ok()??;
        Some((source.name.clone(), statistics))
    });
    let all: Vec<_> = stream::iter(requests).buffered(CONCURRENT_SOURCES_MAX).collect().await;
    all.into_iter().flatten().collect()
}

async fn of_source(
    pipelines: &Pipelines,
    account: &Arc<Account>,
    source: &Source,
    bytes: usize,
) -> Option<SourceStatistics> {
    let (image, mut cursors) = (pipelines.server.image(), Cursors::new(pipelines, account.clone()));
    let topic = image.topic(&source.topic)?;
    cursors.open(topic, &StartPosition::Earliest, &ScanRange::ALL, true).await.ok()?;
    let counts = cursors.all().iter().map(|cursor| cursor.progress().1);
    let mut partitions: Vec<(u64, i32)> = counts.zip(0..).filter(|(count, _)| *count > 0).collect();
    let (offset_count, mut is_whole) =
        (partitions.iter().map(|it| it.0).sum::<u64>(), partitions.len() <= PARTITIONS_MAX);
    partitions.sort_unstable_by(|left, right| right.cmp(left));
    partitions.truncate(PARTITIONS_MAX);

    let parameters = format!("statistics {bytes} {} {source:?}", pipelines.schemas.sequence());
    let (cache, key) =
        (pipelines.sample_cache.clone(), SampleKey::new(&pipelines.server, topic, parameters, offset_count).await);
    if let Some(statistics) = cache.get::<SourceStatistics>(&key) {
        return Some(statistics);
    }
    let (_memory, mut batches) = (account.reserve(2 * bytes as u64).await.ok()?, Vec::new());
    for &(_, partition) in &partitions {
        let (group, share) = (GroupId { topic_id: topic.id, partition }, (bytes / partitions.len()) as u32);
        let sample = sample_from(&pipelines.server, group, None, share).await.ok()?;
        is_whole &= sample.first_skipped_offset.is_none();
        batches.extend(Some(sample.batch).filter(|batch| !batch.is_empty()));
    }
    let (source, mut decoder) = (source.clone(), Decoder::new(source, &pipelines.schemas).ok()?);
    decoder.set_visible_schemas(known_schemas(&pipelines.schemas));
    let summarize = move || {
        let batches: Vec<_> =
            batches.iter().filter_map(|batch| records::records(batch, BATCH_BYTES_MAX).ok()).collect();
        let sample: Vec<_> =
            batches.iter().flat_map(|batch| batch.refs()).flatten().map(|it| (it.key, it.value)).collect();
        // Compaction leaves fewer records than offsets.
        let record_count = if is_whole { sample.len() as u64 } else { offset_count };
        let statistics = SourceStatistics::new(&source, &mut decoder, record_count, sample.into_iter());
        cache.put(key, &statistics);
        statistics
    };
    pipelines.scheduler.run(account, Priority::Normal, summarize).await.ok()
}
