//! Avro's container files, in which manifests and their lists are stored.

use std::io::{self, Read, Write};

use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use leat_schema::avro::binary::{Cursor, Malformed, put_bytes, put_len, put_long};
use leat_schema::avro::{Kind, NodeId, Record, Schema};
use serde_json::{Value as Json, json};
use uuid::Uuid;

const MAGIC: &[u8] = b"Obj\x01";
const BLOCK_BYTES_MAX: u64 = 256 << 20;
const DEPTH_MAX: usize = 8;

/// A decoded value, without its logical type.
#[derive(Debug)]
pub(super) enum Datum<'a> {
    Null,
    Long(i64),
    Double(f64),
    Bytes(&'a [u8]),
    Array(Vec<Datum<'a>>),
    Record(&'a Record, Vec<Datum<'a>>),
}

impl<'a> Datum<'a> {
    /// Null if the writer's schema lacks the field.
    pub(super) fn get(&self, name: &str) -> &Datum<'a> {
        let Datum::Record(record, values) = self else { return &Datum::Null };
        record.position(name).map_or(&Datum::Null, |index| &values[index])
    }

    pub(super) fn long(&self) -> Option<i64> {
        if let Datum::Long(value) = self { Some(*value) } else { None }
    }

    pub(super) fn bytes(&self) -> Option<Vec<u8>> {
        if let Datum::Bytes(bytes) = self { Some(bytes.to_vec()) } else { None }
    }

    pub(super) fn string(&self) -> Option<String> {
        String::from_utf8(self.bytes()?).ok()
    }

    /// The elements of an array, or the fields of a record.
    pub(super) fn items(&self) -> &[Datum<'a>] {
        if let Datum::Array(items) | Datum::Record(_, items) = self { items } else { &[] }
    }
}

/// Converts each record of a file. `None` stands for a record that lacks a field.
pub(super) fn read<T>(file: &[u8], convert: impl Fn(&Datum<'_>) -> Option<T>) -> io::Result<Vec<T>> {
    let invalid = io::Error::other::<Malformed>;
    let mut cursor = Cursor::new(file.strip_prefix(MAGIC).ok_or_else(|| io::Error::other("it is no Avro file"))?);
    let (schema, codec) = read_header(&mut cursor).map_err(invalid)?;
    let schema = Schema::parse(schema, &[]).map_err(io::Error::other)?;
    let (marker, mut records) = (cursor.fixed(16).map_err(invalid)?, Vec::new());
    while !cursor.rest().is_empty() {
        let count = cursor.long().map_err(invalid)?;
        let block = decompress(codec, cursor.bytes().map_err(invalid)?)?;
        if cursor.fixed(16).map_err(invalid)? != marker {
            return Err(io::Error::other("a block does not end with the file's marker"));
        }
        let mut block = Cursor::new(&block);
        for _ in 0..count {
            let record = decode(&schema, schema.root(), &mut block, 0).map_err(invalid)?;
            records.push(convert(&record).ok_or_else(|| io::Error::other("a record lacks a required field"))?);
        }
        block.expect_end().map_err(invalid)?;
    }
    Ok(records)
}

/// Returns the schema and the codec.
fn read_header<'a>(cursor: &mut Cursor<'a>) -> Result<(&'a str, &'a str), Malformed> {
    let (mut schema, mut codec) = ("", "null");
    while let count @ 1.. = cursor.block()? {
        for _ in 0..count {
            match cursor.string()? {
                "avro.schema" => schema = cursor.string()?,
                "avro.codec" => codec = cursor.string()?,
                _ => _ = cursor.bytes()?,
            }
        }
    }
    Ok((schema, codec))
}

fn decompress(codec: &str, block: &[u8]) -> io::Result<Vec<u8>> {
    let too_large = || io::Error::other(format!("a block exceeds {BLOCK_BYTES_MAX} bytes"));
    let reader: Box<dyn Read> = match codec {
        "null" => Box::new(block),
        "deflate" => Box::new(DeflateDecoder::new(block)),
        "zstandard" => Box::new(zstd::Decoder::with_buffer(block)?),
        "snappy" if snap::raw::decompress_len(block)? as u64 > BLOCK_BYTES_MAX => return Err(too_large()),
        // A checksum follows.
        "snappy" => return Ok(snap::raw::Decoder::new().decompress_vec(&block[..block.len().saturating_sub(4)])?),
        _ => return Err(io::Error::other(format!("the codec {codec:?} is not supported"))),
    };
    let mut data = Vec::new();
    if reader.take(BLOCK_BYTES_MAX + 1).read_to_end(&mut data)? as u64 > BLOCK_BYTES_MAX {
        return Err(too_large());
    }
    Ok(data)
}

