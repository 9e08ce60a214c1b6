//! Compares with the bytes of Apache Kafka 3.9, which `golden/Golden.java` generates.

use leat_legacy::message_set::{self, Format};
use leat_legacy::{LegacyVersion, fetch, produce};
use leat_protocol::messages::{FetchResponse, ProduceRequest};
use leat_protocol::records::{self, Compression};
use leat_protocol::wire::{Reader, Writer};
use leat_protocol::{APIS, ApiKey, Bytes, ErrorCode, Message};

use crate::{BYTES_MAX, NOW_MS, UNLIMITED, down_convert, up_convert};

fn rows(file: &'static str) -> impl Iterator<Item = Vec<&'static str>> {
    file.lines().skip(1).map(|line| line.split(' ').collect())
}

fn from_hex(hex: &str) -> Bytes {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}

/// Each version with its legacy request, current request, current response and legacy response.
pub(crate) fn exchanges() -> Vec<(ApiKey, LegacyVersion, [Bytes; 4])> {
    let parse = |row: Vec<&str>| {
        let api = ApiKey::from_i16(row[0].parse().unwrap()).unwrap();
        (api, LegacyVersion::find(api, row[1].parse().unwrap()).unwrap(), [2, 3, 4, 5].map(|at| from_hex(row[at])))
    };
    rows(include_str!("golden/versions.txt")).map(parse).collect()
}

pub(crate) fn message_sets() -> Vec<(Format, Compression, Bytes)> {
    let parse = |row: Vec<&str>| {
        (if row[0] == "0" { Format::V0 } else { Format::V1 }, row[1].parse().unwrap(), from_hex(row[2]))
    };
    rows(include_str!("golden/message_sets.txt")).map(parse).collect()
}

#[test]
fn exactly_the_advertised_versions_are_translated() {
    let mut golden: Vec<_> = exchanges().into_iter().map(|(api, version, _)| (api, version.number())).collect();
    golden.push((ApiKey::ListOffsets, 0));
    for api in APIS {
        for version in -1..=api.versions.max + 1 {
            let is_legacy = (api.announced_min..api.versions.min).contains(&version);
            assert_eq!(LegacyVersion::find(api.key, version).is_some(), is_legacy, "{} v{version}", api.name);
            assert_eq!(golden.contains(&(api.key, version)), is_legacy, "{} v{version}", api.name);
        }
    }
}

#[test]
fn requests_are_upgraded_as_by_kafka() {
    for (api, version, [legacy, current, ..]) in exchanges() {
        if api == ApiKey::Produce {
            let expected = ProduceRequest::decode(&mut Reader::new(current), version.current());
            assert_eq!(produce::decode_request(&mut Reader::new(legacy)), expected);
        } else {
            assert_eq!(version.upgrade_request(legacy), Ok(current), "{api} v{}", version.number());
        }
    }
}

fn encode_fetch_response(version: LegacyVersion, response: &FetchResponse) -> Bytes {
    let mut writer = Writer::new();
    fetch::encode_response(version, response, &mut writer).unwrap();
    writer.finish_bytes().unwrap()
}

#[test]
fn responses_are_downgraded_as_by_kafka() {
    for (api, version, [.., current, legacy]) in exchanges() {
        let downgraded = if api == ApiKey::Fetch {
            let response = FetchResponse::decode(&mut Reader::new(current), version.current()).unwrap();
            encode_fetch_response(version, &response)
        } else {
            version.downgrade_response(current).unwrap()
        };
        assert_eq!(downgraded, legacy, "{api} v{}", version.number());
    }
}

#[test]
fn fetch_errors_that_old_clients_do_not_know_make_them_look_for_the_leader() {
    for (_, version, [_, _, current, _]) in exchanges().into_iter().filter(|(api, ..)| *api == ApiKey::Fetch) {
        let mut response = FetchResponse::decode(&mut Reader::new(current), version.current()).unwrap();
        let mut encode_with = |code| {
            response.responses[0].partitions[0].error_code = code;
            encode_fetch_response(version, &response)
        };
        let expected = encode_with(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        assert_eq!(encode_with(ErrorCode::KAFKA_STORAGE_ERROR), expected);
        assert_eq!(encode_with(ErrorCode::OFFSET_NOT_AVAILABLE), expected);
    }
}

#[test]
fn message_sets_of_kafka_become_batches_with_the_same_codec() {
    for (format, codec, set) in message_sets() {
        let batch = message_set::to_batch(&set, BYTES_MAX, NOW_MS).unwrap();
        assert_eq!(records::check(&batch).unwrap().compression(), Ok(codec));
        let rows: Vec<_> =
            up_convert(&set).into_iter().map(|record| (record.timestamp, record.key, record.value)).collect();
        let [first, second, third] = if format == Format::V0 { [NOW_MS; 3] } else { [1000, 3000, 2000] };
        let expected = [
            (first, Some("key".into()), Some("value".into())),
            (second, None, Some("".into())),
            (third, Some("deleted".into()), None),
        ];
        assert_eq!(rows, expected, "{format:?} {codec}");
    }
}

/// Compressors differ in their output, so a wrapper is compared by its header and its inner set.
#[test]
fn batches_become_the_message_sets_of_kafka() {
    for (format, codec, expected) in message_sets() {
        let mut batch = message_set::to_batch(&expected, BYTES_MAX, NOW_MS).unwrap().to_vec();
        records::set_base_offset(&mut batch, 100);
        let actual = down_convert(&[batch.into()], format, 0, UNLIMITED).finish();
        if codec == Compression::None {
            assert_eq!(actual, expected, "{format:?}");
            continue;
        }
        let value_at = if format == Format::V0 { 26 } else { 34 };
        let parts = |wrapper: &[u8]| {
            let mut value = wrapper[value_at..].to_vec();
            let lz4_header = (codec == Compression::Lz4).then(|| value[..7].to_vec());
            if lz4_header.is_some() {
                // The standard header checksum.
                value[6] = 0x82;
            }
            let inner = codec.decompress(&value, BYTES_MAX).unwrap();
            (wrapper[..8].to_vec(), wrapper[16..value_at - 4].to_vec(), lz4_header, inner)
        };
        assert_eq!(parts(&actual), parts(&expected), "{format:?} {codec}");
    }
}
