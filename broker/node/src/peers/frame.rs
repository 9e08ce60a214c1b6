//! Framing for peer connections. Memory is allocated as bytes arrive, and large entries are written
//! without copying.

use std::io::{self, IoSlice};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The size limit of a frame until the handshake is complete.
pub(crate) const HANDSHAKE_BYTES_MAX: usize = 64 << 10;

/// The size limit of a frame: Raft's largest message plus one entry.
pub(crate) const PEER_FRAME_BYTES_MAX: usize = 160 << 20;

/// The minimum read size, so that one read returns many small frames.
const READ_BYTES_MIN: usize = 64 << 10;

/// The rest of a buffer is used for another read if it has this size.
const SPARE_BYTES_MIN: usize = 8 << 10;

/// The initial allocation for a large frame. Each later step reserves up to seven times the bytes
/// received so far.
const INITIAL_RESERVE_BYTES: usize = 1 << 20;

/// Payloads up to this size are copied after their header, so that small frames share a packet.
const COPIED_PAYLOAD_BYTES_MAX: usize = 2 << 10;

/// Maximum number of `IoSlice`s per vectored write.
const SLICES_MAX: usize = 64;

/// A frame's encoded header and its payload.
#[derive(Debug, Clone)]
pub(crate) struct RawFrame {
    pub header: Bytes,
    pub payload: Bytes,
}

/// Reads frames from the read half of a connection.
pub(crate) struct FrameReader<R> {
    stream: R,
    buffer: BytesMut,
}

impl<R: AsyncReadExt + Unpin> FrameReader<R> {
    pub(crate) fn new(stream: R) -> FrameReader<R> {
        FrameReader { stream, buffer: BytesMut::new() }
    }

    /// Resumes from another reader, with the bytes that it had buffered beyond its last frame.
    pub(crate) fn with_buffer(stream: R, buffer: BytesMut) -> FrameReader<R> {
        FrameReader { stream, buffer }
    }

    /// Returns the read half and the bytes buffered beyond the last frame.
    pub(crate) fn into_parts(self) -> (R, BytesMut) {
        (self.stream, self.buffer)
    }

    /// Reads the next frame. Returns `None` if the peer closed the connection between frames.
    ///
    /// # Errors
    /// Fails if a frame exceeds `bytes_max`, its lengths are inconsistent, or the connection fails
    /// or closes mid-frame.
    pub(crate) async fn next(&mut self, bytes_max: usize) -> io::Result<Option<RawFrame>> {
        if !self.fill(4, true).await? {
            return Ok(None);
        }
        let len = (&self.buffer[..4]).get_u32() as usize;
        if len < 4 || len > bytes_max {
            return Err(invalid(format!("invalid frame size of {len} bytes; expected 4 to {bytes_max}")));
        }
        self.fill(4 + len, false).await?;
        let mut frame = self.buffer.split_to(4 + len);
        frame.advance(4);
        let header_len = frame.get_u32() as usize;
        if header_len > frame.len() {
            return Err(invalid(format!("a header of {header_len} bytes exceeds its frame of {len}")));
        }
        let mut payload = frame.freeze();
        let header = payload.split_to(header_len);
        Ok(Some(RawFrame { header, payload }))
    }

    /// Reads the next frame, which has no payload, and decodes its header.
    pub(crate) async fn message<M: Message + Default>(&mut self, bytes_max: usize) -> io::Result<M> {
        let frame = self.next(bytes_max).await?.ok_or(io::ErrorKind::UnexpectedEof)?;
        M::decode(frame.header).map_err(|error| invalid(error.to_string()))
    }

    /// Reads until the buffer holds `len` bytes. Returns false if the connection closes before the
    /// first byte and `allow_eof` is set.
    async fn fill(&mut self, len: usize, allow_eof: bool) -> io::Result<bool> {
        while self.buffer.len() < len {
            // Do not read past the end of a large frame: the next frame's bytes would have to be
            // copied out of its buffer.
            let read_limit = (len - self.buffer.len()).max(READ_BYTES_MIN);
            // Entries share the buffer until they are applied, so `reserve` usually allocates.
            if self.buffer.capacity() < len.max(SPARE_BYTES_MIN) {
                self.buffer.reserve(read_limit.min(INITIAL_RESERVE_BYTES.max(7 * self.buffer.len())));
            }
            if self.stream.read_buf(&mut (&mut self.buffer).limit(read_limit)).await? == 0 {
                return match allow_eof && self.buffer.is_empty() {
                    true => Ok(false),
                    false => Err(io::ErrorKind::UnexpectedEof.into()),
                };
            }
        }
        Ok(true)
    }
}

/// Buffers frames and writes them together.
#[derive(Debug, Default)]
pub(crate) struct FrameBuffer {
    chunks: Vec<Bytes>,
    /// Headers and small payloads since the last large payload.
    tail: BytesMut,
}

