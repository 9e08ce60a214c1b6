//! Legacy requests, responses and message sets, written out field by field.

use leat_protocol::records::Compression;
use leat_protocol::wire::Reader;
use leat_protocol::{ApiKey, Bytes, ErrorCode};

use crate::harness::{Connection, Partition};

/// Concatenates the encodings of the values. An array is its `i32` length, then its elements.
macro_rules! encode {
    ($($value:expr),* $(,)?) => {
        [$($crate::legacy::wire::Encode::encode(&$value)),*].concat()
    };
}

pub(super) trait Encode {
    fn encode(&self) -> Vec<u8>;
}

macro_rules! encode_integers {
    ($($type:ty),*) => {$(
        impl Encode for $type {
            fn encode(&self) -> Vec<u8> {
                self.to_be_bytes().to_vec()
            }
        }
    )*};
}

encode_integers!(i8, i16, i32, u32, i64);

impl Encode for &str {
    fn encode(&self) -> Vec<u8> {
        [&(self.len() as i16).to_be_bytes(), self.as_bytes()].concat()
    }
}

/// Nullable bytes, with their length.
impl Encode for Option<&[u8]> {
    fn encode(&self) -> Vec<u8> {
        [&self.map_or(-1, |bytes| bytes.len() as i32).to_be_bytes(), self.unwrap_or_default()].concat()
    }
}

/// Values that are already encoded.
impl Encode for Vec<u8> {
    fn encode(&self) -> Vec<u8> {
        self.clone()
    }
}

pub(super) const NULL_STRING: i16 = -1;
pub(super) const NO_ERROR: i16 = 0;
const CORRELATION_ID: i32 = 896;

/// `fields` in the versions that have them, and nothing in others.
pub(super) fn only_if(is_present: bool, fields: Vec<u8>) -> Vec<u8> {
    if is_present { fields } else { Vec::new() }
}

pub(super) fn send(connection: &mut Connection, api: ApiKey, version: i16, body: Vec<u8>) {
    let request = encode![api as i16, version, CORRELATION_ID, "legacy", body];
    connection.send_bytes(&encode![Some(&request[..])]);
}

/// Receives the body of a response.
pub(super) fn receive(connection: &mut Connection) -> Bytes {
    let frame = connection.receive_frame().expect("a response");
    assert_eq!(frame[..4], CORRELATION_ID.to_be_bytes());
    frame.slice(4..)
}

pub(super) fn call(connection: &mut Connection, api: ApiKey, version: i16, body: Vec<u8>) -> Bytes {
    send(connection, api, version, body);
    receive(connection)
}

/// The arrays of topics and partitions around the fields of partition 0.
pub(super) fn for_partition(partition: &Partition, fields: Vec<u8>) -> Vec<u8> {
    encode![1, partition.topic.as_str(), 1, 0, fields]
}

/// A message with the offset -1, as pykafka sends it.
pub(crate) fn message(
    magic: i8,
    codec: Compression,
    timestamp: i64,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
) -> Vec<u8> {
    let covered = encode![magic, codec.id() as i8, only_if(magic == 1, encode![timestamp]), key, value];
    encode![-1_i64, Some(&encode![crc(&covered), covered][..])]
}

pub(super) fn plain(magic: i8, timestamp: i64, value: &str) -> Vec<u8> {
    message(magic, Compression::None, timestamp, None, Some(value.as_bytes()))
}

pub(crate) fn wrapper(magic: i8, codec: Compression, inner: &[u8]) -> Vec<u8> {
    let mut value = codec.compress(inner, None).unwrap();
    if (magic, codec) == (0, Compression::Lz4) {
        value[6] = FORMAT_0_LZ4_CHECKSUM;
    }
    message(magic, codec, 0, None, Some(&value))
}

/// The header checksums of an LZ4 frame with independent blocks of 64 KiB.
const FORMAT_0_LZ4_CHECKSUM: u8 = 0x1a;
const STANDARD_LZ4_CHECKSUM: u8 = 0x82;

fn crc(bytes: &[u8]) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(bytes);
    crc.sum()
}

pub(super) fn produce_request(partition: &Partition, acks: i16, set: &[u8]) -> Vec<u8> {
    encode![acks, 60_000, for_partition(partition, encode![Some(set)])]
}

