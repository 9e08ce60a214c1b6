//! Reads unions, arrays, maps and structs.

use std::ops::Range;

use leat_rows::codec::{self, arrange, put_len, set_count, tag};
use leat_schema::InvalidPayload;
use leat_schema::avro::binary::Cursor;
use leat_values::expr::format_value;
use leat_values::value::Type;

use super::skip::Skipper;
use super::{Row, Value, scalar, select};

/// The size of an array, a map or a JSON text after decoding. One byte may stand for a long symbol.
const COLLECTION_BYTES_MAX: usize = 256 << 20;

#[inline(never)]
pub(super) fn read_union(
    branches: &mut [Result<Value, InvalidPayload>],
    cursor: &mut Cursor<'_>,
    skipper: &Skipper,
    out: &mut Vec<u8>,
) -> Result<(), InvalidPayload> {
    select(cursor, branches)?.as_mut().map_err(|error| error.clone())?.read(cursor, skipper, out)
}

#[inline(never)]
pub(super) fn read_array(
    item: &mut Value,
    cursor: &mut Cursor<'_>,
    skipper: &Skipper,
    out: &mut Vec<u8>,
) -> Result<(), InvalidPayload> {
    out.extend_from_slice(&[tag::ARRAY, 0]);
    let (start, mut index) = (out.len(), 0);
    while let count @ 1.. = cursor.block()? {
        for _ in 0..count {
            item.read(cursor, skipper, out).map_err(|error| error.in_element(index))?;
            check_size(out.len() - start)?;
            index += 1;
        }
    }
    set_count(out, start, index);
    Ok(())
}

#[inline(never)]
pub(super) fn read_map(
    entry: &mut [Value; 2],
    spans: &mut Vec<Range<usize>>,
    cursor: &mut Cursor<'_>,
    skipper: &Skipper,
    out: &mut Vec<u8>,
) -> Result<(), InvalidPayload> {
    out.extend_from_slice(&[tag::MAP, 0]);
    let start = out.len();
    spans.clear();
    while let count @ 1.. = cursor.block()? {
        for _ in 0..count {
            let key_tag = out.len();
            for part in &mut *entry {
                part.read(cursor, skipper, out).map_err(|error| error.in_element(spans.len()))?;
            }
            if out[key_tag] == tag::NULL {
                return Err(InvalidPayload::new("a key of the map is null"));
            }
            check_size(out.len() - start)?;
            // The keys of a binary map have no tags.
            spans.push(key_tag + 1..out.len());
        }
    }
    // The last of equal keys wins, as in Java.
    let key = |span: &Range<usize>| codec::Reader::new(&out[span.clone()]).bytes().unwrap_or_default();
    spans.sort_unstable_by(|a, b| key(a).cmp(key(b)).then(b.start.cmp(&a.start)));
    spans.dedup_by(|a, b| key(a) == key(b));
    arrange(out, start, spans);
    set_count(out, start, spans.len());
    Ok(())
}

#[inline(never)]
pub(super) fn read_key(
    key: &mut Value,
    data_type: &Type,
    cursor: &mut Cursor<'_>,
    skipper: &Skipper,
    out: &mut Vec<u8>,
) -> Result<(), InvalidPayload> {
    let start = out.len();
    key.read(cursor, skipper, out)?;
    let value = codec::Reader::new(&out[start..]).value().unwrap_or_default();
    if !value.is_null() {
        out.truncate(start);
        scalar::put_string(out, format_value(&value, data_type).as_bytes())?;
    }
    Ok(())
}

#[inline(never)]
pub(super) fn read_struct(
    row: &mut Row,
    spans: &mut [Range<usize>],
    cursor: &mut Cursor<'_>,
    skipper: &Skipper,
    out: &mut Vec<u8>,
) -> Result<(), InvalidPayload> {
    let tag_at = out.len();
    out.push(tag::STRUCT);
    put_len(out, spans.len());
    let start = out.len();
    spans.fill(0..0);
    if row.read(cursor, skipper, out, spans)? {
        arrange(out, start, spans);
    } else {
        out.truncate(tag_at);
        out.push(tag::NULL);
    }
    Ok(())
}

#[inline]
pub(super) fn check_size(bytes: usize) -> Result<(), InvalidPayload> {
    leat_values::guard::check_row(bytes);
    if bytes > COLLECTION_BYTES_MAX {
        return Err(InvalidPayload::new(format!("it takes more than {COLLECTION_BYTES_MAX} bytes after decoding")));
    }
    Ok(())
}
