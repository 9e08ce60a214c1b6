//! Seeded tests: damaged input never panics a parser, and a consumer gets every record of any log
//! exactly once, whatever its limit.

use leat_legacy::message_set::{self, Format, Limits};
use leat_legacy::{LegacyVersion, list_offsets, produce};
use leat_protocol::records::{self, Builder, Compression, Header, Record, Retained};
use leat_protocol::wire::Reader;
use leat_protocol::{ApiKey, Bytes};
use leat_tests::tier;

use crate::golden::{exchanges, message_sets};
use crate::{BYTES_MAX, NOW_MS, down_convert, up_convert};

/// SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }

    fn bytes(&mut self, len_max: usize) -> Vec<u8> {
        (0..self.below(len_max)).map(|_| self.below(256) as u8).collect()
    }

    /// Changes a byte, truncates, inserts bytes, or writes an extreme length.
    fn damage(&mut self, input: &[u8]) -> Vec<u8> {
        let (mut bytes, at) = (input.to_vec(), self.below(input.len()));
        match self.below(4) {
            0 => bytes[at] = self.below(256) as u8,
            1 => bytes.truncate(at),
            2 => drop(bytes.splice(at..at, self.bytes(8))),
            _ => {
                let length = [i32::MAX, i32::MIN, -1, -2, 0][self.below(5)].to_be_bytes();
                bytes[at..].iter_mut().zip(length).for_each(|(byte, new)| *byte = new);
            }
        }
        bytes
    }
}

#[test]
fn damaged_requests_are_rejected_or_stay_small() {
    let exchanges = exchanges();
    let list_offsets = LegacyVersion::find(ApiKey::ListOffsets, 0).unwrap();
    let query = [&[0, 0, 0, 0][..], &5_i64.to_be_bytes(), &[0, 0, 0, 9]].concat();
    let list_offsets_body = [&[255, 255, 255, 255, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 2][..], &query, &query].concat();
    let (mut accepted, mut rejected) = (0, 0);
    for seed in tier::seeds(3200) {
        let mut random = Random(seed);
        let mut count = |body: &Bytes, upgraded_len: Option<usize>| match upgraded_len {
            Some(len) => {
                assert!(len <= 3 * body.len() + 16, "seed {seed}: {} bytes became {len}", body.len());
                accepted += 1;
            }
            None => rejected += 1,
        };
        for (api, version, [request, ..]) in &exchanges {
            let body = Bytes::from(random.damage(request));
            let upgraded_len = match api {
                ApiKey::Produce => produce::decode_request(&mut Reader::new(body.clone())).ok().map(|_| body.len()),
                _ => version.upgrade_request(body.clone()).ok().map(|upgraded| upgraded.len()),
            };
            count(&body, upgraded_len);
        }
        let body = Bytes::from(random.damage(&list_offsets_body));
        let request = list_offsets::Request::decode(list_offsets, body.clone()).ok();
        count(&body, request.map(|request| request.upgrade().unwrap().len()));
    }
    assert!(accepted > 100 && rejected > 100, "{accepted} accepted, {rejected} rejected");
}

/// Corrects the length and the checksum of a set that should be one message, so that damage gets
/// past them.
fn seal(message: &mut [u8]) {
    if let Some((head, covered)) = message.split_at_mut_checked(16) {
        head[8..12].copy_from_slice(&(covered.len() as u32 + 4).to_be_bytes());
        head[12..].copy_from_slice(&crc32fast::hash(covered).to_be_bytes());
    }
}

fn wrap(format: Format, codec: Compression, value: &[u8]) -> Vec<u8> {
    let timestamp: &[u8] = if format == Format::V1 { &[0; 8] } else { &[] };
    let (null_key, len) = ([255; 4], (value.len() as u32).to_be_bytes());
    let mut wrapper = [&[0; 16][..], &[format as u8, codec.id()], timestamp, &null_key, &len, value].concat();
    seal(&mut wrapper);
    wrapper
}

