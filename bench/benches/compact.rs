//! Compaction of a log in the page cache in one pass, with the syncs that a broker does. Throughput
//! counts the first read only; retained records are read again and written.

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use leat_protocol::records::{Builder, Compression, set_base_offset, set_leader_epoch};
use leat_protocol::{Bytes, Uuid};
use leat_storage::compact::{AbortedTransactions, CompactionRequest, Config, Limit, Step};
use leat_storage::{Compaction, Env, Log, LogConfig, LogIdentity};
use std::collections::HashMap;
use std::path::Path;
use std::time::{Duration, Instant};

const LOG_BYTES: u64 = 64 << 20;
const RECORDS_PER_BATCH: u64 = 100;
const CONFIG: LogConfig = LogConfig {
    segment_bytes: 16 << 20,
    segment_ms: u64::MAX,
    segment_index_bytes: 10 << 20,
    index_interval_bytes: 4096,
};
const NOW: i64 = 1_700_000_000_000;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Fills the log with 100-byte records over `keys` distinct keys.
fn fill(log: &mut Log, codec: Compression, keys: u64) -> Result<()> {
    let mut rng_state = 7u64;
    let mut value = [0; 80];
    while log.reader().size_bytes()? < LOG_BYTES {
        let mut builder = Builder::with_capacity(codec, None, 16 << 10);
        for _ in 0..RECORDS_PER_BATCH {
            rng_state = rng_state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            for (n, byte) in value[..40].iter_mut().enumerate() {
                *byte = (rng_state >> (n % 8 * 7)) as u8 ^ n as u8;
            }
            let key = format!("user-{:015}", (rng_state >> 20) % keys);
            builder.push(NOW, Some(key.as_bytes()), Some(&value), &[]);
        }
        let mut batch = builder.finish()?.to_vec();
        set_base_offset(&mut batch, log.end_offset());
        set_leader_epoch(&mut batch, 1);
        log.append(&[Bytes::from(batch)], NOW)?;
    }
    Ok(log.sync()?)
}

/// Runs one compaction pass over a new log, and returns its duration.
fn run_compaction(directory: &Path, codec: Compression, keys: u64) -> Result<Duration> {
    let identity = LogIdentity { topic_id: Uuid::from_u128(7), partition: 0, replica_id: 1 };
    let mut log = Log::create(&Env::new(1000), directory, identity, CONFIG, 1, 0)?;
    fill(&mut log, codec, keys)?;
    let config = Config {
        min_lag_ms: 0,
        max_lag_ms: u64::MAX,
        min_dirty_ratio: 0.0,
        delete_retention_ms: 0,
        map_bytes_max: 128 << 20,
        map_load_factor: 0.9,
    };
    let limit = Limit { applied: u64::MAX, last_stable_offset: i64::MAX };
    let request = CompactionRequest {
        limit,
        now_ms: NOW,
        producers: HashMap::new(),
        aborted: AbortedTransactions::default(),
        hash_key: [3; 16],
    };
    let started = Instant::now();
    let Some(mut pass) = Compaction::start(&log.reader(), CONFIG, &config, request)? else {
        return Ok(started.elapsed());
    };
    loop {
        match pass.step(1 << 20)? {
            Step::More { .. } => {}
            Step::Swap(swap) => log.swap_in(*swap)?,
            Step::Done(_) => break,
        }
    }
    let elapsed = started.elapsed();
    log.delete()?;
    Ok(elapsed)
}

fn run(c: &mut Criterion) -> Result<()> {
    let scratch = tempfile::tempdir()?;
    let mut group = c.benchmark_group("compact");
    group.sample_size(10).throughput(Throughput::Bytes(LOG_BYTES));
    for (what, keys) in [("1 in 10 stays", 60_000), ("most stays", 100_000_000)] {
        for codec in [Compression::None, Compression::Lz4] {
            group.bench_function(format!("{what}, {codec}"), |b| {
                b.iter_custom(|times| {
                    let each = (0..times).map(|_| run_compaction(&scratch.path().join("log-0"), codec, keys));
                    each.sum::<Result<Duration>>().unwrap_or(Duration::MAX)
                });
            });
        }
    }
    Ok(())
}

fn compact(c: &mut Criterion) {
    let result = run(c);
    assert!(result.is_ok(), "{result:?}");
}

criterion_group!(benches, compact);
criterion_main!(benches);
