//! Appends one partition's records on its leader, from wherever its log ends.

use std::pin::pin;
use std::sync::Arc;

use futures_util::StreamExt as _;
use leat_cluster_api::Omission;
use leat_node::clock::now_ms;
use leat_node::partition::Partition;
use leat_node::server::Server;
use leat_tiering::appender::Appender;
use serde::{Deserialize, Serialize};

use super::source::Source;
use super::transactions::Uncommitted;
use crate::restore::{Error, Result};
use crate::{PartitionEntry, PartitionSnapshot};

/// What the operator must know about a completed partition. JSON between brokers.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Outcome {
    pub(super) end_offset: i64,
    pub(super) omissions: Vec<Omission>,
    pub(super) has_expired_records: bool,
}

/// Returns once all records of the partition are committed.
pub(super) async fn restore(
    server: &Server,
    source: &Source,
    partition: &Arc<Partition>,
    skips_lost: bool,
) -> Result<Outcome> {
    // A partition that was added during the restore stays empty.
    let Some(entry) = usize::try_from(partition.index()).ok().and_then(|index| source.entries.get(index)) else {
        return Ok(Outcome::default());
    };
    let Some(snapshot) = source.manifest.read_snapshot(&source.store, entry).await.transpose() else {
        return Ok(Outcome::default());
    };
    let lost_start = source.manifest.lost_start(entry);
    if let Some(omission) = lost_start.filter(|_| !skips_lost) {
        return Err(Error::omitted(omission));
    }
    let (mut appender, end) = (Appender::start(server, partition, entry.log_start_offset).await?, entry.end_offset);
    let mut outcome = match snapshot {
        Ok(snapshot) => append_records(&mut appender, source, entry, &snapshot, skips_lost).await?,
        Err(error) if skips_lost && error.is_damage() => {
            Outcome { omissions: vec![entry.omission(None, error)], ..Outcome::default() }
        }
        Err(error) => return Err(error.into()),
    };
    outcome.omissions.extend(lost_start.cloned());
    appender.skip_to(end).await?;
    // Also if it has no effect: the entry is applied only once all earlier ones are synced.
    appender.trim().await?;
    match appender.next_offset() {
        offset if offset == end => Ok(Outcome { end_offset: end, ..outcome }),
        offset => Err(Error::Inconsistent(format!("the partition ends at offset {end}, its copy at {offset}"))),
    }
}

async fn append_records(
    appender: &mut Appender<'_>,
    source: &Source,
    entry: &PartitionEntry,
    snapshot: &PartitionSnapshot,
    skips_lost: bool,
) -> Result<Outcome> {
    let (log_start, end, mut outcome) = (entry.log_start_offset, entry.end_offset, Outcome::default());
    let (uncommitted, damage) = Uncommitted::load(source, entry.group.partition, &snapshot.checkpoint).await?;
    match damage {
        Some(error) if skips_lost => {
            let offsets = uncommitted.first_open_offset().map(|first| first..end);
            outcome.omissions.push(entry.omission(offsets, format!("only the open transactions, since {error}")));
        }
        Some(error) => return Err(error.into()),
        None => {}
    }
    let expiry_ms = appender.partition.config().age_max_ms().map_or(0, |age| now_ms().saturating_sub_unsigned(age));
    // A partial restore reads everything again, to also list what an earlier attempt has left out.
    let mut read_end = if skips_lost { log_start } else { appender.next_offset().max(log_start) };
    let (mut objects, mut damage) = (pin!(source.batches(entry.group, snapshot, read_end)), None);
    while read_end < end
        && let Some(batches) = objects.next().await
    {
        let batches = match batches {
            Err(Error::Backup(error)) if skips_lost && error.is_damage() => {
                damage.get_or_insert(error);
                continue;
            }
            batches => batches?,
        };
        for (header, batch) in batches {
            if let Some(error) = damage.take().filter(|_| read_end < header.base_offset) {
                outcome.omissions.push(entry.omission(Some(read_end..header.base_offset), error));
            }
            read_end = read_end.max(header.next_offset());
            let is_visible = header.records_count > 0 && !header.is_control() && !uncommitted.contains(&header);
            outcome.has_expired_records |= is_visible && (0..expiry_ms).contains(&header.max_timestamp);
            if is_visible && header.next_offset() > appender.next_offset().max(log_start) {
                appender.skip_to(header.base_offset).await?;
                appender.append(leat_tiering::appender::without_producer(&header, &batch)).await?;
            }
        }
    }
    outcome.omissions.extend(damage.map(|error| entry.omission(Some(read_end..end), error)));
    Ok(outcome)
}