#[test]
fn damaged_message_sets_are_rejected_or_become_valid_batches() {
    let sets = message_sets();
    let (mut accepted, mut rejected) = (0, 0);
    for seed in tier::seeds(1600) {
        let mut random = Random(seed);
        for (format, codec, set) in &sets {
            let mut damaged = random.damage(set);
            match random.below(4) {
                0 => {}
                1 => seal(&mut damaged),
                2 => {
                    damaged = wrap(*format, Compression::Snappy, &Compression::Snappy.compress(&damaged, None).unwrap())
                }
                _ => {
                    let value_at = if *format == Format::V0 { 26 } else { 34 };
                    damaged = wrap(*format, *codec, &random.damage(&set[value_at..]));
                }
            }
            match message_set::to_batch(&damaged, BYTES_MAX, NOW_MS) {
                Ok(batch) => {
                    let error = records::validate_records(&batch, BYTES_MAX).err();
                    // Timestamps may be too far apart for one batch.
                    assert!(
                        matches!(error, None | Some(records::BatchError::Timestamp { .. })),
                        "seed {seed}: {error:?}"
                    );
                    accepted += 1;
                }
                Err(_) => rejected += 1,
            }
        }
    }
    assert!(accepted > 10 && rejected > 100, "{accepted} accepted, {rejected} rejected");
}

/// Batches with any codec of the old formats, with headers, and with gaps as after compaction.
fn random_log(random: &mut Random) -> Vec<Bytes> {
    let (mut log, mut base_offset) = (Vec::new(), 0);
    for _ in 0..1 + random.below(5) {
        let mut builder = Builder::new(Compression::ALL[random.below(4)], None);
        let count = 1 + random.below(20);
        for _ in 0..count {
            let (key, value) = (random.bytes(10), random.bytes(200));
            let headers = [Header { key: "dropped".into(), value: None }];
            let value = Some(&value[..]).filter(|_| random.below(9) > 0);
            builder.push(random.below(1000) as i64, Some(&key), value, &headers);
        }
        let mut batch = builder.finish().unwrap().to_vec();
        records::set_base_offset(&mut batch, base_offset);
        base_offset += (count + random.below(2)) as i64;
        log.push(compact(batch.into(), random));
    }
    log
}

fn compact(batch: Bytes, random: &mut Random) -> Bytes {
    let (header, percent_kept) = (records::check(&batch).unwrap(), [0, 70, 100, 100][random.below(4)]);
    match records::retain(&header, &batch, BYTES_MAX, 0, |_| random.below(100) < percent_kept).unwrap() {
        Retained::Whole => batch,
        Retained::Part(part) => part,
        Retained::Nothing => records::without_records(&header).unwrap(),
    }
}

#[test]
fn a_consumer_gets_every_record_once_within_its_limit() {
    for seed in tier::seeds(640) {
        let mut random = Random(seed);
        let log = random_log(&mut random);
        let format = [Format::V0, Format::V1][random.below(2)];
        let limits = Limits { bytes_max: random.below(2000), first_message_bytes_max: usize::MAX };
        let stored = log.iter().flat_map(|batch| records::records(batch, BYTES_MAX).unwrap().map(Result::unwrap));
        let start = random.below(10) as i64;
        let mut expected: Vec<Record> = stored.filter(|record| record.offset >= start).collect();
        let mut offset = start;
        while !expected.is_empty() {
            let converter = down_convert(&log, format, offset, limits);
            let (count, set) = (converter.record_count(), converter.finish());
            let offsets = outer_offsets(&set);
            assert!(set.len() <= limits.bytes_max || offsets.len() == 1, "seed {seed}");
            let received = up_convert(&set);
            assert_eq!(received.len() as u64, count, "seed {seed}");
            let sent: Vec<Record> = expected.drain(..received.len()).collect();
            for (received, sent) in received.iter().zip(&sent) {
                let timestamp = if format == Format::V0 { NOW_MS } else { sent.timestamp };
                let expected = (timestamp, &sent.key, &sent.value);
                assert_eq!((received.timestamp, &received.key, &received.value), expected, "seed {seed}");
            }
            assert_eq!(offsets.last(), sent.last().map(|record| &record.offset), "seed {seed}");
            offset = offsets[offsets.len() - 1] + 1;
        }
        assert_eq!(down_convert(&log, format, offset, limits).finish(), [], "seed {seed}");
    }
}

fn outer_offsets(set: &[u8]) -> Vec<i64> {
    let (mut reader, mut offsets) = (Reader::new(Bytes::copy_from_slice(set)), Vec::new());
    while reader.remaining() > 0 {
        offsets.push(reader.i64().unwrap());
        let len = reader.len(false).unwrap().unwrap();
        reader.bytes(len).unwrap();
    }
    offsets
}
