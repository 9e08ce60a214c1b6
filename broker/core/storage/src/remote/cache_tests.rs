//! What the cache downloads, keeps and evicts.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::{Duration, Instant};

use bytes::Bytes;
use leat_protocol::records::entry::{self, EntryKind};

use super::Chunk;
use super::slots::{Key, Lookup, Slots};
use super::testing::{Fault, Fixture, bytes_of, not_cached, poll};
use crate::error::{Error, Result};
use crate::hard_state::GroupId;
use crate::log::testing::{NOW, sized_batch};
use crate::reader::{FetchSlice, LogReader};

/// A cache of this size holds two parts, of one batch each.
const TWO_PARTS: u64 = 2500;
const LARGE: u64 = 1 << 20;

fn batches(count: i64) -> Vec<Bytes> {
    (0..count).map(|offset| sized_batch(offset, 1, NOW + offset, 1000)).collect()
}

/// A log with one block for each frame, and about ten in a chunk.
fn tiered(frames: &[Bytes], cache_bytes: u64) -> Fixture {
    let mut fixture = Fixture::new(frames, cache_bytes);
    fixture.upload(frames.len() as u64 + 1, 12_500, 1000);
    fixture.trim_local(i64::MAX);
    fixture
}

fn read_one(reader: &LogReader, offset: i64) -> Result<FetchSlice> {
    reader.read(offset, i64::MAX, 1, true)
}

#[test]
fn readers_of_one_block_share_its_download() {
    let frames = batches(30);
    let fixture = tiered(&frames, LARGE);
    for _footer_then_part in 0..2 {
        let mut downloads: Vec<_> = (0..5).map(|offset| not_cached(read_one(&fixture.reader, offset))).collect();
        assert!(downloads.iter_mut().all(|download| poll(download).is_pending()));
        assert_eq!(fixture.source.pending(), 1);
        fixture.source.complete_all();
        assert!(downloads.iter_mut().all(|download| matches!(poll(download), Poll::Ready(Ok(_)))));
    }
    let slice = read_one(&fixture.reader, 3).unwrap();
    assert!(slice.ranges[0].is_ready() && slice.ranges[0].load_and_verify().is_ok());
    assert_eq!(bytes_of(&slice), frames[3]);
    let stats = fixture.stats();
    assert_eq!((stats.hits, stats.misses, stats.downloads, fixture.source.pending()), (1, 10, 2, 0));
    assert_eq!(stats.downloaded_bytes, u64::from(fixture.remote.chunks()[0].len) - 156);
}

#[test]
fn a_range_of_a_chunk_is_sent_from_memory() {
    let frames = batches(30);
    let fixture = tiered(&frames, LARGE);
    let range = fixture.load(|reader| read_one(reader, 4)).unwrap().ranges.remove(0);
    assert!(matches!(range.source(), crate::RangeSource::Memory(bytes) if bytes == frames[4]));
}

#[test]
fn local_data_is_preferred_and_raft_reads_no_chunk() {
    let frames = batches(30);
    let mut fixture = Fixture::new(&frames, LARGE);
    fixture.upload(31, 12_500, 1000);
    fixture.trim_local(15);
    let (reader, start) = (&fixture.reader, fixture.reader.local_start_offset());
    assert!((1..=15).contains(&start) && reader.is_remote(start - 1) && !reader.is_remote(start));
    assert_eq!(bytes_of(&read_one(reader, start).unwrap()), frames[start as usize]);
    assert_eq!(reader.max_timestamp(0, 30).unwrap().unwrap().offset, 29);
    assert_eq!(reader.offset_for_timestamp(NOW + 20, 0, 30).unwrap().unwrap().offset, 20);
    assert!(matches!(reader.read_local_entries(1, 5, 1000), Err(Error::IndexOutOfRange { .. })));
    assert_eq!(fixture.stats().misses, 0);
}

