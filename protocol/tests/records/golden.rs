//! Bytes produced by Kafka's `MemoryRecordsBuilder` (`fixtures/Batches.java`). Leat must read the
//! same values as Kafka, and write the same bytes for uncompressed batches.

use super::{MAX_BYTES, T, blocks, plain, read, shapes};
use leat_protocol::records::{
    BatchError, BatchHeader, Builder, Compression, Marker, Record, TimestampType, check, entry, set_base_offset,
    set_leader_epoch, set_log_append_time, validate, validate_records,
};
use leat_protocol::{Bytes, ErrorCode};
use std::fmt::Write;
use std::path::{Path, PathBuf};

fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/records/fixtures").join(name)
}

fn fixture(name: &str) -> Bytes {
    Bytes::from(std::fs::read(path(&format!("{name}.bin"))).unwrap())
}

/// Formats a decoded batch in the same way as `Batches.java`.
fn describe(batch: &Bytes) -> String {
    let h = check(batch).unwrap();
    let kind = match h.timestamp_type() {
        TimestampType::CreateTime => "CreateTime",
        TimestampType::LogAppendTime => "LogAppendTime",
    };
    let mut out = format!(
        "batch base={} last={} next={} size={} epoch={} codec={} type={kind} max={} producer={}/{} sequence={}..{} \
         transactional={} control={} count={} crc={}\n",
        h.base_offset,
        h.last_offset(),
        h.next_offset(),
        h.size(),
        h.partition_leader_epoch,
        h.compression().unwrap(),
        h.max_timestamp,
        h.producer_id,
        h.producer_epoch,
        h.base_sequence,
        h.last_sequence(),
        h.is_transactional(),
        h.is_control(),
        h.records_count,
        h.crc
    );
    for Record { offset, timestamp, key, value, headers } in read(batch, MAX_BYTES).unwrap() {
        write!(out, "{offset} {timestamp} {} {}", hex(key.as_deref()), hex(value.as_deref())).unwrap();
        for header in headers {
            write!(out, " {}={}", hex(Some(header.key.as_bytes())), hex(header.value.as_deref())).unwrap();
        }
        out.push('\n');
    }
    out
}

fn hex(bytes: Option<&[u8]>) -> String {
    let digits = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    match bytes {
        None => "-".into(),
        Some(short) if short.len() <= 64 => format!("x{}", digits(short)),
        Some(long) => format!("{}:{}..{}", long.len(), digits(&long[..16]), digits(&long[long.len() - 16..])),
    }
}

#[test]
fn every_fixture_reads_as_kafka_reads_it() {
    let mut count = 0;
    for file in std::fs::read_dir(path("")).unwrap() {
        let file = file.unwrap().path();
        if file.extension().is_some_and(|extension| extension == "txt") {
            let name = file.file_stem().unwrap().to_str().unwrap();
            assert_eq!(describe(&fixture(name)), std::fs::read_to_string(&file).unwrap(), "{name}");
            count += 1;
        }
    }
    assert_eq!(count, 15);
}

#[test]
fn every_fixture_of_a_producer_is_valid() {
    for name in [
        "plain",
        "gzip",
        "snappy",
        "lz4",
        "zstd",
        "gzip-blocks",
        "snappy-blocks",
        "lz4-blocks",
        "zstd-blocks",
        "out-of-order",
        "no-timestamp",
        "log-append-time",
        "log-append-time-zstd",
        "numbered",
        "idempotent",
        "sequence-wrap",
        "transactional",
        "commit-marker",
    ] {
        let batch = fixture(name);
        let header = BatchHeader::parse(&batch).unwrap();
        assert_eq!(validate(&batch, batch.len()), Ok(header), "{name}");
        assert_eq!(validate_records(&batch, MAX_BYTES).map(|checked| checked.header), Ok(header), "{name}");
        assert_eq!(entry::parse(&batch), Ok(None), "{name}");
    }
}

#[test]
fn a_compacted_batch_can_be_read_but_not_sent() {
    let batch = fixture("gaps");
    let offsets: Vec<_> = read(&batch, MAX_BYTES).unwrap().iter().map(|record| record.offset).collect();
    assert_eq!(offsets, [100, 103, 104, 190]);
    assert_eq!(validate(&batch, MAX_BYTES).unwrap_err().error_code(), ErrorCode::INVALID_RECORD);
}

#[test]
fn legacy_message_sets_are_rejected_by_their_magic() {
    for (name, magic) in [("format-0", 0), ("format-1", 1), ("format-1-gzip", 1)] {
        let error = validate(&fixture(name), MAX_BYTES).unwrap_err();
        assert_eq!(error, BatchError::Magic(magic));
        assert_eq!(error.error_code(), ErrorCode::UNSUPPORTED_FOR_MESSAGE_FORMAT);
        assert!(error.to_string().contains("not supported"), "{error}");
    }
    // The shortest message of format 0 is shorter than our header.
    assert_eq!(BatchHeader::parse(&fixture("format-0")[..34]), Err(BatchError::Magic(0)));
}

