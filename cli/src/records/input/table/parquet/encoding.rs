//! Decodes the values and levels of a page one at a time, as Parquet's `Encodings.md` describes.
//! No count in the file sizes an allocation.

use bytes::{Buf, Bytes};

use super::ParquetError::{self, Corrupt, Unsupported};
use super::dictionary::Dictionary;
use super::footer::PhysicalType;
use super::thrift::{read_varint, read_zigzag};

const TRUNCATED: ParquetError = Corrupt("a page has fewer values than it declares");

/// A value as it is stored.
#[derive(Clone, Debug)]
pub(super) enum Stored {
    Boolean(bool),
    Integer(i64),
    Float(f32),
    Double(f64),
    Bytes(Bytes),
}

/// Splits off the first `length` bytes.
pub(super) fn take(input: &mut Bytes, length: impl TryInto<usize>) -> Result<Bytes, ParquetError> {
    let length = length.try_into().ok().filter(|&length| length <= input.len()).ok_or(TRUNCATED)?;
    Ok(input.split_to(length))
}

/// Splits off bytes that follow their length.
pub(super) fn take_prefixed(input: &mut Bytes) -> Result<Bytes, ParquetError> {
    let length = input.try_get_u32_le().map_err(|_| TRUNCATED)?;
    take(input, length)
}

fn read_number<T>(input: &mut Bytes, read: fn(&mut &[u8]) -> Result<T, ParquetError>) -> Result<T, ParquetError> {
    let mut rest = &input[..];
    let number = read(&mut rest)?;
    let length = input.len() - rest.len();
    input.advance(length);
    Ok(number)
}

/// Numbers of `width` bits each, least significant bit first.
#[derive(Debug, Default)]
struct Packed {
    bytes: Bytes,
    width: usize,
    bit: usize,
}

impl Packed {
    /// Splits off `count` numbers, or as many as there are: the last run need not be padded.
    fn take(input: &mut Bytes, count: u64, width: u8) -> Result<Self, ParquetError> {
        if width > 64 {
            return Err(Corrupt("a bit width is above 64"));
        }
        let length = (count.saturating_mul(width.into()) / 8).min(input.len() as u64);
        Ok(Packed { bytes: take(input, length)?, width: width.into(), bit: 0 })
    }

    fn next(&mut self) -> Result<u64, ParquetError> {
        let bytes = self.bytes.get(self.bit / 8..(self.bit + self.width).div_ceil(8)).ok_or(TRUNCATED)?;
        let window = bytes.iter().rev().fold(0_u128, |window, &byte| window << 8 | u128::from(byte));
        let number = (window >> (self.bit % 8)) & ((1 << self.width) - 1);
        self.bit += self.width;
        u64::try_from(number).map_err(|_| TRUNCATED)
    }
}

/// The hybrid of run-length encoding and bit-packing. With a width of 0, every number is 0.
#[derive(Debug, Default)]
pub(super) struct Runs {
    input: Bytes,
    width: u8,
    /// What is left of the current run.
    remaining: u64,
    repeated: Option<u64>,
    packed: Packed,
}

impl Runs {
    pub(super) fn new(input: Bytes, width: u8) -> Self {
        Runs { input, width, ..Runs::default() }
    }

    pub(super) fn next(&mut self) -> Result<u64, ParquetError> {
        if self.width == 0 {
            return Ok(0);
        }
        while self.remaining == 0 {
            let header = read_number(&mut self.input, read_varint)?;
            if header & 1 == 1 {
                self.remaining = (header >> 1).saturating_mul(8);
                (self.packed, self.repeated) = (Packed::take(&mut self.input, self.remaining, self.width)?, None);
            } else {
                let bytes = take(&mut self.input, self.width.div_ceil(8))?;
                self.remaining = header >> 1;
                self.repeated = Some(bytes.iter().rev().fold(0, |number, &byte| number << 8 | u64::from(byte)));
            }
        }
        self.remaining -= 1;
        self.repeated.map_or_else(|| self.packed.next(), Ok)
    }
}

