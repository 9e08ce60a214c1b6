//! After a forced recovery, appends the uploaded records that the log lacks, at their offsets. The only
//! progress is the log end, so any leader can continue (docs/internals/tiering.md, "Forced recovery").

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use leat_metadata::record::{HistoryRestored, Kind};
use leat_node::clock::now_ms;
use leat_node::partition::Partition;
use leat_node::server::Server;
use leat_object_store::{Store, layout};
use leat_protocol::records::entry::{self, EntryKind};
use leat_protocol::records::{self, BatchHeader, Marker};
use leat_replica::{is_rollback, trim_offset};
use leat_storage::Chunk;
use leat_storage::remote::verify_unlisted_chunk;

use crate::appender::{self, Appender};
use crate::error::{Error, Result};
use crate::policy;
use crate::service::Service;

/// Offsets that a recovery could not restore as they were.
pub(crate) struct Loss {
    pub(crate) partition: Arc<Partition>,
    pub(crate) offsets: Range<i64>,
    pub(crate) reason: &'static str,
    pub(crate) noted_at: Instant,
}

fn note_loss(service: &Service, partition: &Arc<Partition>, offsets: Range<i64>, reason: &'static str) {
    tracing::warn!(partition = %partition.dir_name(), ?offsets, "{reason}");
    let loss = Loss { partition: partition.clone(), offsets, reason, noted_at: Instant::now() };
    service.losses.borrow_mut().insert(partition.group, loss);
}

/// See [`leat_metadata::Image::pending_history`].
pub(crate) fn pending(server: &Server, partition: &Partition) -> Option<u64> {
    server.image().pending_history(partition.group.topic_id, partition.index())
}

/// Runs until the partition is removed from this node.
pub(crate) async fn run(service: &Service, partition: &Arc<Partition>) {
    let mut failures = 0u32;
    while !partition.is_removed() {
        let term = pending(&service.server, partition).filter(|_| partition.is_ready_leader());
        if let Some(term) = term
            && let Err(error) = restore(service, partition, term).await
        {
            failures = failures.saturating_add(1);
            tracing::warn!(partition = %partition.dir_name(), %error, "could not append the uploaded records; retrying");
            tokio::time::sleep(Duration::from_millis(policy::backoff_ms(failures, rand::random()))).await;
        } else {
            failures = 0;
            tokio::time::sleep(service.poll_interval()).await;
        }
    }
}

async fn restore(service: &Service, partition: &Arc<Partition>, recovery_term: u64) -> Result<()> {
    let Service { server, store, .. } = service;
    // In another store, the partition would seem to have no chunks.
    service.check_store().await?;
    let prefix = layout::partition(&server.store_prefix(), partition.group);
    let objects = store.list(&prefix).await?;
    let chunks = objects.iter().filter_map(|object| {
        let chunk = Chunk::from_name(object.name.strip_prefix(&prefix)?.strip_prefix('/')?)?;
        Some(Chunk { len: u32::try_from(object.size).ok()?, ..chunk })
    });
    let tags: Vec<u32> =
        server.image().store_claim().into_iter().flat_map(|it| it.chunk_tags.values().copied()).collect();
    let chunks = policy::without_foreign(chunks.collect(), &tags);
    let mut appender = Appender::start(server, partition, 0).await?;
    let term = u64::try_from(partition.leader_epoch()).unwrap_or(0);
    // The term of the last chunk that reached the log end.
    let mut last_term: Option<u64> = None;
    let (mut has_started, mut is_end_damaged) = (false, false);
    let mut seen = SeenBatches::default();
    for chunk in policy::history(chunks, &partition.remote(), appender.next_offset(), recovery_term, term) {
        if last_term.is_some_and(|last| is_rollback(chunk.term, last)) {
            continue;
        }
        let _permit = service.reserve_memory(chunk.len.into()).await;
        let (frames, has_end) = download(store, &prefix, &chunk).await?;
        if pending(server, partition).is_none() {
            return Ok(());
        }
        if appender.next_offset() == 0 && !std::mem::replace(&mut has_started, true) {
            appender.raise_log_start(chunk.base_offset);
            appender.skip_to(chunk.base_offset).await?;
        }
        if let Some(offsets) = seen.add(&chunk, &frames) {
            let reason = "chunks have different records, so the log may have some that a copy of the cluster wrote";
            note_loss(service, partition, offsets, reason);
        }
        is_end_damaged = !has_end;
        let end = appender.next_offset();
        let has_reached_end = append(service, &mut appender, &frames).await?;
        // A failed upload of the new log also reaches the end, and must not hide the lost log's chunks.
        if appender.next_offset() > end || (has_reached_end && is_rollback(chunk.term, term)) {
            last_term = Some(chunk.term);
        }
    }
    if is_end_damaged {
        let end = appender.next_offset();
        note_loss(service, partition, end..end + 1, "the last chunk is damaged, and may have had more records");
    }
    if last_term.is_some() {
        abort_transactions(service, &mut appender, i64::MAX).await?;
    }
    appender.trim().await?;
    let topic_id = partition.group.topic_id.as_bytes().to_vec();
    let record = HistoryRestored { topic_id, partition: partition.index(), replica_id: partition.replica_id };
    let committed = server.commit_records(vec![Kind::HistoryRestored(record).into()]).await;
    committed.map_err(|error| Error::NotCommitted(error.message))?;
    let end_offset = appender.next_offset();
    tracing::info!(partition = %partition.dir_name(), end_offset, "the log has all uploaded records");
    Ok(())
}

