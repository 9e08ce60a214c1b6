//! The primitives of Avro's binary encoding. Nothing here allocates by a length that it has read.

use crate::InvalidPayload;

/// Nulls and empty records take no bytes, so a short payload could hold billions of values. It may
/// hold this many, and [`VALUES_PER_BYTE_MAX`] more for each of its bytes.
pub const VALUES_BASE_MAX: u64 = 4_096;

/// See [`VALUES_BASE_MAX`].
pub const VALUES_PER_BYTE_MAX: u64 = 16;

/// Why bytes are not a value of their type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Malformed {
    /// The payload ends within a value.
    #[error("the payload ends within this value: it is truncated, or was written with another schema")]
    Truncated,
    /// Bytes follow the value.
    #[error("bytes follow the end of the value: the payload was written with another schema")]
    TrailingBytes,
    /// A number exceeds its type.
    #[error("the number is too large for its type")]
    Overflow,
    /// A length is negative.
    #[error("the length is negative")]
    NegativeLength,
    /// A boolean is neither 0 nor 1.
    #[error("the boolean is neither 0 nor 1")]
    Boolean,
    /// A string is not UTF-8.
    #[error("the string is not valid UTF-8")]
    Utf8,
    /// An index selects no branch or symbol.
    #[error("the index of the union's branch or the enum's symbol is out of range")]
    Index,
    /// See [`VALUES_BASE_MAX`].
    #[error("the payload claims more than {VALUES_BASE_MAX} values plus {VALUES_PER_BYTE_MAX} for each of its bytes")]
    TooManyValues,
    /// See [`DEPTH_MAX`](crate::limits::DEPTH_MAX).
    #[error("values are nested more than {} levels deep", crate::limits::DEPTH_MAX)]
    TooDeep,
}

impl From<Malformed> for InvalidPayload {
    #[cold]
    fn from(malformed: Malformed) -> InvalidPayload {
        InvalidPayload::new(malformed.to_string())
    }
}

/// The unread part of a payload.
#[derive(Debug, Clone, Copy)]
pub struct Cursor<'a> {
    rest: &'a [u8],
    values_left: u64,
}

impl<'a> Cursor<'a> {
    /// A cursor at the start of `payload`.
    #[inline]
    pub fn new(payload: &'a [u8]) -> Cursor<'a> {
        Cursor { rest: payload, values_left: VALUES_BASE_MAX + VALUES_PER_BYTE_MAX * payload.len() as u64 }
    }

    /// The bytes that have not been read.
    #[inline]
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Fails unless the whole payload has been read.
    #[inline]
    pub fn expect_end(&self) -> Result<(), Malformed> {
        if self.rest.is_empty() { Ok(()) } else { Err(Malformed::TrailingBytes) }
    }

    /// Counts values, such as the fields of a record, toward the payload's limit.
    #[inline]
    pub fn count_values(&mut self, count: u64) -> Result<(), Malformed> {
        self.values_left = self.values_left.checked_sub(count).ok_or(Malformed::TooManyValues)?;
        Ok(())
    }

    /// Reads a varint without undoing its zigzag encoding.
    #[inline(always)]
    pub fn zigzag(&mut self) -> Result<u64, Malformed> {
        if let [byte @ 0..=0x7f, ref rest @ ..] = *self.rest {
            self.rest = rest;
            return Ok(byte.into());
        }
        if let Some(&chunk) = self.rest.first_chunk() {
            // Gathers the groups of seven bits from up to eight bytes at once.
            let word = u64::from_le_bytes(chunk);
            let ends = !word & 0x8080_8080_8080_8080;
            if ends != 0 {
                self.rest = &self.rest[ends.trailing_zeros() as usize / 8 + 1..];
                let bytes = word & (ends ^ (ends - 1));
                let pairs = bytes & 0x007f_007f_007f_007f | (bytes & 0x7f00_7f00_7f00_7f00) >> 1;
                let halves = pairs & 0x0000_3fff_0000_3fff | (pairs & 0x3fff_0000_3fff_0000) >> 2;
                return Ok(halves & 0x0fff_ffff | (halves >> 32) << 28);
            }
        }
        let mut value = 0;
        for (index, &byte) in self.rest.iter().enumerate() {
            if index == 9 && byte > 1 {
                return Err(Malformed::Overflow);
            }
            value |= u64::from(byte & 0x7f) << (7 * index);
            if byte < 0x80 {
                self.rest = &self.rest[index + 1..];
                return Ok(value);
            }
        }
        Err(Malformed::Truncated)
    }

    /// Reads a long.
    #[inline(always)]
    pub fn long(&mut self) -> Result<i64, Malformed> {
        let zigzag = self.zigzag()?;
        Ok((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
    }

    /// Reads an int.
    #[inline(always)]
    pub fn int(&mut self) -> Result<i32, Malformed> {
        i32::try_from(self.long()?).map_err(|_| Malformed::Overflow)
    }

    /// Reads a boolean.
    #[inline]
    pub fn boolean(&mut self) -> Result<bool, Malformed> {
        match self.array()? {
            [byte @ (0 | 1)] => Ok(byte == 1),
            _ => Err(Malformed::Boolean),
        }
    }

    /// Reads a float.
    #[inline]
    pub fn float(&mut self) -> Result<f32, Malformed> {
        self.array().map(f32::from_le_bytes)
    }

    /// Reads a double.
    #[inline]
    pub fn double(&mut self) -> Result<f64, Malformed> {
        self.array().map(f64::from_le_bytes)
    }

    #[inline(always)]
    fn array<const LEN: usize>(&mut self) -> Result<[u8; LEN], Malformed> {
        let (bytes, rest) = self.rest.split_first_chunk().ok_or(Malformed::Truncated)?;
        self.rest = rest;
        Ok(*bytes)
    }

    /// Reads a fixed of `size` bytes.
    #[inline(always)]
    pub fn fixed(&mut self, size: usize) -> Result<&'a [u8], Malformed> {
        let (bytes, rest) = self.rest.split_at_checked(size).ok_or(Malformed::Truncated)?;
        self.rest = rest;
        Ok(bytes)
    }

    /// Reads a bytes, or a string without validating it.
    #[inline(always)]
    pub fn bytes(&mut self) -> Result<&'a [u8], Malformed> {
        let len = usize::try_from(self.long()?).map_err(|_| Malformed::NegativeLength)?;
        self.fixed(len)
    }

    /// Reads a string.
    #[inline]
    pub fn string(&mut self) -> Result<&'a str, Malformed> {
        std::str::from_utf8(self.bytes()?).map_err(|_| Malformed::Utf8)
    }