/// `DELTA_BINARY_PACKED`.
#[derive(Debug)]
pub(super) struct Deltas {
    input: Bytes,
    miniblocks_per_block: u64,
    values_per_miniblock: u64,
    remaining: u64,
    last: i64,
    is_first: bool,
    min_delta: i64,
    /// The bit widths of the remaining miniblocks of the block.
    widths: Bytes,
    miniblock: Packed,
    miniblock_remaining: u64,
}

impl Deltas {
    fn new(mut input: Bytes) -> Result<Self, ParquetError> {
        let mut count = || read_number(&mut input, read_varint);
        let (block_size, miniblocks_per_block, remaining) = (count()?, count()?, count()?);
        let values_per_miniblock = block_size.checked_div(miniblocks_per_block).filter(|&count| count > 0);
        Ok(Deltas {
            last: read_number(&mut input, read_zigzag)?,
            input,
            miniblocks_per_block,
            values_per_miniblock: values_per_miniblock.ok_or(Corrupt("a block of deltas is empty"))?,
            remaining,
            is_first: true,
            min_delta: 0,
            widths: Bytes::new(),
            miniblock: Packed::default(),
            miniblock_remaining: 0,
        })
    }

    /// Splits off the deltas at the start of `input`.
    fn take(input: &mut Bytes) -> Result<Self, ParquetError> {
        let (deltas, mut skipped) = (Deltas::new(input.clone())?, Deltas::new(input.clone())?);
        // The first value is in the header.
        let mut remaining = skipped.remaining.saturating_sub(1);
        while remaining > 0 {
            skipped.start_miniblock()?;
            remaining = remaining.saturating_sub(skipped.values_per_miniblock);
        }
        *input = skipped.input;
        Ok(deltas)
    }

    fn start_miniblock(&mut self) -> Result<(), ParquetError> {
        if self.widths.is_empty() {
            self.min_delta = read_number(&mut self.input, read_zigzag)?;
            self.widths = take(&mut self.input, self.miniblocks_per_block)?;
        }
        let width = self.widths.try_get_u8().map_err(|_| TRUNCATED)?;
        self.miniblock = Packed::take(&mut self.input, self.values_per_miniblock, width)?;
        self.miniblock_remaining = self.values_per_miniblock;
        Ok(())
    }

    fn next(&mut self) -> Result<i64, ParquetError> {
        self.remaining = self.remaining.checked_sub(1).ok_or(TRUNCATED)?;
        if !std::mem::take(&mut self.is_first) {
            if self.miniblock_remaining == 0 {
                self.start_miniblock()?;
            }
            self.miniblock_remaining -= 1;
            self.last = self.last.wrapping_add(self.min_delta).wrapping_add_unsigned(self.miniblock.next()?);
        }
        Ok(self.last)
    }
}

/// The values of a page.
#[derive(Debug)]
pub(super) struct Values(Decoder);

#[derive(Debug)]
enum Decoder {
    Plain(Bytes),
    PlainBooleans(Packed),
    BooleanRuns(Runs),
    Dictionary(Runs),
    Deltas(Deltas),
    /// Each value is a prefix of the previous one, if there are prefixes, and a suffix.
    Strings {
        prefixes: Option<Box<Deltas>>,
        lengths: Deltas,
        suffixes: Bytes,
        previous: Bytes,
    },
    /// The first bytes of all values, then the second ones, and so on.
    ByteStreams {
        streams: Bytes,
        width: usize,
        index: usize,
    },
}

impl Values {
    pub(super) const PLAIN: i64 = 0;

    pub(super) fn empty() -> Self {
        Values(Decoder::Plain(Bytes::new()))
    }