#[test]
fn a_segment_that_is_deleted_during_a_read_is_read_from_its_chunk() {
    let frames = batches(30);
    let mut fixture = Fixture::new(&frames, LARGE);
    fixture.upload(31, 12_500, 1000);
    let (reader, fixture) = (fixture.reader.clone(), std::cell::RefCell::new(fixture));
    let is_first_attempt = Cell::new(true);
    let has_segment = reader.with_view(|view| {
        if is_first_attempt.replace(false) {
            fixture.borrow_mut().trim_local(20);
        }
        view.segment_index_of(0).map(|index| view.segments[index].open()).transpose()
    });
    assert!(has_segment.unwrap().is_none());
    assert_eq!(bytes_of(&fixture.borrow().load(|reader| read_one(reader, 0)).unwrap()), frames[0]);
}

#[test]
fn ranges_keep_their_parts_and_downloads_wait_for_them_in_order() {
    let frames = batches(30);
    let fixture = tiered(&frames, TWO_PARTS);
    let mut slices: Vec<_> = [0, 2].map(|offset| fixture.load(|reader| read_one(reader, offset)).unwrap()).into();
    fixture.source.complete_all();
    let [cancelled, mut first, mut second] = [4, 6, 8].map(|offset| not_cached(read_one(&fixture.reader, offset)));
    assert_eq!((fixture.stats().queued, fixture.source.pending()), (3, 0));
    drop(cancelled);
    assert!(poll(&mut first).is_pending());
    slices.pop();
    fixture.source.complete_all();
    assert!(poll(&mut first).is_ready() && poll(&mut second).is_pending(), "an unread pin keeps its part");
    assert_eq!(bytes_of(&read_one(&fixture.reader, 6).unwrap()), frames[6]);
    fixture.source.complete_all();
    assert_eq!(bytes_of(&read_one(&fixture.reader, 8).unwrap()), frames[8]);
    assert_eq!(bytes_of(&slices[0]), frames[0]);
    assert!(fixture.stats().used_bytes <= TWO_PARTS);
}

#[test]
fn many_threads_replay_through_a_tiny_cache() {
    let frames = batches(60);
    for cache_bytes in [0, TWO_PARTS, 20_000] {
        let (fixture, is_done) = (tiered(&frames, cache_bytes), AtomicBool::new(false));
        let (reader, source) = (&fixture.reader, &fixture.source);
        let replay = |from: usize| {
            let (mut read, mut _pinned) = (Vec::new(), None);
            while from + read.len() < frames.len() {
                match read_one(reader, (from + read.len()) as i64) {
                    Err(Error::NotCached(download)) => _pinned = Some(download.wait().unwrap()),
                    slice => read.push(bytes_of(&slice.unwrap())),
                }
            }
            read == frames[from..]
        };
        let used_bytes_max = std::thread::scope(|scope| {
            let readers: Vec<_> = (0..8).map(|n| scope.spawn(move || replay(n * 5))).collect();
            scope.spawn(|| {
                while !is_done.load(Ordering::Acquire) {
                    source.complete_all();
                    std::thread::sleep(Duration::from_micros(100));
                }
            });
            let mut used_bytes_max = 0;
            while !readers.iter().all(|reader| reader.is_finished()) {
                used_bytes_max = used_bytes_max.max(fixture.stats().used_bytes);
                std::thread::sleep(Duration::from_micros(100));
            }
            is_done.store(true, Ordering::Release);
            assert!(readers.into_iter().all(|reader| reader.join().unwrap()));
            used_bytes_max
        });
        assert!(used_bytes_max <= cache_bytes.max(TWO_PARTS / 2));
    }
}

