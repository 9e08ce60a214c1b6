//! Every read of a tiered log returns what the same log returns without tiering, or a retryable
//! error if the store fails.

use std::cell::Cell;

use bytes::Bytes;
use leat_protocol::records::entry::{self, EntryKind};
use leat_protocol::records::{self, BatchHeader, Compression};
use proptest::prelude::*;

use super::format::is_pipeline_frame;
use super::testing::{Fault, Fixture, bytes_of};
use crate::error::{Error, Result};
use crate::log::testing::{NOW, batch, sized_batch};
use crate::reader::LogReader;

#[derive(Debug, Clone)]
enum Entry {
    Records(Vec<i64>, Compression),
    Large(usize),
    Control(EntryKind),
    Election,
}

fn entry() -> impl Strategy<Value = Entry> {
    let timestamp = prop_oneof![9 => NOW..NOW + 200, 1 => Just(-1)];
    let compression = prop::sample::select(vec![Compression::None, Compression::Lz4]);
    let kinds = vec![EntryKind::Tick, EntryKind::Tick, EntryKind::Advance, EntryKind::Pipeline, EntryKind::Base];
    prop_oneof![
        10 => (prop::collection::vec(timestamp, 1..5), compression).prop_map(|(times, codec)| Entry::Records(times, codec)),
        1 => (500..5000usize).prop_map(Entry::Large),
        6 => prop::sample::select(kinds).prop_map(Entry::Control),
        1 => Just(Entry::Election),
    ]
}

fn frames(entries: &[Entry]) -> Vec<Bytes> {
    let (mut offset, mut term) = (0, 1);
    let to_frame = |entry: &Entry| {
        term += i32::from(matches!(entry, Entry::Election));
        let frame = match entry {
            Entry::Records(timestamps, compression) => batch(offset, term, *compression, timestamps),
            Entry::Large(len) => sized_batch(offset, term, NOW + offset, *len),
            Entry::Control(kind) => entry::frame(*kind, offset, term, b"payload"),
            Entry::Election => entry::frame(EntryKind::NoOp, offset, term, b""),
        };
        offset = BatchHeader::parse(&frame).unwrap().next_offset();
        frame
    };
    entries.iter().map(to_frame).collect()
}

/// Positions in the log, as fractions of 2^16, and a size limit.
type Query = (u16, u16, u32);

struct Model<'a> {
    fixture: &'a Fixture,
    frames: &'a [Bytes],
    faults: &'a [Option<Fault>],
    completed: Cell<usize>,
}

