//! Reads size-prefixed frames from a socket. Each frame has a separate allocation, so that a batch
//! in it can be patched in place.
//!
//! Bytes first go through one buffer per shard; the rest of a large frame is then read directly
//! from the socket. Beyond 1 MiB, memory is reserved as bytes arrive, never by the size prefix.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;

use bytes::{BufMut, BytesMut};
use tokio::io::Interest;
use tokio::net::TcpStream;

/// Size of the shard's buffer, which receives bytes before the frame boundaries are known.
const SCRATCH_BYTES: usize = 64 << 10;

/// The frame size limit until the client has authenticated.
pub(crate) const UNAUTHENTICATED_BYTES_MAX: usize = 64 << 10;

/// The most memory that is reserved at the start of a frame. When it is used up, the buffer
/// doubles, up to the frame's size.
const INITIAL_RESERVE_BYTES: usize = 1 << 20;

thread_local! {
    static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; SCRATCH_BYTES]);
}

/// Why no more frames can be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameError {
    #[error("a frame of {0} bytes was announced; it must be between 0 and {1} (socket.request.max.bytes)")]
    Size(i64, usize),
    #[error(
        "a frame of {0} bytes was announced before authentication; the limit is {UNAUTHENTICATED_BYTES_MAX} \
         (does the client use this listener's protocol?)"
    )]
    UnauthenticatedSize(i64),
    #[error("TLS: {0}")]
    Tls(#[from] leat_security::rustls::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Splits one connection's byte stream into frames.
#[derive(Debug)]
pub(crate) struct FrameReader {
    frame_bytes_max: usize,
    /// The client has not authenticated yet.
    is_unauthenticated: bool,
    size_prefix: [u8; 4],
    size_prefix_len: usize,
    body: BytesMut,
    /// The size of the frame in `body`, once its size prefix is complete.
    frame_size: Option<usize>,
}

impl FrameReader {
    pub(crate) fn new(frame_bytes_max: usize) -> FrameReader {
        FrameReader {
            frame_bytes_max,
            is_unauthenticated: false,
            size_prefix: [0; 4],
            size_prefix_len: 0,
            body: BytesMut::new(),
            frame_size: None,
        }
    }

    /// While `is_unauthenticated` is true, frames above `UNAUTHENTICATED_BYTES_MAX` are rejected.
    pub(crate) fn set_unauthenticated(&mut self, is_unauthenticated: bool) {
        self.is_unauthenticated = is_unauthenticated;
    }

    /// Size of the incomplete frame, and how many of its bytes have arrived.
    pub(crate) fn incomplete_frame(&self) -> Option<(usize, usize)> {
        self.frame_size.map(|size| (size, self.body.len()))
    }

    /// Reads the available bytes without waiting and adds complete frames to `frames`. `Ok(false)`
    /// at the end of the stream.
    pub(crate) fn read(&mut self, stream: &TcpStream, frames: &mut VecDeque<BytesMut>) -> Result<bool, FrameError> {
        if let Some(size) = self.frame_size
            && size - self.body.len() >= SCRATCH_BYTES / 2
        {
            return self.read_body(stream, size, frames);
        }
        SCRATCH.with_borrow_mut(|scratch| match stream.try_read(scratch) {
            Ok(0) => Ok(false),
            Ok(count) => {
                if count < scratch.len() {
                    clear_readiness(stream);
                }
                self.feed(&scratch[..count], frames).map(|()| true)
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(true),
            Err(error) => Err(error.into()),
        })
    }

    /// Reads directly from the socket into the frame, up to the frame's end.
    fn read_body(
        &mut self,
        stream: &TcpStream,
        size: usize,
        frames: &mut VecDeque<BytesMut>,
    ) -> Result<bool, FrameError> {
        let missing = size - self.body.len();
        if self.body.capacity() == self.body.len() {
            self.body.reserve(missing.min(self.body.len().max(INITIAL_RESERVE_BYTES)));
        }
        match stream.try_read_buf(&mut (&mut self.body).limit(missing)) {
            Ok(0) => Ok(false),
            Ok(_) => {
                self.push_if_complete(frames);
                Ok(true)
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(true),
            Err(error) => Err(error.into()),
        }
    }

    /// Consumes bytes of the stream, and adds complete frames to `frames`.
    pub(crate) fn feed(&mut self, mut bytes: &[u8], frames: &mut VecDeque<BytesMut>) -> Result<(), FrameError> {
        while !bytes.is_empty() {
            let Some(size) = self.frame_size else {
                let count = bytes.len().min(4 - self.size_prefix_len);
                self.size_prefix[self.size_prefix_len..][..count].copy_from_slice(&bytes[..count]);
                self.size_prefix_len += count;
                bytes = &bytes[count..];
                if self.size_prefix_len == 4 {
                    self.start_frame()?;
                    self.push_if_complete(frames);
                }
                continue;
            };
            let count = bytes.len().min(size - self.body.len());
            self.body.extend_from_slice(&bytes[..count]);
            bytes = &bytes[count..];
            self.push_if_complete(frames);
        }
        Ok(())
    }

    fn start_frame(&mut self) -> Result<(), FrameError> {
        let announced = i32::from_be_bytes(self.size_prefix);
        self.size_prefix_len = 0;
        let size = usize::try_from(announced).ok().filter(|&size| size <= self.frame_bytes_max);
        let size = size.ok_or(FrameError::Size(announced.into(), self.frame_bytes_max))?;
        if self.is_unauthenticated && size > UNAUTHENTICATED_BYTES_MAX {
            return Err(FrameError::UnauthenticatedSize(announced.into()));
        }
        self.body = BytesMut::with_capacity(size.min(INITIAL_RESERVE_BYTES));
        self.frame_size = Some(size);
        Ok(())
    }

    fn push_if_complete(&mut self, frames: &mut VecDeque<BytesMut>) {
        if self.frame_size == Some(self.body.len()) {
            self.frame_size = None;
            frames.push_back(std::mem::take(&mut self.body));
        }
    }
}

/// Clears tokio's read readiness, which saves a read that would only return `WouldBlock`. The
/// socket's thread also polls for its events, so none can have arrived since the last read.
fn clear_readiness(stream: &TcpStream) {
    // Only the side effect matters: the result is always the closure's `WouldBlock`.
    let _ = stream.try_io(Interest::READABLE, || Err::<(), _>(io::ErrorKind::WouldBlock.into()));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frames(reader: &mut FrameReader, bytes: &[u8]) -> VecDeque<BytesMut> {
        let mut frames = VecDeque::new();
        reader.feed(bytes, &mut frames).unwrap();
        frames
    }

    #[test]
    fn frames_are_reassembled_however_the_bytes_are_split() {
        let bytes = b"\0\0\0\x03abc\0\0\0\0\0\0\0\x01x";
        for cut in 0..bytes.len() {
            let mut reader = FrameReader::new(16);
            let mut all = frames(&mut reader, &bytes[..cut]);
            all.extend(frames(&mut reader, &bytes[cut..]));
            assert_eq!(all, [&b"abc"[..], b"", b"x"]);
        }
    }

    #[test]
    fn a_size_out_of_bounds_is_rejected_and_reserves_nothing() {
        for announced in [-1i32, 17, i32::MAX, i32::MIN] {
            let mut reader = FrameReader::new(16);
            let error = reader.feed(&announced.to_be_bytes(), &mut VecDeque::new()).unwrap_err();
            assert!(matches!(error, FrameError::Size(size, 16) if size == i64::from(announced)));
            assert_eq!(reader.body.capacity(), 0);
        }
    }

    #[test]
    fn large_frames_are_rejected_before_authentication() {
        let mut reader = FrameReader::new(100 << 20);
        reader.set_unauthenticated(true);
        let error = reader.feed(&(1i32 << 20).to_be_bytes(), &mut VecDeque::new()).unwrap_err();
        assert!(matches!(error, FrameError::UnauthenticatedSize(1_048_576)));
        assert_eq!(reader.body.capacity(), 0);
        reader.set_unauthenticated(false);
        reader.feed(&(1i32 << 20).to_be_bytes(), &mut VecDeque::new()).unwrap();
    }
}
