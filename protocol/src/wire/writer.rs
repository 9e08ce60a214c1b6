//! Writes one frame as a list of parts.
//!
//! Small values are collected in one buffer; a large payload becomes a separate part and is never
//! copied. A part that lives in a file has only its length here; the socket's owner sends its
//! bytes.

use bytes::{Bytes, BytesMut};

use super::{Error, ErrorKind};

/// Payloads up to this size are copied: one more entry in a vectored write costs about as much.
const COPY_THRESHOLD_BYTES: usize = 1024;

/// One part of an encoded frame. The frame is the concatenation of its parts.
#[derive(Debug, Clone, PartialEq)]
pub enum Part {
    /// Bytes in memory.
    Bytes(Bytes),
    /// Bytes that are stored elsewhere, such as in a segment file.
    External {
        /// An id that the caller assigns to the bytes.
        id: u32,
        /// The number of bytes.
        len: u32,
    },
}

impl Part {
    /// The size of this part on the wire, in bytes.
    #[must_use]
    pub fn len(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::External { len, .. } => *len as usize,
        }
    }

    /// Whether this part takes no bytes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Collects the parts of one frame.
#[derive(Debug, Default)]
pub struct Writer {
    /// All bytes that were copied, back to back, with no space left for the `splices`.
    buffer: BytesMut,
    /// Parts that were not copied, in order, each with the position in `buffer` at which it is
    /// inserted.
    splices: Vec<(usize, Part)>,
    splices_len: usize,
    /// Above zero inside a tagged field. There everything is copied, since the field's size is
    /// written once its content is known.
    tagged_depth: u32,
}

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($type:ty)) => {
        $(#[$doc])*
        #[inline]
        pub fn $name(&mut self, value: $type) {
            self.buffer.extend_from_slice(&value.to_be_bytes());
        }
    };
}

impl Writer {
    /// An empty frame.
    #[must_use]
    pub fn new() -> Self {
        Self { buffer: BytesMut::with_capacity(256), ..Self::default() }
    }

    /// Bytes written so far, those of external parts included.
    #[must_use]
    pub fn len(&self) -> usize {
        self.buffer.len() + self.splices_len
    }

