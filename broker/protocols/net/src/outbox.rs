//! The queue of responses to one client. Bytes in memory are sent with vectored writes, file ranges
//! with `sendfile`. Over TLS, both are copied into a plaintext buffer (a block), which is then
//! encrypted.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, IoSlice};

use bytes::{Buf, Bytes};
use leat_protocol::wire::Part;
use leat_storage::{FileRange, RangeSource};
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::tls::{BLOCK_BYTES, BLOCK_OFFSET, Session};

/// The maximum number of slices in one vectored write; the kernel takes up to 1,024.
const SLICES_MAX: usize = 64;

/// The bytes to send from files, or over TLS, before yielding to other connections.
const BYTES_BEFORE_YIELD: usize = 512 << 10;

thread_local! {
    /// The plaintext block to encrypt next.
    static BLOCK: RefCell<Vec<u8>> = RefCell::new(vec![0; BLOCK_OFFSET + BLOCK_BYTES]);
}

/// The maximum bytes in memory that may wait to be sent to a client. File ranges are not counted:
/// they take almost no memory, or that of the cache of remote data.
const UNSENT_BYTES_MAX: usize = 1 << 20;

/// An encoded response. The id of each `Part::External` in `parts` is an index into `files`.
#[derive(Debug, Default)]
pub struct Reply {
    pub parts: Vec<Part>,
    pub files: Vec<FileRange>,
    /// Whether `parts` hold memory of the [`ConversionBudget`](super::ConversionBudget).
    pub is_converted: bool,
}

#[derive(Debug)]
enum Chunk {
    Bytes(Bytes),
    File(FileRange),
}

#[derive(Debug, Default)]
pub(crate) struct Outbox {
    chunks: VecDeque<Chunk>,
    /// Bytes in memory that are not sent yet.
    unsent_bytes: usize,
    /// Since when nothing has been sent. Tracked only from a converted response until the queue is
    /// empty.
    conversion_stalled_since: Option<Instant>,
}

impl Outbox {
    pub(crate) fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// Whether so many bytes are unsent that no further request should start.
    pub(crate) fn is_full(&self) -> bool {
        self.unsent_bytes >= UNSENT_BYTES_MAX
    }

    /// Since when the client has accepted no bytes, if a converted response waits to be sent.
    pub(crate) fn conversion_stalled_since(&self) -> Option<Instant> {
        self.conversion_stalled_since
    }

    pub(crate) fn push(&mut self, reply: Reply) {
        let Reply { parts, files, is_converted } = reply;
        if is_converted {
            self.conversion_stalled_since.get_or_insert_with(Instant::now);
        }
        for part in parts {
            match part {
                Part::Bytes(bytes) if bytes.is_empty() => {}
                Part::Bytes(bytes) => {
                    self.unsent_bytes += bytes.len();
                    self.chunks.push_back(Chunk::Bytes(bytes));
                }
                Part::External { id, .. } => {
                    if let Some(range) = files.get(id as usize) {
                        self.chunks.push_back(Chunk::File(range.clone()));
                    }
                }
            }
        }
    }

    /// Sends as much as the socket accepts without blocking.
    pub(crate) fn write(&mut self, stream: &TcpStream, tls: Option<&mut Session>) -> io::Result<()> {
        let unsent_bytes = self.unsent_bytes;
        match tls {
            None => self.write_plain(stream)?,
            Some(tls) => self.write_encrypted(stream, tls)?,
        }
        if self.conversion_stalled_since.is_some() && self.unsent_bytes < unsent_bytes {
            self.conversion_stalled_since = (self.unsent_bytes > 0).then(Instant::now);
        }
        Ok(())
    }