    /// Reads the index of a branch or a symbol, and returns that one of `choices`.
    #[inline(always)]
    pub fn select<'c, T>(&mut self, choices: &'c [T]) -> Result<&'c T, Malformed> {
        usize::try_from(self.long()?).ok().and_then(|index| choices.get(index)).ok_or(Malformed::Index)
    }

    /// Reads the number of items in the next block of an array or a map; zero after the last.
    #[inline]
    pub fn block(&mut self) -> Result<u64, Malformed> {
        let count = self.long()?;
        if count < 0 {
            // The block's size in bytes. Skipping by it could disagree with reading the items.
            self.zigzag()?;
        }
        self.count_values(count.unsigned_abs())?;
        Ok(count.unsigned_abs())
    }
}

/// Appends an int or a long.
#[inline]
pub fn put_long(out: &mut Vec<u8>, value: i64) {
    let mut zigzag = (value << 1 ^ value >> 63).cast_unsigned();
    while zigzag >= 0x80 {
        out.push(zigzag as u8 | 0x80);
        zigzag >>= 7;
    }
    out.push(zigzag as u8);
}

/// Appends a length, the count of a block, or the index of a branch or a symbol.
#[inline]
pub fn put_len(out: &mut Vec<u8>, len: usize) {
    put_long(out, len as i64);
}

/// Appends a bytes or a string.
#[inline]
pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_len(out, bytes.len());
    out.extend_from_slice(bytes);
}

/// Removes the length of the bytes that was appended at `start`; see
/// [`Schema::is_raw_bytes`](super::Schema::is_raw_bytes).
pub fn remove_len(out: &mut Vec<u8>, start: usize) {
    if let Some(last) = out[start..].iter().position(|&byte| byte < 0x80) {
        out.drain(start..=start + last);
    }
}

/// Appends an unscaled value in big-endian two's complement as a bytes, or as a fixed of `size`
/// bytes. A value within its type's precision always fits.
#[inline]
pub fn put_decimal(out: &mut Vec<u8>, unscaled: &[u8], size: Option<usize>) {
    let unscaled = trim_sign_extension(unscaled);
    let Some(size) = size else { return put_bytes(out, unscaled) };
    let sign = if unscaled.first().is_some_and(|&byte| byte >= 0x80) { 0xff } else { 0 };
    out.resize(out.len() + size.saturating_sub(unscaled.len()), sign);
    out.extend_from_slice(unscaled);
}

/// The shortest form of a number in big-endian two's complement.
#[inline]
pub fn trim_sign_extension(mut bytes: &[u8]) -> &[u8] {
    while let [0, 0..=0x7f, ..] | [0xff, 0x80..=0xff, ..] = bytes {
        bytes = &bytes[1..];
    }
    bytes
}