#[test]
fn uncompressed_batches_match_kafka_byte_for_byte() {
    assert_eq!(shapes(plain()).finish().unwrap(), fixture("plain"));

    let mut idempotent = shapes(plain());
    idempotent.set_producer(4_000_000_001, 7, 0);
    assert_eq!(idempotent.finish().unwrap(), fixture("idempotent"));

    let mut late = plain();
    for by in [0, 5_000, -86_400_000, 3, 9_000_000_000, 0] {
        late.push(T + by, None, Some(format!("at {by}").as_bytes()), &[]);
    }
    assert_eq!(late.finish().unwrap(), fixture("out-of-order"));

    let mut timeless = plain();
    timeless.push(-1, None, Some(b"whenever"), &[]);
    assert_eq!(timeless.finish().unwrap(), fixture("no-timestamp"));

    let mut wrap = plain();
    for i in 0..5 {
        wrap.push(T + i, Some(format!("k{i}").as_bytes()), Some(format!("v{i}").as_bytes()), &[]);
    }
    wrap.set_producer(12, i16::MAX, i32::MAX - 2);
    assert_eq!(wrap.finish().unwrap(), fixture("sequence-wrap"));

    let mut transactional = shapes(plain());
    transactional.set_producer(12, 3, 10);
    transactional.set_transactional();
    assert_eq!(transactional.finish().unwrap(), fixture("transactional"));
}

#[test]
fn transaction_markers_match_kafka() {
    let marker = Marker { committed: true, coordinator_epoch: 9 };
    let mut batch = marker.batch(12, 3, T).unwrap().to_vec();
    set_base_offset(&mut batch, 55);
    set_leader_epoch(&mut batch, 2);
    assert_eq!(batch, fixture("commit-marker"));

    let aborted = Marker { committed: false, coordinator_epoch: 0 };
    for (expected, batch) in [(marker, batch.into()), (aborted, aborted.batch(1, 0, T).unwrap())] {
        assert_eq!(Marker::parse(&BatchHeader::parse(&batch).unwrap(), &batch), Some(expected));
    }
    for other in ["transactional", "plain"] {
        let batch = fixture(other);
        assert_eq!(Marker::parse(&BatchHeader::parse(&batch).unwrap(), &batch), None, "{other}");
    }
}

#[test]
fn patched_batch_headers_match_kafka() {
    let mut numbered = shapes(plain()).finish().unwrap().to_vec();
    set_base_offset(&mut numbered, 8_589_934_592);
    set_leader_epoch(&mut numbered, 41);
    assert_eq!(numbered, fixture("numbered"));

    // Kafka's builder writes the append time as the base timestamp, so the bytes differ, but the
    // decoded records are the same.
    let mut appended = shapes(plain()).finish().unwrap().to_vec();
    set_log_append_time(&mut appended, T + 77);
    let appended = Bytes::from(appended);
    assert_eq!(read(&appended, MAX_BYTES), read(&fixture("log-append-time"), MAX_BYTES));
    assert_eq!(validate(&appended, MAX_BYTES).unwrap().max_timestamp, T + 77);
}

#[test]
fn every_codec_round_trips_many_blocks() {
    let expected = read(&blocks(plain()).finish().unwrap(), MAX_BYTES).unwrap();
    assert_eq!(expected.len(), 600);
    for codec in Compression::ALL.into_iter().skip(1) {
        let theirs = fixture(&format!("{codec}-blocks"));
        assert_eq!(read(&theirs, MAX_BYTES).as_ref(), Ok(&expected), "{codec}");
        let ours = blocks(Builder::new(codec, None)).finish().unwrap();
        assert_eq!(validate(&ours, MAX_BYTES).unwrap().compression(), Ok(codec));
        assert_eq!(read(&ours, MAX_BYTES).as_ref(), Ok(&expected), "{codec}");
        assert!(ours.len() < theirs.len() * 3 / 2, "{codec}: {} against {}", ours.len(), theirs.len());
    }
}

#[test]
fn snappy_framing_matches_java() {
    // The element stream may differ between two compressors; magic, versions and block sizes may
    // not.
    let (ours, theirs) = (blocks(Builder::new(Compression::Snappy, None)).finish().unwrap(), fixture("snappy-blocks"));
    assert_eq!(ours[61..77], theirs[61..77]);
    let sizes = |batch: &[u8]| {
        let (mut at, mut sizes) = (77, Vec::new());
        while at < batch.len() {
            let length = u32::from_be_bytes(batch[at..at + 4].try_into().unwrap()) as usize;
            sizes.push(snap::raw::decompress_len(&batch[at + 4..at + 4 + length]).unwrap());
            at += 4 + length;
        }
        sizes
    };
    assert_eq!(sizes(&ours), sizes(&theirs));
}