fn decode<'a>(schema: &'a Schema, node: NodeId, cursor: &mut Cursor<'a>, depth: usize) -> Result<Datum<'a>, Malformed> {
    if depth > DEPTH_MAX {
        return Err(Malformed::TooDeep);
    }
    cursor.count_values(1)?;
    Ok(match &schema[node].kind {
        Kind::Null => Datum::Null,
        Kind::Boolean => Datum::Long(cursor.boolean()?.into()),
        Kind::Int | Kind::Long | Kind::Enum(_) => Datum::Long(cursor.long()?),
        Kind::Float => Datum::Double(cursor.float()?.into()),
        Kind::Double => Datum::Double(cursor.double()?),
        Kind::Bytes | Kind::String => Datum::Bytes(cursor.bytes()?),
        Kind::Fixed(fixed) => Datum::Bytes(cursor.fixed(fixed.size)?),
        Kind::Union(branches) => decode(schema, *cursor.select(branches)?, cursor, depth)?,
        Kind::Record(record) => {
            let values = record.fields.iter().map(|field| decode(schema, field.node, cursor, depth + 1));
            Datum::Record(record, values.collect::<Result<_, _>>()?)
        }
        kind @ (Kind::Array(item) | Kind::Map(item)) => {
            let mut items = Vec::new();
            while let count @ 1.. = cursor.block()? {
                for _ in 0..count {
                    if matches!(kind, Kind::Map(_)) {
                        cursor.bytes()?;
                    }
                    items.push(decode(schema, *item, cursor, depth + 1)?);
                }
            }
            Datum::Array(items)
        }
    })
}

/// A file with `count` encoded records.
pub(super) fn write(schema: &Json, properties: &[(&str, String)], count: usize, records: &[u8]) -> io::Result<Vec<u8>> {
    let (mut file, marker) = (MAGIC.to_vec(), Uuid::new_v4().into_bytes());
    let own = [("avro.schema", schema.to_string()), ("avro.codec", "deflate".to_owned())];
    put_array(&mut file, &[&own, properties].concat(), |out, (name, value)| {
        put_bytes(out, name.as_bytes());
        put_bytes(out, value.as_bytes());
    });
    file.extend(marker);
    if count > 0 {
        let mut block = DeflateEncoder::new(Vec::new(), Compression::fast());
        block.write_all(records)?;
        put_len(&mut file, count);
        put_bytes(&mut file, &block.finish()?);
        file.extend(marker);
    }
    Ok(file)
}

pub(super) fn put_array<T>(out: &mut Vec<u8>, items: &[T], put: impl Fn(&mut Vec<u8>, &T)) {
    if !items.is_empty() {
        put_len(out, items.len());
        items.iter().for_each(|item| put(out, item));
    }
    put_long(out, 0);
}

/// For an [`optional`] field.
pub(super) fn put_option<T>(out: &mut Vec<u8>, value: Option<T>, put: impl FnOnce(&mut Vec<u8>, T)) {
    put_long(out, value.is_some().into());
    value.into_iter().zip([put]).for_each(|(value, put)| put(out, value));
}

pub(super) fn record(name: &str, fields: &[Json]) -> Json {
    json!({"type": "record", "name": name, "fields": fields})
}

pub(super) fn required(id: i32, name: &str, data_type: impl Into<Json>) -> Json {
    json!({"name": name, "type": data_type.into(), "field-id": id})
}

pub(super) fn optional(id: i32, name: &str, data_type: impl Into<Json>) -> Json {
    json!({"name": name, "type": ["null", data_type.into()], "default": null, "field-id": id})
}

pub(super) fn list(element_id: i32, element: impl Into<Json>) -> Json {
    json!({"type": "array", "items": element.into(), "element-id": element_id})
}