    pub(super) fn new(encoding: i64, physical: PhysicalType, mut input: Bytes) -> Result<Self, ParquetError> {
        if input.is_empty() {
            // A page of nulls may lack the header of its encoding.
            return Ok(Values::empty());
        }
        Ok(Values(match (encoding, physical, fixed_width(physical)) {
            (0, PhysicalType::Boolean, _) => Decoder::PlainBooleans(Packed::take(&mut input, u64::MAX, 1)?),
            (0, ..) => Decoder::Plain(input),
            (2 | 8, ..) => {
                let width = take(&mut input, 1)?[0];
                Decoder::Dictionary(Runs::new(input, width))
            }
            (3, PhysicalType::Boolean, _) => Decoder::BooleanRuns(Runs::new(take_prefixed(&mut input)?, 1)),
            (5, PhysicalType::Int32 | PhysicalType::Int64, _) => Decoder::Deltas(Deltas::new(input)?),
            (6 | 7, PhysicalType::Bytes | PhysicalType::FixedBytes(_), _) => {
                let prefixes = (encoding == 7).then(|| Deltas::take(&mut input).map(Box::new)).transpose()?;
                let lengths = Deltas::take(&mut input)?;
                Decoder::Strings { prefixes, lengths, suffixes: input, previous: Bytes::new() }
            }
            (9, _, Some(width)) => Decoder::ByteStreams { streams: input, width, index: 0 },
            _ => return Err(Unsupported("an unknown encoding")),
        }))
    }

    pub(super) fn next(&mut self, physical: PhysicalType, dictionary: &Dictionary) -> Result<Stored, ParquetError> {
        Ok(match &mut self.0 {
            Decoder::Plain(input) => read_plain(input, physical)?,
            Decoder::PlainBooleans(bits) => Stored::Boolean(bits.next()? == 1),
            Decoder::BooleanRuns(runs) => Stored::Boolean(runs.next()? == 1),
            Decoder::Dictionary(indexes) => dictionary.get(physical, indexes.next()?)?,
            // The deltas of 32-bit values wrap at 32 bits.
            Decoder::Deltas(deltas) if physical == PhysicalType::Int32 => Stored::Integer(deltas.next()? << 32 >> 32),
            Decoder::Deltas(deltas) => Stored::Integer(deltas.next()?),
            Decoder::Strings { prefixes, lengths, suffixes, previous } => {
                let suffix = take(suffixes, lengths.next()?)?;
                *previous = match prefixes {
                    Some(prefixes) => [take(previous, prefixes.next()?)?, suffix].concat().into(),
                    None => suffix,
                };
                Stored::Bytes(previous.clone())
            }
            Decoder::ByteStreams { streams, width, index } => {
                let count = streams.len() / *width;
                if *index >= count {
                    return Err(TRUNCATED);
                }
                let mut bytes: Bytes = streams.iter().skip(*index).step_by(count).take(*width).copied().collect();
                *index += 1;
                read_plain(&mut bytes, physical)?
            }
        })
    }
}

pub(super) fn fixed_width(physical: PhysicalType) -> Option<usize> {
    match physical {
        PhysicalType::Int32 | PhysicalType::Float => Some(4),
        PhysicalType::Int64 | PhysicalType::Double => Some(8),
        PhysicalType::Int96 => Some(12),
        PhysicalType::FixedBytes(width) => Some(width),
        PhysicalType::Boolean | PhysicalType::Bytes => None,
    }
}

pub(super) fn read_plain(input: &mut Bytes, physical: PhysicalType) -> Result<Stored, ParquetError> {
    let number = match (physical, fixed_width(physical)) {
        (PhysicalType::Int32, _) => input.try_get_i32_le().map(|integer| Stored::Integer(integer.into())),
        (PhysicalType::Int64, _) => input.try_get_i64_le().map(Stored::Integer),
        (PhysicalType::Float, _) => input.try_get_f32_le().map(Stored::Float),
        (PhysicalType::Double, _) => input.try_get_f64_le().map(Stored::Double),
        (_, Some(width)) => return take(input, width).map(Stored::Bytes),
        (_, None) => return take_prefixed(input).map(Stored::Bytes),
    };
    number.map_err(|_| TRUNCATED)
}
