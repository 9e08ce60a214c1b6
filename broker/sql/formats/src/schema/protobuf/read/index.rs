//! Locates the wanted fields of a message in one pass over its bytes.

use std::ops::Range;

use leat_rows::codec;
use leat_schema::InvalidPayload;
use leat_schema::protobuf::wire::{self, WireField};
use leat_schema::protobuf::{Field, Label};

/// Field numbers below this are looked up in a table.
const LOW_NUMBERS: u32 = 512;
/// The tag of a field without an entry.
const UNWANTED: u8 = u8::MAX - 1;
/// A tag of field zero, of a member of a oneof, or with another wire type than its field.
const IRREGULAR: u8 = u8::MAX;

/// Where the wanted fields are in the message that was scanned last.
#[derive(Debug, Default)]
pub(super) struct FieldIndex {
    /// The wanted fields, and all other members of their oneofs, ordered by number.
    pub(super) fields: Vec<Field>,
    /// One for each of `fields`.
    pub(super) entries: Vec<Entry>,
    /// The entry of each low field number; out of range if it has none.
    by_number: Vec<u32>,
    /// For each tag of one byte: its entry, [`UNWANTED`] or [`IRREGULAR`].
    by_tag: Vec<u8>,
    /// Whether a number can have an entry without being in `by_number`.
    has_high_numbers: bool,
    /// The entry of the member that is set, for each oneof.
    oneofs: Vec<Option<usize>>,
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Entry {
    pub(super) wire_type: u8,
    is_in_oneof: bool,
    /// The number of values. The following are valid only if there is one.
    pub(super) count: usize,
    /// From the tag of the first occurrence to the end of the last.
    start: usize,
    pub(super) end: usize,
    /// The last value: its bits, or the length of its bytes.
    pub(super) bits: u64,
    pub(super) len: usize,
}

impl Entry {
    /// Adds an occurrence with `count` values.
    #[inline(always)]
    fn add(&mut self, count: usize, span: Range<usize>, bits: u64, len: usize) {
        if self.count == 0 {
            self.start = span.start;
        }
        self.count += count;
        (self.end, self.bits, self.len) = (span.end, bits, len);
    }
}

impl FieldIndex {
    pub(super) fn new(mut fields: Vec<Field>) -> FieldIndex {
        fields.sort_by_key(|field| field.number);
        let mut index = FieldIndex::default();
        for (position, field) in fields.iter().enumerate() {
            let (wire_type, is_in_oneof) = (field.kind.wire_type(), field.oneof.is_some());
            index.entries.push(Entry { wire_type, is_in_oneof, ..Entry::default() });
            if field.number < LOW_NUMBERS {
                index.by_number.resize(field.number as usize, u32::MAX);
                index.by_number.push(position as u32);
            } else {
                index.has_high_numbers = true;
            }
        }
        index.oneofs = vec![None; fields.iter().filter_map(|field| field.oneof).max().map_or(0, |last| last + 1)];
        index.fields = fields;
        index.by_tag = (0..0x80).map(|tag| index.classify(tag)).collect();
        index
    }

    fn classify(&self, tag: u8) -> u8 {
        match self.position((tag >> 3).into()) {
            None if tag >= 8 => UNWANTED,
            Some(at) if self.entries[at].wire_type == tag & 7 && !self.entries[at].is_in_oneof => at as u8,
            _ => IRREGULAR,
        }
    }

    #[inline(always)]
    pub(super) fn scan(&mut self, bytes: &[u8]) -> Result<(), InvalidPayload> {
        self.entries.iter_mut().for_each(|entry| entry.count = 0);
        self.oneofs.fill(None);
        let mut rest = bytes;
        while !rest.is_empty() {
            let start = bytes.len() - rest.len();
            if let Some(after) = self.scan_plain(rest, start) {
                rest = after;
                continue;
            }
            let found = wire::read_field(&mut rest)?;
            let index = match self.by_number.get(found.number as usize) {
                Some(&index) => index as usize,
                None if self.has_high_numbers => self.position(found.number).unwrap_or(usize::MAX),
                None => continue,
            };
            let Some(entry) = self.entries.get(index) else { continue };
            let is_plain = entry.wire_type == found.wire_type && !entry.is_in_oneof;
            let count = if is_plain { 1 } else { self.admit(index, found.wire_type, found.bytes)? };
            self.entries[index].add(count, start..bytes.len() - rest.len(), found.bits, found.bytes.len());
        }
        Ok(())
    }

