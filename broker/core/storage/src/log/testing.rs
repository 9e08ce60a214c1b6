//! Frames and logs for tests.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use leat_protocol::records::entry::{self, EntryKind};
use leat_protocol::records::{self, BatchHeader, Builder, Compression, Record};
use uuid::Uuid;

use super::{Log, LogConfig, LogIdentity, OpenHint};
use crate::compact::{self, AbortedTransactions, Compaction, CompactionRequest, Limit, Outcome, Step};
use crate::env::Env;
use crate::error::Result;
use crate::fs::FaultFs;

pub(crate) const NOW: i64 = 1_700_000_000_000;

pub(crate) fn identity() -> LogIdentity {
    LogIdentity { topic_id: Uuid::from_u128(0xABCD), partition: 0, replica_id: 1 }
}

/// A configuration small enough that tests roll segments and write index entries.
pub(crate) fn small_segments_config() -> LogConfig {
    LogConfig { segment_bytes: 4096, index_interval_bytes: 256, ..LogConfig::default() }
}

/// A batch with offset and term assigned, as by a leader. It has one record per timestamp, whose
/// value contains its offset.
pub(crate) fn batch(offset: i64, term: i32, compression: Compression, timestamps: &[i64]) -> Bytes {
    let mut builder = Builder::new(compression, None);
    for (n, timestamp) in timestamps.iter().enumerate() {
        let value = format!("record {}", offset + n as i64);
        builder.push(*timestamp, None, Some(value.as_bytes()), &[]);
    }
    let mut batch = builder.finish().unwrap().to_vec();
    records::set_base_offset(&mut batch, offset);
    records::set_leader_epoch(&mut batch, term);
    batch.into()
}

/// A record of a compacted topic: timestamp, key, value.
pub(crate) type Row<'a> = (i64, Option<&'a str>, Option<&'a str>);

/// A batch of keyed records, without a producer id if `producer` is `None`.
pub(crate) fn keyed_batch(
    offset: i64,
    term: i32,
    compression: Compression,
    producer: Option<(i64, i32)>,
    rows: &[Row<'_>],
) -> Bytes {
    let mut builder = Builder::new(compression, None);
    for (timestamp, key, value) in rows {
        builder.push(*timestamp, key.map(str::as_bytes), value.map(str::as_bytes), &[]);
    }
    if let Some((id, sequence)) = producer {
        builder.set_producer(id, 0, sequence);
    }
    let mut batch = builder.finish().unwrap().to_vec();
    records::set_base_offset(&mut batch, offset);
    records::set_leader_epoch(&mut batch, term);
    batch.into()
}

/// A configuration that cleans everything that can be cleaned.
pub(crate) fn eager_compaction_config() -> compact::Config {
    compact::Config {
        min_lag_ms: 0,
        max_lag_ms: u64::MAX,
        min_dirty_ratio: 0.0,
        delete_retention_ms: 1000,
        map_bytes_max: 1 << 20,
        map_load_factor: 0.9,
    }
}

/// The request for a pass that can clean entries up to `applied`.
pub(crate) fn compaction_request(applied: u64, now_ms: i64) -> CompactionRequest {
    let limit = Limit { applied, last_stable_offset: i64::MAX };
    CompactionRequest {
        limit,
        now_ms,
        producers: HashMap::new(),
        aborted: AbortedTransactions::default(),
        hash_key: [42; 16],
    }
}

/// Runs a whole pass and swaps its segments in.
pub(crate) fn compact(log: &mut Log, config: &compact::Config, request: CompactionRequest) -> Result<Option<Outcome>> {
    let Some(mut pass) = Compaction::start(&log.reader(), log.config, config, request)? else { return Ok(None) };
    loop {
        match pass.step(1)? {
            Step::More { .. } => {}
            Step::Swap(swap) => log.swap_in(*swap)?,
            Step::Done(outcome) => return Ok(Some(outcome)),
        }
    }
}

/// Every record that a consumer gets.
pub(crate) fn consume(log: &Log) -> Vec<Record> {
    let (all, mut out) = (Bytes::from(fetch_all(log)), Vec::new());
    let mut at = 0;
    while at < all.len() {
        let size = BatchHeader::parse(&all[at..]).unwrap().size();
        let batch = all.slice(at..at + size);
        out.extend(records::records(&batch, 1 << 20).unwrap().map(|record| record.unwrap()));
        at += size;
    }
    out.retain(|record| record.offset >= log.reader().log_start_offset());
    out
}

/// A batch with one record of about `len` bytes.
pub(crate) fn sized_batch(offset: i64, term: i32, timestamp: i64, len: usize) -> Bytes {
    let mut builder = Builder::new(Compression::None, None);
    builder.push(timestamp, None, Some(&vec![b'x'; len]), &[]);
    let mut batch = builder.finish().unwrap().to_vec();
    records::set_base_offset(&mut batch, offset);
    records::set_leader_epoch(&mut batch, term);
    batch.into()
}

pub(crate) fn control(offset: i64, term: i32) -> Bytes {
    entry::frame(EntryKind::NoOp, offset, term, b"")
}

pub(crate) fn fault_env(root: &Path, seed: u64) -> (Env, FaultFs) {
    let fs = FaultFs::new(root, seed);
    (Env::with_fs(Arc::new(fs.clone())), fs)
}

pub(crate) fn create(env: &Env, directory: &Path) -> Log {
    Log::create(env, directory, identity(), small_segments_config(), 1, 0).unwrap()
}

/// Opens a log and returns the entries that it passed to `on_entry`.
pub(crate) fn open(env: &Env, directory: &Path, hint: OpenHint) -> Result<(Log, Vec<(u64, BatchHeader)>)> {
    let mut replayed_entries = Vec::new();
    let log = Log::open(env, directory, identity(), small_segments_config(), hint, &mut |index, header, _| {
        replayed_entries.push((index, *header))
    })?;
    Ok((log, replayed_entries))
}

pub(crate) fn same_boot() -> OpenHint {
    OpenHint { checkpoint: None, same_boot: true }
}

/// Appends batches of one record each with these timestamps.
pub(crate) fn append_times(log: &mut Log, timestamps: &[i64]) {
    for timestamp in timestamps {
        let frame = batch(log.end_offset(), 1, Compression::None, &[*timestamp]);
        log.append(&[frame], NOW).unwrap();
    }
}

/// All bytes that a fetch of everything would send.
pub(crate) fn fetch_all(log: &Log) -> Vec<u8> {
    let reader = log.reader();
    let (mut from, mut out) = (reader.log_start_offset(), Vec::new());
    while from < reader.end_offset() {
        let slice = reader.read(from, i64::MAX, 1000, true).unwrap();
        for range in &slice.ranges {
            out.extend_from_slice(&range.read_to_bytes().unwrap());
        }
        assert!(slice.next_offset > from);
        from = slice.next_offset;
    }
    out
}