/// The end offset and CRC of each batch that a later chunk may overlap, by base offset.
#[derive(Default)]
struct SeenBatches(BTreeMap<i64, (i64, u32)>);

impl SeenBatches {
    /// Returns the offsets at which a chunk contradicts the earlier ones.
    fn add(&mut self, chunk: &Chunk, frames: &[Bytes]) -> Option<Range<i64>> {
        self.0.retain(|_, (end, _)| *end > chunk.base_offset);
        let mut conflict: Option<Range<i64>> = None;
        let headers = frames.iter().filter_map(|frame| BatchHeader::parse(frame).ok());
        for header in headers.filter(|it| !it.is_entry() && it.records_count > 0) {
            let (start, end) = (header.base_offset, header.next_offset());
            match self.0.range(..end).next_back().filter(|(_, seen)| seen.0 > start) {
                None => _ = self.0.insert(start, (end, header.crc)),
                Some((_, seen)) if *seen == (end, header.crc) => {}
                Some(_) => conflict = Some(conflict.map_or(start, |it| it.start)..end),
            }
        }
        conflict
    }
}

/// The frames of a chunk, and whether they reach its end. If it is damaged in two downloads: the frames
/// with a valid CRC whose offsets, which that does not cover, agree with a neighbour's.
pub(crate) async fn download(store: &Store, prefix: &str, chunk: &Chunk) -> Result<(Vec<Bytes>, bool)> {
    let (name, mut object) = (format!("{prefix}/{}", chunk.name()), Bytes::new());
    for _ in 0..2 {
        object = store.get(&name).await?;
        if let Ok(frames) = verify_unlisted_chunk(chunk, &object) {
            return Ok((frames, true));
        }
    }
    tracing::warn!(object = name, "an unlisted chunk is damaged; reading only its valid batches");
    let frames: Vec<(BatchHeader, Bytes)> = records::split(&object).map_while(|frame| frame.ok()).collect();
    let is_followed = |n: usize| frames.get(n + 1).is_some_and(|next| next.0.base_offset == frames[n].0.next_offset());
    let valid =
        (1..frames.len()).filter(|&n| (is_followed(n - 1) || is_followed(n)) && records::check(&frames[n].1).is_ok());
    let valid: Vec<Bytes> = valid.map(|n| frames[n].1.clone()).collect();
    let has_footer = valid.last().is_some_and(|last| matches!(entry::parse(last), Ok(Some((EntryKind::Seal, _)))));
    Ok((valid, has_footer))
}

/// Appends the batches after the log end, and repeats the trims. Returns whether the frames reach
/// the log end.
async fn append(service: &Service, appender: &mut Appender<'_>, frames: &[Bytes]) -> appender::Result<bool> {
    let mut has_reached_end = false;
    for frame in frames {
        let (header, end) = (BatchHeader::parse(frame)?, appender.next_offset());
        has_reached_end |= header.next_offset() >= end;
        if header.base_offset < end {
            continue;
        }
        if header.base_offset > end {
            note_loss(service, &appender.partition, end..header.base_offset, "no intact chunk has these records");
            abort_transactions(service, appender, header.base_offset).await?;
        }
        appender.skip_to(header.base_offset).await?;
        if !header.is_entry() {
            appender.append(BytesMut::from(&frame[..])).await?;
        } else if let Some((EntryKind::Trim, _)) = entry::parse(frame)? {
            appender.raise_log_start(trim_offset(frame).unwrap_or(0));
        }
    }
    Ok(has_reached_end)
}

/// Aborts the open transactions, with markers below `end_offset`. Only records of completed
/// transactions are uploaded, so their markers are lost, and a later one must not commit them.
async fn abort_transactions(service: &Service, appender: &mut Appender<'_>, end_offset: i64) -> appender::Result<()> {
    appender.trim().await?;
    let partition = &appender.partition.clone();
    let open =
        service.server.shard(partition).inspect(partition, |replica| replica.producers().open_transactions()).await;
    for (offset, open) in (appender.next_offset()..end_offset).zip(open.unwrap_or_default()) {
        note_loss(service, partition, open.first_offset..offset, "a transaction is aborted because its marker is lost");
        let marker = Marker { committed: false, coordinator_epoch: open.coordinator_epoch.max(0) };
        let mut batch = BytesMut::from(marker.batch(open.producer_id, open.epoch, now_ms())?);
        records::set_base_offset(&mut batch, offset);
        appender.append(batch).await?;
    }
    Ok(())
}