impl Model<'_> {
    /// `None` if an injected fault failed the read.
    fn load<R>(&self, read: impl Fn(&LogReader) -> Result<R>) -> Option<R> {
        let fault = || self.faults.get(self.completed.replace(self.completed.get() + 1)).copied().flatten();
        match self.fixture.load_with_faults(read, fault) {
            Ok(result) => Some(result),
            Err(error @ Error::Remote { .. }) if self.faults.iter().any(Option::is_some) => {
                assert!(error.is_retryable() && !error.is_damage());
                None
            }
            Err(error) => panic!("{error}"),
        }
    }

    fn assert_same<R: PartialEq + std::fmt::Debug>(&self, what: &str, read: impl Fn(&LogReader) -> Result<R>) {
        if let Some(result) = self.load(&read) {
            assert_eq!(result, read(&self.fixture.untiered.reader()).unwrap(), "{what}");
        }
    }

    fn check_offsets(&self, from: i64, until: i64, max_bytes: u32) {
        let is_expected = |frame: &&Bytes| {
            let header = BatchHeader::parse(frame).unwrap();
            !header.is_entry() && (from..until).contains(&header.last_offset())
        };
        let expected: Vec<&[u8]> = self.frames.iter().filter(is_expected).map(|frame| &frame[..]).collect();
        for at_least_one in [true, false] {
            let Some(slice) = self.load(|reader| reader.read(from, until, max_bytes, at_least_one)) else { continue };
            let bytes = Bytes::from(bytes_of(&slice));
            let batches: Vec<_> = records::split(&bytes).map(Result::unwrap).collect();
            assert!(expected.concat().starts_with(&bytes));
            assert_eq!(slice.next_offset, batches.last().map_or(from, |(header, _)| header.next_offset()));
            assert!(slice.len <= max_bytes.into() || at_least_one && batches.len() == 1);
            let has_batch = expected.first().is_some_and(|first| at_least_one || first.len() <= max_bytes as usize);
            assert_eq!(!batches.is_empty(), has_batch);
        }
        let timestamp = NOW - 1 + i64::from(max_bytes % 220);
        self.assert_same("by time", |reader| reader.offset_for_timestamp(timestamp, from, until));
        self.assert_same("max time", |reader| reader.max_timestamp(from, until));
        self.assert_same("entry of offset", |reader| reader.entry_index_of(from));
    }

    fn check_entries(&self, first: u64, until: u64, max_bytes: u64) {
        let expected = self.frames.get(first as usize - 1..until as usize - 1).unwrap_or_default();
        if let Some(frames) = self.load(|reader| reader.read_entries(first, until, max_bytes)) {
            assert!(expected.starts_with(&frames) && frames.is_empty() == expected.is_empty());
            assert!(frames.len() == 1 || frames.concat().len() as u64 <= max_bytes);
        }
        if let Some(frames) = self.load(|reader| reader.read_chunk(first, until, &|| {})) {
            assert!(expected.starts_with(&frames) && frames.is_empty() == expected.is_empty());
        }
        if first <= self.frames.len() as u64 {
            self.assert_same("header", |reader| reader.entry_header(first));
        }
        let first_local = self.fixture.reader.first_index();
        let is_found = |index: &u64| {
            let frame = &self.frames[*index as usize - 1];
            is_pipeline_frame(frame) || *index >= first_local && BatchHeader::parse(frame).unwrap().is_entry()
        };
        if let Some(found) = self.load(|reader| reader.last_control_frame_before(first)) {
            assert_eq!(found, (1..first).rfind(is_found));
        }
    }

    fn check(&self, (left, right, max_bytes): Query) {
        let scale = |fraction: u16, end: u64| (u64::from(fraction) * (end + 1)) >> 16;
        let (end, count) = (self.fixture.reader.end_offset() as u64, self.frames.len() as u64);
        self.check_offsets(scale(left, end) as i64, scale(right, end) as i64, max_bytes);
        self.check_offsets(scale(left, end) as i64, i64::MAX, max_bytes);
        self.check_entries(1 + scale(left, count), 1 + scale(right, count), max_bytes.into());
    }
}

fn faults() -> impl Strategy<Value = Vec<Option<Fault>>> {
    let fault = prop_oneof![
        prop::sample::select(vec![Fault::Error, Fault::Short, Fault::Long, Fault::DropCallback]),
        any::<usize>().prop_map(Fault::Flip),
    ];
    prop_oneof![2 => Just(Vec::new()), 1 => prop::collection::vec(prop::option::weighted(0.1, fault), 200)]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(leat_tests::tier::cases(64)))]

    #[test]
    fn a_tiered_log_reads_like_an_untiered_one(
        entries in prop::collection::vec(entry(), 60..200),
        (chunk_bytes, block_bytes) in (0..9000u64, 100..900u32),
        (local_entries, local_records) in (prop_oneof![Just(0), 0..40u64], prop_oneof![Just(0), 0..80i64]),
        cache_bytes in prop::sample::select(vec![0, 6000, 30_000, 1 << 20]),
        faults in faults(),
        queries in prop::collection::vec((any::<u16>(), any::<u16>(), 0..1500u32), 25),
    ) {
        let frames = frames(&entries);
        let mut fixture = Fixture::new(&frames, cache_bytes);
        fixture.upload(frames.len() as u64 + 1 - local_entries, chunk_bytes, block_bytes);
        fixture.trim_local(fixture.reader.end_offset() - local_records);
        let model = Model { fixture: &fixture, frames: &frames, faults: &faults, completed: Cell::new(0) };
        model.assert_same("first entry", LogReader::first_entry);
        prop_assert_eq!((fixture.reader.log_start_offset(), fixture.reader.first_readable_index()), (0, 1));
        for query in queries.into_iter().chain([(0, u16::MAX, u32::MAX), (u16::MAX, u16::MAX, 0)]) {
            model.check(query);
            // No block is as large as 6,000 bytes.
            prop_assert!(fixture.stats().used_bytes <= cache_bytes.max(6000));
        }
        prop_assert!(!fixture.reader.is_corrupt());
    }
}