impl FrameBuffer {
    /// A buffer that need not grow for frames of about these sizes.
    pub(crate) fn for_frames(sizes: impl Iterator<Item = usize>) -> FrameBuffer {
        let capacity = sizes.map(|size| size.min(COPIED_PAYLOAD_BYTES_MAX)).sum();
        FrameBuffer { chunks: Vec::new(), tail: BytesMut::with_capacity(capacity) }
    }

    pub(crate) fn push<'a>(&mut self, header: &impl Message, payload: impl Iterator<Item = &'a Bytes> + Clone) {
        let (header_len, payload_len) = (header.encoded_len(), payload.clone().map(Bytes::len).sum::<usize>());
        self.tail.reserve(8 + header_len);
        // The cast is safe: a frame is bounded by Raft's largest message.
        self.tail.put_u32((4 + header_len + payload_len) as u32);
        self.tail.put_u32(header_len as u32);
        // Cannot fail: `BytesMut` grows as needed.
        let _ = header.encode(&mut self.tail);
        for part in payload {
            if part.len() <= COPIED_PAYLOAD_BYTES_MAX {
                self.tail.extend_from_slice(part);
            } else {
                self.chunks.push(self.tail.split().freeze());
                self.chunks.push(part.clone());
            }
        }
    }

    pub(crate) fn message(header: &impl Message) -> FrameBuffer {
        let mut frames = FrameBuffer::default();
        frames.push(header, [].iter());
        frames
    }

    pub(crate) async fn write(&mut self, stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        if !self.tail.is_empty() {
            self.chunks.push(self.tail.split().freeze());
        }
        let mut chunks = std::mem::take(&mut self.chunks).into_iter().collect::<std::collections::VecDeque<_>>();
        while !chunks.is_empty() {
            let slices: Vec<IoSlice<'_>> = chunks.iter().take(SLICES_MAX).map(|chunk| IoSlice::new(chunk)).collect();
            let mut written = stream.write_vectored(&slices).await?;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            while let Some(first) = chunks.front_mut() {
                if written < first.len() {
                    first.advance(written);
                    break;
                }
                written -= first.len();
                chunks.pop_front();
            }
        }
        stream.flush().await
    }
}

pub(crate) fn invalid(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

#[cfg(test)]
mod tests {
    use super::super::wire::InitialVoter;
    use super::*;

    async fn read(bytes: &[u8]) -> io::Result<Option<RawFrame>> {
        FrameReader::new(bytes).next(1000).await
    }

    #[tokio::test]
    async fn golden_bytes_of_a_frame_with_a_payload() {
        let header = InitialVoter { node_id: 1, replica_id: 2, address: "a".into() };
        let parts = [Bytes::from_static(b"xy"), Bytes::from_static(b"z")];
        let mut frames = FrameBuffer::default();
        frames.push(&header, parts.iter());
        let mut bytes = Vec::new();
        frames.write(&mut bytes).await.unwrap();
        assert_eq!(bytes, [&[0, 0, 0, 14, 0, 0, 0, 7, 8, 1, 16, 2, 26, 1][..], b"axyz"].concat());
        let frame = read(&bytes).await.unwrap().unwrap();
        assert_eq!(InitialVoter::decode(frame.header).unwrap(), header);
        assert_eq!(frame.payload, b"xyz"[..]);
        assert!(read(&[]).await.unwrap().is_none());
        for cut in 1..bytes.len() {
            assert_eq!(read(&bytes[..cut]).await.unwrap_err().kind(), io::ErrorKind::UnexpectedEof, "{cut}");
        }
    }

    #[tokio::test]
    async fn invalid_lengths_are_rejected_immediately() {
        for bytes in [&[0, 0, 0, 3, 0][..], &[0xff; 8], &[0, 0, 0, 5, 0, 0, 0, 2, 0]] {
            assert_eq!(read(bytes).await.unwrap_err().kind(), io::ErrorKind::InvalidData, "{bytes:?}");
        }
    }

    #[tokio::test]
    async fn large_payloads_are_written_whole() {
        let parts: Vec<Bytes> = (0..200).map(|n| Bytes::from(vec![n as u8; 3000])).collect();
        let mut frames = FrameBuffer::default();
        frames.push(&InitialVoter::default(), parts.iter());
        frames.push(&InitialVoter::default(), [].iter());
        let mut bytes = Vec::new();
        frames.write(&mut bytes).await.unwrap();
        let mut reader = FrameReader::new(&bytes[..]);
        assert_eq!(reader.next(1 << 20).await.unwrap().unwrap().payload, parts.concat());
        assert!(reader.next(1 << 20).await.unwrap().unwrap().payload.is_empty());
    }
}
