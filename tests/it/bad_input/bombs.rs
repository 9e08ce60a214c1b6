//! Decompression bombs: small batches that decompress to a huge size. They are rejected, and
//! decompression stops at a limit.

use std::thread;

use leat_protocol::records::{Builder, Compression};
use leat_protocol::{Bytes, ErrorCode};

use crate::harness::{Partition, Process, keyed_batch, now_ms, skip_unless_leat};

/// The broker decompresses up to 64 MiB, and its threads may briefly retain memory. The limit is
/// below the size of any one bomb.
const MEMORY_GROWTH_BYTES_MAX: u64 = 6 * (64 << 20);
/// Exceeds the limit on a decompressed batch. All bombs together far exceed
/// `MEMORY_GROWTH_BYTES_MAX`.
const DECOMPRESSED_BYTES: usize = 400 << 20;

/// A batch of `records` records of zeros that together decompress to `DECOMPRESSED_BYTES`.
fn bomb(records: usize) -> Bytes {
    let mut builder = Builder::new(Compression::Zstd, None);
    let value = vec![0; DECOMPRESSED_BYTES / records];
    for _ in 0..records {
        builder.push(now_ms(), None, Some(&value), &[]);
    }
    builder.finish().unwrap()
}

#[test]
fn decompression_bombs_are_rejected_and_use_little_memory() {
    if skip_unless_leat("decompression_bombs_are_rejected_and_use_little_memory") {
        return;
    }
    let parent = tempfile::tempdir().unwrap();
    let process = Process::start(&parent.path().join("data"), "127.0.0.1:0", &[]);
    let bombs = [bomb(1), bomb(400), bomb(leat_tests::tier::pick(40_000, 400_000))];
    let before = process.resident_bytes();
    for configs in [&[][..], &[("compression.type", "lz4")], &[("cleanup.policy", "compact")]] {
        let partition = Partition::with_configs(&process.target, "bombs", configs);
        thread::scope(|scope| {
            for bomb in &bombs {
                let mut partition = partition.reconnect(&process.target);
                scope.spawn(move || {
                    // The Java producer splits a batch after this error.
                    assert_eq!(partition.produce(bomb.clone()).error_code, ErrorCode::MESSAGE_TOO_LARGE);
                });
            }
        });
        let mut partition = partition;
        let good = keyed_batch(Compression::None, now_ms(), &[(Some("key"), Some("good"))]);
        assert_eq!(partition.append(good), 0);
    }
    let memory_growth = process.peak_resident_bytes().saturating_sub(before);
    assert!(memory_growth < MEMORY_GROWTH_BYTES_MAX, "{} MiB", memory_growth >> 20);
}