    /// Whether nothing was written yet.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    number!(
        /// One signed byte.
        i8(i8)
    );
    number!(
        /// Two bytes, big-endian.
        i16(i16)
    );
    number!(
        /// Two bytes, big-endian, unsigned.
        u16(u16)
    );
    number!(
        /// Four bytes, big-endian.
        i32(i32)
    );
    number!(
        /// Four bytes, big-endian, unsigned.
        u32(u32)
    );
    number!(
        /// Eight bytes, big-endian.
        i64(i64)
    );
    number!(
        /// Eight bytes, an IEEE 754 double.
        f64(f64)
    );

    /// An unsigned LEB128 number.
    #[inline]
    pub fn uvarint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.buffer.extend_from_slice(&[value.to_le_bytes()[0] | 0x80]);
            value >>= 7;
        }
        self.buffer.extend_from_slice(&[value.to_le_bytes()[0]]);
    }

    /// Copies raw bytes.
    #[inline]
    pub fn slice(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// Writes a raw payload; a large one is shared instead of copied.
    #[inline]
    pub fn bytes(&mut self, bytes: &Bytes) {
        if bytes.len() <= COPY_THRESHOLD_BYTES || self.tagged_depth > 0 {
            self.slice(bytes);
        } else {
            self.splice(Part::Bytes(bytes.clone()));
        }
    }

    /// Writes a part. An external part is not allowed inside a tagged field; no Kafka message has
    /// one there.
    pub fn part(&mut self, part: &Part) -> Result<(), Error> {
        match part {
            Part::Bytes(bytes) => self.bytes(bytes),
            Part::External { len, .. } if self.tagged_depth > 0 => {
                return Err(ErrorKind::External(*len).into());
            }
            Part::External { .. } => self.splice(part.clone()),
        }
        Ok(())
    }

    /// Writes the length of a string: 16 bits, or a varint if `compact` (KIP-482). `None` is null.
    #[inline]
    pub fn string_len(&mut self, len: Option<usize>, compact: bool) -> Result<(), Error> {
        if compact {
            return self.compact_len(len);
        }
        let len = len.map_or(Ok(-1), |len| i16::try_from(len).map_err(|_| ErrorKind::TooLong(len)))?;
        self.i16(len);
        Ok(())
    }

    /// Writes the length of bytes, records or an array: 32 bits, or a varint if `compact`
    /// (KIP-482). `None` is null.
    #[inline]
    pub fn put_len(&mut self, len: Option<usize>, compact: bool) -> Result<(), Error> {
        if compact {
            return self.compact_len(len);
        }
        let len = len.map_or(Ok(-1), |len| i32::try_from(len).map_err(|_| ErrorKind::TooLong(len)))?;
        self.i32(len);
        Ok(())
    }

    /// Writes one tagged field: tag, size, then what `content` writes.
    pub fn tagged(&mut self, tag: u32, content: impl FnOnce(&mut Self) -> Result<(), Error>) -> Result<(), Error> {
        self.uvarint(tag);
        // Most fields are below 128 bytes, so one byte is reserved for the size; longer content is
        // shifted.
        let size_position = self.buffer.len();
        self.slice(&[0]);
        self.tagged_depth += 1;
        let result = content(self);
        self.tagged_depth -= 1;
        result?;
        let size = self.buffer.len() - size_position - 1;
        let mut varint = Self::default();
        varint.uvarint(u32::try_from(size).map_err(|_| ErrorKind::TooLong(size))?);
        let extra_size_bytes = varint.buffer.len() - 1;
        if extra_size_bytes > 0 {
            self.slice(&[0; 5][..extra_size_bytes]);
            let content_start = size_position + 1;
            self.buffer.copy_within(content_start..content_start + size, content_start + extra_size_bytes);
        }
        self.buffer[size_position..=size_position + extra_size_bytes].copy_from_slice(&varint.buffer);
        Ok(())
    }

    /// Writes the size of the rest of the frame into the first four bytes, which the caller has
    /// reserved.
    pub fn set_size_prefix(&mut self) -> Result<(), Error> {
        let size = self.len().saturating_sub(4);
        let prefix = i32::try_from(size).map_err(|_| ErrorKind::TooLong(size))?;
        if let Some(front) = self.buffer.first_chunk_mut() {
            *front = prefix.to_be_bytes();
        }
        Ok(())
    }

    /// The frame's parts in order; none is empty.
    #[must_use]
    pub fn finish(self) -> Vec<Part> {
        let buffer = self.buffer.freeze();
        let mut parts = Vec::with_capacity(2 * self.splices.len() + 1);
        let mut chunk_start = 0;
        for (splice_position, part) in self.splices {
            if splice_position > chunk_start {
                parts.push(Part::Bytes(buffer.slice(chunk_start..splice_position)));
                chunk_start = splice_position;
            }
            parts.push(part);
        }
        if buffer.len() > chunk_start {
            parts.push(Part::Bytes(buffer.slice(chunk_start..)));
        }
        parts
    }

    /// The frame as one buffer: copies large payloads, and fails on external parts.
    pub fn finish_bytes(self) -> Result<Bytes, Error> {
        if self.splices.is_empty() {
            return Ok(self.buffer.freeze());
        }
        let mut whole = BytesMut::with_capacity(self.len());
        for part in self.finish() {
            match part {
                Part::Bytes(bytes) => whole.extend_from_slice(&bytes),
                Part::External { len, .. } => return Err(ErrorKind::External(len).into()),
            }
        }
        Ok(whole.freeze())
    }

    #[inline]
    fn compact_len(&mut self, len: Option<usize>) -> Result<(), Error> {
        let plus_one = match len {
            None => 0,
            // Kafka reads a compact length into an `int`, so the limit is that of the non-compact
            // form.
            Some(len) if i32::try_from(len).is_ok_and(|len| len < i32::MAX) => len as u32 + 1,
            Some(len) => return Err(ErrorKind::TooLong(len).into()),
        };
        self.uvarint(plus_one);
        Ok(())
    }

    fn splice(&mut self, part: Part) {
        if !part.is_empty() {
            self.splices_len += part.len();
            self.splices.push((self.buffer.len(), part));
        }
    }
}