#[test]
fn a_sequential_reader_waits_only_at_its_start() {
    let frames = batches(200);
    for by_offset in [true, false] {
        // Parts of two batches.
        let fixture = tiered(&frames, 40_000);
        let mut pending_max = 0;
        for (n, frame) in frames.iter().enumerate() {
            let read = fixture.load(|reader| match by_offset {
                true => Ok(bytes_of(&read_one(reader, n as i64)?)),
                false => Ok(reader.read_entries(n as u64 + 1, u64::MAX, 1)?.concat()),
            });
            assert_eq!(read.unwrap(), *frame);
            pending_max = pending_max.max(fixture.source.pending());
            fixture.source.complete_all();
        }
        let (stats, chunks) = (fixture.stats(), fixture.remote.chunks().len() as u64);
        assert!(stats.misses == 2 && pending_max >= 2 && stats.used_bytes <= 40_000, "{stats:?}");
        assert!(stats.downloaded_bytes <= fixture.remote.bytes() - chunks * 156, "nothing is downloaded twice");
    }
}

#[test]
fn searches_download_only_the_block_with_the_result() {
    let mut frames = batches(60);
    frames.insert(15, entry::frame(EntryKind::Base, 15, 1, b"state"));
    frames.insert(41, entry::frame(EntryKind::Tick, 40, 1, b"tick"));
    type Search = fn(&LogReader) -> Result<Option<u64>>;
    let searches: [(Search, Option<u64>, u64); 4] = [
        (|reader| reader.last_control_frame_before(63), Some(16), 2),
        (|reader| reader.last_control_frame_before(16), None, 1),
        (|reader| reader.entry_index_of(15).map(Some), Some(16), 2),
        (|reader| Ok(reader.offset_for_timestamp(NOW + 33, 0, 60)?.map(|hit| hit.offset as u64)), Some(33), 2),
    ];
    for (search, expected, downloads) in searches {
        let fixture = tiered(&frames, TWO_PARTS);
        assert_eq!(fixture.load(search).unwrap(), expected);
        assert_eq!((fixture.stats().downloads, fixture.source.pending()), (downloads, 0));
    }
}

#[test]
fn a_failing_store_is_a_retryable_error_and_frees_the_budget() {
    let faults = [Fault::Error, Fault::Short, Fault::Long, Fault::Flip(7), Fault::DropCallback].map(Some);
    for (fault, is_footer) in faults.into_iter().chain([None]).flat_map(|fault| [(fault, true), (fault, false)]) {
        let frames = batches(12);
        let fixture = tiered(&frames, LARGE);
        if !is_footer {
            drop(not_cached(read_one(&fixture.reader, 0)));
            fixture.source.complete_all();
        }
        let objects = fixture.source.objects.lock().clone();
        fixture.source.objects.lock().retain(|_, _| fault.is_some());
        let error = fixture.load_with_faults(|reader| read_one(reader, 0), || fault).unwrap_err();
        assert!(matches!(error, Error::Remote { .. }) && error.is_retryable() && !error.is_damage(), "{error}");
        assert!(error.to_string().contains(&fixture.remote.chunks()[0].name()), "{error}");
        assert_eq!((fixture.stats().used_bytes, fixture.stats().download_errors), (0, 1));
        assert!(!fixture.reader.is_corrupt());
        *fixture.source.objects.lock() = objects;
        let slice =
            leat_tests::wait::wait_until("the download is retried", || fixture.load(|reader| read_one(reader, 0)));
        assert_eq!(bytes_of(&slice), frames[0]);
    }
}

#[test]
fn failed_downloads_are_retried_with_a_growing_delay() {
    let (mut slots, start) = (Slots::new(LARGE), Instant::now());
    let key = Key { group: GroupId::METADATA, chunk: Chunk::default(), blocks: None };
    let mut attempts_ms = Vec::new();
    for ms in (0..8000).step_by(50) {
        let now = start + Duration::from_millis(ms);
        if let Lookup::Miss(pin) = slots.get(&key, &[], now) {
            assert_eq!(slots.take_effects(now).downloads.len(), 1);
            slots.finish(&key, Err("503".into()), 0, now);
            slots.unpin(&key, pin);
            attempts_ms.push(ms);
        }
    }
    assert_eq!(attempts_ms, [0, 100, 300, 700, 1500, 3100, 5100, 7100]);
}