    /// Scans a valid field whose tag is one byte, and returns what follows it. Has no effect if it
    /// returns `None`.
    #[inline(always)]
    fn scan_plain<'a>(&mut self, field: &'a [u8], start: usize) -> Option<&'a [u8]> {
        let (&tag, value) = field.split_first()?;
        let index = self.by_tag.get(usize::from(tag)).copied().filter(|&index| index != IRREGULAR)?;
        let mut reader = codec::Reader::new(value);
        let (bits, len) = match tag & 7 {
            wire::VARINT => (reader.uint().ok()?, 0),
            wire::DELIMITED => (0, reader.bytes().ok()?.len()),
            wire::FIXED64 => (reader.double().ok()?.to_bits(), 0),
            _ => return None,
        };
        let field_len = field.len() - reader.remaining();
        if index != UNWANTED {
            self.entries[usize::from(index)].add(1, start..start + field_len, bits, len);
        }
        Some(&field[field_len..])
    }

    pub(super) fn position(&self, number: u32) -> Option<usize> {
        self.fields.binary_search_by_key(&number, |field| field.number).ok()
    }

    /// Handles a member of a oneof, or a packed list. Returns the number of its values.
    #[inline(never)]
    fn admit(&mut self, index: usize, wire_type: u8, bytes: &[u8]) -> Result<usize, InvalidPayload> {
        let field = &self.fields[index];
        if let Some(earlier) = field.oneof.and_then(|oneof| self.oneofs[oneof].replace(index))
            && earlier != index
        {
            self.entries[earlier].count = 0;
        }
        let can_be_packed = wire_type == wire::DELIMITED && field.label == Label::Repeated;
        // A truncated last value counts, so that reading the list finds it.
        match field.kind.wire_type() {
            expected if expected == wire_type => Ok(1),
            wire::VARINT if can_be_packed => Ok(bytes.split_inclusive(|&byte| byte < 0x80).count()),
            wire::FIXED32 if can_be_packed => Ok(bytes.len().div_ceil(4)),
            wire::FIXED64 if can_be_packed => Ok(bytes.len().div_ceil(8)),
            _ => Err(field.wire_type_mismatch(wire_type).in_field(&field.name)),
        }
    }

    pub(super) fn for_each_value<'a>(
        &self,
        index: usize,
        bytes: &'a [u8],
        visit: &mut dyn FnMut(WireField<'a>) -> Result<(), InvalidPayload>,
    ) -> Result<(), InvalidPayload> {
        let (field, entry) = (&self.fields[index], &self.entries[index]);
        let mut rest = &bytes[entry.start..entry.end];
        while !rest.is_empty() {
            let found = wire::read_field(&mut rest)?;
            if found.number == field.number {
                field.for_each_value(found, visit)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use leat_schema::protobuf::Schema;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn the_table_of_tags_changes_no_entry_and_no_error() {
        let text = "syntax = 'proto3'; message M { repeated int64 a = 1; string b = 2; double c = 3;
            oneof o { int32 d = 4; int32 e = 5; } }";
        let schema = Schema::parse(text, &[]).unwrap();
        let index = || FieldIndex::new(schema.message(&[0]).unwrap().fields.clone());
        let parts: Vec<&[u8]> = vec![
            &[8],
            &[8, 1],
            &[10, 2, 1, 2],
            &[18, 1, 65],
            &[25; 9],
            &[32, 1],
            &[40, 2],
            &[48, 200, 0],
            &[50],
            &[0],
            &[1],
            &[255; 3],
        ];
        let (cases, rng_seed) = (leat_tests::tier::cases(16_000), RngSeed::Fixed(1));
        let config = ProptestConfig { cases, rng_seed, failure_persistence: None, ..ProptestConfig::default() };
        proptest!(config, |(chosen in prop::collection::vec(0..parts.len(), 0..7))| {
            let payload: Vec<u8> = chosen.into_iter().flat_map(|at: usize| parts[at]).copied().collect();
            let scan = |mut index: FieldIndex| {
                let result = index.scan(&payload);
                format!("{result:?} {:?}", index.entries)
            };
            let general = scan(FieldIndex { by_tag: Vec::new(), ..index() });
            prop_assert_eq!(scan(index()), general);
        });
    }
}
