//! TLS on one connection. An idle connection has no buffers: input and output go through per-shard
//! buffers, and only an incomplete record, or output that the socket does not accept, is retained.

use std::cell::RefCell;
use std::io;
use std::sync::Arc;

use bytes::{Buf, BytesMut};
use leat_security::rustls::server::UnbufferedServerConnection;
use leat_security::rustls::unbuffered::{ConnectionState, EncodeError, EncodeTlsData, EncryptError, UnbufferedStatus};
use leat_security::rustls::{Error, ServerConfig};
use tokio::net::TcpStream;

use super::frame::FrameError;

/// The most encrypted bytes that are read at once. No TLS record or handshake message may be
/// larger.
const INPUT_BYTES: usize = 128 << 10;

/// The size of a block, the plaintext that is encrypted at once: four TLS records.
pub(super) const BLOCK_BYTES: usize = 64 << 10;

/// The size of an encrypted block: each record adds a header and a tag.
const CIPHERTEXT_BYTES: usize = BLOCK_BYTES + 1024;

/// The offsets of the blocks within their buffers. rustls copies each record to a separate,
/// page-aligned allocation. AMD CPUs copy several times slower if the destination's page offset is
/// a few bytes above the source's.
pub(super) const BLOCK_OFFSET: usize = 2048;
const CIPHERTEXT_OFFSET: usize = 1024;

thread_local! {
    static INPUT: RefCell<Vec<u8>> = RefCell::new(vec![0; INPUT_BYTES]);
    static CIPHERTEXT: RefCell<Vec<u8>> = RefCell::new(vec![0; CIPHERTEXT_OFFSET + CIPHERTEXT_BYTES]);
}

/// The server side of one TLS connection.
pub(super) struct Session {
    tls: UnbufferedServerConnection,
    /// The received part of an incomplete record.
    incoming: Vec<u8>,
    /// Encrypted bytes that are not sent yet.
    outgoing: BytesMut,
    /// The handshake is complete.
    is_established: bool,
    /// A fatal TLS error has occurred.
    has_failed: bool,
}

impl Session {
    pub(super) fn new(config: Arc<ServerConfig>) -> Result<Session, Error> {
        let tls = UnbufferedServerConnection::new(config)?;
        Ok(Session { tls, incoming: Vec::new(), outgoing: BytesMut::new(), is_established: false, has_failed: false })
    }

    /// Whether the handshake is complete.
    pub(super) fn is_established(&self) -> bool {
        self.is_established
    }

    /// Whether a fatal TLS error has ended the session.
    pub(super) fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// The client's certificate, if it has presented one.
    pub(super) fn certificate(&self) -> Option<&[u8]> {
        self.tls.peer_certificates()?.first().map(AsRef::as_ref)
    }