/// Produces with version 0 and returns the base offset.
pub(crate) fn produce(partition: &mut Partition, set: &[u8]) -> Result<i64, ErrorCode> {
    let request = produce_request(partition, -1, set);
    let response = call(&mut partition.connection, ApiKey::Produce, 0, request);
    let mut reader = Reader::new(response.slice(for_partition(partition, Vec::new()).len()..));
    let (code, base_offset) = (ErrorCode(reader.i16().unwrap()), reader.i64().unwrap());
    reader.expect_end().unwrap();
    if code.is_err() { Err(code) } else { Ok(base_offset) }
}

/// A fetch from partition 0 of each topic: its name, offset and `partition_max_bytes`.
pub(super) fn fetch_request(version: i16, max_wait_ms: i32, max_bytes: i32, topics: &[(&str, i64, i32)]) -> Vec<u8> {
    let entries: Vec<u8> =
        topics.iter().flat_map(|&(name, offset, limit)| encode![name, 1, 0, offset, limit]).collect();
    encode![-1, max_wait_ms, 1, only_if(version == 3, encode![max_bytes]), topics.len() as i32, entries]
}

#[derive(Debug)]
pub(crate) struct FetchResult {
    pub(crate) error_code: ErrorCode,
    pub(super) high_watermark: i64,
    pub(crate) set: Bytes,
}

pub(super) fn parse_fetch_response(version: i16, body: Bytes) -> Vec<FetchResult> {
    let mut reader = Reader::new(body);
    if version >= 1 {
        reader.i32().unwrap();
    }
    let results = (0..reader.i32().unwrap()).map(|_| {
        let name_len = reader.string_len(false).unwrap().unwrap();
        reader.string(name_len).unwrap();
        assert_eq!((reader.i32().unwrap(), reader.i32().unwrap()), (1, 0), "only partition 0");
        let (error_code, high_watermark) = (ErrorCode(reader.i16().unwrap()), reader.i64().unwrap());
        FetchResult { error_code, high_watermark, set: read_bytes(&mut reader).expect("a message set") }
    });
    let results = results.collect();
    reader.expect_end().unwrap();
    results
}

pub(crate) fn fetch(partition: &mut Partition, version: i16, offset: i64, limit: i32) -> FetchResult {
    let request = fetch_request(version, 0, i32::MAX, &[(&partition.topic, offset, limit)]);
    parse_fetch_response(version, call(&mut partition.connection, ApiKey::Fetch, version, request)).remove(0)
}

fn read_bytes(reader: &mut Reader) -> Option<Bytes> {
    reader.len(false).unwrap().map(|len| reader.bytes(len).unwrap())
}

/// A fetched message. An inner message has the attributes of its wrapper.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Message {
    pub(super) offset: i64,
    pub(super) magic: i8,
    pub(super) attributes: i8,
    pub(super) timestamp: Option<i64>,
    pub(super) key: Option<Bytes>,
    pub(super) value: Option<Bytes>,
}

/// Decodes a set of whole messages, and unwraps the compressed ones. Like pykafka, it requires that
/// relative offsets count from 0.
pub(super) fn messages(set: &Bytes) -> Vec<Message> {
    let (mut set, mut all) = (Reader::new(set.clone()), Vec::new());
    while set.remaining() > 0 {
        let (offset, body) = (set.i64().unwrap(), read_bytes(&mut set).unwrap());
        let mut reader = Reader::new(body.clone());
        assert_eq!(reader.u32().unwrap(), crc(&body[4..]));
        let (magic, attributes) = (reader.i8().unwrap(), reader.i8().unwrap());
        let timestamp = (magic == 1).then(|| reader.i64().unwrap());
        let (key, value) = (read_bytes(&mut reader), read_bytes(&mut reader));
        reader.expect_end().unwrap();
        let codec = Compression::from_id(attributes as u8 & 7).unwrap();
        if codec == Compression::None {
            all.push(Message { offset, magic, attributes, timestamp, key, value });
            continue;
        }
        let mut value = value.unwrap().to_vec();
        if (magic, codec) == (0, Compression::Lz4) {
            assert_eq!(std::mem::replace(&mut value[6], STANDARD_LZ4_CHECKSUM), FORMAT_0_LZ4_CHECKSUM);
        }
        let inner = messages(&codec.decompress(&value, usize::MAX / 2).unwrap().into());
        let base_offset = offset + 1 - inner.len() as i64;
        for (index, message) in (0..).zip(inner) {
            assert_eq!(message.offset, if magic == 0 { base_offset + index } else { index });
            all.push(Message { offset: base_offset + index, attributes, ..message });
        }
    }
    all
}

pub(crate) fn offsets(set: &Bytes) -> Vec<i64> {
    messages(set).iter().map(|message| message.offset).collect()
}
