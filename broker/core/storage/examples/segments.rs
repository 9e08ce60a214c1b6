//! Writes segments of every shape, and chunks, for other tools to read. Kafka's DumpLogSegments
//! must report no errors, both with deep iteration and with the index sanity check.
//!
//! `cargo run -p leat-storage --example segments -- DIRECTORY`

use std::collections::HashMap;
use std::error::Error;
use std::path::Path;

use leat_protocol::Bytes;
use leat_protocol::records::entry::{self, EntryKind};
use leat_protocol::records::{self, Builder, Compression};
use leat_storage::compact::{self, AbortedTransactions, CompactionRequest, Limit, Step};
use leat_storage::{Checkpoint, Compaction, Env, Log, LogConfig, LogIdentity, OpenHint};
use uuid::Uuid;

const NOW: i64 = 1_700_000_000_000;
const CODECS: [Compression; 5] =
    [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];

fn main() -> Result<(), Box<dyn Error>> {
    let directory = std::env::args().nth(1).ok_or("usage: segments DIRECTORY")?;
    let directory = Path::new(&directory);
    let env = Env::default();
    for (partition, timestamp_jitter_ms) in [0, 1, 60_000, 10_000_000].into_iter().enumerate() {
        let directory = directory.join(format!("segments-{partition}"));
        let mut log = write(&env, &directory, partition as i32, timestamp_jitter_ms)?;
        if partition == 2 {
            // Truncate in the middle of a sealed segment, then append again.
            log.truncate_from(log.next_index() / 2)?;
            append_random_batches(&mut log, 2_000, timestamp_jitter_ms, 9)?;
        }
        if partition == 3 {
            log.trim_to(log.end_offset() / 2)?;
        }
        if partition == 1 {
            compact(&mut log)?;
        }
        if partition == 0 {
            write_chunks(&log, &directory.with_file_name("chunks-0"))?;
        }
        log.close()?;
        let problems = leat_storage::dump::verify(&env, &directory)?.problems;
        if !problems.is_empty() {
            return Err(format!("{problems:?}").into());
        }
    }
    Ok(())
}

/// Writes the log as chunks, named like segments so that DumpLogSegments accepts them.
fn write_chunks(log: &Log, directory: &Path) -> Result<(), Box<dyn Error>> {
    std::fs::create_dir_all(directory)?;
    let (reader, mut index) = (log.reader(), log.reader().first_index());
    while index < reader.next_index() {
        let (chunk, object) = reader.build_chunk(index, reader.next_index(), 3 << 19, 1, 0)?;
        std::fs::write(directory.join(format!("{:020}.log", chunk.base_offset)), object)?;
        index = chunk.next_index;
    }
    Ok(())
}

/// Compacts the log twice, so that tombstones get a delete horizon and are then removed. The second
/// pass uses an offset map too small for all keys.
fn compact(log: &mut Log) -> Result<(), Box<dyn Error>> {
    for (now_ms, map_bytes_max) in [(NOW, 1 << 20), (NOW + 1001, 24_000)] {
        let config = compact::Config {
            min_lag_ms: 0,
            max_lag_ms: u64::MAX,
            min_dirty_ratio: 0.0,
            delete_retention_ms: 1000,
            map_bytes_max,
            map_load_factor: 0.9,
        };
        let limit = Limit { applied: log.next_index() - 1, last_stable_offset: log.end_offset() };
        let request = CompactionRequest {
            limit,
            now_ms,
            producers: HashMap::new(),
            aborted: AbortedTransactions::default(),
            hash_key: [1; 16],
        };
        let log_config = LogConfig { segment_bytes: 200_000, ..LogConfig::default() };
        let Some(mut pass) = Compaction::start(&log.reader(), log_config, &config, request)? else { continue };
        while let step = pass.step(1 << 20)?
            && !matches!(step, Step::Done(_))
        {
            if let Step::Swap(swap) = step {
                log.swap_in(*swap)?;
            }
        }
        append_random_batches(log, 2_000, 1, 2)?;
    }
    Ok(())
}

fn write(env: &Env, directory: &Path, partition: i32, timestamp_jitter_ms: i64) -> Result<Log, Box<dyn Error>> {
    let identity = LogIdentity { topic_id: Uuid::from_u128(0x1EA7), partition, replica_id: 1 };
    let config = LogConfig { segment_bytes: 200_000, ..LogConfig::default() };
    let mut log = Log::create(env, directory, identity, config, 1, 1_000_000)?;
    append_random_batches(&mut log, 5_000, timestamp_jitter_ms, 1)?;
    log.sync_indexes()?;
    log.close()?;
    // Segments written by recovery must be valid too.
    let hint = OpenHint { checkpoint: Checkpoint::load(env, directory)?, same_boot: true };
    Ok(Log::open(env, directory, identity, config, hint, &mut |_, _, _| {})?)
}

fn append_random_batches(
    log: &mut Log,
    batch_count: u64,
    timestamp_jitter_ms: i64,
    term: i32,
) -> Result<(), Box<dyn Error>> {
    let mut rng_state = 7u64;
    let mut next_random = |bound: i64| {
        rng_state = rng_state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (rng_state >> 33) as i64 % bound.max(1)
    };
    for n in 0..batch_count {
        let offset = log.end_offset();
        if n % 50 == 0 {
            log.append(&[entry::frame(EntryKind::NoOp, offset, term, b"")], NOW)?;
        }
        let mut batch = Builder::new(CODECS[(n % 5) as usize], None);
        for _ in 0..=next_random(20) {
            let time = NOW + n as i64 * 1000 + next_random(timestamp_jitter_ms);
            let value = vec![b'v'; next_random(200) as usize];
            let value = (next_random(10) > 0).then_some(&value[..]);
            batch.push(time, Some(&next_random(2_000).to_be_bytes()), value, &[]);
        }
        let mut batch = Vec::from(batch.finish()?);
        records::set_base_offset(&mut batch, offset);
        records::set_leader_epoch(&mut batch, term);
        log.append(&[Bytes::from(batch)], NOW)?;
    }
    Ok(())
}