    /// Whether there is ciphertext that is not sent yet.
    pub(super) fn has_unsent(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Reads the available bytes without waiting, and passes the plaintext to `consume`.
    /// `Ok(false)` at the end of the stream.
    pub(super) fn read(
        &mut self,
        stream: &TcpStream,
        mut consume: impl FnMut(&[u8]) -> Result<(), FrameError>,
    ) -> Result<bool, FrameError> {
        INPUT.with_borrow_mut(|input| {
            let buffered = self.incoming.len();
            if buffered == input.len() {
                return Err(Error::General("a handshake message is too large".to_owned()).into());
            }
            input[..buffered].copy_from_slice(&self.incoming);
            let count = match stream.try_read(&mut input[buffered..]) {
                Ok(0) => return Ok(false),
                Ok(count) => count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(true),
                Err(error) => return Err(error.into()),
            };
            let input = &mut input[..buffered + count];
            let processed = self.process_records(input, &mut consume);
            if matches!(processed, Err(FrameError::Tls(_))) {
                // Send the client an alert with the reason.
                self.has_failed = true;
                self.encode_alerts();
                let _ = self.flush(stream);
            }
            let (consumed, is_open) = processed?;
            self.incoming = Vec::new();
            self.incoming.extend_from_slice(&input[consumed..]);
            Ok(is_open)
        })
    }

    /// Processes all complete TLS records, and passes their plaintext to `consume`. Returns how
    /// many bytes of `input` were consumed, and whether the client's side is still open.
    fn process_records(
        &mut self,
        input: &mut [u8],
        consume: &mut impl FnMut(&[u8]) -> Result<(), FrameError>,
    ) -> Result<(usize, bool), FrameError> {
        let mut consumed = 0;
        loop {
            let UnbufferedStatus { mut discard, state } = self.tls.process_tls_records(&mut input[consumed..]);
            let is_open_if_done = match state? {
                ConnectionState::ReadTraffic(mut traffic) => {
                    while let Some(record) = traffic.next_record() {
                        let record = record?;
                        discard += record.discard;
                        consume(record.payload)?;
                    }
                    None
                }
                ConnectionState::EncodeTlsData(data) => {
                    encode(data, &mut self.outgoing);
                    None
                }
                // The data is sent from `outgoing`.
                ConnectionState::TransmitTlsData(data) => {
                    data.done();
                    None
                }
                ConnectionState::WriteTraffic(_) => {
                    self.is_established = true;
                    Some(true)
                }
                ConnectionState::PeerClosed | ConnectionState::Closed => Some(false),
                // More input is needed. Early data is not accepted.
                _ => Some(true),
            };
            consumed += discard;
            if let Some(is_open) = is_open_if_done {
                return Ok((consumed, is_open));
            }
        }
    }

    /// After a TLS error, appends the alert that reports it to `outgoing`.
    ///
    /// rustls returns queued records before it looks at the input. With an empty queue it would go
    /// on parsing, at offsets into the buffer of the call that failed, so it must not be called
    /// then.
    fn encode_alerts(&mut self) {
        while self.tls.wants_write()
            && let Ok(ConnectionState::EncodeTlsData(data)) = self.tls.process_tls_records(&mut []).state
        {
            encode(data, &mut self.outgoing);
        }
    }

    /// Sends the buffered ciphertext. `Ok(false)` if the socket does not accept all of it now.
    pub(super) fn flush(&mut self, stream: &TcpStream) -> io::Result<bool> {
        while !self.outgoing.is_empty() {
            match stream.try_write(&self.outgoing) {
                Ok(count) => self.outgoing.advance(count),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.outgoing = BytesMut::new();
        Ok(true)
    }

    /// Encrypts up to `BLOCK_BYTES`, and sends as much as the socket accepts without blocking. Call
    /// it only once all earlier bytes are sent.
    pub(super) fn write(&mut self, stream: &TcpStream, block: &[u8]) -> io::Result<()> {
        self.encrypt(stream, |traffic, ciphertext| traffic.encrypt(block, ciphertext))
    }

    /// Sends `close_notify`.
    pub(super) fn close(&mut self, stream: &TcpStream) {
        if self.is_established {
            // The client may be gone.
            let _ = self.encrypt(stream, |traffic, ciphertext| traffic.queue_close_notify(ciphertext));
        }
    }

    fn encrypt(
        &mut self,
        stream: &TcpStream,
        encrypt: impl FnOnce(&mut Traffic<'_>, &mut [u8]) -> EncryptResult,
    ) -> io::Result<()> {
        CIPHERTEXT.with_borrow_mut(|ciphertext| {
            let ciphertext = &mut ciphertext[CIPHERTEXT_OFFSET..];
            let count = loop {
                // An incomplete incoming record has no effect here.
                let UnbufferedStatus { state, .. } = self.tls.process_tls_records(&mut self.incoming);
                match state.map_err(io::Error::other)? {
                    ConnectionState::WriteTraffic(mut traffic) => {
                        break encrypt(&mut traffic, ciphertext).map_err(io::Error::other)?;
                    }
                    ConnectionState::EncodeTlsData(data) => encode(data, &mut self.outgoing),
                    ConnectionState::TransmitTlsData(data) => data.done(),
                    // The client has closed its side, but still reads.
                    ConnectionState::PeerClosed => {}
                    _ => return Err(io::ErrorKind::NotConnected.into()),
                }
            };
            let sent = match self.flush(stream)? {
                true => match stream.try_write(&ciphertext[..count]) {
                    Err(error) if [io::ErrorKind::WouldBlock, io::ErrorKind::Interrupted].contains(&error.kind()) => 0,
                    sent => sent?,
                },
                false => 0,
            };
            self.outgoing.extend_from_slice(&ciphertext[sent..count]);
            Ok(())
        })
    }
}

type Traffic<'a> =
    leat_security::rustls::unbuffered::WriteTraffic<'a, leat_security::rustls::server::ServerConnectionData>;
type EncryptResult = Result<usize, EncryptError>;

/// Appends a handshake record.
fn encode<D>(mut data: EncodeTlsData<'_, D>, outgoing: &mut BytesMut) {
    let start_len = outgoing.len();
    let mut capacity = 0;
    loop {
        outgoing.resize(start_len + capacity, 0);
        match data.encode(&mut outgoing[start_len..]) {
            Ok(count) => return outgoing.truncate(start_len + count),
            Err(EncodeError::InsufficientSize(needed)) => capacity = needed.required_size,
            Err(EncodeError::AlreadyEncoded) => return outgoing.truncate(start_len),
        }
    }
}
