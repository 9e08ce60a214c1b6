//! The least and the greatest value of an expression in ranges of offsets.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use bytes::Bytes;
use leat_formats::schema::{Schemas, VisibleSchemas};
use leat_formats::{Decoder, Header, RecordInput, read_records};
use leat_plan::graph::RecordValue;
use leat_protocol::records::RecordRef;
use leat_values::value::Value;

use super::cache::Cache;
use crate::Error;

const ZONES_MAX: usize = 1024;

/// Skipping less of a read is not worth another request.
const PARTIAL_OFFSETS_MIN: i64 = 256;

/// Without values, `min` is above `max`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Zone {
    pub(super) end_offset: i64,
    min: i64,
    max: i64,
}

impl Zone {
    pub(super) fn overlaps(&self, bounds: &RangeInclusive<i64>) -> bool {
        self.min.max(*bounds.start()) <= self.max.min(*bounds.end())
    }
}

/// By their first offsets. They can overlap, and have gaps.
#[derive(Debug, Default)]
pub(super) struct ZoneMap(BTreeMap<i64, Zone>);

impl Cache for ZoneMap {
    const HAS_BACKOFF: bool = false;

    fn memory_bytes(&self) -> usize {
        2 * self.0.len() * size_of::<(i64, Zone)>()
    }

    fn saved_offsets(&self) -> u64 {
        self.0.iter().map(|(start, zone)| (zone.end_offset - start).unsigned_abs()).sum()
    }
}

impl ZoneMap {
    pub(super) fn find(&self, offset: i64) -> Option<Zone> {
        self.0.range(..=offset).next_back().map(|(_, zone)| *zone).filter(|zone| zone.end_offset > offset)
    }

    pub(super) fn insert(&mut self, offset: i64, zone: Zone, log_start: i64) {
        if self.0.len() >= ZONES_MAX {
            self.merge(log_start);
        }
        if self.0.len() < ZONES_MAX {
            self.0.insert(offset, zone);
        }
    }

    /// Merges adjacent zones up to a common size.
    fn merge(&mut self, log_start: i64) {
        self.0.retain(|_, zone| zone.end_offset > log_start);
        let offsets_max = (4 * self.saved_offsets()).div_ceil(ZONES_MAX as u64);
        let mut zones = std::mem::take(&mut self.0).into_iter().peekable();
        while let Some((offset, mut zone)) = zones.next() {
            while let Some((_, next)) = zones.next_if(|(next_offset, next)| {
                *next_offset <= zone.end_offset && next.end_offset.abs_diff(offset) <= offsets_max
            }) {
                let end_offset = zone.end_offset.max(next.end_offset);
                zone = Zone { end_offset, min: zone.min.min(next.min), max: zone.max.max(next.max) };
            }
            self.0.insert(offset, zone);
        }
    }
}

/// Computes the value of records.
#[derive(Debug)]
pub(super) struct ValueReader {
    value: RecordValue,
    decoder: Decoder,
    row: Vec<Value>,
}

impl ValueReader {
    pub(super) fn new(json: &[u8], schemas: &Schemas) -> Option<ValueReader> {
        let value: RecordValue = serde_json::from_slice(json).ok()?;
        let mut decoder = Decoder::new(&value.source, schemas).ok()?;
        decoder.set_visible_schemas(VisibleSchemas { sequence_max: schemas.sequence(), end_offset: 0 });
        Some(ValueReader { value, decoder, row: Vec::new() })
    }

    /// The zone of the first of these offsets, as far as it stays outside the bounds and each record has a value; `None` if
    /// that is too short. So this costs little for a value that is in no order.
    pub(super) fn zone_outside(
        &mut self,
        bounds: &RangeInclusive<i64>,
        batches: &[Bytes],
        offsets: Range<i64>,
    ) -> Result<Option<Zone>, Error> {
        let mut zone = Zone { end_offset: offsets.end, min: i64::MAX, max: i64::MIN };
        for batch in batches {
            for record in read_records(batch)?.refs() {
                let record = record?;
                let extended = match (record.offset >= offsets.start).then(|| self.read(&record)) {
                    Some(Some(Value::Int(value))) => {
                        Some(Zone { min: zone.min.min(value), max: zone.max.max(value), ..zone })
                    }
                    Some(Some(Value::Null)) | None => Some(zone),
                    Some(_) => None,
                };
                let Some(extended) = extended.filter(|zone| !zone.overlaps(bounds)) else {
                    let is_long = record.offset - offsets.start >= PARTIAL_OFFSETS_MIN;
                    return Ok(is_long.then_some(Zone { end_offset: record.offset, ..zone }));
                };
                zone = extended;
            }
        }
        Ok(Some(zone))
    }

    fn read(&mut self, record: &RecordRef<'_>) -> Option<Value> {
        let RecordRef { key, value, timestamp, offset, .. } = *record;
        let headers = self.decoder.needs_headers().then_some(record.headers).into_iter().flatten();
        let headers: Vec<Header<'_>> =
            headers.filter_map(|it| Some((str::from_utf8(it.key).ok()?, it.value))).collect();
        let input = RecordInput { key, value, headers: &headers, timestamp, partition: 0, offset };
        if self.decoder.lacks_schema(&input) {
            return None;
        }
        if self.value.is_of_key {
            key.and(self.decoder.decode_without_value(&input, &mut self.row).ok())?;
        } else if value.is_none() || self.decoder.skips(&input) {
            return Some(Value::Null);
        } else {
            self.decoder.decode(&input, &mut self.row).ok()?;
        }
        self.value.expr.eval(&self.row).ok().map(|value| value.into_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_zones_have_the_values_of_all_their_offsets() {
        let (mut map, value) = (ZoneMap::default(), |offset: i64| offset * 7_919 % 10_007);
        let offsets = || (0..20_000_i64).filter(|offset| offset % 701 != 0);
        for offset in offsets() {
            map.insert(offset, Zone { end_offset: offset + 1, min: value(offset), max: value(offset) }, 0);
        }
        assert!(map.0.len() <= ZONES_MAX);
        for offset in 0..20_000 {
            let has_value = map.find(offset).map(|zone| zone.overlaps(&(value(offset)..=value(offset))));
            assert_eq!(has_value, (offset % 701 != 0).then_some(true), "{offset}");
        }
        assert!(map.0.iter().all(|(offset, zone)| zone.end_offset - offset < 100));
    }
}