    fn write_plain(&mut self, stream: &TcpStream) -> io::Result<()> {
        let mut sent_from_files = 0;
        while let Some(front) = self.chunks.front_mut() {
            let result = match front {
                Chunk::Bytes(_) => self.write_bytes(stream),
                Chunk::File(range) => match send_file(stream, range) {
                    Ok(count) => {
                        sent_from_files += count;
                        if range.len == 0 {
                            self.chunks.pop_front();
                        }
                        Ok(())
                    }
                    Err(error) => Err(error),
                },
            };
            match result {
                Ok(()) if sent_from_files >= BYTES_BEFORE_YIELD => return Ok(()),
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn write_encrypted(&mut self, stream: &TcpStream, tls: &mut Session) -> io::Result<()> {
        let mut sent = 0;
        while tls.flush(stream)? && !self.chunks.is_empty() && sent < BYTES_BEFORE_YIELD {
            sent += BLOCK.with_borrow_mut(|block| {
                let block = &mut block[BLOCK_OFFSET..];
                let count = self.fill_block(block)?;
                tls.write(stream, &block[..count])?;
                Ok::<_, io::Error>(count)
            })?;
        }
        Ok(())
    }

    /// Moves the next unsent bytes into `block`, and returns how many. Like `sendfile`, it expects
    /// the file ranges to be in the page cache.
    fn fill_block(&mut self, block: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        while filled < block.len()
            && let Some(front) = self.chunks.front_mut()
        {
            let spare = &mut block[filled..];
            let is_done = match front {
                Chunk::Bytes(bytes) => {
                    let count = bytes.len().min(spare.len());
                    bytes.copy_to_slice(&mut spare[..count]);
                    self.unsent_bytes -= count;
                    filled += count;
                    bytes.is_empty()
                }
                Chunk::File(range) => {
                    let to_read = spare.len().min(range.len as usize);
                    let count = match range.source() {
                        RangeSource::File(file) => rustix::io::pread(file, &mut spare[..to_read], range.position)?,
                        RangeSource::Memory(mut bytes) => io::Read::read(&mut bytes, spare)?,
                    };
                    if count == 0 && to_read > 0 {
                        // The segment file ends before the range does. The response's size is
                        // already fixed, so the connection must close.
                        return Err(io::ErrorKind::UnexpectedEof.into());
                    }
                    range.position += count as u64;
                    range.len -= u32::try_from(count).unwrap_or(range.len);
                    filled += count;
                    range.len == 0
                }
            };
            if is_done {
                self.chunks.pop_front();
            }
        }
        Ok(filled)
    }

    fn write_bytes(&mut self, stream: &TcpStream) -> io::Result<()> {
        let mut slices = [IoSlice::new(&[]); SLICES_MAX];
        let mut slice_count = 0;
        for (slice, chunk) in slices.iter_mut().zip(&self.chunks) {
            let Chunk::Bytes(bytes) = chunk else { break };
            *slice = IoSlice::new(bytes);
            slice_count += 1;
        }
        let mut sent = match slice_count {
            1 => stream.try_write(&slices[0])?,
            _ => stream.try_write_vectored(&slices[..slice_count])?,
        };
        self.unsent_bytes -= sent;
        while let Some(Chunk::Bytes(bytes)) = self.chunks.front_mut() {
            if sent < bytes.len() {
                bytes.advance(sent);
                break;
            }
            sent -= bytes.len();
            self.chunks.pop_front();
            if sent == 0 && !matches!(self.chunks.front(), Some(Chunk::Bytes(bytes)) if bytes.is_empty()) {
                break;
            }
        }
        Ok(())
    }
}

/// Sends from the page cache or the cache of remote data, and advances the range past the bytes that
/// were sent.
fn send_file(stream: &TcpStream, range: &mut FileRange) -> io::Result<usize> {
    let max_len = BYTES_BEFORE_YIELD.min(range.len as usize);
    let count = match range.source() {
        RangeSource::File(file) => {
            let mut position = range.position;
            let send = || Ok(rustix::fs::sendfile(stream, file, Some(&mut position), max_len)?);
            stream.try_io(Interest::WRITABLE, send)?
        }
        RangeSource::Memory(bytes) => stream.try_write(&bytes[..max_len])?,
    };
    if count == 0 {
        // The segment file ends before the range does. The response's size is already fixed, so the
        // connection must close.
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    range.position += count as u64;
    range.len -= u32::try_from(count).unwrap_or(range.len);
    Ok(count)
}
