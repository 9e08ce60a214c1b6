//! Reads the scalar fields of messages in [lockstep](crate::lockstep). A message keeps its
//! lane if each wanted field occurs at most once, in the order of the field numbers.

use std::ops::Range;

use leat_rows::codec;
use leat_schema::protobuf::wire;

use super::scalar::ScalarReader;
use super::{Column, FieldReader, Reader, Root, Shape};
use crate::lockstep::{Cell, Cells, Input, Lane};

impl Reader {
    /// `None` if the schema needs [`Reader::read`].
    pub(crate) fn read_lanes(&self, input: Input<'_>, lanes: &mut Vec<Lane>, columns: &mut [Cells]) -> Option<()> {
        let Root::Fields(message, slots) = &self.0 else { return None };
        let mut readers = vec![None; message.index.fields.len()];
        for (column, &slot) in message.columns.iter().zip(slots) {
            match column {
                Column::Field(FieldReader { entry, shape: Shape::Scalar(scalar), absent })
                    if readers[*entry].is_none() =>
                {
                    readers[*entry] = Some((scalar, absent.as_deref().ok(), slot));
                }
                Column::Constant(field) => lanes.retain(|lane| columns[slot].copy(lane.index, field).is_some()),
                _ => return None,
            }
        }
        let (mut next_number, mut oneofs) = (1, Vec::new());
        for (field, reader) in message.index.fields.iter().zip(readers) {
            let (scalar, absent, slot) = reader.filter(|_| field.oneof.is_none_or(|it| !oneofs.contains(&it)))?;
            oneofs.extend(field.oneof);
            let number = u64::from(field.number);
            skip_fields(input, lanes, next_number..number);
            next_number = number + 1;
            let tag = (number << 3) | u64::from(field.kind.wire_type());
            WantedField { input, lanes: &mut *lanes, tag, absent, cells: &mut columns[slot] }.read(scalar);
        }
        skip_fields(input, lanes, next_number..1 << 29);
        Some(())
    }
}

/// Skips fields for as long as they have one of these numbers.
fn skip_fields(input: Input<'_>, lanes: &mut Vec<Lane>, numbers: Range<u64>) {
    if numbers.is_empty() {
        return;
    }
    input.advance(
        lanes,
        #[inline(always)]
        move |lane, rest| {
            let (mut reader, mut skipped) = (codec::Reader::new(rest), 0);
            while lane.at as usize + skipped < lane.end as usize {
                let tag = reader.uint().ok()?;
                match tag as u8 & 7 {
                    _ if !numbers.contains(&(tag >> 3)) => break,
                    wire::VARINT => _ = reader.uint().ok()?,
                    wire::DELIMITED => _ = reader.bytes().ok()?,
                    wire::FIXED64 => _ = reader.take(8).ok()?,
                    wire::FIXED32 => _ = reader.take(4).ok()?,
                    _ => return None,
                }
                skipped = rest.len() - reader.remaining();
            }
            Some(skipped)
        },
    );
}

/// The lanes before a field that has a column.
struct WantedField<'a> {
    input: Input<'a>,
    lanes: &'a mut Vec<Lane>,
    tag: u64,
    absent: Option<&'a [u8]>,
    cells: &'a mut Cells,
}

impl<'a> WantedField<'a> {
    fn read(self, scalar: &ScalarReader) {
        let (input, wire_type, is_long) = (self.input, self.tag as u8 & 7, matches!(scalar, ScalarReader::Int64));
        match (scalar, wire_type) {
            (ScalarReader::Int64 | ScalarReader::Int32, wire::VARINT) => self.each(
                #[inline(always)]
                move |lane, value, cells| {
                    let mut reader = codec::Reader::new(value);
                    let bits = reader.uint().ok()?;
                    cells.set(lane.index, Cell::Int(if is_long { bits.cast_signed() } else { (bits as i32).into() }));
                    Some(reader.remaining())
                },
            ),
            (ScalarReader::Double, wire::FIXED64) => self.each(
                #[inline(always)]
                |lane, value, cells| {
                    let (bytes, rest) = value.split_first_chunk()?;
                    cells.set(lane.index, Cell::from_double_bytes(*bytes));
                    Some(rest.len())
                },
            ),
            (ScalarReader::String, wire::DELIMITED) => self.each(
                #[inline(always)]
                move |lane, value, cells| {
                    let mut reader = codec::Reader::new(value);
                    let (len, content) = (reader.len().ok()?, reader.take(reader.remaining()).ok()?);
                    cells.set(lane.index, input.string(lane, content, len)?);
                    Some(content.len() - len)
                },
            ),
            _ => self.each(|lane, mut value, cells| {
                let field = wire::read_value(&mut value, 0, wire_type)
                    .ok()
                    .filter(|it| it.bytes.len() < (lane.end - lane.at) as usize)?;
                cells.encode(lane.index, |out| scalar.write(field.bits, field.bytes, out).ok())?;
                Some(value.len())
            }),
        }
    }

    /// `read` gets what follows the tag, and returns how much of that remains.
    #[inline(always)]
    fn each(self, mut read: impl FnMut(&Lane, &'a [u8], &mut Cells) -> Option<usize>) {
        let WantedField { input, lanes, tag, absent, cells } = self;
        input.advance(
            lanes,
            #[inline(always)]
            move |lane, rest| {
                let mut reader = codec::Reader::new(rest);
                if lane.at >= lane.end || reader.uint().ok()? != tag {
                    return cells.copy(lane.index, absent?).map(|()| 0);
                }
                Some(rest.len() - read(lane, reader.take(reader.remaining()).ok()?, cells)?)
            },
        );
    }
}
